//! Generates shell completion scripts for a program's commands and flags.
//!
//! The scripts embed all candidates, so completion starts no process and needs no cluster.

use clap::{Arg, ArgAction, Command, ValueHint};
use clap_complete::Shell;

use crate::outline::{FlagOutline, Outline};

/// The script for `shell`, which is bash, zsh, fish or powershell.
pub fn completion_script(program: &Outline, shell: &str) -> Option<String> {
    let shell = shell.parse::<Shell>().ok().filter(|shell| *shell != Shell::Elvish)?;
    let command = clap_command(program);
    // Unlike the other shells, zsh completes nothing after an argument that is not declared.
    let mut command = if shell == Shell::Zsh { with_file_arguments(command) } else { command };
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, program.name, &mut script);
    // With two colons, zsh would take the flags after an argument for more arguments.
    Some(String::from_utf8(script).ok()?.replace("'*::arguments", "'*:arguments"))
}

fn with_file_arguments(command: Command) -> Command {
    if command.has_subcommands() {
        command.mut_subcommands(with_file_arguments)
    } else {
        command.arg(Arg::new("arguments").num_args(0..).value_hint(ValueHint::AnyPath))
    }
}

/// Describes the command for clap's generators, without the `--version` flag and the `help`
/// subcommand that clap would add. It parses nothing.
pub fn clap_command(outline: &Outline) -> Command {
    let flags = outline.flags.iter().filter(|flag| flag.name != "help");
    Command::new(outline.name)
        .version(crate::invocation::RELEASE)
        .about(outline.short)
        .long_about((!outline.long.is_empty()).then_some(outline.long))
        .disable_version_flag(true)
        .disable_help_subcommand(true)
        .args(flags.map(argument))
        .subcommands(outline.commands.iter().map(clap_command))
}

fn argument(flag: &FlagOutline) -> Arg {
    let has_default = flag.takes_value && !flag.default.is_empty();
    Arg::new(flag.name)
        .long(flag.name)
        .short(flag.short)
        .help(flag.help)
        .action(if flag.takes_value { ArgAction::Append } else { ArgAction::SetTrue })
        .default_value(has_default.then_some(flag.default))
        .global(flag.is_global)
}
