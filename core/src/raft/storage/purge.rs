//! Removes old entries from the log after each Raft snapshot.
//!
//! A member that receives a snapshot also needs the entries written during the transfer. If they
//! were purged, it would need another snapshot, and under steady writes it would never catch up. So
//! the leader retains them while that member responds and the log is within its limit. The native
//! server also retains entries for members that are down or lagging
//! ([`catch_up`](super::catch_up)).

use std::sync::Arc;

use openraft::AsyncRuntime;
use openraft::async_runtime::WatchReceiver;

use super::catch_up::{CatchUpRetention, LogSpace};
use crate::humanize::humanize_bytes;
use crate::raft::context::Context;
use crate::raft::handles::{Handles, Openraft};
use crate::raft::status::StatusReader;
use crate::raft::types::Metrics;

/// The minimum number of entries per purge, unless `snapshot_count` is lower.
const MIN_PURGE_ENTRIES: u64 = 256;
/// The log kept after a snapshot transfer may be this many times the snapshot's size. Another
/// snapshot would not help a member that has just received one.
const MAX_LOG_TO_SNAPSHOT_RATIO: u64 = 2;

/// What the last round of [`LogPurger::purge_log`] has decided.
#[derive(Clone, Copy, Default)]
pub(in crate::raft) struct PurgePlan {
    /// The size of the entries that are retained only for other members.
    pub kept_bytes: u64,
    /// If the log exceeds its size limit, the index before which entries must be purged;
    /// otherwise 0. openraft postpones a purge while it is sending those entries to a slow member.
    pub overdue_before: u64,
}

/// Triggers Raft snapshots, and purges the entries that no member or backup needs.
pub(in crate::raft) struct LogPurger<R: AsyncRuntime> {
    raft: Openraft<R>,
    context: Arc<Context<R>>,
    metrics: Metrics<R>,
    status: Arc<StatusReader<R>>,
    retention: Arc<CatchUpRetention<R>>,
}

impl<R: AsyncRuntime> LogPurger<R> {
    pub(in crate::raft) fn new(handles: &Handles<R>, retention: &Arc<CatchUpRetention<R>>) -> Self {
        LogPurger {
            raft: handles.raft.clone(),
            context: handles.context.clone(),
            metrics: handles.metrics.clone(),
            status: handles.status.clone(),
            retention: retention.clone(),
        }
    }

    /// Purges after each snapshot, until Raft stops. `backlog` returns the first entry that a
    /// backup needs, and how many bytes may be kept for it. Without a `room`, no entries are kept
    /// for lagging members.
    pub(in crate::raft) async fn purge_log(
        &self,
        backlog: &(dyn Fn() -> Option<(u64, u64)> + Sync),
        room: &(dyn Fn() -> Option<LogSpace> + Sync),
    ) {
        let mut snapshots = self.raft.watch_snapshot_progress();
        let (log, options) = (&self.context.log, &self.context.options);
        let batch = options.snapshot_count.clamp(1, MIN_PURGE_ENTRIES);
        while snapshots.changed().await.is_ok() {
            loop {
                let after_snapshot = snapshots.get().map_or(0, |id| id.index + 1);
                let by_count = after_snapshot.saturating_sub(options.snapshot_catchup_entries);
                let by_bytes = log.first_index_within(after_snapshot, options.snapshot_log_bytes);
                let wanted = by_count.max(by_bytes.unwrap_or(0));
                // A partial backup backlog is useless, so it is kept whole or not at all.
                let fits = |&(from, bytes): &(u64, u64)| {
                    (log.first_index()..wanted).contains(&from)
                        && (log.size().is_ok_and(|(_, all)| all <= bytes)
                            || log
                                .first_index_within(wanted, bytes)
                                .is_none_or(|first| first <= from))
                };
                let wanted = backlog().filter(fits).map_or(wanted, |(from, _)| from);
                let room = room();
                let needed = self.first_index_to_keep(wanted, room.as_ref());
                let first =
                    if room.is_some() { self.plan_purge_step(needed, wanted) } else { needed };
                let least = if by_bytes.is_some() || first < needed { 1 } else { batch };
                if first >= log.first_index() + least {
                    // Fails only if Raft has stopped, which is reported elsewhere.
                    let _ = self.raft.trigger().purge_log(first - 1).await;
                }
                if first == wanted {
                    break;
                }
                let timeouts = &self.context.timeouts;
                R::sleep(if first < needed { timeouts.heartbeat } else { timeouts.election }).await;
            }
        }
    }

    /// Plans the next step of purging up to `needed`, and returns the first index to keep. A long
    /// log is purged in steps, because appends block while its segments are deleted.
    fn plan_purge_step(&self, needed: u64, wanted: u64) -> u64 {
        let (log, options) = (&self.context.log, &self.context.options);
        let unneeded = log.bytes_before(needed);
        let left = unneeded.saturating_sub(options.snapshot_log_bytes);
        let first = log.first_index_within(needed, left).filter(|_| left > 0).unwrap_or(needed);
        let is_overdue = log.size().is_ok_and(|(_, bytes)| bytes > options.catchup_log_bytes);
        self.context.state().purge_plan = PurgePlan {
            kept_bytes: log.bytes_before(wanted).saturating_sub(log.bytes_before(first)),
            overdue_before: if is_overdue { first } else { 0 },
        };
        first
    }

    /// Triggers a snapshot if the log has grown by `snapshot_log_bytes` since `written`, which is
    /// then updated. openraft only counts entries.
    pub(in crate::raft) async fn snapshot_if_log_grew(&self, written: &mut u64) {
        let now = self.context.log.metrics().written_bytes;
        if now - *written >= self.context.options.snapshot_log_bytes {
            *written = now;
            // Fails only if Raft has stopped, which is reported elsewhere.
            let _ = self.raft.trigger().snapshot().await;
        }
    }

    /// Removes all applied entries from the log. A member that lacks one then needs a snapshot.
    pub(in crate::raft) async fn purge_applied(&self) {
        let Some(applied) = self.metrics.borrow_watched().last_applied else { return };
        // These fail only if Raft has stopped, which is reported elsewhere.
        let _ = self.raft.trigger().snapshot().await;
        let wait = || self.raft.wait(Some(self.context.timeouts.election));
        let _ = wait().metrics(|metrics| metrics.snapshot >= Some(applied), "a snapshot").await;
        let _ = self.raft.trigger().purge_log(applied.index).await;
        let _ = wait().metrics(|metrics| metrics.purged >= Some(applied), "a purge").await;
    }

    /// The first entry that other members need; at most `wanted`.
    fn first_index_to_keep(&self, wanted: u64, room: Option<&LogSpace>) -> u64 {
        let (status, now) = (self.status.status(), self.context.now());
        let lagging = room.and_then(|room| self.retention.first_index_for_catch_up(room));
        let mut first = lagging.map_or(wanted, |first| first.min(wanted));
        let contacts = self.context.state().followers.contacts.clone();
        for (id, contact) in &contacts {
            let (Some(snapshot), Some(&matched)) = (contact.snapshot_index, status.matched.get(id))
            else {
                continue;
            };
            let needed = snapshot.max(matched) + 1;
            let has_caught_up = matched >= snapshot && needed >= wanted;
            let is_gone = contact.overdue_for(now) > self.context.timeouts.snapshot_idle_timeout;
            if has_caught_up || is_gone || (needed < wanted && self.is_log_full(*id, needed, room))
            {
                self.context.peer(*id).with_contact(|contact| contact.snapshot_index = None);
            } else {
                first = first.min(needed);
            }
        }
        first
    }

    /// Whether the entries from `needed` on exceed the retention limit for `member`, which is
    /// catching up from a snapshot. Logs a warning if so.
    fn is_log_full(&self, member: u64, needed: u64, room: Option<&LogSpace>) -> bool {
        let bytes = self.context.log.size().map_or(u64::MAX, |(_, bytes)| bytes);
        let fits = |room: &LogSpace| {
            self.retention
                .first_index_within_limits(room.snapshot * MAX_LOG_TO_SNAPSHOT_RATIO, room)
                <= needed
        };
        let is_full = (bytes > self.context.options.catchup_log_bytes && !room.is_some_and(fits))
            || room.is_some_and(|room| room.is_database_bloating);
        if is_full {
            crate::log!(
                warn,
                remote_peer_id = format!("{member:x}"),
                limit = humanize_bytes(bytes),
                "the log kept for a member has reached its limit, so the member will need another \
                 snapshot; it receives data more slowly than clients write"
            );
        }
        is_full
    }
}
