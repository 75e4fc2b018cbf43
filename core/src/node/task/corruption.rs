//! Corruption checks: members compare hashes of their data. MNT-03.
//!
//! Four checks compare hashes with the peers', at different times and revisions:
//!
//! * *initial* (feature gate `InitialCorruptCheck`): before a member serves, at its own revision.
//! * *periodic* (`--corrupt-check-time`): the leader, at its own revision.
//! * *compact* (feature gate `CompactHashCheck`): the leader, at the compact revision, whose hash
//!   cannot change any more.
//! * *takeover*: each member once, after it has imported etcd's files.
//!
//! A mismatch raises the alarm CORRUPT for each member in the minority, the leader included. From
//! then on no member accepts writes, until an operator disarms the alarm. Divergence detection is
//! separate: it needs no flag, and raises no alarm.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{join, join_all};

use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::coraclepb::peer_response::Response as PeerReply;
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::etcdserverpb::{AlarmType, HashKvRequest, HashKvResponse};
use crate::api::identity::Identity;
use crate::cluster::{MemberIdentity, Members};
use crate::error::Error;
use crate::mvcc::{HashKv, HashKvSteps, Store};
use crate::node::config::NodeConfig;
use crate::node::divergence::DivergenceDetector;
use crate::node::failure::stop::StopSignal;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::peers::client::PeerClient;
use crate::node::repair::StartError;
use crate::node::request_path::RequestPath;
use crate::node::request_path::header::HeaderBuilder;
use crate::node::request_path::propose::Proposer;
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::platform::{Runtime, run_in_steps};
use crate::raft::StateMachineContext;

/// The timeout for a peer to hash all its data.
const PEER_HASH_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum attempts of the check after a takeover, while a peer is lagging or down.
const TAKEOVER_ATTEMPTS: usize = 3;

/// The fields of a peer's HashKV response that the checks use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PeerHash {
    member: u64,
    hash: u32,
    /// The peer's revision when it responded.
    revision: i64,
    compact_revision: i64,
}

/// Hashes this member's data, and compares it with the peers'.
pub struct CorruptionChecker {
    headers: Arc<HeaderBuilder>,
    peers: Arc<PeerClient>,
    read_index: Arc<ReadIndexBatcher>,
    proposer: Arc<Proposer>,
    members: Arc<Members>,
    store: Arc<Store>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    shared: Arc<StateMachineContext>,
    leader_state: Arc<LeaderState>,
    stop: Arc<StopSignal>,
    failure_policy: Arc<StorageFailurePolicy>,
    divergence: Arc<DivergenceDetector>,
}

impl CorruptionChecker {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(CorruptionChecker {
            headers: path.headers.clone(),
            peers: path.peers.clone(),
            read_index: path.read_index.clone(),
            proposer: path.proposer.clone(),
            members: handles.state.members.clone(),
            store: handles.state.store.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            runtime: handles.runtime,
            shared: handles.shared.clone(),
            leader_state: handles.leader_state.clone(),
            stop: handles.stop.clone(),
            failure_policy: handles.failure_policy.clone(),
            divergence: handles.divergence.clone(),
        })
    }

    /// With the feature gate `InitialCorruptCheck`, compares this member's data with its peers'.
    /// The host calls it when it serves peers but no clients yet. Peers that do not respond or have
    /// another compact revision are skipped, and a member without data has nothing to compare.
    pub async fn check_before_serving(&self) -> Result<(), StartError> {
        if !self.config.initial_corrupt_check || self.shared.applied.get() == 0 {
            return Ok(());
        }
        let (id, timeout) = (self.identity.member_id, self.config.request_timeout());
        crate::log!(info, local_member_id = format!("{id:x}"), "starting initial corruption check");
        let own =
            self.local_hash(0).await.map_err(|error| StartError::Config(error.to_string()))?;
        let peers = self.peer_hashes(own.hash_revision, timeout).await;
        let mismatched: Vec<_> = peers
            .iter()
            .filter(|peer| peer.compact_revision == own.compact_revision && peer.hash != own.hash)
            .collect();
        for peer in &mismatched {
            crate::log!(
                warn,
                local_member_id = format!("{id:x}"),
                local_member_hash = own.hash,
                local_member_revision = own.hash_revision,
                remote_peer_id = format!("{:x}", peer.member),
                remote_peer_hash = peer.hash,
                remote_peer_revision = peer.revision,
                "found different hash values from remote peer"
            );
        }
        let suspects =
            minority_members(&comparable_hashes(id, own, &peers), self.members.list().len());
        if suspects.contains(&id) || suspects.contains(&0) {
            return Err(StartError::Config(format!("{id:x} found data inconsistency with peers")));
        }
        crate::log!(
            info,
            local_member_id = format!("{id:x}"),
            "initial corruption checking passed; no corruption"
        );
        Ok(())
    }

    /// On the leader: compares its data with its peers' every `--corrupt-check-time`.
    pub(in crate::node) async fn check_corruption_periodically(self: Arc<Self>) {
        let interval = self.config.corrupt_check_time;
        if interval.is_zero() {
            return;
        }
        crate::log!(info, interval = format!("{interval:?}"), "enabled corruption checking");
        loop {
            self.runtime.sleep(interval).await;
            if self.leader_state.role().is_leader
                && let Err(error) = self.check_corruption_now().await
            {
                crate::log!(warn, %error, "failed to check hash KV");
            }
        }
    }

    async fn check_corruption_now(&self) -> Result<(), Error> {
        self.read_index.linearize().await?;
        let first = self.local_hash(0).await?;
        let peers = self.peer_hashes(first.hash_revision, PEER_HASH_TIMEOUT).await;
        self.read_index.linearize().await?;
        let second = self.local_hash(0).await?;
        let members = self.members.list().len();
        let suspects =
            find_corrupt_members(self.identity.member_id, first, second, &peers, members);
        for member in &suspects {
            self.raise_corrupt_alarm(*member).await;
        }
        // A member that is known to have diverged gets no more entries, so it may lack that
        // revision.
        let diverged = self.divergence.status().divergences.into_iter().map(|it| it.member.id);
        for member in diverged.filter(|id| peers.iter().all(|peer| peer.member != *id)) {
            if let Some(peer) = self.peer_hash(member, 0, PEER_HASH_TIMEOUT).await {
                self.check_compact_hash(peer.revision).await?;
            }
        }
        if suspects.is_empty() {
            let number_of_peers_checked = peers.len();
            crate::log!(info, number_of_peers_checked, "finished peer corruption check");
        }
        Ok(())
    }

    /// On the leader: compares the data up to the compact revision, once for each compaction.
    pub(in crate::node) async fn check_compact_hashes(self: Arc<Self>) {
        let Some(interval) = self.config.compact_hash_check else { return };
        let mut checked = 0;
        loop {
            self.runtime.sleep(interval).await;
            let revision = self.store.compact_revision();
            if !self.leader_state.role().is_leader || revision <= 0 || revision == checked {
                continue;
            }
            match self.check_compact_hash(revision).await {
                Ok(true) => {
                    checked = revision;
                    crate::log!(
                        info,
                        number_of_hashes_checked = 1,
                        "finished compaction hash check"
                    );
                }
                Ok(false) => crate::log!(
                    warn,
                    revision,
                    "skipped revision in compaction hash check; was not able to check all peers"
                ),
                Err(error) => crate::log!(warn, %error, "failed compact hash check"),
            }
        }
    }

    /// Compares this member's data with its peers' after a takeover. etcd may have applied an entry
    /// on one member that Coracle has applied on another.
    pub async fn check_after_takeover(&self) {
        let postpones_checkpoints = &self.divergence.postpones_checkpoints;
        postpones_checkpoints.store(!self.peers.peer_ids().is_empty(), Ordering::Relaxed);
        let mut attempts = 0;
        while attempts < TAKEOVER_ATTEMPTS
            && self.stop.reason().is_none()
            && !self.peers.peer_ids().is_empty()
        {
            let is_current = self.read_index.linearize().await.is_ok();
            let revision = self.store.current_revision();
            // Gives the peers time to reach this revision.
            self.runtime.sleep(self.config.election_timeout).await;
            let is_complete = is_current && self.check_compact_hash(revision).await == Ok(true);
            // Hash checkpoints stay postponed if the read index failed, because the first election
            // may outlast the request timeout.
            postpones_checkpoints
                .fetch_and(!is_current && self.divergence.rejection().is_none(), Ordering::Relaxed);
            if is_complete {
                return crate::log!(
                    info,
                    revision,
                    "compared the hashes of all members after the takeover"
                );
            }
            attempts += usize::from(is_current);
        }
        postpones_checkpoints.store(false, Ordering::Relaxed);
        if attempts == TAKEOVER_ATTEMPTS {
            crate::log!(
                warn,
                "could not compare the hashes of all members after the takeover; run `endpoint \
                 hashkv --cluster` when all have moved"
            );
        }
    }

    /// Compares the hashes at `revision`; returns whether every member had one to compare.
    async fn check_compact_hash(&self, revision: i64) -> Result<bool, Error> {
        // The peers begin at once, because the next compaction would make them refuse.
        let (own, peers) =
            join(self.local_hash(revision), self.peer_hashes(revision, PEER_HASH_TIMEOUT)).await;
        let hashes = comparable_hashes(self.identity.member_id, own?, &peers);
        let members = self.members.list().len();
        for member in minority_members(&hashes, members) {
            self.raise_corrupt_alarm(member).await;
        }
        Ok(hashes.len() == members)
    }

    /// The hash of this member's data up to `revision` (0: the current one).
    pub(in crate::node) async fn local_hash(&self, revision: i64) -> Result<HashKv, Error> {
        self.run_hash(HashKvSteps::new(revision)).await
    }

    /// Like [`Self::local_hash`], but relies on the checksums of large values if the scrub verifies
    /// them. A corrupt value never changes the hash, because reading it fails.
    pub(in crate::node) async fn hash_for_client(&self, revision: i64) -> Result<HashKv, Error> {
        let steps = HashKvSteps::new(revision);
        let is_scrubbed = self.config.self_healing && !self.config.scrub_interval.is_zero();
        self.run_hash(if is_scrubbed { steps.trusting_checksums() } else { steps }).await
    }

    async fn run_hash(&self, mut steps: HashKvSteps) -> Result<HashKv, Error> {
        let store = self.store.clone();
        let hash = run_in_steps(&self.shared.worker, move || steps.step(&store)).await;
        self.failure_policy.or_stop(hash)?
    }

    /// The hashes at `revision` of all peers that have one.
    async fn peer_hashes(&self, revision: i64, timeout: Duration) -> Vec<PeerHash> {
        let peers =
            self.members.list().into_iter().filter(|member| member.id != self.identity.member_id);
        let requests = peers.map(|peer| self.peer_hash(peer.id, revision, timeout));
        join_all(requests).await.into_iter().flatten().collect()
    }

    async fn peer_hash(&self, peer: u64, revision: i64, timeout: Duration) -> Option<PeerHash> {
        let request = PeerMessage::HashKv(HashKvRequest { revision });
        let remote_peer_id = format!("{peer:x}");
        match self.peers.call_peer(peer, request, timeout).await {
            Ok(PeerReply::HashKv(response)) => return Some(peer_hash(peer, &response)),
            // The peer is behind or has compacted further, so there is nothing to compare.
            Ok(_) => {
                crate::log!(
                    warn,
                    remote_peer_id,
                    revision,
                    "the peer has no hash of this revision"
                );
            }
            Err(error) => crate::log!(warn, remote_peer_id, %error, "failed hash kv request"),
        }
        None
    }

    async fn raise_corrupt_alarm(&self, member_id: u64) {
        crate::log!(
            error,
            member_id = format!("{member_id:x}"),
            remedy = "stop that member, compare its keys with `coracle utl diff`, move its data \
                      aside, run `coracle ctl alarm disarm`, and start it",
            "found data inconsistency; raising alarm CORRUPT"
        );
        let raise = pb::AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id,
            alarm: AlarmType::Corrupt as i32,
        };
        if let Err(error) =
            self.proposer.propose(&Identity::Internal, CommandRequest::Alarm(raise)).await
        {
            crate::log!(warn, %error, "could not raise the alarm; the next check tries again");
        }
    }

    pub(in crate::node) fn hash_kv_response(&self, hash: HashKv) -> HashKvResponse {
        HashKvResponse {
            header: Some(self.headers.at_revision(self.store.current_revision())),
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
        }
    }
}

fn peer_hash(member: u64, response: &HashKvResponse) -> PeerHash {
    PeerHash {
        member,
        hash: response.hash,
        revision: response.header.as_ref().map_or(0, |header| header.revision),
        compact_revision: response.compact_revision,
    }
}

/// The hash of member `own_id`, and those of its `peers` that can be compared with it.
fn comparable_hashes(own_id: u64, own: HashKv, peers: &[PeerHash]) -> BTreeMap<u64, u32> {
    let peers = peers.iter().filter(|peer| peer.compact_revision == own.compact_revision);
    peers.map(|peer| (peer.member, peer.hash)).chain([(own_id, own.hash)]).collect()
}

/// Returns the members that the periodic check finds corrupt, in a cluster of size `members`.
/// `first` and `second` are the leader's own hashes, from before and after it fetched those of its
/// `peers`.
fn find_corrupt_members(
    leader: u64,
    first: HashKv,
    second: HashKv,
    peers: &[PeerHash],
    members: usize,
) -> Vec<u64> {
    let same_state = first.hash_revision == second.hash_revision
        && first.compact_revision == second.compact_revision;
    if same_state && first.hash != second.hash {
        return vec![leader];
    }
    // A follower can be neither ahead of the leader nor compacted further than it.
    let is_ahead = |peer: &&PeerHash| {
        peer.revision > second.hash_revision || peer.compact_revision > second.compact_revision
    };
    match peers.iter().filter(is_ahead).map(|peer| peer.member).collect::<Vec<_>>() {
        ahead if ahead.is_empty() => {
            minority_members(&comparable_hashes(leader, first, peers), members)
        }
        ahead if ahead.len() > members / 2 => vec![leader],
        ahead => ahead,
    }
}

/// The members whose hash does not match that of a majority of all `members`. If no hash has a
/// majority, the corrupt members cannot be identified, and member ID 0 is returned, as in etcd.
fn minority_members(hashes: &BTreeMap<u64, u32>, members: usize) -> Vec<u64> {
    let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
    for hash in hashes.values() {
        *counts.entry(*hash).or_default() += 1;
    }
    if counts.len() < 2 {
        return Vec::new();
    }
    let majority = counts.iter().find(|(_, count)| **count > members / 2);
    match majority {
        Some((right, _)) => {
            hashes.iter().filter(|(_, hash)| *hash != right).map(|(member, _)| *member).collect()
        }
        None => vec![0],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local_hash(hash: u32, hash_revision: i64, compact_revision: i64) -> HashKv {
        HashKv { hash, compact_revision, hash_revision }
    }

    fn peer(member: u64, hash: u32, revision: i64, compact_revision: i64) -> PeerHash {
        PeerHash { member, hash, revision, compact_revision }
    }

    #[test]
    fn mnt_03_the_periodic_check_reports_the_diverged_member() {
        let (first, second) = (local_hash(7, 10, 3), local_hash(8, 12, 3));
        for (peers, suspects) in [
            (vec![], None),
            (vec![peer(2, 7, 10, 3), peer(3, 7, 12, 3)], None),
            (vec![peer(2, 7, 10, 3), peer(3, 9, 10, 3)], Some(3)),
            (vec![peer(2, 9, 10, 2)], None),
            (vec![peer(2, 7, 13, 3)], Some(2)),
            (vec![peer(2, 9, 10, 4)], Some(2)),
            (vec![peer(2, 9, 10, 3), peer(3, 9, 10, 3)], Some(1)),
            (vec![peer(2, 7, 13, 3), peer(3, 7, 13, 3)], Some(1)),
            (vec![peer(2, 9, 10, 3)], Some(0)),
        ] {
            let found = find_corrupt_members(1, first, second, &peers, 3);
            assert_eq!(found, Vec::from_iter(suspects), "{peers:?}");
        }
        assert_eq!(find_corrupt_members(1, first, local_hash(8, 10, 3), &[], 3), [1]);
    }

    #[test]
    fn mnt_03_the_compact_check_reports_the_minority() {
        for (hashes, members, suspects) in [
            (vec![(1, 7), (2, 7), (3, 7)], 3, vec![]),
            (vec![(1, 7), (2, 9), (3, 7)], 3, vec![2]),
            (vec![(1, 9), (2, 7), (3, 7)], 3, vec![1]),
            (vec![(1, 7), (2, 9)], 3, vec![0]),
            (vec![(1, 7), (2, 8), (3, 9)], 3, vec![0]),
            (vec![(1, 7)], 3, vec![]),
            (vec![(1, 7), (2, 7), (3, 7), (4, 8), (5, 9)], 5, vec![4, 5]),
        ] {
            assert_eq!(minority_members(&hashes.into_iter().collect(), members), suspects);
        }
    }
}
