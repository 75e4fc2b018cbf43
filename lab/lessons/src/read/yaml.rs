//! Parses YAML without losing what its author wrote.
//!
//! YAML turns `1.10` into the number 1.1, and ends an unquoted string at ` #`. Only the option that
//! takes a value knows whether it is a number or a string, so a second pass over the source keeps
//! the [`spelling`] of such scalars in a tag, through which [`Value`]'s accessors see.

use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use yaml_serde::Value;
use yaml_serde::value::{Tag, TaggedValue};

use super::Problem;

/// The hint appended to YAML syntax errors, which are often caused by missing quotes.
const QUOTING_HINT: &str = "quote a string if it contains `: ` or ` #`, or starts with one of `` ` \
                      `` `{` `[` `*` `&` `%` `@` `-`";
const AMBIGUOUS_COMMENT: &str = "` # ` starts a comment in the middle of this sentence: quote the \
                                 sentence, or put the comment on its own line";
/// The beginning of a tag whose remainder is a spelling. No tag in a file contains a space.
const SPELLING_TAG: &str = "!spelled ";
/// The keys whose values are sentences, and those whose values are headings.
const SENTENCE_KEYS: [&str; 7] =
    ["about", "hint", "question", "rule_on", "say", "takeaways", "why"];
const HEADING_KEYS: [&str; 3] = ["choices", "part", "title"];

/// Parses YAML that begins at the line `first_line` of the lesson.
pub(super) fn parse(first_line: usize, yaml: &str) -> Result<Value, Problem> {
    let too_costly = |expected| Problem::new(first_line, format!("this block takes {expected}"));
    super::yaml_cost::check(yaml).map_err(too_costly)?;
    let invalid = |error: yaml_serde::Error| {
        let line = error.location().map_or(first_line, |it| first_line + it.line() - 1);
        Problem::new(line, format!("this is not valid YAML: {error}; {QUOTING_HINT}"))
    };
    let mut value = yaml_serde::from_str(yaml).map_err(invalid)?;
    let source = Source { yaml, first_line, problem: RefCell::default() };
    let pass = SecondPass { value: &mut value, key: "", source: &source };
    pass.deserialize(yaml_serde::Deserializer::from_str(yaml)).map_err(invalid)?;
    source.problem.take().map_or(Ok(value), Err)
}

/// A scalar as it was written, without its quotes. `None` for null and for collections.
pub(super) fn spelling(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::Tagged(it) => it.tag.to_string().strip_prefix(SPELLING_TAG).map(str::to_owned),
        Value::Null | Value::Sequence(_) | Value::Mapping(_) => None,
    }
}

/// What becomes of a decimal such as `1.10` in a value whose types this crate does not know.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Decimals {
    Numbers,
    Strings,
}

/// Removes the spellings from a value, which can then be serialized.
pub(super) fn without_spellings(value: Value, decimals: Decimals) -> Value {
    let strip = |value| without_spellings(value, decimals);
    match (spelling(&value), value) {
        (_, Value::Sequence(items)) => items.into_iter().map(strip).collect(),
        (_, Value::Mapping(parts)) => {
            Value::Mapping(parts.into_iter().map(|(key, part)| (key, strip(part))).collect())
        }
        (Some(text), Value::Tagged(it)) if decimals == Decimals::Strings && it.value.is_f64() => {
            Value::String(text)
        }
        (Some(_), Value::Tagged(it)) => it.value,
        (_, value) => value,
    }
}

struct Source<'a> {
    yaml: &'a str,
    first_line: usize,
    problem: RefCell<Option<Problem>>,
}

impl Source<'_> {
    /// The offset at which a string ends, if it may be unquoted.
    fn end_of(&self, Scalar(text): &Scalar<'_>) -> Option<usize> {
        if let Cow::Borrowed(text) = text {
            return (text.as_ptr().addr() + text.len()).checked_sub(self.yaml.as_ptr().addr());
        }
        // The parser has joined several lines, so look for the last of them.
        self.yaml.match_indices(" #").map(|(end, _)| end).find(|end| {
            let last = self.yaml[..*end].rsplit('\n').next().unwrap_or_default().trim();
            !last.is_empty() && text.strip_suffix(last).is_some_and(|rest| rest.ends_with(' '))
        })
    }

    /// The part of a string that YAML has taken for a comment, as in `Ask node #2`.
    fn cut_text(&self, key: &str, scalar: &Scalar<'_>) -> Option<&str> {
        let (before, after) = self.yaml.split_at_checked(self.end_of(scalar)?)?;
        let rest = after.lines().next()?.trim_end();
        let comment = rest.strip_prefix([' ', '\t'])?.trim_start().strip_prefix('#')?;
        let is_sentence = SENTENCE_KEYS.contains(&key);
        if comment.starts_with(|letter: char| !letter.is_whitespace() && letter != '#') {
            let is_name = !is_sentence && !HEADING_KEYS.contains(&key) && !scalar.0.contains(' ');
            return (!is_name).then_some(rest);
        }
        if is_sentence && !scalar.0.ends_with(['.', '?', '!']) {
            let line = self.first_line + before.matches('\n').count();
            self.problem.borrow_mut().get_or_insert(Problem::new(line, AMBIGUOUS_COMMENT));
        }
        None
    }
}

/// The text of any scalar. It is a slice of the source unless the parser had to rewrite it.
#[derive(Deserialize)]
#[serde(transparent)]
struct Scalar<'a>(#[serde(borrow)] Cow<'a, str>);

/// Walks the source along the value that was parsed from it, and corrects that value.
struct SecondPass<'a> {
    value: &'a mut Value,
    /// The innermost mapping key above the value.
    key: &'a str,
    source: &'a Source<'a>,
}

impl<'de> DeserializeSeed<'de> for SecondPass<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        match self.value {
            Value::Sequence(_) => return input.deserialize_seq(self),
            Value::Mapping(_) => return input.deserialize_map(self),
            Value::Null | Value::Tagged(_) => _ = IgnoredAny::deserialize(input)?,
            Value::String(text) => {
                text.extend(self.source.cut_text(self.key, &Scalar::deserialize(input)?));
            }
            Value::Number(_) | Value::Bool(_) => {
                let Scalar(text) = Scalar::deserialize(input)?;
                if spelling(self.value).as_deref() != Some(&*text) {
                    let tag = Tag::new(format!("{SPELLING_TAG}{text}"));
                    let value = std::mem::take(self.value);
                    *self.value = Value::Tagged(TaggedValue { tag, value }.into());
                }
            }
        }
        Ok(())
    }
}

impl<'de> Visitor<'de> for SecondPass<'_> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a list or a mapping")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let SecondPass { value, key, source } = self;
        for value in value.as_sequence_mut().into_iter().flatten() {
            items.next_element_seed(SecondPass { value, key, source })?;
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        let SecondPass { value, source, .. } = self;
        let Some(parts) = value.as_mapping_mut() else { return Ok(()) };
        for (mut key, mut value) in std::mem::take(parts) {
            entries.next_key_seed(SecondPass { value: &mut key, key: "", source })?;
            let name = spelling(&key);
            let above = name.as_deref().unwrap_or_default();
            entries.next_value_seed(SecondPass { value: &mut value, key: above, source })?;
            parts.insert(name.map_or(key, Value::String), value);
        }
        Ok(())
    }
}
