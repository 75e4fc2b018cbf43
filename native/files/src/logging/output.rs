//! Destinations of the log: standard streams, files with rotation, the journal.
//!
//! Rotation follows etcd's options and file names, which libraries such as `file-rotate` do not.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{self, FormatTime};

use super::queue::{Line, LogQueue};
use super::{FATAL, LogOutput, LogRotation};

const JOURNAL_SOCKET: &str = "/run/systemd/journal/socket";
/// syslog's priority for a line with the target [`FATAL`].
const PRIORITY_CRITICAL: u8 = 2;
/// How long process exit waits for a stalled destination.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
const MEGABYTE: u64 = 1024 * 1024;
const DAY: Duration = Duration::from_hours(24);

/// A writer that sends every line to all destinations.
#[derive(Clone)]
pub(super) struct Outputs {
    queues: Arc<[LogQueue]>,
    /// The syslog priority of the lines written through this writer.
    priority: u8,
}

enum Output {
    /// A duplicate of a standard stream's descriptor, so that a blocked write does not hold the
    /// stream's lock.
    Stream(File),
    Journal(UnixDatagram),
    File(LogFile),
}

impl Outputs {
    /// Opens all destinations. Fails if a file cannot be opened, because lines would be lost.
    pub(super) fn open(outputs: &[LogOutput]) -> io::Result<Outputs> {
        let queues =
            outputs.iter().map(|it| Output::open(it)?.into_queue()).collect::<io::Result<_>>()?;
        Ok(Outputs { queues, priority: priority(&Level::INFO) })
    }

    /// Waits until all lines are written, for at most [`FLUSH_TIMEOUT`].
    pub(super) fn drain(&self) {
        let deadline = Instant::now() + FLUSH_TIMEOUT;
        self.queues.iter().for_each(|queue| queue.flush(deadline));
    }
}

impl Output {
    fn into_queue(mut self) -> io::Result<LogQueue> {
        let mut is_failing = false;
        let write = move |line: &Line| {
            let written = self.write(&line.text, line.priority);
            if let Err(error) = &written
                && !is_failing
            {
                _ = writeln!(io::stderr(), "cannot write the log: {error}");
            }
            is_failing = written.is_err();
        };
        LogQueue::start(write, |count| {
            tracing::warn!(count, "dropped log lines, because a destination was too slow");
        })
    }

    fn open(output: &LogOutput) -> io::Result<Output> {
        Ok(match output {
            LogOutput::Stderr => Output::Stream(io::stderr().as_fd().try_clone_to_owned()?.into()),
            LogOutput::Stdout => Output::Stream(io::stdout().as_fd().try_clone_to_owned()?.into()),
            LogOutput::Journal => {
                let socket = UnixDatagram::unbound()?;
                socket.connect(JOURNAL_SOCKET).map_err(|error| {
                    io::Error::new(error.kind(), format!("cannot reach the journal: {error}"))
                })?;
                Output::Journal(socket)
            }
            LogOutput::File { path, rotation } => {
                let file = LogFile::open(path.clone(), *rotation).map_err(|error| {
                    let text = format!("cannot open the log {}: {error}", path.display());
                    io::Error::new(error.kind(), text)
                })?;
                Output::File(file)
            }
        })
    }

    fn write(&mut self, line: &[u8], priority: u8) -> io::Result<()> {
        match self {
            Output::Stream(stream) => stream.write_all(line),
            Output::Journal(socket) => socket.send(&journal_message(line, priority)).map(drop),
            Output::File(file) => file.write(line),
        }
    }
}

impl<'a> MakeWriter<'a> for Outputs {
    type Writer = Outputs;

    fn make_writer(&'a self) -> Outputs {
        self.clone()
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Outputs {
        let priority =
            if event.target() == FATAL { PRIORITY_CRITICAL } else { priority(event.level()) };
        Outputs { priority, ..self.clone() }
    }
}

fn priority(level: &Level) -> u8 {
    match *level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::DEBUG => 7,
        _ => 6,
    }
}

/// Each `write` call receives one complete line, because tracing's layer formats the whole event
/// first.
impl Write for Outputs {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        for queue in self.queues.iter() {
            queue.push(Line { text: line.to_vec(), priority: self.priority });
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A message in the journal's format (systemd's "Native Journal Protocol").
fn journal_message(line: &[u8], priority: u8) -> Vec<u8> {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    let mut message =
        format!("PRIORITY={priority}\nSYSLOG_IDENTIFIER=etcd\nMESSAGE\n").into_bytes();
    message.extend_from_slice(&(line.len() as u64).to_le_bytes());
    message.extend_from_slice(line);
    message.push(b'\n');
    message
}

/// A log file that is rotated when it grows too large. The old file gets a timestamp in its name,
/// as lumberjack does for etcd: `etcd-2026-01-02T15-04-05.000.log`.
struct LogFile {
    path: PathBuf,
    rotation: Option<LogRotation>,
    file: File,
    size: u64,
    /// After a failed rotation, the file size at which rotation is retried.
    retry_at_size: u64,
}

impl LogFile {
    fn open(path: PathBuf, rotation: Option<LogRotation>) -> io::Result<LogFile> {
        // The log contains keys. With rotation, the mode is that of etcd's lumberjack.
        let mode = if rotation.is_some() { 0o600 } else { 0o640 };
        let file = OpenOptions::new().create(true).append(true).mode(mode).open(&path)?;
        let size = file.metadata()?.len();
        Ok(LogFile { path, rotation, file, size, retry_at_size: 0 })
    }

    fn write(&mut self, line: &[u8]) -> io::Result<()> {
        if let Some(rotation) = self.rotation
            && self.size > 0
            && self.size + line.len() as u64
                > rotation.max_size_megabytes.saturating_mul(MEGABYTE).max(self.retry_at_size)
        {
            return self.rotate_and_write(line, rotation);
        }
        self.append(line)
    }

    fn append(&mut self, line: &[u8]) -> io::Result<()> {
        self.file.write_all(line)?;
        self.size += line.len() as u64;
        Ok(())
    }

    /// Rotates the file, then writes `line`. If rotation fails, the line is appended to the old
    /// file, because an oversized file is better than a lost log.
    fn rotate_and_write(&mut self, line: &[u8], rotation: LogRotation) -> io::Result<()> {
        let rotated = self.rotate();
        if rotated.is_err() {
            self.retry_at_size = self.size.saturating_add(MEGABYTE);
        }
        self.append(line)?;
        rotated.and_then(|()| remove_old_backups(&self.path, rotation))
    }

    fn rotate(&mut self) -> io::Result<()> {
        rename_to_backup(&self.path)?;
        *self = LogFile::open(self.path.clone(), self.rotation)?;
        Ok(())
    }
}

pub(super) fn rename_to_backup(path: &Path) -> io::Result<()> {
    match fs::rename(path, backup_name(path, &rotation_timestamp()?)) {
        // The file was moved or removed already.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        renamed => renamed,
    }
}

/// Whether `text` is the timestamp in the name of a rotated file, with any number of decimals.
fn is_rotation_timestamp(text: &str) -> bool {
    let shape =
        String::from_iter(text.chars().map(|it| if it.is_ascii_digit() { '0' } else { it }));
    shape.strip_prefix("0000-00-00T00-00-00.").is_some_and(|it| it.bytes().all(|it| it == b'0'))
}

fn rotation_timestamp() -> io::Result<String> {
    let mut text = String::new();
    time::SystemTime.format_time(&mut Writer::new(&mut text)).map_err(io::Error::other)?;
    // Turns 2026-01-02T15:04:05.123456Z into 2026-01-02T15-04-05.123456.
    Ok(text.trim_end_matches('Z').replace(':', "-"))
}

fn backup_name(path: &Path, time: &str) -> PathBuf {
    let (stem, extension) = name_parts(path);
    path.with_file_name(format!("{stem}-{time}{extension}"))
}

fn name_parts(path: &Path) -> (String, String) {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let extension = path.extension().map(|text| format!(".{}", text.to_string_lossy()));
    (stem, extension.unwrap_or_default())
}

/// Removes the rotated files that exceed the count or age limit.
pub(super) fn remove_old_backups(path: &Path, rotation: LogRotation) -> io::Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    let (stem, extension) = name_parts(path);
    let prefix = format!("{stem}-");
    let mut backups = Vec::new();
    for entry in fs::read_dir(dir.unwrap_or(Path::new(".")))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // Another log may have the same prefix, as `coracle-audit.log` has for `coracle.log`.
        let time = name.strip_prefix(&prefix).and_then(|rest| rest.strip_suffix(&extension));
        if time.is_some_and(is_rotation_timestamp) {
            backups.push((name, entry.path()));
        }
    }
    // Newest first: the timestamps in the names sort chronologically.
    backups.sort_by(|a, b| b.0.cmp(&a.0));
    let age_limit = DAY.saturating_mul(u32::try_from(rotation.max_age_days).unwrap_or(u32::MAX));
    for (index, (_, path)) in backups.iter().enumerate() {
        let modified = fs::metadata(path)?.modified()?;
        let age = SystemTime::now().duration_since(modified).unwrap_or_default();
        let too_many = rotation.max_backups > 0 && index as u64 >= rotation.max_backups;
        if too_many || (rotation.max_age_days > 0 && age > age_limit) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const ROTATION: LogRotation = LogRotation {
        max_size_megabytes: 1,
        max_age_days: 0,
        max_backups: 0,
        local_time: false,
        compress: false,
    };

    fn temp_dir(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("coracle-{name}-{}", std::process::id()));
        _ = fs::remove_dir_all(&path);
        fs::create_dir(&path).unwrap();
        path
    }

    #[test]
    fn log_01_a_line_goes_to_every_file() {
        let dir = temp_dir("outputs");
        let files = ["a.log", "b.log"].map(|name| dir.join(name));
        let outputs = files.clone().map(|path| LogOutput::File { path, rotation: None });
        let mut outputs = Outputs::open(&outputs).unwrap();
        outputs.write_all(b"one\n").unwrap();
        outputs.write_all(b"two\n").unwrap();
        outputs.queues.iter().for_each(|queue| queue.flush(Instant::now() + DAY));
        for file in files {
            assert_eq!(fs::read_to_string(file).unwrap(), "one\ntwo\n");
        }
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn log_01_files_are_not_world_readable() {
        let dir = temp_dir("modes");
        // Applies this process's umask to `mode`.
        let masked = |mode: u32| {
            let path = dir.join(format!("{mode:o}"));
            OpenOptions::new().create(true).append(true).mode(mode).open(&path).unwrap();
            fs::metadata(&path).unwrap().permissions().mode()
        };
        for (rotation, mode) in [(None, 0o640), (Some(ROTATION), 0o600)] {
            let path = dir.join("etcd.log");
            LogFile::open(path.clone(), rotation).unwrap();
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode(), masked(mode));
            fs::remove_file(path).unwrap();
        }
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn log_01_a_large_file_rotates_and_old_ones_are_deleted() {
        let dir = temp_dir("rotation");
        let path = dir.join("etcd.log");
        let rotation = LogRotation { max_backups: 2, ..ROTATION };
        let mut file = LogFile::open(path.clone(), Some(rotation)).unwrap();
        let line = vec![b'x'; 700_000];
        for _ in 0..5 {
            file.write(&line).unwrap();
        }
        let mut names: Vec<_> = fs::read_dir(&dir)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        assert_eq!(names.len(), 3, "{names:?}");
        assert!(names[0].starts_with("etcd-20") && names[0].ends_with(".log"), "{names:?}");
        assert_eq!(names[2], "etcd.log");
        assert_eq!(fs::metadata(&path).unwrap().len(), 700_000);
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn log_01_logging_continues_when_a_rotation_fails() {
        let dir = temp_dir("failing-rotation");
        let inner = dir.join("logs");
        fs::create_dir(&inner).unwrap();
        let path = inner.join("etcd.log");
        let mut file = LogFile::open(path.clone(), Some(ROTATION)).unwrap();
        let line = vec![b'x'; 700_000];
        file.write(&line).unwrap();
        // The directory was renamed, so neither renaming nor opening the file works.
        let elsewhere = dir.join("elsewhere");
        fs::rename(&inner, &elsewhere).unwrap();
        assert!(file.write(&line).is_err());
        file.write(b"tried again only later\n").unwrap();
        let moved = elsewhere.join("etcd.log");
        assert_eq!(fs::metadata(&moved).unwrap().len(), 1_400_023);
        // Restore the directory; later, remove the log file.
        fs::rename(&elsewhere, &inner).unwrap();
        for _ in 0..2 {
            file.write(&line).unwrap();
        }
        assert_eq!(fs::metadata(&path).unwrap().len(), 700_000);
        fs::remove_file(&path).unwrap();
        file.write(&line).unwrap();
        assert_eq!(fs::read(&path).unwrap(), line);
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn log_01_the_journal_receives_priority_and_message() {
        let message =
            journal_message(b"{\"level\":\"warn\",\"msg\":\"x\"}\n", priority(&Level::WARN));
        let text = String::from_utf8_lossy(&message);
        assert!(text.starts_with("PRIORITY=4\nSYSLOG_IDENTIFIER=etcd\nMESSAGE\n"), "{text}");
        assert!(message.ends_with(b"\"msg\":\"x\"}\n"));
        let console =
            journal_message(b"2026-01-02T15:04:05Z\terror\ta.rs:1\tx\n", priority(&Level::ERROR));
        assert!(console.starts_with(b"PRIORITY=3\n"));
    }
}
