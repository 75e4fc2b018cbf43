//! Resources stay bounded: faults do not leave more and more watchers, leases or connections.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;

use super::{Cause, Check, Coverage, Finding, FindingKind, Recipe, Row, copy_name};
use crate::history::{Change, History, Lease, RunId, Watch};
use crate::keys::{KeyRange, family};
use crate::record::{Micros, SECOND};

/// Whatever is younger than this may be about to replace something else.
const MIN_AGE: Micros = SECOND;
/// A leak adds at least this many, because a program may use one more in another role.
const MIN_GROWTH: usize = 2;
/// Connection pools grow under load, so only steady growth by this much counts.
const MIN_CONNECTION_GROWTH: usize = 6;
const MIN_CONNECTION_STEPS: usize = 3;

/// How many of a resource a run had between two faults.
#[derive(Clone, Copy)]
struct Sample {
    at: Micros,
    count: usize,
}

struct Series {
    run: RunId,
    /// What is counted, such as "watchers of config/".
    name: String,
    key: Option<Bytes>,
    fix: &'static str,
    samples: Vec<Sample>,
}

impl Series {
    /// The samples at which the count exceeded all earlier ones.
    fn peaks(&self) -> Vec<Sample> {
        let mut peaks = Vec::<Sample>::new();
        for &sample in self.samples.iter().filter(|sample| sample.count > 0) {
            peaks.extend(peaks.last().is_none_or(|it| sample.count > it.count).then_some(sample));
        }
        peaks
    }

    /// When the count had grown by `growth` in at least `steps` faults, if it stayed at its peak.
    fn leak_time(&self, growth: usize, steps: usize) -> Option<Micros> {
        let peaks = self.peaks();
        (self.samples.last()?.count == peaks.last()?.count).then_some(())?;
        let mut later = peaks.iter().skip(steps);
        later.find(|peak| peak.count >= peaks[0].count + growth).map(|peak| peak.at)
    }
}

pub(super) fn check(history: &History) -> Check {
    let held = Vec::from_iter(watcher_series(history).into_iter().chain(lease_series(history)));
    let connections = connection_series(history);
    let leak = |series, growth, steps| {
        Some(finding(history, series, Series::leak_time(series, growth, steps)?))
    };
    let mut findings = Vec::from_iter(held.iter().filter_map(|series| leak(series, MIN_GROWTH, 1)));
    // Each leaked watcher may have its own connection.
    if findings.is_empty() {
        let leaks = |series| leak(series, MIN_CONNECTION_GROWTH, MIN_CONNECTION_STEPS);
        findings.extend(connections.iter().filter_map(leaks));
    }
    let counted =
        held.iter().chain(&connections).filter(|it| it.samples.len() > 1 && !it.peaks().is_empty());
    let compared = |_| "watchers, leases and connections were counted after each fault".to_owned();
    Check {
        kind: FindingKind::Leak,
        subject: "leaks",
        claim: "nothing piled up",
        findings,
        coverage: Coverage::counted(counted.count(), compared, "no copy kept anything open"),
        is_pending: false,
    }
}

/// Counts before each fault and now, while `run` is running and no fault is active.
fn samples(history: &History, run: RunId, count: impl Fn(Micros) -> usize) -> Vec<Sample> {
    let times = history.steps.iter().map(|step| step.began_at - 1).chain([history.now]);
    let lifetime = history.runs[run].started_at..=history.run_end_time(run);
    let times = times.filter(|at| lifetime.contains(at) && history.is_fault_free(*at));
    times.map(|at| Sample { at, count: count(at) }).collect()
}

fn watcher_series(history: &History) -> Vec<Series> {
    let mut groups = BTreeMap::<(RunId, &KeyRange), Vec<&Watch>>::new();
    for watch in &history.watches {
        groups.entry((watch.run, &watch.range)).or_default().push(watch);
    }
    let series = groups.into_iter().map(|((run, range), watches)| Series {
        run,
        name: format!("watchers of {}", range.name()),
        key: Some(range.start.clone()),
        fix: "cancel a watch before opening its replacement, and restart it in one place only",
        samples: samples(history, run, |at| {
            watches.iter().filter(|it| it.is_open_at(at) && it.created_at + MIN_AGE <= at).count()
        }),
    });
    series.collect()
}

/// Groups the renewed leases by what they are for: the family of their first key, or no key.
fn lease_series(history: &History) -> Vec<Series> {
    let mut first_keys = HashMap::new();
    for change in history.store.changes_after(0).iter().filter(|change| change.lease != 0) {
        first_keys.entry(change.lease).or_insert(change);
    }
    let mut groups = BTreeMap::<(RunId, Option<Vec<u8>>), Vec<&Lease>>::new();
    for (id, lease) in history.leases.iter().filter(|(_, lease)| lease.renewed_at.is_some()) {
        // Keys with different values stand for different things, which a program may well add.
        // So do the locks of different shards.
        let purpose = first_keys.get(id).map(|put| match is_passed_around(history, put) {
            true => put.key.to_vec(),
            false => [&family(&put.key), put.value.as_deref().unwrap_or_default()].concat(),
        });
        groups.entry((lease.run, purpose)).or_default().push(lease);
    }
    let is_kept = |lease: &Lease, at: Micros| {
        let interval = lease.max_renewal_interval.unwrap_or(Micros::MAX).min(lease.duration() / 2);
        let is_renewed =
            |renewed| renewed >= at || (at == history.now && renewed + interval + MIN_AGE >= at);
        lease.granted_at + MIN_AGE <= at
            && lease.renewed_at.is_some_and(is_renewed)
            && !lease.is_revoked_by(at)
    };
    let series = groups.into_iter().map(|((run, _), leases)| Series {
        run,
        name: "leases that it keeps alive".to_owned(),
        key: None,
        fix: "close a session, or stop its keep-alives, before creating its replacement",
        samples: samples(history, run, |at| leases.iter().filter(|it| is_kept(it, at)).count()),
    });
    series.collect()
}

/// Whether the copies compete for the key of `put`, or take it over from each other.
fn is_passed_around(history: &History, put: &Change) -> bool {
    let copy = |it: &Change| history.leases.get(&it.lease).map(|it| history.runs[it.run].copy);
    let mut owners = history.store.key_changes(&put.key, 0).filter_map(copy);
    history.locks.is_contested(&put.key) || owners.any(|owner| Some(owner) != copy(put))
}

fn connection_series(history: &History) -> Vec<Series> {
    let series = history.runs.iter().enumerate().map(|(run, process)| {
        let lifetime = process.started_at..=history.run_end_time(run);
        let own = history.connections.iter().filter(|sample| lifetime.contains(&sample.at));
        Series {
            run,
            name: "connections".to_owned(),
            key: None,
            fix: "create one client and keep it, or close a client before replacing it",
            samples: own.map(|it| Sample { at: it.at, count: it.counts[process.copy] }).collect(),
        }
    });
    series.collect()
}

fn finding(history: &History, series: &Series, at: Micros) -> Finding {
    let (peaks, copy) = (series.peaks(), copy_name(history, series.run));
    let (first, highest) = (peaks[0], peaks[peaks.len() - 1]);
    let row = |sample: &Sample| {
        let when = history
            .step_at(sample.at)
            .map_or("at the start".to_owned(), |it| format!("after {}", it.name));
        Row::for_event(sample.at, copy.clone(), format!("{}: {}", series.name, sample.count))
            .with_result(when)
    };
    let mut evidence = Vec::from_iter(peaks.iter().map(row));
    evidence.last_mut().into_iter().for_each(|row| row.is_proof = true);
    Finding {
        key: series.key.clone(),
        cause: Cause { from: peaks[1].at, until: at },
        action: format!("piled up {}", series.name),
        label: "leaks".to_owned(),
        explanation: vec![format!(
            "their number grew from {} to {}, and stayed there",
            first.count, highest.count
        )],
        evidence,
        fix: series.fix,
        recipe: if series.key.is_some() { Recipe::Configuration } else { Recipe::Connect },
        ..Finding::error(FindingKind::Leak, history, series.run, at)
    }
}
