//! Keeps request counts for the last minute, hour and day, and serves queries from them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use coracle_api::console::{
    CallerId, CallerLoad, Clients, GetClients, Grouping, RecentActivity, RequestCounts,
};

use super::matches_filter;
use super::tally::{Tally, add_to, take_smallest};

/// For each period: the length of an interval in milliseconds, and the number of intervals.
const PERIODS: [(u64, usize); 3] = [(10_000, 7), (300_000, 13), (3_600_000, 25)];
/// Maximum rows per table of a finished interval, and per list in a response.
const MAX_FINISHED_ROWS: usize = 96;
const MAX_LISTED: usize = 100;
/// The number of most recent 10-second intervals over which each caller's load is computed, and the
/// number of top callers reported per metric.
const LOAD_INTERVALS: usize = 4;
const TOP_CALLERS: usize = 3;

struct Interval {
    from_ms: u64,
    until_ms: u64,
    tally: Tally,
}

#[derive(Default)]
pub(super) struct PeriodTallies {
    /// The intervals of each period, oldest first.
    periods: [VecDeque<Interval>; 3],
    /// The busiest callers' loads, cached until the next tally is added, because every report needs
    /// them.
    cached_loads: Option<RecentActivity>,
}

impl PeriodTallies {
    pub(super) fn add(&mut self, from_ms: u64, until_ms: u64, tally: &Tally) {
        self.cached_loads = None;
        for (intervals, (length, count)) in self.periods.iter_mut().zip(PERIODS) {
            if intervals.back().is_none_or(|last| last.from_ms / length != from_ms / length) {
                intervals
                    .back_mut()
                    .into_iter()
                    .for_each(|last| last.tally.shrink_to(MAX_FINISHED_ROWS));
                intervals.drain(..intervals.len().saturating_sub(count - 1));
                intervals.push_back(Interval { from_ms, until_ms, tally: Tally::default() });
            }
            if let Some(last) = intervals.back_mut() {
                last.until_ms = until_ms;
                last.tally.merge(tally);
            }
        }
    }

    pub(super) fn clients(&self, query: &GetClients, now_ms: u64) -> Clients {
        let until_ms = query.until_ms.unwrap_or(now_ms).min(now_ms);
        let from_ms = until_ms.saturating_sub(query.seconds.max(1).saturating_mul(1_000));
        let reaches = |(length, count): &(u64, usize)| now_ms - from_ms < length * *count as u64;
        let period = &self.periods[PERIODS.iter().position(reaches).unwrap_or(2)];
        let chosen: Vec<_> =
            period.iter().filter(|it| it.until_ms > from_ms && it.from_ms < until_ms).collect();
        let (mut callers, mut prefixes, mut is_estimate) =
            (BTreeMap::new(), BTreeMap::new(), false);
        for Interval { tally, .. } in &chosen {
            let pairs = tally.pairs.iter().map(|((prefix, who), it)| (Some(prefix), Some(who), it));
            let rows = pairs
                .chain(tally.callers.iter().map(|(who, it)| (None, Some(who), it)))
                .chain(tally.prefixes.iter().map(|(prefix, it)| (Some(prefix), None, it)));
            for (prefix, who, counts) in rows {
                if !prefix.map_or(query.prefix.is_empty(), |it| it.starts_with(&query.prefix))
                    || !matches_filter(&query.who, who.map_or(&CallerId::default(), |who| who))
                {
                    continue;
                }
                if let Some(who) = who {
                    add_to(&mut callers, group_key(who, query.group), counts);
                }
                if let Some(prefix) =
                    prefix.filter(|_| counts.reads + counts.writes + counts.failed > 0)
                {
                    add_to(&mut prefixes, child_prefix(&query.prefix, prefix), counts);
                }
            }
            is_estimate |= tally.is_coarsened;
        }
        is_estimate |= callers.len().max(prefixes.len()) > MAX_LISTED;
        for (_, counts) in take_smallest(&mut callers, MAX_LISTED) {
            add_to(&mut callers, [""; 3], &counts);
        }
        for (_, counts) in take_smallest(&mut prefixes, MAX_LISTED) {
            add_to(&mut prefixes, &query.prefix, &counts);
        }
        let caller = |(names, counts): ([&str; 3], RequestCounts)| {
            let [user, certificate, address] = names.map(str::to_owned);
            (CallerId { user, certificate, address }, counts)
        };
        Clients {
            from_ms: chosen.first().map_or(until_ms, |first| first.from_ms),
            until_ms: chosen.last().map_or(until_ms, |last| last.until_ms),
            callers: callers.into_iter().map(caller).collect(),
            prefixes: prefixes.into_iter().map(|(prefix, it)| (prefix.into(), it)).collect(),
            is_estimate,
            ..Clients::default()
        }
    }

    /// The fields of [`RecentActivity`] about the busiest callers.
    pub(super) fn caller_loads(&mut self) -> RecentActivity {
        self.cached_loads.get_or_insert_with(|| compute_caller_loads(&self.periods[0])).clone()
    }
}

type Rows<'a> = Vec<(&'a [u8], &'a RequestCounts)>;
type Measure = fn(&RequestCounts) -> u64;

fn compute_caller_loads(intervals: &VecDeque<Interval>) -> RecentActivity {
    let (mut recent, mut callers) =
        (RecentActivity::default(), BTreeMap::<&CallerId, Rows<'_>>::new());
    for Interval { from_ms, until_ms, tally } in
        intervals.range(intervals.len().saturating_sub(LOAD_INTERVALS)..)
    {
        recent.load_ms += until_ms.saturating_sub(*from_ms);
        for ((prefix, who), counts) in &tally.pairs {
            callers.entry(who).or_default().push((prefix, counts));
        }
        for (who, counts) in &tally.callers {
            callers.entry(who).or_default().push((&[], counts));
        }
    }
    recent.writes = callers.values().map(|rows| sum(rows, |it| it.writes)).sum();
    callers.retain(|who, _| !who.address.is_empty());
    let busiest = |measure: Measure| {
        let mut all: Vec<_> = callers.iter().filter(|(_, rows)| sum(rows, measure) > 0).collect();
        all.sort_by_cached_key(|(_, rows)| Reverse(sum(rows, measure)));
        all.into_iter()
            .take(TOP_CALLERS)
            .map(move |(who, rows)| dominant_prefix_load(who, rows.clone(), measure))
    };
    recent.listers.extend(busiest(|it| it.list_bytes));
    for load in busiest(|it| it.written_bytes).chain(busiest(|it| it.writes)) {
        if !recent.writers.iter().any(|it| it.who == load.who && it.prefix == load.prefix) {
            recent.writers.push(load);
        }
    }
    recent
}

fn sum(rows: &Rows<'_>, measure: Measure) -> u64 {
    rows.iter().map(|(_, counts)| measure(counts)).sum()
}

/// Finds the longest prefix that accounts for at least 80% of a caller's `measure`.
fn dominant_prefix_load(who: &CallerId, mut rows: Rows<'_>, measure: Measure) -> CallerLoad {
    rows.retain(|(_, counts)| measure(counts) > 0);
    let (whole, mut prefix) = (sum(&rows, measure), &[][..]);
    loop {
        let mut children = BTreeMap::new();
        rows.iter()
            .for_each(|(own, counts)| add_to(&mut children, child_prefix(prefix, own), counts));
        match children.into_iter().find(|(_, counts)| measure(counts) * 5 >= whole * 4) {
            Some((longer, _)) if longer != prefix => prefix = longer,
            _ => break,
        }
        rows.retain(|(own, _)| own.starts_with(prefix));
    }
    let mut counts = RequestCounts::default();
    rows.iter().for_each(|(_, more)| counts.add(more));
    CallerLoad { who: who.clone(), prefix: prefix.into(), counts }
}

/// Truncates `prefix` after its first slash beyond `parent`.
fn child_prefix<'a>(parent: &[u8], prefix: &'a [u8]) -> &'a [u8] {
    let slash = (parent.len().max(1)..prefix.len()).find(|at| prefix[*at] == b'/');
    slash.map_or(prefix, |at| &prefix[..=at])
}

fn group_key(who: &CallerId, group: Grouping) -> [&str; 3] {
    match group {
        Grouping::User => [&who.user, "", ""],
        Grouping::Certificate => ["", &who.certificate, ""],
        Grouping::Address => ["", "", &who.address],
        Grouping::Each => [&who.user, &who.certificate, &who.address],
    }
}
