//! Revokes client views that would otherwise fill the disk.
//!
//! While a view exists, the space of data that is removed after its creation cannot be reused. A
//! client that stops reading a backup or a long range could make the files grow without limit.

use std::sync::{Arc, Weak};

use super::database::Database;
use super::snapshot::PinnedCommit;
use super::{Backend, BackendView};

/// The open client views, each with the total bytes written to disk at the time of its creation.
pub(super) type ClientViews = Vec<(Weak<PinnedCommit>, u64)>;

impl Backend {
    /// A view of the last flush, which the backend [revokes](BackendView::is_revoked) if it makes
    /// the files grow beyond the quota.
    pub fn client_view(&self) -> BackendView {
        let view = BackendView::new(self.state().database.clone());
        let mut views = self.client_views.lock();
        views.retain(|(source, _)| source.strong_count() > 0);
        views.push((Arc::downgrade(&view.source), self.disk.written_bytes()));
        view
    }

    /// Revokes the views that pin too much space, after a commit or a new file has replaced
    /// `before` with `now`.
    pub(super) fn limit_client_views(&self, before: &Database, now: &Database) {
        let Some(quota) = self.options.quota_bytes else { return };
        let grows_too_far = now.disk_bytes() > before.disk_bytes().max(quota + quota / 4);
        let written = self.disk.written_bytes();
        let views = self.client_views.lock().clone();
        // Track the last replaced database that a view pins, and the total size of all pinned ones.
        let (mut replaced, mut pinned) = (now.number(), 0);
        for (source, written_before) in views.into_iter().rev() {
            let Some(source) = source.upgrade() else { continue };
            let pins_too_much = |viewed: &Database| {
                if viewed.number() == now.number() {
                    return grows_too_far && written.saturating_sub(written_before) > quota / 4;
                }
                // A deleted file occupies space until it is closed. The newest replaced file may
                // stay open regardless of its size.
                if std::mem::replace(&mut replaced, viewed.number()) != viewed.number() {
                    pinned += viewed.disk_bytes();
                }
                pinned > quota
                    && viewed.number() < before.number()
                    && before.number() < now.number()
            };
            if source.revoke_if(pins_too_much) {
                crate::log!(
                    warn,
                    disk_bytes = now.disk_bytes(),
                    quota,
                    "ended a backup or a range that a client reads too slowly, because it keeps \
                     the database from reusing space"
                );
            }
        }
    }
}
