//! Rewrites the commands of runs that were saved before 0.8.0, so that they keep their effect.
//!
//! | command | did then | becomes |
//! |---|---|---|
//! | `snapshot save` | worked without a quorum | `--consistency=s` |
//! | `snapshot restore` | kept the revision | `--bump-revision=0` |
//! | `start` of wiped nodes | bootstrapped with a majority | `--force-bootstrap` |
//! | `start --force-new-cluster` | asked no peer | unchanged, but later steps are delayed |
//! | one that was rejected then, but not now | nothing | `--help` |
//!
//! Some rules depend on the nodes' state, so each command is rewritten when it is played.

use crate::protocol::{Action, MILLISECOND, Nanos};
use crate::shell::{Tool, ToolCommand, parse_node, split_words};
use crate::simulation::Simulation;
use crate::tools::joins_if_empty;

/// How many election timeouts a forced node waits for peers that do not respond.
const FORCE_TIMEOUTS: Nanos = 3;

/// Rewrites the commands in `action`. Returns how much longer they take than they did.
pub(super) fn migrate(action: &mut Action, simulation: &Simulation) -> Nanos {
    match action {
        Action::Exec { line, .. } => migrate_line(line, simulation),
        Action::Burst(all) => all.iter_mut().map(|it| migrate(it, simulation)).max().unwrap_or(0),
        _ => 0,
    }
}

fn migrate_line(line: &mut String, simulation: &Simulation) -> Nanos {
    let words = split_words(line).unwrap_or_default();
    let Some(Ok(command)) = ToolCommand::parse(line) else {
        let words = &words[usize::from(words.first().is_some_and(|it| it == "etcdctl"))..];
        if coracle_ctl::command_names(words) == ["snapshot", "save"] {
            add_flag(line, "--consistency=s");
        }
        return 0;
    };
    match command.tool {
        Tool::Restore => match command.flag("bump-revision").map(str::parse::<u64>) {
            None => add_flag(line, "--bump-revision=0"),
            Some(Ok(0)) => add_flag(line, "--help"),
            Some(_) => {}
        },
        Tool::Start | Tool::Restart if command.flag("force-new-cluster").is_some() => {
            return migrate_forced_start(line, words, &command, simulation);
        }
        Tool::Start | Tool::Restart if bootstraps_partly(&command, simulation) => {
            add_flag(line, "--force-bootstrap");
        }
        _ => {}
    }
    0
}

/// The terminal used to reject a forced start while any other node ran, and then skipped the
/// remaining names. Now the node would be restarted, and decide for itself.
fn migrate_forced_start(
    line: &mut String,
    mut words: Vec<String>,
    command: &ToolCommand,
    simulation: &Simulation,
) -> Nanos {
    let mut names = command.arguments.iter().enumerate();
    let Some((at, node)) = names.find_map(|(at, name)| Some((at, parse_node(name)?))) else {
        return 0;
    };
    let was_accepted =
        simulation.cluster.nodes.iter().all(|it| it.number() == node || !it.has_process());
    match command.arguments.split_at(at + usize::from(was_accepted)) {
        ([], _) => add_flag(line, "--help"),
        (_, []) => {}
        (_, skipped) => {
            for name in skipped {
                if let Some(index) = words.iter().rposition(|word| word == name) {
                    words.remove(index);
                }
            }
            *line = words.join(" ");
        }
    }
    let timeout = Nanos::from(simulation.cluster.settings().election_ms) * MILLISECOND;
    if was_accepted { FORCE_TIMEOUTS * timeout } else { 0 }
}

/// Whether the command makes a wiped node bootstrap a cluster while an initial member is down.
fn bootstraps_partly(command: &ToolCommand, simulation: &Simulation) -> bool {
    let nodes = &simulation.cluster.nodes;
    let named = Vec::from_iter(command.arguments.iter().filter_map(|name| parse_node(name)));
    let will_run =
        |node| named.contains(node) || nodes.get(*node).is_some_and(|it| it.is_running());
    let bootstraps = |node| joins_if_empty(node, command, nodes) == Ok(false);
    let mut wiped = named.iter().copied().filter(|node| nodes.has_empty_disk(*node)).peekable();
    wiped.peek().is_some()
        && wiped.all(bootstraps)
        && !simulation.cluster.initial_members().iter().all(will_run)
}

/// Adds a flag after all others.
fn add_flag(line: &mut String, flag: &str) {
    line.insert_str(line.find(" -- ").unwrap_or(line.len()), &format!(" {flag}"));
}
