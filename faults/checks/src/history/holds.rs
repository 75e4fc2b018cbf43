//! The periods in which copies declared that they hold a name, such as a leadership.
//!
//! A copy either declares a hold once and releases it, or repeats the declaration while it is true.

use std::collections::BTreeMap;

use super::{History, RunId};
use crate::record::{Micros, SECOND};

/// This many declarations are heartbeats, if each follows the previous one within the interval.
const MIN_HEARTBEATS: usize = 3;
const MAX_HEARTBEAT_INTERVAL: Micros = 3 * SECOND;
const MAX_MISSED_HEARTBEATS: u64 = 3;

#[derive(Default)]
pub(super) struct Declarations(BTreeMap<String, Name>);

#[derive(Default)]
struct Name {
    series: Vec<Series>,
    /// Whether a copy has sent heartbeats for this name.
    has_heartbeats: bool,
    declared_at: Micros,
}

/// One declaration, or a run of heartbeats.
struct Series {
    run: RunId,
    first: Micros,
    last: Micros,
    count: usize,
    released_at: Option<Micros>,
    names_process: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Hold {
    pub(crate) run: RunId,
    pub(crate) from: Micros,
    pub(crate) until: Micros,
    pub(crate) is_released: bool,
}

impl Series {
    /// Whether a declaration at `time` continues the series. After missing heartbeats, a holder
    /// has had a break if another run has declared meanwhile.
    fn continues_at(&self, time: Micros, latest_declaration: Micros) -> bool {
        let interval = (self.last - self.first).checked_div(self.count as u64 - 1);
        let is_late = interval.is_some_and(|it| time > self.last + MAX_MISSED_HEARTBEATS * it);
        self.released_at.is_none()
            && time <= self.last + MAX_HEARTBEAT_INTERVAL
            && !(is_late && latest_declaration > self.last)
    }
}

impl Declarations {
    pub(super) fn record_hold(
        &mut self,
        at: Micros,
        run: RunId,
        name: String,
        names_process: bool,
    ) {
        let name = self.0.entry(name).or_default();
        let latest = std::mem::replace(&mut name.declared_at, at);
        let own = name.series.iter_mut().rfind(|series| series.run == run);
        match own.filter(|it| it.continues_at(at, latest)) {
            Some(series) => {
                (series.last, series.count) = (at, series.count + 1);
                name.has_heartbeats |= series.count >= MIN_HEARTBEATS;
            }
            None => {
                name.series.push(Series {
                    run,
                    first: at,
                    last: at,
                    count: 1,
                    released_at: None,
                    names_process,
                });
            }
        }
    }
}

impl History {
    pub(super) fn record_release(&mut self, at: Micros, copy: usize, name: &str) {
        let Some(name) = self.declarations.0.get_mut(name) else { return };
        for series in name.series.iter_mut().filter(|it| self.runs[it.run].copy == copy) {
            series.released_at.get_or_insert(at);
        }
    }

    /// The holds of each declared name, sorted by their start.
    pub(crate) fn holds(&self) -> impl Iterator<Item = (&str, Vec<Hold>)> {
        self.declarations.0.iter().map(|(text, name)| {
            let hold = |series: &Series| {
                let until = match series.released_at {
                    Some(at)
                        if at <= series.last + MAX_HEARTBEAT_INTERVAL && name.has_heartbeats =>
                    {
                        at
                    }
                    _ if name.has_heartbeats => series.last,
                    released if series.names_process => released.unwrap_or(self.now),
                    released => released.unwrap_or(self.now).min(self.run_end_time(series.run)),
                };
                let is_released = series.released_at.is_some();
                Hold { run: series.run, from: series.first, until, is_released }
            };
            (text.as_str(), name.series.iter().map(hold).collect())
        })
    }

    pub(crate) fn has_declarations(&self) -> bool {
        !self.declarations.0.is_empty()
    }

    /// A run that holds a declared name now, or did so at its latest heartbeat.
    pub(super) fn declared_holder(&self) -> Option<RunId> {
        let holds = self.holds().flat_map(|(_, holds)| holds);
        let latest = holds.max_by_key(|hold| (hold.until, hold.from))?;
        (latest.until + MAX_HEARTBEAT_INTERVAL > self.now).then_some(latest.run)
    }
}
