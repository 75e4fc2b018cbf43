//! Generates `docs/commands.md` from the output of `coracle outline`.

use anyhow::{Context, Result};
use coracle_tests::{commands, programs};
use regex::Regex;
use serde::Deserialize;

const INTRODUCTION: &str = "\
# Commands

This command-line reference covers the commands that Coracle adds to etcd's, plus the gateway and
the gRPC proxy. For `coracle serve`, see [Configuration flags](flags.md).
`coracle ctl` and `coracle utl` also support the commands and global flags of `etcdctl` and
`etcdutl`, such as `--endpoints`; run `--help` to list them.
A test generates this page from the program's definitions.
";

/// The commands that etcd also has, by parent command. The page documents all the rest, so a new
/// command cannot be left out.
const ETCD_COMMANDS: &[(&str, &str)] = &[
    ("", "ctl serve utl"),
    ("ctl", "alarm auth check compaction completion defrag del downgrade elect endpoint get help"),
    ("ctl", "lease lock make-mirror member move-leader options put role snapshot txn user"),
    ("ctl", "version watch"),
    ("ctl alarm", "disarm list"),
    ("ctl auth", "disable enable status"),
    ("ctl check", "datascale perf"),
    ("ctl downgrade", "cancel enable validate"),
    ("ctl endpoint", "hashkv health status"),
    ("ctl lease", "grant keep-alive list revoke timetolive"),
    ("ctl member", "add list promote remove update"),
    ("ctl role", "add delete get grant-permission list revoke-permission"),
    ("ctl snapshot", "restore save status"),
    ("ctl user", "add delete get grant-role list passwd revoke-role"),
    ("utl", "completion defrag hashkv help migrate snapshot version"),
    ("utl snapshot", "restore status"),
];
/// The suffix that marks Coracle-only flags in the help text.
const CORACLE_ONLY_SUFFIX: &str = " (not in etcd)";

#[derive(Deserialize)]
struct Command {
    name: String,
    usage: String,
    short: String,
    long: String,
    flags: Vec<Flag>,
    commands: Vec<Command>,
}

#[derive(Deserialize)]
struct Flag {
    name: String,
    help: String,
    default: String,
    takes_value: bool,
}

impl Flag {
    fn markdown_row(&self) -> String {
        let value = if self.takes_value { "=…" } else { "" };
        let default = if self.default.is_empty() { "" } else { &format!("`{}`", self.default) };
        let help = format_as_sentence(&self.help).replace('|', "\\|");
        format!("| `--{}{value}` | {default} | {help} |\n", self.name)
    }
}

#[derive(Default)]
struct CommandsPage {
    index: String,
    sections: String,
    /// Table rows for the flags that Coracle adds to etcd's commands.
    added_flags: String,
}

impl CommandsPage {
    /// Adds the subcommands of `group`, recursively. `path` is the group's full command name.
    fn add_group(&mut self, path: &str, group: &Command) {
        for command in &group.commands {
            let full_name = format!("{path} {}", command.name).trim_start().to_owned();
            let known = ETCD_COMMANDS.iter().filter(|(group, _)| *group == path);
            let is_in_etcd =
                known.flat_map(|(_, names)| names.split(' ')).any(|it| it == command.name);
            if is_in_etcd && full_name != "serve" {
                for flag in
                    command.flags.iter().filter(|flag| flag.help.contains(CORACLE_ONLY_SUFFIX))
                {
                    self.added_flags += &format!("| `{full_name}` {}", flag.markdown_row());
                }
            } else if !is_in_etcd && command.commands.is_empty() {
                // For `gateway start`, use the description of `gateway`, which is more informative.
                let short = if command.name == "start" { &group.short } else { &command.short };
                self.add_command(&full_name, &format_as_sentence(short), command);
            }
            self.add_group(&full_name, command);
        }
    }

    fn add_command(&mut self, name: &str, summary: &str, command: &Command) {
        self.index += &format!("| [`{name}`](#coracle-{}) | {summary} |\n", name.replace(' ', "-"));
        self.sections += &format!("\n## coracle {name}\n\n{summary}\n");
        if !command.long.is_empty() {
            self.sections += &format!("{}\n", format_as_sentence(&command.long));
        }
        let flags = if command.flags.is_empty() { "" } else { " [flags]" };
        let arguments = command.usage.trim_start_matches("[options]").trim_start();
        let usage = format!("coracle {name}{flags} {arguments}");
        self.sections += &format!("\n```text\n{}\n```\n", usage.trim_end());
        if !command.flags.is_empty() {
            self.sections += "\n| flag | default | description |\n|---|---|---|\n";
            self.sections.extend(command.flags.iter().map(Flag::markdown_row));
        }
    }
}

/// Formats a help text as one line, with a capital letter and a full stop.
fn format_as_sentence(help: &str) -> String {
    let mut text = help.replace(CORACLE_ONLY_SUFFIX, "").replace('\n', " ");
    text[..1].make_ascii_uppercase();
    format!("{}.", text.trim_end_matches('.'))
}

fn coracle_stdout(arguments: &[&str]) -> Result<String> {
    commands::run(commands::isolated(programs::coracle()?).args(arguments))
}

fn outline() -> Result<Command> {
    let programs: Vec<Command> = serde_json::from_str(&coracle_stdout(&["outline"])?)?;
    programs.into_iter().find(|it| it.name == "coracle").context("the outline of coracle")
}

#[test]
fn the_command_reference_matches_the_outline() -> Result<()> {
    let mut page = CommandsPage::default();
    page.add_group("", &outline()?);
    let CommandsPage { index, sections, added_flags } = page;
    let text = format!(
        "{INTRODUCTION}\n| command | description |\n|---|---|\n{index}{sections}\n\
         ## Flags added to etcd's commands\n\n\
         | command | flag | default | description |\n|---|---|---|---|\n{added_flags}"
    );
    super::expect_doc_up_to_date("commands.md", &text)
}

/// The help of `coracle` itself, of `demo` and of `gateway` is not generated from the outline, so
/// check that they agree.
#[test]
fn the_outline_matches_the_help() -> Result<()> {
    let listed = |arguments: &[&str], pattern| -> Result<Vec<String>> {
        let help = coracle_stdout(arguments)?;
        Ok(Regex::new(pattern)?.captures_iter(&help).map(|found| found[1].to_owned()).collect())
    };
    let commands = outline()?.commands;
    let names = Vec::from_iter(commands.iter().map(|command| command.name.as_str()));
    assert_eq!(listed(&["--help"], r"(?m)^  (\S+)")?, names);
    for command in commands.iter().filter(|it| matches!(&*it.name, "demo" | "gateway")) {
        let flags = &command.commands.first().unwrap_or(command).flags;
        let names = Vec::from_iter(flags.iter().map(|flag| flag.name.as_str()));
        assert_eq!(listed(&[&command.name, "--help"], r"(?m)^ +--(\S+)")?, names);
    }
    Ok(())
}
