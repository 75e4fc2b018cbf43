//! Repairs the files of a member that cannot start.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;

use super::continuity::{Continuity, LocalLineage, StateOffer, is_confirmed};
use super::peers::{FetchError, RepairPeers, RepairResponse};
use super::{MemberFile, StartError, values};
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{
    FetchState, FetchedState, LineageSummary, LogId, PeerRequest, PeerResponse,
};
use crate::backend::{Backend, Restorer};
use crate::cluster::MemberIdentity;
use crate::error::{Corruption, Diagnosis, Error, Fatal};
use crate::limits::REPAIR_ELECTION_TIMEOUTS;
use crate::lineage::LineageState;
use crate::node::config::NodeConfig;
use crate::node::divergence::{DivergenceLog, REPLACE_FILE};
use crate::node::failure::peer_status::to_wire_status;
use crate::platform::journal::{self, Action};
use crate::platform::{Clock, Disk, PeerTarget, Platform, Worker};
use crate::quarantine::QuarantineSet;
use crate::raft::PeerError;
use crate::raft::runtime;
use crate::raft::storage::log::{IntactLog, StoppedLog};
use crate::raft::types::AsyncRuntime;
use crate::trace::{Event, Note};

/// The startup error of a member that has no usable data, although no file is corrupt.
#[derive(Debug)]
pub struct MissingState {
    member: MemberFile,
    cause: RepairCause,
}

/// Why a member needs another member's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RepairCause {
    Corruption(Corruption),
    /// The member's directory is empty, but it has run before.
    Wiped,
    /// The operator has created [`REPLACE_FILE`].
    Requested,
}

impl MissingState {
    pub(in crate::node) fn wiped(member: MemberFile) -> StartError {
        StartError::MissingState(Box::new(MissingState { member, cause: RepairCause::Wiped }))
    }

    pub(in crate::node) fn requested(member: MemberFile) -> StartError {
        StartError::MissingState(Box::new(MissingState { member, cause: RepairCause::Requested }))
    }

    fn diagnosis(&self) -> Diagnosis {
        let id = self.member.owner.member_id;
        match self.cause {
            RepairCause::Requested => Diagnosis::new(
                format!(
                    "the file {REPLACE_FILE} asks for the cluster's data in place of this member's"
                ),
                "That needs a majority of the other members; start this one again when they work, \
                 or delete the file",
            ),
            RepairCause::Wiped | RepairCause::Corruption(_) => Diagnosis::new(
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
        self.diagnosis().fmt(f)
    }
}

/// The repair after a failed [`Node::start`](crate::node::Node::start). While [`Repair::run`] runs,
/// the host passes peer requests to [`Repair::handle_peer`], and serves no clients.
///
/// # Why a lost log is safe to replace
///
/// A member that has lost its log no longer knows which entries it acknowledged or how it voted.
/// The peer therefore first commits a new entry, the *barrier*, which needs a majority without this
/// member. Let its term be *t*. The member installs a state that contains the barrier, and casts no
/// vote in *t*.
///
/// - No leader of a later term existed when this member stopped: one of its other voters would have
///   rejected the barrier. So each acknowledged entry that can ever be committed precedes the
///   barrier.
/// - A candidate of a later term that got this member's vote lacks the barrier. The majority that
///   has the barrier rejects that candidate, so the forgotten vote cannot elect a leader.
pub struct Repair {
    config: NodeConfig,
    member: MemberFile,
    peers: RepairPeers,
    clock: Clock,
    disk: Arc<dyn Disk>,
    worker: Arc<dyn Worker>,
    cause: RepairCause,
    cause_message: String,
    /// The backend, open only if the corruption is limited to values. Other members may need the
    /// intact values.
    backend: Option<Arc<Backend>>,
    /// The lineage of the database, if it is readable.
    applied: Option<LineageState>,
    /// The fresh divergence log with which the member continues if it discards its data.
    new_divergence_log: Option<DivergenceLog>,
}

/// A peer's state, fetched into a database that is not installed yet.
struct StagedState {
    state: Restorer,
    applied: LogId,
    continuity: Continuity,
    quarantine: QuarantineSet,
}

impl Repair {
    /// Prepares a repair for the startup `error`. `None` if the member cannot repair it.
    pub fn for_error<R: AsyncRuntime>(
        error: &StartError,
        config: NodeConfig,
        platform: Arc<dyn Platform>,
    ) -> Option<Repair> {
        let disk = platform.disk();
        let (member, mut cause) = match error {
            StartError::MissingState(missing) => (missing.member.clone(), missing.cause),
            _ => (MemberFile::load(&*disk)?, RepairCause::Corruption(error.corruption()?)),
        };
        if disk.open(REPLACE_FILE, false).is_ok() {
            cause = RepairCause::Requested;
        }
        let member = with_diverged_peers(member, cause, &*disk)?;
        let is_allowed = config.self_healing || cause == RepairCause::Requested;
        if !is_allowed || config.force_new_cluster || !journal::allow_repair(&*platform) {
            return None;
        }
        let cause_text = match error {
            _ if cause == RepairCause::Requested => "the operator has asked for it".to_owned(),
            StartError::MissingState(missing) => missing.diagnosis().cause,
            StartError::Storage(fatal) => fatal.without_advice(),
            other => other.to_string(),
        };
        let text = format!("asks the other members for a copy because {cause_text}");
        crate::log!(warn, "self-healing: {text}");
        platform.trace().emit(|| Event::Note(Note::SelfHealing { text }));

        let is_readable =
            matches!(cause, RepairCause::Corruption(Corruption::Values | Corruption::Log));
        let open = || Backend::open_keeping_older(disk.clone(), config.backend_options()).ok();
        let mut backend = is_readable.then(open).flatten().map(Arc::new);
        let applied = backend.as_ref().and_then(|backend| LineageState::load(backend).ok());
        if let Some(unneeded) =
            backend.take_if(|_| cause == RepairCause::Corruption(Corruption::Log))
        {
            unneeded.abandon();
        }
        let discards_data = !matches!(cause, RepairCause::Corruption(_));
        let new_divergence_log =
            discards_data.then(|| DivergenceLog::new(member.owner.member_id, platform.random()));
        let mut repair = Repair {
            peers: member.peers(&config, &platform, runtime::<R>()),
            clock: Clock::from_platform(&platform),
            worker: platform.worker("backend"),
            config,
            member,
            disk,
            cause,
            cause_message: cause_text,
            backend,
            applied,
            new_divergence_log,
        };
        repair.peers.summary = Some(Box::new(repair.lineage_summary()));
        Some(repair)
    }

    /// What the member can read of its own lineage. Empty if it discards its data.
    fn local_lineage(&self, log: Option<IntactLog>) -> LocalLineage {
        match self.cause {
            RepairCause::Wiped | RepairCause::Requested => LocalLineage::default(),
            RepairCause::Corruption(_) => LocalLineage {
                applied: self.applied.clone(),
                committed: log.and_then(|log| log.committed),
                from_member_file: LineageState::from_record(self.member.lineage.clone()),
            },
        }
    }

    fn lineage_summary(&self) -> LineageSummary {
        let owner = self.member.owner;
        let stored = || DivergenceLog::load(&*self.disk, owner.member_id);
        let copy = self.new_divergence_log.clone().unwrap_or_else(stored).copy;
        LineageSummary { cluster_id: owner.cluster_id, copy, ..self.local_lineage(None).summary() }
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

    pub fn is_known_peer(&self, member: u64) -> bool {
        self.member.others.iter().any(|other| other.id == member)
    }

    /// Handles a request from member `from` during the repair.
    pub fn handle_peer(&self, from: u64, request: PeerRequest) -> PeerResponse {
        let response = match (request.request, &self.backend) {
            (Some(Request::FetchValues(request)), Some(backend)) if self.is_known_peer(from) => {
                Response::FetchValues(values::serve(backend, &request, &drop))
            }
            // Respond with `NotLeader`, so that the sender retries these requests on the next
            // leader.
            (
                Some(
                    Request::Propose(_)
                    | Request::ReadIndex(_)
                    | Request::LeaseKeepAlive(_)
                    | Request::LeaseTimeToLive(_),
                ),
                _,
            ) => Response::Error(to_wire_status(&Error::NotLeader)),
            _ => Response::Error(PeerError::Repairing.to_wire()),
        };
        PeerResponse::new(response)
    }

    /// Runs the repair, and returns whether the member can be restarted. If not, the reason is
    /// logged, and the startup error still applies.
    pub async fn run(&self) -> bool {
        let repaired = self.try_peers().await;
        self.close();
        repaired
            .inspect_err(|error| crate::log!(error, %error, "the member cannot repair itself"))
            .is_ok()
    }

    async fn try_peers(&self) -> Result<(), Fatal> {
        let log = match self.cause {
            RepairCause::Corruption(_) => self.log().check_intact()?,
            RepairCause::Wiped | RepairCause::Requested => None,
        };
        let own = self.local_lineage(log);
        let kept_log = log.filter(|_| self.cause != RepairCause::Corruption(Corruption::Log));
        let mut oldest = kept_log.map(|log| log.min_applied_index);
        let silent = |peer: &PeerTarget| (peer.id, FetchError::Unresponsive);
        let mut failures: BTreeMap<_, _> = self.peers.targets.iter().map(silent).collect();
        let timeout = self.config.election_timeout * REPAIR_ELECTION_TIMEOUTS;
        let mut progress_at = self.clock.now();
        while self.clock.now() < progress_at + timeout
            && !failures.values().any(|why| *why == FetchError::Peer(PeerError::Removed))
        {
            if let Some(backend) = &self.backend {
                match values::repair(backend, &self.worker, &self.peers).await {
                    Err(fatal) if fatal.corruption().is_some() => {}
                    repaired => return repaired,
                }
            }
            let mut reachable = self.peers.reachable();
            while let Some(peer) = reachable.next().await {
                match self.fetch_state(&peer, &own, oldest, &mut progress_at).await? {
                    Ok(it) if oldest.is_some() && !self.log().align_with_state(it.applied)? => {
                        oldest = None
                    }
                    Ok(fetched) => return self.install(fetched, oldest.is_some(), peer.id),
                    Err(why) => {
                        // Only an operator can disarm the CORRUPT alarm, so log this immediately.
                        if why == FetchError::Corrupt && !failures.values().any(|it| *it == why) {
                            let reason = format!("member {:x}: {why}", peer.id);
                            crate::log!(warn, reason, "waiting for a copy of the data");
                        }
                        failures.insert(peer.id, why);
                    }
                }
            }
            self.peers.runtime.sleep(self.config.election_timeout / 2).await;
        }
        let failures: Vec<_> =
            failures.iter().map(|(id, why)| format!("member {id:x}: {why}")).collect();
        Err(Fatal::Incomplete(failures.join("; ")))
    }

    /// Fetches a peer's state into a staged database. The inner error says why this peer's state
    /// cannot be used.
    async fn fetch_state(
        &self,
        peer: &PeerTarget,
        own: &LocalLineage,
        oldest: Option<u64>,
        progress_at: &mut Duration,
    ) -> Result<Result<StagedState, FetchError>, Fatal> {
        let transfer = self.peers.platform.random();
        let mut request = FetchState { transfer, chunk: 0, oldest, bytes: 0 };
        let mut staged = None;
        loop {
            let sent_at = self.clock.now();
            let reply = match self.peers.call_with_retry(peer, Request::FetchState(request)).await {
                Ok(reply) => reply,
                Err(why) => return Ok(Err(why)),
            };
            request.bytes = self.next_chunk_size(request.bytes, self.clock.since(sent_at));
            let RepairResponse {
                response: Response::FetchState(FetchedState { applied: Some(applied), data }),
                summary: Some(summary),
            } = reply
            else {
                return Ok(Err(FetchError::NoState));
            };
            let mut fetched = match staged {
                Some(fetched) => fetched,
                None => {
                    let keeps_log = oldest.is_some();
                    let offer = StateOffer { applied, summary: &summary, keeps_log };
                    match self.check_offer(own, peer.id, offer).await {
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
            (staged, request.chunk) = (Some(fetched), request.chunk + 1);
        }
    }

    /// The chunk size to request after a request for `bytes` has completed. Each chunk takes a
    /// round trip, so the size grows while responses arrive well within the retransmission timeout.
    fn next_chunk_size(&self, bytes: u64, took: Duration) -> u64 {
        let bytes = bytes.max(self.config.limits.snapshot_chunk_bytes as u64);
        let next = match took {
            took if took < self.peers.timeout / 4 => bytes * 2,
            took if took < self.peers.timeout / 2 => bytes,
            _ => bytes / 2,
        };
        next.min(self.config.snapshot_window_bytes())
    }

    async fn check_offer(
        &self,
        own: &LocalLineage,
        source: u64,
        offer: StateOffer<'_>,
    ) -> Result<Continuity, FetchError> {
        let continuity = own.check_offer(offer).map_err(FetchError::Diverged)?;
        // If the only other member has committed the barrier alone, this member is its learner.
        let is_learner = self.peers.targets.len() == 1 && !offer.keeps_log;
        let own_id = self.member.owner.member_id;
        if continuity == Continuity::Unknown && matches!(self.cause, RepairCause::Corruption(_)) {
            crate::log!(
                warn,
                applied = own.applied.as_ref().map_or(0, |own| own.applied),
                committed = own.committed.map_or(0, |own| own.index),
                offered = offer.applied.index,
                "cannot tell whether the offered state has all of this member's writes; no later \
                 repair deletes the files that it replaces"
            );
        }
        if continuity == Continuity::Verified
            || is_learner
            || is_confirmed(&self.peers, own_id, source, offer).await
        {
            return Ok(continuity);
        }
        Err(FetchError::Unconfirmed)
    }

    fn begin_database(&self, applied: LogId, continuity: Continuity) -> Result<StagedState, Fatal> {
        let is_allowed = self.config.self_healing || self.cause == RepairCause::Requested;
        assert!(is_allowed, "files are replaced only with the operator's consent");
        Backend::remove_unfinished(&*self.disk)?;
        let quarantine = QuarantineSet::prepare(&*self.disk, Backend::disk_usage(&*self.disk)?)?;
        // These writes make the next startup redo the repair after a crash.
        if self.cause == RepairCause::Wiped {
            self.log().invalidate()?;
        }
        if self.new_divergence_log.is_some() {
            self.member.write(&*self.disk)?;
        }
        let state = self.member.restorer(self.disk.clone(), self.config.backend_options())?;
        Ok(StagedState { state, applied, continuity, quarantine })
    }

    fn install(&self, fetched: StagedState, keeps_log: bool, peer: u64) -> Result<(), Fatal> {
        let StagedState { state, applied, continuity, quarantine } = fetched;
        let discards_data = !matches!(self.cause, RepairCause::Corruption(_));
        assert_eq!(
            discards_data,
            self.new_divergence_log.is_some(),
            "other data ends the old differences"
        );
        if keeps_log {
            assert!(!discards_data, "a log is kept only with the data that it belongs to");
            assert_ne!(
                self.cause,
                RepairCause::Corruption(Corruption::Log),
                "a corrupt log is not kept"
            );
        } else {
            let own = self.applied.as_ref().map_or(0, |own| own.applied);
            assert!(own <= applied.index, "the state has all that this member has applied");
        }
        self.close();
        if continuity == Continuity::Verified {
            assert!(
                !discards_data,
                "data that is given up may be the only copy, and is not deleted"
            );
            quarantine.mark_superseded(&*self.disk)?;
        }
        let install =
            || state.finish().and_then(|()| Backend::quarantine_older(&*self.disk, quarantine));
        let (action, what) = if keeps_log {
            install()?;
            (Action::RepairDatabase, "database")
        } else {
            self.log().replace(applied, quarantine, install)?;
            (Action::RepairLog, "log and database")
        };
        if let Some(divergence_log) = &self.new_divergence_log {
            let failed = |source| Fatal::Io { action: "end", file: REPLACE_FILE.into(), source };
            divergence_log.store(&*self.disk).map_err(failed)?;
            if self.cause == RepairCause::Requested {
                self.disk.remove(REPLACE_FILE).map_err(failed)?;
            }
        }
        let named = self.member.others.iter().find(|it| it.id == peer && !it.name.is_empty());
        let peer = named.map_or_else(|| format!("member {peer:x}"), |it| it.name.clone());
        let text = format!("replaced its {what} by the state of {peer} at entry {}", applied.index);
        journal::record_repair(&*self.peers.platform, action, text, self.cause_message.clone());
        let note = Note::StateReplaced { index: applied.index, keeps_log };
        self.peers.platform.trace().emit(|| Event::Note(note));
        Ok(())
    }

    fn close(&self) {
        self.backend.iter().for_each(|backend| backend.abandon());
    }
}

/// Adds the diverged members to the peers in `file`, whose member table may lack them. `None` if
/// there are no peers, or if the member must not be repaired because its data may be the only good
/// copy.
fn with_diverged_peers(
    mut file: MemberFile,
    cause: RepairCause,
    disk: &dyn Disk,
) -> Option<MemberFile> {
    let divergence_log = DivergenceLog::load(disk, file.owner.member_id);
    if divergence_log.is_disputed() && cause != RepairCause::Requested {
        crate::log!(
            error,
            remedy = "if the other members have the right data, run `coracle utl replace-data`",
            "this member does not repair itself, because its data differs from a peer's"
        );
        return None;
    }
    for member in divergence_log.differences.into_iter().map(|divergence| divergence.member) {
        if !member.peer_ur_ls.is_empty() && file.others.iter().all(|it| it.id != member.id) {
            file.others.push(member);
        }
    }
    Some(file).filter(|file| !file.others.is_empty())
}
