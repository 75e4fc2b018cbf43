//! Compares the map with the standard library's under random changes.

use std::collections::BTreeMap;

use super::*;
use crate::mvcc::key_index::Generation;
use crate::mvcc::revision::Revision;
use crate::platform::SplitMix64;

/// A naive reference model of the map, in which every operation visits every key.
#[derive(Default)]
struct Model(BTreeMap<Vec<u8>, Vec<Revision>>);

impl Model {
    fn is_live_at(changes: &[Revision], revision: i64) -> bool {
        let last = changes.iter().rev().find(|change| change.main <= revision);
        last.is_some_and(|change| !change.is_tombstone())
    }

    fn count(&self, bounds: Bounds<'_>, revision: i64) -> usize {
        let range = self.0.range::<[u8], _>(bounds);
        range.filter(|(_, changes)| Model::is_live_at(changes, revision)).count()
    }
}

/// A random key. The keys have different lengths, and many share a prefix.
fn key(random: &mut SplitMix64, distinct_keys: u64) -> Vec<u8> {
    let number = random.next_below(distinct_keys);
    match number % 3 {
        0 => format!("/registry/pods/{number}").into_bytes(),
        1 => number.to_be_bytes().to_vec(),
        _ => vec![b'k'; (number % 400) as usize],
    }
}

fn push(map: &mut KeyMap, model: &mut Model, key: &[u8], change: Revision) {
    let generation = Generation::default();
    map.upsert(
        key,
        |index| index.push(change, generation),
        || (KeyIndex::new(change, generation), ()),
    );
    model.0.entry(key.to_vec()).or_default().push(change);
}

fn check(map: &KeyMap, model: &Model, random: &mut SplitMix64, distinct_keys: u64, newest: i64) {
    assert_eq!(map.live_count(), model.count((Bound::Unbounded, Bound::Unbounded), newest));
    let (a, b) = (key(random, distinct_keys), key(random, distinct_keys));
    let (from, to) = (a.clone().min(b.clone()), a.max(b));
    let ranges = [
        (Bound::Unbounded, Bound::Unbounded),
        (Bound::Included(&from[..]), Bound::Unbounded),
        (Bound::Excluded(&from[..]), Bound::Included(&to[..])),
        (Bound::Included(&from[..]), Bound::Excluded(&to[..])),
    ];
    for bounds in ranges.into_iter().skip(usize::from(from == to) * 2) {
        if from == to && bounds.1 != Bound::Unbounded {
            continue;
        }
        let found: Vec<_> = map.range(bounds).map(|(key, _)| key.to_vec()).collect();
        let expected: Vec<_> =
            model.0.range::<[u8], _>(bounds).map(|(key, _)| key.clone()).collect();
        assert_eq!(found, expected);
        let revision = newest - random.next_below(newest as u64 + 1) as i64 / 4;
        for max_visits in [1, 100, usize::MAX] {
            assert_eq!(count(map, bounds, revision, max_visits), model.count(bounds, revision));
        }
    }
    assert_eq!(map.get(&from).is_some(), model.0.contains_key(&from));
}

/// Counts the keys within the bounds, in steps of `max_visits`.
fn count(map: &KeyMap, (from, to): Bounds<'_>, revision: i64, max_visits: usize) -> usize {
    let mut part = map.count((from, to), revision, max_visits);
    let mut sum = part.keys;
    while let Some(last) = part.last_key {
        part = map.count((Bound::Excluded(&last), to), revision, max_visits);
        sum += part.keys;
    }
    sum
}

#[test]
fn map_matches_reference_model_under_random_changes() {
    for (seed, distinct_keys) in [(1, 30), (2, 1_000), (3, 100_000)] {
        let mut random = SplitMix64(seed);
        let (mut map, mut model) = (KeyMap::default(), Model::default());
        for main in 1..20_000 {
            let key = key(&mut random, distinct_keys);
            let is_live = model.0.get(&key).is_some_and(|changes| Model::is_live_at(changes, main));
            let change = match is_live && random.next_below(2) == 0 {
                true => Revision::tombstone(main, 0),
                false => Revision::put(main, 0),
            };
            push(&mut map, &mut model, &key, change);
            if main % 500 == 0 {
                check(&map, &model, &mut random, distinct_keys, main);
            }
            if main % 5_000 == 0 {
                compact(&mut map, &mut model, main - 100);
                check(&map, &model, &mut random, distinct_keys, main);
            }
        }
    }
}

fn compact(map: &mut KeyMap, model: &mut Model, revision: i64) {
    map.visit_mut((Bound::Unbounded, Bound::Unbounded), 0, |_, index| {
        if index.compact(revision) { VisitAction::Continue } else { VisitAction::Remove }
    });
    model.0.retain(|_, changes| {
        let last = changes.iter().rposition(|change| change.main <= revision);
        changes.drain(..last.unwrap_or(0));
        let is_gone = |change: &Revision| change.is_tombstone() && change.main < revision;
        changes.len() > 1 || !is_gone(&changes[0])
    });
}

#[test]
fn ascending_keys_fill_the_leaves_and_can_all_be_removed() {
    let mut map = KeyMap::default();
    let mut model = Model::default();
    for main in 0..100_000i64 {
        push(&mut map, &mut model, format!("{main:08}").as_bytes(), Revision::put(main + 2, 0));
    }
    let leaves = map.branches.iter().flat_map(|branch| &branch.leaves);
    assert!(leaves.map(|leaf| leaf.indexes.len()).rev().skip(1).all(|keys| keys == MAX_LEAF_KEYS));
    let mut random = SplitMix64(1);
    check(&map, &model, &mut random, 100, 100_002);
    let mut seen = 0;
    map.visit_mut((Bound::Included(b"00001000"), Bound::Excluded(b"00099000")), 0, |_, _| {
        seen += 1;
        VisitAction::Remove
    });
    assert_eq!((seen, map.live_count()), (98_000, 2_000));
    map.visit_mut((Bound::Unbounded, Bound::Unbounded), 0, |_, _| VisitAction::Remove);
    assert!(map.branches.is_empty() && map.get(b"00000000").is_none());
    push(&mut map, &mut model, b"again", Revision::put(200_000, 0));
    assert_eq!(map.live_count(), 1);
}

#[test]
fn key_index_is_32_bytes() {
    assert_eq!(size_of::<KeyIndex>(), 32);
}
