//! Tests which quota a store has.

use super::*;
use crate::quota::{DEFAULT_BYTES, METADATA_KEY, make_room_for_snapshot};

const ETCD_DEFAULT_BYTES: i64 = 2 << 30;

impl TestStore {
    /// The quota after a restart.
    fn quota(&mut self) -> i64 {
        self.restart();
        let status = self.call_ok("/v3/maintenance/status", "", json!({}));
        status["dbSizeQuota"].as_str().unwrap().parse().unwrap()
    }

    /// Writes values of 1 MB until the store rejects one, or has `count` more.
    fn fill_with_megabytes(&mut self, count: usize) -> Option<Value> {
        let put = put_request(&"dnZ2".repeat(333_333));
        let mut responses = (0..count).map(|_| self.call("/v3/kv/put", "", put.clone()));
        responses.find(|(status, _)| *status != 200).map(|(_, error)| error)
    }
}

#[test]
fn the_setting_replaces_the_default_quota() {
    let mut store = TestStore::start("");
    assert_eq!(store.quota(), DEFAULT_BYTES);
    store.settings.quota = Some(500_000);
    assert_eq!(store.quota(), 500_000);
    let error = store.fill_with_megabytes(1).unwrap();
    assert_eq!(error["message"], "etcdserver: mvcc: database space exceeded");
    store.call_ok("/v3/kv/deleterange", "", json!({ "key": "YQ==" }));
    // The size of the store is known only after the first start without the setting.
    store.settings.quota = None;
    assert_eq!([store.quota(), store.quota()], [ETCD_DEFAULT_BYTES, DEFAULT_BYTES]);
}

#[test]
fn only_a_snapshot_above_the_default_raises_the_quota() {
    let mut store = TestStore::start("");
    let snapshot = store.snapshot();
    for (bytes, quota) in [(200 << 20, DEFAULT_BYTES), (250 << 20, ETCD_DEFAULT_BYTES)] {
        make_room_for_snapshot(&store.rows, bytes);
        store.restore("?replace=true", &snapshot);
        assert_eq!(store.quota(), quota);
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "needs --long"]
    fn a_full_store_fits_the_free_plan_and_is_restored_and_an_older_one_stays_writable() {
        let mut store = TestStore::start("");
        assert!(store.fill_with_megabytes(256).is_some(), "the quota is not reached");
        let stored = store.rows.0.lock().pages.len() * PAGE_BYTES;
        assert!(stored < 400_000_000, "{stored} bytes leave no room for a restore");
        let mut copy = TestStore::start("");
        copy.restore("", &store.snapshot());
        assert_eq!(copy.quota(), DEFAULT_BYTES);

        // A store of 0.7.0 has no stored quota.
        copy.rows.remove_metadata(METADATA_KEY);
        assert_eq!([copy.quota(), copy.quota()], [ETCD_DEFAULT_BYTES; 2]);
        assert_eq!(copy.fill_with_megabytes(20), None);
    }
}
