//! Decides in which order, and in which transactions, the steps of a plan are carried out.
//!
//! Programs watch the keys while they come back. Kubernetes deletes an object whose owner is
//! missing, and an owner's controller replaces what it misses by new, empty objects. So the order
//! is:
//!
//! 1. keys that neither own nor are owned, as they were once created;
//! 2. each *family* of owners and dependents, in one transaction if it fits, the owners first;
//! 3. the deletions.

use std::collections::BTreeMap;

use prost::Message;

use super::kubernetes::Metadata;
use super::plan::Planned;

/// These are well within a member's default limits for a transaction.
const BATCH_KEYS: usize = 100;
const BATCH_BYTES: usize = 256 << 10;
const FAMILY_BYTES: usize = 1 << 20;
/// Longer chains of owners, and cycles, are not ordered beyond this depth.
const DEPTH: usize = 16;

/// What the order needs to know of a step. The value stays in the file.
pub(super) struct Entry {
    offset: u64,
    bytes: usize,
    created: i64,
    is_deletion: bool,
    object: Option<Box<Metadata>>,
}

impl Entry {
    pub(super) fn new(offset: u64, Planned { step, created }: &Planned) -> Entry {
        Entry {
            offset,
            bytes: step.txn().encoded_len(),
            created: *created,
            is_deletion: step.value.is_none(),
            object: step.value.as_ref().and_then(Metadata::of).map(Box::new),
        }
    }

    pub(super) fn is_object(&self) -> bool {
        self.object.is_some()
    }
}

/// Both are places in the list of entries.
#[derive(Clone, Copy)]
struct Link {
    owner: usize,
    dependent: usize,
}

fn links(entries: &[Entry]) -> Vec<Link> {
    let objects =
        || entries.iter().enumerate().filter_map(|(at, it)| Some((at, it.object.as_ref()?)));
    let places = BTreeMap::from_iter(objects().map(|(at, object)| (&object.uid, at)));
    let mut links = Vec::new();
    for (dependent, object) in objects() {
        let owners = object.owner_references.iter().filter_map(|owner| places.get(&owner.uid));
        links.extend(owners.map(|&owner| Link { owner, dependent }));
    }
    links
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Alone,
    Family,
    Deletion,
}

/// Entries are sorted by this.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    stage: Stage,
    /// The `create_revision` and the place of the family's oldest key.
    family: (i64, usize),
    /// The number of owners above the key.
    depth: usize,
    created: i64,
    place: usize,
}

fn ranks(entries: &[Entry]) -> Vec<Rank> {
    let mut ranks = Vec::from_iter(entries.iter().enumerate().map(|(place, entry)| Rank {
        stage: if entry.is_deletion { Stage::Deletion } else { Stage::Alone },
        family: (entry.created, place),
        depth: 0,
        created: entry.created,
        place,
    }));
    let links = links(entries);
    for _ in 0..DEPTH {
        for &Link { owner, dependent } in &links {
            let family = ranks[owner].family.min(ranks[dependent].family);
            for place in [owner, dependent] {
                ranks[place] = Rank { stage: Stage::Family, family, ..ranks[place] };
            }
            ranks[dependent].depth = ranks[dependent].depth.max(ranks[owner].depth + 1).min(DEPTH);
        }
    }
    ranks.sort_unstable();
    ranks
}

/// The offsets of the steps of each transaction.
pub(super) fn batches(entries: &[Entry]) -> Vec<Vec<u64>> {
    let mut batches = Vec::<Vec<u64>>::new();
    let mut bytes = 0;
    for family in ranks(entries).chunk_by(|one, next| one.family == next.family) {
        let members = || family.iter().map(|rank| &entries[rank.place]);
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
    fn object(created: u64, owners: &[u64], padding: usize) -> Entry {
        let owners = Vec::from_iter(owners.iter().map(|it| json!({ "uid": it.to_string() })));
        let metadata = json!({ "uid": created.to_string(), "ownerReferences": owners });
        let value = json!({ "metadata": metadata, "data": "x".repeat(padding) }).to_string();
        let step = Step { key: "k".into(), value: Some(value.into()), ..Step::default() };
        Entry::new(created, &Planned { step, created: created as i64 })
    }

    #[test]
    fn owners_come_before_what_they_have_adopted_and_after_unowned_keys() {
        let deletion = Entry::new(0, &Planned { step: Step::default(), created: 0 });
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
    fn a_family_is_split_only_if_no_transaction_can_hold_it() {
        let mut entries = Vec::from_iter((1..=98).map(|it| object(it, &[], 0)));
        entries.extend([object(200, &[], 0), object(201, &[200], 400_000), object(202, &[200], 0)]);
        entries.extend((301..=420).map(|it| object(it, &[500], 0)).chain([object(500, &[], 0)]));
        let batches = batches(&entries);
        assert_eq!(Vec::from_iter(batches.iter().map(Vec::len)), [98, 3, 100, 21]);
        assert_eq!([batches[1][0], batches[2][0]], [200, 500]);
    }

    #[test]
    fn owners_in_a_cycle_come_back_together() {
        assert_eq!(batches(&[object(1, &[2], 0), object(2, &[1], 0)]), [[1, 2]]);
    }
}
