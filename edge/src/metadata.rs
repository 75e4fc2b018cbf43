//! Metadata stored alongside a member's files, which hides evictions from clients.
//!
//! | entry | content |
//! |---|---|
//! | `summary` | responses to anonymous callers, for which the member need not start |
//! | `lease-ID` | the deadline of a lease in Unix milliseconds; only with one member |
//! | `renewed-ID` | the time of a lease's last renewal, and a log index; only with three members |
//! | `tokens-N` | the tokens of users |
//! | `index-N` | a checkpoint of the index, written before the member hibernates |
//! | `prepared` | the last applied entry when a quick start was prepared |
//! | `memory` | about how much memory the member needs when it starts |
//! | `restored-memory` | the same for a restored state, until the member adopts that state |
//! | `cluster-token` | the token from which a named store's IDs are derived |
//! | `compaction` | the schedule of automatic compaction |
//! | `quota` | the store's quota in the absence of a setting |
//! | `usage` | whether the store has had data |
//!
//! A member can open its files without any metadata.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_core::auth::SavedToken;
use coracle_core::lease::RenewalRecord;
use coracle_core::platform::Disk;
use coracle_gateway::responses::version_body;
use prost::Message;

use crate::context::Context;
use crate::disk::RowStore;
use crate::node::EdgeNode;
use crate::platform::{INDEX_PREFIX, index_part_key};
use crate::quota;
use crate::settings::TOKEN_TTL;
use crate::summary::StatusSummary;
use crate::usage::Usage;

const LEASE_PREFIX: &str = "lease-";
const RENEWED_PREFIX: &str = "renewed-";
const TOKENS_PREFIX: &str = "tokens-";
const PREPARED_KEY: &str = "prepared";
const MEMORY_KEY: &str = "memory";
const RESTORED_MEMORY_KEY: &str = "restored-memory";
/// The stored memory estimate is rewritten when it is off by this many bytes.
const MEMORY_TOLERANCE_BYTES: usize = 2 * 1024 * 1024;
/// The maximum size of one `tokens-N` entry, in bytes.
const TOKENS_ENTRY_BYTES_MAX: usize = 512 * 1024;
/// Using a token extends its TTL. The extensions are stored at this interval, and before the member
/// hibernates.
const TOKEN_USE_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
struct Tokens {
    #[prost(message, repeated, tag = "1")]
    tokens: Vec<SavedToken>,
}

fn stored_memory_estimate(rows: &dyn RowStore) -> Option<usize> {
    Some(u32::from_le_bytes(rows.read_metadata(MEMORY_KEY)?.try_into().ok()?) as usize)
}

/// Estimates how many bytes of memory the member's data needs once it has started.
pub(crate) fn estimate_memory(context: &Context) -> usize {
    stored_memory_estimate(context.disk.rows()).unwrap_or_else(|| {
        let length = |name: &String| context.disk.open(name, false).ok()?.len().ok();
        let bytes: u64 = context.disk.list().unwrap_or_default().iter().filter_map(length).sum();
        // Without a stored estimate, double the file size: short keys need more memory than disk
        // space.
        (2 * bytes).try_into().unwrap_or(usize::MAX)
    })
}

pub(crate) fn store_restored_memory(rows: &dyn RowStore, bytes: usize) {
    rows.write_metadata(RESTORED_MEMORY_KEY, &(bytes as u32).to_le_bytes());
}

/// Removes the metadata of the state that a restore has replaced.
pub(crate) fn reset_after_restore(rows: &dyn RowStore) {
    let memory = rows.read_metadata(RESTORED_MEMORY_KEY);
    let quota = rows.read_metadata(quota::METADATA_KEY);
    rows.remove_metadata("");
    if let Some(memory) = memory {
        rows.write_metadata(MEMORY_KEY, &memory);
    }
    if let Some(quota) = quota {
        rows.write_metadata(quota::METADATA_KEY, &quota);
    }
    Usage::Used.write(rows);
}

/// The stored deadlines of leases, in the member's time.
pub(crate) fn lease_deadlines(context: &Context) -> BTreeMap<i64, Duration> {
    let rows = context.disk.rows();
    let read = |name: String| {
        let id = u64::from_str_radix(name.strip_prefix(LEASE_PREFIX)?, 16).ok()? as i64;
        let millis = u64::from_le_bytes(rows.read_metadata(&name)?.try_into().ok()?);
        Some((id, Duration::from_millis(millis.saturating_sub(context.start_millis))))
    };
    rows.metadata_names(LEASE_PREFIX).into_iter().filter_map(read).collect()
}

/// The stored times of the leases' last renewals.
pub(crate) fn lease_renewals(rows: &dyn RowStore) -> BTreeMap<i64, RenewalRecord> {
    let read = |name: String| {
        let id = u64::from_str_radix(name.strip_prefix(RENEWED_PREFIX)?, 16).ok()? as i64;
        let entry = rows.read_metadata(&name)?;
        let ([millis, mark], []) = entry.as_chunks() else { return None };
        Some((
            id,
            RenewalRecord {
                renewed_millis: u64::from_le_bytes(*millis),
                mark_index: u64::from_le_bytes(*mark),
            },
        ))
    };
    rows.metadata_names(RENEWED_PREFIX).into_iter().filter_map(read).collect()
}

fn store_leases(context: &Context, node: &EdgeNode) {
    let (rows, now) = (context.disk.rows(), context.now());
    for (id, deadline) in node.lessor().take_unpersisted(now) {
        let name = format!("{LEASE_PREFIX}{id:016x}");
        match deadline.map(|deadline| context.unix_millis(deadline)) {
            Some(millis) => rows.write_metadata(&name, &millis.to_le_bytes()),
            None => rows.remove_metadata(&name),
        }
    }
    for (id, renewed) in node.lessor().take_renewals(context.unix_millis(now)) {
        let name = format!("{RENEWED_PREFIX}{id:016x}");
        match renewed
            .map(|renewed| [renewed.renewed_millis, renewed.mark_index].map(u64::to_le_bytes))
        {
            Some(entry) => rows.write_metadata(&name, entry.as_flattened()),
            None => rows.remove_metadata(&name),
        }
    }
}

/// Replaces the node's tokens by the stored ones, if there are any.
pub(crate) fn restore_tokens(context: &Context, node: &EdgeNode) {
    let parts = (0..)
        .map_while(|part| context.disk.rows().read_metadata(&format!("{TOKENS_PREFIX}{part}")));
    let parts: Vec<Vec<u8>> = parts.collect();
    if !parts.is_empty()
        && let Ok(Tokens { tokens }) = Tokens::decode(&parts.concat()[..])
    {
        node.authenticator().tokens().restore(Duration::from_millis(context.start_millis), tokens);
    }
}

/// Stores a checkpoint of the index, unless the stored one is current.
pub(crate) fn store_index(rows: &dyn RowStore, node: &EdgeNode) {
    let mut parts = 0;
    // A failure stops the node, and the step is not committed.
    let _ = node.hibernation().index_checkpoint(&mut |part| {
        if parts == 0 {
            rows.remove_metadata(INDEX_PREFIX);
        }
        rows.write_metadata(&index_part_key(parts), &part);
        parts += 1;
    });
}

/// The last applied entry when a quick start was prepared.
pub(crate) fn prepared_entry(rows: &dyn RowStore) -> Option<u64> {
    Some(u64::from_le_bytes(rows.read_metadata(PREPARED_KEY)?.try_into().ok()?))
}

pub(crate) fn store_prepared_entry(rows: &dyn RowStore, applied: u64) {
    if prepared_entry(rows) != Some(applied) {
        rows.write_metadata(PREPARED_KEY, &applied.to_le_bytes());
    }
}

/// Keeps the stored metadata up to date.
pub(crate) struct MetadataWriter {
    summary: Option<StatusSummary>,
    /// The token store's change counters when the tokens were last stored, and the time of that
    /// write.
    last_token_write: ((u64, u64), Duration),
    /// The stored memory estimate, once it has been read.
    memory_estimate: Option<usize>,
    /// The stored usage, once it has been read.
    usage: Option<Usage>,
}

impl MetadataWriter {
    pub(crate) fn new(summary: Option<StatusSummary>) -> MetadataWriter {
        MetadataWriter {
            summary,
            last_token_write: Default::default(),
            memory_estimate: None,
            usage: None,
        }
    }

    /// Stores the metadata that a step has changed. `is_last` means that this is the last step
    /// before hibernation.
    pub(crate) fn store(&mut self, context: &Context, node: &EdgeNode, is_last: bool) {
        let (rows, now) = (context.disk.rows(), context.now());
        store_leases(context, node);
        self.store_memory_estimate(context);
        self.store_usage(rows, node);
        let (versions, (stored, at)) =
            (node.authenticator().tokens().change_counters(), self.last_token_write);
        let is_due = is_last || now >= at + TOKEN_USE_INTERVAL;
        if versions.0 != stored.0 || (versions != stored && is_due) {
            let epoch = Duration::from_millis(context.start_millis);
            let tokens =
                Tokens { tokens: node.authenticator().tokens().save(epoch, now + TOKEN_TTL) };
            let bytes = tokens.encode_to_vec();
            // Write the first metadata entry even if there are no tokens, so that it overrides any
            // tokens replayed from the log.
            for part in 0..=bytes.len() / TOKENS_ENTRY_BYTES_MAX {
                let rest = &bytes[part * TOKENS_ENTRY_BYTES_MAX..];
                rows.write_metadata(
                    &format!("{TOKENS_PREFIX}{part}"),
                    &rest[..rest.len().min(TOKENS_ENTRY_BYTES_MAX)],
                );
            }
            rows.remove_metadata(&format!(
                "{TOKENS_PREFIX}{}",
                bytes.len() / TOKENS_ENTRY_BYTES_MAX + 1
            ));
            self.last_token_write = (versions, now);
        }
        if context.settings.members == 1 {
            self.store_summary(context, node);
        }
    }

    fn store_usage(&mut self, rows: &dyn RowStore, node: &EdgeNode) {
        self.usage = self.usage.or_else(|| Usage::read(rows));
        if self.usage != Some(Usage::Used)
            && let Some(usage) = Usage::of(node)
            && self.usage.replace(usage) != Some(usage)
        {
            usage.write(rows);
        }
    }

    fn store_memory_estimate(&mut self, context: &Context) {
        let (rows, bytes) = (context.disk.rows(), context.memory.data_bytes());
        self.memory_estimate = self.memory_estimate.or_else(|| stored_memory_estimate(rows));
        // Skip the update if there were only reads: they just fill caches, which the next start
        // does not need.
        if self.memory_estimate.is_some() && context.disk.is_deferring() {
            return;
        }
        // Usage drops after every flush, so rewrite the estimate only for a large decrease.
        let is_near = |stored| {
            bytes < stored + MEMORY_TOLERANCE_BYTES && stored < 2 * bytes + MEMORY_TOLERANCE_BYTES
        };
        if !self.memory_estimate.is_some_and(is_near) {
            rows.write_metadata(MEMORY_KEY, &(bytes as u32).to_le_bytes());
            self.memory_estimate = Some(bytes);
        }
    }

    fn store_summary(&mut self, context: &Context, node: &EdgeNode) {
        let summary = StatusSummary {
            auth_enabled: node.authenticator().auth_enabled(),
            is_healthy: !node.reporter().has_alarms() && !context.memory.is_full(node),
            version: Some(version_body(node)),
        };
        if self.summary.as_ref() != Some(&summary) {
            summary.write(context.disk.rows());
            self.summary = Some(summary);
        }
    }
}
