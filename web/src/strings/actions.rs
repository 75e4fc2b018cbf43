//! Sentences for the visitor's actions.

use coracle_lab::protocol::{Action, FIRST_CLIENT, NetworkChange, NodeNumber, Program, Rule};

use super::{command_line, join_list, node, nodes};

pub(crate) fn describe_action(action: &Action) -> String {
    client_action(action).unwrap_or_else(|| cluster_action(action))
}

/// Describes an action that targets a client rather than a node, or returns `None` for any other
/// action.
fn client_action(action: &Action) -> Option<String> {
    let (client, sentence) = match action {
        Action::Crash(n) | Action::Kill(n) => (n, format!("You crash client {n}.")),
        Action::Restart(n) => (n, format!("You restart client {n}.")),
        Action::Pause(n) => (n, format!("You pause client {n}.")),
        Action::Resume(n) => (n, format!("You resume client {n}.")),
        Action::Isolate(n) => (n, format!("You isolate client {n}.")),
        _ => return None,
    };
    (*client >= FIRST_CLIENT).then_some(sentence)
}

fn cluster_action(action: &Action) -> String {
    match action {
        Action::Crash(n) if *n >= FIRST_CLIENT => format!("You crash {}.", node(*n)),
        Action::Crash(n) => {
            format!("You crash node {n}. It keeps its disk and loses its memory.")
        }
        Action::Kill(n) => {
            format!(
                "You kill node {n}'s process. Its machine closes the connections to the others."
            )
        }
        Action::Restart(n) => format!("You restart {}.", node(*n)),
        Action::Pause(n) => format!("You pause {}.", node(*n)),
        Action::Resume(n) => format!("You resume {}.", node(*n)),
        Action::Isolate(n) => format!("You isolate {}.", node(*n)),
        Action::LoseDisk(n) => format!("You wipe node {n}'s disk."),
        Action::TearLog(n) => format!("You crash node {n} and tear the last record of its log."),
        Action::DamageDisk(n) => {
            format!("You flip a bit in node {n}'s log and restart it with self-healing.")
        }
        Action::CorruptLog(n) => format!("You crash node {n} and flip a bit in its log."),
        Action::FillDisk(n, true) => {
            format!("You fill node {n}'s disk: its writes fail from now on.")
        }
        Action::FillDisk(n, false) => format!("You free node {n}'s disk: its writes work again."),
        Action::SlowDisk(n, ms) => {
            format!("Node {n}'s disk now takes {ms} ms per fsync.")
        }
        Action::SkewClock(n, rate) => {
            format!("Node {n}'s clock now runs at {rate} times normal speed.")
        }
        Action::Elect(n) => format!("You make node {n} campaign."),
        Action::Transfer(n) => format!("You transfer leadership to node {n}."),
        Action::Cut(a, b) => format!("You cut the link between {}.", link_ends(*a, *b)),
        Action::CutOneWay(a, b) => {
            let (from, to) = (node(*a), node(*b));
            format!("You cut one direction of a link: {from} no longer reaches {to}.")
        }
        Action::Mend(a, b) => format!("You repair the link between {}.", link_ends(*a, *b)),
        Action::Link(a, b, change) => {
            format!("The link between {} now has {}.", link_ends(*a, *b), network_change(change))
        }
        Action::Partition(partition) => {
            format!("You partition the network into groups: {}.", partition_groups(partition))
        }
        Action::Network(change) => format!("The network now has {}.", network_change(change)),
        Action::Heal(_) => "You repair everything.".into(),
        Action::HealNetwork(_) => "You heal the network.".into(),
        Action::AddNode(_) => {
            "You add a node: it catches up as a learner and is then promoted.".into()
        }
        Action::AddLearner(_) => {
            "You add a learner: it replicates the log but does not vote.".into()
        }
        Action::Promote(n) => format!("You promote node {n} to a voter."),
        Action::RemoveNode(n) => format!("You remove node {n} from the cluster."),
        Action::AddClient(setup) => format!("You start {}.", client_program(&setup.does)),
        Action::RemoveClient(n) => format!("You remove client {n}."),
        Action::DropMessage(_) => "You drop a message.".into(),
        Action::DelayMessage(_, ms) => format!("You delay a message by {ms} ms."),
        Action::Failed { node, reason } => {
            format!("Your browser terminated node {node}: {reason}")
        }
        other => simulator_action(other),
    }
}

/// Describes an action that only saved runs of the simulator contain.
fn simulator_action(action: &Action) -> String {
    match action {
        Action::Fault(n, _) => format!("Node {n}'s disk fails."),
        Action::HangDisk(n, hung) if hung.log || hung.state => format!("Node {n}'s disk hangs."),
        Action::HangDisk(n, _) => format!("Node {n}'s disk works again."),
        Action::SlowBackend(n, millis) => format!("Node {n}'s backend takes {millis} ms per job."),
        Action::SlowWatchers(n, millis) => {
            format!("New watchers of node {n} take {millis} ms to read each response.")
        }
        Action::BlockCalls(a, b) => {
            format!("Node {a} can respond to node {b}, but cannot call it.")
        }
        Action::Bandwidth(a, b, bytes) => {
            format!("The link between {} now carries {bytes} bytes per second.", link_ends(*a, *b))
        }
        Action::LoseLarge(a, b, bytes) => {
            format!("Messages from node {a} to node {b} are lost if they exceed {bytes} bytes.")
        }
        Action::Disconnect(a, b) => format!("Node {a}'s connections to node {b} close."),
        Action::ElectionTimeout(n, millis) => {
            format!("Node {n} will start with an election timeout of {millis} ms.")
        }
        Action::RuleOff(Rule::LogCheck) => {
            "The network makes each candidate's log look newest.".into()
        }
        Action::RuleOff(Rule::Sync) => "The disks no longer sync.".into(),
        Action::SelfHealing(is_on) => format!("Nodes will start with --self-healing={is_on}."),
        Action::AddVoter(_) => "You add a node that votes from the start.".into(),
        Action::CancelChanges(Some(_)) => "Membership changes are now cancelled early.".into(),
        Action::CancelChanges(None) => "Membership changes are no longer cancelled.".into(),
        of_commands => command(of_commands),
    }
}

/// Names both ends of a link.
pub(super) fn link_ends(one: NodeNumber, other: NodeNumber) -> String {
    match one.max(other) >= FIRST_CLIENT {
        true => format!("{} and {}", node(one), node(other)),
        false => nodes(&[one, other]),
    }
}

/// Describes an action in the terminal.
fn command(action: &Action) -> String {
    match action {
        Action::Burst(commands) => format!("You run {} commands at once.", commands.len()),
        Action::Exec { line, node: None, .. } => format!("You run: {}", command_line(line)),
        Action::Exec { line, node: Some(n), .. } => {
            format!("You run on node {n}: {}", command_line(line))
        }
        Action::Input { line: Some(line), .. } if line.is_empty() => {
            "You type an empty line.".into()
        }
        Action::Input { line: Some(line), .. } => format!("You type: {}", command_line(line)),
        Action::Input { line: None, .. } => "You end the input.".into(),
        _ => "You interrupt a command.".into(),
    }
}

pub(super) fn network_change(change: &NetworkChange) -> String {
    let percent = |chance: f64| format!("{} %", (chance * 1000.0).round() / 10.0);
    let parts = [
        change.delay_ms.map(|ms| format!("a delay of {ms} ms")),
        change.jitter_ms.map(|ms| format!("a jitter of {ms} ms")),
        change.loss.map(|chance| format!("{} message loss", percent(chance))),
        change.duplicate.map(|chance| format!("{} duplicated messages", percent(chance))),
    ];
    let parts: Vec<_> = parts.into_iter().flatten().collect();
    if parts.is_empty() { "its usual behaviour".into() } else { join_list(&parts) }
}

pub(super) fn partition_groups(groups: &[Vec<NodeNumber>]) -> String {
    let group = |group: &Vec<NodeNumber>| {
        let names: Vec<_> = group.iter().map(ToString::to_string).collect();
        join_list(&names)
    };
    groups.iter().map(group).collect::<Vec<_>>().join(" | ")
}

/// Describes the program of a new client.
fn client_program(does: &Program) -> String {
    match does {
        Program::Watch { .. } => "a client that watches keys".into(),
        Program::Register { key, .. } => format!("a client that registers {key}"),
        Program::Lock { name, .. } => format!("a client that wants the lock {name}"),
        Program::Elect { name, .. } => format!("a client that campaigns in the election {name}"),
        Program::Copies { of, .. } => format!("a client that creates as many keys as {of} says"),
        Program::Mirrors { of, into } => format!("a client that keeps {into} in sync with {of}"),
        Program::WatchOnly { .. } => "a client that watches keys with a filter".into(),
        Program::Orders { prefix, .. } => format!("a client that writes orders to {prefix}"),
        Program::Cache { of, into, .. } => format!("a client that copies {of} to {into}"),
    }
}
