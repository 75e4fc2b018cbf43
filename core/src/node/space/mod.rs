//! Defragments and disarms NOSPACE automatically. The members coordinate through optional peer
//! requests, because a new kind of log entry would need a new protocol.

mod compaction;
mod defragment;
mod retention;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;

pub(super) use self::defragment::{Defragmenter, PinnedHistory};
pub(super) use self::retention::{HistoryRetention, PINNED_RETRY_DELAY};
use crate::api::coraclepb as pb;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, Member};
use crate::cluster::{Alarms, Members};
use crate::humanize::humanize_bytes;
use crate::limits::QUOTA_WAIT_TIMEOUT;
use crate::node::config::{AutoCompaction, NodeConfig};
use crate::node::leader::proposals::Propose;
use crate::node::leader::state::LeaderState;
use crate::notify::Notify;
use crate::platform::Runtime;
use crate::platform::journal::{self, Action};
use crate::platform::{Clock, Platform, Transport};
use crate::quota::{PUT_OVERHEAD, Quota};

/// A member has enough headroom while its database is at most this percentage of the quota.
const LOW_WATERMARK_PERCENT: u64 = 80;
/// A routine defragmentation, far from the quota, must free at least half of the database and at
/// least this many bytes.
const MIN_ROUTINE_GAIN_BYTES: u64 = 64 << 20;
/// The minimum interval between routine defragmentations, because a busy store soon uses the space
/// again.
const ROUTINE_INTERVAL: Duration = Duration::from_secs(3_600);
/// The backoff after a failed defragmentation, usually caused by a lack of disk space.
const FAILURE_BACKOFF: Duration = Duration::from_secs(60);
/// A member whose disk hangs for this many election timeouts no longer blocks the other members.
const HUNG_DISK_TIMEOUTS: u32 = 30;
const SPACE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Keeps the member's database below its quota.
pub(super) struct SpaceReclaimer {
    pub local_id: u64,
    /// Also provides the backend, the store, their worker and the metrics.
    pub defragmenter: Defragmenter,
    pub quota: Arc<Quota>,
    pub alarms: Arc<Alarms>,
    pub members: Arc<Members>,
    pub leader_state: Arc<LeaderState>,
    pub transport: Arc<dyn Transport>,
    pub platform: Arc<dyn Platform>,
    pub clock: Clock,
    pub config: Arc<NodeConfig>,
    pub claim: DefragClaim,
    pub runtime: Runtime,
}

#[derive(Default)]
pub(super) struct DefragClaim {
    /// Set before this member checks whether a peer is defragmenting, so that if two members check
    /// at once, at most one proceeds.
    is_claimed: AtomicBool,
    /// Notified when a write is waiting for space.
    wake: Notify,
}

/// Why a defragmentation is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DefragReason {
    Quota,
    Routine,
}

/// The database's space usage and quota, in bytes.
#[derive(Clone, Copy)]
struct SpaceUsage {
    size: u64,
    in_use: u64,
    quota: u64,
    has_alarm: bool,
}

impl SpaceUsage {
    fn low_watermark(&self) -> u64 {
        self.quota / 100 * LOW_WATERMARK_PERCENT
    }

    fn defrag_reason(&self) -> Option<DefragReason> {
        let free = self.size.saturating_sub(self.in_use);
        let ends_alarm = self.has_alarm && self.in_use <= self.low_watermark();
        if self.size > self.low_watermark() && (free >= self.quota / 10 || ends_alarm) {
            return Some(DefragReason::Quota);
        }
        (free >= MIN_ROUTINE_GAIN_BYTES.max(self.size / 2)).then_some(DefragReason::Routine)
    }
}

impl SpaceReclaimer {
    fn usage(&self) -> SpaceUsage {
        SpaceUsage {
            size: self.defragmenter.backend.flushed_size(),
            in_use: self.defragmenter.backend.size_in_use(),
            quota: self.quota.bytes().try_into().unwrap_or(u64::MAX),
            has_alarm: self.alarms.is_raised(AlarmType::Nospace),
        }
    }

    pub(super) fn local_space(&self) -> pb::Space {
        let seen = self.defragmenter.failure_policy.worker_alive_at();
        if seen.is_some_and(|at| {
            self.clock.since(at) > self.config.election_timeout * HUNG_DISK_TIMEOUTS
        }) {
            return pb::Space { has_room: true, defragments: false };
        }
        pb::Space {
            has_room: self.defragmenter.backend.size() <= self.usage().low_watermark(),
            defragments: self.claim.is_claimed.load(Ordering::SeqCst)
                || self.defragmenter.metrics.defrag_inflight.get() > 0,
        }
    }

    /// The space status of the peers that respond. A peer that responds with an error, as during a
    /// repair, counts as full.
    async fn peer_space(&self) -> Vec<(u64, pb::Space)> {
        let query = |member: Member| async move {
            let id = member.id;
            let request = pb::PeerRequest::new(Request::Space(pb::Empty {}));
            let target = self.members.peer_target(member);
            let reply = self.transport.call(target, request, self.config.election_timeout).await;
            match reply.ok()?.response? {
                Response::Space(space) => Some((id, space)),
                _ => Some((id, pb::Space::default())),
            }
        };
        let others = self.members.list().into_iter().filter(|member| member.id != self.local_id);
        join_all(others.map(query)).await.into_iter().flatten().collect()
    }

    /// Waits while the member reclaims space for a write of `cost` bytes. Returns whether the write
    /// now fits.
    pub(super) async fn wait_for_space(&self, cost: u64) -> bool {
        if self.quota.has_capacity(self.defragmenter.backend.size(), cost) {
            return true;
        }
        self.defragmenter.retention.release();
        let compacts = matches!(self.config.auto_compaction, Some(AutoCompaction::Space(_)));
        let defragments = || {
            self.defragmenter.store.compaction_pending() || self.usage().defrag_reason().is_some()
        };
        if !(compacts || (self.config.self_healing && defragments())) {
            return false;
        }
        let started = self.clock.now();
        while !self.quota.has_capacity(self.defragmenter.backend.size(), cost) {
            if self.clock.since(started) >= QUOTA_WAIT_TIMEOUT {
                return false;
            }
            self.defragmenter.retention.release();
            self.claim.wake.notify();
            self.runtime.sleep(SPACE_POLL_INTERVAL).await;
        }
        true
    }

    /// Waits, however long it takes, for a running defragmentation. Returns whether the database is
    /// within its quota afterwards.
    pub(super) async fn wait_for_defragmentation(&self) -> bool {
        while self.defragmenter.metrics.defrag_inflight.get() > 0 {
            self.runtime.sleep(SPACE_POLL_INTERVAL).await;
        }
        self.quota.has_capacity(self.defragmenter.backend.size(), PUT_OVERHEAD)
    }

    pub(super) async fn run_auto_defragment(&self) {
        let mut next_routine = Duration::ZERO;
        loop {
            // The wait ends at the timeout, or earlier if a write needs space.
            let _ = self
                .runtime
                .timeout(self.config.election_timeout, self.claim.wake.notified())
                .await;
            match self.usage().defrag_reason() {
                Some(DefragReason::Quota) => {}
                Some(DefragReason::Routine) if self.clock.now() >= next_routine => {}
                _ => continue,
            }
            let is_busy = self.local_space().defragments;
            self.claim.is_claimed.store(true, Ordering::SeqCst);
            let pause = if is_busy || self.peer_space().await.iter().any(|(_, it)| it.defragments) {
                self.config.heartbeat_interval * (self.platform.random() % 200) as u32 / 100
            } else {
                next_routine = self.clock.now() + ROUTINE_INTERVAL;
                self.defragment_claimed().await
            };
            self.claim.is_claimed.store(false, Ordering::SeqCst);
            self.runtime.sleep(pause).await;
        }
    }

    /// Defragments while this member holds the [`DefragClaim`]. Returns how long to pause
    /// afterwards, so that other members can defragment.
    async fn defragment_claimed(&self) -> Duration {
        let backend = &self.defragmenter.backend;
        let (started, before, number) = (self.clock.now(), backend.size(), backend.file_number());
        if self.defragmenter.run(backend.same_format_options(), PinnedHistory::Copy).await.is_err()
        {
            return FAILURE_BACKOFF;
        }
        // An unchanged file number means that the defragmentation was skipped, as it is while a
        // snapshot is being received.
        if backend.file_number() == number {
            return self.config.election_timeout;
        }
        let [before, after] = [before, backend.size()].map(humanize_bytes);
        let text = format!("defragmented its database from {before} to {after}");
        journal::record(&*self.platform, Action::Defragment, text);
        self.clock.since(started).max(self.config.heartbeat_interval)
    }

    /// On the leader: disarms NOSPACE once all responding members have space. If an unresponsive
    /// member comes back full, it raises the alarm again at the next write.
    pub(super) async fn disarm_no_space(&self, proposer: &dyn Propose) {
        loop {
            self.runtime.sleep(self.config.election_timeout).await;
            let (role, alarms) = (self.leader_state.role(), self.alarms.list(AlarmType::Nospace));
            let is_manual = self.quota.is_alarm_manual.load(Ordering::Relaxed);
            if !role.is_leader || alarms.is_empty() || is_manual || !self.all_have_space().await {
                continue;
            }
            for AlarmMember { member_id, alarm } in alarms {
                let disarm =
                    AlarmRequest { action: AlarmAction::Deactivate as i32, member_id, alarm };
                if proposer
                    .propose_as_leader(role.term, CommandRequest::Alarm(disarm))
                    .await
                    .is_ok()
                {
                    let text = format!("disarmed the alarm NOSPACE of member {member_id:x}");
                    journal::record(&*self.platform, Action::Disarm, text);
                }
            }
        }
    }

    /// Whether the responding members are a majority, and all well below their quotas.
    async fn all_have_space(&self) -> bool {
        let mut statuses = self.peer_space().await;
        let voters = self.members.list().into_iter().filter(|member| !member.is_learner);
        let voters: Vec<u64> = voters.map(|member| member.id).collect();
        statuses.push((self.local_id, self.local_space()));
        statuses.iter().all(|(_, space)| space.has_room)
            && statuses.iter().filter(|(id, _)| voters.contains(id)).count() > voters.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defragmentation_is_due_near_the_quota_or_for_a_large_gain() {
        for (size, in_use, has_alarm, expected) in [
            (60, 1, false, None),
            (700, 400, false, None),
            (700, 300, false, Some(DefragReason::Routine)),
            (850, 700, false, Some(DefragReason::Quota)),
            (850, 790, false, None),
            (850, 790, true, Some(DefragReason::Quota)),
            (1_000, 950, true, None),
        ] {
            let usage = SpaceUsage {
                size: size << 20,
                in_use: in_use << 20,
                quota: 1_000 << 20,
                has_alarm,
            };
            assert_eq!(usage.defrag_reason(), expected, "{size} {in_use} {has_alarm}");
        }
    }
}
