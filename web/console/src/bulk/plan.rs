//! The changes that an import or an undo would make, and the requests that apply them.

use coracle_api::console::{Data, Edit, EditKeys, Undo};

use crate::api::Api;
use crate::error::Error;

/// The maximum number of keys and of bytes per request. The byte limit amounts to 256 KiB in
/// base64.
const BATCH_KEYS_MAX: usize = 128;
const BATCH_BYTES_MAX: usize = 192 << 10;

#[derive(PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) source: Source,
    pub(super) steps: Vec<Step>,
    pub(super) skipped: Vec<SkippedKey>,
}

/// Where the new values come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    File,
    Revision(i64),
}

#[derive(PartialEq, Eq)]
pub(super) struct Step {
    pub(super) key: Data,
    /// The value to import. It is empty in an undo, because the member reads the old value itself.
    pub(super) value: Data,
    /// The key's `mod_revision` at preview time. The member skips the key if it has changed since.
    pub(super) mod_revision: i64,
    /// The lease to which an import attaches a new key; 0 for none.
    pub(super) lease: i64,
    pub(super) group: Group,
}

/// The steps that one checkbox of the preview selects. The preselected groups sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    pub(super) caveat: Option<Caveat>,
    pub(super) effect: Effect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    Create,
    Change,
    ClearValue,
    Delete,
}

/// Why the user probably did not mean a step, so that it is not preselected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Caveat {
    /// The key's latest change is not the one that the user asked to undo.
    OtherChange,
    /// The key's lease no longer exists, so the key would never expire.
    NoLease,
    /// The file has no values at all.
    NoValue,
}

/// A key that differs, but is never written.
#[derive(PartialEq, Eq)]
pub(super) struct SkippedKey {
    pub(super) key: Data,
    pub(super) reason: String,
}

impl Source {
    /// Writes one batch. Returns the keys that the member skipped.
    pub(super) async fn write_batch(self, api: &Api, batch: &[&Step]) -> Result<Vec<Data>, Error> {
        match self {
            Source::File => {
                let edits = batch.iter().map(|step| Edit {
                    key: step.key.clone(),
                    value: Some(step.value.clone()),
                    mod_revision: step.mod_revision,
                    lease: step.lease,
                });
                api.call(&EditKeys { edits: edits.collect() }).await
            }
            Source::Revision(revision) => {
                let keys = batch.iter().map(|step| (step.key.clone(), step.mod_revision)).collect();
                api.call(&Undo { revision, keys }).await
            }
        }
    }
}

/// Splits items into batches, one per request. An item over the byte limit gets its own batch.
pub(super) fn batches<T>(mut rest: &[T], size: fn(&T) -> usize) -> impl Iterator<Item = &[T]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = rest.iter().take(BATCH_KEYS_MAX).take_while(|item| {
            bytes += size(item);
            bytes <= BATCH_BYTES_MAX
        });
        rest.split_off(..fitting.count().max(1))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_limited_by_key_count_and_bytes() {
        let lengths =
            |sizes: &[usize]| batches(sizes, |it| *it).map(<[_]>::len).collect::<Vec<_>>();
        assert_eq!(lengths(&[1; 300]), [128, 128, 44]);
        assert_eq!(lengths(&[1, 2 * BATCH_BYTES_MAX, BATCH_BYTES_MAX - 1, 1, 1]), [1, 1, 2, 1]);
        assert!(lengths(&[]).is_empty());
    }
}
