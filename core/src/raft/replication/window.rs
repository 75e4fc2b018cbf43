//! How many messages with entries may be unanswered, and for how long (rule 14).

use std::time::Duration;

use crate::limits::MAX_PIPELINED;
use crate::raft::timeouts::Timeouts;

/// The size of a new leader's window.
const FIRST_MESSAGES: usize = 8;
/// A late answer to a smaller message counts as a slow disk or a long link, and not as congestion.
const SMALL_MESSAGE_BYTES: usize = 32 * 1024;
/// Over a link of at least this many bytes a second, entries are sent only once.
const SLOW_LINK_RATE: u64 = 64 * 1024;
/// Down to this rate, the time limit for entries grows until they arrive.
const SLOWEST_LINK_RATE: u64 = 1024;

/// The shortest time between two requests while `unanswered` earlier ones are under way.
///
/// Work that arrives meanwhile shares the next request, so a busy member still sends batches. The
/// time grows so that [`MAX_PIPELINED`] requests cover a round trip of 280 ms.
pub(crate) fn spacing(unanswered: usize) -> Duration {
    Duration::from_millis(unanswered.div_ceil(3) as u64)
}

fn transfer_time(bytes: usize, rate: u64) -> Duration {
    Duration::from_millis(bytes as u64 * 1_000 / rate)
}

/// What became of a message with entries.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fate {
    /// The member has answered after this time.
    Answered(Duration),
    /// It arrived before one of the messages that were unanswered, whose number this is.
    Reordered(usize),
    TimedOut,
    Failed,
}

/// The limits for the messages to one member. Like TCP's window, they follow the link.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct Window {
    pub messages: usize,
    /// Twice the time of the last answer, and doubled each time that none comes.
    patience: Duration,
    /// Whether the limits stay wide for a member that is slow (rule 14).
    tolerates_slowness: bool,
}

impl Window {
    pub(in crate::raft) fn new(
        round_trip: Duration,
        tolerates_slowness: bool,
        timeouts: &Timeouts,
    ) -> Window {
        let patience = timeouts.heartbeat.max(round_trip * 2);
        Window { messages: FIRST_MESSAGES, patience, tolerates_slowness }
    }

    /// How long the oldest unanswered message may take. It may be large, so it is sent again only
    /// when it counts as lost.
    pub(super) fn time_limit(&self, bytes: usize) -> Duration {
        self.patience + transfer_time(bytes, SLOW_LINK_RATE)
    }

    /// The window after a message of `bytes`. `round_trip` is how long the member's answers take,
    /// if it answers heartbeats.
    pub(super) fn after(
        self,
        fate: Fate,
        bytes: usize,
        round_trip: Option<Duration>,
        timeouts: &Timeouts,
    ) -> Window {
        let remembered = match self.tolerates_slowness {
            // A starved member answers in bursts, whose last answers are quick.
            true => self.patience - self.patience / 16,
            false => Duration::ZERO,
        };
        let (messages, patience) = match fate {
            Fate::Answered(took) if took < timeouts.congestion => {
                (self.messages + 1, remembered.max(took * 2))
            }
            // Entries that wait for the window would only make the next message larger.
            Fate::Answered(took) if self.tolerates_slowness && bytes < SMALL_MESSAGE_BYTES => {
                ((self.messages + 1).max(FIRST_MESSAGES), remembered.max(took * 2))
            }
            // A window of one would also hold back the notice of the commit.
            Fate::Answered(took) => ((self.messages / 2).max(2), remembered.max(took * 2)),
            Fate::Reordered(unanswered) => (unanswered / 2, self.patience),
            Fate::TimedOut if self.tolerates_slowness => {
                (1, self.patience.max(round_trip.unwrap_or_default()) * 2)
            }
            Fate::TimedOut => (1, self.patience * 2),
            Fate::Failed => (1, Duration::ZERO),
        };
        // While heartbeats are answered, the entries are probably still on their way, and a second
        // copy would only delay them.
        let longest = round_trip.map_or(timeouts.answer, |round_trip| {
            timeouts.answer.max(round_trip * 2) + transfer_time(bytes, SLOWEST_LINK_RATE)
        });
        Window {
            messages: messages.clamp(1, MAX_PIPELINED),
            patience: patience.clamp(timeouts.heartbeat, longest),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Fate::*;
    use super::*;

    #[test]
    fn the_window_stays_wide_for_a_slow_member() {
        let (millis, timeouts) = (Duration::from_millis, &Timeouts::of_etcd());
        let mut window = Window::new(Duration::ZERO, true, timeouts);
        for (took, expected) in [(800, (9, 1_600)), (1, (10, 1_500))] {
            window = window.after(Answered(millis(took)), 0, Some(millis(1)), timeouts);
            assert_eq!((window.messages, window.patience.as_millis()), expected);
        }
    }

    #[test]
    fn the_window_follows_the_link() {
        let millis = Duration::from_millis;
        // Windows are the number of messages, and the patience in milliseconds.
        for (before, fate, is_heard, expected) in [
            ((8, 100), Answered(millis(1)), true, (9, 100)),
            ((40, 100), Answered(millis(150)), true, (40, 300)),
            ((8, 100), Answered(millis(600)), true, (4, 1_200)),
            ((1, 100), Answered(millis(600)), true, (2, 1_200)),
            ((40, 300), Reordered(6), true, (3, 300)),
            ((8, 1_500), TimedOut, true, (1, 3_000)),
            ((8, 1_500), TimedOut, false, (1, 2_000)),
            ((8, 1_500), Failed, false, (1, 100)),
        ] {
            let window = Window {
                messages: before.0,
                patience: millis(before.1),
                tolerates_slowness: false,
            };
            let after =
                window.after(fate, 10_000, is_heard.then_some(millis(1)), &Timeouts::of_etcd());
            assert_eq!((after.messages, after.patience.as_millis()), expected, "{fate:?}");
        }
    }
}
