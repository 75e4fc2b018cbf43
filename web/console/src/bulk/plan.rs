//! What an import or an undo would change, and the requests that carry it out.

use coracle_api::console::{Data, Edit, EditKeys, Undo};

use crate::api::{Api, Error};

/// The keys and the bytes in one request. In base64, these bytes take 256 KiB.
const BATCH_KEYS_MAX: usize = 128;
const BATCH_BYTES_MAX: usize = 192 << 10;

#[derive(PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) source: Source,
    pub(super) steps: Vec<Step>,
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
    /// The value from a file. In an undo it is empty, because the member reads it itself.
    pub(super) value: Data,
    /// The key's `mod_revision` in the preview. The member skips a key that has another one.
    pub(super) seen: i64,
    pub(super) effect: Effect,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    Create,
    Change,
    Empty,
    Delete,
}

impl Effect {
    pub(super) const ALL: [Effect; 4] =
        [Effect::Create, Effect::Change, Effect::Empty, Effect::Delete];
}

impl Source {
    /// Returns the keys that the member has skipped.
    pub(super) async fn write(self, api: &Api, batch: &[&Step]) -> Result<Vec<Data>, Error> {
        match self {
            Source::File => {
                let edits = batch.iter().map(|step| Edit {
                    key: step.key.clone(),
                    value: Some(step.value.clone()),
                    mod_revision: step.seen,
                });
                api.call(&EditKeys { edits: edits.collect() }).await
            }
            Source::Revision(revision) => {
                let keys = batch.iter().map(|step| (step.key.clone(), step.seen)).collect();
                api.call(&Undo { revision, keys }).await
            }
        }
    }
}

/// Divides items among requests. An item that exceeds the limit by itself gets its own request.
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
    fn a_request_is_limited_in_keys_and_in_bytes() {
        let lengths =
            |sizes: &[usize]| batches(sizes, |it| *it).map(<[_]>::len).collect::<Vec<_>>();
        assert_eq!(lengths(&[1; 300]), [128, 128, 44]);
        assert_eq!(lengths(&[1, 2 * BATCH_BYTES_MAX, BATCH_BYTES_MAX - 1, 1, 1]), [1, 1, 2, 1]);
        assert!(lengths(&[]).is_empty());
    }
}
