//! Recognises a `put` that reads its value from standard input, or is written as an assignment.

use super::words::Words;
use crate::split_words;

/// The words of a command line with `put`, without that word.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Put {
    /// With their values.
    pub flags: Vec<String>,
    pub arguments: Vec<String>,
}

impl Put {
    /// Returns `None` for other commands.
    pub fn of(line: &str) -> Option<Put> {
        let words = split_words(line).ok()?;
        if coracle_ctl::command_names(&words) != ["put"] {
            return None;
        }
        let Words { flags, arguments } = Words::of(&words);
        Some(Put { flags, arguments })
    }

    pub fn reads_value(&self) -> bool {
        let needs_none = ["--ignore-value", "--ignore-value=true", "--help", "-h"];
        self.arguments.len() == 1 && !self.flags.iter().any(|it| needs_none.contains(&it.as_str()))
    }

    /// The key and the value that `put x=1`, `put x =1` and `put x = 1` are meant to have.
    pub fn meant(&self) -> Option<(&str, &str)> {
        let (key, value) = match &self.arguments[..] {
            [assignment] if self.reads_value() => assignment.split_once('=')?,
            [key, value] => (key.as_str(), value.strip_prefix('=').filter(|it| !it.is_empty())?),
            [key, equals, value] if equals == "=" => (key.as_str(), value.as_str()),
            _ => return None,
        };
        (!key.is_empty()).then_some((key, value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(line: &str) -> Put {
        Put::of(line).expect(line)
    }

    #[test]
    fn only_a_put_with_one_argument_reads_its_value() {
        for line in ["put x=1", "-w json put x", "put --lease 7 x=1 --prev-kv", "put -- -x"] {
            assert!(put(line).reads_value(), "{line}");
        }
        for line in ["put x 1", "put x \"\"", "put -- x -1", "put x --ignore-value", "put"] {
            assert!(!put(line).reads_value(), "{line}");
        }
        assert_eq!(Put::of("get put"), None);
    }

    #[test]
    fn an_assignment_is_recognised_with_its_flags() {
        for line in ["put x=1", "put x = 1", "put x =1", "put --lease 7 x=1"] {
            assert_eq!(put(line).meant(), Some(("x", "1")), "{line}");
        }
        for line in ["put x 1", "put L2E= 1", "put x =", "put x", "put =1", "put x a=1"] {
            assert_eq!(put(line).meant(), None, "{line}");
        }
        assert_eq!(put("put --lease 7 x=1 --prev-kv").flags, ["--lease", "7", "--prev-kv"]);
    }
}
