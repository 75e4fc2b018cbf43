//! The file in which the history outlasts a restart: a line that names the member, and then a line
//! of JSON for each record.
//!
//! The member does not depend on it. It is never synced, unreadable lines are skipped, and a failed
//! write is only logged.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use coracle_core::sync::Mutex;

use super::history::{History, Record};

/// After this many appended records, the file is replaced by one without those that have expired.
const APPENDED: usize = 1_000;
/// The least time between two replacements, or two attempts at one.
const REPLACE_PAUSE: Duration = Duration::from_secs(30);
const READ_BYTES: u64 = 8 << 20;

pub(super) struct HistoryFile {
    path: PathBuf,
    head: String,
    appended: usize,
    replaced: Option<Instant>,
    has_failed: bool,
}

impl HistoryFile {
    pub(super) fn new(path: PathBuf, cluster: u64, member: u64) -> HistoryFile {
        let head = format!("Coracle's history of member {member:x} in cluster {cluster:x}");
        HistoryFile { path, head, appended: 0, replaced: None, has_failed: false }
    }

    pub(super) fn load(&self, history: &Mutex<History>) {
        let Ok(file) = File::open(&self.path) else { return };
        let mut lines = BufReader::new(file.take(READ_BYTES)).split(b'\n').map_while(Result::ok);
        if lines.next().is_some_and(|head| head == self.head.as_bytes()) {
            let records = lines.filter_map(|line| serde_json::from_slice(&line).ok());
            records.for_each(|record| history.lock().insert(record));
        }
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
            let path = self.path.display();
            tracing::warn!(%error, %path, "cannot save the console's history");
        }
        self.has_failed = result.is_err();
    }

    fn append(&mut self, records: &[Record]) -> io::Result<()> {
        self.appended += records.len();
        write(OpenOptions::new().append(true).open(&self.path)?, records)
    }

    fn replace(&mut self, records: &[Record]) -> io::Result<()> {
        (self.appended, self.replaced) = (0, Some(Instant::now()));
        let part = self.path.with_extension("part");
        let create = |part: &Path| {
            let mut file = OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(part)?;
            writeln!(file, "{}", self.head)?;
            write(file, records)?;
            fs::rename(part, &self.path)
        };
        // A full disk gets its space back.
        create(&part).inspect_err(|_| _ = fs::remove_file(&part))
    }
}

fn write(file: File, records: &[Record]) -> io::Result<()> {
    let mut file = BufWriter::new(file);
    for record in records {
        serde_json::to_writer(&mut file, record)?;
        writeln!(file)?;
    }
    file.flush()
}
