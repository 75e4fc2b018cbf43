//! `etcdctl`: its commands and output formats, independent of the operating system.
//!
//! The native binary and the laboratory's terminal both run this crate. It accesses its host only
//! through the traits [`client::Client`] and [`environment::Environment`]: the binary implements
//! them with gRPC, a terminal and files, and the web UI with messages to its worker. The crate
//! itself uses no files, threads, sockets or clocks.
//!
//! The output and the exit codes match etcdctl's byte for byte, because scripts parse them: results
//! are printed as by release 3.7, tables and help as by 3.5. `docs/differences.md` lists the
//! deviations. Where etcdctl crashes, an error is reported. The log lines of etcdctl's client
//! library (retries, the progress of a snapshot) are not printed. Called as `coracle ctl`, the help
//! and the hints use that name ([`Invocation`]).
//!
//! The modules form layers. Each imports only from the rows below its own, which
//! `xtask/tests/source/layers.rs` checks.
//!
//! | modules | job |
//! |---|---|
//! | `commands` | the commands, one file for each group |
//! | `completion` | completion scripts for shells |
//! | [`environment`], `help`, `outline` | the host's trait; help texts; the commands as data |
//! | [`client`], [`args`], `format` | the RPCs' trait; flags and commands; the output formats |
//! | [`findings`], `invocation` | diagnosis, also for the console; the program's names |
//! | `codes`, `key_range` | gRPC status codes; the range of a prefix |

#![forbid(unsafe_code)]
// Without the feature `native`, items that only native commands use are dead code.
#![cfg_attr(not(feature = "native"), allow(dead_code))]

pub mod client;
pub mod environment;
pub mod findings;

pub mod args;
mod codes;
mod commands;
#[cfg(feature = "completion")]
mod completion;
mod format;
mod help;
mod invocation;
mod key_range;
mod outline;

pub use commands::outline;
#[cfg(feature = "completion")]
pub use completion::{clap_command, completion_script};
pub use format::draw_table;
pub use invocation::{Invocation, RELEASE};
pub use key_range::prefix_range;

use std::cell::Cell;

use coracle_api::go;
use futures_util::future::{Either, select};

use args::{FlagError, GLOBAL_FLAGS, ParsedArgs, first_argument, resolve_command};
use commands::mistakes::{FLAG_AFTER_COMMAND, has_command_before_bad_flag};
use commands::{Command, CommandFn, Context, Failure, ROOT, hints};
use environment::{Environment, Strictness};
pub use outline::{FlagOutline, Outline, describe_flag};

/// Exit code of a command that the user interrupted, as for a program killed by `SIGINT`.
const INTERRUPTED_EXIT_CODE: i32 = 130;

/// Runs one command line and returns its exit code. `arguments` are bytes, as keys and values are,
/// and do not include the program's name.
///
/// All output has been written to `environment` when it returns.
pub async fn run(arguments: Vec<Vec<u8>>, environment: &dyn Environment) -> i32 {
    let mut words = arguments;
    let path = resolve_command(&ROOT, &mut words);
    let command = path.last().copied().unwrap_or(&ROOT);
    if path.len() == 1
        && let Some(index) = first_argument(command, &words)
    {
        return report_unknown_command(&path, &words[index], environment);
    }
    let invocation = environment.invocation();
    let print_help =
        |path: &[&Command]| environment.stdout(help::help(path, invocation).as_bytes());
    let mut parsed = match ParsedArgs::parse_as(invocation, &[command.flags, &GLOBAL_FLAGS], &words)
    {
        Ok(parsed) => parsed,
        Err(error) => return report_flag_error(error, &path, &words, environment),
    };
    parsed.fill_from_env(|name| environment.env_var(name));
    let Some(run) = command.run else {
        if command.name == "help" {
            print_help(&help_topic(parsed.arguments, environment));
            return 0;
        }
        let Some(name) = parsed.arguments.first() else {
            print_help(&path);
            return 0;
        };
        if environment.strictness() == Strictness::Strict {
            return report_unknown_command(&path, name, environment);
        }
        // etcdctl prints the group's help, and succeeds.
        print_help(&path);
        environment.stderr(format!("Warning: unknown command {}\n", go::quote(name)).as_bytes());
        return 0;
    };
    let name = Vec::from_iter(path.iter().skip(1).map(|command| command.name)).join(" ");
    execute(&name, run, Context { environment, parsed, handles_interrupts: Cell::new(false) }).await
}

/// Prints the help or the error that the flags in `words` have caused, and returns the exit code.
fn report_flag_error(
    error: FlagError,
    path: &[&Command],
    words: &[Vec<u8>],
    environment: &dyn Environment,
) -> i32 {
    let (command, invocation) = (path.last().copied().unwrap_or(&ROOT), environment.invocation());
    let print_help = || environment.stdout(help::help(path, invocation).as_bytes());
    let is_for_job = command.name == "lock"
        && environment.strictness() != Strictness::Lenient
        && has_command_before_bad_flag(&[command.flags, &GLOBAL_FLAGS], words);
    let message = match error {
        // The help would report success for a job that never ran, as in `lock NAME df -h`.
        FlagError::Help if is_for_job => FLAG_AFTER_COMMAND.to_owned(),
        FlagError::Help => {
            print_help();
            return 0;
        }
        FlagError::Bad(message) if is_for_job && invocation == Invocation::Coracle => {
            format!("{message}; {FLAG_AFTER_COMMAND}")
        }
        FlagError::Bad(message) => message,
    };
    #[cfg(feature = "native")]
    if command.name == "undo" {
        commands::undo::discard_stale_plan(words, environment);
    }
    let text = match invocation {
        Invocation::Etcd => {
            print_help();
            format!("Error: {message}\n\nError: {message}\n")
        }
        Invocation::Coracle => {
            let command = help::command_line(path, invocation);
            format!("Error: {message}\nRun '{command} --help' for usage.\n")
        }
    };
    environment.stderr(text.as_bytes());
    1
}

/// The full names of the command and its subcommands that `words` select, such as `lease`, `grant`.
pub fn command_names(words: &[String]) -> Vec<&'static str> {
    let mut words = words.iter().map(|word| word.as_bytes().to_vec()).collect();
    resolve_command(&ROOT, &mut words).iter().skip(1).map(|command| command.name).collect()
}

async fn execute(name: &str, run: CommandFn, context: Context<'_>) -> i32 {
    if context.parsed.is_enabled("debug") {
        for flag in &GLOBAL_FLAGS {
            let (variable, value) = (flag.env_var(), context.parsed.display_value(flag));
            context.eprint(&format!("{variable}={value}"));
        }
    }
    let checked = Box::pin(async {
        context.check_command_line(name)?;
        run(&context).await
    });
    // An interrupt cancels every command that does not handle it, both in a shell and in the web
    // UI.
    let outcome = match select(checked, context.environment.interrupted()).await {
        Either::Left((outcome, _)) => outcome,
        Either::Right(((), rest)) if context.handles_interrupts.get() => rest.await,
        Either::Right(_) => {
            context.environment.on_unhandled_interrupt();
            return INTERRUPTED_EXIT_CODE;
        }
    };
    match outcome {
        Ok(()) => 0,
        Err(Failure { exit, message, .. }) => {
            if let Some(message) = message {
                context.eprint(&format!("Error: {message}"));
            }
            exit.code()
        }
    }
}

/// The command whose help `etcdctl help ...` shows.
fn help_topic(mut words: Vec<Vec<u8>>, environment: &dyn Environment) -> Vec<&'static Command> {
    let path = resolve_command(&ROOT, &mut words);
    if path.len() == 1 && !words.is_empty() {
        let topic: Vec<_> = words.iter().map(|word| String::from_utf8_lossy(word)).collect();
        let message = format!("Unknown help topic [`{}`]\n", topic.join(" "));
        environment.stderr(message.as_bytes());
    }
    path
}

fn report_unknown_command(path: &[&Command], name: &[u8], environment: &dyn Environment) -> i32 {
    let name = String::from_utf8_lossy(name);
    let invocation = environment.invocation();
    let program = help::command_line(path, invocation);
    let mut message = format!("Error: unknown command \"{name}\" for \"{program}\"\n");
    let known = path.last().copied().unwrap_or(&ROOT).subcommands;
    let similar = known.iter().filter(|command| is_similar(command.name, &name));
    let similar: Vec<_> = similar.map(|command| format!("\t{}\n", command.name)).collect();
    if let Some(hint) = replacement_hint(path, name.as_bytes(), invocation) {
        message.push_str(&hint);
    } else if !similar.is_empty() {
        message.push_str(&format!("\nDid you mean this?\n{}\n", similar.concat()));
    }
    // etcdctl prints the error twice.
    let again = if invocation == Invocation::Etcd { message.as_str() } else { "" };
    environment.stderr(format!("{message}Run '{program} --help' for usage.\n{again}").as_bytes());
    1
}

/// A hint that names the real command to use instead of the unknown subcommand `name` of `path`.
fn replacement_hint(path: &[&Command], name: &[u8], invocation: Invocation) -> Option<String> {
    let replacement = hints::suggested_command(path.last()?, name)?;
    let (group, name) = (help::command_line(path, invocation), String::from_utf8_lossy(name));
    (invocation == Invocation::Coracle)
        .then(|| format!("Instead of `{name}`, use `{group} {replacement}`.\n"))
}

/// Whether `typed` may be a typo for `name`: it is a prefix of `name`, or their edit distance is at
/// most two.
fn is_similar(name: &str, typed: &str) -> bool {
    const MAX_EDIT_DISTANCE: usize = 2;
    let typed = typed.to_ascii_lowercase();
    let letters: Vec<char> = typed.chars().collect();
    // The current row of the Levenshtein distance matrix.
    let mut row: Vec<usize> = (0..=letters.len()).collect();
    for (index, letter) in name.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = index + 1;
        for (column, other) in letters.iter().enumerate() {
            let substituted = diagonal + usize::from(letter != *other);
            diagonal = row[column + 1];
            row[column + 1] = substituted.min(diagonal + 1).min(row[column] + 1);
        }
    }
    row[letters.len()] <= MAX_EDIT_DISTANCE || name.starts_with(&typed)
}
