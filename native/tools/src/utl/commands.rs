//! The tree of commands and its help, in etcdutl's layout.

use coracle_ctl::args::{Flag, FlagKind, ParsedArgs};
use coracle_ctl::{FlagOutline, Invocation, Outline, describe_flag};

use super::backup;
use super::revision_flags::{BUMP_REVISION, KEEP_REVISIONS, NEW_REVISION};
use super::{Failure, GLOBAL_FLAGS, hashkv, maintain, restore, status, to_etcd, version};
use super::{diff, forget_cluster, inspect, received_snapshot, replace_data};

/// A command's function; returns its output.
type RunFn = fn(&ParsedArgs) -> Result<String, Failure>;

/// The handler of a command that only prints information about the program.
type DescribeFn = fn(Invocation) -> Result<String, Failure>;

/// A command, or a group of commands.
pub(super) struct Command {
    pub(super) name: &'static str,
    /// The argument synopsis that follows the name in the usage line.
    arguments: &'static str,
    short: &'static str,
    pub(super) flags: &'static [Flag],
    /// Flags that must be set.
    pub(super) required: &'static [&'static str],
    subcommands: &'static [Command],
    /// Runs the command. `None` for a group, which prints its help.
    pub(super) run: Option<RunFn>,
    /// Used instead of `run` by commands that need no flags or arguments.
    pub(super) describe: Option<DescribeFn>,
    /// The exit code for invalid flags or a general failure.
    pub(super) error_exit: u8,
    /// The minimum length of an abbreviation of the command's name.
    abbreviation_len_min: usize,
}

const COMMAND_DEFAULTS: Command = Command {
    name: "",
    arguments: "",
    short: "",
    flags: &[],
    required: &[],
    subcommands: &[],
    run: None,
    describe: None,
    error_exit: 1,
    abbreviation_len_min: 0,
};

const DATA_DIR: Flag = Flag::text("data-dir", "Path to the etcd data dir");

pub(super) static ROOT: Command = Command {
    name: "etcdutl",
    subcommands: &[
        BACKUP,
        #[cfg(feature = "completion")]
        Command {
            name: "completion",
            arguments: "[bash|zsh|fish|powershell]",
            short: "Generate completion script",
            run: Some(super::completion::completion),
            ..COMMAND_DEFAULTS
        },
        Command {
            name: "defrag",
            short: "Defragments the storage of the etcd",
            flags: &[Flag::text(
                "data-dir",
                "Required. Defragments a data directory not in use by etcd.",
            )],
            required: &["data-dir"],
            run: Some(maintain::defrag),
            ..COMMAND_DEFAULTS
        },
        DIFF,
        FORGET_CLUSTER,
        Command {
            name: "hashkv",
            arguments: "<filename>",
            short: "Prints the KV history hash of a given file",
            flags: &[Flag::int64("rev", "maximum revision to hash (default: latest revision)")],
            run: Some(hashkv::hashkv),
            ..COMMAND_DEFAULTS
        },
        Command { name: "help", short: "Help about any command", ..COMMAND_DEFAULTS },
        INSPECT,
        Command {
            name: "migrate",
            short: "Migrates schema of etcd data dir files to make them compatible with different \
                    etcd version",
            flags: &[
                DATA_DIR,
                Flag::text(
                    "target-version",
                    "Target etcd version to migrate contents of data dir. Minimal value 3.5. \
                     Format \"X.Y\" for example 3.6.",
                ),
                Flag::switch(
                    "force",
                    "Ignore migration failure and forcefully override storage version. Not \
                     recommended.",
                ),
            ],
            required: &["data-dir", "target-version"],
            run: Some(maintain::migrate),
            ..COMMAND_DEFAULTS
        },
        REPLACE_DATA,
        Command {
            name: "snapshot",
            short: "Manages etcd node snapshots",
            subcommands: &[RECEIVE, RESTORE, SAVE, STATUS],
            ..COMMAND_DEFAULTS
        },
        Command {
            name: "to-etcd",
            short: "Converts a stopped member's data directory to etcd's format",
            flags: &[
                DATA_DIR,
                Flag::text("wal-dir", "The member's --wal-dir, if it has one"),
                Flag::switch("dry-run", "Only check that the member can be converted"),
            ],
            required: &["data-dir"],
            run: Some(to_etcd::to_etcd),
            ..COMMAND_DEFAULTS
        },
        Command {
            name: "version",
            short: "Prints the version of etcdutl",
            describe: Some(version),
            ..COMMAND_DEFAULTS
        },
    ],
    ..COMMAND_DEFAULTS
};

const PEER_URLS: Flag = Flag::new(
    "initial-advertise-peer-urls",
    FlagKind::Text,
    "http://localhost:2380",
    "List of this member's peer URLs to advertise to the rest of the cluster",
);
const INITIAL_CLUSTER: Flag = Flag::new(
    "initial-cluster",
    FlagKind::Text,
    "default=http://localhost:2380",
    "Initial cluster configuration for restore bootstrap",
);
const CLUSTER_TOKEN: Flag = Flag::new(
    "initial-cluster-token",
    FlagKind::Text,
    "etcd-cluster",
    "Initial cluster token for the etcd cluster during restore bootstrap",
);
const NAME: Flag =
    Flag::new("name", FlagKind::Text, "default", "Human-readable name for this member");
const GENERATION_FLAG: Flag =
    Flag::text("history", "Backup generation to use, as shown by `backup list`");

const IDENTITY_FLAG: Flag = Flag::text("identity", "Private key file for an encrypted backup");

const BACKUP: Command = Command {
    name: "backup",
    short: "Lists, verifies and restores backups written by --backup-to (not in etcd)",
    subcommands: &[
        Command {
            name: "list",
            arguments: "<directory or s3://bucket/prefix>",
            short: "Lists the points in time that can be restored",
            flags: &[GENERATION_FLAG],
            run: Some(backup::list),
            ..COMMAND_DEFAULTS
        },
        Command {
            name: "restore",
            arguments: "<directory or s3://bucket/prefix>",
            short: "Restores the latest state or a point in time to a data directory or snapshot",
            flags: &[
                BUMP_REVISION,
                Flag::text("data-dir", "Write a data directory to this path"),
                GENERATION_FLAG,
                IDENTITY_FLAG,
                Flag::new("index", FlagKind::Uint64, "0", "Restore up to this log index"),
                PEER_URLS,
                INITIAL_CLUSTER,
                CLUSTER_TOKEN,
                KEEP_REVISIONS,
                NAME,
                NEW_REVISION,
                Flag::int64("rev", "Restore this revision"),
                Flag::text("snapshot", "Write a snapshot in etcd's format to this file"),
                Flag::text("time", "Restore to this time, such as 14:05 or 10m ago"),
                Flag::text("wal-dir", "The member's --wal-dir, if it has one"),
            ],
            run: Some(backup::restore),
            ..COMMAND_DEFAULTS
        },
        Command {
            name: "verify",
            arguments: "<directory or s3://bucket/prefix>",
            short: "Test-restores all files in $TMPDIR and compares hashes",
            flags: &[GENERATION_FLAG, IDENTITY_FLAG],
            run: Some(backup::verify),
            ..COMMAND_DEFAULTS
        },
    ],
    ..COMMAND_DEFAULTS
};

const INSPECT: Command = Command {
    name: "inspect",
    arguments: "<data directory>",
    short: "Describes a stopped member's data without modifying it (not in etcd)",
    flags: &[Flag::text("wal-dir", "The member's --wal-dir, if it has one")],
    run: Some(inspect::inspect),
    ..COMMAND_DEFAULTS
};

const REPLACE_DATA: Command = Command {
    name: "replace-data",
    short: "Makes a member set its files aside and fetch the cluster's data (not in etcd)",
    flags: &[DATA_DIR],
    required: &["data-dir"],
    run: Some(replace_data::replace_data),
    ..COMMAND_DEFAULTS
};

const FORGET_CLUSTER: Command = Command {
    name: "forget-cluster",
    short: "Stops an empty member from waiting for its former cluster's data (not in etcd)",
    flags: &[DATA_DIR],
    required: &["data-dir"],
    run: Some(forget_cluster::forget_cluster),
    ..COMMAND_DEFAULTS
};

const DIFF: Command = Command {
    name: "diff",
    arguments: "<first> <second>",
    short: "Lists keys that differ between two data directories, snapshots or database files (not \
            in etcd)",
    flags: &[
        Flag::text("first-wal-dir", "The first member's --wal-dir, if it has one"),
        Flag::text("second-wal-dir", "The second member's --wal-dir, if it has one"),
        Flag::switch("values", "Also print the values of these keys"),
    ],
    run: Some(diff::diff),
    error_exit: diff::EXIT_FAILED,
    // `d` means `defrag`, as in etcd.
    abbreviation_len_min: 2,
    ..COMMAND_DEFAULTS
};

const RECEIVE: Command = Command {
    name: "receive",
    short: "Stores a snapshot from standard input for --start-from-snapshot (not in etcd)",
    flags: &[DATA_DIR],
    required: &["data-dir"],
    run: Some(received_snapshot::receive),
    // `re` means `restore`, as in etcd.
    abbreviation_len_min: 3,
    ..COMMAND_DEFAULTS
};

const RESTORE: Command = Command {
    name: "restore",
    arguments: "<filename> --data-dir {output dir} [options]",
    short: "Restores an etcd member snapshot to an etcd directory",
    flags: &[
        BUMP_REVISION,
        Flag::text("data-dir", "Path to the output data directory"),
        PEER_URLS,
        INITIAL_CLUSTER,
        CLUSTER_TOKEN,
        Flag::new(
            "initial-memory-map-size",
            FlagKind::Uint64,
            "10737418240",
            "Has no effect: the database is not memory-mapped",
        ),
        Flag::switch(
            "mark-compacted",
            "Mark the latest revision after restore as the point of scheduled compaction \
             (required if --bump-revision > 0, disallowed otherwise)",
        ),
        NAME,
        Flag::switch(
            "skip-hash-check",
            "Ignore snapshot integrity hash value (required if copied from data directory)",
        ),
        Flag::text("wal-dir", "Path to the WAL directory (use --data-dir if none given)"),
    ],
    run: Some(restore::restore),
    ..COMMAND_DEFAULTS
};

/// A hidden command that only tells the user to run `ctl snapshot save` instead.
const SAVE: Command = Command {
    name: "save",
    arguments: "<filename>",
    describe: Some(|invocation| {
        if invocation == Invocation::Etcd {
            super::print_error(
                "Command \"save\" is deprecated, Use `etcdctl snapshot save` to download snapshot",
            );
        }
        let save = format!("{} snapshot save", invocation.ctl_command());
        Err(Failure::arguments(format!("In order to download snapshot use: `{save} ...`")))
    }),
    ..COMMAND_DEFAULTS
};

const STATUS: Command = Command {
    name: "status",
    arguments: "<filename>",
    short: "Gets backend snapshot status of a given file",
    run: Some(status::status),
    ..COMMAND_DEFAULTS
};

impl Command {
    /// The subcommands that the help lists.
    pub(super) fn visible_subcommands(&self) -> impl Iterator<Item = &'static Command> {
        self.subcommands.iter().filter(|command| !command.short.is_empty())
    }

    /// Whether the command would ignore an argument that is not a flag.
    pub(super) fn ignores_arguments(&self) -> bool {
        // `receive` has its own error.
        self.arguments.is_empty() && !["help", "receive"].contains(&self.name)
    }

    /// Whether the argument `word` is a flag, of this command or a subcommand, that takes the next
    /// argument as its value.
    pub(super) fn takes_value(&self, word: &[u8]) -> bool {
        let is_named = |flag: &Flag| match word {
            [b'-', b'-', name @ ..] => name == flag.name.as_bytes(),
            [b'-', letter] => flag.short == Some(char::from(*letter)),
            _ => false,
        };
        self.flags
            .iter()
            .chain(&GLOBAL_FLAGS)
            .any(|flag| is_named(flag) && flag.kind != FlagKind::Bool)
            || self.subcommands.iter().any(|command| command.takes_value(word))
    }

    /// The subcommand called `name`, or the only one that `name` abbreviates.
    pub(super) fn subcommand(&self, name: &[u8]) -> Option<&'static Command> {
        let subcommands = self.subcommands;
        let exact = subcommands.iter().find(|command| command.name.as_bytes() == name);
        exact.or_else(|| {
            let mut matches = subcommands.iter().filter(|command| {
                command.name.as_bytes().starts_with(name)
                    && name.len() >= command.abbreviation_len_min
            });
            matches.next().filter(|_| matches.next().is_none())
        })
    }
}

/// The command tree as an `Outline`, from which completion scripts are generated.
pub fn outline() -> Outline {
    let mut root = command_outline(&ROOT);
    let global = |flag| FlagOutline { is_global: true, ..describe_flag(flag) };
    root.flags.extend(GLOBAL_FLAGS.iter().map(global));
    root
}

fn command_outline(command: &Command) -> Outline {
    Outline {
        name: command.name,
        usage: command.arguments,
        short: command.short,
        long: "",
        flags: command.flags.iter().map(describe_flag).collect(),
        commands: command.visible_subcommands().map(command_outline).collect(),
    }
}

/// What the user types to run the last command in `path`.
pub(super) fn command_line(path: &[&Command], invocation: Invocation) -> String {
    let names: Vec<_> = path.iter().map(|command| command.name).collect();
    invocation.rewrite_command(&names.join(" "))
}

/// The usage of the last command in `path`.
pub(super) fn usage(path: &[&Command], invocation: Invocation) -> String {
    let Some(command) = path.last() else { return String::new() };
    let name = command_line(path, invocation);
    let mut text = String::from("Usage:\n");
    if command.subcommands.is_empty() {
        let arguments = command.arguments;
        let space = if arguments.is_empty() { "" } else { " " };
        text += &format!("  {name}{space}{arguments} [flags]\n");
    } else {
        text += &format!("  {name} [command]\n\nAvailable Commands:\n");
        let width = command.visible_subcommands().map(|it| it.name.len()).fold(11, usize::max);
        for command in command.visible_subcommands() {
            text +=
                &format!("  {:width$} {}\n", command.name, invocation.rewrite_help(command.short));
        }
    }
    let help =
        ("  -h, --help".to_owned(), format!("help for {}", invocation.rewrite_help(command.name)));
    let mut rows: Vec<_> = command.flags.iter().map(flag_help_row).chain([help]).collect();
    let is_root = path.len() == 1;
    if is_root {
        rows.extend(GLOBAL_FLAGS.iter().map(flag_help_row));
    }
    // Sorted by the long name.
    rows.sort_by(|(a, _), (b, _)| {
        a.find("--").map(|at| &a[at..]).cmp(&b.find("--").map(|at| &b[at..]))
    });
    text += &format!("\nFlags:\n{}", align_columns(&rows));
    if !is_root {
        let rows: Vec<_> = GLOBAL_FLAGS.iter().map(flag_help_row).collect();
        text += &format!("\nGlobal Flags:\n{}", align_columns(&rows));
    }
    if !command.subcommands.is_empty() {
        text +=
            &format!("\nUse \"{name} [command] --help\" for more information about a command.\n");
    }
    text
}

/// The lines of a help text for `flags`.
pub fn describe_flags(flags: &[Flag]) -> String {
    align_columns(&Vec::from_iter(flags.iter().map(flag_help_row)))
}

fn flag_help_row(flag: &Flag) -> (String, String) {
    let short = flag.short.map_or("      ".to_owned(), |letter| format!("  -{letter}, "));
    let (kind, default) = match flag.kind {
        FlagKind::Bool => ("", String::new()),
        FlagKind::Duration => (" duration", flag.default.to_owned()),
        FlagKind::Int64 => (" int", flag.default.replace('0', "")),
        FlagKind::Uint64 if flag.default == "0" => (" uint", String::new()),
        FlagKind::Uint64 => (" uint", flag.default.to_owned()),
        FlagKind::Text | FlagKind::List if flag.default.is_empty() => (" string", String::new()),
        _ => (" string", format!("{:?}", flag.default)),
    };
    let default = if default.is_empty() { default } else { format!(" (default {default})") };
    (format!("{short}--{}{kind}", flag.name), flag.help.to_owned() + &default)
}

fn align_columns(rows: &[(String, String)]) -> String {
    let widest = rows.iter().map(|(left, _)| left.len()).max().unwrap_or(0);
    rows.iter().map(|(left, right)| format!("{left:widest$}   {right}\n")).collect()
}
