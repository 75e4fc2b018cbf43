//! The settings with which a backend is opened.

use crate::limits::{LARGE_VALUE_BYTES, MAX_PENDING_BYTES};

/// The backend's limits.
#[derive(Clone, Copy, Debug)]
pub struct BackendOptions {
    /// The combined size of redb's page cache and the read cache, in bytes.
    pub cache_bytes: usize,
    /// The size of the write cache, which holds recently flushed key-values, in bytes.
    pub write_cache_bytes: usize,
    /// A stored key-value of at least this many bytes is written to the value file. With
    /// `usize::MAX`, a database stays one file in format 1.
    pub large_value_bytes: usize,
    /// The storage quota, which limits the disk space that a [`super::Backend::client_view`] may
    /// pin.
    pub quota_bytes: Option<u64>,
    /// Maximum bytes of writes that may be buffered in memory until a flush.
    pub pending_bytes: usize,
    /// Whether the disk itself detects corruption, so that startup need not verify every page.
    pub disk_detects_corruption: bool,
}

impl BackendOptions {
    pub const DEFAULT: BackendOptions = BackendOptions {
        cache_bytes: 64 << 20,
        write_cache_bytes: 8 << 20,
        large_value_bytes: LARGE_VALUE_BYTES,
        quota_bytes: None,
        pending_bytes: MAX_PENDING_BYTES,
        disk_detects_corruption: false,
    };
}

impl Default for BackendOptions {
    fn default() -> Self {
        BackendOptions::DEFAULT
    }
}
