//! Runs a real cluster under faults, stops it as a suitable message arrives, and notes what the
//! receiver does.
//!
//! It omits the situations in which Coracle has rules beyond the paper. It never compares the
//! node's decision with the paper's, so the tests can do that.

use coracle_core::platform::SplitMix64;
use coracle_core::trace::{Event, Note, Role, VoteRefusal};
use coracle_lab::looks::diagram::Exchange;
use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{
    AppendResult, Flight, Lab, LogId, MILLISECOND, MessageKind, Nanos, Network, NodeNumber,
    NodeView, PacketId, RaftMessage, Settings, StorageKind, Tuning, What,
};

use super::faults::{FORMED, Faults};
use super::{Case, Decision, Entry, Message, NODES, Question, Round, Rule, Situation};
use crate::play::Laboratory;
use crate::play::local::Local;

/// No message is faster than the delay, so a stride of that length misses no arrival.
const NETWORK: Network =
    Network { delay_us: 20_000, jitter_us: 40_000, loss_ppm: 0, duplicate_ppm: 0 };
/// Every round trip is shorter than a heartbeat interval. After that time, a leader may send its
/// entries again and ignore the first answer, which the paper's leader would count.
const NETWORK_FOR_COMMITS: Network = Network { jitter_us: 20_000, ..NETWORK };
const STRIDE: Nanos = NETWORK.delay_us as Nanos * 1_000 - 1;
/// The time in which a node answers. No other message may arrive this long before or after.
const QUIET: Nanos = 3 * MILLISECOND;
/// Then a new cluster begins, which keeps terms and indexes small.
const RUN_TIME: Nanos = 20_000 * MILLISECOND;
/// The first situations of all runs are alike, so a random part of this time is skipped.
const SKIPPED_MAX: Nanos = 5_000 * MILLISECOND;
/// It only ends a search that cannot succeed. Most rules occur in the first run.
const RUNS_MAX: usize = 100;

/// The same round gives the same case. The future never waits, and can take seconds.
///
/// # Errors
/// Returns a sentence if the laboratory fails.
pub async fn find(round: Round) -> Result<Case, String> {
    let wanted = round.rule();
    let mut random = SplitMix64(SplitMix64(round.seed).next_u64() ^ round.number);
    for _ in 0..RUNS_MAX {
        let earliest = FORMED + random.next_u64() % SKIPPED_MAX;
        let search = Search::new(round.question, random.next_u64());
        if let Some(case) = search.run(wanted, earliest).await? {
            return Ok(case);
        }
    }
    Err("no suitable message was sent".to_owned())
}

/// A message that is on its way.
struct Coming {
    flight: Flight,
    term: u64,
    message: Message,
}

struct Search {
    local: Local,
    faults: Faults,
    lab: Lab,
    coming: Vec<Coming>,
    /// The recent arrivals of all messages, each with its receiver.
    arrivals: Vec<(Nanos, NodeNumber)>,
}

impl Search {
    fn new(question: Question, seed: u64) -> Search {
        let local = Local::new(Settings {
            seed,
            nodes: NODES,
            network: if question == Question::Commit { NETWORK_FOR_COMMITS } else { NETWORK },
            storage: StorageKind::Memory,
            tuning: Tuning { pre_vote: false, ..Tuning::default() },
            ..Settings::default()
        });
        let faults = Faults::new(question, seed);
        Search { local, faults, lab: Lab::default(), coming: Vec::new(), arrivals: Vec::new() }
    }

    async fn run(mut self, wanted: Rule, earliest: Nanos) -> Result<Option<Case>, String> {
        self.advance(FORMED).await?;
        while self.lab.time < RUN_TIME {
            self.faults.cause(&self.local, &self.lab).await?;
            let end = self.lab.time + STRIDE;
            let Some(coming) = self.coming.pop_if(|it| it.flight.arrives <= end) else {
                self.advance(end - 1).await?;
                continue;
            };
            let Coming { flight, term, message } = coming;
            self.advance(flight.arrives - 1).await?;
            let node = self.node(flight.to).clone();
            let situation = Situation { node, from: flight.from, term, message };
            if situation.rule() == wanted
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

    /// Advances time. Afterwards, the last one of the coming messages arrives first.
    async fn advance(&mut self, time: Nanos) -> Result<(), String> {
        self.local.run_to(time)?;
        let frame = self.local.frame();
        self.lab = frame.lab;
        let delivered = frame.records.iter().filter(|it| matches!(it.what, What::Delivered { .. }));
        self.arrivals.extend(delivered.map(|record| (record.at, record.node)));
        self.arrivals.retain(|(at, _)| at + 2 * QUIET >= time);
        for flight in frame.sent.into_iter().filter(|it| !it.lost && it.arrives > time) {
            if let Some(mut coming) = self.read(flight).await {
                self.faults.delay(&self.local, &mut coming.flight).await;
                self.coming.push(coming);
            }
        }
        self.coming.retain(|it| it.flight.arrives > time);
        self.coming.sort_by_key(|it| std::cmp::Reverse(it.flight.arrives));
        Ok(())
    }

    async fn exchange(&self, id: PacketId) -> Option<Exchange> {
        match self.local.look(Look::Exchange(id)).await {
            Ok(Seen::Exchange(exchange)) => Some(*exchange),
            _ => None,
        }
    }

    /// The fields of a message that was just sent, if a question can be about it.
    async fn read(&self, flight: Flight) -> Option<Coming> {
        let is_success = flight.raft? == RaftMessage::AppendResponse(AppendResult::Success);
        let request =
            if is_success { self.exchange(flight.id).await?.request.raft } else { flight.raft };
        let entry = |LogId { index, term }| Entry { index, term };
        let (term, previous, last) = match request? {
            RaftMessage::RequestVote { term, last } if flight.message.kind == MessageKind::Vote => {
                let message = Message::RequestVote { last: entry(last?) };
                return Some(Coming { flight, term, message });
            }
            RaftMessage::AppendEntries { term, previous: Some(previous), entries, .. } => {
                (term, entry(previous), previous.index + entries)
            }
            _ => return None,
        };
        if is_success {
            return Some(Coming { flight, term, message: Message::Stored { index: last } });
        }
        // A leader's entries do not change during its term.
        let leader = Some(self.node(flight.from)).filter(|node| node.term == term)?;
        let own = |index| Some(Entry { index, term: leader.log.term(index)? });
        let entries = (previous.index + 1..=last).map(own).collect::<Option<_>>()?;
        Some(Coming { flight, term, message: Message::AppendEntries { previous, entries } })
    }

    /// Lets the message arrive. Returns `None` unless it alone has caused the node's decision.
    async fn deliver(
        &mut self,
        flight: &Flight,
        situation: Situation,
    ) -> Result<Option<Case>, String> {
        self.advance(flight.arrives + QUIET).await?;
        let arrivals = self.arrivals.iter().filter(|(_, node)| *node == flight.to);
        let is_alone = arrivals.map(|(at, _)| *at).eq([flight.arrives]);
        let after = self.node(flight.to).clone();
        let has_timed_out = after.term > situation.term.max(situation.node.term);
        let exchange = self.exchange(flight.id).await.filter(|_| is_alone && !has_timed_out);
        let Some(Exchange { request, answer: Some(answer), refusal, .. }) = exchange else {
            return Ok(None);
        };
        let refusal = refusal.and_then(|record| match record.what {
            What::Node(Event::Note(Note::VoteRefused { why, .. })) => Some(why),
            _ => None,
        });
        let decision = match answer.raft {
            _ if refusal.as_ref().is_some_and(is_beyond_the_paper) => return Ok(None),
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
        Ok(Some(Case { situation, decision, refusal, after, run }))
    }
}

fn is_beyond_the_paper(refusal: &VoteRefusal) -> bool {
    use VoteRefusal::{HasVoted, OlderLog, OlderTerm};
    !matches!(refusal, HasVoted { .. } | OlderLog { .. } | OlderTerm { .. })
}

/// Whether the page can show all that matters, and the node's variables are those of the paper.
fn is_suitable(situation: &Situation) -> bool {
    let Situation { node, term, message, .. } = situation;
    let fits = situation.columns().contains(situation.needed().start());
    let is_synced = node.log.durable == node.log.next();
    let is_plain = match message {
        // The node and the paper check in different orders, so only one reason may apply.
        Message::RequestVote { last } if *term <= node.term && *last < situation.last() => false,
        // A node that learns of a term in another way than by voting gives no vote in it.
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
