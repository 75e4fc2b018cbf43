//! Defragments and disarms NOSPACE without an operator. The members agree through optional
//! requests, because a new kind of log entry would need a new protocol.

mod compaction;
mod defragment;
mod retention;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;

pub(super) use self::defragment::{Defragmenter, HeldHistory};
pub(super) use self::retention::{HELD_PAUSE, Retention};
use crate::api::coraclepb as pb;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, Member};
use crate::cluster::{Alarms, Members};
use crate::humanize::humanize_bytes;
use crate::journal::{self, Action};
use crate::limits::QUOTA_WAIT;
use crate::node::config::{AutoCompaction, NodeConfig};
use crate::node::leader::proposals::Propose;
use crate::node::leader::state::Leadership;
use crate::notify::Notify;
use crate::platform::Runtime;
use crate::platform::{Clock, Platform, Transport};
use crate::quota::Quota;

/// Up to this share of the quota a member is well below it, in percent.
const ROOMY: u64 = 80;
/// Far from the quota, a defragmentation must free half of the database and this many bytes.
const WORTHWHILE_BYTES: u64 = 64 << 20;
/// The time between two of those, because a busy store soon uses the space again.
const ROUTINE_PAUSE: Duration = Duration::from_secs(3_600);
/// The pause after a failure, usually for lack of space on the disk.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);
/// A member whose disk hangs for this many election timeouts no longer holds the others up.
const HUNG_TIMEOUTS: u32 = 30;
const ROOM_POLL: Duration = Duration::from_millis(10);

/// Keeps the member's database below its quota.
pub(super) struct SpaceKeeper {
    pub own_id: u64,
    /// Also has the backend, the store, their worker and the metrics.
    pub defragmenter: Defragmenter,
    pub quota: Arc<Quota>,
    pub alarms: Arc<Alarms>,
    pub members: Arc<Members>,
    pub leadership: Arc<Leadership>,
    pub transport: Arc<dyn Transport>,
    pub platform: Arc<dyn Platform>,
    pub clock: Clock,
    pub config: Arc<NodeConfig>,
    pub turn: Turn,
    pub runtime: Runtime,
}

#[derive(Default)]
pub(super) struct Turn {
    /// Set before this member asks the others. So of two that ask at once, at most one proceeds.
    has_turn: AtomicBool,
    /// A write waits for room.
    wake: Notify,
}

/// Why a defragmentation is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    Quota,
    Routine,
}

/// Sizes in bytes.
#[derive(Clone, Copy)]
struct Usage {
    size: u64,
    in_use: u64,
    quota: u64,
    has_alarm: bool,
}

impl Usage {
    fn roomy(&self) -> u64 {
        self.quota / 100 * ROOMY
    }

    fn reason(&self) -> Option<Reason> {
        let free = self.size.saturating_sub(self.in_use);
        let ends_alarm = self.has_alarm && self.in_use <= self.roomy();
        if self.size > self.roomy() && (free >= self.quota / 10 || ends_alarm) {
            return Some(Reason::Quota);
        }
        (free >= WORTHWHILE_BYTES.max(self.size / 2)).then_some(Reason::Routine)
    }
}

impl SpaceKeeper {
    fn usage(&self) -> Usage {
        Usage {
            size: self.defragmenter.backend.flushed_size(),
            in_use: self.defragmenter.backend.size_in_use(),
            quota: self.quota.bytes().try_into().unwrap_or(u64::MAX),
            has_alarm: self.alarms.is_raised(AlarmType::Nospace),
        }
    }

    pub(super) fn own_space(&self) -> pb::Space {
        let seen = self.defragmenter.healing.worker_seen();
        if seen
            .is_some_and(|at| self.clock.since(at) > self.config.election_timeout * HUNG_TIMEOUTS)
        {
            return pb::Space { has_room: true, defragments: false };
        }
        pb::Space {
            has_room: self.defragmenter.backend.size() <= self.usage().roomy(),
            defragments: self.turn.has_turn.load(Ordering::SeqCst)
                || self.defragmenter.meters.defrag_inflight.get() > 0,
        }
    }

    /// The other members that answer. One of an older release counts as full.
    async fn others_space(&self) -> Vec<(u64, pb::Space)> {
        let ask = |member: Member| async move {
            let id = member.id;
            let question = pb::PeerRequest::of(Request::Space(pb::Empty {}));
            let target = self.members.target(member);
            let answer = self.transport.call(target, question, self.config.election_timeout).await;
            match answer.ok()?.response? {
                Response::Space(space) => Some((id, space)),
                _ => Some((id, pb::Space::default())),
            }
        };
        let others = self.members.list().into_iter().filter(|member| member.id != self.own_id);
        join_all(others.map(ask)).await.into_iter().flatten().collect()
    }

    /// Waits while the member is making room for `cost` bytes; returns whether it has.
    pub(super) async fn wait_for_room(&self, cost: u64) -> bool {
        self.defragmenter.retention.release();
        let compacts = matches!(self.config.auto_compaction, Some(AutoCompaction::Space(_)));
        let defragments =
            || self.defragmenter.store.compaction_pending() || self.usage().reason().is_some();
        if !(compacts || (self.config.self_healing && defragments())) {
            return false;
        }
        let begun = self.clock.now();
        while !self.quota.admits(self.defragmenter.backend.size(), cost) {
            if self.clock.since(begun) >= QUOTA_WAIT {
                return false;
            }
            self.defragmenter.retention.release();
            self.turn.wake.notify();
            self.runtime.sleep(ROOM_POLL).await;
        }
        true
    }

    pub(super) async fn defragment_when_due(&self) {
        let mut next_routine = Duration::ZERO;
        loop {
            // Either ends the pause.
            let _ =
                self.runtime.timeout(self.config.election_timeout, self.turn.wake.notified()).await;
            match self.usage().reason() {
                Some(Reason::Quota) => {}
                Some(Reason::Routine) if self.clock.now() >= next_routine => {}
                _ => continue,
            }
            let is_busy = self.own_space().defragments;
            self.turn.has_turn.store(true, Ordering::SeqCst);
            let pause = if is_busy || self.others_space().await.iter().any(|(_, it)| it.defragments)
            {
                self.config.heartbeat_interval * (self.platform.random() % 200) as u32 / 100
            } else {
                next_routine = self.clock.now() + ROUTINE_PAUSE;
                self.defragment_in_turn().await
            };
            self.turn.has_turn.store(false, Ordering::SeqCst);
            self.runtime.sleep(pause).await;
        }
    }

    /// Returns the pause after it, in which the other members get their turns.
    async fn defragment_in_turn(&self) -> Duration {
        let backend = &self.defragmenter.backend;
        let (begun, before, number) = (self.clock.now(), backend.size(), backend.number());
        if self.defragmenter.run(backend.same_format(), HeldHistory::Copy).await.is_err() {
            return FAILURE_PAUSE;
        }
        // Nothing is copied while a snapshot is being received.
        if backend.number() == number {
            return self.config.election_timeout;
        }
        let [before, after] = [before, backend.size()].map(humanize_bytes);
        let text = format!("defragmented its database from {before} to {after}");
        journal::record(&*self.platform, Action::Defragment, text);
        self.clock.since(begun).max(self.config.heartbeat_interval)
    }

    /// A silent member that returns full raises the alarm again at the next write.
    pub(super) async fn disarm_no_space(&self, proposer: &dyn Propose) {
        loop {
            self.runtime.sleep(self.config.election_timeout).await;
            let (role, alarms) = (self.leadership.role(), self.alarms.list(AlarmType::Nospace));
            let is_manual = self.quota.is_alarm_manual.load(Ordering::Relaxed);
            if !role.is_leader
                || alarms.is_empty()
                || is_manual
                || !self.has_room_everywhere().await
            {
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

    /// Whether the members that answer are a majority, and all well below their quotas.
    async fn has_room_everywhere(&self) -> bool {
        let mut answers = self.others_space().await;
        let voters = self.members.list().into_iter().filter(|member| !member.is_learner);
        let voters: Vec<u64> = voters.map(|member| member.id).collect();
        answers.push((self.own_id, self.own_space()));
        answers.iter().all(|(_, space)| space.has_room)
            && answers.iter().filter(|(id, _)| voters.contains(id)).count() > voters.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_defragmentation_is_due_near_the_quota_or_if_it_frees_much() {
        for (size, in_use, has_alarm, expected) in [
            (60, 1, false, None),
            (700, 400, false, None),
            (700, 300, false, Some(Reason::Routine)),
            (850, 700, false, Some(Reason::Quota)),
            (850, 790, false, None),
            (850, 790, true, Some(Reason::Quota)),
            (1_000, 950, true, None),
        ] {
            let usage =
                Usage { size: size << 20, in_use: in_use << 20, quota: 1_000 << 20, has_alarm };
            assert_eq!(usage.reason(), expected, "{size} {in_use} {has_alarm}");
        }
    }
}
