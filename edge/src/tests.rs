//! Tests a member outside a Durable Object, with its rows in an in-memory map.

mod body;
mod hibernation;
mod leases;
mod limits;
mod quota;
mod upload;
mod wake_cost;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use coracle_core::platform::{Disk, File, MemoryDisk, SplitMix64};
use coracle_core::sync::Mutex;
use prost::Message;
use serde_json::{Value, json};

use crate::budget::SMALL_BYTES;
use crate::disk::{FileRow, PAGE_BYTES, PageDisk, RowStore};
use crate::member::Member;
use crate::peers::{Content, PeerEnvelope};
use crate::settings::MemberSettings;
use crate::{HttpResponse, MemoryGauge, Output, RequestHead};

/// A database in memory. Clones share their content.
#[derive(Clone, Default)]
struct MapRows(Arc<Mutex<Tables>>);

#[derive(Default)]
struct Tables {
    pages: BTreeMap<u64, Vec<u8>>,
    files: BTreeMap<String, FileRow>,
    metadata: BTreeMap<String, Vec<u8>>,
    pages_read: usize,
    /// Number of page and metadata rows written.
    rows_written: usize,
}

impl RowStore for MapRows {
    fn read_page(&self, id: u64, page: &mut [u8]) {
        self.0.lock().pages_read += 1;
        if let Some(data) = self.0.lock().pages.get(&id) {
            page[..data.len()].copy_from_slice(data);
        }
    }

    fn write_page(&self, id: u64, data: &[u8]) {
        self.0.lock().rows_written += 1;
        self.0.lock().pages.insert(id, data.to_vec());
    }

    fn remove_pages(&self, ids: Range<u64>) {
        self.0.lock().pages.retain(|id, _| !ids.contains(id));
    }

    fn files(&self) -> Vec<FileRow> {
        self.0.lock().files.values().cloned().collect()
    }

    fn write_file(&self, file: &FileRow) {
        self.0.lock().files.insert(file.name.clone(), file.clone());
    }

    fn remove_file(&self, name: &str) {
        self.0.lock().files.remove(name);
    }

    fn read_metadata(&self, name: &str) -> Option<Vec<u8>> {
        self.0.lock().metadata.get(name).cloned()
    }

    fn write_metadata(&self, name: &str, data: &[u8]) {
        self.0.lock().rows_written += 1;
        self.0.lock().metadata.insert(name.to_owned(), data.to_vec());
    }

    fn metadata_names(&self, prefix: &str) -> Vec<String> {
        let notes = &self.0.lock().metadata;
        notes.keys().filter(|name| name.starts_with(prefix)).cloned().collect()
    }

    fn remove_metadata(&self, prefix: &str) {
        self.0.lock().metadata.retain(|name, _| !name.starts_with(prefix));
    }
}

thread_local! {
    /// The allocated bytes that the memory gauge reports to each member of a test.
    static LIVE_BYTES: Cell<usize> = const { Cell::new(0) };
}
const GAUGE: MemoryGauge = MemoryGauge { live: || LIVE_BYTES.get(), size: || 0 };

fn read_all(file: &dyn File) -> Vec<u8> {
    let mut bytes = vec![1; file.len().unwrap() as usize];
    file.read_exact_at(0, &mut bytes).unwrap();
    bytes
}

#[test]
fn page_disk_matches_in_memory_disk() {
    let mut random = SplitMix64(7);
    let rows = MapRows::default();
    let (mut disk, model) = (PageDisk::open(Box::new(rows.clone())), MemoryDisk::default());
    for _ in 0..2_000 {
        let name = ["a", "b", "c"][random.next_u64() as usize % 3];
        let offset = random.next_u64() % (5 * PAGE_BYTES as u64);
        match random.next_u64() % 10 {
            0 => {
                let removed = [disk.remove(name).is_ok(), model.remove(name).is_ok()];
                assert_eq!(removed[0], removed[1]);
            }
            1 => disk.commit(),
            2 => {
                disk.commit();
                disk = PageDisk::open(Box::new(rows.clone()));
            }
            3 | 4 => {
                disk.open(name, true).unwrap().set_len(offset).unwrap();
                model.open(name, true).unwrap().set_len(offset).unwrap();
            }
            kind => {
                let byte = if kind == 5 { 0 } else { random.next_u64() as u8 };
                let data = vec![byte; random.next_u64() as usize % (2 * PAGE_BYTES)];
                disk.open(name, true).unwrap().write_at(offset, &data).unwrap();
                model.open(name, true).unwrap().write_at(offset, &data).unwrap();
            }
        }
        assert_eq!(disk.list().unwrap(), model.list().unwrap());
        for name in model.list().unwrap() {
            let [one, other] = [disk.open(&name, false), model.open(&name, false)];
            assert!(read_all(&*one.unwrap()) == read_all(&*other.unwrap()), "{name} differs");
        }
    }
}

#[test]
fn unlinked_file_stays_readable_until_closed_then_is_freed() {
    let rows = MapRows::default();
    let disk = PageDisk::open(Box::new(rows.clone()));
    let file = disk.open("a", true).unwrap();
    file.write_at(0, &[7; 10_000]).unwrap();
    disk.commit();
    disk.remove("a").unwrap();
    disk.commit();
    assert_eq!(read_all(&*file), [7; 10_000]);
    // A new object starts with the same rows.
    let next = PageDisk::open(Box::new(rows.clone()));
    next.commit();
    let left = rows.0.lock();
    assert!(left.pages.is_empty() && left.files.is_empty());
}

/// A single-member test store, with its clock and clients.
struct TestStore {
    member: Member,
    now: u64,
    last_call: u32,
    settings: MemberSettings,
    rows: MapRows,
}

impl TestStore {
    fn start(secret: &str) -> TestStore {
        let settings = MemberSettings {
            members: 1,
            number: 1,
            url: "http://localhost:8787".to_owned(),
            secret: secret.to_owned(),
            ..MemberSettings::default()
        };
        let rows = MapRows::default();
        let member = Member::new(Box::new(rows.clone()), settings.clone(), 1_000_000, GAUGE);
        TestStore { member, now: 1_000_000, last_call: 0, settings, rows }
    }

    /// Replaces the object by a new one with the same rows, without a shutdown.
    fn restart(&mut self) {
        let (rows, settings) = (Box::new(self.rows.clone()), self.settings.clone());
        self.member = Member::new(rows, settings, self.now, GAUGE);
    }

    /// Sends a request.
    fn send_request(&mut self, path: &str, token: &str, body: &Value) -> u32 {
        self.last_call += 1;
        let head = RequestHead {
            method: "POST".to_owned(),
            path: path.to_owned(),
            host: "localhost".to_owned(),
            token: (!token.is_empty()).then(|| token.to_owned()),
            ..RequestHead::default()
        };
        self.member.start_request(self.last_call, head);
        self.member.push_body(self.last_call, Bytes::from(body.to_string()));
        self.last_call
    }

    /// Runs the member until there is an output.
    fn outputs(&mut self) -> Vec<Output> {
        for _ in 0..10_000 {
            let next = self.member.step(self.now);
            assert_eq!(self.member.stop_reason(), None);
            let outputs = self.member.outputs();
            if !outputs.is_empty() {
                return outputs;
            }
            self.now = next.unwrap();
        }
        panic!("there is no answer");
    }

    /// Sends a request, and returns the status and the JSON of the response.
    fn call(&mut self, path: &str, token: &str, body: Value) -> (u16, Value) {
        let call = self.send_request(path, token, &body);
        self.member.end_body(call);
        match &self.outputs()[..] {
            [Output::Response { call: responded, response: HttpResponse { status, body, .. } }] => {
                assert_eq!(*responded, call);
                (*status, serde_json::from_slice(body).unwrap())
            }
            other => panic!("not one answer: {other:?}"),
        }
    }

    /// Saves a snapshot, as `ctl snapshot save` does.
    fn snapshot(&mut self) -> Vec<u8> {
        let save = self.send_request("/v3/maintenance/snapshot", "", &json!({}));
        self.member.end_body(save);
        let mut snapshot = Vec::new();
        let mut has_ended = false;
        while !has_ended {
            self.member.set_response_window(save, 1 << 20);
            for output in self.outputs() {
                match output {
                    Output::Chunk { data, .. } => {
                        let line: Value = serde_json::from_slice(&data).unwrap();
                        let blob = line["result"]["blob"].as_str().unwrap_or_default();
                        snapshot.extend(STANDARD.decode(blob).unwrap());
                    }
                    output => has_ended = matches!(output, Output::End { .. }),
                }
            }
        }
        snapshot
    }

    /// Reads the value of `key`.
    fn get(&mut self, key: &str) -> Value {
        let (status, response) = self.call("/v3/kv/range", "", json!({ "key": key }));
        assert_eq!(status, 200, "{response}");
        response["kvs"][0]["value"].clone()
    }
}

#[test]
fn acknowledged_writes_survive_eviction() {
    let mut store = TestStore::start("");
    for number in 0..200 {
        let put = json!({ "key": "YQ==", "value": format!("{number:04}") });
        assert_eq!(store.call("/v3/kv/put", "", put).0, 200);
        if number % 20 == 7 {
            store.restart();
        }
        assert_eq!(store.get("YQ=="), format!("{number:04}"));
    }
}

#[test]
fn requests_in_one_step_batch_their_row_writes() {
    let mut store = TestStore::start("");
    store.call("/v3/kv/put", "", json!({ "key": "YQ==" }));
    let mut responses = 0;
    for _ in 0..100 {
        let call = store.send_request("/v3/kv/put", "", &json!({ "key": "YQ==" }));
        store.member.end_body(call);
    }
    while responses < 100 {
        responses += store.outputs().len();
    }
    assert_eq!(store.get("YQ=="), Value::Null, "an empty value");
}

#[test]
fn without_authentication_a_store_requires_its_secret() {
    let mut store = TestStore::start("sesame");
    let put = || json!({ "key": "YQ==", "value": "YQ==" });
    for token in ["", "Sesame", "Bearer", "sesame "] {
        let (status, response) = store.call("/v3/kv/put", token, put());
        assert_eq!((status, &response["code"]), (401, &json!(16)), "{token}");
    }
    assert_eq!(store.call("/v3/kv/put", "sesame", put()).0, 200);
    assert_eq!(store.call("/v3/kv/put", "Bearer sesame", put()).0, 200);
    // Changes the secret, but not the data.
    store.settings.secret = "other".to_owned();
    store.restart();
    assert_eq!(store.call("/v3/kv/put", "sesame", put()).0, 401);
    let (_, response) = store.call("/v3/kv/range", "other", json!({ "key": "YQ==" }));
    assert_eq!(response["kvs"][0]["version"], "2");
}

#[test]
fn without_a_secret_only_bindings_are_served() {
    let mut store = TestStore::start("");
    let from = |host: &str, origin: Option<&str>| RequestHead {
        method: "POST".to_owned(),
        path: "/v3/kv/range".to_owned(),
        host: host.to_owned(),
        origin: origin.map(str::to_owned),
        ..RequestHead::default()
    };
    for (call, head, expected) in [
        (1, from("127.0.0.1", None), 200),
        (2, from("coracle.example", None), 401),
        (3, from("localhost", Some("https://example.com")), 401),
        (4, RequestHead { is_from_network: true, ..from("localhost", None) }, 401),
    ] {
        store.member.start_request(call, head);
        store.member.push_body(call, Bytes::from_static(b"{\"key\":\"YQ==\"}"));
        let [Output::Response { response, .. }] = &store.outputs()[..] else { panic!("no answer") };
        assert_eq!(response.status, expected, "{call}");
    }
}

#[test]
fn enabled_auth_accepts_tokens_instead_of_the_secret() {
    let mut store = TestStore::start("sesame");
    let mut ok = |path: &str, body| {
        let (status, response) = store.call(path, "sesame", body);
        assert_eq!(status, 200, "{path}: {response}");
    };
    ok("/v3/auth/user/add", json!({ "name": "root", "password": "pw" }));
    ok("/v3/auth/role/add", json!({ "name": "root" }));
    ok("/v3/auth/user/grant", json!({ "user": "root", "role": "root" }));
    ok("/v3/auth/enable", json!({}));
    let range = || json!({ "key": "YQ==" });
    assert_eq!(store.call("/v3/kv/range", "sesame", range()).0, 401);
    let log_in = json!({ "name": "root", "password": "pw" });
    let (status, response) = store.call("/v3/auth/authenticate", "", log_in);
    assert_eq!(status, 200, "{response}");
    let token = response["token"].as_str().unwrap().to_owned();
    assert_eq!(store.call("/v3/kv/range", &token, range()).0, 200);
}

#[test]
fn snapshot_restore_replaces_the_data() {
    let mut store = TestStore::start("");
    store.call("/v3/kv/put", "", put_request("b25l"));
    let snapshot = store.snapshot();
    store.call("/v3/kv/put", "", put_request("dHdv"));
    let restore = |store: &mut TestStore, snapshot: &[u8]| {
        store.last_call += 1;
        let head = upload::post_request_head("/restore?replace=true");
        store.member.start_request(store.last_call, head);
        for chunk in snapshot.chunks(10_000) {
            store.member.push_body(store.last_call, Bytes::copy_from_slice(chunk));
        }
        store.member.end_body(store.last_call);
        match &store.outputs()[..] {
            [Output::Response { response, .. }] => response.status,
            other => panic!("not one answer: {other:?}"),
        }
    };
    let mut broken = snapshot.clone();
    broken[5_000] ^= 1;
    for wrong in [&broken[..], &snapshot[..snapshot.len() - 1], b""] {
        assert_eq!(restore(&mut store, wrong), 400);
        assert!(!store.member.is_replaced());
    }
    assert_eq!(store.get("YQ=="), "dHdv");
    assert_eq!(restore(&mut store, &snapshot), 200);
    assert!(store.member.is_replaced());
    for _ in 0..2 {
        store.restart();
        assert_eq!(store.get("YQ=="), "b25l");
    }
    assert_eq!(store.call("/v3/kv/put", "", put_request("dHdv")).0, 200);
}

/// A three-member test cluster. Messages between the members arrive immediately.
struct TestCluster {
    members: Vec<Member>,
    rows: Vec<MapRows>,
    now: u64,
    last_call: u32,
    /// The index of the member that is isolated from the others.
    isolated: Option<usize>,
    /// The index of a member that receives no `Adopt`.
    misses_adopt: Option<usize>,
    /// Calls in flight, each with the index of its member.
    in_flight: BTreeMap<u32, usize>,
    responses: BTreeMap<u32, HttpResponse>,
    /// The chunks of each chunked response received so far.
    chunks: BTreeMap<u32, Vec<u8>>,
}

impl TestCluster {
    fn start() -> TestCluster {
        let rows: Vec<MapRows> = (0..3).map(|_| MapRows::default()).collect();
        let members =
            (0..3).map(|index| TestCluster::start_member(&rows, index, 1_000_000)).collect();
        let (last_call, isolated, misses_adopt, in_flight, responses, chunks) = Default::default();
        TestCluster {
            members,
            rows,
            now: 1_000_000,
            last_call,
            isolated,
            misses_adopt,
            in_flight,
            responses,
            chunks,
        }
    }

    fn start_member(rows: &[MapRows], index: usize, now: u64) -> Member {
        let number = index as u32 + 1;
        let settings = MemberSettings { members: 3, number, ..MemberSettings::default() };
        let mut member = Member::new(Box::new(rows[index].clone()), settings, now, GAUGE);
        member.start();
        member
    }

    /// Replaces the object of a member, without a shutdown.
    fn restart_member(&mut self, index: usize) {
        self.members[index] = TestCluster::start_member(&self.rows, index, self.now);
        for (call, _) in self.in_flight.extract_if(.., |_, in_flight| *in_flight == index) {
            let response =
                HttpResponse { status: 503, headers: BTreeMap::new(), body: "{}".into() };
            self.responses.insert(call, response);
        }
    }

    fn send_request(&mut self, index: usize, path: &str, body: &[u8]) -> u32 {
        self.last_call += 1;
        let (method, host) = ("POST".to_owned(), "localhost".to_owned());
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let head = RequestHead {
            method,
            host,
            path: path.into(),
            query: query.into(),
            ..RequestHead::default()
        };
        let member = &mut self.members[index];
        member.start_request(self.last_call, head);
        member.push_body(self.last_call, Bytes::copy_from_slice(body));
        member.end_body(self.last_call);
        member.set_response_window(self.last_call, usize::MAX);
        self.in_flight.insert(self.last_call, index);
        self.last_call
    }

    /// Runs all members until none has anything to do, and then advances the clock to the next
    /// timer.
    fn step(&mut self) {
        let mut next = u64::MAX;
        let mut is_quiet = false;
        while !is_quiet {
            (is_quiet, next) = (true, u64::MAX);
            for index in 0..3 {
                next = next.min(self.members[index].step(self.now).unwrap_or(u64::MAX));
                let outputs = self.members[index].outputs();
                is_quiet &= outputs.is_empty();
                outputs.into_iter().for_each(|output| self.deliver(index, output));
                if self.members[index].is_replaced() {
                    self.restart_member(index);
                }
                assert_eq!(self.members[index].stop_reason(), None);
            }
        }
        self.now = next.max(self.now + 1);
    }

    fn deliver(&mut self, from: usize, output: Output) {
        match output {
            Output::ToPeer { message, to, data } => {
                let to = to as usize - 1;
                let misses = self.misses_adopt == Some(to) && is_adopt(&data);
                if misses
                    || self.isolated.is_some_and(|isolated| isolated == from || isolated == to)
                {
                    return self.members[from].on_peer_response(message, None);
                }
                // Encode the sender's index in the message ID.
                self.members[to].on_peer_message(message * 3 + from as u64, data);
            }
            Output::PeerResponse { message, data } => {
                let in_flight = (message % 3) as usize;
                self.members[in_flight].on_peer_response(message / 3, Some(data));
            }
            Output::Response { call, response } => {
                self.in_flight.remove(&call);
                self.responses.insert(call, response);
            }
            Output::Chunk { call, data } => self.chunks.entry(call).or_default().extend(data),
            Output::End { call } => {
                let body = self.chunks.remove(&call).unwrap_or_default().into();
                let response = HttpResponse { status: 200, headers: BTreeMap::new(), body };
                self.deliver(from, Output::Response { call, response });
            }
            _ => {}
        }
    }

    /// Waits for the response to a call, and returns its status, body and latency.
    fn await_response(&mut self, call: u32) -> (u16, Value, u64) {
        let start = self.now;
        while self.now < start + 60_000 {
            if let Some(response) = self.responses.remove(&call) {
                let json = serde_json::from_slice(&response.body).unwrap();
                return (response.status, json, self.now - start);
            }
            self.step();
        }
        panic!("call {call} has no answer");
    }

    /// Retries a request until it succeeds. Returns the response and the total duration.
    fn retry_until_ok(&mut self, index: usize, path: &str, body: &Value) -> (Value, u64) {
        let start = self.now;
        loop {
            let call = self.send_request(index, path, body.to_string().as_bytes());
            let (status, json, _) = self.await_response(call);
            if status == 200 {
                return (json, self.now - start);
            }
            assert!(self.now < start + 60_000, "{path}: {json}");
        }
    }

    /// The index of the leader.
    fn leader(&mut self) -> usize {
        loop {
            for index in 0..3 {
                let (status, _) = self.retry_until_ok(index, "/v3/maintenance/status", &json!({}));
                if status["leader"] == status["header"]["member_id"] {
                    return index;
                }
            }
        }
    }
}

fn is_adopt(message: &[u8]) -> bool {
    matches!(PeerEnvelope::decode(message).unwrap().content, Some(Content::Adopt(_)))
}

fn put_request(value: &str) -> Value {
    json!({ "key": "YQ==", "value": value })
}

#[test]
fn failover_takes_only_seconds() {
    let mut cluster = TestCluster::start();
    let mut longest = 0;
    for round in 0..20 {
        let leader = cluster.leader();
        let value = format!("{round:04}");
        cluster.retry_until_ok(leader, "/v3/kv/put", &put_request(&value));
        cluster.isolated = Some(leader);
        let (found, took) =
            cluster.retry_until_ok((leader + 1) % 3, "/v3/kv/range", &json!({ "key": "YQ==" }));
        assert_eq!(found["kvs"][0]["value"], value);
        longest = longest.max(took);
        cluster.restart_member(leader);
        cluster.isolated = None;
    }
    assert!(longest <= 5_000, "{longest} ms");
}

#[test]
fn an_isolated_leader_serves_no_stale_read() {
    let mut cluster = TestCluster::start();
    let leader = cluster.leader();
    cluster.retry_until_ok(leader, "/v3/kv/put", &put_request("b25l"));
    cluster.isolated = Some(leader);
    let before = cluster.send_request(leader, "/v3/kv/range", br#"{"key":"YQ=="}"#);
    cluster.retry_until_ok((leader + 1) % 3, "/v3/kv/put", &put_request("dHdv"));
    let after = cluster.send_request(leader, "/v3/kv/range", br#"{"key":"YQ=="}"#);
    for call in [before, after] {
        let (status, response, _) = cluster.await_response(call);
        assert_eq!(status, 503, "{response}");
    }
    cluster.isolated = None;
    let (found, _) = cluster.retry_until_ok(leader, "/v3/kv/range", &json!({ "key": "YQ==" }));
    assert_eq!(found["kvs"][0]["value"], "dHdv");
}

#[test]
fn a_snapshot_is_restored_in_all_members_or_in_none() {
    let mut store = TestStore::start("");
    store.call("/v3/kv/put", "", put_request("b25l"));
    let snapshot = store.snapshot();
    let mut cluster = TestCluster::start();
    cluster.retry_until_ok(0, "/v3/kv/put", &put_request("dHdv"));
    let range = json!({ "key": "YQ==" });
    // One member is isolated, so nothing changes.
    cluster.isolated = Some(2);
    let rejected = cluster.send_request(0, "/restore?replace=true", &snapshot);
    let (status, response, _) = cluster.await_response(rejected);
    assert_eq!(status, 400, "{response}");
    cluster.isolated = None;
    for index in 0..3 {
        assert_eq!(
            cluster.retry_until_ok(index, "/v3/kv/range", &range).0["kvs"][0]["value"],
            "dHdv"
        );
    }
    let restored = cluster.send_request(1, "/restore?replace=true", &snapshot);
    assert_eq!(cluster.await_response(restored).0, 200);
    for index in 0..3 {
        assert_eq!(
            cluster.retry_until_ok(index, "/v3/kv/range", &range).0["kvs"][0]["value"],
            "b25l"
        );
    }
    cluster.retry_until_ok(2, "/v3/kv/put", &put_request("dHdv"));
}

#[test]
fn a_member_that_missed_adopt_still_adopts_the_restored_state() {
    let mut store = TestStore::start("");
    store.call("/v3/kv/put", "", put_request("b25l"));
    let snapshot = store.snapshot();
    let mut cluster = TestCluster::start();
    cluster.retry_until_ok(0, "/v3/kv/put", &put_request("dHdv"));
    cluster.misses_adopt = Some(2);
    let restored = cluster.send_request(0, "/restore?replace=true", &snapshot);
    assert_eq!(cluster.await_response(restored).0, 200);
    let (found, _) = cluster.retry_until_ok(2, "/v3/kv/range", &json!({ "key": "YQ==" }));
    assert_eq!(found["kvs"][0]["value"], "b25l");
}

#[test]
fn a_watch_gets_backpressure_from_its_client() {
    let mut store = TestStore::start("");
    let create = json!({ "create_request": { "key": "YQ==" } });
    let watch = store.send_request("/v3/watch", "", &create);
    assert_eq!(store.outputs(), [Output::Begin { call: watch }]);
    assert!(!store.member.may_hibernate());
    // The window fits the first response and the start of the second.
    store.member.set_response_window(watch, 200);
    let created = store.outputs();
    assert!(matches!(created[..], [Output::Chunk { .. }]), "{created:?}");
    let mut events = 0;
    for _ in 0..3 {
        let call = store.send_request("/v3/kv/put", "", &json!({ "key": "YQ==" }));
        store.member.end_body(call);
        let outputs = store.outputs();
        events += outputs.iter().filter(|output| matches!(output, Output::Chunk { .. })).count();
    }
    assert_eq!(events, 1, "one was left to take");
    store.member.set_response_window(watch, 2);
    let rest = store.outputs();
    let Output::Chunk { data, .. } = &rest[0] else { panic!("{rest:?}") };
    let line: Value = serde_json::from_slice(data).unwrap();
    // The events that were waiting arrive together.
    assert_eq!(line["result"]["events"].as_array().map(Vec::len), Some(1), "{line}");
    store.member.cancel(watch);
    store.member.step(store.now);
    assert!(store.member.may_hibernate());
}

#[test]
fn a_disconnected_client_leaves_the_queue_of_a_lock() {
    let mut store = TestStore::start("");
    let lock = || json!({ "name": "bA==" });
    let (_, first) = store.call("/v3/lock/lock", "", lock());
    let second = store.send_request("/v3/lock/lock", "", &lock());
    store.member.end_body(second);
    let third = store.send_request("/v3/lock/lock", "", &lock());
    store.member.end_body(third);
    store.member.step(store.now);
    store.member.cancel(second);
    let unlock = store.send_request("/v3/lock/unlock", "", &json!({ "key": first["key"] }));
    store.member.end_body(unlock);
    let responded = |output| match output {
        Output::Response { call, response } => (call, response.status),
        other => panic!("{other:?}"),
    };
    let mut responses: Vec<_> = store.outputs().into_iter().map(responded).collect();
    responses.sort_unstable();
    assert_eq!(responses, [(third, 200), (unlock, 200)]);
}

#[test]
fn body_window_accounts_for_unread_bytes() {
    let mut store = TestStore::start("");
    let head =
        RequestHead { method: "POST".into(), path: "/v3/kv/put".into(), ..RequestHead::default() };
    let head = RequestHead { host: "localhost".into(), ..head };
    store.member.start_request(1, head);
    store.member.push_body(1, Bytes::from_static(b"{\"key\":"));
    assert_eq!(store.member.body_window(1), Some(SMALL_BYTES - 7));
    // The member must start first.
    let mut steps = 0;
    while store.member.body_window(1) < Some(SMALL_BYTES) {
        steps += 1;
        assert!(steps < 1_000, "nothing reads the body");
        store.now = store.member.step(store.now).unwrap_or(store.now + 1);
    }
}
