//! What the files of a history can restore, judged by their names and the end marker.

use std::io::Read;

use anyhow::{Context, Result, ensure};

use crate::destination::Destination;
use crate::format::{End, FORKED, History, Position, Span};

/// The limit for an end marker, which has about 250 bytes for each snapshot.
const END_BYTES: u64 = 64 << 20;

/// The end markers of a history. There are several while a member takes over from another.
#[derive(Default)]
pub(crate) struct Ends {
    pub(crate) intact: Vec<End>,
    pub(crate) damaged: Vec<String>,
    pub(crate) names: Vec<String>,
    pub(crate) is_forked: bool,
}

impl Ends {
    pub(crate) fn names(destination: &dyn Destination, history: History) -> Result<Vec<String>> {
        let names = destination.list(&format!("{history}/end"))?.into_iter().map(|(name, _)| name);
        Ok(names.filter(|name| name == FORKED || History::parse(name).is_some()).collect())
    }

    pub(crate) fn read(destination: &dyn Destination, history: History) -> Result<Ends> {
        let mut ends = Ends::default();
        // A member that takes over may delete the listed marker before it is read.
        for _ in 0..2 {
            ends = Ends { names: Ends::names(destination, history)?, ..Ends::default() };
            ends.is_forked = ends.names.iter().any(|name| name == FORKED);
            for name in ends.names.iter().filter(|name| *name != FORKED).map(|it| history.end(it)) {
                let read = || {
                    let mut bytes = Vec::new();
                    let Some(file) = destination.open(&name)? else { return Ok(None) };
                    file.take(END_BYTES).read_to_end(&mut bytes)?;
                    End::decode(&bytes).map(Some)
                };
                match read().with_context(|| format!("cannot read {name}"))? {
                    Some(Some(end)) => ends.intact.push(end),
                    Some(None) => ends.damaged.push(name),
                    None => {}
                }
            }
            if ends.names.is_empty() || !ends.intact.is_empty() {
                break;
            }
        }
        ends.intact.sort_by_key(|end| end.position);
        Ok(ends)
    }
}

pub struct Catalog {
    pub history: History,
    /// The end marker that reaches furthest.
    pub end: Option<End>,
    pub damaged_ends: Vec<String>,
    pub is_forked: bool,
    /// The existing files, in order. Logs may overlap.
    pub snapshots: Vec<Position>,
    pub logs: Vec<Span>,
    pub bytes: u64,
}

impl Catalog {
    /// All histories that have files, the one that has changed last at the end.
    pub fn all(destination: &dyn Destination) -> Result<Vec<Catalog>> {
        let histories =
            destination.list("")?.into_iter().filter_map(|(name, _)| History::parse(&name));
        let mut all =
            histories.map(|it| Catalog::read(destination, it)).collect::<Result<Vec<_>>>()?;
        all.retain(|catalog| catalog.newest().is_some());
        ensure!(
            !all.is_empty(),
            "there is no backup in {destination}; give the value of --backup-to"
        );
        all.sort_by_key(|catalog| catalog.newest().map(|newest| newest.unix_millis));
        Ok(all)
    }

    pub fn read(destination: &dyn Destination, history: History) -> Result<Catalog> {
        // The marker is read first, because it is written last.
        let mut ends = Ends::read(destination, history)?;
        let snapshots = destination.list(&format!("{history}/snapshot"))?;
        let logs = destination.list(&format!("{history}/log"))?;
        let mut catalog = Catalog {
            history,
            end: ends.intact.pop(),
            damaged_ends: ends.damaged,
            is_forked: ends.is_forked,
            bytes: snapshots.iter().chain(&logs).map(|(_, bytes)| bytes).sum(),
            snapshots: snapshots
                .iter()
                .filter_map(|(name, _)| Position::of_snapshot(name))
                .collect(),
            logs: logs.iter().filter_map(|(name, _)| Span::of_log(name)).collect(),
        };
        catalog.snapshots.sort_unstable();
        catalog.logs.sort_unstable();
        Ok(catalog)
    }

    /// Whether the snapshot or log at `path` is older than all that the retention keeps.
    pub fn has_expired(&self, path: &str) -> bool {
        let name = path.rsplit('/').next().unwrap_or(path);
        self.end.iter().filter_map(|end| end.snapshots.first()).any(|oldest| {
            Position::of_snapshot(name).is_some_and(|it| it.index < oldest.position.index)
                || Span::of_log(name).is_some_and(|it| it.to.index <= oldest.position.index)
        })
    }

    /// The latest position that any file names.
    pub fn newest(&self) -> Option<Position> {
        let files = self.logs.iter().map(|log| log.to).chain(self.snapshots.last().copied());
        files.chain(self.end.as_ref().map(|end| end.position)).max()
    }

    /// The periods of which every moment can be restored. Each begins with a snapshot.
    pub fn periods(&self) -> Vec<Span> {
        let (mut periods, mut logs) = (Vec::<Span>::new(), self.logs.iter().peekable());
        for &from in &self.snapshots {
            if periods.last().is_none_or(|last| last.to.index < from.index) {
                let mut to = from;
                while let Some(log) = logs.next_if(|log| log.from.index <= to.index) {
                    to = to.max(log.to);
                }
                periods.push(Span { from, to });
            }
        }
        periods
    }

    /// A sentence for each file that is missing, and for each damaged end marker.
    pub fn problems(&self) -> Vec<String> {
        let (history, periods) = (self.history, self.periods());
        let before = |index: u64| {
            let last = periods.iter().rfind(|period| period.from.index < index);
            match last {
                Some(period) if period.to.index >= index => {
                    "an older snapshot replaces it".to_owned()
                }
                last => last_moment(last.map(|period| period.to)),
            }
        };
        let damaged = self.damaged_ends.iter();
        let mut problems: Vec<_> =
            damaged.map(|name| format!("{name} is damaged; {}", before(u64::MAX))).collect();
        let Some(end) = &self.end else {
            if problems.is_empty() {
                problems.push(format!(
                    "the end marker in {history}/end is missing, so newer files may be missing \
                     too; {}",
                    before(u64::MAX)
                ));
            }
            return problems;
        };
        let listed = || end.snapshots.iter().map(|snapshot| snapshot.position);
        for lost in listed().filter(|position| self.snapshots.binary_search(position).is_err()) {
            problems.push(format!("{} is missing; {}", history.snapshot(lost), before(lost.index)));
        }
        for from in periods.iter().map(|period| period.to) {
            let mut gaps =
                end.snapshots.iter().filter_map(|it| Some(it.gap_from?.index..it.position.index));
            let continues =
                from.index < end.position.index && !gaps.any(|gap| gap.contains(&from.index));
            if continues && listed().any(|listed| listed.index <= from.index) {
                let starts = self.logs.iter().map(|log| log.from);
                let starts = starts.chain(end.snapshots.iter().filter_map(|it| it.gap_from));
                let to =
                    starts.filter(|start| start.index > from.index).min().unwrap_or(end.position);
                let name = history.log(Span { from, to });
                problems.push(format!("{name} is missing; {}", last_moment(Some(from))));
            }
        }
        problems
    }
}

/// Tells how to restore `position`, the last one before a missing or damaged file.
pub fn last_moment(position: Option<Position>) -> String {
    match position {
        Some(last) => {
            format!("the last moment before it is {last}, which --index={} restores", last.index)
        }
        None => "the backup has no moment before it".to_owned(),
    }
}
