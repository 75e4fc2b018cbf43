//! The catalog of a backup generation: what its files can restore, based on their names and the end
//! marker.

use std::io::Read;

use anyhow::{Context, Result, ensure};

use crate::destination::{Destination, Outage};
use crate::encoding::EncodingLayers;
use crate::format::{EndMarker, FORK_MARKER, Generation, Position, Span};
use crate::problem::Problem;

/// Maximum size of an end marker, which takes about 250 bytes per snapshot.
const END_MARKER_BYTES_MAX: u64 = 64 << 20;

/// The end markers of a generation. There are several while one member takes over as the writer
/// from another.
#[derive(Default)]
pub(crate) struct EndMarkers {
    pub(crate) intact: Vec<EndMarker>,
    pub(crate) corrupt: Vec<String>,
    pub(crate) file_names: Vec<String>,
    pub(crate) is_forked: bool,
}

impl EndMarkers {
    pub(crate) fn list_names(
        destination: &dyn Destination,
        generation: Generation,
    ) -> Result<Vec<String>> {
        let names =
            destination.list(&format!("{generation}/end"))?.into_iter().map(|(name, _)| name);
        Ok(names.filter(|name| name == FORK_MARKER || Generation::parse(name).is_some()).collect())
    }

    /// Reads the raw marker at `path`. Returns `None` if it is missing.
    pub(crate) fn read_bytes(destination: &dyn Destination, path: &str) -> Result<Option<Vec<u8>>> {
        let Some(file) = destination.open(path)? else { return Ok(None) };
        let mut bytes = Vec::new();
        file.take(END_MARKER_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    pub(crate) fn read(
        destination: &dyn Destination,
        generation: Generation,
    ) -> Result<EndMarkers> {
        let mut ends = EndMarkers::default();
        // Retry once: a writer may replace a marker with one of another name during or after the
        // listing.
        for _ in 0..2 {
            ends = EndMarkers {
                file_names: EndMarkers::list_names(destination, generation)?,
                ..EndMarkers::default()
            };
            ends.is_forked = ends.file_names.iter().any(|name| name == FORK_MARKER);
            for name in ends
                .file_names
                .iter()
                .filter(|name| *name != FORK_MARKER)
                .map(|it| generation.marker_path(it))
            {
                let read = || {
                    EndMarkers::read_bytes(destination, &name)?
                        .map(|it| EndMarker::decode(&it))
                        .transpose()
                };
                match read().with_context(|| format!("cannot read {name}"))? {
                    Some(Some(end)) => ends.intact.push(end),
                    Some(None) => ends.corrupt.push(name),
                    None => {}
                }
            }
            if ends.intact.len() + usize::from(ends.is_forked) >= ends.file_names.len().max(1) {
                break;
            }
        }
        // In an idle cluster, an older marker has the same position, but lists expired snapshots.
        ends.intact.sort_by_key(|end| (end.position, end.oldest_index()));
        Ok(ends)
    }
}

pub struct Catalog {
    pub generation: Generation,
    /// The end marker with the highest position.
    pub end_marker: Option<EndMarker>,
    pub corrupt_markers: Vec<String>,
    pub is_forked: bool,
    /// The snapshots and logs that exist, sorted by position. Logs may overlap.
    pub snapshots: Vec<Position>,
    pub logs: Vec<Span>,
    pub bytes: u64,
    pub layers: EncodingLayers,
    /// Snapshots and logs whose compression or encryption differs from the generation's. Restores
    /// ignore them.
    pub ignored_files: Vec<String>,
    /// The error, if the generation cannot be read. The catalog then has no marker, and only the
    /// files that could be listed.
    pub read_error: Option<String>,
}

/// Lists the generations that have a directory in `destination`.
pub(crate) fn generations(destination: &dyn Destination) -> Result<Vec<Generation>> {
    Ok(destination.list("")?.iter().filter_map(|(name, _)| Generation::parse(name)).collect())
}

/// The highest revision in the readable generations of `destination`; 0 if it has none. Listing
/// logs is expensive, so that is done only for a generation without a marker.
pub fn highest_revision(destination: &dyn Destination) -> Result<i64> {
    let read = |generation| -> Option<Position> {
        let end = EndMarkers::read(destination, generation).ok()?.intact.pop();
        let marked = end.map(|end| end.position).filter(|position| position.index > 0);
        marked.or_else(|| Catalog::read(destination, generation).ok()?.newest_position())
    };
    let ends = generations(destination)?.into_iter().filter_map(read);
    Ok(ends.map(|end| end.revision).max().unwrap_or(0))
}

impl Catalog {
    /// Reads all generations that have files, with the most recently changed one last.
    pub fn read_all_with_data(destination: &dyn Destination) -> Result<Vec<Catalog>> {
        let mut all = Catalog::read_all(destination)?;
        all.retain(Catalog::has_data);
        ensure!(
            !all.is_empty(),
            "there is no backup in {destination}; specify the value of --backup-to"
        );
        all.sort_by_key(|catalog| catalog.newest_position().map(|newest| newest.unix_millis));
        Ok(all)
    }

    /// Reads all generations that have a directory. Unreadable ones are included, because one of
    /// them may be the newest.
    pub fn read_all(destination: &dyn Destination) -> Result<Vec<Catalog>> {
        let read = |generation| match Catalog::read(destination, generation) {
            Err(error) if !error.is::<Outage>() => {
                let list = |dir| destination.list(&format!("{generation}/{dir}"));
                let [snapshots, logs] = ["snapshot", "log"].map(|it| list(it).unwrap_or_default());
                let catalog =
                    Catalog::from_files(generation, EndMarkers::default(), &snapshots, &logs);
                Ok(Catalog { read_error: Some(format!("{error:#}")), ..catalog })
            }
            read => read,
        };
        generations(destination)?.into_iter().map(read).collect()
    }

    /// Whether the generation may contain data. In format 2, a member stores an empty marker before
    /// it knows that its new generation will be used.
    pub fn has_data(&self) -> bool {
        self.read_error.is_some() || self.newest_position().is_some_and(|newest| newest.index > 0)
    }

    pub fn read(destination: &dyn Destination, generation: Generation) -> Result<Catalog> {
        // The marker is read first, because it is written last.
        let ends = EndMarkers::read(destination, generation)?;
        let snapshots = destination.list(&format!("{generation}/snapshot"))?;
        let logs = destination.list(&format!("{generation}/log"))?;
        Ok(Catalog::from_files(generation, ends, &snapshots, &logs))
    }

    pub(crate) fn from_files(
        generation: Generation,
        mut ends: EndMarkers,
        snapshots: &[(String, u64)],
        logs: &[(String, u64)],
    ) -> Catalog {
        let end_marker = ends.intact.pop();
        let named = snapshots
            .iter()
            .chain(logs)
            .map(|(name, _)| EncodingLayers::split_file_name(name).1)
            .max();
        let mut catalog = Catalog {
            generation,
            layers: end_marker
                .as_ref()
                .map(|end_marker| end_marker.encoding.layers())
                .or(named)
                .unwrap_or_default(),
            end_marker,
            corrupt_markers: ends.corrupt,
            is_forked: ends.is_forked,
            bytes: snapshots.iter().chain(logs).map(|(_, bytes)| bytes).sum(),
            snapshots: Vec::new(),
            logs: Vec::new(),
            ignored_files: Vec::new(),
            read_error: None,
        };
        catalog.snapshots =
            catalog.parse_file_names(snapshots, "snapshot", Position::from_snapshot_name);
        catalog.logs = catalog.parse_file_names(logs, "log", Span::from_log_name);
        catalog.snapshots.sort_unstable();
        catalog.logs.sort_unstable();
        catalog
    }

    /// Parses the names of the files in `dir` that have the generation's encoding layers, and adds
    /// the other files to `ignored_files`.
    fn parse_file_names<T>(
        &mut self,
        files: &[(String, u64)],
        dir: &str,
        parse: fn(&str) -> Option<T>,
    ) -> Vec<T> {
        let mut selected = Vec::new();
        for (name, _) in files {
            let (plain, layers) = EncodingLayers::split_file_name(name);
            match parse(plain) {
                Some(parsed) if layers == self.layers => selected.push(parsed),
                Some(_) => self.ignored_files.push(format!("{}/{dir}/{name}", self.generation)),
                None => {}
            }
        }
        selected
    }

    pub fn snapshot_name(&self, position: Position) -> String {
        self.generation.snapshot_path(position, self.layers)
    }

    pub fn log_name(&self, span: Span) -> String {
        self.generation.log_path(span, self.layers)
    }

    /// Whether the snapshot or log at `path` is older than every snapshot within the retention
    /// period.
    pub fn has_expired(&self, path: &str) -> bool {
        let oldest = self.end_marker.as_ref().and_then(EndMarker::oldest_index);
        oldest.is_some_and(|index| is_before(path, index))
    }

    /// The latest position in any file name or in the end marker.
    pub fn newest_position(&self) -> Option<Position> {
        let files = self.logs.iter().map(|log| log.to).chain(self.snapshots.last().copied());
        files.chain(self.end_marker.as_ref().map(|end| end.position)).max()
    }

    /// The spans within which point-in-time recovery is possible. Each starts at a snapshot.
    pub fn restorable_spans(&self) -> Vec<Span> {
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

    /// Returns a problem for each missing file and each corrupt end marker.
    pub fn problems(&self) -> Vec<Problem> {
        if let Some(cause) = &self.read_error {
            let text = format!("the generation {} cannot be read: {cause}", self.generation);
            return vec![Problem::in_generation(text)];
        }
        let (generation, periods) = (self.generation, self.restorable_spans());
        let before = |index: u64| {
            let last = periods.iter().rfind(|period| period.from.index < index);
            match last {
                Some(period) if period.to.index >= index => {
                    "an older snapshot replaces it".to_owned()
                }
                last => last_restore_point_advice(last.map(|period| period.to)),
            }
        };
        let corrupt = self.corrupt_markers.iter();
        let mut problems: Vec<_> = corrupt
            .map(|name| Problem::in_file(name, "is corrupt").with_advice(&before(u64::MAX)))
            .collect();
        if let Some(first) = self.ignored_files.first() {
            let layers = self.layers;
            let count = self.ignored_files.len();
            let fault = format!("is not {layers} like its generation (such files: {count})");
            problems.push(Problem::in_file(first, &fault).with_advice("move it elsewhere"));
        }
        // A generation in format 2 starts with an empty end marker, which lists no files to check.
        let Some(end) = self.end_marker.as_ref().filter(|end| end.position.index > 0) else {
            if self.corrupt_markers.is_empty() {
                let text = format!(
                    "the end marker in {generation}/end is missing, so newer files may be missing \
                     too; {}",
                    before(u64::MAX)
                );
                problems.push(Problem::in_generation(text));
            }
            return problems;
        };
        let listed = || end.snapshots.iter().map(|snapshot| snapshot.position);
        for lost in listed().filter(|position| self.snapshots.binary_search(position).is_err()) {
            let name = self.snapshot_name(lost);
            problems.push(Problem::missing(&name).with_advice(&before(lost.index)));
        }
        if periods.is_empty() && end.snapshots.is_empty() {
            let text = format!("{generation} has no snapshot; {}", last_restore_point_advice(None));
            problems.push(Problem::in_generation(text));
        }
        // The end marker lags behind the logs if the destination rejected the write that would have
        // replaced it.
        let is_reached =
            |newest: &Position| periods.last().is_some_and(|it| it.to.index >= newest.index);
        let last = self.newest_position().filter(|it| !is_reached(it)).unwrap_or(end.position);
        for from in periods.iter().map(|period| period.to) {
            let mut gaps =
                end.snapshots.iter().filter_map(|it| Some(it.gap_from?.index..it.position.index));
            let continues = from.index < last.index && !gaps.any(|gap| gap.contains(&from.index));
            if continues && listed().any(|listed| listed.index <= from.index) {
                let starts = self.logs.iter().map(|log| log.from);
                let starts = starts.chain(end.snapshots.iter().filter_map(|it| it.gap_from));
                let to = starts.filter(|start| start.index > from.index).min().unwrap_or(last);
                let name = self.log_name(Span { from, to });
                problems.push(
                    Problem::missing(&name).with_advice(&last_restore_point_advice(Some(from))),
                );
            }
        }
        problems
    }
}

/// Whether the snapshot or log at `path` is needed only for restore points before log index
/// `index`.
pub(crate) fn is_before(path: &str, index: u64) -> bool {
    let (name, _) = EncodingLayers::split_file_name(path.rsplit('/').next().unwrap_or(path));
    Position::from_snapshot_name(name).is_some_and(|it| it.index < index)
        || Span::from_log_name(name).is_some_and(|it| it.to.index <= index)
}

/// Returns advice on how to restore `position`, the last restore point before a missing or corrupt
/// file.
pub fn last_restore_point_advice(position: Option<Position>) -> String {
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
