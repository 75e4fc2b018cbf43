//! Decides whether a storage failure stops the node or starts a repair.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::stop::{StopReason, StopSignal};
use crate::cluster::Members;
use crate::error::{Code, Error, Fatal};
use crate::node::config::NodeConfig;
use crate::notify::Notify;
use crate::platform::journal::{self, Action};
use crate::platform::{Clock, Platform};
use crate::sync::Mutex;

/// Decides whether a running node stops or repairs itself when its storage fails.
pub(in crate::node) struct StorageFailurePolicy {
    pub self_healing: bool,
    pub platform: Arc<dyn Platform>,
    pub clock: Clock,
    pub members: Arc<Members>,
    stop: Arc<StopSignal>,
    /// The most severe corruption that reads have reported, until a repair picks it up.
    pub pending_failure: Mutex<Option<Fatal>>,
    pub wake: Notify,
    pub is_repairing: AtomicBool,
    /// When the backend's worker last finished a periodic job. Used to detect a hung disk.
    pub worker_alive_at: Mutex<Option<Duration>>,
}

impl StorageFailurePolicy {
    pub(in crate::node) fn new(
        config: &NodeConfig,
        platform: &Arc<dyn Platform>,
        members: &Arc<Members>,
        stop: &Arc<StopSignal>,
    ) -> Arc<StorageFailurePolicy> {
        Arc::new(StorageFailurePolicy {
            self_healing: config.self_healing,
            platform: platform.clone(),
            clock: Clock::from_platform(platform),
            members: members.clone(),
            stop: stop.clone(),
            pending_failure: Mutex::default(),
            wake: Notify::default(),
            is_repairing: AtomicBool::new(false),
            worker_alive_at: Mutex::default(),
        })
    }

    /// Stops the node immediately: for a restart and repair if self-healing can fix `fatal`,
    /// otherwise permanently.
    pub(in crate::node) fn fail(&self, fatal: Fatal) {
        if let Some(StopReason::Corrupt(_)) = self.stop.reason() {
            return;
        }
        // After a flush has hit corruption, the backend returns only a generic error, so treat that
        // as corruption too.
        let follows_corruption = self.is_repairing() && matches!(fatal, Fatal::Backend(_));
        let may_repair = self.self_healing && self.members.list().len() > 1;
        if may_repair
            && (fatal.corruption().is_some() || follows_corruption)
            && journal::allow_repair(&*self.platform)
        {
            journal::record_repair(
                &*self.platform,
                Action::Restart,
                "restarts".to_owned(),
                fatal.without_advice(),
            );
            return self.stop.stop(StopReason::Corrupt(fatal.to_string()));
        }
        crate::log!(error, %fatal, "the member is stopping");
        self.stop.stop(StopReason::Fatal(fatal.to_string()));
    }

    /// Handles a failed read, which has left the in-memory state intact. Returns the error for the
    /// client.
    pub(in crate::node) fn report(&self, fatal: Fatal) -> Error {
        if !self.self_healing || fatal.corruption().is_none() {
            self.fail(fatal);
            return Error::Stopped;
        }
        let mut pending_failure = self.pending_failure.lock();
        if pending_failure.as_ref().and_then(Fatal::corruption) < fatal.corruption() {
            *pending_failure = Some(fatal);
        }
        self.is_repairing.store(true, Ordering::Relaxed);
        self.wake.notify();
        let text = "etcdserver: this member is repairing damaged data; try again or ask another";
        Error::Other(Code::Unavailable, text.to_owned())
    }

    /// Converts the result of a storage read. On failure, stops the node or schedules a repair.
    pub(in crate::node) fn or_stop<T>(&self, result: Result<T, Fatal>) -> Result<T, Error> {
        result.map_err(|fatal| self.report(fatal))
    }

    pub(in crate::node) fn worker_alive_at(&self) -> Option<Duration> {
        *self.worker_alive_at.lock()
    }

    pub(in crate::node) fn is_repairing(&self) -> bool {
        self.is_repairing.load(Ordering::Relaxed)
    }
}
