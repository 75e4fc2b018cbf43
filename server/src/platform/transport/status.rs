//! Tracks whether each peer is reachable, for `/metrics` and for the log, with etcd's messages.
//!
//! Scripts wait for these log lines: Bitnami's image uses them to decide whether a restarted member
//! belongs to its cluster (an established connection) or to another one (an ID mismatch).

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::{Duration, Instant};

use coracle_core::sync::Mutex;

/// Maximum number of distinct errors that are logged while a peer is unreachable.
const MAX_REASONS: usize = 16;
/// Minimum time between two log lines about rejected connections from incompatible peers.
const REJECTION_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The members at both ends of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct ConnectionEnds {
    pub(super) local: u64,
    pub(super) peer: u64,
    /// Whether this member accepted the connection, rather than dialled it.
    pub(super) is_inbound: bool,
}

/// The state of one peer, from the connections in both directions.
#[derive(Default)]
pub(super) struct PeerStatus(Mutex<StatusState>);

#[derive(Default)]
struct StatusState {
    active: bool,
    /// How many times the peer became inactive.
    disconnects: u64,
    logged_errors: BTreeSet<String>,
    rejection_logged_at: Option<Instant>,
}

impl PeerStatus {
    pub(super) fn record_established(&self, ends: ConnectionEnds, release: &str) {
        let mut state = self.0.lock();
        state.logged_errors.clear();
        let peer = format!("{:x}", ends.peer);
        if !std::mem::replace(&mut state.active, true) {
            tracing::info!("peer-id" = peer, release, "peer became active");
        }
        tracing::info!(
            local_member_id = format!("{:x}", ends.local),
            remote_peer_id = peer,
            accepted = ends.is_inbound,
            "established TCP streaming connection with remote peer"
        );
    }

    /// Records a broken connection. The peer stays active until dialling it fails, too.
    pub(super) fn record_lost(&self, ends: ConnectionEnds, error: &dyn Display) {
        tracing::warn!(
            local_member_id = format!("{:x}", ends.local),
            remote_peer_id = format!("{:x}", ends.peer),
            accepted = ends.is_inbound,
            %error,
            "lost TCP streaming connection with remote peer"
        );
    }

    /// Records that the peer cannot be dialled. Each reason is logged once.
    pub(super) fn record_unreachable(&self, peer: u64, error: &dyn Display) {
        let mut state = self.0.lock();
        let was_active = std::mem::replace(&mut state.active, false);
        state.disconnects += u64::from(was_active);
        let error = error.to_string();
        let is_new =
            state.logged_errors.len() < MAX_REASONS && state.logged_errors.insert(error.clone());
        if !was_active && !is_new {
            return;
        }
        if peer == 0 {
            // The peer's ID is not known until it responds.
            tracing::warn!(error, "failed to reach the peer URL");
        } else {
            let text = "peer became inactive (message send to peer failed)";
            tracing::warn!("peer-id" = format!("{peer:x}"), error, "{text}");
        }
    }

    /// Returns true at most once per [`REJECTION_LOG_INTERVAL`].
    pub(super) fn should_log_rejection(&self) -> bool {
        let mut state = self.0.lock();
        let is_due =
            state.rejection_logged_at.is_none_or(|at| at.elapsed() >= REJECTION_LOG_INTERVAL);
        if is_due {
            state.rejection_logged_at = Some(Instant::now());
        }
        is_due
    }

    /// Whether the peer is active, and how many times it became inactive.
    pub(super) fn active_and_disconnects(&self) -> (bool, u64) {
        let state = self.0.lock();
        (state.active, state.disconnects)
    }
}
