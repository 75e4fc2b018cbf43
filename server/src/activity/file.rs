//! Persists the activity history across restarts. The file has a header line that identifies the
//! member, followed by one JSON line per record.
//!
//! The file is best-effort: it is never synced, unreadable lines are skipped, and a failed write is
//! only logged.
//!
//! Each append costs the file system tens of kilobytes of writes, so an idle member's samples are
//! buffered in memory.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_api::console::{Sample, TimelineEventKind};
use coracle_core::sync::Mutex;
use coracle_native::directory::{Directory, OFlags};
use serde_json::{Value, json};

use super::history::{History, Record};

const FILE_NAME: &str = "history";
const TEMP_FILE_NAME: &str = "history.part";
/// After this many appended bytes, the file is replaced by one without the expired records.
const MAX_APPENDED_BYTES: usize = 1 << 20;
/// Number of idle samples that are batched into one append: half an hour's worth.
const IDLE_BATCH_SAMPLES: usize = 360;
/// A sample counts as idle if it has at most this many requests, such as health checks.
const MAX_IDLE_REQUESTS: u64 = 5;
/// Minimum interval between attempts to rewrite the file.
const MIN_REPLACE_INTERVAL: Duration = Duration::from_secs(30);
const MAX_READ_BYTES: u64 = 8 << 20;
/// The event text that marks a start after a crash in a history written before 0.6.0, which has no
/// other marker for it.
const OLD_CRASH_TEXT: &str = "restarted after a crash or a kill";

pub(super) struct HistoryFile {
    directory: Arc<Directory>,
    header: String,
    appended_bytes: usize,
    replaced_at: Option<Instant>,
    has_failed: bool,
}

impl HistoryFile {
    pub(super) fn new(directory: Arc<Directory>, cluster: u64, member: u64) -> HistoryFile {
        let header = format!("Coracle's history of member {member:x} in cluster {cluster:x}");
        HistoryFile { directory, header, appended_bytes: 0, replaced_at: None, has_failed: false }
    }

    pub(super) fn load(&self, history: &Mutex<History>) {
        let Ok(file) = self.directory.open_file(FILE_NAME, OFlags::RDONLY) else { return };
        let mut lines =
            BufReader::new(file.take(MAX_READ_BYTES)).split(b'\n').map_while(Result::ok);
        if lines.next().is_some_and(|header| header == self.header.as_bytes()) {
            let records = lines.filter_map(|line| decode(&line));
            records.for_each(|record| history.lock().insert(record));
        }
    }

    /// Whether `history` has records that should be saved now.
    pub(super) fn is_save_due(history: &History) -> bool {
        let can_wait =
            |unsaved: &Vec<_>| unsaved.len() < IDLE_BATCH_SAMPLES && unsaved.iter().all(is_idle);
        !history.unsaved.as_ref().is_some_and(can_wait)
    }

    /// Writes the unsaved records. Blocks on I/O, but never while holding the history's lock.
    pub(super) fn save(&mut self, history: &Mutex<History>, is_last: bool) {
        let may_replace =
            is_last || self.replaced_at.is_none_or(|at| at.elapsed() >= MIN_REPLACE_INTERVAL);
        let mut locked = history.lock();
        let (records, is_whole) = match locked.unsaved.take() {
            Some(unsaved) if self.appended_bytes < MAX_APPENDED_BYTES && !self.has_failed => {
                (unsaved, false)
            }
            _ if may_replace => (locked.records(), true),
            _ => return,
        };
        locked.unsaved = Some(Vec::new());
        drop(locked);
        let result = if is_whole { self.replace(&records) } else { self.append(&records) };
        if let (Err(error), false) = (&result, self.has_failed) {
            let path = self.directory.path().join(FILE_NAME);
            tracing::warn!(%error, path = %path.display(), "cannot save the console's history");
        }
        self.has_failed = result.is_err();
    }

    fn append(&mut self, records: &[Record]) -> io::Result<()> {
        let file = self.directory.open_file(FILE_NAME, OFlags::WRONLY | OFlags::APPEND)?;
        self.appended_bytes += write(file, records)?;
        Ok(())
    }

    fn replace(&mut self, records: &[Record]) -> io::Result<()> {
        (self.appended_bytes, self.replaced_at) = (0, Some(Instant::now()));
        let create = || {
            let mut file = self.directory.create(TEMP_FILE_NAME)?;
            writeln!(file, "{}", self.header)?;
            write(file, records)?;
            self.directory.rename(TEMP_FILE_NAME, &self.directory, FILE_NAME)
        };
        // Remove the temporary file on failure, in case the disk is full.
        create().inspect_err(|_| _ = self.directory.remove(TEMP_FILE_NAME))
    }
}

fn decode(line: &[u8]) -> Option<Record> {
    let mut record = serde_json::from_slice(line).ok()?;
    if let Record::Event(event) = &mut record
        && event.kind == TimelineEventKind::Start
    {
        event.follows_crash |= event.text.action.contains(OLD_CRASH_TEXT);
    }
    Some(record)
}

fn is_idle(record: &Record) -> bool {
    let Record::Sample(sample) = record else { return false };
    sample.reads.count.saturating_add(sample.others) <= MAX_IDLE_REQUESTS
        && [sample.syncs.count, sample.failed, sample.slow, sample.lag] == [0; 4]
}

/// Writes `records` as JSON lines and returns the number of bytes written.
fn write(file: File, records: &[Record]) -> io::Result<usize> {
    let mut file = BufWriter::new(file);
    let mut bytes = 0;
    let defaults = json!(Sample::default());
    for record in records {
        let mut record = serde_json::to_value(record)?;
        // Omit default values, which a reader assumes for a sample's missing fields.
        if let Some(Value::Object(fields)) = record.get_mut("sample") {
            fields.retain(|name, value| *value != defaults[name]);
        }
        let line = format!("{record}\n");
        file.write_all(line.as_bytes())?;
        bytes += line.len();
    }
    file.flush().map(|()| bytes)
}

#[cfg(test)]
mod tests {
    use coracle_api::console::Timing;

    use super::super::history::DAY_MS;
    use super::*;

    /// A typical sample of an idle member in a three-member cluster.
    fn idle_sample(at_ms: u64) -> Sample {
        let trips = ("8e9e05c52164694d".to_owned(), Timing { count: 5, micros: 2_500 });
        Sample {
            at_ms: 1_800_000_000_000 + at_ms,
            millis: 5_000,
            cpu_us: 15_000,
            node_cpu_us: 10_000,
            node_wait_us: 1_000,
            round_trips: vec![trips; 2],
            size: 20_000_000,
            keys: 1_000,
            memory: Some(40_000_000),
            connections: Some(10),
            leases: Some(0),
            ..Sample::default()
        }
    }

    #[test]
    fn idle_samples_are_batched_and_busy_samples_saved_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE_NAME);
        let mut file = HistoryFile::new(Arc::new(Directory::open(dir.path()).unwrap()), 1, 2);
        let history = Mutex::new(History::default());
        let mut lengths = Vec::new();
        for at_ms in (0..DAY_MS).step_by(5_000) {
            history.lock().add_sample(&idle_sample(at_ms));
            if HistoryFile::is_save_due(&history.lock()) {
                file.save(&history, true);
                lengths.push(std::fs::metadata(&path).unwrap().len());
            }
        }
        assert_eq!(lengths.len(), 48);
        // A file that has become shorter was replaced.
        let written = lengths.windows(2).map(|it| it[1].checked_sub(it[0]).unwrap_or(it[1]));
        let written: u64 = written.sum();
        assert!(written < 7_000_000, "{written}");

        file.save(&history, true);
        let busy = Sample { syncs: Timing { count: 1, micros: 300 }, ..idle_sample(DAY_MS) };
        history.lock().insert(Record::Sample(busy));
        assert!(HistoryFile::is_save_due(&history.lock()));
    }
}
