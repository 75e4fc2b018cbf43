//! Computes the lines of the charts from the members' samples.

use std::collections::BTreeMap;

use coracle_api::console::{MemberResponse, Sample, Timeline, Timing};

use super::name;
use super::names::shortened;
use super::scale::Unit;
use crate::place::Tab;
use crate::words::charts as text;
use crate::words::warnings::SLOW_SYNC_MS;

type Member = MemberResponse<Timeline>;

/// Five members have ten links, which one chart cannot tell apart.
const LINKS_MAX: usize = 5;

/// The characters of a member's name at the end of its own line, and of a link's line.
const NAME_MAX: usize = 12;
const LINK_END_MAX: usize = 6;

/// What a chart shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Measure {
    Requests,
    AllRequests,
    RequestsByKind,
    Traffic,
    Written,
    P99,
    WriteTime,
    ReadTime,
    Slowest,
    Sync,
    RoundTrip,
    Lag,
    Processor,
    Memory,
    Size,
    LargestSize,
    Keys,
    Watchers,
    Connections,
    Leases,
}

pub(super) fn measures(tab: Tab) -> [Measure; 3] {
    match tab {
        Tab::Overview => [Measure::P99, Measure::Sync, Measure::Requests],
        Tab::Requests => [Measure::RequestsByKind, Measure::ReadTime, Measure::Slowest],
        Tab::Disks => [Measure::Sync, Measure::WriteTime, Measure::Lag],
        Tab::Network => [Measure::RoundTrip, Measure::Traffic, Measure::Lag],
        Tab::Processor => [Measure::Processor, Measure::Memory, Measure::Requests],
        Tab::Store => [Measure::Size, Measure::Keys, Measure::Written],
        Tab::Connections => [Measure::Connections, Measure::Watchers, Measure::Leases],
    }
}

pub(crate) struct Plot {
    pub(crate) unit: Unit,
    pub(crate) lines: Vec<Series>,
    pub(crate) limit: Option<Limit>,
    /// The members that are missing from lines which combine all members.
    pub(crate) without: Vec<Missing>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Missing {
    pub(crate) name: String,
    /// The time up to which the member is included. Without it, any part of the sum may lack it.
    pub(crate) since_ms: Option<u64>,
}

pub(crate) struct Limit {
    pub(crate) value: f64,
    pub(crate) label: String,
}

#[derive(Default)]
pub(crate) struct Series {
    pub(crate) name: String,
    /// The name at the end of the line, which has little room.
    pub(crate) label: String,
    /// By the beginning of their step. A step in which nothing was measured has none.
    pub(crate) values: BTreeMap<u64, f64>,
    /// Why a member can have no values.
    pub(crate) absence: Option<Absence>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Absence {
    NoAnswer,
    /// Its release or its flags leave the measure out.
    NotRecorded,
}

impl Series {
    pub(crate) fn most(&self) -> f64 {
        self.values.values().copied().fold(0.0, f64::max)
    }
}

pub(crate) fn plot(measure: Measure, members: &[Member], quota: Option<u64>) -> Plot {
    let plain = |unit, lines| Plot { unit, lines, limit: None, without: Vec::new() };
    let each = |unit, value: fn(&Sample) -> Option<f64>| {
        let lines = members.iter().zip(labels(members, NAME_MAX));
        plain(unit, lines.map(|(member, label)| line(measure, member, label, value)).collect())
    };
    let combined = |unit, lines| Plot { without: missing(members), ..plain(unit, lines) };
    let quota = quota.map(|bytes| Limit { value: bytes as f64, label: text::QUOTA.to_owned() });
    match measure {
        Measure::Requests => each(Unit::PerSecond, request_rate),
        Measure::AllRequests => combined(Unit::PerSecond, vec![rate(members, "", requests)]),
        Measure::RequestsByKind => combined(Unit::PerSecond, kinds(members)),
        Measure::Traffic => {
            let read = rate(members, text::READ, |it| it.read_bytes);
            let written = rate(members, text::WRITTEN, |it| it.written_bytes);
            combined(Unit::BytesPerSecond, vec![read, written])
        }
        Measure::Written => each(Unit::BytesPerSecond, |it| per_second(it, it.written_bytes)),
        Measure::P99 => each(Unit::Millis, Sample::p99_ms),
        Measure::WriteTime => each(Unit::Millis, |it| mean(it.writes())),
        Measure::ReadTime => each(Unit::Millis, |it| mean(it.reads)),
        Measure::Slowest => {
            each(Unit::Millis, |it| (it.longest_us > 0).then(|| it.longest_us as f64 / 1e3))
        }
        Measure::Sync => {
            let limit = Limit { value: SLOW_SYNC_MS, label: text::warns_at(SLOW_SYNC_MS) };
            Plot { limit: Some(limit), ..each(Unit::Millis, |it| mean(it.syncs)) }
        }
        Measure::RoundTrip => plain(Unit::Millis, slowest_links(members)),
        Measure::Lag => each(Unit::Count, |it| Some(it.lag as f64)),
        Measure::Processor => each(Unit::Percent, |it| Some(per_second(it, it.cpu_us)? / 1e4)),
        Measure::Memory => each(Unit::Bytes, |it| Some(it.memory? as f64)),
        Measure::Size => Plot { limit: quota, ..each(Unit::Bytes, |it| Some(it.size as f64)) },
        Measure::LargestSize => {
            Plot { limit: quota, ..combined(Unit::Bytes, vec![largest_size(members)]) }
        }
        Measure::Keys => each(Unit::Count, |it| Some(it.keys as f64)),
        Measure::Watchers => each(Unit::Count, |it| Some(it.watchers as f64)),
        Measure::Connections => each(Unit::Count, |it| Some(it.connections? as f64)),
        Measure::Leases => each(Unit::Count, |it| Some(it.leases? as f64)),
    }
}

fn labels(members: &[Member], most: usize) -> Vec<String> {
    shortened(&members.iter().map(name).collect::<Vec<_>>(), most)
}

fn missing(members: &[Member]) -> Vec<Missing> {
    let start = |member: &Member| samples(member).next().map(|it| it.at_ms);
    let first = members.iter().filter_map(start).min().unwrap_or(0);
    let one = |member: &Member| {
        let step_ms = member.answer.as_ref().map_or(0, |it| it.step_ms);
        let is_whole = start(member).is_some_and(|start| start <= first + step_ms);
        let end_ms = samples(member).last().map(|it| it.at_ms + it.millis.min(step_ms));
        Missing { name: name(member), since_ms: end_ms.filter(|_| is_whole) }
    };
    members.iter().filter(|it| it.answer.is_none() || it.error.is_some()).map(one).collect()
}

fn line(
    measure: Measure,
    member: &Member,
    label: String,
    value: fn(&Sample) -> Option<f64>,
) -> Series {
    let values: BTreeMap<_, _> =
        samples(member).filter_map(|it| Some((it.at_ms, value(it)?))).collect();
    let is_omitted = match measure {
        Measure::P99 => samples(member).any(lacks_p99),
        Measure::Memory | Measure::Connections | Measure::Leases => samples(member).count() > 0,
        _ => false,
    };
    let absence = match &member.answer {
        _ if member.error.is_some() => Some(Absence::NoAnswer),
        None => Some(Absence::NotRecorded),
        Some(_) => (values.is_empty() && is_omitted).then_some(Absence::NotRecorded),
    };
    Series { name: name(member), label, values, absence }
}

/// Whether the sample is from 0.3.0, which counts requests without their durations.
pub(crate) fn lacks_p99(sample: &Sample) -> bool {
    sample.durations.is_empty() && sample.reads.plus(sample.writes()).count > 0
}

fn requests(sample: &Sample) -> u64 {
    sample.reads.plus(sample.writes()).count.saturating_add(sample.others)
}

pub(crate) fn request_rate(sample: &Sample) -> Option<f64> {
    per_second(sample, requests(sample))
}

pub(crate) fn samples(member: &Member) -> impl Iterator<Item = &Sample> {
    member.answer.iter().flat_map(|timeline| &timeline.samples)
}

fn mean(timing: Timing) -> Option<f64> {
    (timing.count > 0).then(|| timing.mean_ms())
}

fn per_second(sample: &Sample, amount: u64) -> Option<f64> {
    (sample.millis > 0).then(|| amount as f64 * 1e3 / sample.millis as f64)
}

fn kinds(members: &[Member]) -> Vec<Series> {
    vec![
        rate(members, text::READ, |it| it.reads.count),
        rate(members, text::PUT, |it| it.puts.count),
        rate(members, text::TXN, |it| it.txns.count),
        rate(members, text::DELETE, |it| it.deletes.count),
        rate(members, text::OTHER, |it| it.others),
        rate(members, text::FAILED, |it| it.failed),
    ]
}

/// The amount in a second, of all members together.
fn rate(members: &[Member], name: &str, amount: fn(&Sample) -> u64) -> Series {
    let mut values = BTreeMap::new();
    for sample in members.iter().flat_map(samples) {
        if let Some(rate) = per_second(sample, amount(sample)) {
            *values.entry(sample.at_ms).or_default() += rate;
        }
    }
    Series { name: name.to_owned(), label: name.to_owned(), values, absence: None }
}

fn largest_size(members: &[Member]) -> Series {
    let mut values = BTreeMap::new();
    for sample in members.iter().flat_map(samples) {
        let largest = values.entry(sample.at_ms).or_insert(0.0);
        *largest = f64::max(*largest, sample.size as f64);
    }
    Series { values, ..Series::default() }
}

/// In the order of the members, so that a link keeps its colour while the same links are shown.
fn slowest_links(members: &[Member]) -> Vec<Series> {
    let mut links = Vec::new();
    let ends: Vec<_> = members.iter().zip(labels(members, LINK_END_MAX)).collect();
    for (place, (one, from)) in ends.iter().enumerate() {
        let link = |(other, to): &(&Member, String)| round_trip(one, other, format!("{from}–{to}"));
        links.extend(ends[place + 1..].iter().map(link));
    }
    let mut ranked: Vec<_> = links.into_iter().enumerate().collect();
    ranked.sort_by(|(_, one), (_, other)| other.most().total_cmp(&one.most()));
    ranked.truncate(LINKS_MAX);
    ranked.sort_by_key(|(place, _)| *place);
    ranked.into_iter().map(|(_, link)| link).collect()
}

/// Both members measure their link, and the line has the shorter time.
fn round_trip(one: &Member, other: &Member, label: String) -> Series {
    let mut values = BTreeMap::new();
    for (from, to) in [(one, other), (other, one)] {
        for sample in samples(from) {
            let trips = sample.round_trips.iter().find(|(peer, _)| *peer == to.id);
            if let Some(took) = trips.and_then(|(_, timing)| mean(*timing)) {
                let least = values.entry(sample.at_ms).or_insert(took);
                *least = took.min(*least);
            }
        }
    }
    Series { name: format!("{}–{}", name(one), name(other)), label, values, absence: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Has made ten puts in five seconds, and as many round trips to `peer`.
    fn member(id: &str, peer: &str, micros: u64) -> Member {
        let puts = Timing { count: 10, micros };
        let round_trips = vec![(peer.into(), puts)];
        let samples = vec![Sample { millis: 5_000, puts, round_trips, ..Sample::default() }];
        let answer = Some(Timeline { samples, ..Timeline::default() });
        MemberResponse { id: id.into(), answer, ..MemberResponse::default() }
    }

    fn find(measure: Measure, members: &[Member], name: &str) -> Series {
        plot(measure, members, None).lines.into_iter().find(|line| line.name == name).unwrap()
    }

    #[test]
    fn rates_are_added_and_a_link_has_its_shorter_round_trip() {
        let members = [member("a", "b", 30_000), member("b", "a", 90_000)];
        let value = |measure, name| find(measure, &members, name).values.get(&0).copied();
        assert_eq!(value(Measure::RequestsByKind, "put"), Some(4.0));
        assert_eq!(value(Measure::RoundTrip, "a–b"), Some(3.0));
        assert_eq!(value(Measure::WriteTime, "b"), Some(9.0));
        assert_eq!(value(Measure::ReadTime, "b"), None);
    }

    #[test]
    fn what_is_absent_has_a_reason_and_no_values_and_makes_sums_partial() {
        let silent = MemberResponse {
            id: "b".into(),
            error: Some("timed out".into()),
            ..MemberResponse::default()
        };
        let members = [member("a", "b", 30_000), silent];
        for (measure, name, absence) in [
            (Measure::Requests, "b", Some(Absence::NoAnswer)),
            (Measure::P99, "a", Some(Absence::NotRecorded)),
            (Measure::Memory, "a", Some(Absence::NotRecorded)),
            (Measure::ReadTime, "a", None),
        ] {
            let line = find(measure, &members, name);
            assert_eq!((line.absence, line.values.len()), (absence, 0), "{measure:?}");
        }
        assert_eq!(
            plot(Measure::AllRequests, &members, None).without,
            [Missing { name: "b".into(), since_ms: None }]
        );
        assert!(plot(Measure::Requests, &members, None).without.is_empty());
    }

    #[test]
    fn a_sum_includes_a_silent_member_for_as_long_as_its_past_was_kept() {
        let mut kept = MemberResponse { error: Some("timed out".into()), ..member("b", "a", 1) };
        kept.answer.as_mut().unwrap().step_ms = 5_000;
        let sum = plot(Measure::AllRequests, &[member("a", "b", 1), kept], None);
        assert_eq!(sum.lines[0].values, [(0, 4.0)].into());
        assert_eq!(sum.without, [Missing { name: "b".into(), since_ms: Some(5_000) }]);
    }

    #[test]
    fn the_slowest_link_of_five_members_is_among_those_shown() {
        let mut members = ["a", "b", "c", "d", "e"].map(|id| member(id, "a", 1_000));
        members[4] = member("e", "d", 900_000);
        assert_eq!(plot(Measure::RoundTrip, &members, None).lines.len(), LINKS_MAX);
        assert_eq!(find(Measure::RoundTrip, &members, "d–e").most(), 90.0);
    }
}
