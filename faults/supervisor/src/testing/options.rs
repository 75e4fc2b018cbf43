//! The command line of `coracle test`.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use coracle_api::go::parse_duration;
use coracle_api::hidden::escape_hidden;
use coracle_checks::report::NO_FAULT;
use coracle_checks::rules::IgnoreRule;
use coracle_ctl::{FlagOutline, Outline};

use super::steps::Step;

const DEFAULT_REPORT_NAME: &str = "coracle-report";
const MAX_COPIES: usize = 64;
const MAX_WARM_UP: Duration = Duration::from_hours(1);

const ABOUT: &str = "\
Starts a private cluster, runs COMMAND, and exits with its exit code. The command finds the
members in ETCD_ENDPOINTS, and injects faults with `coracle fault`.
Without a command, prints one line of JSON and runs until standard input closes.

Arguments may contain {endpoints}, {hosts}, {endpoint}, {endpoint-port}, {copy} and {dir},
and with --tls also {ca-file}, {cert-file} and {key-file}.

With --faults, it exits with 0 if the run passed, 1 if it failed, or 3 if it was inconclusive.";

pub fn outline() -> Outline {
    let switch = |name, help| FlagOutline { name, help, ..FlagOutline::default() };
    let flag =
        |name, default, help| FlagOutline { default, takes_value: true, ..switch(name, help) };
    Outline {
        name: "test",
        usage: "[-- COMMAND [ARGUMENT]...]",
        short: "Runs a command with a private cluster, into which it can inject faults",
        long: ABOUT,
        flags: vec![
            flag("members", "3", "The number of members: 1, 3 or 5"),
            flag("copies", "1", "Run this many copies, each with its own endpoints and directory"),
            flag("member-flag", "", "A flag of `coracle serve` for each member; repeatable"),
            switch(
                "tls",
                "Serve clients with TLS, and require the certificate that they are given",
            ),
            flag("setup", "", "A shell command that prepares the store before COMMAND starts"),
            switch("faults", "Run a long-lived program through each fault; --faults=LIST selects"),
            switch("strict", "With --faults, also fail for warnings"),
            flag("ignore", "", "With --faults, ignore findings: KIND or KIND:PREFIX; repeatable"),
            flag("report", DEFAULT_REPORT_NAME, "With --faults, the name of the report files"),
            flag(
                "ready",
                "",
                "With --faults, a shell command that succeeds once a copy has started",
            ),
            flag("check", "", "With --faults, a shell command that must succeed after each fault"),
            flag("warm-up", "3s", "With --faults, the time from being ready to the first fault"),
            switch("show-output", "With --faults, print the program's output"),
        ],
        ..Outline::default()
    }
}

pub(super) fn usage() -> String {
    let Outline { usage, flags, .. } = outline();
    let steps = Step::ALL.map(Step::names).map(|it| format!("  {:<18}{}\n", it.name, it.help));
    let (flags, steps) = (describe_flags(&flags), steps.concat());
    format!("Usage: coracle test [flags] {usage}\n\n{ABOUT}\n\nFlags:\n{flags}\nFaults:\n{steps}")
}

pub(super) fn describe_flags(flags: &[FlagOutline]) -> String {
    let row = |flag: &FlagOutline| {
        let value = match flag.default {
            _ if !flag.takes_value => String::new(),
            "" => "=VALUE".to_owned(),
            default => format!("={default}"),
        };
        format!("  {:<25}{}\n", format!("--{}{value}", flag.name), flag.help)
    };
    flags.iter().map(row).collect()
}

/// The user's shell commands.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Hooks {
    pub(super) setup: Option<String>,
    pub(super) ready: Option<String>,
    pub(super) check: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) members: usize,
    pub(super) copies: usize,
    pub(super) member_flags: Vec<String>,
    pub(super) uses_tls: bool,
    pub(super) hooks: Hooks,
    /// The faults to inject while the program runs; `None` without `--faults`.
    pub(super) steps: Option<Vec<Step>>,
    /// The value of `--faults`, if it has one.
    pub(super) faults_value: Option<String>,
    /// All arguments except `--faults`, quoted for a shell.
    pub(super) arguments: String,
    pub(super) is_strict: bool,
    pub(super) ignore_rules: Vec<IgnoreRule>,
    pub(super) report_name: String,
    pub(super) warm_up: Duration,
    pub(super) shows_output: bool,
    /// The command to run, with its arguments; empty if there is none.
    pub(super) command: Vec<OsString>,
}

impl Options {
    /// Parses `arguments`; `None` if they request help.
    pub(super) fn parse(arguments: &[OsString]) -> Result<Option<Options>> {
        let own = arguments.iter().position(|it| it == "--").unwrap_or(arguments.len());
        let is_faults =
            |word: &OsString| word.to_string_lossy().split('=').next() == Some("--faults");
        let others =
            arguments.iter().enumerate().filter(|(index, it)| *index > own || !is_faults(it));
        let mut options = Options {
            members: 3,
            copies: 1,
            member_flags: Vec::new(),
            uses_tls: false,
            hooks: Hooks::default(),
            steps: None,
            faults_value: None,
            arguments: Vec::from_iter(others.map(|(_, word)| shell_quote(word))).join(" "),
            is_strict: false,
            ignore_rules: Vec::new(),
            report_name: DEFAULT_REPORT_NAME.to_owned(),
            warm_up: Duration::from_secs(3),
            shows_output: false,
            command: arguments.iter().skip(own + 1).cloned().collect(),
        };
        let mut words = arguments[..own].iter().map(|word| word.to_string_lossy().into_owned());
        let mut needs_faults = None;
        while let Some(word) = words.next() {
            let (name, attached) =
                word.split_once('=').map_or((&*word, None), |(a, b)| (a, Some(b)));
            let mut value = || {
                let value = attached.map(str::to_owned).or_else(|| words.next());
                value.with_context(|| format!("{name} needs a value"))
            };
            match name {
                "-h" | "--help" => return Ok(None),
                "--members" => options.members = parse_members(&value()?)?,
                "--copies" => options.copies = parse_copies(&value()?)?,
                "--member-flag" => options.member_flags.push(value()?),
                "--tls" if attached.is_none() => options.uses_tls = true,
                "--setup" => set_hook(&mut options.hooks.setup, name, value()?)?,
                "--ready" => set_hook(&mut options.hooks.ready, name, value()?)?,
                "--check" => set_hook(&mut options.hooks.check, name, value()?)?,
                "--faults" => {
                    options.steps = Some(parse_steps(attached)?);
                    options.faults_value = attached.map(str::to_owned);
                }
                "--strict" if attached.is_none() => options.is_strict = true,
                "--ignore" => options.ignore_rules.push(value()?.parse().map_err(Error::msg)?),
                "--report" => options.report_name = value()?,
                "--warm-up" => options.warm_up = parse_warm_up(&value()?)?,
                "--show-output" if attached.is_none() => options.shows_output = true,
                _ if name.starts_with('-') => {
                    bail!("unknown flag {word}; see `coracle test --help`")
                }
                _ if parse_steps(Some(&word)).is_ok() => bail!("write --faults={word}, with `=`"),
                _ => bail!("put `--` before the command, as in `coracle test -- {word}`"),
            }
            if !matches!(name, "--members" | "--copies" | "--member-flag" | "--tls" | "--setup") {
                needs_faults = Some(name.to_owned());
            }
        }
        if let (Some(flag), None) = (needs_faults, &options.steps) {
            bail!("{flag} applies only with --faults");
        }
        ensure!(
            !options.command.is_empty() || (options.steps.is_none() && own == arguments.len()),
            "the command is missing; put it after `--`"
        );
        Ok(Some(options))
    }
}

fn set_hook(hook: &mut Option<String>, flag: &str, script: String) -> Result<()> {
    ensure!(!script.trim().is_empty(), "{flag} is empty; give it a shell command");
    ensure!(hook.replace(script).is_none(), "{flag} is given twice; join the commands with &&");
    Ok(())
}

fn parse_members(text: &str) -> Result<usize> {
    let number = text.parse().ok().filter(|number| [1, 3, 5].contains(number));
    number.with_context(|| format!("--members must be 1, 3 or 5, not {text:?}"))
}

fn parse_copies(text: &str) -> Result<usize> {
    let number = text.parse().ok().filter(|number| (1..=MAX_COPIES).contains(number));
    number.with_context(|| format!("--copies must be between 1 and {MAX_COPIES}, not {text:?}"))
}

fn parse_warm_up(text: &str) -> Result<Duration> {
    let duration = parse_duration(text).ok().filter(|duration| *duration <= MAX_WARM_UP);
    duration
        .with_context(|| format!("--warm-up must be a duration like 10s, up to 1h, not {text:?}"))
}

fn parse_steps(list: Option<&str>) -> Result<Vec<Step>> {
    let step = |name: &str| {
        Step::ALL.into_iter().find(|step| step.names().name == name.trim()).ok_or_else(|| {
            let names = Step::ALL.map(|step| step.names().name).join(", ");
            anyhow!("--faults has no {name:?}; choose from {names}")
        })
    };
    match list {
        None => Ok(Step::ALL.to_vec()),
        Some(NO_FAULT) => Ok(Vec::new()),
        Some(list) => list.split(',').map(step).collect(),
    }
}

/// Quotes `word` for a shell, on one line and without control characters.
fn shell_quote(word: &OsStr) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"_./:=,@%+-".contains(byte);
    match word.to_str().filter(|text| escape_hidden(text) == *text) {
        Some(text) if !text.is_empty() && text.as_bytes().iter().all(is_plain) => text.to_owned(),
        Some(text) => format!("'{}'", text.replace('\'', r"'\''")),
        None => format!("$'{}'", word.as_encoded_bytes().escape_ascii()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Option<Options>> {
        Options::parse(&Vec::from_iter(line.split_whitespace().map(OsString::from)))
    }

    #[test]
    fn flag_parsing_stops_at_the_command() {
        let line = "--members 5 --faults=crash-leader,crash-leader --copies=2 -- go --help -- x";
        let options = parse(line).unwrap().unwrap();
        assert_eq!((options.members, options.copies), (5, 2));
        assert_eq!(options.steps, Some(vec![Step::CrashLeader; 2]));
        assert_eq!(options.command, ["go", "--help", "--", "x"]);
        assert_eq!(parse("--faults -- a").unwrap().unwrap().steps.unwrap(), Step::ALL);
        assert!(parse("--help").unwrap().is_none());
    }

    #[test]
    fn quoted_arguments_round_trip_through_a_shell() {
        let words =
            ["--faults=none", "--copies=2", "--", "--faults", "it's {copy}", "", "a\n\x1b'ä"];
        let options = Options::parse(&words.map(OsString::from)).unwrap().unwrap();
        assert!(!options.arguments.contains(['\n', '\x1b']));
        let script = format!("printf '%s|' {}", options.arguments);
        let printed = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
        assert_eq!(printed.stdout, (words[1..].join("|") + "|").as_bytes());
    }

    #[test]
    fn a_usage_error_suggests_its_fix() {
        for (line, text) in [
            ("pytest", "as in `coracle test -- pytest`"),
            ("--members=2 -- a", "1, 3 or 5"),
            ("--copies=0 -- a", "between 1 and 64"),
            ("--members", "--members needs a value"),
            ("--faults", "the command is missing"),
            ("--", "the command is missing"),
            ("--faults crash-leader -- a", "write --faults=crash-leader"),
            ("--faults=crash -- a", "choose from crash-leader, "),
            ("--faults= -- a", "choose from"),
            ("--warm-up=5 --faults -- a", "like 10s"),
            ("--show-output -- a", "only with --faults"),
            ("--check=true -- a", "only with --faults"),
            ("--faults --check= -- a", "--check is empty"),
            ("--setup=a --setup=b -- a", "join the commands"),
            ("--strict -- a", "only with --faults"),
            ("--faults --ignore=crash -- a", "use missed-change, "),
            ("--fault -- a", "unknown flag --fault"),
        ] {
            let error = parse(line).unwrap_err().to_string();
            assert!(error.contains(text), "{line}: {error}");
        }
    }
}
