//! The event feed: the latest lines of the trace in plain words.
//!
//! Frequent lines (messages, log, disk), faults and the others (elections, clients) are stored
//! separately, so that one kind cannot displace another. Consecutive heartbeats are combined into
//! one line with their number.

use std::collections::VecDeque;
use std::rc::Rc;

use coracle_core::trace::{Change, Event, Note, Role};
use coracle_lab::protocol::{Action, Frame, MessageKind, Nanos, NodeNumber, Record, What};

use super::affected::{Affected, Routes};
use super::causes::Causes;
use crate::words::labels::feed as text;
use crate::words::{Names, trace};

const STORY_MAX: usize = 600;
const NOISE_MAX: usize = 400;
const FAULTS_MAX: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    Election,
    Fault,
    Log,
    Client,
    Disk,
    Message,
    Heartbeat,
}

impl Topic {
    pub(crate) const ALL: [Topic; 7] = [
        Topic::Election,
        Topic::Fault,
        Topic::Log,
        Topic::Client,
        Topic::Disk,
        Topic::Message,
        Topic::Heartbeat,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Topic::Election => text::ELECTIONS,
            Topic::Fault => text::FAULTS,
            Topic::Log => text::LOG,
            Topic::Client => text::CLIENTS,
            Topic::Disk => text::DISK,
            Topic::Message => text::MESSAGES,
            Topic::Heartbeat => text::HEARTBEATS,
        }
    }

    /// The name for style sheets and tests.
    pub(crate) fn id(self) -> &'static str {
        match self {
            Topic::Election => "elections",
            Topic::Fault => "faults",
            Topic::Log => "log",
            Topic::Client => "clients",
            Topic::Disk => "disk",
            Topic::Message => "messages",
            Topic::Heartbeat => "heartbeats",
        }
    }

    fn is_noise(self) -> bool {
        matches!(self, Topic::Log | Topic::Disk | Topic::Message | Topic::Heartbeat)
    }

    /// The topic of a record, or `None` if another record says the same.
    fn of(what: &What) -> Option<Topic> {
        Some(match what {
            What::Sent { message, .. } if message.kind == MessageKind::Heartbeat => {
                Topic::Heartbeat
            }
            What::Sent { .. } | What::Lost { .. } => Topic::Message,
            What::Delivered { .. } => return None,
            What::Acted(
                Action::Exec { .. }
                | Action::Burst(_)
                | Action::Input { .. }
                | Action::Interrupt { .. },
            ) => Topic::Client,
            What::Acted(_) | What::Failed(_) | What::Violation(_) => Topic::Fault,
            What::Node(event) => match event {
                // A new node does not belong to a cluster yet. Other events describe changes of
                // roles better.
                Event::Role { role: Role::Learner, leader: None, .. }
                | Event::Voted { committed: true, .. } => Topic::Log,
                Event::Started { .. }
                | Event::Stopped { .. }
                | Event::Role { .. }
                | Event::Voted { .. } => Topic::Election,
                Event::Appended { .. }
                | Event::Truncated { .. }
                | Event::Purged { .. }
                | Event::Committed { .. }
                | Event::SnapshotBuilt { .. }
                | Event::SnapshotInstalled { .. } => Topic::Log,
                Event::Applied { change, .. } => Topic::of_change(change),
                Event::ReadIndex { .. } => Topic::Log,
                Event::Read { .. }
                | Event::LeaseExpired { .. }
                | Event::LeaseKeptAlive { .. }
                | Event::WatchCreated { .. }
                | Event::WatchCanceled { .. }
                | Event::WatchSent { .. } => Topic::Client,
                Event::LogSynced { .. } | Event::StateFlushed { .. } => Topic::Disk,
                Event::Note(Note::VoteRefused { .. }) => Topic::Election,
                Event::Note(Note::SelfHealing { .. }) => Topic::Fault,
                Event::Note(Note::LeasesPassedOn { .. }) => Topic::Client,
                // These events are not shown as lines.
                Event::Note(_) => return None,
                // An arc shows this timer. It changes with every heartbeat, so there would be too
                // many lines.
                Event::ElectionTimeout { .. } => return None,
            },
        })
    }

    /// The entries of clients and operators have another topic than Raft's own entries.
    fn of_change(change: &Change) -> Topic {
        match change {
            Change::Blank
            | Change::Membership { .. }
            | Change::LeaseCheckpoint { .. }
            | Change::MemberAdd { .. }
            | Change::MemberUpdate { .. }
            | Change::MemberPublish { .. }
            | Change::AlarmList
            | Change::Auth
            | Change::ClusterVersionSet { .. }
            | Change::Other => Topic::Log,
            Change::MemberRemove { .. } | Change::MemberPromote { .. } => Topic::Election,
            Change::Put { .. }
            | Change::DeleteRange { .. }
            | Change::Txn { .. }
            | Change::Compaction { .. }
            | Change::LeaseGrant { .. }
            | Change::LeaseRevoke { .. }
            | Change::Alarm
            | Change::Downgrade { .. } => Topic::Client,
        }
    }
}

/// Whether a log has lost entries or a node has received a snapshot. Scenarios explain these rare
/// events, so the frequent ones must not displace them.
pub(crate) fn changes_log(record: &Record) -> bool {
    let What::Node(event) = &record.what else { return false };
    matches!(
        event,
        Event::Truncated { .. } | Event::Purged { .. } | Event::SnapshotInstalled { .. }
    )
}

/// Whether the timeline shows this record.
pub(crate) fn is_event(record: &Record) -> bool {
    Topic::of(&record.what).is_some_and(|topic| !topic.is_noise())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    /// Increases with each line.
    pub(crate) number: u64,
    pub(crate) at: Nanos,
    pub(crate) node: NodeNumber,
    /// The other nodes among whose events it is listed.
    affected: Affected,
    pub(crate) topic: Topic,
    pub(crate) text: String,
    /// The number of consecutive heartbeats.
    pub(crate) count: u32,
}

impl Line {
    fn new(at: Nanos, node: NodeNumber, topic: Topic, text: String) -> Line {
        Line { number: 0, at, node, affected: Affected::None, topic, text, count: 1 }
    }
}

/// Selects lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Filter {
    pub(crate) topics: Vec<Topic>,
    pub(crate) node: Option<NodeNumber>,
}

impl Default for Filter {
    fn default() -> Filter {
        let topics = vec![Topic::Election, Topic::Fault, Topic::Client];
        Filter { topics, node: None }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Feed {
    /// Increases when a line is added or changes.
    pub(crate) version: u64,
    story: VecDeque<Rc<Line>>,
    noise: VecDeque<Rc<Line>>,
    faults: VecDeque<Rc<Line>>,
    causes: Causes,
    names: Names,
    routes: Routes,
}

impl Feed {
    pub(crate) fn absorb(&mut self, frame: &Frame) {
        self.names.learn(&frame.lab);
        let names = self.names.clone();
        if frame.omitted > 0 {
            // The omitted records may explain later ones.
            self.causes = Causes::default();
            let at = frame.records.first().map_or(frame.lab.time, |record| record.at);
            let text = trace::omitted(frame.omitted);
            self.push(Line::new(at, 0, Topic::Log, text), true);
        }
        for record in &frame.records {
            self.record(record, &names);
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Feed { version: self.version + 1, ..Feed::default() };
    }

    fn record(&mut self, record: &Record, names: &Names) {
        self.routes.note(record);
        let is_known = self.causes.is_told_by_vote(record);
        let explained = self.causes.explain(record, names);
        let Some(topic) = Topic::of(&record.what) else { return };
        // A candidate votes for itself, which one line describes sufficiently.
        let is_own_vote = matches!(record.what, What::Node(Event::Voted { candidate, .. })
            if names.is(candidate, record.node));
        let topic = if is_own_vote || is_known { Topic::Log } else { topic };
        if topic == Topic::Heartbeat {
            return self.heartbeat(record);
        }
        let text = explained.unwrap_or_else(|| trace::sentence(record, names));
        let affected = Affected::by(&record.what, &self.routes);
        let line = Line { affected, ..Line::new(record.at, record.node, topic, text) };
        self.push(line, topic.is_noise() && !changes_log(record));
    }

    /// Adds a heartbeat, or counts it in the last line if that is one too.
    fn heartbeat(&mut self, record: &Record) {
        let is_last = self.noise.back().is_some_and(|line| line.topic == Topic::Heartbeat);
        let version = self.version + 1;
        if let Some(last) = self.noise.back_mut().filter(|_| is_last) {
            let last = Rc::make_mut(last);
            last.count += 1;
            last.text = trace::heartbeats(record.node, last.count);
            self.version = version;
            return;
        }
        let text = trace::heartbeats(record.node, 1);
        self.push(Line::new(record.at, record.node, Topic::Heartbeat, text), true);
    }

    fn push(&mut self, line: Line, is_noise: bool) {
        self.version += 1;
        let (lines, max) = match is_noise {
            true => (&mut self.noise, NOISE_MAX),
            false if line.topic == Topic::Fault => (&mut self.faults, FAULTS_MAX),
            false => (&mut self.story, STORY_MAX),
        };
        lines.push_back(Rc::new(Line { number: self.version, ..line }));
        if lines.len() > max {
            lines.pop_front();
        }
    }

    /// The lines that the filter selects, oldest first.
    pub(crate) fn lines(&self, filter: &Filter) -> Vec<Rc<Line>> {
        let wanted = |line: &&Rc<Line>| {
            let is_about = |node| line.node == node || line.affected.contains(node);
            filter.topics.contains(&line.topic) && filter.node.is_none_or(is_about)
        };
        let all = self.story.iter().chain(&self.noise).chain(&self.faults);
        let mut lines: Vec<_> = all.filter(wanted).cloned().collect();
        lines.sort_unstable_by_key(|line| line.number);
        lines
    }
}

#[cfg(test)]
mod tests {
    use coracle_lab::protocol::{Lab, MILLISECOND, Message, NodeView};

    use super::*;

    fn record(node: NodeNumber, what: What) -> Record {
        Record { at: 5, node, what }
    }

    fn sent(kind: MessageKind) -> What {
        What::Sent { id: 1, to: 2, message: Message { kind, answer: false, fields: vec![] } }
    }

    fn elected(node: NodeNumber) -> Record {
        record(node, What::Node(Event::Role { role: Role::Leader, term: 1, leader: None }))
    }

    fn absorb(feed: &mut Feed, records: Vec<Record>) {
        feed.absorb(&Frame { records, ..Frame::default() });
    }

    #[test]
    fn heartbeats_are_combined_and_can_be_hidden() {
        let mut feed = Feed::default();
        absorb(&mut feed, (0..5).map(|_| record(1, sent(MessageKind::Heartbeat))).collect());
        assert!(feed.lines(&Filter::default()).is_empty());
        let all = Filter { topics: Topic::ALL.to_vec(), node: None };
        let lines = feed.lines(&all);
        assert_eq!(lines.len(), 1);
        assert_eq!(lines[0].text, "5 heartbeats and replies.");
    }

    #[test]
    fn messages_do_not_replace_the_compaction_of_a_log() {
        let mut feed = Feed::default();
        absorb(&mut feed, vec![record(2, What::Node(Event::Purged { upto: 14 }))]);
        absorb(&mut feed, (0..5000).map(|_| record(1, sent(MessageKind::Append))).collect());
        assert_eq!(feed.lines(&Filter { topics: vec![Topic::Log], node: None }).len(), 1);
    }

    #[test]
    fn messages_do_not_replace_other_events() {
        let mut feed = Feed::default();
        absorb(&mut feed, vec![elected(3)]);
        absorb(&mut feed, (0..5000).map(|_| record(1, sent(MessageKind::Append))).collect());
        assert_eq!(feed.lines(&Filter::default()).len(), 1);
        let all = Filter { topics: Topic::ALL.to_vec(), node: None };
        assert_eq!(feed.lines(&all).len(), NOISE_MAX + 1);
    }

    #[test]
    fn an_election_has_one_line() {
        let lab = Lab {
            nodes: vec![NodeView { id: 1, member: 7, ..NodeView::default() }],
            ..Lab::default()
        };
        let node = |event| record(1, What::Node(event));
        let role = |role, leader| node(Event::Role { role, term: 2, leader });
        let voted = |committed| node(Event::Voted { term: 2, candidate: 7, committed });
        let records = vec![
            role(Role::Learner, None),
            voted(false),
            role(Role::Candidate, None),
            voted(true),
            role(Role::Leader, Some(7)),
        ];
        let mut feed = Feed::default();
        feed.absorb(&Frame { lab, records, ..Frame::default() });
        let told: Vec<_> =
            feed.lines(&Filter::default()).iter().map(|line| line.text.clone()).collect();
        let story = ["Node 1 campaigns in term 2.", "Node 1 is elected leader of term 2."];
        assert_eq!(told, story);
    }

    #[test]
    fn a_candidate_has_a_reason_only_after_its_timeout() {
        let mut feed = Feed::default();
        let asks = |at| {
            let role = Event::Role { role: Role::Candidate, term: 2, leader: None };
            Record { at, node: 1, what: What::Node(role) }
        };
        let wait = What::Node(Event::ElectionTimeout { millis: 700 });
        absorb(&mut feed, vec![Record { at: 0, node: 1, what: wait }]);
        // This node was told to stand for election.
        absorb(&mut feed, vec![asks(100 * MILLISECOND), asks(700 * MILLISECOND)]);
        let texts: Vec<_> =
            feed.lines(&Filter::default()).iter().map(|line| line.text.clone()).collect();
        assert_eq!(
            texts,
            [
                "Node 1 campaigns in term 2.",
                "Node 1 times out after 700 ms and campaigns in term 2."
            ]
        );
    }

    #[test]
    fn the_events_of_a_node_include_its_faults() {
        let mut feed = Feed::default();
        let partition = Action::Partition(vec![vec![1], vec![2, 3]]);
        let actions = [Action::Crash(1), Action::Cut(1, 3), partition, Action::DropMessage(1)];
        absorb(&mut feed, vec![record(1, sent(MessageKind::Append))]);
        absorb(&mut feed, actions.map(|action| record(0, What::Acted(action))).into());
        let count = |node| feed.lines(&Filter { node: Some(node), ..Filter::default() }).len();
        assert_eq!([1, 2, 3].map(count), [4, 2, 2]);
    }

    #[test]
    fn elections_do_not_displace_the_fault_that_causes_them() {
        let mut feed = Feed::default();
        absorb(&mut feed, vec![record(0, What::Acted(Action::Crash(1)))]);
        absorb(&mut feed, (0..2 * STORY_MAX).map(|_| elected(2)).collect());
        assert_eq!(feed.lines(&Filter::default())[0].topic, Topic::Fault);
    }

    #[test]
    fn lines_can_be_filtered_by_node() {
        let mut feed = Feed::default();
        absorb(&mut feed, vec![elected(1), elected(2)]);
        let only = Filter { node: Some(2), ..Filter::default() };
        assert_eq!(feed.lines(&only).len(), 1);
    }
}
