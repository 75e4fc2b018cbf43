//! Builds etcdctl command lines from form fields, and implements tab completion.

use std::fmt::Write;

/// Builds a command line. A value with spaces or quotes remains one word.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CommandLine {
    flags: String,
    arguments: Vec<String>,
}

impl CommandLine {
    pub(crate) fn new(command: &str) -> CommandLine {
        CommandLine { flags: command.into(), arguments: Vec::new() }
    }

    pub(crate) fn argument(mut self, value: &str) -> CommandLine {
        self.arguments.push(value.into());
        self
    }

    pub(crate) fn bool_flag(mut self, name: &str, on: bool) -> CommandLine {
        if on {
            // Writing to a string cannot fail.
            let _ = write!(self.flags, " --{name}");
        }
        self
    }

    /// Adds a flag with a value. An empty value is omitted.
    pub(crate) fn flag(mut self, name: &str, value: &str) -> CommandLine {
        if !value.is_empty() {
            let _ = write!(self.flags, " --{name}={}", quote(value));
        }
        self
    }

    pub(crate) fn finish(self) -> String {
        let CommandLine { flags: mut line, arguments } = self;
        // After `--`, a word that begins with `-` is an argument.
        if arguments.iter().any(|argument| argument.starts_with('-')) {
            line.push_str(" --");
        }
        for argument in arguments {
            line.push(' ');
            line.push_str(&quote(&argument));
        }
        line
    }
}

/// Quotes a value as in Go, so that it is one word of a command line. Plain values are left
/// unquoted.
pub(crate) fn quote(value: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-./:@%+=,".contains(letter);
    if !value.is_empty() && value.chars().all(is_plain) {
        return value.into();
    }
    quote_always(value)
}

/// Always double-quotes a value, as the keys and values in a transaction's input require.
pub(crate) fn quote_always(value: &str) -> String {
    let mut quoted = String::from('"');
    for letter in value.chars() {
        match letter {
            '"' => quoted.push_str("\\\""),
            '\\' => quoted.push_str("\\\\"),
            '\n' => quoted.push_str("\\n"),
            '\t' => quoted.push_str("\\t"),
            '\r' => quoted.push_str("\\r"),
            control if control.is_control() && u32::from(control) < 0x80 => {
                let _ = write!(quoted, "\\x{:02x}", u32::from(control));
            }
            other => quoted.push(other),
        }
    }
    quoted.push('"');
    quoted
}

/// The global flags that the Tab key offers. The others are for TLS and gRPC, which the laboratory
/// does not use.
const GLOBAL_FLAGS: [&str; 6] =
    ["command-timeout", "endpoints", "hex", "password", "user", "write-out"];
const OUTPUT_FORMATS: [&str; 5] = ["fields", "json", "protobuf", "simple", "table"];

/// Tab-completes the last word of a line. If several candidates match, returns the line extended by
/// their common prefix, and the candidates.
pub(crate) fn complete(line: &str) -> (String, Vec<String>) {
    let start = line.rfind(' ').map_or(0, |space| space + 1);
    let (before, word) = line.split_at(start);
    let mut choices = candidates(before, word);
    choices.retain(|choice| choice.starts_with(word));
    choices.sort_unstable();
    choices.dedup();
    match choices.as_slice() {
        [] => (line.into(), choices),
        [only] => {
            let space = if only.ends_with('=') { "" } else { " " };
            (format!("{before}{only}{space}"), Vec::new())
        }
        [first, rest @ ..] => {
            let common = rest.iter().fold(first.as_str(), |common, choice| {
                let same = common.bytes().zip(choice.bytes()).take_while(|(a, b)| a == b).count();
                &common[..same]
            });
            (format!("{before}{common}"), choices.clone())
        }
    }
}

/// The words that may follow `before`, with the commands and flags of [`coracle_ctl`]. `word` is
/// the beginning of the word, which decides whether a flag, a flag's value or a command is wanted.
fn candidates(before: &str, word: &str) -> Vec<String> {
    let words: Vec<&str> = before.split_whitespace().filter(|word| *word != "etcdctl").collect();
    if let Some(flag) = ["--write-out=", "--consistency=", "--order=", "--sort-by="]
        .iter()
        .find(|flag| word.starts_with(**flag))
    {
        let values: &[&str] = match *flag {
            "--write-out=" => &OUTPUT_FORMATS,
            "--consistency=" => &["l", "s"],
            "--order=" => &["ASCEND", "DESCEND"],
            _ => &["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"],
        };
        return values.iter().map(|value| format!("{flag}{value}")).collect();
    }
    if matches!(words.last(), Some(&"-w")) {
        return OUTPUT_FORMATS.iter().map(|format| (*format).into()).collect();
    }
    let root = coracle_ctl::outline();
    let (mut command, mut has_arguments) = (&root, false);
    for word in words.iter().filter(|word| !word.starts_with('-')) {
        match command.commands.iter().find(|command| command.name == *word) {
            Some(subcommand) if !has_arguments => command = subcommand,
            _ => has_arguments = true,
        }
    }
    if word.starts_with('-') {
        let own = command.flags.iter().filter(|flag| !flag.is_global);
        let global = root.flags.iter().filter(|flag| GLOBAL_FLAGS.contains(&flag.name));
        let names = own.chain(global).map(|flag| {
            let value = if flag.takes_value { "=" } else { "" };
            format!("--{}{value}", flag.name)
        });
        return names.chain(["--help".to_owned()]).collect();
    }
    if has_arguments {
        return Vec::new();
    }
    let tools = coracle_lab::shell::TOOL_NAMES.into_iter().filter(|_| words.is_empty());
    command.commands.iter().map(|command| command.name).chain(tools).map(Into::into).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_quoted_as_single_arguments() {
        let line =
            CommandLine::new("put").flag("lease", "").argument("a key").argument("say \"hi\"\n");
        assert_eq!(line.finish(), r#"put "a key" "say \"hi\"\n""#);
        assert_eq!(CommandLine::new("put").argument("k").argument("").finish(), "put k \"\"");
        let line = CommandLine::new("put").bool_flag("prev-kv", true).argument("-k").argument("v");
        assert_eq!(line.finish(), "put --prev-kv -- -k v");
    }

    #[test]
    fn tab_completes_commands_subcommands_and_flags() {
        assert_eq!(complete("pu"), ("put ".into(), vec![]));
        assert_eq!(complete("lease k"), ("lease keep-alive ".into(), vec![]));
        assert_eq!(complete("get a --pref"), ("get a --prefix ".into(), vec![]));
        assert_eq!(complete("get a --cons"), ("get a --consistency=".into(), vec![]));
        assert_eq!(complete("get a --write-out=j"), ("get a --write-out=json ".into(), vec![]));
        assert_eq!(complete("get a b"), ("get a b".into(), vec![]));
    }

    #[test]
    fn tab_lists_all_matching_candidates() {
        let (line, choices) = complete("lease ");
        assert_eq!(line, "lease ");
        assert_eq!(choices, ["grant", "keep-alive", "list", "revoke", "timetolive"]);
        let (line, choices) = complete("member p");
        assert_eq!((line.as_str(), choices.len()), ("member promote ", 0));
        let all = complete("").1;
        assert!(["auth", "get", "user", "watch"].iter().all(|name| all.contains(&(*name).into())));
    }
}
