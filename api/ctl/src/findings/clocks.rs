//! Findings about clock skew between members.

use std::collections::BTreeMap;

use super::display::{format_seconds, member_name, member_names};
use super::kind::FindingKind;
use super::observation::Observation;
use super::warnings::{Warning, warning};

/// The tolerated clock skew, as in etcd.
const MAX_SKEW_MS: u64 = 1_000;
const CLOCK_SKEW_ADVICE: &str = "Check time synchronization, for example with timedatectl. Leases \
    and elections do not depend on wall-clock time, but certificates, JWTs, logs and revision \
    timestamps do.";

/// Each member's clock offset, as measured by the member that has measurements for the most peers.
fn clock_offsets(observation: &Observation) -> BTreeMap<u64, i64> {
    let views = observation.reports().map(|(member, report)| {
        let peers = report.contacts.iter().filter_map(|it| Some((it.peer, it.clock_ahead_ms?)));
        peers.chain([(member.id, 0)]).collect()
    });
    views.max_by_key(BTreeMap::len).unwrap_or_default()
}

/// Converts the timestamps in the reports to the clock of the queried member, because event ages
/// are computed against that clock.
pub(super) fn align_timestamps(observation: &mut Observation) {
    let offsets = clock_offsets(observation);
    let Some(own) = offsets.get(&observation.cluster.viewpoint) else { return };
    for member in &mut observation.cluster.members {
        let offset = offsets.get(&member.id).filter(|it| it.abs_diff(*own) > MAX_SKEW_MS);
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

/// Reports clock skew. A specific member is blamed only if a majority of the clocks agree with each
/// other.
pub(super) fn findings(observation: &Observation) -> Vec<Warning> {
    let known = clock_offsets(observation)
        .into_iter()
        .filter_map(|(id, it)| Some((it, observation.member(id)?)));
    let mut clocks: Vec<_> = known.collect();
    clocks.sort_by_key(|(offset, _)| *offset);
    let [(least, earliest), .., (most, latest)] = clocks[..] else { return Vec::new() };
    if most.abs_diff(least) <= MAX_SKEW_MS {
        return Vec::new();
    }
    let (median, _) = clocks[clocks.len() / 2];
    let (mut right, wrong): (Vec<_>, Vec<_>) =
        clocks.into_iter().partition(|(offset, _)| offset.abs_diff(median) <= MAX_SKEW_MS);
    if wrong.is_empty() || right.len() <= wrong.len() {
        let pair = member_names(&[earliest, latest]);
        let title = format!("The clocks of {pair} differ by {}", format_skew(least, most));
        return vec![warning(FindingKind::Clock, title, CLOCK_SKEW_ADVICE)];
    }
    right.sort_by_key(|&(_, member)| &member.name);
    let others = member_names(&right.into_iter().map(|(_, member)| member).collect::<Vec<_>>());
    let blame = |(offset, member)| {
        let side = if offset > median { "ahead of" } else { "behind" };
        let amount = format_skew(offset, median);
        let title =
            format!("The clock of {} is {amount} {side} those of {others}", member_name(member));
        warning(FindingKind::Clock, title, CLOCK_SKEW_ADVICE)
    };
    wrong.into_iter().map(blame).collect()
}

fn format_skew(one_ms: i64, other_ms: i64) -> String {
    format_seconds(one_ms.abs_diff(other_ms).saturating_add(500) / 1_000)
}
