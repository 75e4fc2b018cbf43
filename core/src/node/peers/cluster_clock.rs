//! The timestamps that a leader assigns to commands, and lookups of the times of revisions.
//!
//! Timestamps never decrease, so one clock that is a year ahead would freeze them for a year. A
//! member therefore uses the median of all members' clocks if its own is far from the median. If
//! the cluster time itself jumps, as it can with a single member, commands get no timestamp until
//! the jump is reverted or has lasted long enough to be accepted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use crate::api::coraclepb::Command;
use crate::apply::ReplicatedState;
use crate::error::Error;
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::platform::{Clock, Platform};
use crate::sync::Mutex;

/// A member uses its own clock while it is within this many milliseconds of the median.
const SKEW_TOLERANCE_MS: u64 = 1_000;
/// How long a reading of a peer's clock stays valid. Probes refresh it.
const READING_TTL: Duration = Duration::from_secs(30);
/// The cluster time has jumped if it drifts from the monotonic clock by more than this many
/// milliseconds between two readings.
const JUMP_THRESHOLD_MS: u64 = 60_000;
/// The jump threshold at startup, when there is no earlier reading: milliseconds beyond the
/// timestamp of the last command.
const STARTUP_JUMP_THRESHOLD_MS: u64 = 30 * 86_400_000;
/// A jump that persists this long is accepted. The machine may have been suspended, or its clock
/// was wrong before.
const JUMP_ACCEPT_DELAY: Duration = Duration::from_secs(300);

/// A reading of the cluster time, with the monotonic time at which it was taken.
#[derive(Clone, Copy)]
struct ClockReading {
    at: Duration,
    unix_millis: u64,
}

impl ClockReading {
    fn is_consistent_with(self, later: ClockReading) -> bool {
        let passed = later.at.saturating_sub(self.at).as_millis() as u64;
        self.unix_millis.saturating_add(passed).abs_diff(later.unix_millis) <= JUMP_THRESHOLD_MS
    }
}

/// Detects jumps of the cluster time.
#[derive(Default)]
struct JumpDetector {
    /// The last reading that was trusted.
    trusted: Option<ClockReading>,
    /// The first reading after a jump that is not yet accepted or reverted.
    pending_jump: Option<ClockReading>,
}

impl JumpDetector {
    /// Whether the reading `now` can be trusted. `last_command` is the timestamp of the last
    /// applied command, or 0.
    fn is_trusted(&mut self, now: ClockReading, last_command: u64) -> bool {
        let is_steady = match self.trusted {
            Some(trusted) => trusted.is_consistent_with(now),
            None => {
                last_command == 0
                    || now.unix_millis.saturating_sub(last_command) <= STARTUP_JUMP_THRESHOLD_MS
            }
        };
        if !is_steady {
            let since = self.pending_jump.filter(|it| it.is_consistent_with(now)).unwrap_or(now);
            if now.at.saturating_sub(since.at) < JUMP_ACCEPT_DELAY {
                if self.pending_jump.replace(since).is_none() {
                    crate::log!(
                        warn,
                        "the clock has jumped; writes get no time until it is corrected, or for \
                         five minutes"
                    );
                }
                return false;
            }
        }
        if self.pending_jump.take().is_some() {
            crate::log!(info, "writes get times again");
        }
        self.trusted = Some(now);
        true
    }
}

/// The wall-clock time on which the members agree.
pub struct ClusterClock {
    config: Arc<NodeConfig>,
    platform: Arc<dyn Platform>,
    clock: Clock,
    state: Arc<ReplicatedState>,
    failure_policy: Arc<StorageFailurePolicy>,
    /// For each peer: the monotonic time of its last response, and the wall-clock time that it
    /// reported.
    readings: Mutex<BTreeMap<u64, (Duration, u64)>>,
    jump_detector: Mutex<JumpDetector>,
}

impl ClusterClock {
    pub(in crate::node) fn new(handles: &Handles) -> Arc<Self> {
        Arc::new(ClusterClock {
            config: handles.config.clone(),
            platform: handles.platform.clone(),
            clock: handles.clock.clone(),
            state: handles.state.clone(),
            failure_policy: handles.failure_policy.clone(),
            readings: Mutex::default(),
            jump_detector: Mutex::default(),
        })
    }

    pub(in crate::node) fn record_peer_clock(&self, peer: u64, unix_millis: u64) {
        self.readings.lock().insert(peer, (self.clock.now(), unix_millis));
    }

    /// The estimated current time of each peer that has responded recently; `None` for a peer that
    /// records no timestamps.
    pub(in crate::node) fn peer_times(&self) -> Vec<Option<u64>> {
        let (now, mut readings) = (self.clock.now(), self.readings.lock());
        readings.retain(|_, (at, _)| now.saturating_sub(*at) < READING_TTL);
        let current = |&(at, read): &(Duration, u64)| {
            (read != 0).then(|| read.saturating_add(now.saturating_sub(at).as_millis() as u64))
        };
        readings.values().map(current).collect()
    }

    /// The cluster's time, in milliseconds since 1970.
    pub fn cluster_time(&self) -> u64 {
        agreed_time(self.platform.unix_millis(), self.peer_times().into_iter().flatten())
    }

    /// Like [`ClusterClock::cluster_time`], but `None` for some minutes after a clock jump.
    pub fn trusted_time(&self) -> Option<u64> {
        let last_command = self.state.timeline.position().map_or(0, |it| it.unix_millis);
        let now = ClockReading { at: self.clock.now(), unix_millis: self.cluster_time() };
        self.jump_detector.lock().is_trusted(now, last_command).then_some(now.unix_millis)
    }

    /// Appends a timestamp to an encoded command. This works because protobuf merges concatenated
    /// messages.
    pub(in crate::node) fn with_timestamp(&self, command: Bytes) -> Bytes {
        if !self.config.revision_times {
            return command;
        }
        let Some(unix_millis) = self.trusted_time() else { return command };
        let stamp = Command { unix_millis, ..Command::default() };
        let mut stamped = Vec::with_capacity(command.len() + stamp.encoded_len());
        stamped.extend_from_slice(&command);
        stamp.encode_raw(&mut stamped);
        stamped.into()
    }

    /// When `revision` was written, in Unix milliseconds.
    pub fn revision_time(&self, revision: i64) -> Result<u64, Error> {
        self.failure_policy.or_stop(self.state.timeline.time_of(revision))?
    }
}

/// Returns `own`, or the median of all clocks if `own` is too far from it. With an even number of
/// clocks the lower median is used, because timestamps can catch up but not go back.
fn agreed_time(own: u64, peers: impl Iterator<Item = u64>) -> u64 {
    let mut all: Vec<u64> = peers.chain([own]).collect();
    all.sort_unstable();
    let median = all[(all.len() - 1) / 2];
    if own.abs_diff(median) <= SKEW_TOLERANCE_MS { own } else { median }
}

#[cfg(test)]
mod tests {
    #[test]
    fn one_skewed_clock_does_not_affect_cluster_time() {
        for (own, peers, time) in [
            (50_000, &[][..], 50_000),
            (50_000, &[49_800, 49_900], 50_000),
            (50_000, &[1, 50_100], 50_000),
            (99_000, &[50_000, 50_100], 50_100),
            (99_000, &[50_000], 50_000),
            (1, &[50_000, 50_100], 50_000),
        ] {
            assert_eq!(super::agreed_time(own, peers.iter().copied()), time, "{own} {peers:?}");
        }
    }
}
