//! The event feed: the latest trace records, as readable sentences.
//!
//! Frequent lines (messages, log, disk), faults and the rest (elections, clients) have separate
//! buffers, so that one kind cannot evict another. Consecutive heartbeats are merged into one line
//! with a count.

use std::collections::VecDeque;
use std::rc::Rc;

use coracle_core::trace::{Change, Event, Note, Role};
use coracle_lab::protocol::{
    Action, Frame, MessageKind, Nanos, NodeNumber, Record, TraceEventKind,
};

use super::affected::{AffectedNodes, MessageRoutes};
use super::causes::RoleChangeCauses;
use crate::strings::labels::feed as text;
use crate::strings::{MemberNames, trace};

const NOTABLE_LINES_MAX: usize = 600;
const NOISE_LINES_MAX: usize = 400;
const FAULT_LINES_MAX: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FeedTopic {
    Election,
    Fault,
    Log,
    Client,
    Disk,
    Message,
    Heartbeat,
}

impl FeedTopic {
    pub(crate) const ALL: [FeedTopic; 7] = [
        FeedTopic::Election,
        FeedTopic::Fault,
        FeedTopic::Log,
        FeedTopic::Client,
        FeedTopic::Disk,
        FeedTopic::Message,
        FeedTopic::Heartbeat,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            FeedTopic::Election => text::ELECTIONS,
            FeedTopic::Fault => text::FAULTS,
            FeedTopic::Log => text::LOG,
            FeedTopic::Client => text::CLIENTS,
            FeedTopic::Disk => text::DISK,
            FeedTopic::Message => text::MESSAGES,
            FeedTopic::Heartbeat => text::HEARTBEATS,
        }
    }

    /// The topic's ID, for style sheets and tests.
    pub(crate) fn id(self) -> &'static str {
        match self {
            FeedTopic::Election => "elections",
            FeedTopic::Fault => "faults",
            FeedTopic::Log => "log",
            FeedTopic::Client => "clients",
            FeedTopic::Disk => "disk",
            FeedTopic::Message => "messages",
            FeedTopic::Heartbeat => "heartbeats",
        }
    }

    fn is_noise(self) -> bool {
        matches!(self, FeedTopic::Log | FeedTopic::Disk | FeedTopic::Message | FeedTopic::Heartbeat)
    }

    /// The topic of a record, or `None` if the record gets no line, for example because another
    /// record reports the same event.
    fn for_event(what: &TraceEventKind) -> Option<FeedTopic> {
        Some(match what {
            TraceEventKind::Sent { message, .. } if message.kind == MessageKind::Heartbeat => {
                FeedTopic::Heartbeat
            }
            TraceEventKind::Sent { .. } | TraceEventKind::Lost { .. } => FeedTopic::Message,
            TraceEventKind::Delivered { .. } => return None,
            TraceEventKind::Acted(
                Action::Exec { .. }
                | Action::Burst(_)
                | Action::Input { .. }
                | Action::Interrupt { .. },
            ) => FeedTopic::Client,
            TraceEventKind::Acted(_) | TraceEventKind::Failed(_) | TraceEventKind::Violation(_) => {
                FeedTopic::Fault
            }
            TraceEventKind::Node(event) => match event {
                // File these events under the noisy log topic: a learner without a leader is a new
                // node that has not joined yet, and a committed vote duplicates the role change.
                Event::Role { role: Role::Learner, leader: None, .. }
                | Event::Voted { committed: true, .. } => FeedTopic::Log,
                Event::Started { .. }
                | Event::Stopped { .. }
                | Event::Role { .. }
                | Event::Voted { .. } => FeedTopic::Election,
                Event::Appended { .. }
                | Event::Truncated { .. }
                | Event::Purged { .. }
                | Event::Committed { .. }
                | Event::SnapshotBuilt { .. }
                | Event::SnapshotInstalled { .. } => FeedTopic::Log,
                Event::Applied { change, .. } => FeedTopic::for_change(change),
                Event::ReadIndex { .. } => FeedTopic::Log,
                Event::Read { .. }
                | Event::LeaseExpired { .. }
                | Event::LeaseKeptAlive { .. }
                | Event::WatchCreated { .. }
                | Event::WatchCanceled { .. }
                | Event::WatchSent { .. } => FeedTopic::Client,
                Event::LogSynced { .. } | Event::StateFlushed { .. } => FeedTopic::Disk,
                Event::Note(Note::VoteRefused { .. } | Note::LeaderExited) => FeedTopic::Election,
                Event::Note(Note::SelfHealing { .. }) => FeedTopic::Fault,
                Event::Note(Note::LeasesPassedOn { .. }) => FeedTopic::Client,
                // These events are not shown as lines.
                Event::Note(_) => return None,
                // The arc around the node already shows the election timer. It is reset by every
                // heartbeat, which would flood the feed.
                Event::ElectionTimeout { .. } => return None,
            },
        })
    }

    /// The topic of an applied entry. Client and operator entries get a different topic from Raft's
    /// internal entries.
    fn for_change(change: &Change) -> FeedTopic {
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
            | Change::Other => FeedTopic::Log,
            Change::MemberRemove { .. } | Change::MemberPromote { .. } => FeedTopic::Election,
            Change::Put { .. }
            | Change::DeleteRange { .. }
            | Change::Txn { .. }
            | Change::Compaction { .. }
            | Change::RevisionRaise { .. }
            | Change::LeaseGrant { .. }
            | Change::LeaseRevoke { .. }
            | Change::Alarm
            | Change::Downgrade { .. } => FeedTopic::Client,
        }
    }
}

/// Whether a log was truncated or purged, or a node installed a snapshot. Scenarios explain these
/// rare events, so frequent ones must not evict them.
pub(crate) fn is_log_rewrite(record: &Record) -> bool {
    let TraceEventKind::Node(event) = &record.what else { return false };
    matches!(
        event,
        Event::Truncated { .. } | Event::Purged { .. } | Event::SnapshotInstalled { .. }
    )
}

/// Whether the timeline shows this record.
pub(crate) fn is_timeline_event(record: &Record) -> bool {
    FeedTopic::for_event(&record.what).is_some_and(|topic| !topic.is_noise())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FeedLine {
    /// A sequence number that increases with each line.
    pub(crate) number: u64,
    pub(crate) at: Nanos,
    pub(crate) node: NodeNumber,
    /// The other nodes under which the node filter lists this line.
    affected: AffectedNodes,
    pub(crate) topic: FeedTopic,
    pub(crate) text: String,
    /// The number of consecutive heartbeats.
    pub(crate) count: u32,
}

impl FeedLine {
    fn new(at: Nanos, node: NodeNumber, topic: FeedTopic, text: String) -> FeedLine {
        FeedLine { number: 0, at, node, affected: AffectedNodes::None, topic, text, count: 1 }
    }
}

/// Selects the feed's lines by topic and node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FeedFilter {
    pub(crate) topics: Vec<FeedTopic>,
    pub(crate) node: Option<NodeNumber>,
}

impl Default for FeedFilter {
    fn default() -> FeedFilter {
        let topics = vec![FeedTopic::Election, FeedTopic::Fault, FeedTopic::Client];
        FeedFilter { topics, node: None }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct EventFeed {
    /// Increases when a line is added or changes.
    pub(crate) version: u64,
    notable: VecDeque<Rc<FeedLine>>,
    noise: VecDeque<Rc<FeedLine>>,
    faults: VecDeque<Rc<FeedLine>>,
    causes: RoleChangeCauses,
    names: MemberNames,
    routes: MessageRoutes,
}

impl EventFeed {
    pub(crate) fn ingest(&mut self, frame: &Frame) {
        self.names.update(&frame.lab);
        let names = self.names.clone();
        if frame.omitted > 0 {
            // Reset the tracked causes, because the dropped records may have been needed to explain
            // later ones.
            self.causes = RoleChangeCauses::default();
            let at = frame.records.first().map_or(frame.lab.time, |record| record.at);
            let text = trace::omitted(frame.omitted);
            self.push(FeedLine::new(at, 0, FeedTopic::Log, text), true);
        }
        for record in &frame.records {
            self.add_record(record, &names);
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = EventFeed { version: self.version + 1, ..EventFeed::default() };
    }

    fn add_record(&mut self, record: &Record, names: &MemberNames) {
        self.routes.observe(record);
        let is_known = self.causes.is_implied_by_vote(record);
        let explained = self.causes.explain(record, names);
        let Some(topic) = FeedTopic::for_event(&record.what) else { return };
        // A candidate's vote for itself is noise: the line about its campaign is enough.
        let is_own_vote = matches!(record.what, TraceEventKind::Node(Event::Voted { candidate, .. })
            if names.is_on_node(candidate, record.node));
        let topic = if is_own_vote || is_known { FeedTopic::Log } else { topic };
        if topic == FeedTopic::Heartbeat {
            return self.add_heartbeat(record);
        }
        let text = explained.unwrap_or_else(|| trace::describe_record(record, names));
        let affected = AffectedNodes::by_event(&record.what, &self.routes);
        let line = FeedLine { affected, ..FeedLine::new(record.at, record.node, topic, text) };
        self.push(line, topic.is_noise() && !is_log_rewrite(record));
    }

    /// Adds a heartbeat line, or increments the count of the last line if that is a heartbeat too.
    fn add_heartbeat(&mut self, record: &Record) {
        let is_last = self.noise.back().is_some_and(|line| line.topic == FeedTopic::Heartbeat);
        let version = self.version + 1;
        if let Some(last) = self.noise.back_mut().filter(|_| is_last) {
            let last = Rc::make_mut(last);
            last.count += 1;
            last.text = trace::heartbeats(record.node, last.count);
            self.version = version;
            return;
        }
        let text = trace::heartbeats(record.node, 1);
        self.push(FeedLine::new(record.at, record.node, FeedTopic::Heartbeat, text), true);
    }

    fn push(&mut self, line: FeedLine, is_noise: bool) {
        self.version += 1;
        let (lines, max) = match is_noise {
            true => (&mut self.noise, NOISE_LINES_MAX),
            false if line.topic == FeedTopic::Fault => (&mut self.faults, FAULT_LINES_MAX),
            false => (&mut self.notable, NOTABLE_LINES_MAX),
        };
        lines.push_back(Rc::new(FeedLine { number: self.version, ..line }));
        if lines.len() > max {
            lines.pop_front();
        }
    }

    /// The lines that the filter selects, oldest first.
    pub(crate) fn lines(&self, filter: &FeedFilter) -> Vec<Rc<FeedLine>> {
        let wanted = |line: &&Rc<FeedLine>| {
            let is_about = |node| line.node == node || line.affected.contains(node);
            filter.topics.contains(&line.topic) && filter.node.is_none_or(is_about)
        };
        let all = self.notable.iter().chain(&self.noise).chain(&self.faults);
        let mut lines: Vec<_> = all.filter(wanted).cloned().collect();
        lines.sort_unstable_by_key(|line| line.number);
        lines
    }
}

#[cfg(test)]
mod tests {
    use coracle_lab::protocol::{Lab, MILLISECOND, Message, NodeView};

    use super::*;

    fn record(node: NodeNumber, what: TraceEventKind) -> Record {
        Record { at: 5, node, what }
    }

    fn sent(kind: MessageKind) -> TraceEventKind {
        TraceEventKind::Sent {
            id: 1,
            to: 2,
            message: Message { kind, answer: false, fields: vec![] },
        }
    }

    fn elected(node: NodeNumber) -> Record {
        record(
            node,
            TraceEventKind::Node(Event::Role { role: Role::Leader, term: 1, leader: None }),
        )
    }

    fn ingest(feed: &mut EventFeed, records: Vec<Record>) {
        feed.ingest(&Frame { records, ..Frame::default() });
    }

    #[test]
    fn heartbeats_are_combined_and_can_be_hidden() {
        let mut feed = EventFeed::default();
        ingest(&mut feed, (0..5).map(|_| record(1, sent(MessageKind::Heartbeat))).collect());
        assert!(feed.lines(&FeedFilter::default()).is_empty());
        let all = FeedFilter { topics: FeedTopic::ALL.to_vec(), node: None };
        let lines = feed.lines(&all);
        assert_eq!(lines.len(), 1);
        assert_eq!(lines[0].text, "5 heartbeats and replies.");
    }

    #[test]
    fn messages_do_not_evict_a_log_compaction() {
        let mut feed = EventFeed::default();
        ingest(&mut feed, vec![record(2, TraceEventKind::Node(Event::Purged { upto: 14 }))]);
        ingest(&mut feed, (0..5000).map(|_| record(1, sent(MessageKind::Append))).collect());
        assert_eq!(feed.lines(&FeedFilter { topics: vec![FeedTopic::Log], node: None }).len(), 1);
    }

    #[test]
    fn messages_do_not_evict_other_events() {
        let mut feed = EventFeed::default();
        ingest(&mut feed, vec![elected(3)]);
        ingest(&mut feed, (0..5000).map(|_| record(1, sent(MessageKind::Append))).collect());
        assert_eq!(feed.lines(&FeedFilter::default()).len(), 1);
        let all = FeedFilter { topics: FeedTopic::ALL.to_vec(), node: None };
        assert_eq!(feed.lines(&all).len(), NOISE_LINES_MAX + 1);
    }

    #[test]
    fn election_lists_only_the_campaign_and_its_result() {
        let lab = Lab {
            nodes: vec![NodeView { id: 1, member: 7, ..NodeView::default() }],
            ..Lab::default()
        };
        let node = |event| record(1, TraceEventKind::Node(event));
        let role = |role, leader| node(Event::Role { role, term: 2, leader });
        let voted = |committed| node(Event::Voted { term: 2, candidate: 7, committed });
        let records = vec![
            role(Role::Learner, None),
            voted(false),
            role(Role::Candidate, None),
            voted(true),
            role(Role::Leader, Some(7)),
        ];
        let mut feed = EventFeed::default();
        feed.ingest(&Frame { lab, records, ..Frame::default() });
        let texts: Vec<_> =
            feed.lines(&FeedFilter::default()).iter().map(|line| line.text.clone()).collect();
        let story = ["Node 1 campaigns in term 2.", "Node 1 is elected leader of term 2."];
        assert_eq!(texts, story);
    }

    #[test]
    fn campaign_is_attributed_to_a_timeout_only_after_it_expires() {
        let mut feed = EventFeed::default();
        let campaigns = |at| {
            let role = Event::Role { role: Role::Candidate, term: 2, leader: None };
            Record { at, node: 1, what: TraceEventKind::Node(role) }
        };
        let wait = TraceEventKind::Node(Event::ElectionTimeout { millis: 700 });
        ingest(&mut feed, vec![Record { at: 0, node: 1, what: wait }]);
        // The first campaign comes before the timeout, as if the node was told to campaign.
        ingest(&mut feed, vec![campaigns(100 * MILLISECOND), campaigns(700 * MILLISECOND)]);
        let texts: Vec<_> =
            feed.lines(&FeedFilter::default()).iter().map(|line| line.text.clone()).collect();
        assert_eq!(
            texts,
            [
                "Node 1 campaigns in term 2.",
                "Node 1 times out after 700 ms and campaigns in term 2."
            ]
        );
    }

    #[test]
    fn node_filter_includes_faults_that_affect_the_node() {
        let mut feed = EventFeed::default();
        let partition = Action::Partition(vec![vec![1], vec![2, 3]]);
        let actions = [Action::Crash(1), Action::Cut(1, 3), partition, Action::DropMessage(1)];
        ingest(&mut feed, vec![record(1, sent(MessageKind::Append))]);
        ingest(&mut feed, actions.map(|action| record(0, TraceEventKind::Acted(action))).into());
        let count =
            |node| feed.lines(&FeedFilter { node: Some(node), ..FeedFilter::default() }).len();
        assert_eq!([1, 2, 3].map(count), [4, 2, 2]);
    }

    #[test]
    fn election_lines_do_not_evict_fault_lines() {
        let mut feed = EventFeed::default();
        ingest(&mut feed, vec![record(0, TraceEventKind::Acted(Action::Crash(1)))]);
        ingest(&mut feed, (0..2 * NOTABLE_LINES_MAX).map(|_| elected(2)).collect());
        assert_eq!(feed.lines(&FeedFilter::default())[0].topic, FeedTopic::Fault);
    }

    #[test]
    fn lines_can_be_filtered_by_node() {
        let mut feed = EventFeed::default();
        ingest(&mut feed, vec![elected(1), elected(2)]);
        let only = FeedFilter { node: Some(2), ..FeedFilter::default() };
        assert_eq!(feed.lines(&only).len(), 1);
    }
}
