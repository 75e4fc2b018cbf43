//! Derives trends from successive reports of a cluster: which members lag, and how slow each disk
//! is.

use std::collections::VecDeque;

use coracle_api::console::{Cluster, Member, RecentActivity, Report, RoundTrip, Standby};
use coracle_api::raft::Role;
use coracle_api::standby::is_fence;

use super::clocks;

/// The sliding window over which reports are compared.
const WINDOW_MS: f64 = 10_000.0;
/// A member lags if it has not applied what was committed this long ago. Reports from a single poll
/// cannot show lag, because members respond at different times.
const LAG_THRESHOLD_MS: f64 = 1_000.0;
const SLOW_LINK_MIN_MS: f64 = 25.0;

/// The latest reports of a cluster, with the trends derived from earlier ones.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Observation {
    pub cluster: Cluster,
    /// One trend per member, in the order of `cluster.members`.
    pub trends: Vec<Trend>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Trend {
    /// The number of committed entries that the member has not applied, if it lags.
    pub lag: Option<u64>,
    /// The number of the member's recent WAL fsyncs, and their mean duration.
    pub syncs: u64,
    pub sync_ms: f64,
}

impl Observation {
    pub fn members(&self) -> impl Iterator<Item = (&Member, Trend)> {
        self.cluster.members.iter().zip(self.trends.iter().copied())
    }

    pub fn reports(&self) -> impl Iterator<Item = (&Member, &Report)> {
        self.cluster.members.iter().filter_map(|it| Some((it, it.report.as_ref()?)))
    }

    pub fn recent_activities(&self) -> impl Iterator<Item = (&Member, &RecentActivity)> {
        self.reports().filter_map(|(member, report)| Some((member, report.recent.as_ref()?)))
    }

    /// The round-trip times between two members, as measured by the one with the lower median.
    pub fn round_trip<'a>(&self, one: &'a Member, other: &'a Member) -> Option<&'a RoundTrip> {
        let measured = |(from, to): (&'a Member, &Member)| {
            let trips = &from.report.as_ref()?.recent.as_ref()?.round_trips;
            trips.iter().find(|trip| trip.peer == to.id && to.error.is_none())
        };
        let both = [(one, other), (other, one)].into_iter().filter_map(measured);
        both.min_by(|a, b| a.median_ms.total_cmp(&b.median_ms))
    }

    /// Whether all recent round trips took at least half of the heartbeat interval. That indicates
    /// a slow link, because CPU load would delay only some of them.
    pub fn is_slow_link(&self, trip: &RoundTrip) -> bool {
        let limit = (f64::from(self.cluster.heartbeat_ms) / 2.0).max(SLOW_LINK_MIN_MS);
        trip.count >= 3 && trip.least_ms >= limit
    }

    pub fn member(&self, id: u64) -> Option<&Member> {
        self.cluster.members.iter().find(|member| member.id == id)
    }

    /// The report with the highest applied index, preferring members that serve clients.
    pub fn newest_report(&self) -> Option<&Report> {
        let reports = self.reports().map(|(_, report)| report);
        reports.max_by_key(|report| (!report.refuses_clients, report.applied))
    }

    /// The active alarms, as pairs of member ID and alarm name.
    pub fn alarms(&self) -> &[(u64, String)] {
        self.newest_report().map_or(&[], |report| &report.alarms)
    }

    pub fn has_alarm(&self, name: &str) -> bool {
        self.alarms().iter().any(|(_, alarm)| alarm == name)
    }

    /// Whether the member ID of an alarm is that of a standby's fence.
    pub fn is_fence(&self, alarm: &(u64, String)) -> bool {
        alarm.1 == "CORRUPT" && is_fence(alarm.0) && self.member(alarm.0).is_none()
    }

    /// Whether a standby has fenced this cluster.
    pub fn is_fenced(&self) -> bool {
        self.alarms().iter().any(|alarm| self.is_fence(alarm))
    }

    /// The best view of the replication from a primary: the leader's, which the others copy.
    pub fn standby(&self) -> Option<&Standby> {
        let all = self.reports().filter_map(|(_, report)| Some((report, report.standby.as_ref()?)));
        let rank = |(report, standby): &(&Report, &Standby)| {
            let leads = report.role == Role::Leader && report.leader.is_some();
            (leads, !standby.status.endpoints.is_empty(), report.applied)
        };
        all.max_by_key(rank).map(|(_, standby)| standby)
    }

    pub fn is_standby(&self) -> bool {
        self.standby().is_some_and(|standby| standby.status.role().is_standby())
    }

    /// Whether the cluster is a standby that serves at most serializable reads.
    pub fn lacks_primary(&self) -> bool {
        self.is_standby() && self.standby().is_some_and(|standby| !standby.status.is_connected)
    }

    /// Whether key reads may be stale, because the member that serves them has no leader. The demo
    /// reads from a member that has a leader, if there is any.
    pub fn may_be_stale(&self) -> bool {
        let serves_reads = |member: &Member| self.is_demo() || member.id == self.cluster.viewpoint;
        !self.reports().any(|(member, report)| serves_reads(member) && report.leader.is_some())
    }

    pub fn is_demo(&self) -> bool {
        self.cluster.viewpoint == 0
    }

    pub fn can_inject_faults(&self) -> bool {
        self.is_demo() && !self.cluster.is_restricted
    }
}

/// Keeps samples of recent reports, oldest first, to compute trends.
#[derive(Default)]
pub struct Observer {
    cluster_id: u64,
    samples: VecDeque<Sample>,
}

struct Sample {
    at_ms: f64,
    committed: u64,
    /// Each member's ID, its number of fsyncs, and their total duration in seconds.
    disks: Vec<(u64, u64, f64)>,
}

impl Observer {
    /// Records a response and computes the trends. `at_ms` is its arrival time on a monotonic
    /// clock.
    pub fn observe(&mut self, cluster: Cluster, at_ms: f64) -> Observation {
        let is_same = cluster.cluster_id == self.cluster_id;
        self.samples.retain(|sample| is_same && at_ms - sample.at_ms <= WINDOW_MS);
        self.cluster_id = cluster.cluster_id;
        let mut observation = Observation { cluster, trends: Vec::new() };
        clocks::align_timestamps(&mut observation);
        // Ignore diverged members, whose log indexes are not comparable with the cluster's.
        let serving = observation.reports().filter(|(_, report)| !report.refuses_clients);
        let committed = serving.map(|(_, report)| report.committed).max().unwrap_or(0);
        let disks = observation
            .reports()
            .map(|(it, Report { disk, .. })| (it.id, disk.syncs, disk.sync_seconds));
        self.samples.push_back(Sample { at_ms, committed, disks: disks.collect() });
        let trend = |member: &Member| Some(self.trend(member.id, member.report.as_ref()?, at_ms));
        observation.trends =
            observation.cluster.members.iter().map(|it| trend(it).unwrap_or_default()).collect();
        observation
    }

    fn trend(&self, id: u64, report: &Report, at_ms: f64) -> Trend {
        let is_missed =
            |it: &Sample| at_ms - it.at_ms >= LAG_THRESHOLD_MS && it.committed > report.applied;
        let committed = self.samples.iter().map(|sample| sample.committed).max().unwrap_or(0);
        let lag = self.samples.iter().any(is_missed).then(|| committed - report.applied);

        if let Some(RecentActivity { sample, .. }) = &report.recent {
            return Trend { lag, syncs: sample.syncs.count, sync_ms: sample.syncs.mean_ms() };
        }
        let now = (report.disk.syncs, report.disk.sync_seconds);
        let mut first = now;
        let disks = self.samples.iter().rev().flat_map(|sample| &sample.disks);
        for (_, syncs, seconds) in disks.filter(|disk| disk.0 == id) {
            // The counters reset when the member restarts.
            if *syncs > first.0 || *seconds > first.1 {
                break;
            }
            first = (*syncs, *seconds);
        }
        let syncs = now.0 - first.0;
        Trend { lag, syncs, sync_ms: (now.1 - first.1) * 1e3 / syncs.max(1) as f64 }
    }
}
