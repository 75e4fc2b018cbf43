//! Measures the resource usage of processes during a workload: elapsed time, CPU time and peak
//! memory.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::cluster::SharedPids;
use crate::process;

/// The sampling interval for peak values.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// The resource usage of one or more runs of the same workload.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) runs: u32,
    /// Elapsed time, summed over all runs.
    pub(crate) time: Duration,
    /// CPU time, summed over all runs and processes.
    pub(crate) cpu: Duration,
    /// The peak anonymous memory of all processes together, in bytes.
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

/// Measures one run of `work`, which may add processes to `pids` but must not remove any. CPU time
/// and memory are measured for a further `settle_time`, because servers do part of their work after
/// they have responded.
pub(crate) fn measure(
    pids: &SharedPids,
    settle_time: Duration,
    work: impl FnOnce() -> Result<()>,
) -> Result<Usage> {
    let before = process::cpu(&pids.get())?;
    let (memory, time) = peak(
        || pids.get().into_iter().map(memory_of).sum(),
        || {
            let start = Instant::now();
            work()?;
            let time = start.elapsed();
            thread::sleep(settle_time);
            anyhow::Ok(time)
        },
    );
    let time = time?;
    let cpu = process::cpu(&pids.get())?.saturating_sub(before);
    Ok(Usage { runs: 1, time, cpu, memory })
}

/// The anonymous memory of a process; 0 if it has exited.
pub(crate) fn memory_of(process: u32) -> u64 {
    process::anonymous_memory(process).unwrap_or(0)
}

/// The peak value of `sample` while `work` runs, and the result of `work`.
pub(crate) fn peak<T>(
    mut sample: impl FnMut() -> u64 + Send,
    work: impl FnOnce() -> T,
) -> (u64, T) {
    let sampler = move |is_done: &AtomicBool| {
        let mut peak = sample();
        while !is_done.load(Ordering::Relaxed) {
            thread::sleep(SAMPLE_INTERVAL);
            peak = peak.max(sample());
        }
        peak
    };
    with_background(sampler, work)
}

/// Runs `background` on another thread while `work` runs. `background` must return soon after its
/// argument becomes true, which happens when `work` has finished.
pub(crate) fn with_background<B: Send, T>(
    background: impl FnOnce(&AtomicBool) -> B + Send,
    work: impl FnOnce() -> T,
) -> (B, T) {
    /// Sets the flag also when `work` panics; the scope would otherwise wait forever.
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
    fn cpu_time_includes_threads_that_have_exited() {
        let (own_pid, wanted) = ([std::process::id()], Duration::from_millis(20));
        let pids = SharedPids::default();
        pids.set(own_pid.to_vec());
        let spin = move || {
            let start = process::cpu(&own_pid).unwrap();
            while process::cpu(&own_pid).unwrap() < start + wanted {}
        };
        let usage = measure(&pids, Duration::ZERO, || {
            thread::spawn(spin).join().unwrap();
            Ok(())
        });
        let usage = usage.unwrap();
        assert!(usage.cpu >= wanted && usage.memory > 0, "{usage:?}");
    }
}
