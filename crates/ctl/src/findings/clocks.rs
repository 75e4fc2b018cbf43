//! Members whose clocks are off.

use std::collections::BTreeMap;

use super::observation::Observation;
use super::warnings::{Warning, warning};
use super::words::{duration, name, names};

/// Clocks may differ by this much, as in etcd.
const DRIFT_MS: u64 = 1_000;
const ADVICE: &str = "Check time synchronization, for example with timedatectl. Leases and \
                      elections do not depend on wall-clock time, but certificates, JWTs, logs and \
                      revision timestamps do.";

/// How far each member's clock is ahead of that of the member that knows most clocks.
fn offsets(seen: &Observation) -> BTreeMap<u64, i64> {
    let views = seen.reports().map(|(member, report)| {
        let peers = report.contacts.iter().filter_map(|it| Some((it.peer, it.clock_ahead_ms?)));
        peers.chain([(member.id, 0)]).collect()
    });
    views.max_by_key(BTreeMap::len).unwrap_or_default()
}

/// Converts the times in the reports to the asking member's clock, from which ages are computed.
pub(super) fn align(seen: &mut Observation) {
    let offsets = offsets(seen);
    let Some(own) = offsets.get(&seen.cluster.viewpoint) else { return };
    for member in &mut seen.cluster.members {
        let offset = offsets.get(&member.id).filter(|it| it.abs_diff(*own) > DRIFT_MS);
        let Some((report, offset)) = member.report.as_mut().zip(offset) else { continue };
        let events = report.recent.iter_mut().flat_map(|recent| &mut recent.events);
        let times = events
            .map(|it| &mut it.at_ms)
            .chain(report.slow_requests.iter_mut().map(|it| &mut it.at_ms))
            .chain(report.self_healing.iter_mut().map(|it| &mut it.at_ms))
            .chain(report.differences.iter_mut().map(|it| &mut it.since_ms));
        times.for_each(|time| *time = time.saturating_add_signed(own.saturating_sub(*offset)));
    }
}

/// Blames a member only if most clocks agree with each other.
pub(super) fn all(seen: &Observation) -> Vec<Warning> {
    let known = offsets(seen).into_iter().filter_map(|(id, it)| Some((it, seen.member(id)?)));
    let mut clocks: Vec<_> = known.collect();
    clocks.sort_by_key(|(offset, _)| *offset);
    let [(least, earliest), .., (most, latest)] = clocks[..] else { return Vec::new() };
    if most.abs_diff(least) <= DRIFT_MS {
        return Vec::new();
    }
    let (median, _) = clocks[clocks.len() / 2];
    let (mut right, wrong): (Vec<_>, Vec<_>) =
        clocks.into_iter().partition(|(offset, _)| offset.abs_diff(median) <= DRIFT_MS);
    if wrong.is_empty() || right.len() <= wrong.len() {
        let pair = names(&[earliest, latest]);
        let title = format!("The clocks of {pair} differ by {}", distance(least, most));
        return vec![warning("clock", title, ADVICE)];
    }
    right.sort_by_key(|&(_, member)| &member.name);
    let others = names(&right.into_iter().map(|(_, member)| member).collect::<Vec<_>>());
    let blame = |(offset, member)| {
        let side = if offset > median { "ahead of" } else { "behind" };
        let amount = distance(offset, median);
        let title = format!("The clock of {} is {amount} {side} those of {others}", name(member));
        warning("clock", title, ADVICE)
    };
    wrong.into_iter().map(blame).collect()
}

fn distance(one_ms: i64, other_ms: i64) -> String {
    duration(one_ms.abs_diff(other_ms).saturating_add(500) / 1_000)
}
