//! Passes the lines for one destination to a writer thread, so that a stalled destination does not
//! block callers.
//!
//! A caller normally waits until its line is written, so that a crash right afterwards does not
//! lose the line. The total wait is limited by a time budget. Once the budget is exhausted, lines
//! are queued without waiting, and once the queue is full, they are dropped and counted.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use coracle_core::sync::Mutex;

/// Queue capacity: about 15,000 lines.
const QUEUE_BYTES: usize = 4 << 20;
/// The total time for which callers may block in each [`BUDGET_WINDOW`].
const WAIT_BUDGET: Duration = Duration::from_millis(25);
const BUDGET_WINDOW: Duration = Duration::from_secs(1);

pub(super) struct Line {
    pub(super) text: Vec<u8>,
    /// The line's syslog priority.
    pub(super) priority: u8,
}

/// The line queue of one destination. Its writer thread runs until the process exits.
pub(super) struct LogQueue(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    queued: Condvar,
    written: Condvar,
}

struct State {
    lines: VecDeque<Line>,
    bytes: usize,
    /// Total numbers of lines queued and written so far.
    accepted: u64,
    written: u64,
    /// Number of dropped lines that have not been reported yet.
    dropped: u64,
    window_start: Instant,
    remaining_budget: Duration,
}

impl LogQueue {
    /// Starts the writer thread. `report_drops` is called with the number of dropped lines once the
    /// queue is empty again.
    pub(super) fn start(
        write: impl FnMut(&Line) + Send + 'static,
        report_drops: impl Fn(u64) + Send + 'static,
    ) -> io::Result<LogQueue> {
        let state = Mutex::new(State {
            lines: VecDeque::new(),
            bytes: 0,
            accepted: 0,
            written: 0,
            dropped: 0,
            window_start: Instant::now(),
            remaining_budget: WAIT_BUDGET,
        });
        let shared = Arc::new(Shared { state, queued: Condvar::new(), written: Condvar::new() });
        let thread_shared = shared.clone();
        thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || thread_shared.run(write, report_drops))?;
        Ok(LogQueue(shared))
    }

    pub(super) fn push(&self, line: Line) {
        let mut state = self.0.state.lock();
        if state.bytes > QUEUE_BYTES {
            state.dropped += 1;
            return;
        }
        let started = Instant::now();
        if started - state.window_start >= BUDGET_WINDOW {
            (state.window_start, state.remaining_budget) = (started, WAIT_BUDGET);
        }
        // Wait only if no other lines are pending; otherwise the destination is stalled or busy.
        let was_idle = state.written == state.accepted;
        state.bytes += line.text.len();
        state.accepted += 1;
        state.lines.push_back(line);
        self.0.queued.notify_one();
        if was_idle && !state.remaining_budget.is_zero() {
            let budget = state.remaining_budget;
            let mut state = self.0.wait_until_written(state, budget);
            state.remaining_budget = state.remaining_budget.saturating_sub(started.elapsed());
        }
    }

    /// Waits until all queued lines are written, or until `deadline`.
    pub(super) fn flush(&self, deadline: Instant) {
        let limit = deadline.saturating_duration_since(Instant::now());
        drop(self.0.wait_until_written(self.0.state.lock(), limit));
    }
}

impl Shared {
    fn wait_until_written<'a>(
        &self,
        state: MutexGuard<'a, State>,
        limit: Duration,
    ) -> MutexGuard<'a, State> {
        let last = state.accepted;
        let waited = self.written.wait_timeout_while(state, limit, |state| state.written < last);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    fn run(&self, mut write: impl FnMut(&Line), report_drops: impl Fn(u64)) {
        loop {
            let waited = self.queued.wait_while(self.state.lock(), |state| state.lines.is_empty());
            let line = waited.unwrap_or_else(PoisonError::into_inner).lines.pop_front();
            let Some(line) = line else { continue };
            write(&line);
            let mut state = self.state.lock();
            state.bytes -= line.text.len();
            state.written += 1;
            let dropped =
                if state.lines.is_empty() { std::mem::take(&mut state.dropped) } else { 0 };
            drop(state);
            self.written.notify_all();
            if dropped > 0 {
                report_drops(dropped);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_stalled_destination_never_blocks_and_dropped_lines_are_counted() {
        let (writer, written) = mpsc::sync_channel(0);
        let (reporter, reported) = mpsc::channel();
        let write = move |line: &Line| writer.send(line.priority).unwrap();
        let queue = LogQueue::start(write, move |count| reporter.send(count).unwrap()).unwrap();
        for priority in 0..10 {
            queue.push(Line { text: vec![0; QUEUE_BYTES / 4], priority });
        }
        queue.flush(Instant::now());
        assert_eq!(Vec::from_iter(written.iter().take(5)), [0, 1, 2, 3, 4]);
        assert_eq!(reported.recv(), Ok(5));
        queue.push(Line { text: vec![0], priority: 10 });
        assert_eq!(written.recv(), Ok(10));
    }
}
