//! The YAML of front matter and blocks: names and values, with their lines.

use serde::de::DeserializeOwned;
use yaml_serde::{Mapping, Value};

use super::Problem;

/// The advice after a frequent error of YAML's parser.
const QUOTES: &str = "quote a string if it contains `: ` or ` #`, or starts with one of `` ` `` \
                      `{` `[` `*` `&` `%` `@` `-`";

/// The options that were not read yet.
pub(super) struct Options {
    /// The line of each option.
    lines: Vec<(String, usize)>,
    first_line: usize,
    values: Mapping,
}

impl Options {
    /// Reads YAML that begins at the line `first_line` of the lesson.
    pub(super) fn read(first_line: usize, yaml: &str) -> Result<Options, Problem> {
        let too_costly = |right| Problem::new(first_line, format!("this block takes {right}"));
        super::yaml_cost::check(yaml).map_err(too_costly)?;

        let parsed: Result<Option<Mapping>, _> = yaml_serde::from_str(yaml);
        let values = parsed.map_err(|error| {
            let line = error.location().map_or(first_line, |it| first_line + it.line() - 1);
            Problem::new(line, format!("this is not valid YAML: {error}; {QUOTES}"))
        })?;
        let name = |(number, line): (usize, &str)| {
            let is_option = !line.starts_with([' ', '-', '#']);
            let (name, _) = line.split_once(':').filter(|_| is_option)?;
            Some((name.trim().to_owned(), first_line + number))
        };
        let lines = yaml.lines().enumerate().filter_map(name).collect();
        Ok(Options { lines, first_line, values: values.unwrap_or_default() })
    }

    fn line(&self, name: &str) -> usize {
        let found = self.lines.iter().find(|(known, _)| known == name);
        found.map_or(self.first_line, |(_, line)| *line)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// Removes and returns a required option. `read` parses its value; its error says what is
    /// right.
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
        self.take_if_there(name, read, problems)
    }

    /// Removes and returns an optional option.
    pub(super) fn take_if_there<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(Value) -> Result<T, String>,
        problems: &mut Vec<Problem>,
    ) -> Option<T> {
        let value = self.values.remove(name)?;
        let wrong = |right| Problem::new(self.line(name), format!("`{name}` takes {right}"));
        read(value).map_err(|right| problems.push(wrong(right))).ok()
    }

    /// Reports the remaining options as mistakes.
    pub(super) fn end(self, known: &str, problems: &mut Vec<Problem>) {
        for name in self.values.keys() {
            let name = name.as_str().unwrap_or("this");
            let text = format!("there is no option `{name}`; the options are {known}");
            problems.push(Problem::new(self.line(name), text));
        }
    }
}

/// Converts a text or a number to text.
pub(super) fn text(value: Value) -> Result<String, String> {
    match value {
        Value::String(text) if !text.trim().is_empty() => Ok(text),
        Value::Number(number) => Ok(number.to_string()),
        _ => Err("a string".to_owned()),
    }
}

/// Encodes a value as JSON, which has no lists, mappings or `null` as names.
pub(super) fn as_json(value: &Value) -> Result<String, String> {
    serde_json::to_string(value).map_err(|_| "a word before each `:`".to_owned())
}

/// The elements of a list; any other value is a list of one.
pub(super) fn list(value: Value) -> Vec<Value> {
    match value {
        Value::Sequence(values) => values,
        one => vec![one],
    }
}

/// Parses a value of our own types. The error describes the mistake.
pub(super) fn typed<T: DeserializeOwned>(value: Value) -> Result<T, String> {
    yaml_serde::from_value(value).map_err(|error| error.to_string())
}
