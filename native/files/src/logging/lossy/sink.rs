//! Appends whole lines to the destination, and rotates it if it is a file.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};

use super::{LogTarget, STOP_EVENT};
use crate::logging::LogRotation;
use crate::logging::output::{remove_old_backups, rename_to_backup};

/// Writes to a pipe up to this size are atomic, so they do not interleave with the ordinary log.
const PIPE_ATOMIC_BYTES: usize = 4096;
/// How often a full non-blocking pipe is retried.
const FULL_PIPE_DELAY: Duration = Duration::from_millis(10);
/// How much of an existing file is searched for its last line.
const TAIL_BYTES: u64 = 512;

/// A failed write: its error, and the complete lines that remain unwritten.
pub(super) struct FailedWrite<'a> {
    pub(super) unwritten: &'a str,
    pub(super) error: io::Error,
}

pub(super) struct Sink {
    file: File,
    /// The path and rotation settings; `None` unless the destination is a regular file.
    rotating_file: Option<(PathBuf, LogRotation)>,
    /// Whether the destination ends with a partial line.
    is_torn: bool,
    /// The byte range of the `stop` event logged at the previous shutdown, while that is still the
    /// file's last line.
    stop_line: Option<Range<u64>>,
    /// The thread that syncs the last rotated file.
    syncing: Option<JoinHandle<()>>,
}

impl Sink {
    /// `was_stalled` says that the previous process ended during a stall, and therefore perhaps in
    /// the middle of a line. That matters for a pipe, whose end cannot be read.
    pub(super) fn open(target: &LogTarget, was_stalled: bool) -> io::Result<Sink> {
        let (file, rotating_file) = match target {
            // Duplicate the descriptor, so that a blocked write does not hold the lock of
            // `io::stdout`.
            LogTarget::Stdout => (File::from(io::stdout().as_fd().try_clone_to_owned()?), None),
            LogTarget::File { path, rotation } => {
                let file = open_file(path)?;
                // Rotation must rename the file itself rather than a symlink to it, and must never
                // rename `/dev/stderr` or its target.
                let is_descriptor = ["/dev/std", "/dev/fd/", "/proc/"]
                    .iter()
                    .any(|it| path.to_string_lossy().starts_with(it));
                match file.metadata()?.is_file() && !is_descriptor {
                    true => (file, Some((fs::canonicalize(path)?, *rotation))),
                    false => (file, None),
                }
            }
        };
        let mut sink = Sink { file, rotating_file, is_torn: false, stop_line: None, syncing: None };
        let size = sink.file.metadata()?.len();
        sink.is_torn = sink.ends_in_partial_line().unwrap_or(was_stalled);
        let stop = sink.last_own_line().filter(|it| it.contains(STOP_EVENT));
        sink.stop_line = stop.and_then(|line| Some(size.checked_sub(line.len() as u64)?..size));
        Ok(sink)
    }

    /// Whether the file has lines, but lacks a final stop event.
    pub(super) fn shows_crash(&self) -> bool {
        self.last_own_line().is_some_and(|line| !line.contains(STOP_EVENT))
    }

    /// The end of the last line, unless the destination may be shared with another log.
    fn last_own_line(&self) -> Option<String> {
        let tail = self.rotating_file.as_ref().and_then(|_| self.tail())?;
        tail.split_inclusive('\n').next_back().map(str::to_owned)
    }

    fn ends_in_partial_line(&self) -> Option<bool> {
        self.tail().map(|tail| !tail.is_empty() && !tail.ends_with('\n'))
    }

    /// The end of the destination; `None` unless it is a readable, regular file.
    fn tail(&self) -> Option<String> {
        let length = self.file.metadata().ok().filter(fs::Metadata::is_file)?.len();
        let file = match &self.rotating_file {
            Some((path, _)) => File::open(path),
            None => File::open(format!("/dev/fd/{}", self.file.as_raw_fd())),
        };
        let mut bytes = vec![0; length.min(TAIL_BYTES) as usize];
        file.ok()?.read_exact_at(&mut bytes, length.saturating_sub(TAIL_BYTES)).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    pub(super) fn write<'a>(&mut self, mut lines: &'a str) -> Result<(), FailedWrite<'a>> {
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
            // Sync in the background, because requests wait for this thread.
            let full = self.file.try_clone()?;
            let sync = move || {
                if let Err(error) = full.sync_data() {
                    tracing::error!(%error, "cannot sync a rotated audit log");
                }
            };
            _ = self.syncing.take().map(JoinHandle::join);
            self.syncing = Some(thread::Builder::new().name("audit-sync".to_owned()).spawn(sync)?);
            rename_to_backup(path)?;
            remove_old_backups(path, *rotation)?;
        }
        if !is_there || is_full {
            self.file = open_file(path)?;
            size = self.file.metadata()?.len();
            self.is_torn = self.ends_in_partial_line().unwrap_or(false);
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
                    thread::sleep(FULL_PIPE_DELAY);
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
