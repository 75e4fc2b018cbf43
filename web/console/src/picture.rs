//! Converts the state of a real cluster to the laboratory's, so that the same components draw it.

use coracle_api::console::{Cluster, Entry, Member, ProcessState, Report};
use coracle_core::trace::{Change, Role};
use coracle_ctl::findings::leadership::cannot_reach;
use coracle_ctl::findings::observation::{Observation, Trend};
use coracle_lab::conductor::entry_label;
use coracle_lab::protocol::{
    Condition, Lab, LinkView, LogView, MILLISECOND, Network, NodeNumber, NodeView, PutRejection,
};
use coracle_web::cluster_view::live::{LiveCluster, MemberLabel};

use crate::activity::names::shortened;
use crate::words;
use crate::words::warnings::{has_slow_syncs, is_nearly_full};

/// The number of characters of a name that fit beside a node.
const NAME_MAX: usize = 9;
const NO_DELAY: Network = Network { delay_us: 0, jitter_us: 0, loss_ppm: 0, duplicate_ppm: 0 };

pub(crate) fn picture(seen: &Observation) -> (Lab, LiveCluster) {
    let cluster = &seen.cluster;
    let nodes = seen.members().zip(1..=NodeNumber::MAX).map(|(it, id)| node(seen, id, it));
    let lab = Lab {
        nodes: nodes.collect(),
        links: links(seen),
        network: NO_DELAY,
        heartbeat_ms: cluster.heartbeat_ms,
        election_ms: cluster.election_ms,
        ..Lab::default()
    };
    let names: Vec<_> = seen.members().map(|(member, _)| words::member_name(member)).collect();
    let labels = seen.members().zip(shortened(&names, NAME_MAX));
    let labels = labels.map(|((member, trend), short)| label(member, trend, short)).collect();
    (lab, LiveCluster { is_demo: seen.is_demo(), labels, round_trips: round_trips(seen) })
}

fn label(member: &Member, trend: Trend, short_name: String) -> MemberLabel {
    let (status, is_unhealthy) = words::status(member, trend);
    MemberLabel {
        name: words::member_name(member),
        short_name,
        status,
        is_unhealthy,
        has_warning: is_unhealthy
            || has_slow_syncs(trend)
            || member.report.as_ref().is_some_and(|it| is_nearly_full(it) || it.refuses_clients),
        is_unknown: condition(member) == Condition::Starting,
    }
}

fn condition(member: &Member) -> Condition {
    match &member.process {
        Some(ProcessState::Killed) => Condition::Down,
        Some(ProcessState::Removed) => Condition::Removed,
        Some(ProcessState::Paused(_)) => Condition::Paused,
        Some(ProcessState::Stopped(reason)) => Condition::Stopped(reason.clone()),
        _ if member.report.is_some() => Condition::Up,
        // Such a node is drawn without a role and a term. Its label says why they are unknown.
        _ => Condition::Starting,
    }
}

fn node(seen: &Observation, id: NodeNumber, (member, trend): (&Member, Trend)) -> NodeView {
    let (cluster, unknown) = (&seen.cluster, Report::default());
    let report = member.report.as_ref().unwrap_or(&unknown);
    let refusal = match () {
        () if seen.has_alarm("CORRUPT") => Some(PutRejection::Corrupt),
        () => seen.has_alarm("NOSPACE").then_some(PutRejection::NoSpace),
    };
    NodeView {
        id,
        member: member.id,
        condition: condition(member),
        role: if member.is_learner { Role::Learner } else { report.role },
        term: report.term,
        leader: report.leader.and_then(|leader| number(cluster, leader)),
        voters: cluster.members.iter().filter(|it| it.is_voter()).map(|it| it.id).collect(),
        last_index: report.last_index,
        commit: report.committed,
        applied: report.applied,
        revision: report.revision,
        disk_latency_us: (trend.sync_ms * 1e3) as u32,
        disk_busy_until: report.disk.stalled_ms.saturating_mul(MILLISECOND),
        refusal,
        clock_permille: 1000,
        log: LogView {
            first: report.tail.first().map_or(report.last_index + 1, |entry| entry.index),
            terms: report.tail.iter().map(|entry| (entry.term, entry.index + 1)).collect(),
            durable: 0,
        },
        tail: report.tail.iter().map(entry).collect(),
        ..NodeView::default()
    }
}

fn entry(entry: &Entry) -> String {
    match &entry.first_write {
        Some(write) => format!("txn {}", entry_label(write)),
        // The backup and the comparison of members put their marks on an empty checkpoint.
        None if entry.change == (Change::LeaseCheckpoint { leases: 0 }) => words::MARK.to_owned(),
        None => entry_label(&entry.change),
    }
}

fn round_trips(seen: &Observation) -> Vec<((NodeNumber, NodeNumber), (String, bool))> {
    let members = || seen.cluster.members.iter().zip(1..=NodeNumber::MAX);
    let mut all = Vec::new();
    for (one, a) in members() {
        for (other, b) in members().filter(|(_, b)| a < *b) {
            let trip = seen.round_trip(one, other);
            all.extend(
                trip.map(|it| ((a, b), (words::format_millis(it.median_ms), seen.is_slow(it)))),
            );
        }
    }
    all
}

fn number(cluster: &Cluster, id: u64) -> Option<NodeNumber> {
    cluster.members.iter().zip(1..=NodeNumber::MAX).find(|it| it.0.id == id).map(|it| it.1)
}

/// The faults of the demo's relays, or else the connections that members miss.
fn links(seen: &Observation) -> Vec<LinkView> {
    let cluster = &seen.cluster;
    let mut links = Vec::new();
    let mut add = |a, b, cut, own| {
        links.extend([(a, b), (b, a)].map(|(from, to)| LinkView { from, to, cut, own }));
    };
    for link in &cluster.links {
        let delay_us = link.delay_ms.saturating_mul(1_000);
        add(
            link.a,
            link.b,
            link.is_cut,
            (delay_us > 0).then_some(Network { delay_us, ..NO_DELAY }),
        );
    }
    let members = || cluster.members.iter().zip(1..=NodeNumber::MAX);
    for (one, a) in members().filter(|_| !seen.is_demo()) {
        for (other, b) in members().filter(|(_, b)| a < *b) {
            if cannot_reach(cluster, one, other) || cannot_reach(cluster, other, one) {
                add(a, b, true, None);
            }
        }
    }
    links
}
