//! Computes the lines of the charts from the members' samples.

use std::collections::BTreeMap;

use coracle_api::console::{Part, Sample, Timeline, Timing};

use super::name;
use crate::words::activity::{self as text, bytes, number};
use crate::words::millis;

type Member = Part<Timeline>;

pub(super) struct Plot {
    pub(super) title: &'static str,
    pub(super) format: fn(f64) -> String,
    pub(super) lines: Vec<Series>,
}

pub(super) struct Series {
    pub(super) name: String,
    /// By the beginning of their step. A step in which nothing was measured has none.
    pub(super) values: BTreeMap<u64, f64>,
}

pub(super) fn plots(members: &[Member]) -> Vec<Plot> {
    let each = |title, format, measure: fn(&Sample) -> Option<f64>| {
        let line = |member| Series {
            name: name(member),
            values: samples(member).filter_map(|it| Some((it.at_ms, measure(it)?))).collect(),
        };
        Plot { title, format, lines: members.iter().map(line).collect() }
    };
    let requests = vec![
        rate(members, text::READ, |it| it.reads.count),
        rate(members, text::PUT, |it| it.puts.count),
        rate(members, text::TXN, |it| it.txns.count),
        rate(members, text::DELETE, |it| it.deletes.count),
        rate(members, text::OTHER, |it| it.others),
        rate(members, text::FAILED, |it| it.failed),
    ];
    let traffic = vec![
        rate(members, text::READ, |it| it.read_bytes),
        rate(members, text::WRITTEN, |it| it.written_bytes),
    ];
    let mut links = Vec::new();
    for (place, one) in members.iter().enumerate() {
        links.extend(members[place + 1..].iter().map(|other| round_trip(one, other)));
    }
    let mut plots = vec![
        Plot { title: text::REQUESTS, format: number, lines: requests },
        Plot { title: text::TRAFFIC, format: bytes, lines: traffic },
        each(text::WRITE_TIME, millis, |it| mean(it.writes())),
        each(text::READ_TIME, millis, |it| mean(it.reads)),
        each(text::P99, millis, Sample::p99_ms),
        each(text::SLOWEST, millis, |it| (it.longest_us > 0).then(|| it.longest_us as f64 / 1e3)),
        each(text::SYNC, millis, |it| mean(it.syncs)),
        Plot { title: text::ROUND_TRIP, format: millis, lines: links },
        each(text::LAG, number, |it| Some(it.lag as f64)),
        each(text::PROCESSOR, number, |it| Some(per_second(it, it.cpu_us)? / 1e6 * 100.0)),
        each(text::MEMORY, bytes, |it| Some(it.memory? as f64)),
        each(text::SIZE, bytes, |it| Some(it.size as f64)),
        each(text::KEYS, number, |it| Some(it.keys as f64)),
        each(text::WATCHERS, number, |it| Some(it.watchers as f64)),
        each(text::CONNECTIONS, number, |it| Some(it.connections? as f64)),
        each(text::LEASE_COUNT, number, |it| Some(it.leases? as f64)),
    ];
    plots.retain(|plot| !plot.lines.is_empty());
    plots
}

fn samples(member: &Member) -> impl Iterator<Item = &Sample> {
    member.answer.iter().flat_map(|timeline| &timeline.samples)
}

fn mean(timing: Timing) -> Option<f64> {
    (timing.count > 0).then(|| timing.mean_ms())
}

fn per_second(sample: &Sample, amount: u64) -> Option<f64> {
    (sample.millis > 0).then(|| amount as f64 * 1e3 / sample.millis as f64)
}

/// The amount in a second, of all members together.
fn rate(members: &[Member], name: &str, amount: fn(&Sample) -> u64) -> Series {
    let mut values = BTreeMap::new();
    for sample in members.iter().flat_map(samples) {
        if let Some(rate) = per_second(sample, amount(sample)) {
            *values.entry(sample.at_ms).or_default() += rate;
        }
    }
    Series { name: name.to_owned(), values }
}

/// Both members measure their link, and the line has the shorter time.
fn round_trip(one: &Member, other: &Member) -> Series {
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
    Series { name: format!("{}–{}", name(one), name(other)), values }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_added_and_a_link_has_its_shorter_round_trip() {
        let member = |id: &str, peer: &str, micros| {
            let puts = Timing { count: 10, micros };
            let round_trips = vec![(peer.into(), puts)];
            let samples = vec![Sample { millis: 5_000, puts, round_trips, ..Sample::default() }];
            let answer = Some(Timeline { samples, ..Timeline::default() });
            Part { id: id.into(), answer, ..Part::default() }
        };
        let plots = plots(&[member("a", "b", 30_000), member("b", "a", 90_000)]);
        let value = |title, name| {
            let plot = plots.iter().find(|plot| plot.title == title).unwrap();
            plot.lines.iter().find(|line| line.name == name).unwrap().values.get(&0).copied()
        };
        assert_eq!(value(text::REQUESTS, "put"), Some(4.0));
        assert_eq!(value(text::ROUND_TRIP, "a–b"), Some(3.0));
        assert_eq!(value(text::WRITE_TIME, "b"), Some(9.0));
        assert_eq!(value(text::READ_TIME, "b"), None);
    }
}
