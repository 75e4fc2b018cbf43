//! Command-line parsing: flags modelled on Go's `pflag`, and commands on `cobra`.
//!
//! etcdctl's users and scripts rely on details of these two libraries: `-wjson`, `--hex=false`,
//! flags after arguments, `mem li` for `member list`, the exact messages and exit codes of usage
//! errors. This module reproduces them from one table of [`Flag`]s and [`Command`]s; `help.rs`
//! makes the help text from the same table.
//!
//! Arguments are bytes, because a line of `txn` input may hold any key, such as `"\xff"`.
//!
//! Global flags that the command line does not set are read from the environment
//! (`ETCDCTL_WRITE_OUT` for `--write-out`). If both are set, the flag wins; etcdctl 3.5 fails
//! instead. As in etcdctl, a variable whose value does not parse is ignored.
//!
//! `clap` has other syntax and messages, and would add to the download of the browser, where `ctl`
//! also runs.

use std::time::Duration;

use coracle_api::go::{format_duration, parse_bool, parse_duration, parse_i64, parse_u64};
use coracle_api::text;

use crate::invocation::Invocation;

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlagKind {
    /// Given bare, or with `=true` or `=false`; never consumes the next argument.
    Bool,
    Text,
    Int64,
    Uint64,
    Duration,
    /// Comma-separated; repeating the flag appends.
    List,
}

/// One flag of a command.
#[derive(Debug)]
pub struct Flag {
    pub name: &'static str,
    pub short: Option<char>,
    pub kind: FlagKind,
    /// The default value, as it would be written on the command line.
    pub default: &'static str,
    pub help: &'static str,
    /// Whether the flag belongs to the parent command, so that the help lists it among the global
    /// options.
    pub(crate) inherited: bool,
}

impl Flag {
    pub const fn new(
        name: &'static str,
        kind: FlagKind,
        default: &'static str,
        help: &'static str,
    ) -> Flag {
        Flag { name, short: None, kind, default, help, inherited: false }
    }

    /// A string flag, empty by default.
    pub const fn text(name: &'static str, help: &'static str) -> Flag {
        Flag::new(name, FlagKind::Text, "", help)
    }

    /// A signed integer flag, 0 by default.
    pub const fn int64(name: &'static str, help: &'static str) -> Flag {
        Flag::new(name, FlagKind::Int64, "0", help)
    }

    /// A boolean flag, off by default.
    pub const fn switch(name: &'static str, help: &'static str) -> Flag {
        Flag::new(name, FlagKind::Bool, "false", help)
    }

    pub const fn short(self, short: char) -> Flag {
        Flag { short: Some(short), ..self }
    }

    pub(crate) const fn inherited(self) -> Flag {
        Flag { inherited: true, ..self }
    }

    /// The name of the flag's environment variable.
    pub(crate) fn env_var(&self) -> String {
        format!("ETCDCTL_{}", self.name.to_ascii_uppercase().replace('-', "_"))
    }

    fn check(&self, value: &str) -> Result<(), String> {
        match self.kind {
            FlagKind::Bool => parse_bool(value).map(drop).map_err(String::from),
            FlagKind::Int64 => parse_i64(value, 0).map(drop).map_err(String::from),
            FlagKind::Uint64 => parse_u64(value, 0).map(drop).map_err(String::from),
            FlagKind::Duration => parse_duration(value).map(drop),
            FlagKind::Text | FlagKind::List => Ok(()),
        }
    }
}

/// Coracle's extensions: the commands that etcdctl lacks.
const EXTENSION_COMMANDS: [&str; 8] =
    ["backup", "caller", "diagnose", "locks", "revision", "standby", "undo", "upload"];

/// A command, or a group of commands. `F` is the function that runs one.
pub(crate) struct Command<F: 'static> {
    pub(crate) name: &'static str,
    /// What follows the name in the usage line.
    pub(crate) usage: &'static str,
    pub(crate) short: &'static str,
    /// A longer description for the help, or empty.
    pub(crate) long: &'static str,
    pub(crate) flags: &'static [Flag],
    pub(crate) subcommands: &'static [Command<F>],
    /// `None` for a group, which prints its help.
    pub(crate) run: Option<F>,
}

impl<F: Copy> Command<F> {
    pub(crate) const fn new(name: &'static str, short: &'static str) -> Command<F> {
        Command { name, usage: "", short, long: "", flags: &[], subcommands: &[], run: None }
    }

    pub(crate) const fn usage(self, usage: &'static str) -> Command<F> {
        Command { usage, ..self }
    }

    pub(crate) const fn long(self, long: &'static str) -> Command<F> {
        Command { long, ..self }
    }

    pub(crate) const fn flags(self, flags: &'static [Flag]) -> Command<F> {
        Command { flags, ..self }
    }

    pub(crate) const fn subcommands(self, subcommands: &'static [Command<F>]) -> Command<F> {
        Command { subcommands, ..self }
    }

    pub(crate) const fn run(self, run: F) -> Command<F> {
        Command { run: Some(run), ..self }
    }

    /// The subcommand called `name`, or the only one that `name` abbreviates.
    pub(crate) fn subcommand(&self, name: &[u8]) -> Option<&Command<F>> {
        let exact = self.subcommands.iter().find(|command| command.name.as_bytes() == name);
        exact.or_else(|| {
            let is_match = |command: &&Command<F>| {
                command.name.as_bytes().starts_with(name) && !command.is_extension()
            };
            let mut matches = self.subcommands.iter().filter(is_match);
            matches.next().filter(|_| matches.next().is_none())
        })
    }

    /// Whether the command is a Coracle extension. Extensions cannot be abbreviated, so that
    /// etcdctl's abbreviations stay unambiguous.
    pub(crate) fn is_extension(&self) -> bool {
        EXTENSION_COMMANDS.contains(&self.name)
    }
}

/// The flags that every command has.
pub(crate) static GLOBAL_FLAGS: [Flag; 22] = [
    Flag::switch("all-columns", "print the columns of etcdctl 3.7 for endpoints (not in etcd)"),
    Flag::text(
        "auth-jwt-token",
        "JSON web token for authentication (if this option is used, --user should not be)",
    ),
    Flag::text("cacert", "verify certificates of TLS-enabled secure servers using this CA bundle"),
    Flag::text("cert", "identify secure client using this TLS certificate file"),
    Flag::new(
        "command-timeout",
        FlagKind::Duration,
        "5s",
        "timeout for short running command (excluding dial timeout)",
    ),
    Flag::switch("debug", "enable client-side debug logging"),
    Flag::new("dial-timeout", FlagKind::Duration, "2s", "dial timeout for client connections"),
    Flag::text(
        "discovery-srv",
        "domain name to query for SRV records describing cluster endpoints",
    )
    .short('d'),
    Flag::text("discovery-srv-name", "service name to query when using DNS discovery"),
    Flag::new("endpoints", FlagKind::List, "127.0.0.1:2379", "gRPC endpoints"),
    Flag::switch("hex", "print byte strings as hex encoded strings"),
    Flag::new(
        "insecure-discovery",
        FlagKind::Bool,
        "true",
        "accept insecure SRV records describing cluster endpoints",
    ),
    Flag::switch(
        "insecure-skip-tls-verify",
        "skip server certificate verification (CAUTION: this option should be enabled only for \
         testing purposes)",
    ),
    Flag::new(
        "insecure-transport",
        FlagKind::Bool,
        "true",
        "disable transport security for client connections",
    ),
    Flag::new("keepalive-time", FlagKind::Duration, "2s", "keepalive time for client connections"),
    Flag::new(
        "keepalive-timeout",
        FlagKind::Duration,
        "6s",
        "keepalive timeout for client connections",
    ),
    Flag::text("key", "identify secure client using this TLS key file"),
    Flag::int64("max-recv-bytes", "maximum response size in bytes (0 for the default)"),
    Flag::int64("max-request-bytes", "maximum request size in bytes (0 for the default)"),
    Flag::text(
        "password",
        "password for authentication (if this option is used, --user option shouldn't include \
         password)",
    ),
    Flag::text(
        "user",
        "username[:password] for authentication (prompt if password is not supplied)",
    ),
    Flag::new(
        "write-out",
        FlagKind::Text,
        "simple",
        "set the output format (fields, json, protobuf, simple, table)",
    )
    .short('w'),
];

/// A flag parsing error, with `pflag`'s message, or a request for help.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FlagError {
    Help,
    Bad(String),
}

/// The parsed flags and arguments of one command.
#[derive(Debug, Default)]
pub struct ParsedArgs {
    flag_sets: Vec<&'static [Flag]>,
    values: Vec<(&'static Flag, String)>,
    /// The arguments that are not flags, in order.
    pub arguments: Vec<Vec<u8>>,
    /// How many arguments preceded a `--`, if there was one.
    pub(crate) args_before_dashes: Option<usize>,
    /// How many arguments preceded the last flag.
    pub(crate) args_before_last_flag: usize,
    /// The name that the program was called by, which selects the wording of errors.
    pub(crate) invocation: Invocation,
}

impl ParsedArgs {
    /// Parses `words` with the flags of `sets`. Errors have `pflag`'s text.
    pub fn parse(sets: &[&'static [Flag]], words: &[Vec<u8>]) -> Result<ParsedArgs, FlagError> {
        ParsedArgs::parse_as(Invocation::Etcd, sets, words)
    }

    /// Like [`ParsedArgs::parse`]; for `coracle`, errors say which value a flag expects.
    pub fn parse_as(
        invocation: Invocation,
        sets: &[&'static [Flag]],
        words: &[Vec<u8>],
    ) -> Result<ParsedArgs, FlagError> {
        let mut parsed =
            ParsedArgs { flag_sets: sets.to_vec(), invocation, ..ParsedArgs::default() };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            if word == b"--" {
                parsed.args_before_dashes = Some(parsed.arguments.len());
                parsed.arguments.extend(words.by_ref().cloned());
            } else if let Some(name) = word.strip_prefix(b"--") {
                parsed.args_before_last_flag = parsed.arguments.len();
                parsed.parse_long(sets, name, &mut words)?;
            } else if word.len() > 1 && word[0] == b'-' {
                parsed.args_before_last_flag = parsed.arguments.len();
                parsed.parse_shorts(sets, &word[1..], &mut words)?;
            } else {
                parsed.arguments.push(word.clone());
            }
        }
        Ok(parsed)
    }

    fn parse_long<'a>(
        &mut self,
        sets: &[&'static [Flag]],
        word: &[u8],
        words: &mut impl Iterator<Item = &'a Vec<u8>>,
    ) -> Result<(), FlagError> {
        let word = flag_text(word)?;
        let (name, value) = match word.split_once('=') {
            Some((name, value)) => (name, Some(value.to_string())),
            None => (word, None),
        };
        if name.is_empty() || name.starts_with('-') {
            return Err(FlagError::Bad(format!("bad flag syntax: --{word}")));
        }
        let Some(flag) = find_flag(sets, |flag| flag.name == name) else {
            return Err(match name {
                "help" => FlagError::Help,
                _ => FlagError::Bad(format!("unknown flag: --{name}")),
            });
        };
        let value = match (value, flag.kind) {
            (Some(value), _) => value,
            (None, FlagKind::Bool) => "true".into(),
            (None, _) => next_value(words)?
                .ok_or_else(|| FlagError::Bad(format!("flag needs an argument: --{name}")))?,
        };
        self.set(flag, value)
    }

    /// Parses a group of one-letter flags: `-i`, `-wjson`, `-w=json`, `-w json`.
    fn parse_shorts<'a>(
        &mut self,
        sets: &[&'static [Flag]],
        group: &[u8],
        words: &mut impl Iterator<Item = &'a Vec<u8>>,
    ) -> Result<(), FlagError> {
        let group = flag_text(group)?;
        let mut rest = group.chars();
        while let Some(letter) = rest.next() {
            let Some(flag) = find_flag(sets, |flag| flag.short == Some(letter)) else {
                return Err(match letter {
                    'h' => FlagError::Help,
                    _ => FlagError::Bad(format!(
                        "unknown shorthand flag: '{letter}' in -{}",
                        &group[group.len() - rest.as_str().len() - letter.len_utf8()..]
                    )),
                });
            };
            if let Some(value) = rest.as_str().strip_prefix('=') {
                return self.set(flag, value.into());
            }
            if flag.kind == FlagKind::Bool {
                self.set(flag, "true".into())?;
                continue;
            }
            let value = match rest.as_str() {
                "" => next_value(words)?.ok_or_else(|| {
                    FlagError::Bad(format!("flag needs an argument: '{letter}' in -{letter}"))
                })?,
                value => value.into(),
            };
            return self.set(flag, value);
        }
        Ok(())
    }

    /// Gives `flag` a value, as if it followed the other flags on the command line.
    pub fn set(&mut self, flag: &'static Flag, value: String) -> Result<(), FlagError> {
        if let Err(error) = flag.check(&value) {
            let error = match self.invocation {
                Invocation::Etcd => error,
                Invocation::Coracle => expected_value(flag.kind, &value),
            };
            let short = flag.short.map(|letter| format!("-{letter}, ")).unwrap_or_default();
            return Err(FlagError::Bad(format!(
                "invalid argument \"{value}\" for \"{short}--{}\" flag: {error}",
                flag.name
            )));
        }
        if flag.kind == FlagKind::List
            && let Some((_, list)) = self.values.iter_mut().find(|(set, _)| set.name == flag.name)
        {
            list.push(',');
            list.push_str(&value);
        } else {
            self.values.push((flag, value));
        }
        Ok(())
    }

    /// Sets global flags from the environment, unless the command line has set them.
    pub(crate) fn fill_from_env(&mut self, variable: impl Fn(&str) -> Option<String>) {
        for flag in &GLOBAL_FLAGS {
            if !self.is_set(flag.name)
                && let Some(value) = variable(&flag.env_var())
                && !value.is_empty()
            {
                // A value that does not parse leaves the default in place.
                let _ = self.set(flag, value);
            }
        }
    }

    pub fn is_set(&self, name: &str) -> bool {
        self.values.iter().any(|(flag, _)| flag.name == name)
    }

    /// The flags that have been set.
    pub(crate) fn given_flags(&self) -> impl Iterator<Item = &'static Flag> {
        self.values.iter().map(|(flag, _)| *flag)
    }

    /// A flag's value as a string: the last one given, or its default. Empty for a flag that the
    /// command does not have.
    pub fn text(&self, name: &str) -> &str {
        let mut given = self.values.iter().rev();
        match given.find(|(flag, _)| flag.name == name) {
            Some((_, value)) => value,
            None => {
                find_flag(&self.flag_sets, |flag| flag.name == name).map_or("", |flag| flag.default)
            }
        }
    }

    /// Whether a boolean flag is true.
    pub fn is_enabled(&self, name: &str) -> bool {
        parse_bool(self.text(name)) == Ok(true)
    }

    pub fn int64(&self, name: &str) -> i64 {
        // Values were checked when they were set, so parsing cannot fail.
        parse_i64(self.text(name), 0).unwrap_or_default()
    }

    pub fn uint64(&self, name: &str) -> u64 {
        parse_u64(self.text(name), 0).unwrap_or_default()
    }

    pub fn duration(&self, name: &str) -> Duration {
        parse_duration(self.text(name)).unwrap_or_default()
    }

    /// The value of a list flag, split into addresses.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        text::split_addresses(self.text(name)).map(str::to_string).collect()
    }

    /// A flag's value as Go prints it.
    pub(crate) fn display_value(&self, flag: &Flag) -> String {
        match flag.kind {
            FlagKind::Duration => format_duration(self.duration(flag.name)),
            FlagKind::List => format!("[{}]", self.text(flag.name)),
            _ => self.text(flag.name).into(),
        }
    }
}

fn find_flag(sets: &[&'static [Flag]], predicate: impl Fn(&Flag) -> bool) -> Option<&'static Flag> {
    sets.iter().copied().flatten().find(|flag| predicate(flag))
}

/// Flags are strings, so other bytes would become another value.
/// Describes the value that a flag of this kind expects, given the invalid `value`.
fn expected_value(kind: FlagKind, value: &str) -> String {
    let is_number = value.bytes().all(|byte| byte.is_ascii_digit()) && !value.is_empty();
    match kind {
        FlagKind::Bool => "expected true or false".to_owned(),
        FlagKind::Duration if is_number => {
            format!("expected a duration with a unit, such as {value}s")
        }
        FlagKind::Duration => "expected a duration, such as 500ms, 10s or 2m".to_owned(),
        _ if is_number => "the number is too large, or has a leading zero".to_owned(),
        _ => match whole_seconds(value) {
            Some(seconds) => format!("expected a number without a unit, such as {seconds}"),
            None if kind == FlagKind::Uint64 => {
                "expected a whole number that is not negative".into()
            }
            None => "expected a whole number".to_owned(),
        },
    }
}

/// The seconds of a duration such as `2m`, rounded up.
pub(crate) fn whole_seconds(text: &str) -> Option<u128> {
    parse_duration(text).ok().map(|duration| duration.as_nanos().div_ceil(1_000_000_000))
}

fn flag_text(word: &[u8]) -> Result<&str, FlagError> {
    str::from_utf8(word)
        .map_err(|_| FlagError::Bad(format!("{} is not valid UTF-8", coracle_api::go::quote(word))))
}

fn next_value<'a>(
    words: &mut impl Iterator<Item = &'a Vec<u8>>,
) -> Result<Option<String>, FlagError> {
    words.next().map(|word| flag_text(word).map(str::to_owned)).transpose()
}

/// Descends from `root` along the first words that are not flags, and removes them from `words`.
/// Returns the path of commands, root first. The remaining `words` may begin with an unknown
/// command.
pub(crate) fn resolve_command<'a, F: Copy>(
    root: &'a Command<F>,
    words: &mut Vec<Vec<u8>>,
) -> Vec<&'a Command<F>> {
    let mut path = vec![root];
    let mut command = root;
    while let Some(index) = first_argument(command, words) {
        let Some(next) = command.subcommand(&words[index]) else { break };
        words.remove(index);
        path.push(next);
        command = next;
    }
    path
}

/// The index of the first word that is neither a flag nor a flag's value, among the flags that
/// `command` has.
pub(crate) fn first_argument<F>(command: &Command<F>, words: &[Vec<u8>]) -> Option<usize> {
    let sets: [&[Flag]; 2] = [command.flags, &GLOBAL_FLAGS];
    let is_switch = |found: Option<&Flag>| found.is_some_and(|flag| flag.kind == FlagKind::Bool);
    let mut index = 0;
    while let Some(word) = words.get(index) {
        let word = String::from_utf8_lossy(word);
        if word == "--" {
            return None;
        }
        let takes_next = if let Some(name) = word.strip_prefix("--") {
            let switch = name == "help" || is_switch(find_flag(&sets, |flag| flag.name == name));
            !name.contains('=') && !switch
        } else if let Some(group) = word.strip_prefix('-').filter(|group| !group.is_empty()) {
            let letter = group.chars().next();
            let switch =
                letter == Some('h') || is_switch(find_flag(&sets, |flag| flag.short == letter));
            group.chars().count() == 1 && !switch
        } else {
            return Some(index);
        };
        index += if takes_next { 2 } else { 1 };
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    static LOCAL_FLAGS: [Flag; 3] = [
        Flag::switch("prefix", ""),
        Flag::int64("rev", ""),
        Flag::switch("interactive", "").short('i'),
    ];

    fn words(line: &str) -> Vec<Vec<u8>> {
        line.split_whitespace().map(|word| word.as_bytes().to_vec()).collect()
    }

    fn parse(line: &str) -> Result<ParsedArgs, FlagError> {
        ParsedArgs::parse(&[&LOCAL_FLAGS, &GLOBAL_FLAGS], &words(line))
    }

    #[test]
    fn ctl_01_flags_may_appear_anywhere_and_in_every_form() {
        let parsed = parse("--rev=3 foo --prefix -wjson -- --bar -x").expect("parses");
        assert_eq!(parsed.int64("rev"), 3);
        assert!(parsed.is_enabled("prefix"));
        assert!(!parsed.is_enabled("interactive"));
        assert!(parsed.is_enabled("insecure-transport"));
        assert_eq!(parsed.text("write-out"), "json");
        assert_eq!(parsed.arguments, words("foo --bar -x"));
        assert_eq!(parsed.args_before_dashes, Some(1));

        let parsed = parse("-iw=fields --rev 0x10 --prefix=false - foo").expect("parses");
        assert!(parsed.is_enabled("interactive"));
        assert!(!parsed.is_enabled("prefix"));
        assert_eq!(parsed.text("write-out"), "fields");
        assert_eq!(parsed.int64("rev"), 16);
        assert_eq!(parsed.arguments, words("- foo"));

        let parsed = parse("--endpoints a,b --endpoints=c").expect("parses");
        assert_eq!(parsed.list("endpoints"), ["a", "b", "c"]);
        assert_eq!(parse("x").expect("parses").list("endpoints"), ["127.0.0.1:2379"]);
        assert!(parse("--endpoints=").expect("parses").list("endpoints").is_empty());
        assert_eq!(parse("--endpoints=a,,b,").expect("parses").list("endpoints"), ["a", "b"]);
    }

    #[test]
    fn ctl_02_invalid_flags_produce_pflag_errors() {
        for (line, message) in [
            ("--bogus", "unknown flag: --bogus"),
            ("--bogus=1", "unknown flag: --bogus"),
            ("-ix", "unknown shorthand flag: 'x' in -x"),
            ("--rev", "flag needs an argument: --rev"),
            ("-w", "flag needs an argument: 'w' in -w"),
            ("--=3", "bad flag syntax: --=3"),
            (
                "--rev abc",
                "invalid argument \"abc\" for \"--rev\" flag: \
                 strconv.ParseInt: parsing \"abc\": invalid syntax",
            ),
            (
                "-i=foo",
                "invalid argument \"foo\" for \"-i, --interactive\" flag: \
                 strconv.ParseBool: parsing \"foo\": invalid syntax",
            ),
            (
                "--command-timeout abc",
                "invalid argument \"abc\" for \"--command-timeout\" flag: \
                 time: invalid duration \"abc\"",
            ),
        ] {
            assert_eq!(parse(line).err(), Some(FlagError::Bad(message.into())), "{line}");
        }
        assert_eq!(parse("foo --help").err(), Some(FlagError::Help));
        assert_eq!(parse("-h").err(), Some(FlagError::Help));
    }

    #[test]
    fn ctl_01_flags_take_precedence_over_environment_variables() {
        let variable = |name: &str| match name {
            "ETCDCTL_WRITE_OUT" => Some("json".to_string()),
            "ETCDCTL_HEX" => Some("yes".to_string()),
            "ETCDCTL_DIAL_TIMEOUT" => Some("7s".to_string()),
            _ => None,
        };
        let mut parsed = parse("-w simple").expect("parses");
        parsed.fill_from_env(variable);
        assert_eq!(parsed.text("write-out"), "simple");
        assert!(!parsed.is_enabled("hex"));
        assert_eq!(parsed.duration("dial-timeout"), Duration::from_secs(7));
        let mut parsed = parse("").expect("parses");
        parsed.fill_from_env(variable);
        assert_eq!(parsed.text("write-out"), "json");
    }
}
