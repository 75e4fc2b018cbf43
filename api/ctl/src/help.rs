//! The help of a command, in etcdctl's layout (`etcdctl get --help`).

use std::fmt::Write;

use crate::args::{Command, Flag, FlagKind, GLOBAL_FLAGS};
use crate::invocation::{API_VERSION, Invocation, RELEASE, VERSION};

/// The command line that invokes a command. `path` lists the commands from the root down to it.
pub(crate) fn command_line<F>(path: &[&Command<F>], invocation: Invocation) -> String {
    let names = path.iter().skip(1).map(|command| command.name);
    Vec::from_iter([invocation.ctl_command()].into_iter().chain(names)).join(" ")
}

/// Renders the help text of a command. `path` lists the commands from the root down to it.
pub(crate) fn help<F>(path: &[&Command<F>], invocation: Invocation) -> String {
    let Some((command, parents)) = path.split_last() else { return String::new() };
    let mut names: Vec<_> = path.iter().map(|command| command.name).collect();
    names[0] = invocation.ctl_command();
    let is_root = parents.is_empty();
    let title = if is_root { names[0].to_string() } else { names[1..].join(" ") };

    let short = invocation.rewrite_help(command.short);
    let mut text = format!("NAME:\n\t{title} - {short}\n\nUSAGE:\n\t");
    for word in names.iter().copied().chain([command.usage, "[flags]\n"]) {
        if !word.is_empty() {
            text.push_str(word);
            text.push(' ');
        }
    }
    text.truncate(text.trim_end().len());
    text.push_str("\n\n");
    if is_root {
        let version = match invocation {
            Invocation::Etcd => VERSION,
            Invocation::Coracle => RELEASE,
        };
        // Writing to a string cannot fail, here and below.
        let _ = write!(text, "VERSION:\n\t{version}\n\n");
    }
    if !command.subcommands.is_empty() {
        let _ = write!(text, "API VERSION:\n\t{API_VERSION}\n\n\nCOMMANDS:\n");
        let mut rows = Vec::new();
        list_commands(command, "", is_root, &mut rows);
        rows.sort();
        text.push_str(&invocation.rewrite_help(&align_columns(&rows)));
        text.push('\n');
    }
    if !command.long.is_empty() {
        text.push_str("DESCRIPTION:\n");
        for line in invocation.rewrite_help(command.long).lines() {
            let _ = writeln!(text, "\t{line}");
        }
        text.push('\n');
    }
    let (inherited, own): (Vec<_>, Vec<_>) = command.flags.iter().partition(|flag| flag.inherited);
    let globals = inherited.into_iter().chain(&GLOBAL_FLAGS);
    let mut options = vec![help_row(names[parents.len()])];
    options.extend(own.into_iter().map(flag_row));
    if is_root {
        options.extend(globals.map(flag_row));
        let _ = write!(text, "OPTIONS:\n{}\n", options_text(options));
    } else {
        let globals = options_text(globals.map(flag_row).collect());
        let _ = write!(text, "OPTIONS:\n{}\n", options_text(options));
        let _ = write!(text, "GLOBAL OPTIONS:\n{globals}\n");
    }
    text
}

/// All global flags with their descriptions.
pub(crate) fn global_options() -> String {
    options_text(GLOBAL_FLAGS.iter().map(flag_row).collect())
}

/// Collects the subcommands of `command`: recursively and with their paths for the root, otherwise
/// only the direct ones.
fn list_commands<F>(
    command: &Command<F>,
    path: &str,
    deep: bool,
    rows: &mut Vec<(String, &'static str)>,
) {
    for subcommand in command.subcommands {
        let name = format!("{path}{}", subcommand.name);
        if deep && !subcommand.subcommands.is_empty() {
            list_commands(subcommand, &format!("{name} "), deep, rows);
        } else {
            rows.push((format!("\t{name}"), subcommand.short));
        }
    }
}

/// A row of options: the flag's name, for sorting, and the two columns.
type OptionRow = (&'static str, (String, String));

fn help_row(name: &str) -> OptionRow {
    ("help", ("  -h, --help[=false]".into(), format!("help for {name}")))
}

fn flag_row(flag: &'static Flag) -> OptionRow {
    let short = flag.short.map_or("      ".into(), |letter| format!("  -{letter}, "));
    let name = flag.name;
    let form = match flag.kind {
        FlagKind::Bool => format!("{short}--{name}[={}]", flag.default),
        FlagKind::Text => format!("{short}--{name}=\"{}\"", flag.default),
        FlagKind::List => format!("{short}--{name}=[{}]", flag.default),
        FlagKind::Int64 | FlagKind::Uint64 | FlagKind::Duration => {
            format!("{short}--{name}={}", flag.default)
        }
    };
    (name, (form, flag.help.into()))
}

fn options_text(mut rows: Vec<OptionRow>) -> String {
    rows.sort();
    let rows: Vec<_> = rows.into_iter().map(|(_, row)| row).collect();
    align_columns(&rows)
}

/// Aligns two columns using 8-character tab stops. The first column is at least one character wider
/// than its widest cell.
fn align_columns<L: AsRef<str>, R: AsRef<str>>(rows: &[(L, R)]) -> String {
    const TAB_WIDTH: usize = 8;
    // A leading tab ends exactly at a tab stop, so it does not affect the alignment.
    let width = |cell: &str| cell.trim_start_matches('\t').len();
    let widest = rows.iter().map(|(left, _)| width(left.as_ref())).max().unwrap_or(0);
    let column = (widest + 1).next_multiple_of(TAB_WIDTH);
    let mut text = String::new();
    for (left, right) in rows {
        let tabs = (column - width(left.as_ref())).div_ceil(TAB_WIDTH);
        let _ = writeln!(text, "{}{}{}", left.as_ref(), "\t".repeat(tabs), right.as_ref());
    }
    text
}
