//! Writes man pages and shell completions: `coracle-manual OUTLINE DIR`, where `OUTLINE` is a file
//! with the output of `coracle outline`.
//!
//! Coracle's programs do not use clap, because they parse flags as Go's libraries do. This program
//! converts the outline to clap commands, from which `clap_mangen` writes the pages (`man/`). The
//! outline already contains the completion scripts, which are written to `completions/`.

use std::collections::BTreeMap;
use std::path::Path;
use std::{env, fs};

use anyhow::{Context, Result};
use clap::{Arg, ArgAction, Command};
use clap_mangen::Man;
use serde::Deserialize;

/// A program in the output of `coracle outline`.
#[derive(Deserialize)]
struct Program {
    #[serde(flatten)]
    outline: Outline,
    /// The completion scripts, by shell.
    completions: BTreeMap<String, String>,
}

/// A command, with its flags and subcommands.
#[derive(Deserialize)]
struct Outline {
    name: String,
    usage: String,
    short: String,
    long: String,
    flags: Vec<Flag>,
    commands: Vec<Outline>,
}

#[derive(Deserialize)]
struct Flag {
    name: String,
    short: Option<char>,
    help: String,
    default: String,
    takes_value: bool,
    is_global: bool,
}

fn main() -> Result<()> {
    let arguments: Vec<_> = env::args_os().skip(1).collect();
    let [outline, directory] = &arguments[..] else {
        anyhow::bail!("usage: coracle-manual OUTLINE DIR");
    };
    let outline = fs::read_to_string(outline).context("cannot read the outline")?;
    write_all(&outline, Path::new(directory))
}

fn write_all(outline: &str, directory: &Path) -> Result<()> {
    let programs: Vec<Program> = serde_json::from_str(outline)?;
    for Program { outline, completions } in programs {
        let name = outline.name.clone();
        write_pages(&command(outline), &name, &directory.join("man"))?;
        write_completions(&completions, &name, &directory.join("completions"))?;
    }
    Ok(())
}

/// Converts the outline to a clap command, without the `--version` flag and the `help` subcommand
/// that clap would add.
fn command(outline: Outline) -> Command {
    let mut command = Command::new(outline.name)
        .version(env!("CARGO_PKG_VERSION"))
        .about(outline.short)
        .disable_version_flag(true)
        .disable_help_subcommand(true);
    if !outline.long.is_empty() {
        command = command.long_about(outline.long);
    }
    if !outline.usage.is_empty() && outline.commands.is_empty() {
        // Show the positional arguments as etcd's usage line does.
        let usage = outline.usage.trim_start_matches("[options]").trim_start().to_owned();
        command = command.arg(Arg::new("arguments").value_name(usage).num_args(0..));
    }
    let flags = outline.flags.into_iter().filter(|flag| flag.name != "help");
    command = command.args(flags.map(argument));
    command.subcommands(outline.commands.into_iter().map(self::command))
}

fn argument(flag: Flag) -> Arg {
    let action = if flag.takes_value { ArgAction::Append } else { ArgAction::SetTrue };
    let mut argument = Arg::new(flag.name.clone()).long(flag.name).help(flag.help).action(action);
    if let Some(short) = flag.short {
        argument = argument.short(short);
    }
    if flag.takes_value && !flag.default.is_empty() {
        argument = argument.default_value(flag.default);
    }
    argument.global(flag.is_global)
}

/// Writes a man page for the command and for each subcommand, such as `coracle-ctl-get.1`.
fn write_pages(command: &Command, name: &str, directory: &Path) -> Result<()> {
    fs::create_dir_all(directory)?;
    let mut page = Vec::new();
    Man::new(command.clone().name(name.to_owned())).render(&mut page)?;
    fs::write(directory.join(format!("{name}.1")), page)?;
    for subcommand in command.get_subcommands() {
        write_pages(subcommand, &format!("{name}-{}", subcommand.get_name()), directory)?;
    }
    Ok(())
}

fn write_completions(
    scripts: &BTreeMap<String, String>,
    name: &str,
    directory: &Path,
) -> Result<()> {
    fs::create_dir_all(directory)?;
    for (shell, script) in scripts {
        // zsh finds the file by this name.
        let file = if shell == "zsh" { format!("_{name}") } else { format!("{name}.{shell}") };
        fs::write(directory.join(file), script)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names must be unique, and each default must be a valid value of its flag.
    #[test]
    fn the_outline_is_valid_for_clap() {
        let programs: Vec<Program> =
            serde_json::from_str(&coracle_cli::commands::outline::programs_json()).unwrap();
        assert_eq!(programs.len(), 4);
        programs.into_iter().for_each(|program| command(program.outline).debug_assert());
    }

    #[test]
    fn pages_refer_only_to_existing_pages_and_options() {
        let directory = tempfile::tempdir().unwrap();
        write_all(&coracle_cli::commands::outline::programs_json(), directory.path()).unwrap();
        let pages = directory.path().join("man");
        for page in fs::read_dir(&pages).unwrap() {
            let page = page.unwrap().path();
            let text = fs::read_to_string(&page).unwrap().replace('\\', "");
            assert!(!text.contains("-V"), "{}", page.display());
            for (before, _) in text.match_indices("(1)").map(|(at, _)| text.split_at(at)) {
                let name = before.rsplit(|c: char| !(c.is_alphanumeric() || c == '-')).next();
                let named = pages.join(format!("{}.1", name.unwrap()));
                assert!(named.exists(), "{} names {}", page.display(), named.display());
            }
        }
        assert!(pages.join("etcdutl-snapshot-restore.1").exists());
        for file in ["coracle.bash", "_etcdctl", "etcdutl.fish"] {
            assert!(directory.path().join("completions").join(file).exists(), "{file}");
        }
    }
}
