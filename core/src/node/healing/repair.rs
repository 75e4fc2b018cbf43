//! Repairs the files of a member that cannot start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;

use super::{MemberFile, Peers, values, without_advice};
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{FetchState, FetchedState, LogId, PeerRequest, PeerResponse};
use crate::backend::{Backend, Restorer};
use crate::cluster::MemberIdentity;
use crate::error::{Damage, Error, Fatal};
use crate::journal::{self, Action};
use crate::limits::REPAIR_TIMEOUTS;
use crate::node::propose::status;
use crate::node::{NodeConfig, StartError};
use crate::platform::{DAMAGED_PREFIX, Disk, PeerTarget, Platform, Worker};
use crate::raft::PeerError;
use crate::raft::types::AsyncRuntime;
use crate::trace::{Event, Note};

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
    disk: Arc<dyn Disk>,
    worker: Arc<dyn Worker>,
    damage: Damage,
    cause: String,
    /// Open if only values are damaged. Other members may need the intact ones.
    backend: Option<Arc<Backend>>,
}

impl Repair {
    /// `None` if the member cannot repair what `error` reports.
    pub fn after(
        error: &StartError,
        config: NodeConfig,
        platform: Arc<dyn Platform>,
    ) -> Option<Repair> {
        let damage = error.damage().filter(|_| config.self_healing && !config.force_new_cluster)?;
        let (disk, cause) = (platform.disk(), without_advice(&error.to_string()));
        let member = MemberFile::load(&*disk).filter(|member| !member.others.is_empty())?;
        if !journal::allow_repair(&*platform) {
            return None;
        }
        let text = format!("asks the other members for a copy because {cause}");
        crate::log!(warn, "self-healing: {text}");
        platform.trace().emit(|| Event::Note(Note::SelfHealing { text }));
        let open = || Backend::open_beside_older(disk.clone(), config.backend_options()).ok();
        let backend = (damage == Damage::Values).then(open).flatten().map(Arc::new);
        let (peers, worker) = (member.peers(&config, &platform), platform.worker("backend"));
        Some(Repair { config, member, peers, disk, worker, damage, cause, backend })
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
        PeerResponse { response: Some(response) }
    }

    /// Returns whether the member can be started again. If not, the reason is logged, and the
    /// start's error holds.
    pub async fn run<R: AsyncRuntime>(&self) -> bool {
        let repaired = self.try_peers::<R>().await;
        self.close();
        repaired
            .inspect_err(|error| crate::log!(error, %error, "the member cannot repair itself"))
            .is_ok()
    }

    async fn try_peers<R: AsyncRuntime>(&self) -> Result<(), Fatal> {
        let (platform, log) =
            (&self.peers.platform, self.member.log(&self.config, self.disk.clone()));
        let mut oldest = log.oldest_state()?.filter(|_| self.damage != Damage::Log);
        let silent = |peer: &PeerTarget| (peer.id, "it does not answer".to_owned());
        let mut refusals: BTreeMap<_, _> = self.peers.targets.iter().map(silent).collect();
        let (patience, mut progress_at) =
            (self.config.election_timeout * REPAIR_TIMEOUTS, platform.monotonic());
        let removed = PeerError::Removed.to_string();
        while platform.monotonic() < progress_at + patience
            && !refusals.values().any(|why| *why == removed)
        {
            if let Some(backend) = &self.backend {
                match values::repair::<R>(backend, &self.worker, &self.peers).await {
                    Err(fatal) if fatal.damage().is_some() => {}
                    repaired => return repaired,
                }
            }
            let mut reachable = self.peers.reachable();
            while let Some(peer) = reachable.next().await {
                match self.fetch_state::<R>(&peer, oldest, &mut progress_at).await? {
                    Ok((_, applied)) if oldest.is_some() && !log.fit(applied)? => oldest = None,
                    Ok((state, applied)) => {
                        return self.install(state, applied, oldest.is_some(), peer.id);
                    }
                    Err(why) => _ = refusals.insert(peer.id, why),
                }
            }
            R::sleep(self.config.election_timeout / 2).await;
        }
        let refusals: Vec<_> =
            refusals.iter().map(|(id, why)| format!("member {id:x}: {why}")).collect();
        Err(Fatal::Incomplete(refusals.join("; ")))
    }

    /// Writes a peer's state into an unfinished database. The inner error is the peer's refusal.
    async fn fetch_state<R: AsyncRuntime>(
        &self,
        peer: &PeerTarget,
        oldest: Option<u64>,
        progress_at: &mut Duration,
    ) -> Result<Result<(Restorer, LogId), String>, Fatal> {
        let mut request = FetchState { transfer: self.peers.platform.random(), chunk: 0, oldest };
        let mut begun = None;
        loop {
            let (applied, data) =
                match self.peers.ask::<R>(peer, Request::FetchState(request)).await {
                    Ok(Response::FetchState(FetchedState { applied: Some(applied), data })) => {
                        (applied, data)
                    }
                    Ok(_) => return Ok(Err("it has no state".to_owned())),
                    Err(why) => return Ok(Err(why)),
                };
            let mut state = begun.map_or_else(|| self.begin_database(), Ok)?;
            if data.is_empty() {
                return Ok(Ok((state, applied)));
            }
            state.write_chunk(&data)?;
            *progress_at = self.peers.platform.monotonic();
            (begun, request.chunk) = (Some(state), request.chunk + 1);
        }
    }

    /// Only the files of the latest repair are kept, so this first removes earlier ones.
    fn begin_database(&self) -> Result<Restorer, Fatal> {
        let removed = self.disk.list().and_then(|names| {
            let mut kept = names.iter().filter(|name| name.starts_with(DAMAGED_PREFIX));
            kept.try_for_each(|name| self.disk.remove(name))
        });
        removed.map_err(|source| Fatal::Io {
            action: "remove",
            file: format!("{DAMAGED_PREFIX}*"),
            source,
        })?;
        Backend::remove_unfinished(&*self.disk)?;
        self.member.restorer(self.disk.clone(), self.config.backend_options())
    }

    fn install(
        &self,
        state: Restorer,
        applied: LogId,
        keeps_log: bool,
        peer: u64,
    ) -> Result<(), Fatal> {
        self.close();
        let install = || {
            state.finish()?;
            // The next start removes an intact database.
            if self.damage == Damage::Log { Ok(()) } else { Backend::set_older_aside(&*self.disk) }
        };
        let (action, what) = if keeps_log {
            install()?;
            (Action::RepairDatabase, "database")
        } else {
            self.member.log(&self.config, self.disk.clone()).replace(applied, install)?;
            (Action::RepairLog, "log and database")
        };
        let named = self.member.others.iter().find(|it| it.id == peer && !it.name.is_empty());
        let peer = named.map_or_else(|| format!("member {peer:x}"), |it| it.name.clone());
        let (index, cause) = (applied.index, &self.cause);
        let text =
            format!("replaced its {what} by the state of {peer} at entry {index} because {cause}");
        journal::record(&*self.peers.platform, action, text);
        Ok(())
    }

    fn close(&self) {
        self.backend.iter().for_each(|backend| backend.abandon());
    }
}
