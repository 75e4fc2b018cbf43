//! What processes use while some work is done: time, CPU time and the highest memory.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::cluster::Roster;
use crate::process;

/// How often a figure is read of which the highest value is wanted.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// What one or more runs of the same work have used.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) runs: u32,
    /// Of all runs together.
    pub(crate) time: Duration,
    /// Of all runs and all processes together.
    pub(crate) cpu: Duration,
    /// The highest anonymous memory of all processes together, in bytes.
    pub(crate) memory: u64,
}

impl Usage {
    pub(crate) fn add(&mut self, other: Usage) {
        self.runs += other.runs;
        self.time += other.time;
        self.cpu += other.cpu;
        self.memory = self.memory.max(other.memory);
    }

    /// Seconds per run.
    pub(crate) fn mean_time(&self) -> f64 {
        self.time.as_secs_f64() / f64::from(self.runs)
    }

    /// Seconds of CPU time per run.
    pub(crate) fn mean_cpu(&self) -> f64 {
        self.cpu.as_secs_f64() / f64::from(self.runs)
    }
}

/// Measures one run of `work`, which may add processes to the roster but must not remove any. CPU
/// time and memory are measured for `aftermath` longer, because servers do a part of their work
/// after they have answered.
pub(crate) fn measure(
    roster: &Roster,
    aftermath: Duration,
    work: impl FnOnce() -> Result<()>,
) -> Result<Usage> {
    let before = process::cpu(&roster.get())?;
    let (memory, time) = highest(
        || roster.get().into_iter().map(memory_of).sum(),
        || {
            let start = Instant::now();
            work()?;
            let time = start.elapsed();
            thread::sleep(aftermath);
            anyhow::Ok(time)
        },
    );
    let time = time?;
    let cpu = process::cpu(&roster.get())?.saturating_sub(before);
    Ok(Usage { runs: 1, time, cpu, memory })
}

/// The anonymous memory of a process; one that has ended has none.
pub(crate) fn memory_of(process: u32) -> u64 {
    process::anonymous_memory(process).unwrap_or(0)
}

/// The highest value of `sample` while `work` runs, and the result of `work`.
pub(crate) fn highest<T>(
    mut sample: impl FnMut() -> u64 + Send,
    work: impl FnOnce() -> T,
) -> (u64, T) {
    let observe = move |is_done: &AtomicBool| {
        let mut highest = sample();
        while !is_done.load(Ordering::Relaxed) {
            thread::sleep(SAMPLE_INTERVAL);
            highest = highest.max(sample());
        }
        highest
    };
    beside(observe, work)
}

/// Runs `background` on another thread while `work` runs. `background` must return soon after its
/// argument becomes true, which happens when `work` has ended.
pub(crate) fn beside<B: Send, T>(
    background: impl FnOnce(&AtomicBool) -> B + Send,
    work: impl FnOnce() -> T,
) -> (B, T) {
    /// Sets the flag also when `work` panics; the scope would otherwise wait for ever.
    struct SetOnDrop<'a>(&'a AtomicBool);
    impl Drop for SetOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let thread = scope.spawn(|| background(&is_done));
        let guard = SetOnDrop(&is_done);
        let outcome = work();
        drop(guard);
        (thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), outcome)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cpu_time_of_a_thread_that_has_ended_is_counted() {
        let (own, wanted) = ([std::process::id()], Duration::from_millis(20));
        let roster = Roster::default();
        roster.set(own.to_vec());
        let spin = move || {
            let start = process::cpu(&own).unwrap();
            while process::cpu(&own).unwrap() < start + wanted {}
        };
        let usage = measure(&roster, Duration::ZERO, || {
            thread::spawn(spin).join().unwrap();
            Ok(())
        });
        let usage = usage.unwrap();
        assert!(usage.cpu >= wanted && usage.memory > 0, "{usage:?}");
    }
}
