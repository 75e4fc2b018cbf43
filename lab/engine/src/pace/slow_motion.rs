//! Slow motion, which lets the user follow the messages of a terminal command or an election. It
//! changes only the ratio of virtual to real time, not the run.

use crate::protocol::{MILLISECOND, MessageKind, Method, Nanos, SlowMotion};

/// The real time that a message takes in slow motion.
const HOP_REAL_TIME: Nanos = 480 * MILLISECOND;
/// The real time that a message takes in slow motion during a read, which has no log entry to
/// follow.
const READ_HOP_REAL_TIME: Nanos = 240 * MILLISECOND;
/// The real time that an election timeout takes after the leader has failed.
const ELECTION_REAL_TIME: Nanos = 1_500 * MILLISECOND;
/// The maximum real time spent in slow motion after one user action. Nodes without a quorum request
/// votes forever, and would otherwise keep slow motion active.
const REAL_TIME_BUDGET: Nanos = 9_000 * MILLISECOND;
/// Slow motion continues for this long after a message has arrived, while its receiver syncs and
/// responds.
const ARRIVAL_MARGIN: Nanos = 2 * MILLISECOND;
/// How many message delays after a request or vote its follow-up messages are still shown in slow
/// motion.
const CHAIN_HOPS_MAX: u64 = 8;
/// The slow-motion rate before a command's first message, whose delay is not known yet.
const INITIAL_RATE: f64 = 0.025;

/// A message in flight that will not be lost.
pub(crate) struct MessageTransit {
    pub(crate) sent: Nanos,
    pub(crate) arrives: Nanos,
    pub(crate) kind: MessageKind,
    /// The RPC method, if the message opens a terminal call.
    pub(crate) method: Option<Method>,
    /// Whether the message is a response to the terminal.
    pub(crate) is_reply: bool,
}

#[derive(Default)]
pub(super) struct Slowdown {
    pub(super) mode: SlowMotion,
    budget: Nanos,
    /// The virtual time at which slow motion ends. Before then, time passes at `rate`.
    ends_at: Nanos,
    rate: f64,
    /// Whether slow motion was triggered by a message, rather than by a timer.
    is_for_message: bool,
    /// Until this time, replication messages are attributed to the last command or election.
    chain_until: Nanos,
    /// Whether the command is a read, for which the leader confirms its leadership with heartbeats.
    is_read: bool,
    /// Whether the user skipped slow motion by entering the next command before it ended.
    pub(super) is_skipped: bool,
}

impl Slowdown {
    pub(super) fn new(mode: SlowMotion) -> Slowdown {
        Slowdown { mode, ..Slowdown::default() }
    }

    /// The slow-motion rate, if slow motion is active at `now`.
    pub(super) fn rate(&self, now: Nanos) -> Option<f64> {
        (now < self.ends_at).then_some(self.rate)
    }

    /// The virtual time by which the messages now shown in slow motion will have arrived.
    pub(super) fn arrival_time(&self, now: Nanos) -> Option<Nanos> {
        (self.is_for_message && now < self.ends_at).then_some(self.ends_at)
    }

    /// Renews the slow-motion budget after a user action.
    pub(super) fn renew_budget(&mut self) {
        self.budget = if self.mode == SlowMotion::Off { 0 } else { REAL_TIME_BUDGET };
    }

    /// Called when a command starts or gets input, and so may send a request immediately. The
    /// command is not slowed down if the user skipped the slow motion of the previous one.
    pub(super) fn expect_request(&mut self, now: Nanos) {
        self.renew_budget();
        if std::mem::take(&mut self.is_skipped) {
            self.budget = 0;
        }
        if self.budget > 0 && self.arrival_time(now).is_none() {
            (self.ends_at, self.rate, self.is_for_message) =
                (now + ARRIVAL_MARGIN, INITIAL_RATE, false);
        }
    }

    /// Slows time down after the leader has failed, while the followers' election timers run out.
    pub(super) fn expect_election(&mut self, now: Nanos, timeout: Nanos) {
        if self.budget > 0 && timeout < ELECTION_REAL_TIME && self.arrival_time(now).is_none() {
            self.rate = timeout as f64 / ELECTION_REAL_TIME as f64;
            (self.ends_at, self.is_for_message) = (now + 2 * timeout, false);
        }
    }

    /// Slows time down for a message, if the user should be able to follow it.
    pub(super) fn slow_down_for(&mut self, message: &MessageTransit) {
        let MessageTransit { sent, arrives, .. } = *message;
        let delay = arrives - sent;
        if self.budget == 0
            || delay == 0
            || delay >= READ_HOP_REAL_TIME
            || !self.should_slow_down(message)
        {
            return;
        }
        let begin = self.arrival_time(sent).unwrap_or(sent);
        let until = begin.max(arrives + ARRIVAL_MARGIN);
        let rate =
            delay as f64 / if self.is_read { READ_HOP_REAL_TIME } else { HOP_REAL_TIME } as f64;
        self.budget = self.budget.saturating_sub(((until - begin) as f64 / rate) as Nanos);
        (self.ends_at, self.rate, self.is_for_message) = (until, rate, true);
    }

    fn should_slow_down(&mut self, message: &MessageTransit) -> bool {
        let is_read = message.method == Some(Method::Range);
        let is_write =
            matches!(message.method, Some(Method::Put | Method::DeleteRange | Method::Txn));
        let is_vote = matches!(
            message.kind,
            MessageKind::PreVote | MessageKind::Vote | MessageKind::TransferLeader
        );
        if is_vote || is_write || (is_read && self.mode == SlowMotion::All) {
            self.chain_until = message.arrives + CHAIN_HOPS_MAX * (message.arrives - message.sent);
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

    fn message(sent_ms: u64, kind: MessageKind, method: Option<Method>) -> MessageTransit {
        let sent = sent_ms * MILLISECOND;
        MessageTransit { sent, arrives: sent + 12 * MILLISECOND, kind, method, is_reply: false }
    }

    fn is_slow_after(slow: &mut Slowdown, message: &MessageTransit) -> bool {
        slow.slow_down_for(message);
        slow.rate(message.sent + 5 * MILLISECOND).is_some()
    }

    #[test]
    fn slow_motion_covers_a_write_and_its_replication_only() {
        let mut slow = Slowdown::new(SlowMotion::Writes);
        slow.renew_budget();
        assert!(!is_slow_after(&mut slow, &message(0, MessageKind::Append, None)));
        assert!(!is_slow_after(&mut slow, &message(0, MessageKind::Client, Some(Method::Range))));
        assert!(is_slow_after(&mut slow, &message(20, MessageKind::Client, Some(Method::Put))));
        assert_eq!(slow.rate(21 * MILLISECOND), Some(0.025));
        assert!(is_slow_after(&mut slow, &message(32, MessageKind::Append, None)));
        assert!(!is_slow_after(&mut slow, &message(50, MessageKind::Heartbeat, None)));
        assert!(!is_slow_after(&mut slow, &message(900, MessageKind::Append, None)));
    }

    #[test]
    fn a_command_that_skips_slow_motion_is_not_slowed_down() {
        let mut slow = Slowdown { is_skipped: true, ..Slowdown::new(SlowMotion::Writes) };
        for (sent_ms, is_slow) in [(0, false), (900, true)] {
            slow.expect_request(sent_ms * MILLISECOND);
            let put = message(sent_ms, MessageKind::Client, Some(Method::Put));
            assert_eq!(is_slow_after(&mut slow, &put), is_slow);
        }
    }

    #[test]
    fn endless_elections_exhaust_the_slow_motion_budget() {
        let mut slow = Slowdown::new(SlowMotion::Writes);
        let vote = |number: u64| message(number * 1_000, MessageKind::PreVote, None);
        assert!(!is_slow_after(&mut slow, &vote(0)), "the first election has no action");
        slow.renew_budget();
        let count = (1..100).filter(|number| is_slow_after(&mut slow, &vote(*number))).count();
        assert_eq!(count, 17);
        let mut off = Slowdown::new(SlowMotion::Off);
        off.renew_budget();
        assert!(!is_slow_after(&mut off, &vote(1)));
    }
}
