//! Tests which quota a store has.

use super::*;
use crate::quota::{DEFAULT_BYTES, make_room_for_snapshot};

const ETCD_DEFAULT_BYTES: i64 = 2 << 30;

impl TestStore {
    /// The quota after a restart.
    fn quota(&mut self) -> i64 {
        self.restart();
        let status = self.call_ok("/v3/maintenance/status", "", json!({}));
        status["dbSizeQuota"].as_str().unwrap().parse().unwrap()
    }
}

#[test]
fn the_setting_replaces_the_default_quota() {
    let mut store = TestStore::start("");
    assert_eq!(store.quota(), DEFAULT_BYTES);
    store.settings.quota = Some(500_000);
    assert_eq!(store.quota(), 500_000);
    let (_, error) = store.call("/v3/kv/put", "", put_request(&"dnZ2".repeat(333_333)));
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
