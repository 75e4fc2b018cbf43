//! HTTP/2 keepalive: limits on a client's pings, and the server's own pings (W-05).
//!
//! The rules are grpc-go's. A ping that comes too early is a strike. Strikes are cleared if the
//! server has sent something in between, because clients may use pings to measure bandwidth. One
//! strike too many closes the connection with `ENHANCE_YOUR_CALM` and `too_many_pings`, which makes
//! clients ping less often.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use coracle_http2::Connection;
use tokio::time::{Sleep, sleep};

use crate::config::settings::KeepaliveConfig;

const MAX_STRIKES: u32 = 2;
/// The minimum time between pings of a client without streams.
const IDLE_MIN_TIME: Duration = Duration::from_hours(2);
/// grpc-go's own minimum, which applies if the flag is 0.
const DEFAULT_MIN_TIME: Duration = Duration::from_mins(5);

const DEFAULT_INTERVAL: Duration = Duration::from_hours(2);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(20);

/// Enforces the keepalive policy by counting a client's ping strikes.
pub(super) struct PingEnforcer {
    min_time: Duration,
    last_ping: Option<Instant>,
    strikes: u32,
}

impl PingEnforcer {
    pub(super) fn new(keepalive: &KeepaliveConfig) -> PingEnforcer {
        let min_time =
            if keepalive.min_time.is_zero() { DEFAULT_MIN_TIME } else { keepalive.min_time };
        PingEnforcer { min_time, last_ping: None, strikes: 0 }
    }

    /// Counts a ping, and returns false if the client pings too often. `is_busy` is whether a call
    /// is in flight, and `has_responded` whether the server has sent headers or data since the last
    /// ping.
    pub(super) fn ping(&mut self, now: Instant, is_busy: bool, has_responded: bool) -> bool {
        let last = self.last_ping.replace(now);
        if has_responded {
            self.strikes = 0;
            return true;
        }
        let min_time = if is_busy { self.min_time } else { IDLE_MIN_TIME };
        if last.is_some_and(|last| now.duration_since(last) < min_time) {
            self.strikes += 1;
        }
        self.strikes <= MAX_STRIKES
    }
}

/// Sends the server's keepalive pings. A client that has sent nothing for one interval is pinged,
/// and must acknowledge the ping.
///
/// Inactivity is checked once per interval, so that socket reads do not need to read the clock. The
/// ping is sent between one and two intervals after the last byte.
pub(super) struct Pinger {
    interval: Duration,
    timeout: Duration,
    timer: Pin<Box<Sleep>>,
    /// Number of reads when the timer was set.
    reads: u64,
    awaits_pong: bool,
}

impl Pinger {
    pub(super) fn new(config: KeepaliveConfig) -> Pinger {
        // As in grpc-go, 0 means its default, and an interval is at least a second.
        let (interval, timeout) = if config.interval.is_zero() || config.timeout.is_zero() {
            (DEFAULT_INTERVAL, DEFAULT_TIMEOUT)
        } else {
            (config.interval.max(Duration::from_secs(1)), config.timeout)
        };
        let timer = Box::pin(sleep(interval));
        Pinger { interval, timeout, timer, reads: 0, awaits_pong: false }
    }

    /// Ready when a ping has timed out. `reads` is the number of reads that have returned data.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        connection: &mut Connection,
        reads: u64,
    ) -> Poll<()> {
        if self.awaits_pong && connection.take_pong() {
            self.awaits_pong = false;
            self.timer.set(sleep(self.interval));
        }
        while self.timer.as_mut().poll(cx).is_ready() {
            let is_silent = std::mem::replace(&mut self.reads, reads) == reads;
            if is_silent && self.awaits_pong {
                return Poll::Ready(());
            }
            if is_silent {
                connection.ping();
                self.awaits_pong = true;
            }
            self.timer.set(sleep(if is_silent { self.timeout } else { self.interval }));
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn w_05_zero_selects_the_defaults_of_grpc_go() {
        let (zero, second) = (Duration::ZERO, Duration::from_secs(1));
        for (interval, timeout, effect) in [
            (zero, zero, (7200, 20)),
            (second, zero, (7200, 20)),
            (zero, second, (7200, 20)),
            (second, second, (1, 1)),
        ] {
            let pinger = Pinger::new(KeepaliveConfig { min_time: zero, interval, timeout });
            assert_eq!((pinger.interval.as_secs(), pinger.timeout.as_secs()), effect);
        }
        let config = KeepaliveConfig { min_time: zero, interval: zero, timeout: zero };
        assert_eq!(PingEnforcer::new(&config).min_time.as_secs(), 300);
    }

    const CONFIG: KeepaliveConfig = KeepaliveConfig {
        min_time: Duration::from_secs(5),
        interval: Duration::from_secs(7200),
        timeout: Duration::from_secs(20),
    };

    #[test]
    fn w_05_pings_are_limited_as_in_grpc_go() {
        // Each case: seconds between pings, whether a call is in flight, whether the server sends
        // data between pings, and the ping after which the connection is closed.
        for (seconds, is_busy, responds, last) in [
            (1, true, false, Some(4)),
            (5, true, false, None),
            (10, false, false, Some(4)),
            (7200, false, false, None),
            (0, true, true, None),
        ] {
            let mut enforcer = PingEnforcer::new(&CONFIG);
            let start = Instant::now();
            let ended = (1..=20).find(|number| {
                let now = start + Duration::from_secs(seconds) * *number;
                !enforcer.ping(now, is_busy, responds && *number > 1)
            });
            assert_eq!(ended, last, "every {seconds} s, busy: {is_busy}, answers: {responds}");
        }
    }
}
