//! Rejects the mistakes in a JSON request that lenient parsing would turn into another request.
//!
//! Unknown fields are ignored, so that newer clients work. That is unsafe where a dropped word
//! changes a write's condition: `"reslt"` would mean `EQUAL`, and `"compares"` no condition at all.
//! The parser can only ignore all unknown names or none, so this is a second pass over the JSON. It
//! runs after the parser has checked all types, and builds no tree of the request.

use std::fmt;

use coracle_core::humanize::truncated;
use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

const COMPARE: &str = "etcdserverpb.Compare";
const TXN: &str = "etcdserverpb.TxnRequest";
const OPERATION: &str = "etcdserverpb.RequestOp";
/// The field with the operand of each comparison target, indexed by the target's number.
const OPERANDS: [&str; 5] = ["version", "create_revision", "mod_revision", "value", "lease"];
/// These operands are all zero if and only if the key does not exist.
const ZERO_IF_MISSING: [&str; 3] = ["version", "create_revision", "mod_revision"];
/// The store itself rejects unknown numbers of these enums, with etcd's error.
const CHECKED_BY_STORE: [&str; 2] = ["SortOrder", "SortTarget"];
/// The longest part of a client's word that an error repeats.
const QUOTED_CHARS_MAX: usize = 40;

/// Checks `json`, which has already been parsed as a message of this `kind`.
pub(crate) fn check(kind: &MessageDescriptor, json: &[u8]) -> serde_json::Result<()> {
    Messages(kind).deserialize(&mut serde_json::Deserializer::from_slice(json)).map(drop)
}

/// Checks a message, a list of messages or `null`, and returns the number of messages.
#[derive(Clone, Copy)]
struct Messages<'a>(&'a MessageDescriptor);

impl<'de> DeserializeSeed<'de> for Messages<'_> {
    type Value = usize;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<usize, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Messages<'_> {
    type Value = usize;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.0.name())
    }

    fn visit_unit<E: Error>(self) -> Result<usize, E> {
        Ok(0)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<usize, A::Error> {
        let mut count = 0;
        while list.next_element_seed(self)?.is_some() {
            count += 1;
        }
        Ok(count)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<usize, A::Error> {
        let kind = self.0;
        let mut seen = Seen::default();
        while let Some(name) = object.next_key::<String>()? {
            match kind.get_field_by_name(&name).or_else(|| kind.get_field_by_json_name(&name)) {
                Some(field) => seen.read(field, &mut object)?,
                None if [TXN, OPERATION].contains(&kind.full_name()) => {
                    if is_part_of_transaction(&object.next_value()?) {
                        seen.misplaced.get_or_insert_with(|| name.clone());
                    }
                    seen.unknown.get_or_insert(name);
                }
                None => {
                    object.next_value::<IgnoredAny>()?;
                    seen.unknown.get_or_insert(name);
                }
            }
        }
        seen.check(kind).map_err(Error::custom)?;
        Ok(1)
    }
}

/// Whether `value` is a list of comparisons or operations.
fn is_part_of_transaction(value: &Value) -> bool {
    let objects = value.as_array().into_iter().flatten().filter_map(Value::as_object);
    objects.flat_map(Map::keys).any(|name| name == "key" || name.starts_with("request"))
}

/// What one JSON object contains, as far as it affects a transaction's condition.
#[derive(Default)]
struct Seen {
    fields: Vec<FieldDescriptor>,
    /// The first field that occurs twice. The parser keeps only its last value.
    duplicate: Option<FieldDescriptor>,
    /// The first unknown field.
    unknown: Option<String>,
    /// The first unknown field that holds comparisons or operations.
    misplaced: Option<String>,
    comparisons: usize,
    /// The number of a comparison's target.
    target: usize,
    operand: Option<Operand>,
}

struct Operand {
    field: FieldDescriptor,
    is_zero: bool,
}

impl Seen {
    /// Reads and checks the value of `field`, which is next in `object`.
    fn read<'de, A: MapAccess<'de>>(
        &mut self,
        field: FieldDescriptor,
        object: &mut A,
    ) -> Result<(), A::Error> {
        let is_in_comparison = field.parent_message().full_name() == COMPARE;
        match field.kind() {
            Kind::Message(kind) => {
                let count = object.next_value_seed(Messages(&kind))?;
                if kind.full_name() == COMPARE {
                    self.comparisons = count;
                }
            }
            Kind::Enum(kind) if field.is_list() => {
                for value in object.next_value::<Option<Vec<Value>>>()?.iter().flatten() {
                    enum_number(&field, &kind, value).map_err(Error::custom)?;
                }
            }
            Kind::Enum(kind) => {
                let value: Value = object.next_value()?;
                if value.is_number() && CHECKED_BY_STORE.contains(&kind.name()) {
                    return Ok(());
                }
                let number = enum_number(&field, &kind, &value).map_err(Error::custom)?;
                if is_in_comparison && field.name() == "target" {
                    self.target = number;
                }
            }
            _ if is_in_comparison && field.containing_oneof().is_some() => {
                if let Some(value) = object.next_value::<Option<Value>>()? {
                    let is_zero = value == 0 || value == "0";
                    self.operand = Some(Operand { field: field.clone(), is_zero });
                }
            }
            _ => _ = object.next_value::<IgnoredAny>()?,
        }
        if self.fields.contains(&field) {
            self.duplicate.get_or_insert(field);
        } else {
            self.fields.push(field);
        }
        Ok(())
    }

    fn check(&self, kind: &MessageDescriptor) -> Result<(), String> {
        let (place, is_strict) = match kind.full_name() {
            COMPARE => ("a comparison", true),
            TXN if self.comparisons == 0 => ("a transaction without comparisons", true),
            TXN => ("a transaction", false),
            OPERATION => ("an operation", false),
            _ => return Ok(()),
        };
        if let Some(field) = &self.duplicate {
            return Err(format!("duplicate field \"{}\" in {place}: remove one", field.name()));
        }
        if let Some(name) = self.unknown.as_ref().filter(|_| is_strict).or(self.misplaced.as_ref())
        {
            let name = truncated(name, QUOTED_CHARS_MAX);
            let known = one_of(kind.fields().map(|field| field.name().to_owned()));
            return Err(format!("unknown field {name:?} in {place}: use {known}"));
        }
        self.check_operand()
    }

    /// The store ignores an operand of another target, and compares with zero instead.
    fn check_operand(&self) -> Result<(), String> {
        let (Some(operand), Some(&expected)) = (&self.operand, OPERANDS.get(self.target)) else {
            return Ok(());
        };
        let given = operand.field.name();
        let tests_existence = operand.is_zero
            && ZERO_IF_MISSING.contains(&given)
            && ZERO_IF_MISSING.contains(&expected);
        if given == expected || tests_existence {
            return Ok(());
        }
        let target = given.trim_end_matches("_revision").to_uppercase();
        Err(format!("a comparison with \"{given}\" needs \"target\": \"{target}\""))
    }
}

/// The number of an enum value that is given as a name or a number. `null` is the default value.
fn enum_number(
    field: &FieldDescriptor,
    kind: &EnumDescriptor,
    value: &Value,
) -> Result<usize, String> {
    let known = match value {
        Value::Null => Some(kind.default_value()),
        Value::String(name) => kind.get_value_by_name(name),
        number => number.as_i64().and_then(|number| kind.get_value(number.try_into().ok()?)),
    };
    known.and_then(|known| known.number().try_into().ok()).ok_or_else(|| {
        let value = truncated(&value.to_string(), QUOTED_CHARS_MAX);
        let known = one_of(kind.values().map(|value| value.name().to_owned()));
        format!("invalid value {value} for \"{}\": use {known}", field.name())
    })
}

fn one_of(names: impl Iterator<Item = String>) -> String {
    format!("one of {}", Vec::from_iter(names).join(", "))
}
