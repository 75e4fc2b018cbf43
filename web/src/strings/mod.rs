//! The UI strings of this library's components, in plain language for learners.
//!
//! | module | holds |
//! |---|---|
//! | [`labels`] | texts without variable parts: buttons, headings, hints |
//! | [`panels`] | descriptions of nodes, links and messages |
//! | [`raft`] | labels in the picture of the cluster |
//! | [`pictures`] | captions and labels of the other pictures |
//! | [`tour`] | the tour on the front page |
//! | [`course`], [`teach`] | the course; the view for teachers |
//! | [`teachers`] | credit, progress files, the lesson check |
//! | [`homework`], [`grading`] | setting and doing homework; the grading table |
//! | [`submission`] | what a student did, in a sentence |
//! | [`discover`], [`lesson_end`] | discovery steps; the end of a lesson |
//! | [`node_quiz`] | "You are the node" |
//! | [`glossary`] | glossary terms and their definitions |
//! | [`logs`] | the log table |
//! | [`permalinks`] | links to a point in a run, and replays |
//! | [`notes`] | the reasons of events |
//! | [`steps`] | the steps of a command in the cluster |
//! | [`stores`] | the comparison of the keys |
//! | [`timeline`], [`views`] | the timeline; the tabs of the laboratory |
//! | [`trace`] | a sentence for each event |
//! | [`actions`] | a sentence for each action of the visitor |
//! | [`scenarios`] | the texts around a scenario |
//! | [`situation`] | the caption above the cluster |
//! | [`engine`] | where data is stored, and why the engine has stopped |
//! | [`classroom`] | the texts around lessons |
//! | [`live`] | the picture of a real cluster |
//! | [`incident`] | the texts around incidents |
//! | this file | names of nodes, roles and messages |
//!
//! Other strings live elsewhere: the console's in `web/console/src/strings`, the lessons in
//! `www/lessons`, and those shown before the WebAssembly loads in `www/index.html`.
//! `www/diagram.js`, `www/filters.js` and `window.coracle` contain their own.

pub(crate) mod actions;
pub mod classroom;
pub mod course;
pub(crate) mod discover;
pub(crate) mod engine;
pub(crate) mod exercise;
pub(crate) mod glossary;
pub mod grading;
pub mod homework;
pub(crate) mod incident;
pub mod labels;
pub(crate) mod lesson_end;
pub(crate) mod live;
pub(crate) mod logs;
pub(crate) mod messages;
pub mod node_quiz;
mod notes;
pub mod panels;
pub(crate) mod permalinks;
pub(crate) mod pictures;
pub(crate) mod raft;
pub(crate) mod scenarios;
pub mod situation;
pub(crate) mod steps;
pub(crate) mod stores;
pub(crate) mod stories;
mod submission;
pub(crate) mod symbols;
pub(crate) mod teach;
pub(crate) mod teachers;
pub(crate) mod timeline;
pub(crate) mod tour;
pub(crate) mod trace;
pub(crate) mod views;

use coracle_ctl::findings::display::{join_list, plural};
use coracle_lab::protocol::{
    CLIENT, Condition, FIRST_CLIENT, Lab, MessageKind, NodeNumber, NodeView,
};

/// The maximum length of a line of output or a command line.
const LINE_MAX: usize = 500;
const COMMAND_MAX: usize = 200;
/// The maximum number of members remembered, including removed ones.
const MEMBERS_MAX: usize = 100;
/// A line is not truncated if fewer characters than this would be omitted.
const OMITTED_CHARS_MIN: usize = 40;

/// Maps member IDs to node numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberNames(Vec<(u64, NodeNumber)>);

impl MemberNames {
    /// Creates the map from pairs of member ID and node number.
    pub(crate) fn new(members: Vec<(u64, NodeNumber)>) -> MemberNames {
        MemberNames(members)
    }

    pub(crate) fn from_lab(lab: &Lab) -> MemberNames {
        MemberNames(lab.nodes.iter().map(|node| (node.member, node.id)).collect())
    }

    /// Adds the members of a newer state. A node that rejoins as a new member also keeps its old
    /// member IDs.
    pub(crate) fn update(&mut self, lab: &Lab) {
        for name in MemberNames::from_lab(lab).0 {
            if !self.0.contains(&name) {
                self.0.push(name);
            }
        }
        self.0.drain(..self.0.len().saturating_sub(MEMBERS_MAX));
    }

    /// Whether this member ID belongs to this node.
    pub(crate) fn is_on_node(&self, member: u64, node: NodeNumber) -> bool {
        self.0.contains(&(member, node))
    }

    fn member(&self, member: u64) -> String {
        let known = self.0.iter().find(|(id, _)| *id == member);
        known.map_or_else(|| format!("member {member:x}"), |(_, number)| node(*number))
    }

    fn members(&self, members: &[u64]) -> String {
        let mut names: Vec<_> = members.iter().map(|member| self.member(*member)).collect();
        names.sort_unstable();
        join_list(&names)
    }
}

/// The name of a node within a sentence.
pub(crate) fn node(number: NodeNumber) -> String {
    match number {
        CLIENT => "the client".into(),
        FIRST_CLIENT.. => format!("client {number}"),
        _ => format!("node {number}"),
    }
}

/// The name of a node at the beginning of a sentence.
pub fn node_capitalized(number: NodeNumber) -> String {
    capitalize(node(number))
}

/// Formats a list of nodes: `node 1`, `nodes 1 and 2`, `nodes 1, 2 and 3`.
pub(crate) fn nodes(numbers: &[NodeNumber]) -> String {
    let names: Vec<_> = numbers.iter().map(ToString::to_string).collect();
    format!("{} {}", if numbers.len() == 1 { "node" } else { "nodes" }, join_list(&names))
}

/// Capitalizes the first letter.
fn capitalize(mut text: String) -> String {
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

fn condition(condition: &Condition) -> &'static str {
    match condition {
        Condition::Starting => "starting",
        Condition::Up => "running",
        Condition::Paused => "paused",
        Condition::Down => "crashed",
        Condition::Stopped(_) => "stopped",
        Condition::Removed => "removed",
    }
}

/// The current role or condition of a node, in one word.
pub(crate) fn role_or_condition(view: &NodeView) -> &'static str {
    match &view.condition {
        _ if view.is_joining => "waiting to join",
        Condition::Up => view.role.name(),
        other => condition(other),
    }
}

pub(crate) fn exit_code(code: i32) -> String {
    format!("exit code {code}\n")
}

/// A command line, shortened to one line.
pub(crate) fn command_line(line: &str) -> String {
    truncate(line, COMMAND_MAX)
}

/// Truncates each overlong line of a command's output.
pub(crate) fn truncate_lines(text: &str) -> String {
    text.split_inclusive('\n').map(|line| truncate(line, LINE_MAX)).collect()
}

/// Shortens a line, and adds the number of omitted characters.
fn truncate(line: &str, max: usize) -> String {
    let end = if line.ends_with('\n') { "\n" } else { "" };
    match line.char_indices().nth(max + OMITTED_CHARS_MIN) {
        None => line.to_owned(),
        Some(_) => {
            let shown: String = line.chars().take(max).collect();
            let more = line.trim_end_matches('\n').chars().count() - max;
            format!("{shown}… ({more} more characters){end}")
        }
    }
}

pub fn overflow_label(count: usize) -> String {
    format!("and {count} more")
}

/// The name and the purpose of a kind of message.
pub(crate) fn describe_message_kind(kind: MessageKind) -> (&'static str, &'static str) {
    match kind {
        MessageKind::Heartbeat => {
            ("Heartbeat", "An empty AppendEntries, which says that the leader is alive.")
        }
        MessageKind::Append => ("AppendEntries", "The leader sends new log entries."),
        MessageKind::PreVote => (
            "PreVote",
            "Before it starts an election, a node asks whether it would get the vote. With term \
             0, a restarted node only asks where the other log ends.",
        ),
        MessageKind::Vote => ("RequestVote", "A candidate asks for a vote in a new term."),
        MessageKind::Snapshot => {
            ("InstallSnapshot", "A copy of all data, for a node that is too far behind.")
        }
        MessageKind::TransferLeader => (
            "TimeoutNow",
            "The leader transfers leadership: it asks another node to campaign at once.",
        ),
        MessageKind::Propose => {
            ("Forwarded write", "A follower forwards a client's write to the leader.")
        }
        MessageKind::ReadIndex => (
            "Read index",
            "A follower asks the leader how up to date it must be before it serves a read.",
        ),
        MessageKind::Other => ("Other", "Any other message between nodes."),
        MessageKind::Client => ("Client", "A client's request, or the response to it."),
    }
}

/// Quotes and escapes a key or a value, and truncates it if it is long.
fn quoted_bytes(text: &[u8]) -> String {
    const CHARS_MAX: usize = 40;
    let text = String::from_utf8_lossy(text);
    let mut quoted = String::from('"');
    for character in text.chars().take(CHARS_MAX) {
        match character.is_control() || matches!(character, '"' | '\\') {
            true => quoted.extend(character.escape_default()),
            false => quoted.push(character),
        }
    }
    quoted.push_str(if text.chars().nth(CHARS_MAX).is_some() { "…\"" } else { "\"" });
    quoted
}

#[cfg(test)]
mod tests;
