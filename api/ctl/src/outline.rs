//! The commands and flags as data, for manual pages and completions.

use crate::args::{self, FlagKind, GLOBAL_FLAGS};

/// A serializable description of a command, with its flags and subcommands.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Outline {
    pub name: &'static str,
    /// What follows the name in the usage line.
    pub usage: &'static str,
    /// A description in one line.
    pub short: &'static str,
    /// The long description, or empty.
    pub long: &'static str,
    pub flags: Vec<FlagOutline>,
    pub commands: Vec<Outline>,
}

/// A serializable description of a flag.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct FlagOutline {
    pub name: &'static str,
    pub short: Option<char>,
    pub help: &'static str,
    /// The default value; empty if the documentation should omit it.
    pub default: &'static str,
    /// Whether the flag needs a value; otherwise it is a switch.
    pub takes_value: bool,
    /// Whether subcommands inherit the flag.
    pub is_global: bool,
}

/// Describes a whole command tree, with the global flags.
pub(crate) fn describe_tree<F>(root: &args::Command<F>) -> Outline {
    let mut root = describe(root);
    root.flags.extend(
        GLOBAL_FLAGS.iter().map(|flag| FlagOutline { is_global: true, ..describe_flag(flag) }),
    );
    root
}

fn describe<F>(command: &args::Command<F>) -> Outline {
    Outline {
        name: command.name,
        usage: command.usage,
        short: command.short,
        long: command.long,
        flags: command.flags.iter().map(describe_flag).collect(),
        commands: command.subcommands.iter().map(describe).collect(),
    }
}

/// Describes one flag.
pub fn describe_flag(flag: &args::Flag) -> FlagOutline {
    let takes_value = flag.kind != FlagKind::Bool;
    FlagOutline {
        name: flag.name,
        short: flag.short,
        help: flag.help,
        default: if takes_value { flag.default } else { "" },
        takes_value,
        is_global: false,
    }
}
