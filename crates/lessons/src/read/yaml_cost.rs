//! Refuses YAML that would take far more time or memory to read than its length suggests.

use std::fmt;

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor,
};

/// The most `[` and `{` in one text. The parser's time for each token grows with their depth.
const BRACKETS_MAX: usize = 2_000;
/// With its aliases written out, a text may be so many times as long.
const EXPANSION_MAX: usize = 16;
/// What a value counts besides its text.
const VALUE_BYTES: usize = 4;

/// # Errors
/// Returns what the YAML should be instead. Its other mistakes are left to the parser.
pub(super) fn check(yaml: &str) -> Result<(), String> {
    if yaml.matches(['[', '{']).count() > BRACKETS_MAX {
        return Err(format!("YAML with at most {BRACKETS_MAX} opening brackets"));
    }
    if !yaml.contains('&') {
        return Ok(());
    }
    let mut budget = Budget { left: Some(yaml.len().max(1_000) * EXPANSION_MAX) };
    let _ = budget.deserialize(yaml_serde::Deserializer::from_str(yaml));
    budget.left.map(drop).ok_or_else(|| "YAML with fewer aliases (`*name`)".to_owned())
}

/// Visits all values without storing them, and fails when their sizes have used it up.
struct Budget {
    left: Option<usize>,
}

impl Budget {
    fn spend<E: Error>(&mut self, bytes: usize) -> Result<(), E> {
        self.left = self.left.and_then(|left| left.checked_sub(bytes));
        self.left.map(drop).ok_or_else(|| E::custom("too large"))
    }
}

impl<'de> DeserializeSeed<'de> for &mut Budget {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        self.spend(VALUE_BYTES)?;
        value.deserialize_any(self)
    }
}

/// Methods of a visitor for values that have no further size.
macro_rules! accept {
    ($($method:ident($($type:ty)?))*) => {
        $(fn $method<E: Error>(self $(, _: $type)?) -> Result<(), E> {
            Ok(())
        })*
    };
}

impl<'de> Visitor<'de> for &mut Budget {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("any value")
    }

    accept! {
        visit_unit() visit_none() visit_bool(bool) visit_f64(f64)
        visit_i64(i64) visit_u64(u64) visit_i128(i128) visit_u128(u128)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        self.spend(text.len())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(&mut *self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        while entries.next_key_seed(&mut *self)?.is_some() {
            entries.next_value_seed(&mut *self)?;
        }
        Ok(())
    }

    /// A value with a tag.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<(), A::Error> {
        let ((), value) = tagged.variant_seed(&mut *self)?;
        value.newtype_variant_seed(self)
    }
}
