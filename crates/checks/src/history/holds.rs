//! The periods in which copies declared that they hold a name, such as a leadership.
//!
//! A copy either declares a hold once and releases it, or repeats the declaration while it is true.

use std::collections::BTreeMap;

use super::{History, RunId};
use crate::record::{Micros, SECOND};

/// This many declarations are heartbeats, if each follows the previous one within the interval.
const MIN_HEARTBEATS: usize = 3;
const MAX_HEARTBEAT_INTERVAL: Micros = 3 * SECOND;

#[derive(Default)]
pub(super) struct Declarations(BTreeMap<String, Name>);

#[derive(Default)]
struct Name {
    series: Vec<Series>,
    /// Whether a copy has sent heartbeats for this name.
    has_heartbeats: bool,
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
        let own = name.series.iter_mut().rfind(|series| series.run == run);
        match own.filter(|it| it.released_at.is_none() && at <= it.last + MAX_HEARTBEAT_INTERVAL) {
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
                Hold { run: series.run, from: series.first, until }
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
