//! When each peer has last answered, and how far its clock is off. This is only reported; the node
//! does not act on it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::platform::{Clock, Platform};
use crate::sync::Mutex;

/// A peer is silent after this many probes without any answer in between. One probe also fails
/// when this member itself was paused.
const SILENT_PROBES: u32 = 2;
/// Clocks that differ by more are logged, as in etcd. A slower answer is not compared.
const DRIFT: Duration = Duration::from_secs(1);
const DRIFT_LOG_PAUSE: Duration = Duration::from_secs(30);

#[derive(Default)]
struct Heard {
    /// The time of the last answer, or else of the first probe.
    at: Duration,
    has_answered: bool,
    failed_probes: u32,
    clock_ahead_ms: Option<i64>,
    next_drift_log: Duration,
}

/// What a member has heard from one peer.
#[derive(Clone, Copy, Debug, Default)]
pub struct Contact {
    pub has_answered: bool,
    /// The time since its last answer, or else since the first probe.
    pub quiet: Duration,
    pub is_silent: bool,
    pub clock_ahead_ms: Option<i64>,
}

/// Records the results of probes.
pub(in crate::node) struct Contacts {
    config: Arc<NodeConfig>,
    platform: Arc<dyn Platform>,
    clock: Clock,
    heard: Mutex<BTreeMap<u64, Heard>>,
}

impl Contacts {
    pub(in crate::node) fn new(handles: &Handles) -> Arc<Self> {
        Arc::new(Contacts {
            config: handles.config.clone(),
            platform: handles.platform.clone(),
            clock: handles.clock.clone(),
            heard: Mutex::default(),
        })
    }

    pub(in crate::node) fn contact(&self, peer: u64) -> Option<Contact> {
        self.heard.lock().get(&peer).map(|heard| Contact {
            has_answered: heard.has_answered,
            quiet: self.clock.since(heard.at),
            is_silent: heard.failed_probes >= SILENT_PROBES,
            clock_ahead_ms: heard.clock_ahead_ms,
        })
    }

    /// `theirs` is the time in the answer to a probe, or 0 from an older release.
    pub(in crate::node) fn measure_drift(&self, peer: u64, theirs: u64, round_trip: Duration) {
        if theirs == 0 || round_trip > DRIFT || !self.config.revision_times {
            return;
        }
        let own = self.platform.unix_millis().saturating_sub(round_trip.as_millis() as u64 / 2);
        let drift = Duration::from_millis(theirs.abs_diff(own));
        let now = self.clock.now();
        let mut all = self.heard.lock();
        let Some(heard) = all.get_mut(&peer) else { return };
        heard.clock_ahead_ms = theirs.checked_signed_diff(own);
        if drift > DRIFT && now >= heard.next_drift_log {
            heard.next_drift_log = now + DRIFT_LOG_PAUSE;
            drop(all);
            crate::log!(
                warn,
                remote_peer_id = format!("{peer:x}"),
                clock_drift = format!("{drift:?}"),
                rtt = format!("{round_trip:?}"),
                "prober found high clock drift"
            );
        }
    }

    pub(in crate::node) fn keep_only(&self, peers: &[u64]) {
        self.heard.lock().retain(|id, _| peers.contains(id));
    }

    pub(in crate::node) fn answered(&self, peer: u64, now: Duration) {
        let mut all = self.heard.lock();
        let heard = all.entry(peer).or_default();
        heard.at = now;
        heard.has_answered = true;
        heard.failed_probes = 0;
    }

    pub(in crate::node) fn probe_failed(&self, peer: u64, sent: Duration) {
        let mut all = self.heard.lock();
        let heard = all.entry(peer).or_insert(Heard { at: sent, ..Heard::default() });
        heard.failed_probes = heard.failed_probes.saturating_add(1);
    }
}
