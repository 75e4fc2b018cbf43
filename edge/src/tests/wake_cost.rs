//! A member that wakes only to serve reads writes no rows, and clients see no difference.

use super::*;

const SECOND: u64 = 1_000;

/// The cost of waking a member: the rows written, and how long it stayed awake after responding.
#[derive(Debug, PartialEq)]
struct WakeCost {
    rows: usize,
    awake_millis: u64,
}

const ZERO_COST: WakeCost = WakeCost { rows: 0, awake_millis: 0 };

impl TestStore {
    /// Lets the member hibernate, destroys its Durable Object, and runs `work` in a new one a
    /// minute later.
    fn measure_wake_cost(&mut self, work: impl FnOnce(&mut TestStore)) -> WakeCost {
        self.run_until_hibernation();
        self.wake_at(self.now + 60 * SECOND);
        let written = self.rows.0.lock().rows_written;
        work(self);
        let responded_at = self.now;
        self.run_until_hibernation();
        WakeCost {
            rows: self.rows.0.lock().rows_written - written,
            awake_millis: self.now - responded_at,
        }
    }

    fn status(&mut self) -> Value {
        self.call_ok("/v3/maintenance/status", "", json!({}))
    }

    fn put_large_values(&mut self) {
        for number in 0..20 {
            let put = json!({ "key": format!("{number:04}"), "value": "dnZ2".repeat(30_000) });
            self.call_ok("/v3/kv/put", "", put);
        }
    }
}

fn parse_u64(value: &Value) -> u64 {
    value.as_str().unwrap().parse().unwrap()
}

#[test]
fn reads_write_no_row_and_do_not_keep_the_member_awake() {
    let range = json!({ "key": "YQ==" });
    let reads = [
        ("/v3/kv/range", range.clone()),
        ("/v3/kv/txn", json!({ "success": [{ "request_range": range }] })),
        ("/v3/lease/timetolive", json!({ "ID": 7 })),
        ("/v3/cluster/member/list", json!({})),
        ("/v3/maintenance/status", json!({})),
    ];
    for is_large in [false, true] {
        let mut store = TestStore::start("");
        store.call_ok("/v3/lease/grant", "", json!({ "TTL": 3_600, "ID": 7 }));
        store.call_ok("/v3/kv/put", "", put_request("MQ=="));
        if is_large {
            store.put_large_values();
        }
        for (path, request) in reads.clone() {
            let cost = store.measure_wake_cost(|store| drop(store.call_ok(path, "", request)));
            assert_eq!(cost, ZERO_COST, "{path}, large: {is_large}");
        }
    }
}

#[test]
fn a_read_with_a_token_and_a_keep_alive_write_one_row() {
    let mut store = TestStore::start("");
    store.call_ok("/v3/lease/grant", "", json!({ "TTL": 100, "ID": 7 }));
    let renew = |store: &mut TestStore| {
        let call = store.send_request("/v3/lease/keepalive", "", &json!({ "ID": 7 }));
        store.member.end_body(call);
        store.member.set_response_window(call, 1_000);
        while !store.outputs().contains(&Output::End { call }) {}
    };
    for _ in 0..3 {
        assert_eq!(store.measure_wake_cost(renew), WakeCost { rows: 1, ..ZERO_COST });
    }
    assert_eq!(
        store.call_ok("/v3/lease/revoke", "", json!({ "ID": 7 }))["header"]["revision"],
        "1"
    );

    let root = json!({ "name": "root", "password": "pw" });
    store.call_ok("/v3/auth/user/add", "", root.clone());
    store.call_ok("/v3/auth/user/grant", "", json!({ "user": "root", "role": "root" }));
    store.call_ok("/v3/auth/enable", "", json!({}));
    let login = store.call_ok("/v3/auth/authenticate", "", root);
    let token = login["token"].as_str().unwrap();
    // These reads span more than the token's TTL.
    for _ in 0..7 {
        let read =
            |store: &mut TestStore| drop(store.call_ok("/v3/kv/range", token, put_request("")));
        assert_eq!(store.measure_wake_cost(read), WakeCost { rows: 1, ..ZERO_COST });
    }
}

#[test]
fn write_after_reads_is_durable_and_counters_are_monotonic() {
    let mut store = TestStore::start("");
    let mut highest = [0; 3];
    for round in 0..30 {
        let status = store.status();
        let current = [&status["raftTerm"], &status["raftIndex"], &status["header"]["revision"]];
        let current = current.map(parse_u64);
        assert!(current.iter().zip(highest).all(|(now, before)| *now >= before), "{status}");
        highest = current;
        if round % 3 == 2 {
            let value = format!("{round:04}");
            store.call_ok("/v3/kv/put", "", put_request(&value));
            store.restart();
            assert_eq!(store.get("YQ=="), value);
        }
        if round % 2 == 0 {
            store.run_until_hibernation();
        }
        store.wake_at(store.now + 60 * SECOND);
    }
}

#[test]
fn lease_revoked_during_read_only_wake_stays_revoked() {
    let mut store = TestStore::start("");
    store.call_ok("/v3/lease/grant", "", json!({ "TTL": 30, "ID": 7 }));
    store.call_ok("/v3/kv/put", "", json!({ "key": "YQ==", "value": "MQ==", "lease": 7 }));
    store.run_until_hibernation();
    for _ in 0..2 {
        store.wake_at(store.now + 60 * SECOND);
        assert_eq!(store.get("YQ=="), Value::Null);
        assert_eq!(store.status()["header"]["revision"], "3");
    }
}

#[test]
fn large_store_evicted_while_awake_prepares_quick_start_once() {
    let mut store = TestStore::start("");
    store.put_large_values();
    store.restart();
    store.status();
    store.run_until_hibernation();
    assert!(!store.rows.metadata_names("index-").is_empty());
    assert_eq!(store.measure_wake_cost(|store| drop(store.status())), ZERO_COST);
}

#[test]
fn steady_reads_keep_the_member_awake_for_a_second() {
    let mut store = TestStore::start("");
    store.status();
    let cost = store.measure_wake_cost(|store| {
        for _ in 0..30 {
            store.now += 100;
            store.status();
        }
    });
    assert_eq!(cost, WakeCost { rows: 0, awake_millis: SECOND });
}

#[test]
fn deferred_changes_are_written_together_or_not_at_all() {
    let rows = MapRows::default();
    let stored = || read_all(&*PageDisk::open(Box::new(rows.clone())).open("a", false).unwrap());
    let flush_triggers: [fn(&PageDisk); 4] = [
        PageDisk::stop_deferring,
        |disk| drop(disk.open("b", true)),
        |disk| disk.remove("b").unwrap(),
        |disk| disk.open("c", false).unwrap().write_at(0, &[1; 200 * PAGE_BYTES]).unwrap(),
    ];
    let disk = PageDisk::open(Box::new(rows.clone()));
    let [file, _] = ["a", "c"].map(|name| disk.open(name, true).unwrap());
    disk.commit();
    for (offset, trigger) in flush_triggers.into_iter().enumerate() {
        disk.defer();
        file.write_at(offset as u64, &[7]).unwrap();
        disk.commit();
        assert_eq!(stored(), vec![7; offset]);
        trigger(&disk);
        disk.commit();
        assert_eq!(stored(), vec![7; offset + 1]);
    }
}
