//! Repairs the files of a member that cannot start.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;

use super::continuity::{Continuity, Offer, OwnPast, is_confirmed};
use super::peers::{Answer, Peers, Refusal};
use super::{MemberFile, StartError, values};
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{FetchState, FetchedState, LogId, Past, PeerRequest, PeerResponse};
use crate::backend::{Backend, Restorer};
use crate::cluster::MemberIdentity;
use crate::error::{Damage, Error, Explanation, Fatal};
use crate::journal::{self, Action};
use crate::limits::REPAIR_TIMEOUTS;
use crate::lineage::LineageState;
use crate::node::config::NodeConfig;
use crate::node::divergence::{Ledger, REPLACE_FILE};
use crate::node::failure::peer_status::status;
use crate::platform::{Clock, Disk, PeerTarget, Platform, Worker};
use crate::raft::PeerError;
use crate::raft::runtime;
use crate::raft::storage::log::{IntactLog, StoppedLog};
use crate::raft::types::AsyncRuntime;
use crate::set_aside::SetAside;
use crate::trace::{Event, Note};

/// The reason for a start to fail if the member has no usable data, although no file is damaged.
#[derive(Debug)]
pub struct MissingState {
    member: MemberFile,
    cause: Cause,
}

/// Why a member needs another member's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    Damage(Damage),
    /// Its directory is empty, but it has run before.
    Wiped,
    /// The operator has created [`REPLACE_FILE`].
    Requested,
}

impl MissingState {
    pub(in crate::node) fn wiped(member: MemberFile) -> StartError {
        StartError::MissingState(Box::new(MissingState { member, cause: Cause::Wiped }))
    }

    pub(in crate::node) fn requested(member: MemberFile) -> StartError {
        StartError::MissingState(Box::new(MissingState { member, cause: Cause::Requested }))
    }

    fn explanation(&self) -> Explanation {
        let id = self.member.owner.member_id;
        match self.cause {
            Cause::Requested => Explanation::new(
                format!(
                    "the file {REPLACE_FILE} asks for the cluster's data in place of this member's"
                ),
                "That needs a majority of the other members; start this one again when they work, \
                 or delete the file",
            ),
            Cause::Wiped | Cause::Damage(_) => Explanation::new(
                format!("member {id:x} has run before, and its data is missing"),
                "Is a disk not mounted? With --self-healing, it fetches the data while a majority \
                 of the other members works. Otherwise remove the member from the cluster, and add \
                 it again",
            ),
        }
    }
}

impl fmt::Display for MissingState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.explanation().fmt(f)
    }
}

/// The repair after a failed [`Node::start`](crate::node::Node::start). The host passes the
/// requests of peers to [`Repair::answer`] while [`Repair::run`] runs, and serves no clients.
///
/// # Why a lost log is safe to replace
///
/// The member has forgotten which entries it acknowledged and how it voted. So the peer first
/// commits a new entry, the *barrier*, which only a majority without this member can do now. Let
/// its term be *t*. The member takes a state that contains the barrier, and gives no vote in *t*.
///
/// - No leader of a later term existed when this member stopped: one of its other voters would have
///   refused the barrier. So each acknowledged entry that can ever be committed precedes the
///   barrier.
/// - A candidate of a later term that got this member's vote lacks the barrier. The majority that
///   has the barrier refuses it, so the forgotten vote cannot make a leader.
pub struct Repair {
    config: NodeConfig,
    member: MemberFile,
    peers: Peers,
    clock: Clock,
    disk: Arc<dyn Disk>,
    worker: Arc<dyn Worker>,
    cause: Cause,
    cause_text: String,
    /// Open if only values are damaged. Other members may need the intact ones.
    backend: Option<Arc<Backend>>,
    /// What the database has applied, if it can be read.
    applied: Option<LineageState>,
    /// The ledger with which the member continues, if it gives its data up.
    new_ledger: Option<Ledger>,
}

/// A peer's state in an unfinished database.
struct Fetched {
    state: Restorer,
    applied: LogId,
    continuity: Continuity,
    set: SetAside,
}

impl Repair {
    /// `None` if the member cannot repair what `error` reports.
    pub fn after<R: AsyncRuntime>(
        error: &StartError,
        config: NodeConfig,
        platform: Arc<dyn Platform>,
    ) -> Option<Repair> {
        let disk = platform.disk();
        let (member, mut cause) = match error {
            StartError::MissingState(missing) => (missing.member.clone(), missing.cause),
            _ => (MemberFile::load(&*disk)?, Cause::Damage(error.damage()?)),
        };
        if disk.open(REPLACE_FILE, false).is_ok() {
            cause = Cause::Requested;
        }
        let member = with_differing_peers(member, cause, &*disk)?;
        let is_allowed = config.self_healing || cause == Cause::Requested;
        if !is_allowed || config.force_new_cluster || !journal::allow_repair(&*platform) {
            return None;
        }
        let cause_text = match error {
            _ if cause == Cause::Requested => "the operator has asked for it".to_owned(),
            StartError::MissingState(missing) => missing.explanation().cause,
            StartError::Storage(fatal) => fatal.without_advice(),
            other => other.to_string(),
        };
        let text = format!("asks the other members for a copy because {cause_text}");
        crate::log!(warn, "self-healing: {text}");
        platform.trace().emit(|| Event::Note(Note::SelfHealing { text }));

        let is_readable = matches!(cause, Cause::Damage(Damage::Values | Damage::Log));
        let open = || Backend::open_beside_older(disk.clone(), config.backend_options()).ok();
        let mut backend = is_readable.then(open).flatten().map(Arc::new);
        let applied = backend.as_ref().and_then(|backend| LineageState::load(backend).ok());
        if let Some(unneeded) = backend.take_if(|_| cause == Cause::Damage(Damage::Log)) {
            unneeded.abandon();
        }
        let gives_up = !matches!(cause, Cause::Damage(_));
        let new_ledger = gives_up.then(|| Ledger::new(member.owner.member_id, platform.random()));
        let mut repair = Repair {
            peers: member.peers(&config, &platform, runtime::<R>()),
            clock: Clock::of(&platform),
            worker: platform.worker("backend"),
            config,
            member,
            disk,
            cause,
            cause_text,
            backend,
            applied,
            new_ledger,
        };
        repair.peers.past = Some(Box::new(repair.told_past()));
        Some(repair)
    }

    /// What the member can read of its past. Nothing counts if it gives its data up.
    fn own_past(&self, log: Option<IntactLog>) -> OwnPast {
        match self.cause {
            Cause::Wiped | Cause::Requested => OwnPast::default(),
            Cause::Damage(_) => OwnPast {
                applied: self.applied.clone(),
                committed: log.and_then(|log| log.committed),
                noted: LineageState::of_record(self.member.lineage.clone()),
            },
        }
    }

    fn told_past(&self) -> Past {
        let owner = self.member.owner;
        let stored = || Ledger::load(&*self.disk, owner.member_id);
        let copy = self.new_ledger.clone().unwrap_or_else(stored).copy;
        Past { cluster_id: owner.cluster_id, copy, ..self.own_past(None).told() }
    }

    fn log(&self) -> StoppedLog {
        self.member.log(&self.config, self.disk.clone())
    }

    pub fn identity(&self) -> MemberIdentity {
        MemberIdentity {
            member_id: self.member.owner.member_id,
            cluster_id: self.member.owner.cluster_id,
        }
    }

    pub fn protocol(&self) -> u32 {
        self.member.protocol
    }

    pub fn knows(&self, member: u64) -> bool {
        self.member.others.iter().any(|other| other.id == member)
    }

    /// Answers a request of member `from`.
    pub fn answer(&self, from: u64, request: PeerRequest) -> PeerResponse {
        let response = match (request.request, &self.backend) {
            (Some(Request::FetchValues(request)), Some(backend)) if self.knows(from) => {
                Response::FetchValues(values::serve(backend, &request, &drop))
            }
            // The sender tries these again at the next leader.
            (
                Some(
                    Request::Propose(_)
                    | Request::ReadIndex(_)
                    | Request::LeaseKeepAlive(_)
                    | Request::LeaseTimeToLive(_),
                ),
                _,
            ) => Response::Error(status(&Error::NotLeader)),
            _ => Response::Error(PeerError::Repairing.to_wire()),
        };
        PeerResponse::of(response)
    }

    /// Returns whether the member can be started again. If not, the reason is logged, and the
    /// start's error holds.
    pub async fn run(&self) -> bool {
        let repaired = self.try_peers().await;
        self.close();
        repaired
            .inspect_err(|error| crate::log!(error, %error, "the member cannot repair itself"))
            .is_ok()
    }

    async fn try_peers(&self) -> Result<(), Fatal> {
        let log = match self.cause {
            Cause::Damage(_) => self.log().intact()?,
            Cause::Wiped | Cause::Requested => None,
        };
        let own = self.own_past(log);
        let kept_log = log.filter(|_| self.cause != Cause::Damage(Damage::Log));
        let mut oldest = kept_log.map(|log| log.oldest_state);
        let silent = |peer: &PeerTarget| (peer.id, Refusal::Silent);
        let mut refusals: BTreeMap<_, _> = self.peers.targets.iter().map(silent).collect();
        let patience = self.config.election_timeout * REPAIR_TIMEOUTS;
        let mut progress_at = self.clock.now();
        while self.clock.now() < progress_at + patience
            && !refusals.values().any(|why| *why == Refusal::Peer(PeerError::Removed))
        {
            if let Some(backend) = &self.backend {
                match values::repair(backend, &self.worker, &self.peers).await {
                    Err(fatal) if fatal.damage().is_some() => {}
                    repaired => return repaired,
                }
            }
            let mut reachable = self.peers.reachable();
            while let Some(peer) = reachable.next().await {
                match self.fetch_state(&peer, &own, oldest, &mut progress_at).await? {
                    Ok(it) if oldest.is_some() && !self.log().fit(it.applied)? => oldest = None,
                    Ok(fetched) => return self.install(fetched, oldest.is_some(), peer.id),
                    Err(why) => {
                        // Only an operator ends this wait, so it is reported at once.
                        if why == Refusal::Corrupt && !refusals.values().any(|it| *it == why) {
                            let reason = format!("member {:x}: {why}", peer.id);
                            crate::log!(warn, reason, "waiting for a copy of the data");
                        }
                        refusals.insert(peer.id, why);
                    }
                }
            }
            self.peers.runtime.sleep(self.config.election_timeout / 2).await;
        }
        let refusals: Vec<_> =
            refusals.iter().map(|(id, why)| format!("member {id:x}: {why}")).collect();
        Err(Fatal::Incomplete(refusals.join("; ")))
    }

    /// Writes a peer's state into an unfinished database. The inner error is why this peer's state
    /// cannot be used.
    async fn fetch_state(
        &self,
        peer: &PeerTarget,
        own: &OwnPast,
        oldest: Option<u64>,
        progress_at: &mut Duration,
    ) -> Result<Result<Fetched, Refusal>, Fatal> {
        let transfer = self.peers.platform.random();
        let mut request = FetchState { transfer, chunk: 0, oldest, bytes: 0 };
        let mut begun = None;
        loop {
            let asked = self.clock.now();
            let answer = match self.peers.ask(peer, Request::FetchState(request)).await {
                Ok(answer) => answer,
                Err(why) => return Ok(Err(why)),
            };
            request.bytes = self.next_size(request.bytes, self.clock.since(asked));
            let Answer { response, past } = answer;
            let Response::FetchState(FetchedState { applied: Some(applied), data }) = response
            else {
                return Ok(Err(Refusal::NoState));
            };
            let mut fetched = match begun {
                Some(fetched) => fetched,
                None => {
                    let keeps_log = oldest.is_some();
                    let offer = Offer { applied, past: past.as_deref(), keeps_log };
                    match self.judge(own, peer.id, offer).await {
                        Ok(continuity) => self.begin_database(applied, continuity)?,
                        Err(why) => return Ok(Err(why)),
                    }
                }
            };
            if data.is_empty() {
                return Ok(Ok(fetched));
            }
            fetched.state.write_chunk(&data)?;
            *progress_at = self.clock.now();
            (begun, request.chunk) = (Some(fetched), request.chunk + 1);
        }
    }

    /// How much to ask for after a response to a request for `bytes`. Each takes a round trip, so
    /// they grow while they arrive well before the request would be retransmitted.
    fn next_size(&self, bytes: u64, took: Duration) -> u64 {
        let bytes = bytes.max(self.config.limits.snapshot_chunk_bytes as u64);
        let next = match took {
            took if took < self.peers.patience / 4 => bytes * 2,
            took if took < self.peers.patience / 2 => bytes,
            _ => bytes / 2,
        };
        next.min(self.config.snapshot_window_bytes())
    }

    async fn judge(
        &self,
        own: &OwnPast,
        source: u64,
        offer: Offer<'_>,
    ) -> Result<Continuity, Refusal> {
        let continuity = own.judge(offer).map_err(Refusal::OtherPast)?;
        // If the only other member has committed the barrier alone, this member is its learner.
        let is_learner = self.peers.targets.len() == 1 && !offer.keeps_log;
        let own_id = self.member.owner.member_id;
        if continuity == Continuity::Unknown && matches!(self.cause, Cause::Damage(_)) {
            crate::log!(
                warn,
                applied = own.applied.as_ref().map_or(0, |own| own.applied),
                committed = own.committed.map_or(0, |own| own.index),
                offered = offer.applied.index,
                "cannot tell whether the offered state has all of this member's writes; no later \
                 repair deletes the files that it replaces"
            );
        }
        if continuity == Continuity::Continues
            || is_learner
            || is_confirmed(&self.peers, own_id, source, offer).await
        {
            return Ok(continuity);
        }
        Err(Refusal::Unconfirmed)
    }

    fn begin_database(&self, applied: LogId, continuity: Continuity) -> Result<Fetched, Fatal> {
        let is_allowed = self.config.self_healing || self.cause == Cause::Requested;
        assert!(is_allowed, "files are replaced only with the operator's consent");
        Backend::remove_unfinished(&*self.disk)?;
        let set = SetAside::prepare(&*self.disk, Backend::bytes_on(&*self.disk)?)?;
        // After a crash, these make the next start repeat the repair.
        if self.cause == Cause::Wiped {
            self.log().invalidate()?;
        }
        if self.new_ledger.is_some() {
            self.member.write(&*self.disk)?;
        }
        let state = self.member.restorer(self.disk.clone(), self.config.backend_options())?;
        Ok(Fetched { state, applied, continuity, set })
    }

    fn install(&self, fetched: Fetched, keeps_log: bool, peer: u64) -> Result<(), Fatal> {
        let Fetched { state, applied, continuity, set } = fetched;
        let gives_up = !matches!(self.cause, Cause::Damage(_));
        assert_eq!(gives_up, self.new_ledger.is_some(), "other data ends the old differences");
        if keeps_log {
            assert!(!gives_up, "a log is kept only with the data that it belongs to");
            assert_ne!(self.cause, Cause::Damage(Damage::Log), "a corrupt log is not kept");
        } else {
            let own = self.applied.as_ref().map_or(0, |own| own.applied);
            assert!(own <= applied.index, "the state has all that this member has applied");
        }
        self.close();
        if continuity == Continuity::Continues {
            assert!(!gives_up, "data that is given up may be the only copy, and is not deleted");
            set.mark_continued(&*self.disk)?;
        }
        let install = || state.finish().and_then(|()| Backend::set_older_aside(&*self.disk, set));
        let (action, what) = if keeps_log {
            install()?;
            (Action::RepairDatabase, "database")
        } else {
            self.log().replace(applied, set, install)?;
            (Action::RepairLog, "log and database")
        };
        if let Some(ledger) = &self.new_ledger {
            let failed = |source| Fatal::Io { action: "end", file: REPLACE_FILE.into(), source };
            ledger.store(&*self.disk).map_err(failed)?;
            if self.cause == Cause::Requested {
                self.disk.remove(REPLACE_FILE).map_err(failed)?;
            }
        }
        let named = self.member.others.iter().find(|it| it.id == peer && !it.name.is_empty());
        let peer = named.map_or_else(|| format!("member {peer:x}"), |it| it.name.clone());
        let text = format!("replaced its {what} by the state of {peer} at entry {}", applied.index);
        journal::record_repair(&*self.peers.platform, action, text, self.cause_text.clone());
        let note = Note::StateReplaced { index: applied.index, keeps_log };
        self.peers.platform.trace().emit(|| Event::Note(note));
        Ok(())
    }

    fn close(&self) {
        self.backend.iter().for_each(|backend| backend.abandon());
    }
}

/// Adds the members from which this one differs, because its own table may lack them. `None` if it
/// has no peers, or must not be repaired because its data may be the only good copy.
fn with_differing_peers(mut file: MemberFile, cause: Cause, disk: &dyn Disk) -> Option<MemberFile> {
    let ledger = Ledger::load(disk, file.owner.member_id);
    if ledger.is_disputed() && cause != Cause::Requested {
        crate::log!(
            error,
            remedy = "if the other members have the right data, run `coracle utl replace-data`",
            "this member does not repair itself, because its data differs from a peer's"
        );
        return None;
    }
    for member in ledger.differences.into_iter().map(|difference| difference.member) {
        if !member.peer_ur_ls.is_empty() && file.others.iter().all(|it| it.id != member.id) {
            file.others.push(member);
        }
    }
    Some(file).filter(|file| !file.others.is_empty())
}
