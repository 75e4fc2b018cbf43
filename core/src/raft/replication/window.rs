//! Flow control for replication: the window of in-flight messages, and their timeout (rule 14).

use std::time::Duration;

use crate::limits::MAX_PIPELINE_DEPTH;
use crate::raft::timeouts::Timeouts;

/// The initial size of a new leader's window, in messages.
const INITIAL_WINDOW: usize = 8;
/// A late response to a message below this size indicates a slow disk or a high-latency link, not
/// congestion.
pub(super) const SMALL_MESSAGE_BYTES: usize = 32 * 1024;
/// Over a link with at least this throughput, in bytes per second, entries are sent only once.
const SLOW_LINK_RATE: u64 = 64 * 1024;
/// Down to this throughput, in bytes per second, the timeout for entries grows until they arrive.
const SLOWEST_LINK_RATE: u64 = 1024;

/// The minimum interval between two requests while `in_flight` earlier ones await a response.
///
/// Work that arrives meanwhile is batched into the next request, so a busy member still sends
/// batches. The interval grows so that [`MAX_PIPELINE_DEPTH`] requests cover a round trip of 280
/// ms.
pub(crate) fn send_spacing(in_flight: usize) -> Duration {
    Duration::from_millis(in_flight.div_ceil(3) as u64)
}

fn transfer_time(bytes: usize, rate: u64) -> Duration {
    Duration::from_millis(bytes as u64 * 1_000 / rate)
}

/// The outcome of a message with entries.
#[derive(Clone, Copy, Debug)]
pub(super) enum SendOutcome {
    /// The member responded after this time.
    Responded(Duration),
    /// The message overtook an earlier one. Holds the number of messages that were in flight.
    Reordered(usize),
    TimedOut,
    Failed,
}

/// The limits on the messages in flight to one member. Like TCP's congestion window, they adapt to
/// the link.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct SendWindow {
    pub max_in_flight: usize,
    /// The base timeout: twice the latency of the last response, and doubled each time it expires.
    timeout: Duration,
}

impl SendWindow {
    pub(in crate::raft) fn new(round_trip: Duration, timeouts: &Timeouts) -> SendWindow {
        let timeout = timeouts.heartbeat.max(round_trip * 2);
        SendWindow { max_in_flight: INITIAL_WINDOW, timeout }
    }

    /// The timeout for the oldest in-flight message, of size `bytes`. It includes the transfer
    /// time, so that a large message is not resent while it is still in transit.
    pub(super) fn timeout_for(&self, bytes: usize) -> Duration {
        self.timeout + transfer_time(bytes, SLOW_LINK_RATE)
    }

    /// Returns the window after a message of `bytes` had this `outcome`. `round_trip` is the
    /// member's response time, if it responds to heartbeats.
    pub(super) fn adjusted(
        self,
        outcome: SendOutcome,
        bytes: usize,
        round_trip: Option<Duration>,
        timeouts: &Timeouts,
    ) -> SendWindow {
        // Decay the timeout slowly: a CPU-starved member responds in bursts, and the last responses
        // of a burst look fast.
        let remembered = self.timeout - self.timeout / 16;
        let (messages, timeout) = match outcome {
            SendOutcome::Responded(took) if took < timeouts.congestion => {
                (self.max_in_flight + 1, remembered.max(took * 2))
            }
            // A late response to a small message does not indicate congestion, so keep the window
            // large. Holding entries back would only make the next message larger.
            SendOutcome::Responded(took) if bytes < SMALL_MESSAGE_BYTES => {
                ((self.max_in_flight + 1).max(INITIAL_WINDOW), remembered.max(took * 2))
            }
            // Halve the window, but keep at least two slots, because a window of one would also
            // block the commit notice.
            SendOutcome::Responded(took) => {
                ((self.max_in_flight / 2).max(2), remembered.max(took * 2))
            }
            SendOutcome::Reordered(in_flight) => (in_flight / 2, self.timeout),
            SendOutcome::TimedOut => (1, self.timeout.max(round_trip.unwrap_or_default()) * 2),
            SendOutcome::Failed => (1, Duration::ZERO),
        };
        // While heartbeats get responses, the entries are probably still in transit, and a
        // duplicate would only delay them.
        let longest = round_trip.map_or(timeouts.response, |round_trip| {
            timeouts.response.max(round_trip * 2) + transfer_time(bytes, SLOWEST_LINK_RATE)
        });
        SendWindow {
            max_in_flight: messages.clamp(1, MAX_PIPELINE_DEPTH),
            timeout: timeout.clamp(timeouts.heartbeat, longest),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::SendOutcome::*;
    use super::*;

    #[test]
    fn window_stays_large_for_a_slow_member() {
        let (millis, timeouts) = (Duration::from_millis, &Timeouts::etcd_defaults());
        let mut window = SendWindow::new(Duration::ZERO, timeouts);
        for (took, expected) in [(800, (9, 1_600)), (1, (10, 1_500))] {
            window = window.adjusted(Responded(millis(took)), 0, Some(millis(1)), timeouts);
            assert_eq!((window.max_in_flight, window.timeout.as_millis()), expected);
        }
    }

    #[test]
    fn the_window_adapts_to_the_link() {
        let millis = Duration::from_millis;
        // Each window is its number of messages, and its timeout in milliseconds.
        for (before, outcome, is_heard, expected) in [
            ((8, 100), Responded(millis(1)), true, (9, 100)),
            ((40, 100), Responded(millis(150)), true, (40, 300)),
            ((8, 100), Responded(millis(600)), true, (4, 1_200)),
            ((1, 100), Responded(millis(600)), true, (2, 1_200)),
            ((40, 300), Reordered(6), true, (3, 300)),
            ((8, 1_500), TimedOut, true, (1, 3_000)),
            ((8, 1_500), TimedOut, false, (1, 2_000)),
            ((8, 1_500), Failed, false, (1, 100)),
        ] {
            let window = SendWindow { max_in_flight: before.0, timeout: millis(before.1) };
            let after = window.adjusted(
                outcome,
                SMALL_MESSAGE_BYTES,
                is_heard.then_some(millis(1)),
                &Timeouts::etcd_defaults(),
            );
            assert_eq!((after.max_in_flight, after.timeout.as_millis()), expected, "{outcome:?}");
        }
    }
}
