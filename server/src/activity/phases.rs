//! Estimates where the time of a slow request went.
//!
//! Only its arrival and the work on its own thread are timed. The rest is compared with what
//! happened meanwhile, which costs quick requests nothing.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use coracle_core::node::Node;
use coracle_ctl::findings::STARVED_PERCENT;

use super::operations::{self, Kind};
use super::{Ended, Recorder};

impl Recorder {
    pub(crate) fn phases(
        &self,
        ended: &Ended<'_>,
        began: Instant,
        receiving: Duration,
        working: Duration,
    ) -> Vec<(String, u64)> {
        let Some(member) = self.member() else { return Vec::new() };
        let mut writes =
            ["/LeaseGrant", "/LeaseRevoke", "/Compact"].iter().any(|it| ended.path.ends_with(it));
        let mut needs_leader = writes || ended.path.ends_with("/Authenticate");
        if let Some(kind) = Kind::of(ended.path) {
            operations::visit(kind, ended.request, ended.answer, 0, &mut |operation| {
                writes |= operation.counts.writes > 0;
                needs_leader |= !operation.is_serializable;
            });
        }
        let work =
            if writes || Kind::of(ended.path).is_none() { "processing" } else { "reading keys" };
        let mut parts = vec![("receiving it", receiving), (work, working)];
        let arrived = began + receiving;
        if needs_leader {
            let (election, network) = self.way_to_leader(&member, arrived);
            parts.extend([
                ("an election", election),
                ("a free core", self.starved(ended.took)),
                ("the network", network),
            ]);
        }
        if writes {
            let stalled = if ended.answer.is_none() {
                member.inspector().log_stalled_for()
            } else {
                Duration::ZERO
            };
            parts.push(("this member's disk", self.syncs.wait_since(arrived) + stalled));
        }
        let rest = match needs_leader && !member.others().is_empty() {
            true => "other members and requests",
            false if Kind::of(ended.path).is_some() => "other requests",
            false => "other threads",
        };
        parts.push((rest, Duration::MAX));
        divide(ended.took, &parts)
    }

    /// The part of `took` in which the node's thread has waited for a core, if it mostly does. The
    /// round trips then say little about the network.
    fn starved(&self, took: Duration) -> Duration {
        let samples = &self.latest.lock().samples;
        let millis: u64 = samples.iter().map(|it| it.millis).sum();
        let percent = samples.iter().map(|it| it.node_wait_us).sum::<u64>() / 10 / millis.max(1);
        if percent >= STARVED_PERCENT {
            took * percent.min(100) as u32 / 100
        } else {
            Duration::ZERO
        }
    }

    /// How long after `since` the leader was elected, and the round trip to it or to its majority.
    fn way_to_leader(&self, member: &Node, since: Instant) -> (Duration, Duration) {
        let (progress, has_leader, voters) =
            (member.progress(), member.has_leader(), member.reporter().raft_voters());
        let latest = self.latest.lock();
        let election = match latest.elected {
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

/// Gives each part its time as long as some of `took` is left, and omits parts below a twentieth.
pub(super) fn divide(took: Duration, parts: &[(&str, Duration)]) -> Vec<(String, u64)> {
    let (mut left, mut phases) = (took, Vec::new());
    for (name, wanted) in parts {
        let share = left.min(*wanted);
        left -= share;
        if share >= took / 20 {
            phases.push(((*name).to_owned(), share.as_millis() as u64));
        }
    }
    phases.sort_by_key(|(_, millis)| Reverse(*millis));
    phases
}
