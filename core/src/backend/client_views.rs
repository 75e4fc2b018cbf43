//! Ends the views of clients that would otherwise fill the disk.
//!
//! While a view exists, the space of everything that is removed after it cannot be used again. A
//! client that stops reading a backup or a long range could make the files grow without limit.

use std::sync::{Arc, Weak};

use super::database::Database;
use super::snapshot::Source;
use super::{Backend, BackendView};

/// The views of clients, each with the bytes that the disk had been given before it began.
pub(super) type ClientViews = Vec<(Weak<Source>, u64)>;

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

    /// Revokes the views that hold too much space, after a commit or a new file has replaced
    /// `before` by `now`.
    pub(super) fn limit_client_views(&self, before: &Database, now: &Database) {
        let Some(quota) = self.options.quota_bytes else { return };
        let grows_too_far = now.disk_bytes() > before.disk_bytes().max(quota + quota / 4);
        let written = self.disk.written_bytes();
        let views = self.client_views.lock().clone();
        // The number of the last replaced database that a view has, and the size of all of them.
        let (mut replaced, mut held) = (now.number(), 0);
        for (source, written_before) in views.into_iter().rev() {
            let Some(source) = source.upgrade() else { continue };
            let holds_too_much = |viewed: &Database| {
                if viewed.number() == now.number() {
                    return grows_too_far && written.saturating_sub(written_before) > quota / 4;
                }
                // A removed file takes its space until it is closed. The newest one may stay open
                // whatever its size.
                if std::mem::replace(&mut replaced, viewed.number()) != viewed.number() {
                    held += viewed.disk_bytes();
                }
                held > quota && viewed.number() < before.number() && before.number() < now.number()
            };
            if source.revoke_if(holds_too_much) {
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
