//! Searches for quiz cases by running a real cluster under faults. It pauses the cluster when a
//! suitable message arrives, and records what the receiver does.
//!
//! The search skips situations in which Coracle has rules beyond the Raft paper's. It never
//! compares the node's decision with the paper's; the tests do that.

use coracle_core::platform::SplitMix64;
use coracle_core::trace::{Event, Note, Role, VoteRejection};
use coracle_lab::protocol::queries::diagram::Exchange;
use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{
    AppendResult, Flight, Lab, LogId, MILLISECOND, MessageKind, Nanos, Network, NodeNumber,
    NodeView, PacketId, RaftMessage, Settings, StorageKind, TraceEventKind, Tuning,
};

use super::faults::{FaultInjector, SETTLE_TIME};
use super::{Decision, Entry, Message, NODES, Question, QuizCase, QuizRound, Rule, Situation};
use crate::play::Laboratory;
use crate::play::local::LocalLab;

/// Every message takes at least `delay_us`, so polling at that interval misses no arrival.
const NETWORK: Network =
    Network { delay_us: 20_000, jitter_us: 40_000, loss_ppm: 0, duplicate_ppm: 0 };
/// The network settings for commit questions, which keep every round trip shorter than the
/// heartbeat interval. After that interval, a leader may resend its entries and ignore the first
/// response, which the paper's leader would count.
const NETWORK_FOR_COMMITS: Network = Network { jitter_us: 20_000, ..NETWORK };
const POLL_INTERVAL: Nanos = NETWORK.delay_us as Nanos * 1_000 - 1;
/// The time that a node takes to respond. No other message may arrive within this time before or
/// after the chosen one.
const QUIET_PERIOD: Nanos = 3 * MILLISECOND;
/// The length of one run. The search then starts a new cluster, which keeps terms and indexes
/// small.
const RUN_TIME: Nanos = 20_000 * MILLISECOND;
/// All runs start with similar situations, so the search skips a random initial period of up to
/// this length.
const WARM_UP_MAX: Nanos = 5_000 * MILLISECOND;
/// The maximum number of runs, as a safeguard against a search that cannot succeed. Most rules
/// occur in the first run.
const RUNS_MAX: usize = 100;

/// Finds a case for the round, deterministically. The future never yields, and can block for
/// seconds.
///
/// # Errors
/// Returns an error message if the laboratory fails.
pub async fn find(round: QuizRound) -> Result<QuizCase, String> {
    let target_rule = round.rule();
    let mut random = SplitMix64(SplitMix64(round.seed).next_u64() ^ round.number);
    for _ in 0..RUNS_MAX {
        let earliest = SETTLE_TIME + random.next_u64() % WARM_UP_MAX;
        let search = CaseSearch::new(round.question, random.next_u64());
        if let Some(case) = search.run(target_rule, earliest).await? {
            return Ok(case);
        }
    }
    Err("no suitable message was sent".to_owned())
}

/// A message in flight.
struct PendingMessage {
    flight: Flight,
    term: u64,
    message: Message,
}

struct CaseSearch {
    local: LocalLab,
    faults: FaultInjector,
    lab: Lab,
    in_flight: Vec<PendingMessage>,
    /// The arrival time and receiver of every recent message.
    arrivals: Vec<(Nanos, NodeNumber)>,
}

impl CaseSearch {
    fn new(question: Question, seed: u64) -> CaseSearch {
        let local = LocalLab::new(Settings {
            seed,
            nodes: NODES,
            network: if question == Question::Commit { NETWORK_FOR_COMMITS } else { NETWORK },
            storage: StorageKind::Memory,
            tuning: Tuning { pre_vote: false, ..Tuning::default() },
            ..Settings::default()
        });
        let faults = FaultInjector::new(question, seed);
        CaseSearch {
            local,
            faults,
            lab: Lab::default(),
            in_flight: Vec::new(),
            arrivals: Vec::new(),
        }
    }

    async fn run(mut self, target_rule: Rule, earliest: Nanos) -> Result<Option<QuizCase>, String> {
        self.advance(SETTLE_TIME).await?;
        while self.lab.time < RUN_TIME {
            self.faults.inject_scheduled(&self.local, &self.lab).await?;
            let end = self.lab.time + POLL_INTERVAL;
            let Some(pending) = self.in_flight.pop_if(|it| it.flight.arrives <= end) else {
                self.advance(end - 1).await?;
                continue;
            };
            let PendingMessage { flight, term, message } = pending;
            self.advance(flight.arrives - 1).await?;
            let node = self.node(flight.to).clone();
            let situation = Situation { node, from: flight.from, term, message };
            if situation.rule() == target_rule
                && flight.arrives > earliest
                && is_suitable(&situation)
                && let Some(case) = self.deliver(&flight, situation).await?
            {
                return Ok(Some(case));
            }
        }
        Ok(None)
    }

    fn node(&self, number: NodeNumber) -> &NodeView {
        &self.lab.nodes[usize::from(number - 1)]
    }

    /// Advances time. Leaves `in_flight` sorted so that its last element arrives first.
    async fn advance(&mut self, time: Nanos) -> Result<(), String> {
        self.local.run_to(time)?;
        let frame = self.local.frame();
        self.lab = frame.lab;
        let delivered =
            frame.records.iter().filter(|it| matches!(it.what, TraceEventKind::Delivered { .. }));
        self.arrivals.extend(delivered.map(|record| (record.at, record.node)));
        self.arrivals.retain(|(at, _)| at + 2 * QUIET_PERIOD >= time);
        for flight in frame.sent.into_iter().filter(|it| !it.lost && it.arrives > time) {
            if let Some(mut pending) = self.decode_message(flight).await {
                self.faults.maybe_delay(&self.local, &mut pending.flight).await;
                self.in_flight.push(pending);
            }
        }
        self.in_flight.retain(|it| it.flight.arrives > time);
        self.in_flight.sort_by_key(|it| std::cmp::Reverse(it.flight.arrives));
        Ok(())
    }

    async fn exchange(&self, id: PacketId) -> Option<Exchange> {
        match self.local.query(Query::Exchange(id)).await {
            Ok(QueryResult::Exchange(exchange)) => Some(*exchange),
            _ => None,
        }
    }

    /// Decodes a message that was just sent. Returns `None` if no quiz question can be about it.
    async fn decode_message(&self, flight: Flight) -> Option<PendingMessage> {
        let is_success = flight.raft? == RaftMessage::AppendResponse(AppendResult::Success);
        let request =
            if is_success { self.exchange(flight.id).await?.request.raft } else { flight.raft };
        let entry = |LogId { index, term }| Entry { index, term };
        let (term, previous, last) = match request? {
            RaftMessage::RequestVote { term, last } if flight.message.kind == MessageKind::Vote => {
                let message = Message::RequestVote { last: entry(last?) };
                return Some(PendingMessage { flight, term, message });
            }
            RaftMessage::AppendEntries { term, previous: Some(previous), entries, .. } => {
                (term, entry(previous), previous.index + entries)
            }
            _ => return None,
        };
        if is_success {
            return Some(PendingMessage { flight, term, message: Message::Stored { index: last } });
        }
        // A leader's entries do not change during its term.
        let leader = Some(self.node(flight.from)).filter(|node| node.term == term)?;
        let own = |index| Some(Entry { index, term: leader.log.term(index)? });
        let entries = (previous.index + 1..=last).map(own).collect::<Option<_>>()?;
        Some(PendingMessage { flight, term, message: Message::AppendEntries { previous, entries } })
    }

    /// Delivers the message. Returns `None` unless it was the sole cause of the node's decision.
    async fn deliver(
        &mut self,
        flight: &Flight,
        situation: Situation,
    ) -> Result<Option<QuizCase>, String> {
        self.advance(flight.arrives + QUIET_PERIOD).await?;
        let arrivals = self.arrivals.iter().filter(|(_, node)| *node == flight.to);
        let is_alone = arrivals.map(|(at, _)| *at).eq([flight.arrives]);
        let after = self.node(flight.to).clone();
        let has_timed_out = after.term > situation.term.max(situation.node.term);
        let exchange = self.exchange(flight.id).await.filter(|_| is_alone && !has_timed_out);
        let Some(Exchange { request, answer: Some(answer), refusal, .. }) = exchange else {
            return Ok(None);
        };
        let refusal = refusal.and_then(|record| match record.what {
            TraceEventKind::Node(Event::Note(Note::VoteRefused { why, .. })) => Some(why),
            _ => None,
        });
        let decision = match answer.raft {
            _ if refusal.as_ref().is_some_and(is_coracle_specific) => return Ok(None),
            _ if flight.id != request.id => Decision::Commit(after.commit),
            Some(RaftMessage::AppendResponse(AppendResult::PartialSuccess)) => return Ok(None),
            Some(
                RaftMessage::VoteResponse { is_granted: true }
                | RaftMessage::AppendResponse(AppendResult::Success),
            ) => Decision::Yes,
            Some(RaftMessage::VoteResponse { .. } | RaftMessage::AppendResponse(_)) => Decision::No,
            _ => return Ok(None),
        };
        let run = self.local.link(Some(flight.arrives - 1))?;
        Ok(Some(QuizCase { situation, decision, refusal, after, run }))
    }
}

fn is_coracle_specific(refusal: &VoteRejection) -> bool {
    use VoteRejection::{HasVoted, OlderLog, OlderTerm};
    !matches!(refusal, HasVoted { .. } | OlderLog { .. } | OlderTerm { .. })
}

/// Whether the web UI can show all relevant entries, and the node's state can be described by the
/// Raft paper's variables.
fn is_suitable(situation: &Situation) -> bool {
    let Situation { node, term, message, .. } = situation;
    let fits = situation.visible_indexes().contains(situation.relevant_indexes().start());
    let is_synced = node.log.durable == node.log.next_index();
    let is_plain = match message {
        // Coracle and the paper check the term and the log in different orders, so skip requests
        // that could be rejected for either reason.
        Message::RequestVote { last } if *term <= node.term && *last < situation.last_entry() => {
            false
        }
        // A Coracle node that learns of a term other than by voting grants no vote in that term,
        // unlike in the paper, so skip that case.
        Message::RequestVote { .. } if *term == node.term => {
            node.leader.is_none() && node.voted_for.is_some()
        }
        Message::RequestVote { .. } | Message::AppendEntries { .. } => true,
        Message::Stored { index } => {
            let leads = node.role == Role::Leader && node.term == *term;
            let sender = node.followers.iter().find(|it| it.node == situation.from);
            let is_news = sender.is_some_and(|it| it.matched < *index) && node.commit < *index;
            leads && is_news && node.followers.len() + 1 == usize::from(NODES)
        }
    };
    fits && is_synced && is_plain
}
