//! Compares the keys of the nodes.

use std::collections::BTreeMap;

use coracle_lab::protocol::NodeNumber;
use coracle_lab::protocol::queries::{Key, Keys};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct KeyTable {
    /// The keys that any node has, sorted.
    pub(crate) rows: Vec<(Vec<u8>, Vec<KeyCell>)>,
    /// The nodes, in the order of the cells.
    pub(crate) nodes: Vec<NodeNumber>,
    /// The highest compacted revision of all nodes.
    pub(crate) compacted: i64,
    /// Whether a node has more keys than the table shows.
    pub(crate) is_truncated: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum KeyCell {
    /// The node did not respond.
    Unknown,
    Key {
        key: Option<Key>,
        /// Whether the key diverges from that on the node with the newest data.
        diverges: bool,
    },
}

/// Compares the nodes' keys. `None` means that a node did not respond.
pub(crate) fn table(stores: &[(NodeNumber, Option<&Keys>)]) -> KeyTable {
    let known = || stores.iter().filter_map(|(_, keys)| *keys);
    let newest = known().max_by_key(|keys| keys.revision).map(by_key).unwrap_or_default();
    let stored: Vec<_> = stores.iter().map(|(_, keys)| keys.map(by_key)).collect();
    let mut names: Vec<&Vec<u8>> = known().flat_map(|it| &it.keys).map(|key| &key.key).collect();
    names.sort_unstable();
    names.dedup();
    let cell = |name: &Vec<u8>, store: &Option<BTreeMap<&Vec<u8>, &Key>>| match store {
        None => KeyCell::Unknown,
        Some(store) => {
            let key = store.get(name).copied();
            KeyCell::Key { key: key.cloned(), diverges: key != newest.get(name).copied() }
        }
    };
    let row =
        |name: &Vec<u8>| (name.clone(), stored.iter().map(|store| cell(name, store)).collect());
    KeyTable {
        rows: names.into_iter().map(row).collect(),
        nodes: stores.iter().map(|(node, _)| *node).collect(),
        compacted: known().map(|keys| keys.compact_revision).max().unwrap_or(0),
        is_truncated: known().any(|keys| keys.count as usize > keys.keys.len()),
    }
}

fn by_key(keys: &Keys) -> BTreeMap<&Vec<u8>, &Key> {
    keys.keys.iter().map(|key| (&key.key, key)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(revision: i64, keys: &[(&str, &str, i64)]) -> Keys {
        let key = |(key, value, mod_revision): &(&str, &str, i64)| Key {
            key: key.as_bytes().to_vec(),
            value: value.as_bytes().to_vec(),
            mod_revision: *mod_revision,
            ..Key::default()
        };
        let keys: Vec<_> = keys.iter().map(key).collect();
        Keys { revision, count: keys.len() as u32, keys, ..Keys::default() }
    }

    #[test]
    fn divergence_from_the_newest_data_is_marked() {
        let newest = keys(5, &[("a", "2", 4), ("b", "1", 5)]);
        let older = keys(3, &[("a", "1", 2), ("c", "1", 3)]);
        let table = table(&[(1, Some(&older)), (2, Some(&newest)), (3, None)]);
        let diverges = |cell: &KeyCell| match cell {
            KeyCell::Unknown => '?',
            KeyCell::Key { key: None, diverges } => {
                if *diverges {
                    'x'
                } else {
                    '-'
                }
            }
            KeyCell::Key { diverges, .. } => {
                if *diverges {
                    'd'
                } else {
                    '='
                }
            }
        };
        let rows = table.rows.iter().map(|(name, cells)| {
            let cells: String = cells.iter().map(diverges).collect();
            format!("{} {cells}", String::from_utf8_lossy(name))
        });
        assert_eq!(rows.collect::<Vec<_>>(), ["a d=?", "b x=?", "c d-?"]);
        assert!(!table.is_truncated);
    }
}
