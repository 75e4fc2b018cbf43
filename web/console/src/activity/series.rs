//! Computes the charts' data series from the members' samples.

use std::collections::BTreeMap;

use coracle_api::console::{MemberResponse, Sample, Timeline, Timing};

use super::name;
use super::names::shorten_names;
use super::scale::Unit;
use crate::chart_data::{Metric, MissingMember, MissingReason, Series};
use crate::location::Tab;
use crate::strings::charts as text;
use crate::strings::warnings::SLOW_SYNC_MS;

type Member = MemberResponse<Timeline>;

/// The maximum number of peer links in a chart. Five members have ten links, which would be
/// unreadable.
const LINKS_MAX: usize = 5;

/// The maximum length of a member's name in the label of a per-member series, and in that of a
/// per-link series.
const MEMBER_NAME_CHARS_MAX: usize = 12;
const LINK_NAME_CHARS_MAX: usize = 6;

pub(super) fn tab_metrics(tab: Tab) -> [Metric; 3] {
    match tab {
        Tab::Overview => [Metric::P99Latency, Metric::SyncLatency, Metric::Requests],
        Tab::Requests => [Metric::RequestsByKind, Metric::ReadLatency, Metric::MaxLatency],
        Tab::Disks => [Metric::SyncLatency, Metric::WriteLatency, Metric::Lag],
        Tab::Network => [Metric::RoundTrip, Metric::Traffic, Metric::Lag],
        Tab::Cpu => [Metric::Cpu, Metric::Memory, Metric::Requests],
        Tab::Store => [Metric::Size, Metric::Keys, Metric::Written],
        Tab::Connections => [Metric::Connections, Metric::Watchers, Metric::Leases],
    }
}

pub(crate) struct Plot {
    pub(crate) unit: Unit,
    pub(crate) lines: Vec<Series>,
    pub(crate) limit: Option<Limit>,
    /// The members that are missing from series that aggregate all members.
    pub(crate) missing_members: Vec<MissingMember>,
}

pub(crate) struct Limit {
    pub(crate) value: f64,
    pub(crate) label: String,
}

pub(crate) fn plot(metric: Metric, members: &[Member], quota: Option<u64>) -> Plot {
    let plain = |unit, lines| Plot { unit, lines, limit: None, missing_members: Vec::new() };
    let per_member = |unit, value: fn(&Sample) -> Option<f64>| {
        let lines = members.iter().zip(member_labels(members, MEMBER_NAME_CHARS_MAX));
        plain(
            unit,
            lines.map(|(member, label)| member_series(metric, member, label, value)).collect(),
        )
    };
    let combined =
        |unit, lines| Plot { missing_members: find_missing_members(members), ..plain(unit, lines) };
    let quota = quota.map(|bytes| Limit { value: bytes as f64, label: text::QUOTA.to_owned() });
    match metric {
        Metric::Requests => per_member(Unit::PerSecond, request_rate),
        Metric::AllRequests => {
            combined(Unit::PerSecond, vec![total_rate(members, "", request_count)])
        }
        Metric::RequestsByKind => combined(Unit::PerSecond, rates_by_kind(members)),
        Metric::Traffic => {
            let read = total_rate(members, text::READ, |it| it.read_bytes);
            let written = total_rate(members, text::WRITTEN, |it| it.written_bytes);
            combined(Unit::BytesPerSecond, vec![read, written])
        }
        Metric::Written => per_member(Unit::BytesPerSecond, |it| per_second(it, it.written_bytes)),
        Metric::P99Latency => per_member(Unit::Millis, Sample::p99_ms),
        Metric::WriteLatency => per_member(Unit::Millis, |it| mean_latency_ms(it.writes())),
        Metric::ReadLatency => per_member(Unit::Millis, |it| mean_latency_ms(it.reads)),
        Metric::MaxLatency => {
            per_member(Unit::Millis, |it| (it.longest_us > 0).then(|| it.longest_us as f64 / 1e3))
        }
        Metric::SyncLatency => {
            let limit = Limit { value: SLOW_SYNC_MS, label: text::threshold_label(SLOW_SYNC_MS) };
            Plot { limit: Some(limit), ..per_member(Unit::Millis, |it| mean_latency_ms(it.syncs)) }
        }
        Metric::RoundTrip => plain(Unit::Millis, slowest_links(members)),
        Metric::Lag => per_member(Unit::Count, |it| Some(it.lag as f64)),
        Metric::Cpu => per_member(Unit::Percent, |it| Some(per_second(it, it.cpu_us)? / 1e4)),
        Metric::Memory => per_member(Unit::Bytes, |it| Some(it.memory? as f64)),
        Metric::Size => Plot { limit: quota, ..per_member(Unit::Bytes, |it| Some(it.size as f64)) },
        Metric::LargestSize => {
            Plot { limit: quota, ..combined(Unit::Bytes, vec![largest_size(members)]) }
        }
        Metric::Keys => per_member(Unit::Count, |it| Some(it.keys as f64)),
        Metric::Watchers => per_member(Unit::Count, |it| Some(it.watchers as f64)),
        Metric::Connections => per_member(Unit::Count, |it| Some(it.connections? as f64)),
        Metric::Leases => per_member(Unit::Count, |it| Some(it.leases? as f64)),
    }
}

fn member_labels(members: &[Member], max_chars: usize) -> Vec<String> {
    shorten_names(&members.iter().map(name).collect::<Vec<_>>(), max_chars)
}

fn find_missing_members(members: &[Member]) -> Vec<MissingMember> {
    let start = |member: &Member| samples(member).next().map(|it| it.at_ms);
    let first = members.iter().filter_map(start).min().unwrap_or(0);
    let one = |member: &Member| {
        let step_ms = member.answer.as_ref().map_or(0, |it| it.step_ms);
        let is_complete = start(member).is_some_and(|start| start <= first + step_ms);
        let end_ms = samples(member).last().map(|it| it.at_ms + it.millis.min(step_ms));
        MissingMember { name: name(member), since_ms: end_ms.filter(|_| is_complete) }
    };
    members.iter().filter(|it| it.answer.is_none() || it.error.is_some()).map(one).collect()
}

fn member_series(
    metric: Metric,
    member: &Member,
    label: String,
    value: fn(&Sample) -> Option<f64>,
) -> Series {
    let values: BTreeMap<_, _> =
        samples(member).filter_map(|it| Some((it.at_ms, value(it)?))).collect();
    let is_omitted = match metric {
        Metric::P99Latency => samples(member).any(lacks_p99),
        Metric::Memory | Metric::Connections | Metric::Leases => samples(member).count() > 0,
        _ => false,
    };
    let missing_reason = match &member.answer {
        _ if member.error.is_some() => Some(MissingReason::NoResponse),
        None => Some(MissingReason::NotRecorded),
        Some(_) => (values.is_empty() && is_omitted).then_some(MissingReason::NotRecorded),
    };
    Series { name: name(member), label, values, missing_reason }
}

/// Whether the sample was written before 0.4.0, and so has request counts but no latencies.
fn lacks_p99(sample: &Sample) -> bool {
    sample.durations.is_empty() && sample.reads.plus(sample.writes()).count > 0
}

fn request_count(sample: &Sample) -> u64 {
    sample.reads.plus(sample.writes()).count.saturating_add(sample.others)
}

pub(crate) fn request_rate(sample: &Sample) -> Option<f64> {
    per_second(sample, request_count(sample))
}

pub(crate) fn samples(member: &Member) -> impl Iterator<Item = &Sample> {
    member.answer.iter().flat_map(|timeline| &timeline.samples)
}

fn mean_latency_ms(timing: Timing) -> Option<f64> {
    (timing.count > 0).then(|| timing.mean_ms())
}

fn per_second(sample: &Sample, amount: u64) -> Option<f64> {
    (sample.millis > 0).then(|| amount as f64 * 1e3 / sample.millis as f64)
}

fn rates_by_kind(members: &[Member]) -> Vec<Series> {
    vec![
        total_rate(members, text::READ, |it| it.reads.count),
        total_rate(members, text::PUT, |it| it.puts.count),
        total_rate(members, text::TXN, |it| it.txns.count),
        total_rate(members, text::DELETE, |it| it.deletes.count),
        total_rate(members, text::OTHER, |it| it.others),
        total_rate(members, text::FAILED, |it| it.failed),
    ]
}

/// The per-second rate of `amount`, summed over all members.
fn total_rate(members: &[Member], name: &str, amount: fn(&Sample) -> u64) -> Series {
    let mut values = BTreeMap::new();
    for sample in members.iter().flat_map(samples) {
        if let Some(total_rate) = per_second(sample, amount(sample)) {
            *values.entry(sample.at_ms).or_default() += total_rate;
        }
    }
    Series { name: name.to_owned(), label: name.to_owned(), values, missing_reason: None }
}

fn largest_size(members: &[Member]) -> Series {
    let mut values = BTreeMap::new();
    for sample in members.iter().flat_map(samples) {
        let largest = values.entry(sample.at_ms).or_insert(0.0);
        *largest = f64::max(*largest, sample.size as f64);
    }
    Series { values, ..Series::default() }
}

/// The series of the slowest links. They are in member order, so that a link keeps its colour as
/// long as the same links are shown.
fn slowest_links(members: &[Member]) -> Vec<Series> {
    let mut links = Vec::new();
    let ends: Vec<_> = members.iter().zip(member_labels(members, LINK_NAME_CHARS_MAX)).collect();
    for (index, (one, from)) in ends.iter().enumerate() {
        let link = |(other, to): &(&Member, String)| round_trip(one, other, format!("{from}–{to}"));
        links.extend(ends[index + 1..].iter().map(link));
    }
    let mut ranked: Vec<_> = links.into_iter().enumerate().collect();
    ranked.sort_by(|(_, one), (_, other)| other.max_value().total_cmp(&one.max_value()));
    ranked.truncate(LINKS_MAX);
    ranked.sort_by_key(|(index, _)| *index);
    ranked.into_iter().map(|(_, link)| link).collect()
}

/// The round-trip time of a link. Both members measure it, and the series takes the minimum.
fn round_trip(one: &Member, other: &Member, label: String) -> Series {
    let mut values = BTreeMap::new();
    for (from, to) in [(one, other), (other, one)] {
        for sample in samples(from) {
            let trips = sample.round_trips.iter().find(|(peer, _)| *peer == to.id);
            if let Some(took) = trips.and_then(|(_, timing)| mean_latency_ms(*timing)) {
                let min = values.entry(sample.at_ms).or_insert(took);
                *min = took.min(*min);
            }
        }
    }
    Series { name: format!("{}–{}", name(one), name(other)), label, values, missing_reason: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member that has served ten puts in five seconds, and made ten round trips to `peer`.
    fn member(id: &str, peer: &str, micros: u64) -> Member {
        let puts = Timing { count: 10, micros };
        let round_trips = vec![(peer.into(), puts)];
        let samples = vec![Sample { millis: 5_000, puts, round_trips, ..Sample::default() }];
        let answer = Some(Timeline { samples, ..Timeline::default() });
        MemberResponse { id: id.into(), answer, ..MemberResponse::default() }
    }

    fn find_series(metric: Metric, members: &[Member], name: &str) -> Series {
        plot(metric, members, None)
            .lines
            .into_iter()
            .find(|member_series| member_series.name == name)
            .unwrap()
    }

    #[test]
    fn rates_are_summed_and_a_link_uses_the_lower_round_trip_time() {
        let members = [member("a", "b", 30_000), member("b", "a", 90_000)];
        let value = |metric, name| find_series(metric, &members, name).values.get(&0).copied();
        assert_eq!(value(Metric::RequestsByKind, "put"), Some(4.0));
        assert_eq!(value(Metric::RoundTrip, "a–b"), Some(3.0));
        assert_eq!(value(Metric::WriteLatency, "b"), Some(9.0));
        assert_eq!(value(Metric::ReadLatency, "b"), None);
    }

    #[test]
    fn missing_data_has_a_reason_and_marks_sums_as_partial() {
        let unresponsive = MemberResponse {
            id: "b".into(),
            error: Some("timed out".into()),
            ..MemberResponse::default()
        };
        let members = [member("a", "b", 30_000), unresponsive];
        for (metric, name, missing_reason) in [
            (Metric::Requests, "b", Some(MissingReason::NoResponse)),
            (Metric::P99Latency, "a", Some(MissingReason::NotRecorded)),
            (Metric::Memory, "a", Some(MissingReason::NotRecorded)),
            (Metric::ReadLatency, "a", None),
        ] {
            let member_series = find_series(metric, &members, name);
            assert_eq!(
                (member_series.missing_reason, member_series.values.len()),
                (missing_reason, 0),
                "{metric:?}"
            );
        }
        assert_eq!(
            plot(Metric::AllRequests, &members, None).missing_members,
            [MissingMember { name: "b".into(), since_ms: None }]
        );
        assert!(plot(Metric::Requests, &members, None).missing_members.is_empty());
    }

    #[test]
    fn a_sum_includes_the_cached_history_of_an_unresponsive_member() {
        let mut cached = MemberResponse { error: Some("timed out".into()), ..member("b", "a", 1) };
        cached.answer.as_mut().unwrap().step_ms = 5_000;
        let sum = plot(Metric::AllRequests, &[member("a", "b", 1), cached], None);
        assert_eq!(sum.lines[0].values, [(0, 4.0)].into());
        assert_eq!(
            sum.missing_members,
            [MissingMember { name: "b".into(), since_ms: Some(5_000) }]
        );
    }

    #[test]
    fn the_slowest_link_of_five_members_is_among_those_shown() {
        let mut members = ["a", "b", "c", "d", "e"].map(|id| member(id, "a", 1_000));
        members[4] = member("e", "d", 900_000);
        assert_eq!(plot(Metric::RoundTrip, &members, None).lines.len(), LINKS_MAX);
        assert_eq!(find_series(Metric::RoundTrip, &members, "d–e").max_value(), 90.0);
    }
}
