//! Decides whether a storage failure stops the node or starts a repair.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::stop::{StopReason, StopSignal};
use crate::cluster::Members;
use crate::error::{Code, Error, Fatal};
use crate::journal::{self, Action};
use crate::node::config::NodeConfig;
use crate::notify::Notify;
use crate::platform::{Clock, Platform};
use crate::sync::Mutex;

/// Decides what a running node does about a failure of its storage.
pub(in crate::node) struct Healing {
    pub is_on: bool,
    pub platform: Arc<dyn Platform>,
    pub clock: Clock,
    pub members: Arc<Members>,
    stop: Arc<StopSignal>,
    /// The worst damage that reads have met, until a repair takes it.
    pub found: Mutex<Option<Fatal>>,
    pub wake: Notify,
    pub is_repairing: AtomicBool,
    /// When the backend's worker last finished a regular job.
    pub worker_seen: Mutex<Option<Duration>>,
}

impl Healing {
    pub(in crate::node) fn new(
        config: &NodeConfig,
        platform: &Arc<dyn Platform>,
        members: &Arc<Members>,
        stop: &Arc<StopSignal>,
    ) -> Arc<Healing> {
        Arc::new(Healing {
            is_on: config.self_healing,
            platform: platform.clone(),
            clock: Clock::of(platform),
            members: members.clone(),
            stop: stop.clone(),
            found: Mutex::default(),
            wake: Notify::default(),
            is_repairing: AtomicBool::new(false),
            worker_seen: Mutex::default(),
        })
    }

    /// Stops the node at once.
    pub(in crate::node) fn fail(&self, fatal: Fatal) {
        if let Some(StopReason::Damaged(_)) = self.stop.reason() {
            return;
        }
        // After a flush has met damage, the backend only reports that it has failed before.
        let follows_damage = self.is_repairing() && matches!(fatal, Fatal::Backend(_));
        let may_heal = self.is_on && self.members.list().len() > 1;
        if may_heal
            && (fatal.damage().is_some() || follows_damage)
            && journal::allow_repair(&*self.platform)
        {
            journal::record_repair(
                &*self.platform,
                Action::Restart,
                "restarts".to_owned(),
                fatal.without_advice(),
            );
            return self.stop.stop(StopReason::Damaged(fatal.to_string()));
        }
        crate::log!(error, %fatal, "the member is stopping");
        self.stop.stop(StopReason::Fatal(fatal.to_string()));
    }

    /// Takes the failure of a read, which has left the state in memory intact. Returns the error
    /// for the client.
    pub(in crate::node) fn report(&self, fatal: Fatal) -> Error {
        if !self.is_on || fatal.damage().is_none() {
            self.fail(fatal);
            return Error::Stopped;
        }
        let mut found = self.found.lock();
        if found.as_ref().and_then(Fatal::damage) < fatal.damage() {
            *found = Some(fatal);
        }
        self.is_repairing.store(true, Ordering::Relaxed);
        self.wake.notify();
        let text = "etcdserver: this member is repairing damaged data; try again or ask another";
        Error::Other(Code::Unavailable, text.to_owned())
    }

    /// After a failed read of the storage, stops the node or has it repair the damage.
    pub(in crate::node) fn or_stop<T>(&self, result: Result<T, Fatal>) -> Result<T, Error> {
        result.map_err(|fatal| self.report(fatal))
    }

    pub(in crate::node) fn worker_seen(&self) -> Option<Duration> {
        *self.worker_seen.lock()
    }

    pub(in crate::node) fn is_repairing(&self) -> bool {
        self.is_repairing.load(Ordering::Relaxed)
    }
}
