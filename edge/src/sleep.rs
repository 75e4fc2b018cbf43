//! Decides when the only member of a store stops its timers, so that the platform can end its
//! object.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::member::{Context, EdgeNode, TAG};
use crate::notes;

/// The member sleeps after this time without a request.
const IDLE: Duration = Duration::from_secs(5);
/// It stays awake for a lease that ends sooner than this.
const NEAR: Duration = Duration::from_secs(10);
/// A start reads a smaller store whole, which costs less than the rows for a quick start.
const QUICK_START_BYTES: u64 = 1024 * 1024;

#[derive(Default)]
pub(crate) struct Sleep {
    /// The time of the last request.
    asked: Duration,
    /// The applied entry for which a quick start was begun, and whether that is done.
    prepared: Option<(u64, Arc<AtomicBool>)>,
}

impl Sleep {
    pub(crate) fn note_request(&mut self, now: Duration) {
        self.asked = now;
    }

    /// Whether a member without open requests sleeps now. If only the preparation is missing, it
    /// begins that.
    pub(crate) fn is_due(&mut self, context: &Context, node: &Arc<EdgeNode>) -> bool {
        let now = context.now();
        let is_lease_near = node.lessor().next_expiry().is_some_and(|at| at < now + NEAR);
        if now < self.asked + IDLE || is_lease_near || !node.hibernation().is_settled() {
            return false;
        }
        let info = node.info();
        if info.db_size < QUICK_START_BYTES {
            return true;
        }
        match &self.prepared {
            Some((applied, is_done)) if *applied == info.applied => {
                let is_done = is_done.load(Ordering::Relaxed);
                if is_done {
                    notes::store_index(context.disk.rows(), node);
                }
                is_done
            }
            _ => {
                let (node, is_done) = (node.clone(), Arc::<AtomicBool>::default());
                self.prepared = Some((info.applied, is_done.clone()));
                context.executor.spawn(TAG, async move {
                    is_done.store(
                        node.hibernation().prepare_quick_start().await.is_ok(),
                        Ordering::Relaxed,
                    );
                });
                false
            }
        }
    }
}
