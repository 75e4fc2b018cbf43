//! The faults that delay one write until another copy has written the same key.

use std::time::Duration;

use anyhow::Result;
use coracle_checks::history::{History, WriteFilter};
use coracle_checks::record::{EventKind, Impairment, Target};
use tokio::time::{sleep, timeout};

use super::steps::{EXPECTED_WRITE_TIMEOUT, Skip, StepRunner, WRITE_TIMEOUT};
use crate::local_cluster::recorder::{InterceptedWrite, wait_until};

/// How many more writes without a fencing check `pause-holder` delays after the first pause. Before
/// each, the new lock holder runs for `SUCCESSOR_RUN_TIME`.
const MAX_EXTRA_PAUSES: usize = 2;
const SUCCESSOR_RUN_TIME: Duration = Duration::from_millis(500);

impl StepRunner<'_> {
    /// Delays an unguarded write to a key that several copies read and write without a lock.
    pub(super) async fn delay_shared_write(&self) {
        let Some(key) = self.recorder.with_history(History::shared_key) else { return };
        let next = self.recorder.intercept_write(WriteFilter::Unlocked(key));
        if let Ok(Ok(InterceptedWrite { write, reply, .. })) = timeout(WRITE_TIMEOUT, next).await {
            wait_until(WRITE_TIMEOUT, || self.recorder.with_history(|it| it.is_overtaken(&write)))
                .await;
            drop(reply);
        }
    }

    /// Pauses the lock holder several times. The first pause reveals which keys the next lock
    /// holder also writes, and further pauses target those keys.
    pub(super) async fn pause_holder(&self) -> Result<Option<Skip>> {
        let skipped = self.pause_holder_once(self.intercept_write().await).await?;
        for _ in (0..MAX_EXTRA_PAUSES).take_while(|_| skipped.is_none()) {
            sleep(SUCCESSOR_RUN_TIME).await;
            let Some(key) = self.recorder.with_history(History::next_race_key) else { break };
            let intercepted = timeout(
                EXPECTED_WRITE_TIMEOUT,
                self.recorder.intercept_write(WriteFilter::Unguarded(key)),
            );
            let Ok(Ok(intercepted)) = intercepted.await else { break };
            self.pause_holder_once(Some(intercepted)).await?;
        }
        Ok(skipped)
    }

    /// Pauses a lock holder just as it sends a write, and delivers that write after the next lock
    /// holder's write.
    async fn pause_holder_once(
        &self,
        intercepted: Option<InterceptedWrite>,
    ) -> Result<Option<Skip>> {
        let holder =
            &self.copies[intercepted.as_ref().map_or(self.lock_holder(), |it| it.write.copy)];
        holder.set_paused(true).await;
        let leases = self.short_leases(Some(holder.index)).await?;
        let skipped = leases.is_empty().then(|| self.without_leases());
        if skipped.is_none() {
            self.record_impairment([Target::Copy(holder.index)], Impairment::Paused);
            intercepted
                .iter()
                .for_each(|it| self.recorder.record(EventKind::Held { call: it.write.call }));
            self.expire_leases(leases).await?;
            let has_successor = |history: &History| history.has_other_holder(holder.index);
            match intercepted {
                Some(intercepted) => self.release_write(intercepted).await,
                None if self.copies.len() > 1 && self.recorder.with_history(History::has_locks) => {
                    wait_until(WRITE_TIMEOUT, || self.recorder.with_history(has_successor)).await;
                }
                None => {}
            }
            self.recorder.record(EventKind::Healed);
        }
        holder.set_paused(false).await;
        Ok(skipped)
    }

    async fn intercept_write(&self) -> Option<InterceptedWrite> {
        self.recorder.with_history(History::has_locks).then_some(())?;
        if let Ok(intercepted) =
            timeout(WRITE_TIMEOUT, self.recorder.intercept_write(WriteFilter::AfterRead)).await
        {
            return intercepted.ok();
        }
        self.recorder.with_history(History::has_writes_under_locks).then_some(())?;
        timeout(EXPECTED_WRITE_TIMEOUT, self.recorder.intercept_write(WriteFilter::Any))
            .await
            .ok()?
            .ok()
    }

    async fn release_write(
        &self,
        InterceptedWrite { write, member, method, request, reply }: InterceptedWrite,
    ) {
        if self.copies.len() > 1 {
            let is_overtaken =
                || self.recorder.with_history(|history| history.is_overwritten(&write));
            wait_until(EXPECTED_WRITE_TIMEOUT, is_overtaken).await;
        }
        let is_open = || self.recorder.with_history(|history| history.is_in_flight(write.call));
        self.recorder.record(EventKind::Released { call: write.call });
        if is_open() {
            drop(reply);
            wait_until(WRITE_TIMEOUT, || !is_open()).await;
        } else if let Ok(response) =
            self.cluster.members[member].call_encoded(&method, request).await
        {
            // The held call has timed out, so its write was executed directly on the member. This
            // is realistic: a client paused just before setting the deadline would still send the
            // write with its full timeout.
            self.recorder.record_response(write.call, &method, &response, false);
        }
    }
}
