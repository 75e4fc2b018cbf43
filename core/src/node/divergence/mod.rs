//! Members compare what they have applied, and one that may have the wrong data serves no clients.
//!
//! Every request and answer between members carries the sender's [`Past`], a short form of its
//! [lineage](crate::lineage). The receiver compares it with its own before Raft sees the message.
//! So the comparison needs no messages of its own while the members agree.
//!
//! When two members differ:
//!
//! 1. No entries, votes, snapshots or read indexes pass between them, so neither changes the
//!    other's files.
//! 2. Each asks all other members (`resolver.rs`), and refuses clients until a majority of the
//!    voters agrees with it (`ledger.rs`). Meanwhile it still runs Raft with the members that do
//!    not differ, because one that lags must catch up before it can take a side. It sends them no
//!    snapshot, with which it would decide alone, and takes none, which would replace its files.
//! 3. Nothing is repaired, because the minority may have the only good data. An operator decides,
//!    and creates the file [`REPLACE_FILE`] for the member that should take the cluster's state.
//! 4. A member that the table lacks is forgotten once it is outvoted and has stopped calling.

mod entries;
mod hash_checkpoints;
mod ledger;
mod resolver;
mod transport;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub(super) use self::entries::contradiction;
pub(super) use self::hash_checkpoints::Marks;
pub use self::ledger::{DIFFERENCES_FILES, Difference, Ledger};
pub(super) use self::resolver::Survey;
pub(super) use self::transport::ComparingTransport;
use crate::api::coraclepb::finding::Kind;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::{Finding, LogId, Past};
use crate::cluster::{MemberIdentity, Members};
use crate::error::{Code, Error};
use crate::limits::MAX_UNLISTED_PEERS;
use crate::lineage::Lineage;
use crate::lineage::compare::{Agreement, compare};
use crate::notify::Notify;
use crate::platform::Runtime;
use crate::platform::{Clock, Platform};
use crate::sync::Mutex;

/// A member that finds this file sets its data aside, and fetches the cluster's state.
pub const REPLACE_FILE: &str = "replace-data";
/// The error text of a member that refuses clients. Its status has the same text.
pub const REFUSAL: &str = "etcdserver: this member's data differs from another member's, and no \
    majority agrees with it; use another member, and run `coracle ctl diagnose`";
/// After so many election timeouts without a message, an unlisted member has stopped calling.
const SILENT_TIMEOUTS: u32 = 5;
/// How often a request checks whether a majority has agreed meanwhile.
const VERDICT_POLL: Duration = Duration::from_millis(5);

/// What this member knows about the other members' data.
pub(super) struct Comparison {
    own: MemberIdentity,
    members: Arc<Members>,
    lineage: Arc<Lineage>,
    platform: Arc<dyn Platform>,
    clock: Clock,
    started: Duration,
    /// For how long requests wait for a majority after a difference was found.
    patience: Duration,
    /// The members that this one removes after `--force-new-cluster`.
    lost: BTreeSet<u64>,
    state: Mutex<State>,
    is_refusing: AtomicBool,
    /// Set while too many voters belong to another cluster; see `task/cluster_id_monitor.rs`.
    pub(super) is_superseded: AtomicBool,
    /// Set while another check compares the stored data, so that its result does not depend on
    /// which of the two is faster.
    pub(super) postpones_marks: AtomicBool,
    /// Notified when the ledger has changed.
    changed: Notify,
    runtime: Runtime,
}

struct State {
    ledger: Ledger,
    is_unsaved: bool,
    /// Requests wait for a majority until this time.
    waits_until: Duration,
    peers: BTreeMap<u64, Peer>,
    newness: Newness,
    /// Whether a snapshot was refused since this member began to refuse clients.
    has_refused_snapshot: bool,
}

/// What another member has last sent.
#[derive(Clone, Default)]
struct Peer {
    /// `None` if it has answered without its past, as older releases do.
    applied: Option<u64>,
    origin: u64,
    digest_start: Option<u64>,
    agreement: Agreement,
    heard_at: Duration,
}

/// Whether this member's empty directory may be one that was wiped.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Newness {
    /// It has started without data, and has not accepted a leader yet.
    New,
    /// Another member, which has applied this entry, knows that this one has had data.
    Wiped(LogId),
    HasData,
}

/// What this member does with a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Accept,
    /// The two members differ.
    Differs,
    /// The message lacks terms that this member needs. Its answer tells the sender which.
    Incomplete,
    /// This member has lost its data.
    Wiped,
}

/// This member's part in the comparison, for the operator.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Standing {
    pub is_refusing: bool,
    pub differences: Vec<Difference>,
}

/// The inputs of [`Comparison::new`].
pub(super) struct ComparisonHost {
    pub own: MemberIdentity,
    pub members: Arc<Members>,
    pub lineage: Arc<Lineage>,
    pub platform: Arc<dyn Platform>,
    pub election_timeout: Duration,
    /// With `--force-new-cluster`: the other members in the table.
    pub lost: Option<BTreeSet<u64>>,
    pub newness: Newness,
    pub runtime: Runtime,
}

/// Whether `request` also passes between members that differ, because it changes nothing.
pub(super) fn only_asks(request: &Request) -> bool {
    use Request::*;
    matches!(request, Ping(_) | Members(_) | HashKv(_) | Report(_) | FetchValues(_))
}

/// The error for the clients of a member that refuses them. With this code, they try another one.
pub(super) fn refusal() -> Error {
    Error::Other(Code::Unavailable, REFUSAL.to_owned())
}

impl Comparison {
    pub(super) fn new(host: ComparisonHost) -> Comparison {
        let ComparisonHost {
            own,
            members,
            lineage,
            platform,
            election_timeout,
            lost,
            newness,
            runtime,
        } = host;
        let mut ledger = Ledger::load(&*platform.disk(), own.member_id);
        // With `--force-new-cluster`, the operator has chosen this member's data.
        let is_unsaved = lost.is_some() && !std::mem::take(&mut ledger.differences).is_empty();
        let lost = lost.unwrap_or_default();
        let is_refusing = AtomicBool::new(ledger.judge(&members.list(), &lost));
        let state = State {
            ledger,
            is_unsaved,
            waits_until: Duration::ZERO,
            peers: BTreeMap::new(),
            newness,
            has_refused_snapshot: false,
        };
        let clock = Clock::of(&platform);
        Comparison {
            runtime,
            own,
            members,
            lineage,
            started: clock.now(),
            clock,
            platform,
            patience: election_timeout,
            lost,
            state: Mutex::new(state),
            is_refusing,
            is_superseded: AtomicBool::new(false),
            postpones_marks: AtomicBool::new(false),
            changed: Notify::default(),
        }
    }

    /// Whether this member differs from a voter, and no majority agrees with it so far.
    pub(super) fn is_refusing(&self) -> bool {
        self.is_refusing.load(Ordering::Acquire)
    }

    /// Whether it [refuses](Comparison::is_refusing), and the others have had the time to answer.
    fn has_diverged(&self) -> bool {
        self.is_refusing() && self.clock.now() >= self.state.lock().waits_until
    }

    pub(super) fn has_stopped_serving(&self) -> bool {
        self.is_superseded.load(Ordering::Acquire) || self.has_diverged()
    }

    /// Fails if this member refuses clients. Just after a difference was found, it first waits for
    /// the other members' answers, so that the majority's clients notice nothing.
    pub(super) async fn admit(&self) -> Result<(), Error> {
        while self.is_refusing() && !self.has_stopped_serving() {
            self.runtime.sleep(VERDICT_POLL).await;
        }
        self.refusal().map_or(Ok(()), Err)
    }

    /// The error for all reads and writes, while this member may have the wrong data.
    pub(super) fn refusal(&self) -> Option<Error> {
        self.has_stopped_serving().then(refusal)
    }

    pub(super) fn standing(&self) -> Standing {
        let is_refusing = self.has_diverged();
        Standing { is_refusing, differences: self.state.lock().ledger.differences.clone() }
    }

    /// This member's past, for `member`.
    pub(super) fn past_for(&self, member: u64) -> Box<Past> {
        let state = self.state.lock();
        // A member without a past needs no terms, and one that was never heard needs all.
        let theirs = state.peers.get(&member).map_or(0, |peer| peer.applied.unwrap_or(u64::MAX));
        let difference = state.ledger.of(member);
        let finding = difference.map(|difference| difference.finding);
        let has_majority = difference.is_some_and(|difference| difference.is_outvoted);
        let copy = state.ledger.copy;
        drop(state);
        let sender = finding.and_then(|_| self.members.get(self.own.member_id)).map(Box::new);
        let receiver_has_run = self.members.has_run(member);
        let cluster_id = self.own.cluster_id;
        let past = self.lineage.state().past_for(theirs);
        Box::new(Past { cluster_id, copy, receiver_has_run, finding, sender, has_majority, ..past })
    }

    /// Compares this member with the `past` in a message from `member`.
    pub(super) fn examine(&self, member: u64, past: Option<&Past>) -> Verdict {
        let Some(past) = past.filter(|past| past.cluster_id == self.own.cluster_id) else {
            return self.verdict_about(member);
        };
        let lineage = self.lineage.state();
        let compared = compare(&lineage, past);
        let applied = lineage.applied;
        drop(lineage);

        let mut state = self.state.lock();
        if state.newness == Newness::New && applied == 0 && past.receiver_has_run {
            let term = past.terms.last().map_or(0, |last| last.term);
            state.newness = Newness::Wiped(LogId { term, index: past.applied, node_id: 0 });
            self.changed.notify();
        }
        let peer = Peer {
            applied: Some(past.applied),
            origin: past.origin,
            digest_start: past.digest.map(|digest| digest.start),
            agreement: compared.clone().unwrap_or_default(),
            heard_at: self.clock.now(),
        };
        if !self.note_peer(&mut state, member, peer) {
            return Verdict::Incomplete;
        }
        if compared.is_err() || past.finding.is_some() || !state.ledger.differences.is_empty() {
            if state.ledger.has_rival_majority(member, past) {
                state.peers.values_mut().for_each(|peer| peer.agreement = Agreement::default());
            }
            let now = self.platform.unix_millis();
            self.change(&mut state, |ledger| ledger.hear(member, past, &compared, now));
        }
        let begins_later = past.terms.first().is_some_and(|first| first.index > applied);
        let verdict = state.verdict_about(member);
        if verdict == Verdict::Accept && compared.is_err() {
            assert!(self.members.is_removed(member), "nothing passes between differing members");
        }
        match verdict {
            Verdict::Accept if applied > 0 && begins_later && past.omits_earlier_terms => {
                Verdict::Incomplete
            }
            verdict => verdict,
        }
    }

    /// The verdict by what is known already.
    pub(super) fn verdict_about(&self, member: u64) -> Verdict {
        self.state.lock().verdict_about(member)
    }

    /// Whether `member` gets no entries from this one, and so counts for no quorum.
    pub(super) fn differs_from(&self, member: u64) -> bool {
        self.verdict_about(member) == Verdict::Differs
    }

    /// Records that `member` has answered without its past.
    fn note_older_release(&self, member: u64) {
        self.note_peer(&mut self.state.lock(), member, Peer::default());
    }

    /// Returns false if there is no room for a member that the table lacks.
    fn note_peer(&self, state: &mut State, member: u64, peer: Peer) -> bool {
        if !state.peers.contains_key(&member) && self.members.get(member).is_none() {
            state.peers.retain(|id, _| !self.members.is_removed(*id));
            let unlisted = state.peers.keys().filter(|id| self.members.get(**id).is_none());
            if unlisted.count() >= MAX_UNLISTED_PEERS {
                return false;
            }
        }
        state.peers.insert(member, peer);
        true
    }

    /// Records that the leader `member` has another entry at `index`, which is committed here.
    pub(super) fn note_contradiction(&self, member: u64, past: Option<&Past>, index: u64) {
        let past = past.cloned().unwrap_or_default();
        let finding = Finding::new(Kind::Entries, index);
        let now = self.platform.unix_millis();
        self.change(&mut self.state.lock(), |ledger| ledger.add(member, &past, finding, now));
    }

    /// Called before this member accepts the message of a leader with this `past`. It may publish
    /// its name from then on.
    pub(super) fn note_leader(&self, past: Option<&Past>) {
        let mut state = self.state.lock();
        if state.newness != Newness::New {
            return;
        }
        state.newness = Newness::HasData;
        drop(state);
        // Older releases may have lost the origin of the first command, which this member is about
        // to apply. The cluster then has another one.
        let mut lineage = self.lineage.state();
        if lineage.record.origin == 0 {
            lineage.record.origin = past.map_or(0, |past| past.origin);
        }
    }

    /// Whether this member may replace its state by a snapshot.
    ///
    /// Its sender need not differ: the evidence against a member ends when that one is repaired.
    pub(super) fn takes_snapshots(&self) -> bool {
        if !self.is_refusing() {
            return true;
        }
        if self.has_stopped_serving()
            && !std::mem::replace(&mut self.state.lock().has_refused_snapshot, true)
        {
            crate::log!(
                warn,
                remedy = "if the other members have the right data, run `coracle utl replace-data`",
                "this member takes no snapshot from the leader, because its data may differ"
            );
        }
        false
    }

    /// Decides again with the current member table, and forgets unlisted members that are gone.
    fn review(&self) {
        let mut state = self.state.lock();
        self.change(&mut state, |_| ());
        // With fewer voters, the same members could become a majority.
        if self.is_refusing() {
            return;
        }
        let is_gone = |id: &u64| {
            let heard_at = state.peers.get(id).map_or(self.started, |peer| peer.heard_at);
            self.members.get(*id).is_none()
                && self.clock.since(heard_at) >= self.patience * SILENT_TIMEOUTS
        };
        let differing = state.ledger.differences.iter().map(|it| it.member.id);
        let gone: Vec<u64> = differing.filter(is_gone).collect();
        state.peers.retain(|id, _| !gone.contains(id));
        self.change(&mut state, |it| it.differences.retain(|it| !gone.contains(&it.member.id)));
    }

    /// Changes the ledger, and decides again whether this member refuses clients.
    fn change(&self, state: &mut State, change: impl FnOnce(&mut Ledger)) {
        let before = state.ledger.clone();
        change(&mut state.ledger);
        state.ledger.differences.retain(|it| !self.members.is_removed(it.member.id));
        for (member, peer) in &state.peers {
            state.ledger.note_agreement(*member, &peer.agreement);
        }
        let must_refuse = state.ledger.judge(&self.members.list(), &self.lost);
        assert!(!must_refuse || !state.ledger.differences.is_empty(), "a refusal has evidence");
        assert_eq!(state.ledger.copy, before.copy, "only a repair gives a member other data");
        if must_refuse && !self.is_refusing() {
            state.waits_until = self.clock.now() + self.patience;
            state.has_refused_snapshot = false;
        }
        self.is_refusing.store(must_refuse, Ordering::Release);
        if state.ledger != before {
            state.is_unsaved = true;
            self.changed.notify();
        }
    }
}

impl State {
    fn verdict_about(&self, member: u64) -> Verdict {
        match self.newness {
            Newness::Wiped(_) => Verdict::Wiped,
            _ if self.ledger.of(member).is_some() => Verdict::Differs,
            _ => Verdict::Accept,
        }
    }
}
