//! Tracks when each peer last responded, and its clock offset, for reporting only.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::platform::{Clock, Platform};
use crate::sync::Mutex;

/// A peer counts as unresponsive after this many consecutive failed probes. One failure is not
/// enough, because this member itself may have been paused.
const PROBE_FAILURE_THRESHOLD: u32 = 2;
/// Clock drift above this is logged, as in etcd. A probe with a longer round trip is not used to
/// measure drift.
const MAX_CLOCK_DRIFT: Duration = Duration::from_secs(1);
const DRIFT_LOG_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Default)]
struct ProbeRecord {
    /// The time of the last response, or of the first probe if there was none.
    last_contact: Duration,
    has_responded: bool,
    failed_probes: u32,
    clock_ahead_ms: Option<i64>,
    next_drift_log: Duration,
}

/// The probe status of one peer.
#[derive(Clone, Copy, Debug, Default)]
pub struct PeerContact {
    pub has_responded: bool,
    /// The time since the peer's last response, or since the first probe if there was none.
    pub silent_for: Duration,
    pub is_unresponsive: bool,
    pub clock_ahead_ms: Option<i64>,
}

/// Records the results of probes.
pub(in crate::node) struct PeerContacts {
    config: Arc<NodeConfig>,
    platform: Arc<dyn Platform>,
    clock: Clock,
    records: Mutex<BTreeMap<u64, ProbeRecord>>,
}

impl PeerContacts {
    pub(in crate::node) fn new(handles: &Handles) -> Arc<Self> {
        Arc::new(PeerContacts {
            config: handles.config.clone(),
            platform: handles.platform.clone(),
            clock: handles.clock.clone(),
            records: Mutex::default(),
        })
    }

    pub(in crate::node) fn contact(&self, peer: u64) -> Option<PeerContact> {
        self.records.lock().get(&peer).map(|record| PeerContact {
            has_responded: record.has_responded,
            silent_for: self.clock.since(record.last_contact),
            is_unresponsive: record.failed_probes >= PROBE_FAILURE_THRESHOLD,
            clock_ahead_ms: record.clock_ahead_ms,
        })
    }

    /// Records the clock offset of `peer`, and logs high drift. `theirs` is the time in the probe
    /// response, or 0 if the peer records no timestamps.
    pub(in crate::node) fn measure_drift(&self, peer: u64, theirs: u64, round_trip: Duration) {
        if theirs == 0 || round_trip > MAX_CLOCK_DRIFT || !self.config.revision_times {
            return;
        }
        let own = self.platform.unix_millis().saturating_sub(round_trip.as_millis() as u64 / 2);
        let drift = Duration::from_millis(theirs.abs_diff(own));
        let now = self.clock.now();
        let mut all = self.records.lock();
        let Some(record) = all.get_mut(&peer) else { return };
        record.clock_ahead_ms = theirs.checked_signed_diff(own);
        if drift > MAX_CLOCK_DRIFT && now >= record.next_drift_log {
            record.next_drift_log = now + DRIFT_LOG_INTERVAL;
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

    pub(in crate::node) fn retain_peers(&self, peers: &[u64]) {
        self.records.lock().retain(|id, _| peers.contains(id));
    }

    pub(in crate::node) fn record_response(&self, peer: u64, now: Duration) {
        let mut all = self.records.lock();
        let record = all.entry(peer).or_default();
        record.last_contact = now;
        record.has_responded = true;
        record.failed_probes = 0;
    }

    pub(in crate::node) fn record_failure(&self, peer: u64, sent: Duration) {
        let mut all = self.records.lock();
        let record =
            all.entry(peer).or_insert(ProbeRecord { last_contact: sent, ..ProbeRecord::default() });
        record.failed_probes = record.failed_probes.saturating_add(1);
    }
}
