//! A log of JSON lines that either hands each line to the operating system, or reports a gap.
//!
//! Lines wait in a bounded buffer for a thread that writes them in batches. If the buffer is full
//! or a write fails, they are dropped and counted, and a line with `"event":"gap"` takes their
//! place. A caller can await its line, after which killing the process cannot lose it. The
//! [`watchdog`] bounds that wait.

mod marker;
mod sink;
#[cfg(test)]
mod tests;
mod watchdog;

use std::future::poll_fn;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::thread;
use std::time::{Duration, Instant};

use coracle_core::sync::Mutex;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

use self::marker::GapMarker;
use self::sink::{FailedWrite, Sink};
use super::LogRotation;
use crate::directory::Directory;

/// Buffer capacity: about 30,000 lines. The batch being written can take up to the same amount
/// again.
const BUFFER_BYTES: usize = 8 << 20;
const RETRY_DELAY: Duration = Duration::from_secs(1);
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Marks the last line written before a clean shutdown.
const STOP_EVENT: &str = r#""event":"stop""#;
const SLOW_DESTINATION_CAUSE: &str = "its destination is too slow";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogTarget {
    Stdout,
    File { path: PathBuf, rotation: LogRotation },
}

/// A handle to the log. Its threads exit after the handle is dropped and the last lines are
/// written.
pub struct LossyLog {
    shared: Arc<Shared>,
    follows_crash: bool,
}

/// The result of [`LossyLog::push`].
pub struct QueuedLine {
    /// The line's number, from 1, for [`LossyLog::written`].
    pub number: u64,
    /// Present if the writer thread is asleep.
    pub wakeup: Option<WriterWakeup>,
}

/// Wakes the writer thread when it is dropped. Holding it briefly lets more lines join the batch.
pub struct WriterWakeup(Arc<Shared>);

impl Drop for WriterWakeup {
    fn drop(&mut self) {
        self.0.writer_has_work.notify_one();
    }
}

struct Shared {
    state: Mutex<State>,
    writer_has_work: Condvar,
    watchdog_has_work: Condvar,
    marker: GapMarker,
    wake_all: fn(Vec<Waker>),
}

#[derive(Default)]
struct State {
    buffer: String,
    /// The lines that were dropped after those in `buffer`.
    gap: Option<Gap>,
    dropped: DroppedLines,
    /// The number of the last line that was pushed.
    pushed: u64,
    /// All lines up to this one are in the destination, or are covered by a gap line there.
    written: u64,
    /// The timestamp of the line after `written`.
    oldest_unwritten: String,
    waiters: Vec<Waiter>,
    /// While this is set, callers do not wait for their lines.
    is_stalled: bool,
    /// Whether the thread sleeps, and no caller has undertaken to wake it.
    is_writer_idle: bool,
    is_watchdog_idle: bool,
    is_closed: bool,
}

struct Waiter {
    line: u64,
    waker: Waker,
}

#[derive(Clone, Default)]
pub struct DroppedLines {
    pub lines: u64,
    pub last_at: Option<Instant>,
    pub cause: String,
}

struct Gap {
    /// `None` for the lines of a previous process, whose number is unknown.
    lines: Option<u64>,
    /// Empty if it is unknown.
    since: String,
}

impl Gap {
    fn line(&self) -> String {
        let dropped = self.lines.map(|lines| format!(r#","dropped":{lines}"#)).unwrap_or_default();
        let since = match self.since.as_str() {
            "" => String::new(),
            since => format!(r#","since":"{since}""#),
        };
        format!(r#"{{"ts":"{}","event":"gap"{dropped}{since}}}"#, timestamp()) + "\n"
    }

    /// Adds `count` lines to `gap`. `since` is evaluated only if they are its first.
    fn extend(gap: &mut Option<Gap>, count: u64, since: impl FnOnce() -> String) {
        let gap = gap.get_or_insert_with(|| Gap { lines: Some(0), since: since() });
        gap.lines = gap.lines.map(|lines| lines + count);
    }
}

/// The time in RFC 3339, in UTC with microseconds.
pub fn timestamp() -> String {
    let mut text = String::with_capacity(27);
    // Writing to a string cannot fail.
    _ = SystemTime.format_time(&mut Writer::new(&mut text));
    text
}

/// Each line starts with its timestamp.
fn first_timestamp(lines: &str) -> &str {
    lines.split('"').nth(3).unwrap_or_default()
}

impl LossyLog {
    /// Opens the log and starts its threads. `directory` must be the member's own, which holds the
    /// [`marker`]. `wake_all` wakes the callers whose lines were written together.
    pub fn open(
        target: &LogTarget,
        directory: Arc<Directory>,
        wake_all: fn(Vec<Waker>),
    ) -> io::Result<LossyLog> {
        let inherited = marker::read(&directory).map(|since| Gap { lines: None, since });
        let sink = Sink::open(target, inherited.is_some())?;
        let follows_crash = inherited.is_some() || sink.shows_crash();
        let shared = Arc::new(Shared {
            // An inherited gap counts as a line, so that its marker stays until it is reported.
            state: Mutex::new(State { pushed: inherited.is_some().into(), ..State::default() }),
            writer_has_work: Condvar::new(),
            watchdog_has_work: Condvar::new(),
            marker: GapMarker::start(directory, inherited.is_some())?,
            wake_all,
        });
        let (for_writer, for_watchdog) = (shared.clone(), shared.clone());
        let log = LossyLog { shared, follows_crash };
        let named = |name: &str| thread::Builder::new().name(name.to_owned());
        named("audit").spawn(move || for_writer.run_writer(sink, inherited))?;
        named("audit-watchdog").spawn(move || watchdog::run(&for_watchdog))?;
        Ok(log)
    }

    /// Whether the previous process is known not to have completed its log.
    pub fn follows_crash(&self) -> bool {
        self.follows_crash
    }

    /// Queues `line`, which must end with its only newline, or drops it if the buffer is full.
    /// Never blocks.
    pub fn push(&self, line: &str) -> QueuedLine {
        let mut state = self.shared.state.lock();
        if state.written == state.pushed {
            first_timestamp(line).clone_into(&mut state.oldest_unwritten);
        }
        state.pushed += 1;
        // After a drop, keep dropping, so that shorter lines cannot overtake the gap line.
        if state.gap.is_some() || state.buffer.len() + line.len() > BUFFER_BYTES {
            Gap::extend(&mut state.gap, 1, timestamp);
            state.dropped.add(1, SLOW_DESTINATION_CAUSE);
        } else {
            state.buffer.push_str(line);
        }
        if std::mem::take(&mut state.is_watchdog_idle) {
            self.shared.watchdog_has_work.notify_one();
        }
        let must_wake = std::mem::take(&mut state.is_writer_idle);
        let wakeup = must_wake.then(|| WriterWakeup(self.shared.clone()));
        QueuedLine { number: state.pushed, wakeup }
    }

    /// Waits until the operating system has the line `number`, or until the destination counts as
    /// stalled. In either case, a kill can no longer lose the line unreported.
    pub fn written(&self, number: u64) -> impl Future<Output = ()> {
        poll_fn(move |cx| {
            let mut state = self.shared.state.lock();
            if state.written >= number || state.is_stalled {
                return Poll::Ready(());
            }
            state.waiters.push(Waiter { line: number, waker: cx.waker().clone() });
            Poll::Pending
        })
    }

    pub fn dropped_lines(&self) -> DroppedLines {
        self.shared.state.lock().dropped.clone()
    }

    /// Blocks until all lines are written and the marker of an earlier stall is gone, for at most
    /// `limit`. Returns whether the lines were written.
    pub fn flush(&self, limit: Duration) -> bool {
        let (began, last) = (Instant::now(), self.shared.state.lock().pushed);
        let is_written = || self.shared.state.lock().written >= last;
        while (!is_written() || self.shared.marker.is_present()) && began.elapsed() < limit {
            thread::sleep(FLUSH_POLL_INTERVAL);
        }
        is_written()
    }
}

impl Drop for LossyLog {
    fn drop(&mut self) {
        self.shared.state.lock().is_closed = true;
        self.shared.writer_has_work.notify_one();
        self.shared.watchdog_has_work.notify_one();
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
        while state.written == state.pushed && !state.is_closed {
            state.is_writer_idle = true;
            state = self.writer_has_work.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state
    }

    /// `unreported` is a gap whose line has not been written yet.
    fn run_writer(&self, mut sink: Sink, mut unreported: Option<Gap>) {
        let (mut batch, mut is_failing) = (String::new(), false);
        loop {
            batch.clear();
            batch.shrink_to(BUFFER_BYTES / 32);
            let mut state = self.wait_for_lines();
            std::mem::swap(&mut batch, &mut state.buffer);
            let (overflow, last, is_closed) = (state.gap.take(), state.pushed, state.is_closed);
            drop(state);

            let report = |sink: &mut Sink, gap: &mut Option<Gap>| {
                gap.iter().try_for_each(|it| sink.write(&it.line()).map_err(|it| it.error))?;
                *gap = None;
                Ok(())
            };
            let written = report(&mut sink, &mut unreported)
                .map_err(|error| FailedWrite { unwritten: &batch, error })
                .and_then(|()| sink.write(&batch));
            if let Err(FailedWrite { unwritten, error }) = &written {
                let lines = unwritten.lines().count() as u64;
                if lines > 0 {
                    Gap::extend(&mut unreported, lines, || first_timestamp(unwritten).to_owned());
                    self.state.lock().dropped.add(lines, &error.to_string());
                }
                if !is_failing {
                    tracing::error!(%error, "cannot write the audit log; dropping its lines");
                }
            }
            is_failing = written.is_err();
            if let Some(Gap { lines: Some(lines), since }) = overflow {
                Gap::extend(&mut unreported, lines, || since);
            }
            if is_closed {
                _ = report(&mut sink, &mut unreported);
                return;
            }
            if unreported.is_none() {
                self.release_written(last);
            } else if is_failing {
                thread::sleep(RETRY_DELAY);
            }
        }
    }

    /// Records that the lines up to `last` are written, and wakes their callers.
    fn release_written(&self, last: u64) {
        let mut state = self.state.lock();
        let State { written, buffer, oldest_unwritten, waiters, .. } = &mut *state;
        *written = last;
        first_timestamp(buffer).clone_into(oldest_unwritten);
        let wakers = waiters.extract_if(.., |it| it.line <= last).map(|it| it.waker).collect();
        drop(state);
        (self.wake_all)(wakers);
    }
}
