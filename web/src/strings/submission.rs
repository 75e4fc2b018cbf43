//! Describes a student's submission, using only facts from its replay.

use coracle_lab::protocol::{Action, NodeNumber};
use coracle_lessons::homework::replay::{NewLeader, ReplayOutcome, ReplayVerdict, StudentAction};
use coracle_lessons::lesson::{Move, Task};

use super::pictures::ellipsize;
use super::{actions, capitalize, join_list, node, nodes, plural};

/// The maximum number of actions that a summary lists, and the maximum characters of each command
/// in it.
const ACTIONS_NAMED_MAX: usize = 3;
const COMMAND_CHARS_MAX: usize = 28;

/// The actions of a run in one sentence. If a single action solved the task, a second sentence
/// names the new leader.
pub(super) fn describe_run(outcome: &ReplayOutcome) -> String {
    let count = outcome.actions.len();
    let shares_verb = |one: &StudentAction, next: &StudentAction| {
        let verbs = verb_and_node(&one.action).zip(verb_and_node(&next.action));
        count <= ACTIONS_NAMED_MAX
            && verbs.is_some_and(|(one, next)| one.0 == next.0 && one.1 != next.1)
    };
    let phrases: Vec<String> = outcome.actions.chunk_by(shares_verb).map(grouped_phrase).collect();
    let did = match &phrases[..] {
        [] => "Took no action".to_owned(),
        [first, second] => capitalize(format!("{first}, then {second}")),
        _ => capitalize(truncated_list(phrases, |count| {
            format!("took {}", plural(count, "more action"))
        })),
    };
    match outcome.new_leader.filter(|_| count == 1 && outcome.finding == ReplayVerdict::Solved) {
        Some(NewLeader { node, term }) => format!("{did}. Node {node} won term {term}."),
        None => format!("{did}."),
    }
}

/// The verb and the node of an action that students often apply to several nodes in a row.
fn verb_and_node(action: &Action) -> Option<(&'static str, NodeNumber)> {
    Some(match *action {
        Action::Crash(node) => ("crashed", node),
        Action::Kill(node) => ("killed", node),
        Action::Restart(node) => ("restarted", node),
        _ => return None,
    })
}

/// The phrase for one action, or for several with the same verb.
fn grouped_phrase(actions: &[StudentAction]) -> String {
    let (verbs, numbers): (Vec<_>, Vec<_>) =
        actions.iter().filter_map(|taken| verb_and_node(&taken.action)).unzip();
    match verbs[..] {
        [verb, _, ..] => format!("{verb} {}", nodes(&numbers)),
        _ => action_phrase(&actions[0], true),
    }
}

pub(super) fn describe_moves(moves: &[String], task: Option<&Task>) -> String {
    let labels = moves
        .iter()
        .map(|name| format!("“{}”", ellipsize(&move_label(name, task), COMMAND_CHARS_MAX)));
    match moves.len() {
        0 => "Made no move.".to_owned(),
        _ => format!(
            "Played {}.",
            truncated_list(labels.collect(), |count| plural(count, "more move"))
        ),
    }
}

/// The label of a move's button, or the move's name if the task has no such move.
pub(super) fn move_label(name: &str, task: Option<&Task>) -> String {
    let moves = task.and_then(|task| task.challenge.as_ref()).map_or(&[][..], |it| &it.moves);
    let label = |Move { say, choice, .. }: &Move| format!("{say} {choice}").trim().to_owned();
    moves.iter().find(|it| it.name == name).map_or_else(|| name.to_owned(), label)
}

/// Describes an action in full, as an item of a list. A command's input follows it, indented.
pub(super) fn describe_action(taken: &StudentAction) -> String {
    let phrase = capitalize(action_phrase(taken, false));
    let lines = input_lines(&taken.action).iter();
    lines.fold(phrase, |text, line| format!("{text}\n    {line}")).trim_end().to_owned()
}

fn input_lines(action: &Action) -> &[String] {
    match action {
        Action::Exec { input: Some(lines), .. } => lines,
        _ => &[],
    }
}

fn truncated_list(mut phrases: Vec<String>, more: fn(u64) -> String) -> String {
    if phrases.len() > ACTIONS_NAMED_MAX {
        let omitted = phrases.split_off(ACTIONS_NAMED_MAX - 1).len();
        phrases.push(more(omitted as u64));
    }
    join_list(&phrases)
}

fn action_phrase(StudentAction { action, leader }: &StudentAction, is_brief: bool) -> String {
    let command_max = if is_brief { COMMAND_CHARS_MAX } else { usize::MAX };
    let who = |number: &NodeNumber| match Some(*number) == *leader {
        true if is_brief => "the leader".to_owned(),
        true => format!("{} (the leader)", node(*number)),
        false => node(*number),
    };
    let link =
        |a: &NodeNumber, b: &NodeNumber| format!("the link between {}", actions::link_ends(*a, *b));
    match action {
        Action::Exec { line, node: target, .. } => {
            let place = target.map(|it| format!(" on {}", node(it))).unwrap_or_default();
            let input = input_lines(action).iter().filter(|it| is_brief && !it.is_empty());
            let command = input.fold(line.clone(), |text, line| format!("{text} {line}"));
            format!("ran “{}”{place}", ellipsize(&command, command_max))
        }
        Action::Crash(n) => format!("crashed {}", who(n)),
        Action::Kill(n) => format!("killed {}", who(n)),
        Action::Restart(n) => format!("restarted {}", who(n)),
        Action::Pause(n) => format!("paused {}", who(n)),
        Action::Resume(n) => format!("resumed {}", who(n)),
        Action::Isolate(n) => format!("isolated {}", who(n)),
        Action::Elect(n) => format!("made {} campaign", who(n)),
        Action::Transfer(n) => format!("transferred leadership to {}", who(n)),
        Action::Promote(n) => format!("promoted {}", who(n)),
        Action::RemoveNode(n) | Action::RemoveClient(n) => format!("removed {}", who(n)),
        Action::LoseDisk(n) => format!("wiped the disk of {}", who(n)),
        Action::TearLog(n) | Action::CorruptLog(n) | Action::DamageDisk(n) => {
            format!("corrupted the log of {}", who(n))
        }
        Action::FillDisk(n, true) => format!("filled the disk of {}", who(n)),
        Action::FillDisk(n, false) => format!("freed the disk of {}", who(n)),
        Action::SlowDisk(n, ms) => format!("set the fsync time of {} to {ms} ms", who(n)),
        Action::SkewClock(n, rate) => format!("ran the clock of {} at {rate}×", who(n)),
        Action::Fault(n, _) | Action::HangDisk(n, _) => format!("broke the disk of {}", who(n)),
        Action::Cut(a, b) => format!("cut {}", link(a, b)),
        Action::CutOneWay(a, b) => format!("cut the link from {} to {}", node(*a), node(*b)),
        Action::Mend(a, b) => format!("repaired {}", link(a, b)),
        Action::Link(a, b, change) => {
            format!("gave {} {}", link(a, b), actions::network_change(change))
        }
        Action::Network(change) => format!("gave the network {}", actions::network_change(change)),
        Action::Partition(groups) => {
            format!("partitioned the nodes ({})", actions::partition_groups(groups))
        }
        Action::Heal(_) => "repaired everything".to_owned(),
        Action::HealNetwork(_) => "healed the network".to_owned(),
        Action::AddNode(_) | Action::AddVoter(_) => "added a node".to_owned(),
        Action::AddLearner(_) => "added a learner".to_owned(),
        Action::AddClient(_) => "started a client".to_owned(),
        Action::DropMessage(_) => "dropped a message".to_owned(),
        Action::DelayMessage(_, ms) => format!("delayed a message by {ms} ms"),
        // The remaining actions can only come from a script, because the laboratory has no controls
        // for them.
        other => format!("scripted “{}”", actions::describe_action(other).trim_end_matches('.')),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sentence(actions: &[Action], new_leader: Option<NewLeader>) -> String {
        let taken = |action: &Action| StudentAction { action: action.clone(), leader: Some(3) };
        let actions = actions.iter().map(taken).collect();
        describe_run(&ReplayOutcome { actions, new_leader, ..ReplayVerdict::Solved.into() })
    }

    #[test]
    fn run_summary_stays_short_with_many_actions() {
        let won = Some(NewLeader { node: 1, term: 2 });
        assert_eq!(sentence(&[], None), "Took no action.");
        assert_eq!(sentence(&[Action::Crash(3)], won), "Crashed the leader. Node 1 won term 2.");
        assert_eq!(
            sentence(&[Action::Crash(1), Action::Crash(3), Action::Restart(1)], won),
            "Crashed nodes 1 and 3, then restarted node 1."
        );
        let put = Action::Exec { id: 1, line: "put a 1".into(), node: Some(2), input: None };
        let many = [Action::Isolate(2), put, Action::Heal(true), Action::Restart(1)];
        assert_eq!(
            sentence(&many, None),
            "Isolated node 2, ran “put a 1” on node 2 and took 2 more actions."
        );
    }
}
