//! What a member stores beside its files, so that the end of its object changes nothing for
//! clients.
//!
//! | note | content |
//! |---|---|
//! | `summary` | answers to anonymous callers, for which the member need not start |
//! | `lease-ID` | the deadline of a lease in Unix milliseconds; only with one member |
//! | `renewed-ID` | the time of a lease's last renewal, and a log index; only with three members |
//! | `tokens-N` | the tokens of users |
//! | `index-N` | a checkpoint of the index, written before the member sleeps |
//! | `prepared` | the last applied entry when a quick start was prepared |
//! | `memory` | about how much memory the member needs when it starts |
//! | `restored-memory` | the same for a restored state, until the member adopts that |
//! | `cluster-token` | the token from which a store with a name has got its IDs |
//! | `compaction` | the schedule of automatic compaction |
//!
//! A member opens its files without any note, and earlier releases ignore them.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_core::auth::SavedToken;
use coracle_core::lease::Renewed;
use coracle_core::platform::Disk;
use coracle_gateway::pages::version_of;
use prost::Message;

use crate::disk::Rows;
use crate::member::{Context, EdgeNode, TOKEN_TTL};

const SUMMARY: &str = "summary";
const LEASE: &str = "lease-";
const RENEWED: &str = "renewed-";
const TOKENS: &str = "tokens-";
const INDEX: &str = "index-";
const PREPARED: &str = "prepared";
const MEMORY: &str = "memory";
const RESTORED_MEMORY: &str = "restored-memory";
/// The note of the memory is written again when it is wrong by so many bytes.
const MEMORY_STEP: usize = 2 * 1024 * 1024;
/// The size of one note with tokens, in bytes.
const TOKENS_BYTES: usize = 512 * 1024;
/// The use of a token extends its life. That is stored so often, and before the member sleeps.
const TOKEN_USE_INTERVAL: Duration = Duration::from_secs(30);

/// The member's state after its last step.
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
pub(crate) struct Summary {
    pub(crate) auth_enabled: bool,
    pub(crate) is_healthy: bool,
    /// The page `/version`; `None` if the store does not exist yet.
    pub(crate) version: Option<String>,
}

impl Summary {
    pub(crate) const BLANK: Summary =
        Summary { auth_enabled: false, is_healthy: true, version: None };

    pub(crate) fn read(rows: &dyn Rows) -> Option<Summary> {
        serde_json::from_slice(&rows.read_note(SUMMARY)?).ok()
    }
}

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
struct Tokens {
    #[prost(message, repeated, tag = "1")]
    tokens: Vec<SavedToken>,
}

pub(crate) fn index_part(part: usize) -> String {
    format!("{INDEX}{part}")
}

fn stored_memory(rows: &dyn Rows) -> Option<usize> {
    Some(u32::from_le_bytes(rows.read_note(MEMORY)?.try_into().ok()?) as usize)
}

/// About how many bytes the member's data needs after its start.
pub(crate) fn memory(context: &Context) -> usize {
    stored_memory(context.disk.rows()).unwrap_or_else(|| {
        let length = |name: &String| context.disk.open(name, false).ok()?.len().ok();
        let bytes: u64 = context.disk.list().unwrap_or_default().iter().filter_map(length).sum();
        // Short keys need more memory than their files have.
        (2 * bytes).try_into().unwrap_or(usize::MAX)
    })
}

pub(crate) fn store_restored_memory(rows: &dyn Rows, bytes: usize) {
    rows.write_note(RESTORED_MEMORY, &(bytes as u32).to_le_bytes());
}

/// Removes the notes about the state that a restoration has replaced.
pub(crate) fn reset_after_restoration(rows: &dyn Rows) {
    let memory = rows.read_note(RESTORED_MEMORY);
    rows.remove_notes("");
    if let Some(memory) = memory {
        rows.write_note(MEMORY, &memory);
    }
}

/// The stored deadlines of leases, in the member's time.
pub(crate) fn deadlines(context: &Context) -> BTreeMap<i64, Duration> {
    let rows = context.disk.rows();
    let read = |name: String| {
        let id = u64::from_str_radix(name.strip_prefix(LEASE)?, 16).ok()? as i64;
        let millis = u64::from_le_bytes(rows.read_note(&name)?.try_into().ok()?);
        Some((id, Duration::from_millis(millis.saturating_sub(context.began_millis))))
    };
    rows.note_names(LEASE).into_iter().filter_map(read).collect()
}

/// The stored times of the leases' last renewals.
pub(crate) fn renewals(rows: &dyn Rows) -> BTreeMap<i64, Renewed> {
    let read = |name: String| {
        let id = u64::from_str_radix(name.strip_prefix(RENEWED)?, 16).ok()? as i64;
        let note = rows.read_note(&name)?;
        let ([millis, mark], []) = note.as_chunks() else { return None };
        Some((id, Renewed { millis: u64::from_le_bytes(*millis), mark: u64::from_le_bytes(*mark) }))
    };
    rows.note_names(RENEWED).into_iter().filter_map(read).collect()
}

fn store_leases(context: &Context, node: &EdgeNode) {
    let (rows, now) = (context.disk.rows(), context.now());
    for (id, deadline) in node.lessor().take_unstored(now) {
        let name = format!("{LEASE}{id:016x}");
        match deadline.map(|deadline| context.unix_millis(deadline)) {
            Some(millis) => rows.write_note(&name, &millis.to_le_bytes()),
            None => rows.remove_notes(&name),
        }
    }
    for (id, renewed) in node.lessor().take_renewals(context.unix_millis(now)) {
        let name = format!("{RENEWED}{id:016x}");
        match renewed.map(|renewed| [renewed.millis, renewed.mark].map(u64::to_le_bytes)) {
            Some(note) => rows.write_note(&name, note.as_flattened()),
            None => rows.remove_notes(&name),
        }
    }
}

/// Replaces the node's tokens by the stored ones, if there are any.
pub(crate) fn restore_tokens(context: &Context, node: &EdgeNode) {
    let parts = (0..).map_while(|part| context.disk.rows().read_note(&format!("{TOKENS}{part}")));
    let parts: Vec<Vec<u8>> = parts.collect();
    if !parts.is_empty()
        && let Ok(Tokens { tokens }) = Tokens::decode(&parts.concat()[..])
    {
        node.authenticator().tokens().restore(Duration::from_millis(context.began_millis), tokens);
    }
}

/// Stores a checkpoint of the index, unless the stored one is current.
pub(crate) fn store_index(rows: &dyn Rows, node: &EdgeNode) {
    let mut parts = 0;
    // A failure stops the node, and the step is not committed.
    let _ = node.hibernation().index_checkpoint(&mut |part| {
        if parts == 0 {
            rows.remove_notes(INDEX);
        }
        rows.write_note(&index_part(parts), &part);
        parts += 1;
    });
}

/// The last applied entry when a quick start was prepared.
pub(crate) fn prepared_entry(rows: &dyn Rows) -> Option<u64> {
    Some(u64::from_le_bytes(rows.read_note(PREPARED)?.try_into().ok()?))
}

pub(crate) fn store_prepared_entry(rows: &dyn Rows, applied: u64) {
    if prepared_entry(rows) != Some(applied) {
        rows.write_note(PREPARED, &applied.to_le_bytes());
    }
}

/// Keeps the notes current.
pub(crate) struct Notes {
    summary: Option<Summary>,
    /// The versions of the tokens when they were stored, and that time.
    tokens: ((u64, u64), Duration),
    /// The note of the memory, once it was read.
    memory: Option<usize>,
}

impl Notes {
    pub(crate) fn new(summary: Option<Summary>) -> Notes {
        Notes { summary, tokens: Default::default(), memory: None }
    }

    /// Stores what a step has changed. With `is_last`, no further step is planned.
    pub(crate) fn store(&mut self, context: &Context, node: &EdgeNode, is_last: bool) {
        let (rows, now) = (context.disk.rows(), context.now());
        store_leases(context, node);
        self.store_memory(context);
        let (versions, (stored, at)) = (node.authenticator().tokens().versions(), self.tokens);
        let is_due = is_last || now >= at + TOKEN_USE_INTERVAL;
        if versions.0 != stored.0 || (versions != stored && is_due) {
            let epoch = Duration::from_millis(context.began_millis);
            let tokens =
                Tokens { tokens: node.authenticator().tokens().save(epoch, now + TOKEN_TTL) };
            let bytes = tokens.encode_to_vec();
            // The first note stays when there are no tokens, because the log may still have some.
            for part in 0..=bytes.len() / TOKENS_BYTES {
                let rest = &bytes[part * TOKENS_BYTES..];
                rows.write_note(&format!("{TOKENS}{part}"), &rest[..rest.len().min(TOKENS_BYTES)]);
            }
            rows.remove_notes(&format!("{TOKENS}{}", bytes.len() / TOKENS_BYTES + 1));
            self.tokens = (versions, now);
        }
        if context.settings.members == 1 {
            self.store_summary(context, node);
        }
    }

    fn store_memory(&mut self, context: &Context) {
        let (rows, bytes) = (context.disk.rows(), context.memory.for_data());
        self.memory = self.memory.or_else(|| stored_memory(rows));
        // Reads only fill caches, which the next start does not need.
        if self.memory.is_some() && context.disk.is_deferring() {
            return;
        }
        // Each flush frees some memory, so only a large decrease counts.
        let is_near = |stored| bytes < stored + MEMORY_STEP && stored < 2 * bytes + MEMORY_STEP;
        if !self.memory.is_some_and(is_near) {
            rows.write_note(MEMORY, &(bytes as u32).to_le_bytes());
            self.memory = Some(bytes);
        }
    }

    fn store_summary(&mut self, context: &Context, node: &EdgeNode) {
        let summary = Summary {
            auth_enabled: node.authenticator().auth_enabled(),
            is_healthy: !node.reporter().has_alarms() && !context.memory.is_full(node),
            version: Some(version_of(node)),
        };
        if self.summary.as_ref() != Some(&summary) {
            context
                .disk
                .rows()
                .write_note(SUMMARY, serde_json::json!(summary).to_string().as_bytes());
            self.summary = Some(summary);
        }
    }
}
