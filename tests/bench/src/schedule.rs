//! Schedules requests: immediately (closed loop) or at a fixed rate (open loop).
//!
//! In an open loop, a pacer thread sleeps until the next request is due and then releases all
//! requests that are due. tokio's timers are too coarse for this: their millisecond resolution
//! would count as latency. The thread wakes about 60 µs late (Linux's timer slack). This counts as
//! latency too, equally for every server.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

/// Tells each client when its next request is due. Shared by the clients of one workload.
pub(crate) enum Schedule {
    /// A request is due as soon as a client is free.
    Closed { stopped: Rc<Cell<bool>> },
    /// Request `i` is due at `start + i / rate`, whichever client is free.
    Open { pacer: Pacer, next: Cell<u64> },
}

impl Schedule {
    /// A closed loop, or an open one with this many requests per second for this long.
    pub(crate) fn new(rate: Option<f64>, start: Instant, length: Duration) -> Schedule {
        match rate {
            None => Schedule::Closed { stopped: Rc::default() },
            Some(rate) => {
                let pacer = Pacer::start(rate, start, length);
                Schedule::Open { pacer, next: Cell::new(0) }
            }
        }
    }

    /// Waits until a request is due; returns its scheduled time, or `None` after the last request.
    pub(crate) async fn next(&self) -> Option<Instant> {
        match self {
            Schedule::Closed { stopped } => (!stopped.get()).then(Instant::now),
            Schedule::Open { pacer, next } => {
                pacer.permits.acquire().await.ok()?.forget();
                let index = next.get();
                next.set(index + 1);
                (index < pacer.requests).then(|| pacer.start + pacer.scheduled_offset(index))
            }
        }
    }

    /// Stops scheduling requests.
    pub(crate) fn stop(&self) {
        match self {
            Schedule::Closed { stopped } => stopped.set(true),
            Schedule::Open { pacer, .. } => pacer.stop(),
        }
    }
}

/// The thread that releases requests when they are due.
pub(crate) struct Pacer {
    permits: Arc<Semaphore>,
    stopped: Arc<AtomicBool>,
    start: Instant,
    rate: f64,
    requests: u64,
}

impl Pacer {
    fn start(rate: f64, start: Instant, length: Duration) -> Pacer {
        let permits = Arc::new(Semaphore::new(0));
        let stopped = Arc::new(AtomicBool::new(false));
        let requests = (rate * length.as_secs_f64()) as u64;
        let pacer = Pacer { permits, stopped, start, rate, requests };
        let (due, stopped) = (pacer.permits.clone(), pacer.stopped.clone());
        thread::spawn(move || {
            let mut released = 0;
            while released < requests && !stopped.load(Ordering::Relaxed) {
                let elapsed = start.elapsed().as_secs_f64();
                let reached = requests.min((elapsed * rate) as u64 + 1);
                due.add_permits((reached - released) as usize);
                released = reached;
                let next = Duration::from_secs_f64(released as f64 / rate);
                thread::sleep(next.saturating_sub(start.elapsed()));
            }
            // Add surplus permits, so that later calls of `next` do not block forever but get an
            // index beyond the last request. (Closing the semaphore instead would cancel requests
            // that are due but have not been sent.)
            due.add_permits(Semaphore::MAX_PERMITS / 2);
        });
        pacer
    }

    /// When request `index` is due, counted from the start.
    fn scheduled_offset(&self, index: u64) -> Duration {
        Duration::from_secs_f64(index as f64 / self.rate)
    }

    fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
        self.permits.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::block_on;

    #[test]
    fn an_open_loop_keeps_its_schedule_when_the_client_stalls() {
        let start = Instant::now();
        let schedule = Schedule::new(Some(1000.0), start, Duration::from_millis(50));
        // The client stalls for this time, so that all requests are overdue.
        thread::sleep(Duration::from_millis(100));
        let due = block_on(async {
            let mut due = Vec::new();
            while let Some(instant) = schedule.next().await {
                due.push(instant.duration_since(start));
            }
            Ok(due)
        });
        let expected: Vec<Duration> = (0..50).map(Duration::from_millis).collect();
        assert_eq!(due.unwrap(), expected);
    }

    #[test]
    fn a_closed_loop_ends_when_it_is_stopped() {
        let schedule = Schedule::new(None, Instant::now(), Duration::ZERO);
        let is_scheduled = block_on(async {
            let first = schedule.next().await.is_some();
            schedule.stop();
            Ok((first, schedule.next().await.is_some()))
        });
        assert_eq!(is_scheduled.unwrap(), (true, false));
    }
}
