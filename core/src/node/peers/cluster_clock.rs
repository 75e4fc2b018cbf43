//! The time that a leader gives to commands, and questions about the times of revisions.
//!
//! Times never go back, so one clock that is a year ahead would stop them for a year. A member
//! therefore uses the median of all members' clocks if its own is far from that. If that time
//! jumps too, as a single member's may, commands get no time until it has returned or has lasted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use crate::api::coraclepb::Command;
use crate::apply::Applier;
use crate::error::Error;
use crate::node::config::NodeConfig;
use crate::node::failure::storage::Healing;
use crate::node::handles::Handles;
use crate::platform::{Clock, Platform};
use crate::sync::Mutex;

/// The difference to the median up to which a member uses its own clock, in milliseconds.
const TOLERANCE: u64 = 1_000;
/// For how long a reading of a peer's clock counts. Probes renew it.
const READING_LIFE: Duration = Duration::from_secs(30);
/// A larger difference between the advance of the cluster's time and that of the monotonic clock
/// is a jump, in milliseconds.
const JUMP: u64 = 60_000;
/// A member that starts has no earlier reading. It takes the time for a jump if it is this far
/// beyond that of the last command, in milliseconds.
const JUMP_AT_START: u64 = 30 * 86_400_000;
/// A jump that lasts for so long is accepted. The machine may have slept, or its clock was wrong.
const DOUBT: Duration = Duration::from_secs(300);

/// The cluster's time at one monotonic time.
#[derive(Clone, Copy)]
struct Reading {
    at: Duration,
    unix_millis: u64,
}

impl Reading {
    fn agrees_with(self, later: Reading) -> bool {
        let passed = later.at.saturating_sub(self.at).as_millis() as u64;
        self.unix_millis.saturating_add(passed).abs_diff(later.unix_millis) <= JUMP
    }
}

/// Notices jumps of the cluster's time.
#[derive(Default)]
struct Jumps {
    /// The last reading that was trusted.
    trusted: Option<Reading>,
    /// The first reading after a jump that still lasts.
    doubted: Option<Reading>,
}

impl Jumps {
    /// `last_command` is the time of the last applied command, or 0.
    fn trusts(&mut self, now: Reading, last_command: u64) -> bool {
        let is_steady = match self.trusted {
            Some(trusted) => trusted.agrees_with(now),
            None => {
                last_command == 0 || now.unix_millis.saturating_sub(last_command) <= JUMP_AT_START
            }
        };
        if !is_steady {
            let since = self.doubted.filter(|it| it.agrees_with(now)).unwrap_or(now);
            if now.at.saturating_sub(since.at) < DOUBT {
                if self.doubted.replace(since).is_none() {
                    crate::log!(
                        warn,
                        "the clock has jumped; writes get no time until it is corrected, or for \
                         five minutes"
                    );
                }
                return false;
            }
        }
        if self.doubted.take().is_some() {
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
    state: Arc<Applier>,
    healing: Arc<Healing>,
    /// For each peer: the monotonic time of its last answer, and its clock then.
    readings: Mutex<BTreeMap<u64, (Duration, u64)>>,
    jumps: Mutex<Jumps>,
}

impl ClusterClock {
    pub(in crate::node) fn new(handles: &Handles) -> Arc<Self> {
        Arc::new(ClusterClock {
            config: handles.config.clone(),
            platform: handles.platform.clone(),
            clock: handles.clock.clone(),
            state: handles.state.clone(),
            healing: handles.healing.clone(),
            readings: Mutex::default(),
            jumps: Mutex::default(),
        })
    }

    pub(in crate::node) fn note_clock(&self, peer: u64, unix_millis: u64) {
        self.readings.lock().insert(peer, (self.clock.now(), unix_millis));
    }

    /// The clocks of the peers that have answered lately; `None` for one of an older release.
    pub(in crate::node) fn peer_times(&self) -> Vec<Option<u64>> {
        let (now, mut readings) = (self.clock.now(), self.readings.lock());
        readings.retain(|_, (at, _)| now.saturating_sub(*at) < READING_LIFE);
        let current = |&(at, read): &(Duration, u64)| {
            (read != 0).then(|| read.saturating_add(now.saturating_sub(at).as_millis() as u64))
        };
        readings.values().map(current).collect()
    }

    /// The cluster's time, in milliseconds since 1970.
    pub fn cluster_time(&self) -> u64 {
        agreed(self.platform.unix_millis(), self.peer_times().into_iter().flatten())
    }

    /// As [`ClusterClock::cluster_time`], but `None` for some minutes after that has jumped.
    pub fn trusted_time(&self) -> Option<u64> {
        let last_command = self.state.timeline.position().map_or(0, |it| it.unix_millis);
        let now = Reading { at: self.clock.now(), unix_millis: self.cluster_time() };
        self.jumps.lock().trusts(now, last_command).then_some(now.unix_millis)
    }

    /// Adds the time to an encoded command. Protobuf merges messages that follow each other.
    pub(in crate::node) fn stamped(&self, command: Bytes) -> Bytes {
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

    /// When `revision` was made, in milliseconds since 1970.
    pub fn time_of(&self, revision: i64) -> Result<u64, Error> {
        self.healing.or_stop(self.state.timeline.time_of(revision))?
    }
}

/// Of two middle clocks the earlier one counts, because times can catch up but not go back.
fn agreed(own: u64, peers: impl Iterator<Item = u64>) -> u64 {
    let mut all: Vec<u64> = peers.chain([own]).collect();
    all.sort_unstable();
    let median = all[(all.len() - 1) / 2];
    if own.abs_diff(median) <= TOLERANCE { own } else { median }
}

#[cfg(test)]
mod tests {
    #[test]
    fn one_wrong_clock_does_not_set_the_time() {
        for (own, peers, time) in [
            (50_000, &[][..], 50_000),
            (50_000, &[49_800, 49_900], 50_000),
            (50_000, &[1, 50_100], 50_000),
            (99_000, &[50_000, 50_100], 50_100),
            (99_000, &[50_000], 50_000),
            (1, &[50_000, 50_100], 50_000),
        ] {
            assert_eq!(super::agreed(own, peers.iter().copied()), time, "{own} {peers:?}");
        }
    }
}
