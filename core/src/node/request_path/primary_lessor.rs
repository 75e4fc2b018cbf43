//! The primary (leader's) lessor: starts the lease clock, and throttles grants while expiry lags.

use std::sync::Arc;

use crate::error::Error;
use crate::lease::{GrantAdmission, GrantThrottle, LeaseView, Lessor};
use crate::limits;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::platform::{Clock, Runtime};
use crate::standby::StandbyState;
use crate::trace::{Event, Note, Trace};

/// The leader's lease clock and grant throttle. Has no effect on a follower, whose lessor has no
/// clock.
pub(in crate::node) struct PrimaryLessor {
    lessor: Arc<Lessor>,
    standby: Arc<StandbyState>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    clock: Clock,
    trace: Trace,
    grant_throttle: GrantThrottle,
}

impl PrimaryLessor {
    pub(in crate::node) fn new(handles: &Handles) -> Arc<Self> {
        Arc::new(PrimaryLessor {
            lessor: handles.state.lessor.clone(),
            standby: handles.state.standby.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            trace: handles.trace.clone(),
            grant_throttle: GrantThrottle::new(handles.config.limits.revoke_batch),
        })
    }

    /// Resets every lease to its full TTL, because the former leader's clock is unknown (LEASE-08).
    /// An entry of `term` must have been applied. Further calls for the same term do nothing.
    pub(in crate::node) fn start_lease_clock(&self, term: u64) {
        // A standby expires nothing. Its leases start when it is promoted.
        if self.standby.role().is_standby() {
            return;
        }
        if self.lessor.promote(term, self.clock.now(), self.config.election_timeout) {
            self.trace_leases();
        }
    }

    /// Emits a trace event with each lease's remaining TTL under this new leader.
    fn trace_leases(&self) {
        let leases = match self.trace.is_enabled() {
            true => self.lessor.inspect(self.clock.now()),
            false => return,
        };
        let left =
            |lease: LeaseView| (lease.id, lease.remaining.unwrap_or_default().as_millis() as u64);
        if !leases.is_empty() {
            let leases = leases.into_iter().map(left).collect();
            self.trace.emit(|| Event::Note(Note::LeasesPassedOn { leases }));
        }
    }

    pub(in crate::node) fn is_expiry_late(&self) -> bool {
        self.lessor.expiry_lag(self.clock.now()) > limits::MAX_LEASE_EXPIRY_LAG
    }

    /// Throttles a lease grant while lease expiry is behind schedule. A rejected grant has had no
    /// effect.
    pub(in crate::node) async fn admit_grant(&self, may_wait: bool) -> Result<(), Error> {
        if !self.is_expiry_late() {
            return Ok(());
        }
        let is_admitted = match self.grant_throttle.admit(may_wait) {
            GrantAdmission::Proceed => true,
            GrantAdmission::Wait(admitted) => {
                self.runtime.timeout(limits::GRANT_THROTTLE_TIMEOUT, admitted).await.is_ok()
            }
            GrantAdmission::Reject => false,
        };
        is_admitted.then_some(()).ok_or(Error::RequestTooManyRequests)
    }

    pub(in crate::node) fn unthrottle_if_caught_up(&self) {
        if !self.is_expiry_late() {
            self.grant_throttle.admit_all();
        }
    }

    pub(in crate::node) fn record_revocation(&self) {
        self.grant_throttle.record_revocation();
    }
}
