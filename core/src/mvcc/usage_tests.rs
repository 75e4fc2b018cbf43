//! Tests the sizes and counts of prefixes.

use std::sync::Arc;

use bytes::Bytes;

use super::{PrefixUsage, Store, Usage, UsageScan};
use crate::backend::{Backend, BackendOptions};
use crate::platform::MemoryDisk;

/// Creates a store with one put per item. Each item is a key and the length of its value.
fn store(puts: impl IntoIterator<Item = (String, usize)>) -> Store {
    let backend = Backend::open(Arc::new(MemoryDisk::default()), BackendOptions::DEFAULT).unwrap();
    let store = Store::open(Arc::new(backend)).unwrap().0;
    for (key, length) in puts {
        let mut txn = store.write();
        txn.put(key.into(), vec![0; length].into(), 0);
        txn.commit();
    }
    store
}

fn scan(store: &Store, is_exact: bool) -> Usage {
    let mut scan = UsageScan::new(store, vec![(Bytes::new(), None)], is_exact);
    while !scan.step(store).unwrap() {}
    scan.finish()
}

fn names(list: &[PrefixUsage]) -> Vec<&str> {
    list.iter().map(|usage| str::from_utf8(&usage.prefix).unwrap()).collect()
}

#[test]
fn a_small_store_is_measured_exactly_with_its_history() {
    let keys = [("/r/pods/a", 5_000), ("/r/pods/b", 5_000), ("/r/x", 900), ("/r/y/a", 2_000)];
    let puts = keys.into_iter().chain([("lock", 0); 5]).chain([("a", 0), ("u/1/n", 100)]);
    let usage = scan(&store(puts.map(|(key, length)| (key.to_owned(), length))), false);
    assert_eq!(names(&usage.by_bytes), ["/r/", "/r/pods/", "/r/y/", "u/1/", ""]);
    assert_eq!(names(&usage.by_writes)[..2], ["", "/r/"]);
    assert_eq!((usage.by_writes[0].keys, usage.by_writes[0].writes), (2, 6));
    assert_eq!((usage.total.keys, usage.total.writes, usage.is_estimate), (7, 11, false));
    assert!((13_000..13_300).contains(&usage.total.bytes), "{usage:?}");
}

#[test]
fn sampling_handles_rare_large_values_and_alternating_sizes() {
    let user = |number| {
        [("name", 10), ("photo", 300)]
            .map(|(field, length)| (format!("/users/{number}/{field}"), length))
    };
    let large = (0..5).map(|number| (format!("/blobs/{number}"), 1_000_000));
    let hot = (0..9_000).map(|_| ("/zone/lease".to_owned(), 50));
    let store = store((0..20_000).flat_map(user).chain(large).chain(hot));
    let (estimate, exact) = (scan(&store, false), scan(&store, true));
    assert!(estimate.is_estimate && !exact.is_estimate);
    assert_eq!(names(&estimate.by_bytes), ["/users/", "/blobs/", "/zone/"]);
    for (estimate, exact) in estimate.by_bytes.iter().zip(&exact.by_bytes) {
        assert!(estimate.bytes.abs_diff(exact.bytes) * 5 < exact.bytes, "{estimate:?} {exact:?}");
        assert_eq!((estimate.keys, estimate.writes), (exact.keys, exact.writes));
    }
    assert_eq!((estimate.by_writes[0].writes, estimate.total.writes), (9_000, 10_000));
}

#[test]
fn a_sibling_of_a_hot_prefix_is_listed_before_a_quieter_prefix() {
    let writes = [("/r/leases/a", 6_000), ("/r/pods/a", 100), ("/other/a", 1)];
    let puts = writes.into_iter().flat_map(|(key, count)| vec![(key.to_owned(), 0); count]);
    assert_eq!(names(&scan(&store(puts), false).by_writes), ["/r/leases/", "/r/pods/", "/other/"]);
}
