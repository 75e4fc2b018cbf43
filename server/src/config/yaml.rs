//! A YAML value type with the semantics of etcd's parser.
//!
//! The library's own value type rejects duplicate keys, and resolves `<<` merges differently: in
//! etcd, the later of two entries wins, whether it is explicit or merged.

use std::fmt;

use serde::de::{
    Deserialize, Deserializer, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};
use yaml_serde::Number;

#[derive(Debug, PartialEq)]
pub(super) enum Yaml {
    Null,
    /// A string, or a boolean converted to one.
    Text(String),
    Number(Number),
    List(Vec<Yaml>),
    /// A mapping's entries in file order, including duplicate keys.
    Mapping(Vec<Entry>),
}

#[derive(Debug, PartialEq)]
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) value: Yaml,
    /// Whether the entry comes from a `<<` merge, and so is meant to be overridden.
    pub(super) is_merged: bool,
}

impl<'de> Deserialize<'de> for Yaml {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Yaml, D::Error> {
        deserializer.deserialize_any(YamlVisitor)
    }
}

struct YamlVisitor;

impl<'de> Visitor<'de> for YamlVisitor {
    type Value = Yaml;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, a 64-bit number, a list or a mapping")
    }

    fn visit_unit<E>(self) -> Result<Yaml, E> {
        Ok(Yaml::Null)
    }

    fn visit_none<E>(self) -> Result<Yaml, E> {
        Ok(Yaml::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Yaml, E> {
        Ok(Yaml::Text(value.to_string()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Yaml, E> {
        Ok(Yaml::Text(value.to_owned()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Yaml, E> {
        Ok(Yaml::Number(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Yaml, E> {
        Ok(Yaml::Number(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Yaml, E> {
        Ok(Yaml::Number(value.into()))
    }

    /// A value with a tag such as `!unsafe`, which has no effect.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<Yaml, A::Error> {
        tagged.variant::<IgnoredAny>()?.1.newtype_variant()
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Yaml, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose())
            .collect::<Result<_, _>>()
            .map(Yaml::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<Yaml, A::Error> {
        let mut entries = Vec::new();
        while let Some((key, value)) = pairs.next_entry::<String, Yaml>()? {
            if key != "<<" {
                entries.push(Entry { key, value, is_merged: false });
                continue;
            }
            let sources = if let Yaml::List(sources) = value { sources } else { vec![value] };
            // In a list of merged mappings, the first one wins.
            for source in sources.into_iter().rev() {
                let Yaml::Mapping(merged) = source else {
                    return Err(A::Error::custom(
                        "map merge requires map or sequence of maps as the value",
                    ));
                };
                entries.extend(merged.into_iter().map(|entry| Entry { is_merged: true, ..entry }));
            }
        }
        Ok(Yaml::Mapping(entries))
    }
}
