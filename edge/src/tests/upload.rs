//! Tests multipart restores, and the limits that apply to all restores.

use bytes::Bytes;
use serde_json::{Value, json};

use super::{TestCluster, TestStore, put_request};
use crate::disk::staging::is_staged;
use crate::{Output, RequestHead};

const SNAPSHOT_LIMIT_BYTES: usize = 256 * 1024 * 1024;

struct Response {
    status: u16,
    json: Value,
}

impl Response {
    #[track_caller]
    fn expect_ok(self) -> Value {
        assert_eq!(self.status, 200, "{}", self.json);
        self.json
    }

    #[track_caller]
    fn assert_rejected(self, status: u16, text: &str) {
        assert!(self.status == status && self.json.to_string().contains(text), "{}", self.json);
    }
}

pub(super) fn post_request_head(target: &str) -> RequestHead {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let (method, host) = ("POST".to_owned(), "localhost".to_owned());
    RequestHead { method, host, path: path.into(), query: query.into(), ..RequestHead::default() }
}

impl TestStore {
    fn response(&mut self) -> Response {
        let [Output::Response { response, .. }] = &self.outputs()[..] else {
            panic!("no response")
        };
        Response { status: response.status, json: serde_json::from_slice(&response.body).unwrap() }
    }

    fn post(&mut self, target: &str, body: &[u8]) -> Response {
        self.last_call += 1;
        self.member.start_request(self.last_call, post_request_head(target));
        self.member.push_body(self.last_call, Bytes::copy_from_slice(body));
        self.member.end_body(self.last_call);
        self.response()
    }

    fn begin_upload(&mut self, size: usize) -> String {
        let begun = self.post(&format!("/restore/begin?size={size}&replace=true"), b"").expect_ok();
        begun["upload"].as_str().unwrap().to_owned()
    }

    fn upload_part(&mut self, id: &str, offset: usize, data: &[u8]) -> Response {
        self.post(&format!("/restore/part?upload={id}&offset={offset}"), data)
    }

    fn finish(&mut self, id: &str) -> Response {
        self.post(&format!("/restore/finish?upload={id}"), b"")
    }

    fn has_staged_files(&self) -> bool {
        self.rows.0.lock().files.keys().any(|name| is_staged(name))
    }

    /// Runs the member until it hibernates.
    fn run_until_idle(&mut self) {
        while let Some(next) = self.member.step(self.now) {
            self.now = next;
        }
    }
}

/// A store whose key has the value `dHdv`, and a snapshot in which it has `b25l`.
fn store_and_snapshot() -> (TestStore, Vec<u8>) {
    let mut store = TestStore::start("");
    store.call("/v3/kv/put", "", put_request("b25l"));
    let snapshot = store.snapshot();
    store.call("/v3/kv/put", "", put_request("dHdv"));
    (store, snapshot)
}

#[test]
fn an_upload_survives_restarts_and_accepts_retries() {
    let (mut store, snapshot) = store_and_snapshot();
    let id = store.begin_upload(snapshot.len());
    for (number, part) in snapshot.chunks(5_000).enumerate() {
        // The first attempt is interrupted.
        store.upload_part(&id, number * 5_000, &part[..part.len() / 2]).expect_ok();
        store.restart();
        store.upload_part(&id, number * 5_000, part).expect_ok();
        store.restart();
    }
    store.upload_part(&id, 0, &snapshot[..5_000]).expect_ok();
    assert_eq!(store.get("YQ=="), "dHdv");
    let (_, last) = store.call("/v3/kv/put", "", put_request("dHdv"));
    store.finish(&id).expect_ok();
    assert!(store.member.is_replaced());
    store.restart();
    assert_eq!(store.get("YQ=="), "b25l");
    let (_, next) = store.call("/v3/kv/put", "", put_request("bmV3"));
    let revision = |put: &Value| put["header"]["revision"].as_str().unwrap().parse::<i64>();
    assert!(revision(&next).unwrap() > revision(&last).unwrap() + 10_000_000);

    store.finish(&id).expect_ok();
    assert!(!store.member.is_replaced() && !store.has_staged_files());
    assert_eq!(store.get("YQ=="), "bmV3");
}

impl TestStore {
    /// The revision in the header of a read.
    fn revision(&mut self) -> i64 {
        let range = self.call_ok("/v3/kv/range", "", json!({ "key": "YQ==" }));
        range["header"]["revision"].as_str().unwrap().parse().unwrap()
    }

    /// Restores `snapshot`, and returns the new revision.
    pub(super) fn restore(&mut self, query: &str, snapshot: &[u8]) -> i64 {
        self.post(&format!("/restore{query}"), snapshot).expect_ok();
        self.restart();
        self.revision()
    }
}

#[test]
fn a_raised_revision_survives_eviction_and_hibernation() {
    // Only a large store has an index checkpoint.
    for large_values in [0, 20] {
        let mut store = TestStore::start("");
        for number in 0..large_values {
            let put = json!({ "key": format!("{number:04}"), "value": "dnZ2".repeat(30_000) });
            store.call_ok("/v3/kv/put", "", put);
        }
        let (snapshot, mut last) = (store.snapshot(), store.revision());
        for _ in 0..2 {
            let raised = store.restore("?replace=true", &snapshot);
            assert!(raised > last + 1_000_000_000, "{raised} after {last}");
            // A raise that was not stored would be repeated with this later time.
            store.wake_at(store.now.max(1_800_000_000_000) + 1_000);
            assert_eq!(store.revision(), raised);
            store.run_until_hibernation();
            store.wake_at(store.now + 1_000_000_000);
            let written = store.rows.0.lock().rows_written;
            assert_eq!(store.revision(), raised);
            store.run_until_hibernation();
            assert_eq!(store.rows.0.lock().rows_written, written);
            last = raised;
        }
        store.call_ok("/v3/kv/put", "", put_request("b25l"));
        assert_eq!(store.revision(), last + 1);
    }
}

#[test]
fn an_explicit_bump_is_exact_but_never_lowers_the_revision() {
    let (mut store, snapshot) = store_and_snapshot();
    store
        .post("/restore?replace=true&bump-revision=0", &snapshot)
        .assert_rejected(400, "tokens would repeat");
    assert_eq!(store.get("YQ=="), "dHdv");
    assert_eq!(TestStore::start("").restore("?bump-revision=0", &snapshot), 2);
    assert_eq!(store.restore("?replace=true&bump-revision=100", &snapshot), 102);
    let raised = store.snapshot();
    assert_eq!(store.restore("?replace=true&bump-revision=0", &raised), 102);
}

#[test]
fn a_used_store_is_replaced_only_on_request() {
    let (_, snapshot) = store_and_snapshot();
    let begin = format!("/restore/begin?size={}", snapshot.len());
    for (path, request) in [
        ("/v3/kv/put", put_request("dHdv")),
        ("/v3/lease/grant", json!({ "TTL": 100 })),
        ("/v3/auth/role/add", json!({ "name": "reader" })),
    ] {
        let mut store = TestStore::start("");
        let begun = store.post(&begin, b"").expect_ok();
        let id = begun["upload"].as_str().unwrap();
        store.upload_part(id, 0, &snapshot).expect_ok();
        store.call_ok(path, "", request);
        store.finish(id).assert_rejected(400, "--replace");
        for target in [&begin, "/restore", "/restore?replace=false"] {
            store.post(target, &snapshot).assert_rejected(400, "--replace");
        }
        store.post("/restore?replace=yes", &snapshot).assert_rejected(400, "true or false");
        assert!(!store.member.is_replaced() && !store.has_staged_files(), "{path}");
    }
}

#[test]
fn finish_is_retried_although_it_has_filled_the_store() {
    let (mut store, snapshot) = (TestStore::start(""), store_and_snapshot().1);
    let begun = store.post(&format!("/restore/begin?size={}", snapshot.len()), b"").expect_ok();
    let id = begun["upload"].as_str().unwrap();
    store.upload_part(id, 0, &snapshot).expect_ok();
    for _ in 0..2 {
        store.finish(id).expect_ok();
        store.restart();
        assert_eq!(store.get("YQ=="), "b25l");
    }
}

#[test]
fn a_write_to_another_member_stops_an_unconfirmed_replacement() {
    let (mut cluster, snapshot) = (TestCluster::start(), store_and_snapshot().1);
    let begin = format!("/restore/begin?size={}", snapshot.len());
    let (begun, _) = cluster.retry_until_ok(0, &begin, &json!({}));
    let id = begun["upload"].as_str().unwrap();
    let part = cluster.send_request(0, &format!("/restore/part?upload={id}&offset=0"), &snapshot);
    assert_eq!(cluster.await_response(part).0, 200);
    cluster.retry_until_ok(2, "/v3/kv/put", &put_request("dHdv"));
    let finish = cluster.send_request(0, &format!("/restore/finish?upload={id}"), b"");
    let (status, json, _) = cluster.await_response(finish);
    Response { status, json }.assert_rejected(400, "--replace");
    for index in 0..3 {
        let (found, _) = cluster.retry_until_ok(index, "/v3/kv/range", &json!({ "key": "YQ==" }));
        assert_eq!(found["kvs"][0]["value"], "dHdv");
        assert!(!cluster.rows[index].0.lock().files.keys().any(|name| is_staged(name)));
    }
}

#[test]
fn an_upload_begins_with_a_warning_if_it_exceeds_the_free_plan() {
    let mut store = TestStore::start("");
    let mut warning = |mib: usize| {
        let begin = format!("/restore/begin?size={}", (mib << 20) + 32);
        store.post(&begin, b"").expect_ok()["warning"].take()
    };
    assert_eq!(warning(130), Value::Null);
    assert!(warning(131).as_str().unwrap().contains("about 100608 rows"));
}

#[test]
fn an_invalid_upload_changes_nothing() {
    let (mut store, snapshot) = store_and_snapshot();
    store.post("/restore/begin", b"").assert_rejected(400, "size must be a number");
    store.post("/restore/begin?size=4096", b"").assert_rejected(400, "no hash");
    store
        .post("/restore/begin?size=544&bump-revision=x", b"")
        .assert_rejected(400, "bump-revision");
    let replaced = store.begin_upload(snapshot.len());
    let id = store.begin_upload(snapshot.len());
    store.upload_part(&replaced, 0, &snapshot).assert_rejected(404, "replaced");
    store.upload_part(&id, 0, &snapshot[..100]).expect_ok();
    store.upload_part(&id, 101, &snapshot[101..]).assert_rejected(400, "continue at offset 100");
    store.upload_part(&id, 100, &snapshot).assert_rejected(400, "beyond the upload's size");
    store.finish(&id).assert_rejected(400, "continue at offset 100");
    store.upload_part(&id, 100, &snapshot[100..]).expect_ok();
    store.upload_part(&id, 5_000, &[!snapshot[5_000]]).expect_ok();
    store.finish(&id).assert_rejected(400, "another hash");
    assert!(!store.has_staged_files());
    store.finish(&id).assert_rejected(404, "upload the snapshot again");
    assert_eq!(store.get("YQ=="), "dHdv");
}

#[test]
fn a_snapshot_above_the_limit_is_rejected_before_its_first_byte() {
    let mut store = TestStore::start("");
    store.begin_upload(SNAPSHOT_LIMIT_BYTES - 512 + 32);
    store
        .post(&format!("/restore/begin?size={}", SNAPSHOT_LIMIT_BYTES + 32), b"")
        .assert_rejected(400, "256 MiB");
    store.member.start_request(
        100,
        RequestHead {
            length: Some((SNAPSHOT_LIMIT_BYTES + 32).to_string()),
            ..post_request_head("/restore")
        },
    );
    store.response().assert_rejected(400, "256 MiB");
}

#[test]
fn each_request_of_an_upload_needs_credentials() {
    let (mut store, snapshot) = store_and_snapshot();
    let id = store.begin_upload(snapshot.len());
    store.settings.secret = "sesame".to_owned();
    store.restart();
    store.post("/restore/begin?size=544", b"").assert_rejected(401, "secret");
    store.upload_part(&id, 0, &snapshot).assert_rejected(401, "secret");
    store.finish(&id).assert_rejected(401, "secret");
    for (path, body) in [
        ("/v3/auth/user/add", json!({ "name": "root", "password": "a" })),
        ("/v3/auth/user/add", json!({ "name": "ada", "password": "a" })),
        ("/v3/auth/user/grant", json!({ "user": "root", "role": "root" })),
        ("/v3/auth/enable", json!({})),
    ] {
        assert_eq!(store.call(path, "sesame", body).0, 200, "{path}");
    }
    let (_, ada) = store.call("/v3/auth/authenticate", "", json!({"name": "ada", "password": "a"}));
    for path in ["/restore/begin", "/restore/part", "/restore/finish"] {
        assert_eq!(store.call(path, ada["token"].as_str().unwrap(), json!({})).0, 403, "{path}");
    }
}

#[test]
fn an_alarm_deletes_an_abandoned_upload() {
    let (mut store, _) = store_and_snapshot();
    let id = store.begin_upload(1_000_000 / 512 * 512 + 32);
    store.now += 3_000_000;
    store.upload_part(&id, 0, &[7; 900_000]).expect_ok();
    let sent_at = store.now;
    store.run_until_idle();
    let (alarm, pages) = (store.member.alarm_at().unwrap(), store.rows.0.lock().pages.len());
    assert!((3_599_000..=3_601_000).contains(&(alarm - sent_at)), "{alarm}");
    assert!(store.has_staged_files());
    store.now = alarm;
    store.restart();
    store.member.start();
    store.run_until_idle();
    assert!(!store.has_staged_files() && store.rows.0.lock().pages.len() < pages - 200);
    assert_eq!(store.member.alarm_at(), None);
    store.upload_part(&id, 0, b"a").assert_rejected(404, "expired");
}

#[test]
fn a_single_request_that_stalls_or_is_cancelled_leaves_no_files() {
    let (mut store, snapshot) = store_and_snapshot();
    for call in [100, 101] {
        store.member.start_request(call, post_request_head("/restore?replace=true"));
        store.member.push_body(call, Bytes::copy_from_slice(&snapshot[..5_000]));
        store.member.step(store.now);
        assert!(store.has_staged_files());
        if call == 100 {
            store.response().assert_rejected(504, "deadline");
        } else {
            store.member.cancel(call);
            store.member.step(store.now);
        }
        assert!(!store.has_staged_files());
    }
}

/// Values stay on disk, so their size must not decide whether a snapshot fits.
#[test]
fn a_snapshot_with_large_values_is_restored_in_a_shared_isolate() {
    let mut source = TestStore::start("");
    for _ in 0..16 {
        assert_eq!(source.call("/v3/kv/put", "", put_request(&"AAAB".repeat(300_000))).0, 200);
    }
    let (mut store, snapshot) = (TestStore::start(""), source.snapshot());
    store.member.set_allowance(Some(8 << 20));
    store.post("/restore", &snapshot).assert_rejected(503, "other stores");
    store.member.set_allowance(Some(20 << 20));
    store.post("/restore", &snapshot).expect_ok();
    store.restart();
    store.member.set_allowance(Some(20 << 20));
    let (_, found) = store.call("/v3/kv/range", "", json!({ "key": "YQ==", "count_only": true }));
    assert_eq!(found["count"], "1", "{found}");
}

#[test]
fn cluster_restores_upload_and_cleans_up_interrupted_restore() {
    let (_, snapshot) = store_and_snapshot();
    let mut cluster = TestCluster::start();
    cluster.retry_until_ok(0, "/v3/kv/put", &put_request("dHdv"));
    let upload = |cluster: &mut TestCluster| {
        let begin = format!("/restore/begin?size={}&replace=true", snapshot.len());
        let id =
            cluster.retry_until_ok(0, &begin, &json!({})).0["upload"].as_str().unwrap().to_owned();
        let part =
            cluster.send_request(0, &format!("/restore/part?upload={id}&offset=0"), &snapshot);
        assert_eq!(cluster.await_response(part).0, 200);
        format!("/restore/finish?upload={id}")
    };
    let has_staged_files = |cluster: &TestCluster, index: usize| {
        cluster.rows[index].0.lock().files.keys().any(|name| is_staged(name))
    };
    // In the first round, the coordinator restarts after sending its first chunk. In the second,
    // the client disconnects after another member has converted the snapshot.
    for file in ["restored-snapshot", "restored-ready-"] {
        let finish = upload(&mut cluster);
        let call = cluster.send_request(0, &finish, b"");
        for index in (0..3).cycle() {
            cluster.members[index].step(cluster.now);
            let outputs = cluster.members[index].outputs();
            outputs.into_iter().for_each(|output| cluster.deliver(index, output));
            if cluster.rows[1].0.lock().files.keys().any(|name| name.starts_with(file)) {
                break;
            }
            cluster.now += 1;
        }
        match file {
            "restored-snapshot" => cluster.restart_member(0),
            _ => cluster.members[0].cancel(call),
        }
        let end = cluster.now + 100_000;
        while cluster.now < end {
            cluster.step();
        }
        assert!((0..3).all(|index| !has_staged_files(&cluster, index)), "{file}");
    }

    let finish = upload(&mut cluster);
    for _ in 0..2 {
        cluster.retry_until_ok(0, &finish, &json!({}));
    }
    for index in 0..3 {
        let (found, _) = cluster.retry_until_ok(index, "/v3/kv/range", &json!({ "key": "YQ==" }));
        assert_eq!(found["kvs"][0]["value"], "b25l");
    }
}
