//! What the files of a history can restore, judged by their names and the end marker.

use std::io::Read;

use anyhow::{Context, Result, ensure};

use crate::destination::{Destination, Outage};
use crate::encoding::Layers;
use crate::format::{End, FORKED, History, Position, Span};
use crate::problem::Problem;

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

    /// The content of the marker at `path`, unless it is missing.
    pub(crate) fn bytes(destination: &dyn Destination, path: &str) -> Result<Option<Vec<u8>>> {
        let Some(file) = destination.open(path)? else { return Ok(None) };
        let mut bytes = Vec::new();
        file.take(END_BYTES).read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    pub(crate) fn read(destination: &dyn Destination, history: History) -> Result<Ends> {
        let mut ends = Ends::default();
        // A writer may replace a marker by one with another name, during the listing or after it.
        for _ in 0..2 {
            ends = Ends { names: Ends::names(destination, history)?, ..Ends::default() };
            ends.is_forked = ends.names.iter().any(|name| name == FORKED);
            for name in ends.names.iter().filter(|name| *name != FORKED).map(|it| history.end(it)) {
                let read =
                    || Ends::bytes(destination, &name)?.map(|it| End::decode(&it)).transpose();
                match read().with_context(|| format!("cannot read {name}"))? {
                    Some(Some(end)) => ends.intact.push(end),
                    Some(None) => ends.damaged.push(name),
                    None => {}
                }
            }
            if ends.intact.len() + usize::from(ends.is_forked) >= ends.names.len().max(1) {
                break;
            }
        }
        // In an idle cluster, an older marker has the same position, but lists expired snapshots.
        ends.intact.sort_by_key(|end| (end.position, end.oldest_index()));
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
    pub layers: Layers,
    /// Snapshots and logs with other layers, which no restore uses.
    pub strays: Vec<String>,
    /// Why the history cannot be read. It then has no marker, and the files that could be listed.
    pub unreadable: Option<String>,
}

/// The histories that have a folder in `destination`.
pub(crate) fn histories(destination: &dyn Destination) -> Result<Vec<History>> {
    Ok(destination.list("")?.iter().filter_map(|(name, _)| History::parse(name)).collect())
}

/// How far a cluster has written a generation.
pub struct Reach {
    /// 0 if the end marker is lost.
    pub cluster_id: u64,
    pub revision: i64,
}

/// One for each generation with data. Lists the many logs only of a generation without a marker.
pub fn reaches(destination: &dyn Destination) -> Result<Vec<Result<Reach>>> {
    let read = |history| -> Result<Option<Reach>> {
        let end = Ends::read(destination, history)?.intact.pop().filter(|it| it.position.index > 0);
        Ok(match end {
            Some(end) => {
                Some(Reach { cluster_id: end.cluster_id, revision: end.position.revision })
            }
            None => (Catalog::read(destination, history)?.newest())
                .filter(|newest| newest.index > 0)
                .map(|newest| Reach { cluster_id: 0, revision: newest.revision }),
        })
    };
    Ok(histories(destination)?.into_iter().filter_map(|it| read(it).transpose()).collect())
}

impl Catalog {
    /// All histories that have files, the one that has changed last at the end.
    pub fn all(destination: &dyn Destination) -> Result<Vec<Catalog>> {
        let mut all = Catalog::every(destination)?;
        all.retain(Catalog::has_data);
        ensure!(
            !all.is_empty(),
            "there is no backup in {destination}; specify the value of --backup-to"
        );
        all.sort_by_key(|catalog| catalog.newest().map(|newest| newest.unix_millis));
        Ok(all)
    }

    /// All histories that have a folder. An unreadable one stays among them, because it may be the
    /// newest.
    pub fn every(destination: &dyn Destination) -> Result<Vec<Catalog>> {
        let read = |history| match Catalog::read(destination, history) {
            Err(error) if !error.is::<Outage>() => {
                let list = |folder| destination.list(&format!("{history}/{folder}"));
                let [snapshots, logs] = ["snapshot", "log"].map(|it| list(it).unwrap_or_default());
                let catalog = Catalog::of_files(history, Ends::default(), &snapshots, &logs);
                Ok(Catalog { unreadable: Some(format!("{error:#}")), ..catalog })
            }
            read => read,
        };
        histories(destination)?.into_iter().map(read).collect()
    }

    /// In format 2, a member stores an empty marker before it knows that its history will count.
    pub fn has_data(&self) -> bool {
        self.unreadable.is_some() || self.newest().is_some_and(|newest| newest.index > 0)
    }

    pub fn read(destination: &dyn Destination, history: History) -> Result<Catalog> {
        // The marker is read first, because it is written last.
        let ends = Ends::read(destination, history)?;
        let snapshots = destination.list(&format!("{history}/snapshot"))?;
        let logs = destination.list(&format!("{history}/log"))?;
        Ok(Catalog::of_files(history, ends, &snapshots, &logs))
    }

    pub(crate) fn of_files(
        history: History,
        mut ends: Ends,
        snapshots: &[(String, u64)],
        logs: &[(String, u64)],
    ) -> Catalog {
        let end = ends.intact.pop();
        let named = snapshots.iter().chain(logs).map(|(name, _)| Layers::of_name(name).1).max();
        let mut catalog = Catalog {
            history,
            layers: end.as_ref().map(|end| end.encoding.layers()).or(named).unwrap_or_default(),
            end,
            damaged_ends: ends.damaged,
            is_forked: ends.is_forked,
            bytes: snapshots.iter().chain(logs).map(|(_, bytes)| bytes).sum(),
            snapshots: Vec::new(),
            logs: Vec::new(),
            strays: Vec::new(),
            unreadable: None,
        };
        catalog.snapshots = catalog.select(snapshots, "snapshot", Position::of_snapshot);
        catalog.logs = catalog.select(logs, "log", Span::of_log);
        catalog.snapshots.sort_unstable();
        catalog.logs.sort_unstable();
        catalog
    }

    /// Reads the names of the files in `folder` that have the history's layers, and notes others.
    fn select<T>(
        &mut self,
        files: &[(String, u64)],
        folder: &str,
        parse: fn(&str) -> Option<T>,
    ) -> Vec<T> {
        let mut selected = Vec::new();
        for (name, _) in files {
            let (plain, layers) = Layers::of_name(name);
            match parse(plain) {
                Some(parsed) if layers == self.layers => selected.push(parsed),
                Some(_) => self.strays.push(format!("{}/{folder}/{name}", self.history)),
                None => {}
            }
        }
        selected
    }

    pub fn snapshot_name(&self, position: Position) -> String {
        self.history.snapshot(position, self.layers)
    }

    pub fn log_name(&self, span: Span) -> String {
        self.history.log(span, self.layers)
    }

    /// Whether the snapshot or log at `path` is older than all that the retention keeps.
    pub fn has_expired(&self, path: &str) -> bool {
        let oldest = self.end.as_ref().and_then(End::oldest_index);
        oldest.is_some_and(|index| is_before(path, index))
    }

    /// The latest position that any file names.
    pub fn newest(&self) -> Option<Position> {
        let files = self.logs.iter().map(|log| log.to).chain(self.snapshots.last().copied());
        files.chain(self.end.as_ref().map(|end| end.position)).max()
    }

    /// The periods of which every moment can be restored. Each begins with a snapshot.
    pub fn periods(&self) -> Vec<Span> {
        assert!(self.snapshots.is_sorted(), "a catalog's snapshots must be sorted");
        assert!(self.logs.is_sorted(), "a catalog's logs must be sorted");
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

    /// A problem for each file that is missing, and for each damaged end marker.
    pub fn problems(&self) -> Vec<Problem> {
        if let Some(cause) = &self.unreadable {
            let text = format!("the generation {} cannot be read: {cause}", self.history);
            return vec![Problem::of_history(text)];
        }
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
        let mut problems: Vec<_> = damaged
            .map(|name| Problem::of_file(name, "is corrupt").with_advice(&before(u64::MAX)))
            .collect();
        if let Some(first) = self.strays.first() {
            let layers = self.layers;
            let count = self.strays.len();
            let fault = format!("is not {layers} like its generation (such files: {count})");
            problems.push(Problem::of_file(first, &fault).with_advice("move it elsewhere"));
        }
        // The empty first marker of format 2 lists no files.
        let Some(end) = self.end.as_ref().filter(|end| end.position.index > 0) else {
            if self.damaged_ends.is_empty() {
                let text = format!(
                    "the end marker in {history}/end is missing, so newer files may be missing \
                     too; {}",
                    before(u64::MAX)
                );
                problems.push(Problem::of_history(text));
            }
            return problems;
        };
        let listed = || end.snapshots.iter().map(|snapshot| snapshot.position);
        for lost in listed().filter(|position| self.snapshots.binary_search(position).is_err()) {
            let name = self.snapshot_name(lost);
            problems.push(Problem::missing(&name).with_advice(&before(lost.index)));
        }
        if periods.is_empty() && end.snapshots.is_empty() {
            let text = format!("{history} has no snapshot; {}", last_moment(None));
            problems.push(Problem::of_history(text));
        }
        // The marker is behind the logs if the destination has refused to replace it.
        let is_reached =
            |newest: &Position| periods.last().is_some_and(|it| it.to.index >= newest.index);
        let last = self.newest().filter(|it| !is_reached(it)).unwrap_or(end.position);
        for from in periods.iter().map(|period| period.to) {
            let mut gaps =
                end.snapshots.iter().filter_map(|it| Some(it.gap_from?.index..it.position.index));
            let continues = from.index < last.index && !gaps.any(|gap| gap.contains(&from.index));
            if continues && listed().any(|listed| listed.index <= from.index) {
                let starts = self.logs.iter().map(|log| log.from);
                let starts = starts.chain(end.snapshots.iter().filter_map(|it| it.gap_from));
                let to = starts.filter(|start| start.index > from.index).min().unwrap_or(last);
                let name = self.log_name(Span { from, to });
                problems.push(Problem::missing(&name).with_advice(&last_moment(Some(from))));
            }
        }
        problems
    }
}

/// Whether only moments before the entry `index` need the snapshot or log at `path`.
pub(crate) fn is_before(path: &str, index: u64) -> bool {
    let (name, _) = Layers::of_name(path.rsplit('/').next().unwrap_or(path));
    Position::of_snapshot(name).is_some_and(|it| it.index < index)
        || Span::of_log(name).is_some_and(|it| it.to.index <= index)
}

/// Tells how to restore `position`, the last one before a missing or damaged file.
pub fn last_moment(position: Option<Position>) -> String {
    match position {
        Some(last) => {
            format!(
                "the last restore point before it is {last}, which --index={} restores",
                last.index
            )
        }
        None => "the backup has no restore point before it".to_owned(),
    }
}
