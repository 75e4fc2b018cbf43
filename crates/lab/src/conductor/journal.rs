//! The text that each node's process logs, for the command `logs`. It contains only what the node
//! itself has noticed, and remains when the process ends.

use std::collections::{BTreeMap, VecDeque};

use coracle_core::trace::{Change, Event, Note, Role};

use crate::protocol::{MILLISECOND, Nanos, NodeNumber};

/// How many lines are stored for a node.
const LINES: usize = 30;
/// A line that equals one of this number of latest lines is counted instead of repeated.
const RECENT: usize = 6;

#[derive(Default)]
pub(super) struct Journal {
    of: BTreeMap<NodeNumber, VecDeque<Line>>,
}

struct Line {
    /// The time of the latest occurrence.
    at: Nanos,
    count: u64,
    text: String,
}

impl Journal {
    pub(super) fn write(&mut self, node: NodeNumber, at: Nanos, text: String) {
        let lines = self.of.entry(node).or_default();
        let same = lines.iter().rev().take(RECENT).position(|line| line.text == text);
        let former = same.and_then(|back| lines.remove(lines.len() - 1 - back));
        if lines.len() == LINES {
            lines.pop_front();
        }
        lines.push_back(Line { at, count: former.map_or(1, |line| line.count + 1), text });
    }

    pub(super) fn text(&self, node: NodeNumber) -> String {
        let line = |Line { at, count, text }: &Line| {
            let tenths = at / (100 * MILLISECOND);
            let times = if *count > 1 { format!(" ({count} times)") } else { String::new() };
            format!("{}.{}s {text}{times}\n", tenths / 10, tenths % 10)
        };
        self.of.get(&node).into_iter().flatten().map(line).collect()
    }
}

/// The line for an event, if a server would log it. `name` returns the name of a member.
pub(super) fn line(event: &Event, name: impl Fn(u64) -> String) -> Option<String> {
    Some(match event {
        Event::Started { member, revision, .. } => {
            format!("info: started as member {member:x} at revision {revision}")
        }
        Event::Stopped { reason } => format!("fatal: {reason}"),
        Event::Role { role: Role::Leader, term, .. } => {
            format!("info: became leader in term {term}")
        }
        Event::Role { leader: Some(leader), term, .. } => {
            format!("info: follows {} in term {term}", name(*leader))
        }
        Event::Role { term, .. } => format!("info: has no leader in term {term}"),
        Event::Note(Note::VoteRefused { candidate, .. }) => {
            format!("info: rejected a request for a vote from {}", name(*candidate))
        }
        Event::SnapshotInstalled { index } => format!("info: applied a snapshot at index {index}"),
        Event::Note(Note::SelfHealing { text }) => format!("warn: self-healing: {text}"),
        Event::LeaseExpired { id } => format!("info: lease {id:016x} expired"),
        Event::WatchCanceled { compact_revision: revision @ 1.., .. } => {
            format!("warn: canceled a watch that begins before the compacted revision {revision}")
        }
        Event::Applied { change, .. } => match change {
            Change::Compaction { revision } => format!("info: compaction at revision {revision}"),
            Change::Alarm => "warn: an alarm was raised or disarmed".to_owned(),
            Change::MemberAdd { id, .. } => format!("info: added member {id:x}"),
            Change::MemberRemove { id } => format!("info: removed member {id:x}"),
            Change::MemberPromote { id } => format!("info: promoted member {id:x}"),
            _ => return None,
        },
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_lines_are_counted_and_old_ones_removed() {
        let mut journal = Journal::default();
        for (second, text) in [(1, "a"), (2, "b"), (3, "a")] {
            journal.write(1, second * 1_000 * MILLISECOND, text.to_owned());
        }
        assert_eq!(journal.text(1), "2.0s b\n3.0s a (2 times)\n");
        (0..100).for_each(|number| journal.write(1, 0, number.to_string()));
        assert_eq!(journal.text(1).lines().count(), LINES);
    }
}
