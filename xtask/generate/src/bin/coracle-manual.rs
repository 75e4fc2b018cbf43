//! Writes man pages and shell completions: `coracle-manual OUTLINE DIR`, where `OUTLINE` is a file
//! with the output of `coracle outline`.
//!
//! Coracle's programs do not use clap, because they parse flags as Go's libraries do. This program
//! converts the outline to clap commands, from which `clap_mangen` writes the pages (`man/`) and
//! `clap_complete` the scripts (`completions/`).

use std::path::Path;
use std::{env, fs};

use anyhow::{Context, Result};
use clap::{Arg, Command};
use clap_mangen::Man;
use coracle_ctl::{Outline, clap_command, completion_script};
use serde::Deserialize;

/// The shells for which packages contain completions.
const SHELLS: [&str; 3] = ["bash", "zsh", "fish"];

fn main() -> Result<()> {
    let arguments: Vec<_> = env::args_os().skip(1).collect();
    let [outline, directory] = &arguments[..] else {
        anyhow::bail!("usage: coracle-manual OUTLINE DIR");
    };
    let outline = fs::read_to_string(outline).context("cannot read the outline")?;
    write_all(&outline, Path::new(directory))
}

fn parse(json: &str) -> Result<Vec<Outline>> {
    // An outline borrows its strings for the life of the program.
    let json: &'static serde_json::Value = Box::leak(Box::new(serde_json::from_str(json)?));
    Ok(Vec::deserialize(json)?)
}

fn write_all(json: &str, directory: &Path) -> Result<()> {
    for program in parse(json)? {
        let command = with_arguments(clap_command(&program), &program);
        write_pages(&command, program.name, &directory.join("man"))?;
        write_completions(&program, &directory.join("completions"))?;
    }
    Ok(())
}

/// Adds the positional arguments, as etcd's usage lines show them.
fn with_arguments(command: Command, outline: &Outline) -> Command {
    if !outline.usage.is_empty() && outline.commands.is_empty() {
        let usage = outline.usage.trim_start_matches("[options]").trim_start();
        return command.arg(Arg::new("arguments").value_name(usage).num_args(0..));
    }
    outline.commands.iter().fold(command, |command, outline| {
        command.mut_subcommand(outline.name, |it| with_arguments(it, outline))
    })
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

fn write_completions(program: &Outline, directory: &Path) -> Result<()> {
    fs::create_dir_all(directory)?;
    let name = program.name;
    for shell in SHELLS {
        let script = completion_script(program, shell).context(shell)?;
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
        let programs = parse(&coracle_cli::commands::outline::programs_json()).unwrap();
        assert_eq!(programs.len(), 4);
        programs.iter().for_each(|it| with_arguments(clap_command(it), it).debug_assert());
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
