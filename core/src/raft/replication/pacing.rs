//! Paces overlapping proposals into batches (rule 26).
//!
//! A round of replication costs far more CPU time than one more entry in it, and a leader that
//! appends each proposal at once spends whatever CPU time it has on rounds. So under a steady load
//! it starts a round only once per interval, which is a multiple of the latency without pacing.
//!
//! Clients that wait for each response before they send their next write would only become slower.
//! The leader therefore alternates between measuring the load and pacing it, and stops as soon as
//! proposals arrive more slowly than it has measured.

use std::time::Duration;

use futures_channel::oneshot;

use crate::platform::{Clock, Runtime};
use crate::sync::Mutex;

/// The length of a measurement. It doubles whenever pacing has slowed the clients down.
const MIN_MEASUREMENT: Duration = Duration::from_millis(100);
const MAX_MEASUREMENT: Duration = Duration::from_millis(1_600);
/// How long a measurement is valid. One that was too low hides that pacing slows the clients down,
/// so the period grows only while measurements agree, to within a fraction.
const MIN_PERIOD: Duration = Duration::from_millis(250);
const MAX_PERIOD: Duration = Duration::from_secs(4);
const AGREEMENT_FRACTION: f64 = 0.2;
/// With more pending proposals than this, the rounds are large without pacing.
const MAX_OVERLAP: f64 = 48.0;
/// The interval between rounds, as a multiple of the measured latency.
const LATENCY_FACTOR: f64 = 2.0;
/// The fraction of the measured rate that must still arrive, apart from random variation.
const MIN_RATE_FRACTION: f64 = 0.93;
/// Above this multiple of the longest interval, the latency is that of distant members or a slow
/// disk, which batch proposals anyway.
const MAX_LATENCY_FACTOR: f64 = 5.0;

/// Decides from the arrivals of proposals whether to pace them. It reads no clock.
struct LoadMeter {
    max_interval: Duration,
    phase: Phase,
    began: Duration,
    arrivals: u64,
    /// The sum of the proposals that were pending at each arrival.
    overlaps: u64,
    measurement: Duration,
    period: Duration,
    /// The arrivals per second of the last measurement.
    per_second: f64,
}

#[derive(Clone, Copy)]
enum Phase {
    Measuring,
    Pacing { interval: Duration },
}

impl LoadMeter {
    fn new(max_interval: Duration) -> LoadMeter {
        LoadMeter {
            max_interval,
            phase: Phase::Measuring,
            began: Duration::ZERO,
            arrivals: 0,
            overlaps: 0,
            measurement: MIN_MEASUREMENT,
            period: MIN_PERIOD,
            per_second: 0.0,
        }
    }

    /// Records a proposal that finds `pending` others. Returns the interval between rounds.
    fn record(&mut self, now: Duration, pending: u64) -> Duration {
        if let Some(phase) = self.next_phase(now.saturating_sub(self.began)) {
            (self.phase, self.began, self.arrivals, self.overlaps) = (phase, now, 0, 0);
        }
        self.arrivals += 1;
        self.overlaps += pending;
        match self.phase {
            Phase::Measuring => Duration::ZERO,
            Phase::Pacing { interval } => interval,
        }
    }

    fn next_phase(&mut self, elapsed: Duration) -> Option<Phase> {
        let Phase::Pacing { interval } = self.phase else {
            return (elapsed >= self.measurement).then(|| self.phase_after_measuring(elapsed));
        };
        let expected = self.per_second * elapsed.as_secs_f64();
        let variation = 2.0 * expected.sqrt() + self.per_second * interval.as_secs_f64();
        let arrivals = self.arrivals as f64;
        let has_changed = !(expected * MIN_RATE_FRACTION - variation..expected * 2.0 + variation)
            .contains(&arrivals);
        if !has_changed && elapsed < self.period {
            return None;
        }
        self.measurement = match elapsed < self.measurement * 4 && has_changed {
            true => (self.measurement * 2).min(MAX_MEASUREMENT),
            false => MIN_MEASUREMENT,
        };
        self.period = if has_changed { MIN_PERIOD } else { (self.period * 4).min(MAX_PERIOD) };
        Some(Phase::Measuring)
    }

    fn phase_after_measuring(&mut self, elapsed: Duration) -> Phase {
        let per_second = self.arrivals as f64 / elapsed.as_secs_f64();
        if (per_second - self.per_second).abs() > per_second * AGREEMENT_FRACTION {
            self.period = MIN_PERIOD;
        }
        self.per_second = per_second;
        let overlap = self.overlaps as f64 / self.arrivals.max(1) as f64;
        // Little's law. It is NaN without arrivals, which fails the comparisons below.
        let (latency, longest) = (overlap / per_second, self.max_interval.as_secs_f64());
        let interval = (latency * LATENCY_FACTOR).min(longest);
        match (1.0..=MAX_OVERLAP).contains(&overlap)
            && per_second * interval >= 2.0
            && latency < longest * MAX_LATENCY_FACTOR
        {
            true => Phase::Pacing { interval: Duration::from_secs_f64(interval) },
            false => Phase::Measuring,
        }
    }
}

/// Holds proposals back until their round begins, and keeps their order.
pub(in crate::raft) struct Pacer(Mutex<PacerState>);

struct PacerState {
    meter: LoadMeter,
    pending: u64,
    round_began: Duration,
    /// The proposals behind the one that waits for the next round; `None` if none waits.
    held: Option<Vec<oneshot::Sender<()>>>,
}

/// Counts a proposal as pending until it is dropped.
pub(in crate::raft) struct PendingProposal<'a>(&'a Pacer);

/// Begins a round when it is dropped, so also if the first proposal of the round is cancelled.
struct NextRound<'a> {
    pacer: &'a Pacer,
    clock: &'a Clock,
}

enum Turn {
    Now,
    First(Duration),
    Later(oneshot::Receiver<()>),
}

impl Pacer {
    pub(in crate::raft) fn new(max_interval: Duration) -> Pacer {
        let meter = LoadMeter::new(max_interval);
        Pacer(Mutex::new(PacerState { meter, pending: 0, round_began: Duration::ZERO, held: None }))
    }

    /// Waits until a proposal may be appended. One that overlaps with no other never waits.
    pub(in crate::raft) async fn admit(
        &self,
        runtime: Runtime,
        clock: &Clock,
    ) -> PendingProposal<'_> {
        let turn = self.0.lock().enter(clock.now());
        let pending = PendingProposal(self);
        match turn {
            Turn::Now => {}
            Turn::First(wait) => {
                let _round = NextRound { pacer: self, clock };
                runtime.sleep(wait).await;
            }
            // The sender is dropped when the round begins.
            Turn::Later(round) => _ = round.await,
        }
        pending
    }
}

impl PacerState {
    fn enter(&mut self, now: Duration) -> Turn {
        let (due, is_alone) =
            (self.round_began + self.meter.record(now, self.pending), self.pending == 0);
        self.pending += 1;
        if let Some(held) = &mut self.held {
            let (sender, round) = oneshot::channel();
            held.push(sender);
            Turn::Later(round)
        } else if is_alone || due <= now {
            self.round_began = now;
            Turn::Now
        } else {
            self.held = Some(Vec::new());
            // Bound the wait, in case the clock has jumped back.
            Turn::First((due - now).min(self.meter.max_interval))
        }
    }
}

impl Drop for NextRound<'_> {
    fn drop(&mut self) {
        let now = self.clock.now();
        let mut state = self.pacer.0.lock();
        state.round_began = now;
        let held = state.held.take();
        drop(state);
        drop(held);
    }
}

impl Drop for PendingProposal<'_> {
    fn drop(&mut self) {
        self.0.0.lock().pending -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::SplitMix64;

    const MAX_INTERVAL: Duration = Duration::from_millis(3);
    const SECONDS: u64 = 20;

    /// The percentage of the time for which a load is paced. `arrive` gets the current interval,
    /// and returns the microseconds until the next proposal and how many are pending then.
    fn paced_percent(mut arrive: impl FnMut(Duration) -> [u64; 2]) -> u64 {
        let (mut meter, mut interval) = (LoadMeter::new(MAX_INTERVAL), Duration::ZERO);
        let (mut now, mut paced) = (0, 0);
        while now < SECONDS * 1_000_000 {
            let [gap, pending] = arrive(interval);
            now += gap;
            paced += if interval.is_zero() { 0 } else { gap };
            interval = meter.record(Duration::from_micros(now), pending);
            assert!(interval <= MAX_INTERVAL);
        }
        paced * 100 / now
    }

    #[test]
    fn a_steady_load_is_paced_even_if_it_arrives_at_random() {
        assert!(paced_percent(|_| [500, 2]) >= 95);
        let mut random = SplitMix64(1);
        let mut exponential = || -((random.next_below(9_999) + 1) as f64 / 1e4).ln() * 500.0;
        assert!(paced_percent(|_| [exponential() as u64, 2]) >= 85);
    }

    #[test]
    fn clients_that_wait_for_their_responses_are_hardly_paced() {
        for clients in [2, 4, 16, 64] {
            let latency = |interval: Duration| 1_000 + interval.as_micros() as u64 / 2;
            let paced = paced_percent(|interval| [latency(interval) / clients, clients - 1]);
            assert!(paced <= 5, "{paced} % with {clients} clients");
        }
    }

    #[test]
    fn a_slow_start_does_not_keep_such_clients_paced() {
        let (clients, mut elapsed) = (8, 0);
        let paced = paced_percent(|interval| {
            let is_slow = elapsed < 110_000 || !interval.is_zero();
            let gap = if is_slow { 4_000 } else { 2_000 } / clients;
            elapsed += gap;
            [gap, clients - 1]
        });
        assert!(paced <= 3, "{paced} %");
    }

    #[test]
    fn a_load_that_fills_its_rounds_is_never_paced() {
        assert_eq!(paced_percent(|_| [50, 99]), 0);
    }

    #[test]
    fn lone_writes_and_distant_members_are_never_paced() {
        assert_eq!(paced_percent(|_| [100, 0]), 0);
        assert_eq!(paced_percent(|_| [500, 40]), 0);
    }
}
