//! Slows time down while a command of the terminal or an election passes through the cluster, so
//! that a visitor can follow its messages. Only the relation to real time changes, not the run.

use crate::protocol::{MILLISECOND, MessageKind, Method, Nanos, SlowMotion};

/// The real time that a message takes in slow motion.
const HOP: Nanos = 480 * MILLISECOND;
/// The same for a read, which has no entry to follow.
const READ_HOP: Nanos = 240 * MILLISECOND;
/// The real time that an election timeout takes after the leader has failed.
const TIMEOUT: Nanos = 1_500 * MILLISECOND;
/// The real time in slow motion after one action of the visitor. Nodes without a majority ask for
/// votes without end, and would otherwise keep time slow.
const BUDGET: Nanos = 9_000 * MILLISECOND;
/// Time stays slow for this long after a message has arrived, while its receiver syncs and answers.
const GAP: Nanos = 2 * MILLISECOND;
/// A request or a vote causes messages for at most this number of message delays.
const CHAIN: u64 = 8;
/// The rate before the first message of a command, whose delay is not known yet.
const FIRST_RATE: f64 = 0.025;

/// A message that will arrive.
pub(super) struct Transit {
    pub(super) sent: Nanos,
    pub(super) arrives: Nanos,
    pub(super) kind: MessageKind,
    /// The method, if it opens a call of the terminal.
    pub(super) method: Option<Method>,
    /// Whether it is a response to the terminal.
    pub(super) is_reply: bool,
}

#[derive(Default)]
pub(super) struct Slowdown {
    pub(super) mode: SlowMotion,
    budget: Nanos,
    /// Time passes at `rate` until `until`.
    until: Nanos,
    rate: f64,
    /// Whether the reason is a message, and not a timer.
    follows_message: bool,
    /// Until then, messages about entries count as consequences of a command or an election.
    chain_until: Nanos,
    /// Whether the command is a read, for which the leader asks the others with heartbeats.
    is_read: bool,
    /// Whether the visitor has entered the next command without waiting for slow motion to end.
    pub(super) is_skipped: bool,
}

impl Slowdown {
    pub(super) fn new(mode: SlowMotion) -> Slowdown {
        Slowdown { mode, ..Slowdown::default() }
    }

    /// The rate at this time, if it is slow.
    pub(super) fn rate(&self, now: Nanos) -> Option<f64> {
        (now < self.until).then_some(self.rate)
    }

    /// When the messages that are shown now will have arrived.
    pub(super) fn arrival(&self, now: Nanos) -> Option<Nanos> {
        (self.follows_message && now < self.until).then_some(self.until)
    }

    /// The visitor has acted, which renews the budget.
    pub(super) fn acted(&mut self) {
        self.budget = if self.mode == SlowMotion::Off { 0 } else { BUDGET };
    }

    /// A command begins or gets input, and may send a request at once. It is not slowed down for a
    /// visitor who did not wait for the one before.
    pub(super) fn expect_request(&mut self, now: Nanos) {
        self.acted();
        if std::mem::take(&mut self.is_skipped) {
            self.budget = 0;
        }
        if self.budget > 0 && self.arrival(now).is_none() {
            (self.until, self.rate, self.follows_message) = (now + GAP, FIRST_RATE, false);
        }
    }

    /// The leader has failed, and the election timers of the others run out.
    pub(super) fn expect_election(&mut self, now: Nanos, timeout: Nanos) {
        if self.budget > 0 && timeout < TIMEOUT && self.arrival(now).is_none() {
            self.rate = timeout as f64 / TIMEOUT as f64;
            (self.until, self.follows_message) = (now + 2 * timeout, false);
        }
    }

    /// Slows time down for a message, if it is of interest.
    pub(super) fn follow(&mut self, message: &Transit) {
        let Transit { sent, arrives, .. } = *message;
        let delay = arrives - sent;
        if self.budget == 0 || delay == 0 || delay >= READ_HOP || !self.is_notable(message) {
            return;
        }
        let begin = self.arrival(sent).unwrap_or(sent);
        let until = begin.max(arrives + GAP);
        let rate = delay as f64 / if self.is_read { READ_HOP } else { HOP } as f64;
        self.budget = self.budget.saturating_sub(((until - begin) as f64 / rate) as Nanos);
        (self.until, self.rate, self.follows_message) = (until, rate, true);
    }

    fn is_notable(&mut self, message: &Transit) -> bool {
        let is_read = message.method == Some(Method::Range);
        let is_write =
            matches!(message.method, Some(Method::Put | Method::DeleteRange | Method::Txn));
        let is_vote = matches!(
            message.kind,
            MessageKind::PreVote | MessageKind::Vote | MessageKind::TransferLeader
        );
        if is_vote || is_write || (is_read && self.mode == SlowMotion::All) {
            self.chain_until = message.arrives + CHAIN * (message.arrives - message.sent);
            self.is_read = is_read;
            return true;
        }
        let is_in_chain = message.sent < self.chain_until;
        self.is_read &= !message.is_reply;
        is_in_chain
            && match message.kind {
                MessageKind::Append | MessageKind::Propose | MessageKind::ReadIndex => true,
                MessageKind::Heartbeat => self.is_read,
                _ => message.is_reply,
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(sent_ms: u64, kind: MessageKind, method: Option<Method>) -> Transit {
        let sent = sent_ms * MILLISECOND;
        Transit { sent, arrives: sent + 12 * MILLISECOND, kind, method, is_reply: false }
    }

    fn is_slow_after(slow: &mut Slowdown, message: &Transit) -> bool {
        slow.follow(message);
        slow.rate(message.sent + 5 * MILLISECOND).is_some()
    }

    #[test]
    fn a_write_and_its_entries_are_slow_and_other_traffic_is_not() {
        let mut slow = Slowdown::new(SlowMotion::Writes);
        slow.acted();
        assert!(!is_slow_after(&mut slow, &message(0, MessageKind::Append, None)));
        assert!(!is_slow_after(&mut slow, &message(0, MessageKind::Client, Some(Method::Range))));
        assert!(is_slow_after(&mut slow, &message(20, MessageKind::Client, Some(Method::Put))));
        assert_eq!(slow.rate(21 * MILLISECOND), Some(0.025));
        assert!(is_slow_after(&mut slow, &message(32, MessageKind::Append, None)));
        assert!(!is_slow_after(&mut slow, &message(50, MessageKind::Heartbeat, None)));
        assert!(!is_slow_after(&mut slow, &message(900, MessageKind::Append, None)));
    }

    #[test]
    fn a_command_that_cuts_slow_motion_short_is_not_slow() {
        let mut slow = Slowdown { is_skipped: true, ..Slowdown::new(SlowMotion::Writes) };
        for (sent_ms, is_slow) in [(0, false), (900, true)] {
            slow.expect_request(sent_ms * MILLISECOND);
            let put = message(sent_ms, MessageKind::Client, Some(Method::Put));
            assert_eq!(is_slow_after(&mut slow, &put), is_slow);
        }
    }

    #[test]
    fn elections_that_never_end_stop_being_slow() {
        let mut slow = Slowdown::new(SlowMotion::Writes);
        let vote = |number: u64| message(number * 1_000, MessageKind::PreVote, None);
        assert!(!is_slow_after(&mut slow, &vote(0)), "the first election has no action");
        slow.acted();
        let count = (1..100).filter(|number| is_slow_after(&mut slow, &vote(*number))).count();
        assert_eq!(count, 17);
        let mut off = Slowdown::new(SlowMotion::Off);
        off.acted();
        assert!(!is_slow_after(&mut off, &vote(1)));
    }
}
