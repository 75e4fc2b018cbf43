//! The file in which the history outlasts a restart: a line that names the member, and then a line
//! of JSON for each record.
//!
//! The member does not depend on it. It is never synced, unreadable lines are skipped, and a failed
//! write is only logged.
//!
//! The file system writes tens of kilobytes for each append, so the samples of a quiet member wait
//! in memory.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_api::console::{OccurrenceKind, Sample};
use coracle_core::sync::Mutex;
use coracle_native::directory::{Directory, OFlags};
use serde_json::{Value, json};

use super::history::{History, Record};

const NAME: &str = "history";
const PARTIAL: &str = "history.part";
/// After this many appended bytes, the file is replaced by one without the expired records.
const APPENDED: usize = 1 << 20;
/// How many quiet samples are appended together: those of half an hour.
const QUIET_SAMPLES: usize = 360;
/// A quiet sample has at most this many requests, such as those of health checks.
const QUIET_REQUESTS: u64 = 5;
/// The least time between two replacements, or two attempts at one.
const REPLACE_PAUSE: Duration = Duration::from_secs(30);
const READ_BYTES: u64 = 8 << 20;
/// Releases up to 0.5.0 mark a start after a crash only by these words.
const OLD_CRASH_TEXT: &str = "restarted after a crash or a kill";

pub(super) struct HistoryFile {
    directory: Arc<Directory>,
    head: String,
    appended: usize,
    replaced: Option<Instant>,
    has_failed: bool,
}

impl HistoryFile {
    pub(super) fn new(directory: Arc<Directory>, cluster: u64, member: u64) -> HistoryFile {
        let head = format!("Coracle's history of member {member:x} in cluster {cluster:x}");
        HistoryFile { directory, head, appended: 0, replaced: None, has_failed: false }
    }

    pub(super) fn load(&self, history: &Mutex<History>) {
        let Ok(file) = self.directory.file(NAME, OFlags::RDONLY) else { return };
        let mut lines = BufReader::new(file.take(READ_BYTES)).split(b'\n').map_while(Result::ok);
        if lines.next().is_some_and(|head| head == self.head.as_bytes()) {
            let records = lines.filter_map(|line| decode(&line));
            records.for_each(|record| history.lock().insert(record));
        }
    }

    /// Whether `history` has records that should be saved now.
    pub(super) fn is_due(history: &History) -> bool {
        let can_wait =
            |unsaved: &Vec<_>| unsaved.len() < QUIET_SAMPLES && unsaved.iter().all(is_quiet);
        !history.unsaved.as_ref().is_some_and(can_wait)
    }

    /// Writes what is unsaved. It blocks, but not while it holds the lock.
    pub(super) fn save(&mut self, history: &Mutex<History>, is_last: bool) {
        let may_replace = is_last || self.replaced.is_none_or(|at| at.elapsed() >= REPLACE_PAUSE);
        let mut locked = history.lock();
        let (records, is_whole) = match locked.unsaved.take() {
            Some(unsaved) if self.appended < APPENDED && !self.has_failed => (unsaved, false),
            _ if may_replace => (locked.records(), true),
            _ => return,
        };
        locked.unsaved = Some(Vec::new());
        drop(locked);
        let result = if is_whole { self.replace(&records) } else { self.append(&records) };
        if let (Err(error), false) = (&result, self.has_failed) {
            let path = self.directory.path().join(NAME);
            tracing::warn!(%error, path = %path.display(), "cannot save the console's history");
        }
        self.has_failed = result.is_err();
    }

    fn append(&mut self, records: &[Record]) -> io::Result<()> {
        let file = self.directory.file(NAME, OFlags::WRONLY | OFlags::APPEND)?;
        self.appended += write(file, records)?;
        Ok(())
    }

    fn replace(&mut self, records: &[Record]) -> io::Result<()> {
        (self.appended, self.replaced) = (0, Some(Instant::now()));
        let create = || {
            let mut file = self.directory.create(PARTIAL)?;
            writeln!(file, "{}", self.head)?;
            write(file, records)?;
            self.directory.rename(PARTIAL, &self.directory, NAME)
        };
        // A full disk gets its space back.
        create().inspect_err(|_| _ = self.directory.remove(PARTIAL))
    }
}

fn decode(line: &[u8]) -> Option<Record> {
    let mut record = serde_json::from_slice(line).ok()?;
    if let Record::Event(event) = &mut record
        && event.kind == OccurrenceKind::Start
    {
        event.follows_crash |= event.text.action.contains(OLD_CRASH_TEXT);
    }
    Some(record)
}

fn is_quiet(record: &Record) -> bool {
    let Record::Sample(sample) = record else { return false };
    sample.reads.count.saturating_add(sample.others) <= QUIET_REQUESTS
        && [sample.syncs.count, sample.failed, sample.slow, sample.lag] == [0; 4]
}

/// Returns the number of bytes.
fn write(file: File, records: &[Record]) -> io::Result<usize> {
    let mut file = BufWriter::new(file);
    let mut bytes = 0;
    let defaults = json!(Sample::default());
    for record in records {
        let mut record = serde_json::to_value(record)?;
        // Every release reads a missing field of a sample as its default.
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

    /// A sample of an idle member of three.
    fn idle(at_ms: u64) -> Sample {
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
    fn an_idle_member_writes_twice_an_hour_and_a_busy_one_at_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(NAME);
        let mut file = HistoryFile::new(Arc::new(Directory::open(folder.path()).unwrap()), 1, 2);
        let history = Mutex::new(History::default());
        let mut lengths = Vec::new();
        for at_ms in (0..DAY_MS).step_by(5_000) {
            history.lock().measure(&idle(at_ms));
            if HistoryFile::is_due(&history.lock()) {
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
        let busy = Sample { syncs: Timing { count: 1, micros: 300 }, ..idle(DAY_MS) };
        history.lock().insert(Record::Sample(busy));
        assert!(HistoryFile::is_due(&history.lock()));
    }
}
