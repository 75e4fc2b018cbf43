//! Rejects YAML that would take far more time or memory to parse than its length suggests.

use std::fmt;

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor,
};

/// The maximum number of `[` and `{` in a document. The parser's cost per token grows with the
/// nesting depth.
const BRACKETS_MAX: usize = 2_000;
/// The maximum factor by which expanding aliases may grow a document.
const EXPANSION_MAX: usize = 16;
/// The fixed cost that is charged for each value, in addition to the length of its string.
const VALUE_OVERHEAD_BYTES: usize = 4;

/// # Errors
/// Returns a description of the limit that the YAML exceeds. Other errors are left to the parser.
pub(super) fn check(yaml: &str) -> Result<(), String> {
    if yaml.matches(['[', '{']).count() > BRACKETS_MAX {
        return Err(format!("YAML with at most {BRACKETS_MAX} opening brackets"));
    }
    if !yaml.contains('&') {
        return Ok(());
    }
    let mut budget = BudgetVisitor { remaining: Some(yaml.len().max(1_000) * EXPANSION_MAX) };
    let _ = budget.deserialize(yaml_serde::Deserializer::from_str(yaml));
    budget.remaining.map(drop).ok_or_else(|| "YAML with fewer aliases (`*name`)".to_owned())
}

/// A visitor that walks all values without storing them, and fails once their total size exceeds
/// the budget.
struct BudgetVisitor {
    remaining: Option<usize>,
}

impl BudgetVisitor {
    fn spend<E: Error>(&mut self, bytes: usize) -> Result<(), E> {
        self.remaining = self.remaining.and_then(|left| left.checked_sub(bytes));
        self.remaining.map(drop).ok_or_else(|| E::custom("too large"))
    }
}

impl<'de> DeserializeSeed<'de> for &mut BudgetVisitor {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        self.spend(VALUE_OVERHEAD_BYTES)?;
        value.deserialize_any(self)
    }
}

/// Defines the visitor methods for scalars, which cost nothing beyond the fixed cost per value.
macro_rules! accept {
    ($($method:ident($($type:ty)?))*) => {
        $(fn $method<E: Error>(self $(, _: $type)?) -> Result<(), E> {
            Ok(())
        })*
    };
}

impl<'de> Visitor<'de> for &mut BudgetVisitor {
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

    /// Visits a tagged YAML value, which serde presents as an enum.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<(), A::Error> {
        let ((), value) = tagged.variant_seed(&mut *self)?;
        value.newtype_variant_seed(self)
    }
}
