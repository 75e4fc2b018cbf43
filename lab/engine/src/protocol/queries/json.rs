//! Serde adapters for numbers, bytes and lease IDs in JSON; binary formats are unaffected.

/// Writes 64-bit integers as decimal strings, because JavaScript's numbers are exact only up to
/// 2^53. Reads strings and numbers.
pub mod decimal {
    use std::fmt::Display;
    use std::str::FromStr;

    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<T: Display + Serialize, S: Serializer>(
        value: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        match serializer.is_human_readable() {
            true => serializer.collect_str(value),
            false => value.serialize(serializer),
        }
    }

    pub fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
    where
        T: FromStr<Err: Display> + Deserialize<'de>,
        D: Deserializer<'de>,
    {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "expected a number or a string")]
        enum StringOrNumber {
            Text(String),
            Number(i64),
            Float(f64),
        }
        if !from.is_human_readable() {
            return T::deserialize(from);
        }
        let text = match StringOrNumber::deserialize(from)? {
            StringOrNumber::Text(text) => text,
            StringOrNumber::Number(number) => number.to_string(),
            StringOrNumber::Float(float) if float.fract() == 0.0 => format!("{float:.0}"),
            StringOrNumber::Float(float) => {
                return Err(D::Error::custom(format!("not a whole number: {float}")));
            }
        };
        text.parse().map_err(D::Error::custom)
    }
}

/// Serializes an optional integer as a decimal string.
pub mod optional {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    struct Number(#[serde(with = "super::decimal")] u64);

    pub fn serialize<S: Serializer>(value: &Option<u64>, to: S) -> Result<S::Ok, S::Error> {
        value.map(Number).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
        Ok(Option::<Number>::deserialize(from)?.map(|number| number.0))
    }
}

/// Serializes bytes as a string, replacing invalid UTF-8.
pub mod text {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<S: Serializer>(bytes: &Vec<u8>, serializer: S) -> Result<S::Ok, S::Error> {
        match serializer.is_human_readable() {
            true => serializer.serialize_str(&String::from_utf8_lossy(bytes)),
            false => bytes.serialize(serializer),
        }
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        match from.is_human_readable() {
            true => String::deserialize(from).map(String::into_bytes),
            false => Vec::deserialize(from),
        }
    }
}

/// Serializes a lease ID in hexadecimal, and 0 as `null`.
pub mod lease {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<S: Serializer>(lease: &i64, serializer: S) -> Result<S::Ok, S::Error> {
        match (serializer.is_human_readable(), *lease) {
            (false, lease) => lease.serialize(serializer),
            (true, 0) => serializer.serialize_none(),
            (true, lease) => serializer.collect_str(&format_args!("{lease:016x}")),
        }
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<i64, D::Error> {
        if !from.is_human_readable() {
            return i64::deserialize(from);
        }
        let Some(text) = Option::<String>::deserialize(from)? else { return Ok(0) };
        i64::from_str_radix(&text, 16).map_err(D::Error::custom)
    }
}

/// Writes pairs of names and values as an object.
pub mod fields {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    type Fields = Vec<(String, String)>;

    pub fn serialize<S: Serializer>(fields: &Fields, serializer: S) -> Result<S::Ok, S::Error> {
        match serializer.is_human_readable() {
            true => serializer.collect_map(fields.iter().map(|(name, value)| (name, value))),
            false => fields.serialize(serializer),
        }
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Fields, D::Error> {
        if !from.is_human_readable() {
            return Fields::deserialize(from);
        }
        let map = std::collections::BTreeMap::<String, String>::deserialize(from)?;
        Ok(map.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::protocol::queries::{Key, LogQuery};

    #[test]
    fn integers_deserialize_from_strings_and_numbers() {
        for from in [json!("12"), json!(12), json!(12.0)] {
            let log: LogQuery = serde_json::from_value(json!({ "from": from })).unwrap();
            assert_eq!(log.from, 12);
        }
        for wrong in [json!(1.5), json!("x"), json!(-1), json!(null)] {
            assert!(
                serde_json::from_value::<LogQuery>(json!({ "from": wrong })).is_err(),
                "{wrong}"
            );
        }
    }

    #[test]
    fn values_round_trip() {
        let key = Key { key: b"/a".into(), lease: 26, version: i64::MAX, ..Key::default() };
        let json = serde_json::to_value(&key).unwrap();
        assert_eq!((&json["key"], &json["lease"]), (&json!("/a"), &json!("000000000000001a")));
        assert_eq!(json["version"], json!("9223372036854775807"));
        assert_eq!(serde_json::from_value::<Key>(json).unwrap(), key);
        assert_eq!(
            crate::protocol::decode::<Key>(&crate::protocol::encode(&key).unwrap()).unwrap(),
            key
        );
    }
}
