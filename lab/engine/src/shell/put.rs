//! Recognises a `put` that reads its value from stdin, or is mistyped as `put key=value`.

use super::arguments::ParsedArguments;
use super::split_words;

/// The flags and arguments of a `put` command.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct PutCommand {
    /// The flags, each followed by its value if it takes one.
    pub flags: Vec<String>,
    pub arguments: Vec<String>,
}

impl PutCommand {
    /// Parses a `put` command line. Returns `None` for other commands.
    pub fn parse(line: &str) -> Option<PutCommand> {
        let words = split_words(line).ok()?;
        if coracle_ctl::command_names(&words) != ["put"] {
            return None;
        }
        let ParsedArguments { flags, arguments } = ParsedArguments::parse(&words);
        Some(PutCommand { flags, arguments })
    }

    pub fn reads_value_from_stdin(&self) -> bool {
        let needs_none = ["--ignore-value", "--ignore-value=true", "--help", "-h"];
        self.arguments.len() == 1 && !self.flags.iter().any(|it| needs_none.contains(&it.as_str()))
    }

    /// The key and the value that the user probably meant by `put x=1`, `put x =1` or `put x = 1`.
    pub fn intended_key_value(&self) -> Option<(&str, &str)> {
        let (key, value) = match &self.arguments[..] {
            [assignment] if self.reads_value_from_stdin() => assignment.split_once('=')?,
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

    fn parse_put(line: &str) -> PutCommand {
        PutCommand::parse(line).expect(line)
    }

    #[test]
    fn only_a_put_with_one_argument_reads_stdin() {
        for line in ["put x=1", "-w json put x", "put --lease 7 x=1 --prev-kv", "put -- -x"] {
            assert!(parse_put(line).reads_value_from_stdin(), "{line}");
        }
        for line in ["put x 1", "put x \"\"", "put -- x -1", "put x --ignore-value", "put"] {
            assert!(!parse_put(line).reads_value_from_stdin(), "{line}");
        }
        assert_eq!(PutCommand::parse("get put"), None);
    }

    #[test]
    fn an_assignment_is_recognised_with_its_flags() {
        for line in ["put x=1", "put x = 1", "put x =1", "put --lease 7 x=1"] {
            assert_eq!(parse_put(line).intended_key_value(), Some(("x", "1")), "{line}");
        }
        for line in ["put x 1", "put L2E= 1", "put x =", "put x", "put =1", "put x a=1"] {
            assert_eq!(parse_put(line).intended_key_value(), None, "{line}");
        }
        assert_eq!(parse_put("put --lease 7 x=1 --prev-kv").flags, ["--lease", "7", "--prev-kv"]);
    }
}
