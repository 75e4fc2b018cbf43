//! Converts a real cluster's state to the laboratory's, so that the same components can render it.

use coracle_api::console::{Cluster, Entry, Member, ProcessState, Report};
use coracle_core::trace::{Change, Role};
use coracle_ctl::findings::leadership::cannot_reach;
use coracle_ctl::findings::observation::{Observation, Trend};
use coracle_lab::describe::entry_label;
use coracle_lab::protocol::{
    Condition, Lab, LinkView, LogView, MILLISECOND, Network, NodeNumber, NodeView, PutRejection,
};
use coracle_web::cluster_view::live::{LiveCluster, MemberLabel};

use crate::activity::names::shorten_names;
use crate::strings;
use crate::strings::warnings::{has_slow_syncs, is_nearly_full};

/// The number of characters of a member's name that fit next to its node in the diagram.
const NAME_CHARS_MAX: usize = 9;
const NO_DELAY: Network = Network { delay_us: 0, jitter_us: 0, loss_ppm: 0, duplicate_ppm: 0 };

pub(crate) fn to_lab_state(observation: &Observation) -> (Lab, LiveCluster) {
    let cluster = &observation.cluster;
    let nodes =
        observation.members().zip(1..=NodeNumber::MAX).map(|(it, id)| node(observation, id, it));
    let lab = Lab {
        nodes: nodes.collect(),
        links: links(observation),
        network: NO_DELAY,
        heartbeat_ms: cluster.heartbeat_ms,
        election_ms: cluster.election_ms,
        ..Lab::default()
    };
    let names: Vec<_> =
        observation.members().map(|(member, _)| strings::member_name(member)).collect();
    let labels = observation.members().zip(shorten_names(&names, NAME_CHARS_MAX));
    let labels = labels.map(|((member, trend), short)| label(member, trend, short)).collect();
    (
        lab,
        LiveCluster {
            can_inject_faults: observation.can_inject_faults(),
            labels,
            round_trips: round_trips(observation),
        },
    )
}

fn label(member: &Member, trend: Trend, short_name: String) -> MemberLabel {
    let (status, is_unhealthy) = strings::status(member, trend);
    MemberLabel {
        name: strings::member_name(member),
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
        // A starting node is drawn without a role or a term. Its label says why they are unknown.
        _ => Condition::Starting,
    }
}

fn node(observation: &Observation, id: NodeNumber, (member, trend): (&Member, Trend)) -> NodeView {
    let (cluster, unknown) = (&observation.cluster, Report::default());
    let report = member.report.as_ref().unwrap_or(&unknown);
    let refusal = match () {
        () if observation.has_alarm("CORRUPT") => Some(PutRejection::Corrupt),
        () => observation.has_alarm("NOSPACE").then_some(PutRejection::NoSpace),
    };
    NodeView {
        id,
        member: member.id,
        condition: condition(member),
        role: if member.is_learner { Role::Learner } else { report.role },
        term: report.term,
        leader: report.leader.and_then(|leader| node_number(cluster, leader)),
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
        tail: report.tail.iter().map(describe_entry).collect(),
        ..NodeView::default()
    }
}

fn describe_entry(entry: &Entry) -> String {
    match &entry.first_write {
        Some(write) => format!("txn {}", entry_label(write)),
        // The backup and divergence detection replicate their progress marks as empty lease
        // checkpoints.
        None if entry.change == (Change::LeaseCheckpoint { leases: 0 }) => {
            strings::PROGRESS_MARK.to_owned()
        }
        None => entry_label(&entry.change),
    }
}

fn round_trips(observation: &Observation) -> Vec<((NodeNumber, NodeNumber), (String, bool))> {
    let members = || observation.cluster.members.iter().zip(1..=NodeNumber::MAX);
    let mut all = Vec::new();
    for (one, a) in members() {
        for (other, b) in members().filter(|(_, b)| a < *b) {
            let rtt = observation.round_trip(one, other);
            all.extend(rtt.map(|it| {
                ((a, b), (strings::format_millis(it.median_ms), observation.is_slow_link(it)))
            }));
        }
    }
    all
}

fn node_number(cluster: &Cluster, id: u64) -> Option<NodeNumber> {
    cluster.members.iter().zip(1..=NodeNumber::MAX).find(|it| it.0.id == id).map(|it| it.1)
}

/// The faults injected into the demo's links or, in a real cluster, the peer connections that
/// members report as down.
fn links(observation: &Observation) -> Vec<LinkView> {
    let cluster = &observation.cluster;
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
    for (one, a) in members().filter(|_| !observation.is_demo()) {
        for (other, b) in members().filter(|(_, b)| a < *b) {
            if cannot_reach(cluster, one, other) || cannot_reach(cluster, other, one) {
                add(a, b, true, None);
            }
        }
    }
    links
}
