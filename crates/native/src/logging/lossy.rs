//! A log of JSON lines that never blocks its callers, and that reports dropped lines.
//!
//! Lines wait in a bounded buffer for a thread that writes them in batches. If the buffer is full
//! or a write fails, they are dropped and counted, and a line with `"event":"gap"` takes their
//! place.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use coracle_core::sync::Mutex;
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

use super::LogRotation;
use super::output::{remove_old_backups, rename_to_backup};

/// Buffer capacity: about 30,000 lines. The batch being written can take up to the same amount
/// again.
const BUFFER_BYTES: usize = 8 << 20;
/// The pause after a batch, which saves system calls and wake-ups.
const BATCH_PAUSE: Duration = Duration::from_millis(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Writes to a pipe up to this size are atomic, so they do not interleave with the ordinary log.
const PIPE_ATOMIC_BYTES: usize = 4096;
/// How much of an existing file is searched for its last line.
const TAIL_BYTES: u64 = 512;
/// Marks the last line written before a clean shutdown.
pub const STOP_EVENT: &str = r#""event":"stop""#;
const SLOW_DESTINATION_CAUSE: &str = "its destination is too slow";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogTarget {
    Stdout,
    File { path: PathBuf, rotation: LogRotation },
}

/// A handle to the log. Its writer thread exits after the handle is dropped and the last lines are
/// written.
pub struct LossyLog(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    buffer: String,
    /// The lines that were dropped after those in `buffer`.
    gap: Option<Gap>,
    dropped: DroppedLines,
    /// Whether the writer thread has drained the buffer and is waiting.
    is_idle: bool,
    is_closed: bool,
}

#[derive(Clone, Default)]
pub struct DroppedLines {
    pub lines: u64,
    pub last_at: Option<Instant>,
    pub cause: String,
}

#[derive(Clone)]
struct Gap {
    lines: u64,
    since: String,
}

impl Gap {
    fn line(&self) -> String {
        let (Gap { lines, since }, now) = (self, timestamp());
        format!(r#"{{"ts":"{now}","event":"gap","dropped":{lines},"since":"{since}"}}"#) + "\n"
    }
}

/// The time in RFC 3339, in UTC with microseconds.
pub fn timestamp() -> String {
    let mut text = String::with_capacity(27);
    // Writing to a string cannot fail.
    _ = SystemTime.format_time(&mut Writer::new(&mut text));
    text
}

impl LossyLog {
    /// Opens the log and starts its writer thread. Also returns the tail of the existing file,
    /// which is empty for other destinations.
    pub fn open(target: &LogTarget) -> io::Result<(LossyLog, String)> {
        let sink = Sink::open(target)?;
        let tail = sink.tail();
        let shared = Arc::new(Shared { state: Mutex::default(), changed: Condvar::new() });
        let thread_shared = shared.clone();
        thread::Builder::new().name("audit".to_owned()).spawn(move || thread_shared.run(sink))?;
        Ok((LossyLog(shared), tail))
    }

    /// Queues `line`, which must end with its only newline, or drops it if the buffer is full.
    pub fn push(&self, line: &str) {
        let mut state = self.0.state.lock();
        // After a drop, keep dropping, so that shorter lines cannot overtake the gap line.
        if state.gap.is_some() || state.buffer.len() + line.len() > BUFFER_BYTES {
            state.gap.get_or_insert_with(|| Gap { lines: 0, since: timestamp() }).lines += 1;
            return state.dropped.add(1, SLOW_DESTINATION_CAUSE);
        }
        state.buffer.push_str(line);
        if std::mem::take(&mut state.is_idle) {
            drop(state);
            self.0.changed.notify_all();
        }
    }

    pub fn dropped_lines(&self) -> DroppedLines {
        self.0.state.lock().dropped.clone()
    }

    /// Blocks until all lines are written, for at most `limit`. Returns whether they were written.
    pub fn flush(&self, limit: Duration) -> bool {
        let waited =
            self.0.changed.wait_timeout_while(self.0.state.lock(), limit, |it| !it.is_idle);
        waited.is_ok_and(|(state, _)| state.is_idle)
    }
}

impl Drop for LossyLog {
    fn drop(&mut self) {
        self.0.state.lock().is_closed = true;
        self.0.changed.notify_all();
    }
}

impl DroppedLines {
    fn add(&mut self, lines: u64, cause: &str) {
        self.lines += lines;
        self.last_at = Some(Instant::now());
        if self.cause != cause {
            cause.clone_into(&mut self.cause);
        }
    }
}

impl Shared {
    fn wait_for_lines(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        while state.buffer.is_empty() && state.gap.is_none() && !state.is_closed {
            state.is_idle = true;
            self.changed.notify_all();
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state
    }

    fn run(&self, mut sink: Sink) {
        // A gap whose line has not been written yet, because writes are failing.
        let mut unreported: Option<Gap> = None;
        let mut batch = String::new();
        loop {
            let mut state =
                if unreported.is_some() { self.state.lock() } else { self.wait_for_lines() };
            batch.clear();
            batch.shrink_to(BUFFER_BYTES / 32);
            std::mem::swap(&mut batch, &mut state.buffer);
            let (overflow, is_closed) = (state.gap.take(), state.is_closed);
            drop(state);

            let was_failing = unreported.is_some();
            let report = |sink: &mut Sink, gap: &mut Option<Gap>| {
                gap.iter().try_for_each(|it| sink.write(&it.line()).map_err(|it| it.error))?;
                *gap = None;
                Ok(())
            };
            let written = report(&mut sink, &mut unreported)
                .map_err(|error| FailedWrite { unwritten: &batch, error })
                .and_then(|()| sink.write(&batch));
            let mut add = |gap: Gap| match &mut unreported {
                Some(earlier) => earlier.lines += gap.lines,
                None => unreported = Some(gap),
            };
            if let Err(FailedWrite { unwritten, error }) = &written {
                let lines = unwritten.lines().count() as u64;
                if lines > 0 {
                    // Each line starts with its timestamp.
                    add(Gap {
                        lines,
                        since: unwritten.split('"').nth(3).unwrap_or_default().into(),
                    });
                    self.state.lock().dropped.add(lines, &error.to_string());
                }
                if !was_failing {
                    tracing::error!(%error, "cannot write the audit log; dropping its lines");
                }
            }
            overflow.into_iter().for_each(add);
            if is_closed {
                _ = report(&mut sink, &mut unreported);
                return;
            }
            thread::sleep(if written.is_ok() { BATCH_PAUSE } else { RETRY_DELAY });
        }
    }
}

/// A failed write: its error, and the complete lines that remain unwritten.
struct FailedWrite<'a> {
    unwritten: &'a str,
    error: io::Error,
}

struct Sink {
    file: File,
    /// The path and rotation settings; `None` unless the destination is a regular file.
    rotating_file: Option<(PathBuf, LogRotation)>,
    /// Whether the destination ends with a partial line.
    is_torn: bool,
    /// The byte range of the `stop` event logged at the previous shutdown, while that is still the
    /// file's last line.
    stop_line: Option<Range<u64>>,
}

impl Sink {
    fn open(target: &LogTarget) -> io::Result<Sink> {
        let LogTarget::File { path, rotation } = target else {
            // Duplicate the descriptor, so that a blocked write does not hold the lock of
            // `io::stdout`.
            let file = io::stdout().as_fd().try_clone_to_owned()?.into();
            return Ok(Sink { file, rotating_file: None, is_torn: false, stop_line: None });
        };
        let file = open_file(path)?;
        // Rotation must rename the file itself rather than a symlink to it, and must never rename
        // `/dev/stderr` or its target.
        let is_descriptor = ["/dev/std", "/dev/fd/", "/proc/"]
            .iter()
            .any(|it| path.to_string_lossy().starts_with(it));
        let rotating_file = match file.metadata()?.is_file() && !is_descriptor {
            true => Some((fs::canonicalize(path)?, *rotation)),
            false => None,
        };
        let mut sink = Sink { file, rotating_file, is_torn: false, stop_line: None };
        let (tail, size) = (sink.tail(), sink.file.metadata()?.len());
        sink.is_torn = tail.chars().last().is_some_and(|last| last != '\n');
        let stop = tail.split_inclusive('\n').next_back().filter(|it| it.contains(STOP_EVENT));
        sink.stop_line = stop.and_then(|line| Some(size.checked_sub(line.len() as u64)?..size));
        Ok(sink)
    }

    fn tail(&self) -> String {
        let read = |(path, _): &(PathBuf, _)| {
            let file = File::open(path).ok()?;
            let length = file.metadata().ok()?.len();
            let mut bytes = vec![0; length.min(TAIL_BYTES) as usize];
            file.read_exact_at(&mut bytes, length.saturating_sub(TAIL_BYTES)).ok()?;
            Some(String::from_utf8_lossy(&bytes).into_owned())
        };
        self.rotating_file.as_ref().and_then(read).unwrap_or_default()
    }

    fn write<'a>(&mut self, mut lines: &'a str) -> Result<(), FailedWrite<'a>> {
        while !lines.is_empty() {
            let room =
                self.prepare_write(lines).map_err(|error| self.on_write_error(lines, error))?;
            let fitting =
                lines.as_bytes()[..room.min(lines.len())].iter().rposition(|it| *it == b'\n');
            let end = fitting.or_else(|| lines.find('\n')).map_or(lines.len(), |at| at + 1);
            if let Err((written, error)) = self.append(&lines.as_bytes()[..end]) {
                self.stop_line = self.stop_line.take().filter(|_| written == 0);
                return Err(self.on_write_error(&lines[written..], error));
            }
            (lines, self.stop_line) = (&lines[end..], None);
        }
        Ok(())
    }

    /// Handles a failed write. If this process has written nothing yet, the file still ends with
    /// the previous `stop` event, which would hide the dropped lines. Truncating that line works
    /// even on a full disk, and makes the next startup report a gap.
    fn on_write_error<'a>(&mut self, unwritten: &'a str, error: io::Error) -> FailedWrite<'a> {
        // Truncate only if the length is unchanged: another process may have appended to the file,
        // or truncated it.
        if let Some(stop) = self.stop_line.take()
            && self.file.metadata().is_ok_and(|it| it.len() == stop.end)
        {
            _ = self.file.set_len(stop.start);
        }
        FailedWrite { unwritten, error }
    }

    /// Reopens or rotates the file if necessary. Returns how many bytes to write next.
    fn prepare_write(&mut self, lines: &str) -> io::Result<usize> {
        let Some((path, rotation)) = &self.rotating_file else { return Ok(PIPE_ATOMIC_BYTES) };
        let limit = rotation.max_size_megabytes.saturating_mul(1 << 20);
        let own = self.file.metadata()?;
        let is_there =
            fs::metadata(path).is_ok_and(|it| (it.dev(), it.ino()) == (own.dev(), own.ino()));
        let mut size = own.len();
        let is_full = size > 0 && size + lines.find('\n').unwrap_or_default() as u64 >= limit;
        if is_there && is_full {
            self.file.sync_data()?;
            rename_to_backup(path)?;
            remove_old_backups(path, *rotation)?;
        }
        if !is_there || is_full {
            self.file = open_file(path)?;
            (size, self.is_torn) = (self.file.metadata()?.len(), false);
            self.stop_line = None;
        }
        Ok(usize::try_from(limit.saturating_sub(size)).unwrap_or(usize::MAX))
    }

    /// Appends `bytes`. On failure, also returns the length of the complete lines that were
    /// written.
    fn append(&mut self, bytes: &[u8]) -> Result<(), (usize, io::Error)> {
        if self.is_torn {
            self.file.write_all(b"\n").map_err(|error| (0, error))?;
            self.is_torn = false;
        }
        let mut done = 0;
        while done < bytes.len() {
            let error = match self.file.write(&bytes[done..]) {
                Ok(0) => io::ErrorKind::WriteZero.into(),
                Ok(count) => {
                    done += count;
                    continue;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                // Another process may have made a shared pipe non-blocking.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    thread::sleep(BATCH_PAUSE);
                    continue;
                }
                Err(error) => error,
            };
            let whole = bytes[..done].iter().rposition(|it| *it == b'\n').map_or(0, |at| at + 1);
            let shorten = || {
                self.file.set_len(self.file.metadata()?.len().saturating_sub((done - whole) as u64))
            };
            self.is_torn = done > whole && (self.rotating_file.is_none() || shorten().is_err());
            return Err((whole, error));
        }
        Ok(())
    }
}

fn open_file(path: &Path) -> io::Result<File> {
    // Opening a named pipe without a reader would block startup.
    let nonblocking = OFlags::NONBLOCK.bits() as i32;
    let file = OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .custom_flags(nonblocking)
        .open(path)?;
    fcntl_setfl(&file, fcntl_getfl(&file)? - OFlags::NONBLOCK)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const LONG_TIMEOUT: Duration = Duration::from_hours(1);

    fn open(name: &str, prepare: impl FnOnce(&Path)) -> (LossyLog, PathBuf) {
        let directory = std::env::temp_dir().join(format!("coracle-{name}-{}", std::process::id()));
        _ = fs::remove_dir_all(&directory);
        fs::create_dir(&directory).unwrap();
        let path = directory.join("audit.log");
        prepare(&path);
        let (local_time, compress) = (false, false);
        let rotation = LogRotation {
            max_size_megabytes: 1,
            max_age_days: 0,
            max_backups: 2,
            local_time,
            compress,
        };
        (LossyLog::open(&LogTarget::File { path: path.clone(), rotation }).unwrap().0, path)
    }

    fn line(number: usize) -> String {
        format!("{{\"ts\":\"{number:01000}\"}}\n")
    }

    #[test]
    fn files_rotate_at_line_ends_and_are_reopened_after_logrotate() {
        let (log, path) = open("rotating", |path| fs::write(path, "torn").unwrap());
        log.push("first\n");
        log.flush(LONG_TIMEOUT);
        let other = path.with_file_name("audit-moved.log");
        fs::rename(&path, &other).unwrap();
        (0..5_000).for_each(|number| log.push(&line(number)));
        log.flush(LONG_TIMEOUT);

        assert_eq!(fs::read_to_string(&other).unwrap(), "torn\nfirst\n");
        let all = fs::read_dir(path.parent().unwrap()).unwrap().map(|it| it.unwrap().path());
        let own = Vec::from_iter(all.filter(|it| *it != other).map(|it| fs::metadata(it).unwrap()));
        assert_eq!(own.len(), 3);
        for file in own {
            assert!(file.len() <= 1 << 20 && file.len().is_multiple_of(line(0).len() as u64));
            assert_eq!(file.permissions().mode() & 0o777, 0o600);
        }
        assert!(fs::read_to_string(&path).unwrap().ends_with(&line(4_999)));
        fs::remove_dir_all(path.parent().unwrap()).unwrap();
    }

    #[test]
    fn lines_to_a_blocked_pipe_are_delivered_or_counted_as_dropped() {
        let mut reader = None;
        let (log, path) = open("blocked", |path| {
            rustix::fs::mkfifoat(rustix::fs::CWD, path, rustix::fs::Mode::RWXU).unwrap();
            reader = Some(OpenOptions::new().read(true).write(true).open(path).unwrap());
        });
        let total = 3 * BUFFER_BYTES / line(0).len();
        (0..total).for_each(|number| log.push(&line(number)));
        assert!(log.dropped_lines().lines > 0);
        let (mut lines, mut next) = (BufReader::new(reader.unwrap()).lines(), 0);
        while next < total {
            let read = lines.next().unwrap().unwrap() + "\n";
            let parsed: serde_json::Value = serde_json::from_str(&read).unwrap();
            assert!(parsed["event"] == "gap" || read == line(next), "at {next}");
            next += parsed["dropped"].as_u64().unwrap_or(1) as usize;
        }
        assert_eq!(next, total);
        fs::remove_dir_all(path.parent().unwrap()).unwrap();
    }

    #[test]
    fn failed_first_write_removes_previous_stop_event() {
        let text = format!("first\n{{{STOP_EVENT}}}\n");
        let (log, path) = open("stopped", |path| fs::write(path, text).unwrap());
        let moved = path.with_file_name("moved");
        fs::rename(&path, &moved).unwrap();
        fs::create_dir(&path).unwrap();
        log.push(&line(0));
        while log.dropped_lines().lines == 0 {
            thread::sleep(BATCH_PAUSE);
        }
        assert!(!log.flush(Duration::ZERO));
        assert_eq!(fs::read_to_string(moved).unwrap(), "first\n");
        fs::remove_dir_all(path.parent().unwrap()).unwrap();
    }

    #[test]
    fn unwritable_lines_are_reported_as_a_gap_after_recovery() {
        let (log, path) = open("failing", |_| {});
        fs::remove_file(&path).unwrap();
        fs::create_dir(&path).unwrap();
        (0..3).for_each(|number| log.push(&line(number)));
        while log.dropped_lines().lines < 3 {
            thread::sleep(BATCH_PAUSE);
        }
        fs::remove_dir(&path).unwrap();
        log.flush(LONG_TIMEOUT);
        let gap: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        assert!(gap["dropped"] == 3 && line(0).contains(gap["since"].as_str().unwrap()), "{gap}");
        fs::remove_dir_all(path.parent().unwrap()).unwrap();
    }
}
