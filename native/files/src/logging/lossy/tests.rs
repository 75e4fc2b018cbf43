//! Tests rotation, stalls and gaps with real files and pipes.

use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::pin::pin;
use std::task::{Context, Wake};

use super::*;

const LONG_TIMEOUT: Duration = Duration::from_hours(1);

fn open(name: &str, prepare: impl FnOnce(&Path)) -> (LossyLog, PathBuf) {
    let directory = std::env::temp_dir().join(format!("coracle-{name}-{}", std::process::id()));
    _ = fs::remove_dir_all(&directory);
    fs::create_dir(&directory).unwrap();
    let path = directory.join("audit.log");
    prepare(&path);
    (reopen(&path), path)
}

fn reopen(path: &Path) -> LossyLog {
    let (local_time, compress) = (false, false);
    let rotation = LogRotation {
        max_size_megabytes: 1,
        max_age_days: 0,
        max_backups: 2,
        local_time,
        compress,
    };
    let directory = Arc::new(Directory::open(path.parent().unwrap()).unwrap());
    let wake_all = |wakers: Vec<Waker>| wakers.into_iter().for_each(Waker::wake);
    LossyLog::open(&LogTarget::File { path: path.into(), rotation }, directory, wake_all).unwrap()
}

/// Creates a named pipe, and returns its reading end.
fn create_pipe(path: &Path) -> BufReader<File> {
    rustix::fs::mkfifoat(rustix::fs::CWD, path, rustix::fs::Mode::RWXU).unwrap();
    BufReader::new(OpenOptions::new().read(true).write(true).open(path).unwrap())
}

/// Pushes `line`, and blocks until it counts as written. Returns whether it had to wait.
fn push_and_wait(log: &LossyLog, line: &str) -> bool {
    struct Unpark(thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let QueuedLine { number, wakeup } = log.push(line);
    let mut written = pin!(log.written(number));
    let mut is_pending = || written.as_mut().poll(&mut Context::from_waker(&waker)).is_pending();
    let must_wait = is_pending();
    drop(wakeup);
    while is_pending() {
        thread::park();
    }
    must_wait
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
    (0..5_000).for_each(|number| _ = log.push(&line(number)));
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
    let (log, path) = open("blocked", |path| reader = Some(create_pipe(path)));
    let total = 3 * BUFFER_BYTES / line(0).len();
    (0..total).for_each(|number| _ = log.push(&line(number)));
    assert!(log.dropped_lines().lines > 0);
    let (mut lines, mut next) = (reader.unwrap().lines(), 0);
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
        thread::sleep(FLUSH_POLL_INTERVAL);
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
    (0..3).for_each(|number| _ = log.push(&line(number)));
    while log.dropped_lines().lines < 3 {
        thread::sleep(FLUSH_POLL_INTERVAL);
    }
    fs::remove_dir(&path).unwrap();
    log.flush(LONG_TIMEOUT);
    let gap: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    assert!(gap["dropped"] == 3 && line(0).contains(gap["since"].as_str().unwrap()), "{gap}");
    fs::remove_dir_all(path.parent().unwrap()).unwrap();
}

#[test]
fn a_stall_is_marked_before_a_caller_continues_and_is_awaited_only_once() {
    let mut reader = None;
    let (log, path) = open("stalled", |path| reader = Some(create_pipe(path)));
    let marker = path.with_file_name(marker::FILE_NAME);
    // This line is larger than the pipe.
    push_and_wait(&log, &format!("{{\"ts\":\"7\"}}{}\n", " ".repeat(2 << 20)));
    assert_eq!(fs::read_to_string(&marker).unwrap(), "1\n7");
    assert!((0..10).all(|number| !push_and_wait(&log, &line(number))));

    assert_eq!(reader.as_mut().unwrap().lines().take(11).count(), 11);
    assert!(log.flush(LONG_TIMEOUT) && !marker.exists());
    assert!(push_and_wait(&log, &line(10)), "callers wait again after the stall");
    fs::remove_dir_all(path.parent().unwrap()).unwrap();
}

#[test]
fn a_marker_that_is_empty_or_in_another_format_still_reports_a_gap() {
    let path = std::env::temp_dir().join(format!("coracle-formats-{}", std::process::id()));
    fs::create_dir_all(&path).unwrap();
    let directory = Directory::open(&path).unwrap();
    for (content, since) in [("1\n7", "7"), ("2\n7", ""), ("7", ""), ("", "")] {
        fs::write(path.join(marker::FILE_NAME), content).unwrap();
        assert_eq!(marker::read(&directory).as_deref(), Some(since), "{content:?}");
    }
    fs::remove_dir_all(path).unwrap();
}

#[test]
fn a_marker_stays_until_its_gap_is_reported() {
    let (failing, path) = open("inherited", |path| {
        std::os::unix::fs::symlink("/dev/full", path).unwrap();
        fs::write(path.with_file_name(marker::FILE_NAME), "1\n7").unwrap();
    });
    push_and_wait(&failing, &line(0));
    drop(failing);
    fs::remove_file(&path).unwrap();
    let mut reader = create_pipe(&path);
    let log = reopen(&path);
    assert!(log.follows_crash() && log.flush(LONG_TIMEOUT));
    let lines = Vec::from_iter((&mut reader).lines().take(2).map(Result::unwrap));
    assert_eq!(lines[0], "", "a torn line in the pipe is terminated");
    assert!(lines[1].ends_with(r#"","event":"gap","since":"7"}"#), "{lines:?}");
    assert!(!reopen(&path).follows_crash());
    fs::remove_dir_all(path.parent().unwrap()).unwrap();
}
