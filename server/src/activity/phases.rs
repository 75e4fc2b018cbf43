//! Estimates a slow request's latency breakdown by phase.
//!
//! Only receiving the request and the work on the connection's thread are timed. The other phases
//! are inferred from concurrent events, so fast requests have no overhead.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use coracle_core::node::Node;
use coracle_ctl::findings::STARVED_PERCENT;

use super::operations::{self, KvMethod};
use super::{FinishedRequest, Recorder};

impl Recorder {
    pub(crate) fn estimate_phases(
        &self,
        finished: &FinishedRequest<'_>,
        started: Instant,
        receiving: Duration,
        working: Duration,
    ) -> Vec<(String, u64)> {
        let Some(member) = self.member() else { return Vec::new() };
        let mut writes = ["/LeaseGrant", "/LeaseRevoke", "/Compact"]
            .iter()
            .any(|it| finished.path.ends_with(it));
        let mut needs_leader = writes || finished.path.ends_with("/Authenticate");
        if let Some(kind) = KvMethod::from_path(finished.path) {
            operations::visit(kind, finished.request, finished.response, 0, &mut |operation| {
                writes |= operation.counts.writes > 0;
                needs_leader |= !operation.is_serializable;
            });
        }
        let work = if writes || KvMethod::from_path(finished.path).is_none() {
            "processing"
        } else {
            "reading keys"
        };
        let mut parts = vec![("receiving it", receiving), (work, working)];
        let arrived = started + receiving;
        if needs_leader {
            let (election, network) = self.leader_delays(&member, arrived);
            parts.extend([
                ("an election", election),
                ("a free core", self.cpu_wait(finished.duration)),
                ("the network", network),
            ]);
        }
        if writes {
            let stalled = if finished.response.is_none() {
                member.inspector().log_stalled_for()
            } else {
                Duration::ZERO
            };
            parts.push(("this member's disk", self.syncs.wait_since(arrived) + stalled));
        }
        let rest = match needs_leader && !member.peer_ids().is_empty() {
            true => "other members and requests",
            false if KvMethod::from_path(finished.path).is_some() => "other requests",
            false => "other threads",
        };
        parts.push((rest, Duration::MAX));
        apportion(finished.duration, &parts)
    }

    /// The part of `took` that the node's thread spent waiting for a CPU, or zero unless the thread
    /// is starved. Under starvation, round-trip times say little about the network.
    fn cpu_wait(&self, took: Duration) -> Duration {
        let samples = &self.latest.lock().samples;
        let millis: u64 = samples.iter().map(|it| it.millis).sum();
        let percent = samples.iter().map(|it| it.node_wait_us).sum::<u64>() / 10 / millis.max(1);
        if percent >= STARVED_PERCENT {
            took * percent.min(100) as u32 / 100
        } else {
            Duration::ZERO
        }
    }

    /// Returns how long after `since` the leader was elected, and the round-trip time to the leader
    /// or, on the leader, to a quorum.
    fn leader_delays(&self, member: &Node, since: Instant) -> (Duration, Duration) {
        let (progress, has_leader, voters) =
            (member.progress(), member.has_leader(), member.reporter().raft_voters());
        let latest = self.latest.lock();
        let election = match latest.last_election {
            Some((term, at)) if has_leader && term == progress.term => {
                at.saturating_duration_since(since)
            }
            None if has_leader => Duration::ZERO,
            _ => Duration::MAX,
        };
        let mut trips = latest.round_trips();
        trips.retain(|trip| voters.contains(&trip.peer));
        trips.sort_by(|one, other| one.median_ms.total_cmp(&other.median_ms));
        let trip = match progress.leader == Some(member.member_id()) {
            true => trips.get((voters.len() / 2).saturating_sub(1)),
            false => trips.iter().find(|trip| Some(trip.peer) == progress.leader),
        };
        (election, Duration::from_secs_f64(trip.map_or(0.0, |trip| trip.median_ms / 1e3)))
    }
}

/// Distributes `took` over `parts` in order, each up to its estimate, and omits parts below 5%.
pub(super) fn apportion(took: Duration, parts: &[(&str, Duration)]) -> Vec<(String, u64)> {
    let (mut left, mut estimate_phases) = (took, Vec::new());
    for (name, estimate) in parts {
        let share = left.min(*estimate);
        left -= share;
        if share >= took / 20 {
            estimate_phases.push(((*name).to_owned(), share.as_millis() as u64));
        }
    }
    estimate_phases.sort_by_key(|(_, millis)| Reverse(*millis));
    estimate_phases
}
