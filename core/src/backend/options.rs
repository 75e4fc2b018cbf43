//! The settings with which a backend is opened.

use crate::limits::{LARGE_VALUE_BYTES, MAX_PENDING_BYTES};

/// The backend's limits.
#[derive(Clone, Copy, Debug)]
pub struct BackendOptions {
    /// redb's page cache and the cache of revisions that were read, together, in bytes.
    pub cache_bytes: usize,
    /// Flushed values of keys that stay in memory, in bytes.
    pub recent_bytes: usize,
    /// A stored key-value of this many bytes is written to the file of values. With `usize::MAX`,
    /// a database stays one file in format 1.
    pub large_value_bytes: usize,
    /// The quota, by which [`super::Backend::client_view`] limits the views of clients.
    pub quota_bytes: Option<u64>,
    /// Writes that may wait in memory for a flush, in bytes.
    pub pending_bytes: usize,
    /// Whether the disk itself notices damage, so that a start need not read every page.
    pub trusts_disk: bool,
}

impl BackendOptions {
    pub const DEFAULT: BackendOptions = BackendOptions {
        cache_bytes: 64 << 20,
        recent_bytes: 8 << 20,
        large_value_bytes: LARGE_VALUE_BYTES,
        quota_bytes: None,
        pending_bytes: MAX_PENDING_BYTES,
        trusts_disk: false,
    };
}

impl Default for BackendOptions {
    fn default() -> Self {
        BackendOptions::DEFAULT
    }
}
