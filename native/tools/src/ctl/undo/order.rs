//! Decides in which order, and in which transactions, the steps of a plan are applied.
//!
//! Other programs watch the keys while they are restored. Kubernetes garbage-collects an object
//! whose owner is missing, and an owner's controller replaces missing dependents with new, empty
//! objects. So the order is:
//!
//! 1. keys without owners or dependents, in their original creation order;
//! 2. each *family* of owners and dependents, in one transaction if it fits, the owners first;
//! 3. the deletions.

use std::collections::BTreeMap;

use prost::Message;

use super::kubernetes::ObjectMeta;
use super::plan::PlannedStep;

/// Limits of one batch, well within a member's default limits for a transaction.
const BATCH_KEYS: usize = 100;
const BATCH_BYTES: usize = 256 << 10;
const FAMILY_BYTES: usize = 1 << 20;
/// Longer chains of owners, and cycles, are not ordered beyond this depth.
const OWNER_DEPTH_MAX: usize = 16;

/// The data needed to order a step. The value stays in the plan file.
pub(super) struct PlanEntry {
    offset: u64,
    bytes: usize,
    create_revision: i64,
    is_deletion: bool,
    object: Option<Box<ObjectMeta>>,
}

impl PlanEntry {
    pub(super) fn new(
        offset: u64,
        PlannedStep { step, create_revision, .. }: &PlannedStep,
    ) -> PlanEntry {
        PlanEntry {
            offset,
            bytes: step.txn().encoded_len(),
            create_revision: *create_revision,
            is_deletion: step.value.is_none(),
            object: step.value.as_ref().and_then(ObjectMeta::from_value).map(Box::new),
        }
    }

    pub(super) fn is_object(&self) -> bool {
        self.object.is_some()
    }
}

/// An ownership relation, as indexes into the list of entries.
#[derive(Clone, Copy)]
struct OwnerLink {
    owner: usize,
    dependent: usize,
}

fn owner_links(entries: &[PlanEntry]) -> Vec<OwnerLink> {
    let objects =
        || entries.iter().enumerate().filter_map(|(at, it)| Some((at, it.object.as_ref()?)));
    let indexes = BTreeMap::from_iter(objects().map(|(at, object)| (&object.uid, at)));
    let mut links = Vec::new();
    for (dependent, object) in objects() {
        let owners = object.owner_references.iter().filter_map(|owner| indexes.get(&owner.uid));
        links.extend(owners.map(|&owner| OwnerLink { owner, dependent }));
    }
    links
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Standalone,
    Family,
    Deletion,
}

/// The key by which entries are sorted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SortKey {
    stage: Stage,
    /// The `create_revision` and the entry index of the family's oldest key.
    family: (i64, usize),
    /// The length of the key's chain of owners.
    depth: usize,
    create_revision: i64,
    index: usize,
}

fn sort_keys(entries: &[PlanEntry]) -> Vec<SortKey> {
    let mut sort_keys = Vec::from_iter(entries.iter().enumerate().map(|(index, entry)| SortKey {
        stage: if entry.is_deletion { Stage::Deletion } else { Stage::Standalone },
        family: (entry.create_revision, index),
        depth: 0,
        create_revision: entry.create_revision,
        index,
    }));
    let links = owner_links(entries);
    for _ in 0..OWNER_DEPTH_MAX {
        for &OwnerLink { owner, dependent } in &links {
            let family = sort_keys[owner].family.min(sort_keys[dependent].family);
            for index in [owner, dependent] {
                sort_keys[index] = SortKey { stage: Stage::Family, family, ..sort_keys[index] };
            }
            sort_keys[dependent].depth =
                sort_keys[dependent].depth.max(sort_keys[owner].depth + 1).min(OWNER_DEPTH_MAX);
        }
    }
    sort_keys.sort_unstable();
    sort_keys
}

/// Groups the steps into transactions, and returns the plan offsets of each one's steps.
pub(super) fn batches(entries: &[PlanEntry]) -> Vec<Vec<u64>> {
    let mut batches = Vec::<Vec<u64>>::new();
    let mut bytes = 0;
    for family in sort_keys(entries).chunk_by(|one, next| one.family == next.family) {
        let members = || family.iter().map(|rank| &entries[rank.index]);
        let mut fits = batches.last().is_some_and(|last| last.len() + family.len() <= BATCH_KEYS)
            && bytes + members().map(|entry| entry.bytes).sum::<usize>() <= BATCH_BYTES;
        for entry in members() {
            match batches.last_mut().filter(|_| fits) {
                Some(last) if last.len() < BATCH_KEYS && bytes + entry.bytes <= FAMILY_BYTES => {
                    last.push(entry.offset);
                    bytes += entry.bytes;
                }
                _ => {
                    batches.push(vec![entry.offset]);
                    bytes = entry.bytes;
                }
            }
            fits = true;
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use coracle_api::undo::Step;
    use serde_json::json;

    use super::*;

    /// An object whose UID and offset are its `create_revision`.
    fn object(created: u64, owners: &[u64], padding: usize) -> PlanEntry {
        let owners = Vec::from_iter(owners.iter().map(|it| json!({ "uid": it.to_string() })));
        let metadata = json!({ "uid": created.to_string(), "ownerReferences": owners });
        let value = json!({ "metadata": metadata, "data": "x".repeat(padding) }).to_string();
        let step = Step { key: "k".into(), value: Some(value.into()), ..Step::default() };
        PlanEntry::new(
            created,
            &PlannedStep { step, create_revision: created as i64, protection: None },
        )
    }

    #[test]
    fn order_is_standalone_keys_then_owners_then_dependents() {
        let deletion = PlanEntry::new(0, &PlannedStep::default());
        let entries = [
            deletion,
            object(2, &[5], 0),
            object(3, &[2, 99], 0),
            object(9, &[], 0),
            object(5, &[], 0),
            object(7, &[99], 0),
        ];
        assert_eq!(batches(&entries), [[7, 9, 5, 2, 3, 0]]);
    }

    #[test]
    fn owner_family_is_split_only_if_it_exceeds_txn_limits() {
        let mut entries = Vec::from_iter((1..=98).map(|it| object(it, &[], 0)));
        entries.extend([object(200, &[], 0), object(201, &[200], 400_000), object(202, &[200], 0)]);
        entries.extend((301..=420).map(|it| object(it, &[500], 0)).chain([object(500, &[], 0)]));
        let batches = batches(&entries);
        assert_eq!(Vec::from_iter(batches.iter().map(Vec::len)), [98, 3, 100, 21]);
        assert_eq!([batches[1][0], batches[2][0]], [200, 500]);
    }

    #[test]
    fn cyclic_owners_are_restored_in_one_transaction() {
        assert_eq!(batches(&[object(1, &[2], 0), object(2, &[1], 0)]), [[1, 2]]);
    }
}
