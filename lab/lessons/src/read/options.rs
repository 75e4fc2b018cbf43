//! Parses the YAML of front matter and `coracle` blocks into options with line numbers.

use serde::de::DeserializeOwned;
use yaml_serde::{Mapping, Value};

use super::Problem;
use super::yaml::{self, Decimals};

const STRING_USAGE: &str = "a string; quote `null`, `~`, `true`, `false` and a leading `#`";

/// The options of a YAML block that have not been consumed yet.
pub(super) struct Options {
    /// The line of each option.
    lines: Vec<(String, usize)>,
    first_line: usize,
    values: Mapping,
}

impl Options {
    /// Reads YAML that begins at the line `first_line` of the lesson.
    pub(super) fn read(first_line: usize, yaml: &str) -> Result<Options, Problem> {
        let values = match yaml::parse(first_line, yaml)? {
            Value::Mapping(values) => values,
            Value::Null => Mapping::new(),
            _ => return Err(Problem::new(first_line, "write each option as `name: value`")),
        };
        let name = |(number, line): (usize, &str)| {
            let is_option = !line.starts_with([' ', '-', '#']);
            let (name, _) = line.split_once(':').filter(|_| is_option)?;
            Some((name.trim().to_owned(), first_line + number))
        };
        let lines = yaml.lines().enumerate().filter_map(name).collect();
        Ok(Options { lines, first_line, values })
    }

    fn line(&self, name: &str) -> usize {
        let found = self.lines.iter().find(|(known, _)| known == name);
        found.map_or(self.first_line, |(_, line)| *line)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// Removes and returns a required option. `read` parses the value, and on failure returns a
    /// description of what it expected.
    pub(super) fn take<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(Value) -> Result<T, String>,
        problems: &mut Vec<Problem>,
    ) -> Option<T> {
        if !self.has(name) {
            problems.push(Problem::new(self.first_line, format!("`{name}` is missing")));
            return None;
        }
        self.take_optional(name, read, problems)
    }

    /// Removes and returns an option that may be absent.
    pub(super) fn take_optional<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(Value) -> Result<T, String>,
        problems: &mut Vec<Problem>,
    ) -> Option<T> {
        let value = self.values.remove(name)?;
        let wrong = |expected| Problem::new(self.line(name), format!("`{name}` takes {expected}"));
        read(value).map_err(|expected| problems.push(wrong(expected))).ok()
    }

    /// Removes options that have no effect.
    pub(super) fn ignore(&mut self, names: &[&str]) {
        self.values.retain(|name, _| name.as_str().is_none_or(|name| !names.contains(&name)));
    }

    /// Reports the remaining options as unknown.
    pub(super) fn reject_unknown(self, known: &str, problems: &mut Vec<Problem>) {
        for name in self.values.keys() {
            let name = name.as_str().unwrap_or("this");
            let text = format!("there is no option `{name}`; the options are {known}");
            problems.push(Problem::new(self.line(name), text));
        }
    }
}

/// Converts a YAML string or number to a string that is not blank.
pub(super) fn parse_string(value: Value) -> Result<String, String> {
    let text = yaml::spelling(&value).filter(|text| !value.is_bool() && !text.trim().is_empty());
    text.ok_or_else(|| STRING_USAGE.to_owned())
}

/// Converts data, such as a key's value, to a string. It may be empty, or a word such as `true`.
pub(super) fn parse_literal(value: Value) -> Result<String, String> {
    yaml::spelling(&value).ok_or_else(|| STRING_USAGE.to_owned())
}

/// Encodes a value as JSON. Fails if a key is a list, a mapping or `null`, which JSON does not
/// allow.
pub(super) fn as_json(value: Value, decimals: Decimals) -> Result<String, String> {
    serde_json::to_string(&yaml::without_spellings(value, decimals))
        .map_err(|_| "a word before each `:`".to_owned())
}

/// Returns the elements of a YAML list. Any other value is wrapped in a single-element list.
pub(super) fn into_list(value: Value) -> Vec<Value> {
    match value {
        Value::Sequence(values) => values,
        one => vec![one],
    }
}

/// Deserializes a value into one of this crate's types. The error describes what is wrong.
pub(super) fn deserialize<T: DeserializeOwned>(value: Value) -> Result<T, String> {
    let value = yaml::without_spellings(value, Decimals::Numbers);
    yaml_serde::from_value(value).map_err(|error| error.to_string())
}
