//! `coracle utl` (and `etcdutl`): offline tools for files that no member is using.
//!
//! Commands, flags, messages and exit codes are etcdutl's. Snapshot files have etcd's format,
//! whichever server saved them; data directories are Coracle's. Commands for a *file* also accept
//! the database in a real etcd's directory (`member/snap/db`). A server that is started on such a
//! directory first takes over its state (`takeover`), and `to_etcd` converts it back.

pub(crate) mod backup;
mod commands;
#[cfg(feature = "completion")]
mod completion;
mod data_dir;
mod diff;
mod etcd_raft;
mod etcd_records;
mod forget_cluster;
mod hashkv;
mod image;
mod inspect;
mod legacy_etcdctl;
mod maintain;
mod member_restore;
mod nearby_etcd_data;
mod overlay;
mod received_snapshot;
mod replace_data;
mod restore;
mod revision_flags;
mod salvage;
mod snapshot_file;
mod source;
mod staging;
mod status;
mod swap;
mod takeover;
mod to_etcd;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

pub use backup::{BackupLookup, LatestBackup, MissingKey, StagedRestore, dry_run_start};
use commands::{Command, ROOT};
pub use commands::{describe_flags, outline};
use coracle_core::error::Fatal;
use coracle_core::node::ETCD_VERSION;
use coracle_ctl::Invocation;
use coracle_ctl::args::{Flag, FlagError, FlagKind, ParsedArgs};
use coracle_native::logging::{LogConfig, LogOutput};
pub use data_dir::DataDir;
pub use forget_cluster::FORMER_CLUSTER_FILE;
pub use image::{ContainerImage, MemberDirs, Placement};
pub use legacy_etcdctl::from_etcdctl_arguments;
pub use member_restore::{
    CheckPeersFn, MemberSettings, Owner, RESTORE_FLAGS, check_source, hand_over, restore_member,
};
pub use nearby_etcd_data::{etcd_data_dirs, etcd_snapshots, unreadable_dirs};
pub use received_snapshot::{ReceivedSnapshot, StagedSnapshot, WaitingMarker, WaitingMember};
pub use salvage::recovery_advice;
use serde::Serialize;
pub use staging::finish_restore;
pub use swap::FORCED_FILE;
pub use takeover::{Takeover, TakeoverError};

/// The global flags.
static GLOBAL_FLAGS: [Flag; 2] = [
    Flag::new(
        "timeout",
        FlagKind::Duration,
        "10s",
        "time to wait for the data directory lock; 0 waits indefinitely",
    ),
    Flag::new(
        "write-out",
        FlagKind::Text,
        "simple",
        "set the output format (fields, json, protobuf, simple, table)",
    )
    .short('w'),
];

/// A command's failure, with its nonzero exit code. The message is printed as `Error: …`.
#[derive(Debug)]
struct Failure {
    exit_code: u8,
    message: String,
}

impl Failure {
    /// The command failed (exit code 1).
    fn error(message: impl ToString) -> Failure {
        Failure { exit_code: 1, message: message.to_string() }
    }

    /// The command has already printed its result, and only sets the exit code.
    fn silent(exit_code: u8) -> Failure {
        Failure { exit_code, message: String::new() }
    }

    /// The output format is unknown, or does not fit this result (exit code 4).
    fn format(message: impl ToString) -> Failure {
        Failure { exit_code: 4, message: message.to_string() }
    }

    /// The arguments are invalid (exit code 128).
    fn arguments(message: impl ToString) -> Failure {
        Failure { exit_code: 128, message: message.to_string() }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        Failure::error(error)
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        Failure::error(format!("{error:#}"))
    }
}

impl From<Failure> for anyhow::Error {
    fn from(failure: Failure) -> anyhow::Error {
        anyhow::Error::msg(failure.message)
    }
}

impl From<Fatal> for Failure {
    fn from(error: Fatal) -> Failure {
        Failure::error(error)
    }
}

/// Runs one command line (without the program's name).
pub fn run(invocation: Invocation, arguments: &[String]) -> ExitCode {
    let mut words = arguments.iter().map(|word| word.clone().into_bytes()).collect();
    let path = resolve_command(&mut words);
    let Some(command) = path.last().copied() else { return ExitCode::FAILURE };
    let misused = |message: &str| {
        print_error(&usage_error(invocation, &path, message));
        ExitCode::from(command.error_exit)
    };
    let mut parsed = match ParsedArgs::parse_as(invocation, &[command.flags, &GLOBAL_FLAGS], &words)
    {
        Ok(parsed) => parsed,
        Err(FlagError::Help) => return succeed(&commands::usage(&path, invocation)),
        Err(FlagError::Bad(message)) => return misused(&message),
    };
    if path.len() == 1
        && let Some(name) = parsed.arguments.first()
    {
        print_error(&unknown_command(invocation, name));
        return ExitCode::FAILURE;
    }
    if let Some(extra) = parsed.arguments.first().filter(|_| command.ignores_arguments()) {
        let extra = String::from_utf8_lossy(extra);
        let problem = match command.visible_subcommands().next() {
            Some(_) => format!("unknown command {extra:?}"),
            None => format!(
                "unexpected argument {extra:?}; write each value as --flag=VALUE, and quote it if \
                 it contains spaces"
            ),
        };
        // etcdutl ignores it, so a working script may have one.
        let is_in_etcd = ["defrag", "migrate", "snapshot", "version"].contains(&command.name);
        if invocation == Invocation::Coracle || !is_in_etcd {
            return misused(&problem);
        }
        print_error(&format!("Warning: {problem}"));
    }
    let has_blank_target = parsed.is_set("data-dir") && parsed.text("data-dir").is_empty();
    if has_blank_target && command.name == "restore" && invocation == Invocation::Coracle {
        return misused("--data-dir is empty; give a directory, or omit the flag");
    }
    if let Some(describe) = command.describe {
        return finish(command, describe(invocation));
    }
    let Some(run) = command.run else {
        let mut topic = parsed.arguments;
        let is_help = command.name == "help";
        let path = if is_help { resolve_command(&mut topic) } else { path };
        return succeed(&commands::usage(&path, invocation));
    };
    let unset: Vec<_> = command.required.iter().filter(|name| !parsed.is_set(name)).collect();
    if !unset.is_empty() {
        let names: Vec<_> = unset.iter().map(|name| format!("{name:?}")).collect();
        return misused(&format!("required flag(s) {} not set", names.join(", ")));
    }
    let outputs = vec![LogOutput::Stderr];
    // Cannot fail for standard error.
    _ = coracle_native::logging::start(&LogConfig {
        level: tracing::Level::INFO,
        json: false,
        outputs,
    });
    redirect_to_member_dirs(&path, &mut parsed);
    finish(command, run(&parsed))
}

/// In the container image, redirects `--data-dir` and `--wal-dir` to the directories that a member
/// with these flags would use.
fn redirect_to_member_dirs(path: &[&Command], parsed: &mut ParsedArgs) {
    let (Some(image), [.., parent, command]) = (ContainerImage::find(), path) else { return };
    let data = match (parent.name, command.name, parsed.text("data-dir")) {
        ("snapshot", "restore", "") => format!("{}.etcd", parsed.text("name")),
        (_, _, "") => return,
        (_, _, given) => given.to_owned(),
    };
    let wal = Some(parsed.text("wal-dir")).filter(|it| !it.is_empty()).map(PathBuf::from);
    let Placement { directories, warning } =
        image.choose_dirs(MemberDirs { data: data.into(), wal }, None);
    if let Some(warning) = warning {
        tracing::warn!("{warning}");
    }
    for (name, value) in [("data-dir", Some(directories.data)), ("wal-dir", directories.wal)] {
        let flag = command.flags.iter().find(|flag| flag.name == name);
        if let (Some(flag), Some(value)) = (flag, value) {
            // A string flag accepts every value.
            _ = parsed.set(flag, value.display().to_string());
        }
    }
}

/// Prints the output or the error of `command`.
fn finish(command: &Command, outcome: Result<String, Failure>) -> ExitCode {
    match outcome {
        Ok(output) => succeed(&output),
        Err(Failure { exit_code, message }) if message.is_empty() => ExitCode::from(exit_code),
        Err(Failure { exit_code, message }) => {
            print_error(&format!("Error: {message}"));
            ExitCode::from(if exit_code == 1 { command.error_exit } else { exit_code })
        }
    }
}

/// Walks the command tree along the arguments that name or abbreviate subcommands, and removes them
/// from `words`.
///
/// A command's flags may precede its name. Cobra assumes that each such flag takes a value; here
/// the flag's definition decides, so a boolean flag may also precede the name.
fn resolve_command(words: &mut Vec<Vec<u8>>) -> Vec<&'static Command> {
    let mut path = vec![&ROOT];
    let mut at = 0;
    let mut follows_switch = false;
    while let (Some(command), Some(word)) = (path.last(), words.get(at))
        && word != b"--"
    {
        if word.starts_with(b"-") {
            let has_value = command.takes_value(word);
            follows_switch = !has_value && !word.contains(&b'=');
            at += 1 + usize::from(has_value);
            continue;
        }
        match command.subcommand(word) {
            Some(next) => {
                words.remove(at);
                path.push(next);
            }
            // Cobra skips this word as if it were the boolean flag's value, and later parses it as
            // a positional argument.
            None if follows_switch => at += 1,
            None => break,
        }
        follows_switch = false;
    }
    path
}

/// The error for invalid flags. etcdutl prints it twice, around the usage.
fn usage_error(invocation: Invocation, path: &[&Command], message: &str) -> String {
    match invocation {
        Invocation::Etcd => {
            format!("Error: {message}\n{}\nError: {message}", commands::usage(path, invocation))
        }
        Invocation::Coracle => {
            let command = commands::command_line(path, invocation);
            format!("Error: {message}\nRun '{command} --help' for usage.")
        }
    }
}

fn unknown_command(invocation: Invocation, name: &[u8]) -> String {
    let (name, program) = (String::from_utf8_lossy(name), invocation.utl_command());
    let error = format!("Error: unknown command {name:?} for \"{program}\"");
    let again = if invocation == Invocation::Etcd { &format!("\n{error}") } else { "" };
    format!("{error}\nRun '{program} --help' for usage.{again}")
}

/// Quotes `word`, if necessary, as a single shell argument.
pub fn shell_quote(word: &str) -> String {
    // `shlex` would also quote `=` and `,`, which occur in most flags.
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:=,+@".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    shlex::try_quote(word).unwrap_or_default().into_owned()
}

fn succeed(output: &str) -> ExitCode {
    print(output);
    ExitCode::SUCCESS
}

fn print(text: &str) {
    // A reader such as `head` may have closed the pipe.
    _ = std::io::stdout().write_all(text.as_bytes());
}

fn print_error(text: &str) {
    // If writing to standard error fails, there is nowhere left to report it.
    _ = writeln!(std::io::stderr(), "{text}");
}

fn version(invocation: Invocation) -> Result<String, Failure> {
    let api = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(api, _)| api);
    Ok(format!(
        "etcdutl version: {ETCD_VERSION}\nAPI version: {api}\n{}",
        invocation.release_line()
    ))
}

/// The only argument, or an error with `complaint` if there is not exactly one.
fn single_argument(parsed: &ParsedArgs, complaint: &str) -> Result<String, Failure> {
    match parsed.arguments.as_slice() {
        [argument] => Ok(String::from_utf8_lossy(argument).into_owned()),
        _ => Err(Failure::arguments(complaint)),
    }
}

/// A result in all output formats.
struct Report<'a, T> {
    /// For `simple` and `table`: headings and cells.
    columns: Vec<(&'static str, String)>,
    /// For `fields`: names and values.
    fields: Vec<(&'static str, String)>,
    json: &'a T,
}

fn check_format(parsed: &ParsedArgs) -> Result<(), Failure> {
    match parsed.text("write-out") {
        "simple" | "fields" | "json" | "protobuf" | "table" => Ok(()),
        _ => Err(Failure::format("unsupported output format")),
    }
}

/// Checks the output format of a command that supports only `simple` and `json`. Returns whether it
/// is `json`.
fn wants_json(parsed: &ParsedArgs) -> Result<bool, Failure> {
    match parsed.text("write-out") {
        "simple" => Ok(false),
        "json" => Ok(true),
        other => Err(Failure::format(format!("{other:?} is not supported: use simple or json"))),
    }
}

fn render<T: Serialize>(parsed: &ParsedArgs, shown: Report<'_, T>) -> Result<String, Failure> {
    let (headings, cells): (Vec<_>, Vec<_>) = shown.columns.into_iter().unzip();
    Ok(match parsed.text("write-out") {
        "simple" => cells.join(", ") + "\n",
        "table" => coracle_ctl::draw_table(&headings, &[cells]),
        "fields" => {
            shown.fields.iter().map(|(name, value)| format!("{name:?} : {value}\n")).collect()
        }
        "json" => serde_json::to_string(shown.json).map_err(Failure::error)? + "\n",
        other => return Err(Failure::format(format!("{other} not supported as output format"))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The command that `line` selects, and the words that remain for it.
    fn resolve_line(line: &str) -> String {
        let mut words = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let command = commands::command_line(&resolve_command(&mut words), Invocation::Etcd);
        format!("{command}: {}", String::from_utf8_lossy(&words.join(&b' ')))
    }

    #[test]
    fn ctl_01_flags_may_precede_subcommand_names() {
        let mut commands = vec![(Vec::new(), &ROOT)];
        while let Some((names, command)) = commands.pop() {
            commands.extend(
                command.visible_subcommands().map(|it| ([&names[..], &[it.name]].concat(), it)),
            );
            for flag in command.flags.iter().chain(&GLOBAL_FLAGS) {
                // The value is also the name of a command.
                let value = if flag.kind == FlagKind::Bool { "" } else { " snapshot" };
                let name = flag.name;
                for given in [format!("--{name}{value}"), format!("--{name}=snapshot")] {
                    for at in 0..names.len() {
                        let line = [&names[..at], &[&given], &names[at..]].concat().join(" ");
                        let expected = format!("etcdutl {}: {given}", names.join(" "));
                        assert_eq!(resolve_line(&line), expected);
                    }
                }
            }
        }
    }

    #[test]
    fn ctl_01_positional_argument_ends_command_lookup_as_in_cobra() {
        for (line, expected) in [
            ("-w json snap stat x", "etcdutl snapshot status: -w json x"),
            ("-wjson snapshot status x", "etcdutl snapshot status: -wjson x"),
            ("--force x migrate", "etcdutl migrate: --force x"),
            ("x snapshot restore", "etcdutl: x snapshot restore"),
            ("-- snapshot", "etcdutl: -- snapshot"),
        ] {
            assert_eq!(resolve_line(line), expected);
        }
    }

    #[test]
    fn ctl_01_coracle_usage_error_has_own_name_and_prints_once() {
        let path = resolve_command(&mut vec![b"snapshot".to_vec()]);
        let errors = |called| [usage_error(called, &path, "bad"), unknown_command(called, b"x")];
        assert_eq!(
            errors(Invocation::Coracle),
            [
                "Error: bad\nRun 'coracle utl snapshot --help' for usage.",
                "Error: unknown command \"x\" for \"coracle utl\"\n\
                 Run 'coracle utl --help' for usage."
            ]
        );
        for error in errors(Invocation::Etcd) {
            assert!(error.matches("Error: ").count() == 2 && !error.contains("coracle"), "{error}");
        }
        assert!(!commands::usage(&[&ROOT], Invocation::Coracle).contains("etcdutl"));
    }
}
