//! Tests the limits that `docs/edge.md` states for leases, events and memory.

use super::*;

const KEYS_PER_TXN: usize = 100;

/// A store with any number of members.
trait StoreClient {
    fn post(&mut self, path: &str, body: Value) -> (u16, Value);

    /// Writes keys of 30 bytes. Returns the number of the first key in the first rejected
    /// transaction, and the error.
    fn fill(&mut self, numbers: Range<usize>, lease: u64) -> Option<(usize, Value)> {
        let put = |number| json!({ "request_put": { "key": key(number), "lease": lease } });
        numbers.clone().step_by(KEYS_PER_TXN).find_map(|first| {
            let puts: Vec<_> = (first..numbers.end.min(first + KEYS_PER_TXN)).map(put).collect();
            let (status, response) = self.post("/v3/kv/txn", json!({ "success": puts }));
            (status != 200).then_some((first, response))
        })
    }

    /// Opens a watch, makes a request, and returns the watch's next response.
    fn watch(&mut self, create: Value, path: &str, body: Value) -> Value;
}

fn key(number: usize) -> String {
    STANDARD.encode(format!("{number:030}"))
}

/// Parses the second line of a watch stream, which is the first response after `created`; `None` if
/// it is incomplete.
fn second_line(text: &[u8]) -> Option<Value> {
    let line = text.split_inclusive(|byte| *byte == b'\n').nth(1)?.strip_suffix(b"\n")?;
    Some(serde_json::from_slice::<Value>(line).unwrap()["result"].take())
}

impl StoreClient for TestStore {
    fn post(&mut self, path: &str, body: Value) -> (u16, Value) {
        self.call(path, "", body)
    }

    fn watch(&mut self, create: Value, path: &str, body: Value) -> Value {
        let (watch, mut text) = (self.send_request("/v3/watch", "", &create), Vec::new());
        self.member.set_response_window(watch, usize::MAX);
        let mut request = Some((path, body));
        loop {
            for output in self.outputs() {
                if let Output::Chunk { data, .. } = output {
                    text.extend(data);
                }
            }
            if let Some((path, body)) = request.take() {
                self.send_request(path, "", &body);
            }
            if let Some(response) = second_line(&text) {
                self.member.cancel(watch);
                return response;
            }
        }
    }
}

impl StoreClient for TestCluster {
    fn post(&mut self, path: &str, body: Value) -> (u16, Value) {
        let call = self.send_request(0, path, body.to_string().as_bytes());
        while !self.responses.contains_key(&call) {
            self.step();
        }
        let (status, response, _) = self.await_response(call);
        (status, response)
    }

    fn watch(&mut self, create: Value, path: &str, body: Value) -> Value {
        let watch = self.send_request(0, "/v3/watch", create.to_string().as_bytes());
        self.step();
        self.post(path, body);
        loop {
            if let Some(response) = second_line(&self.chunks[&watch]) {
                self.members[0].cancel(watch);
                return response;
            }
            self.step();
        }
    }
}

fn start_cluster() -> TestCluster {
    let mut cluster = TestCluster::start();
    cluster.leader();
    cluster
}

fn watch_all_request() -> Value {
    json!({ "create_request": { "key": "AA==", "range_end": "AA==" } })
}

fn check_keys_per_lease(mut store: impl StoreClient, documented: usize) {
    store.post("/v3/lease/grant", json!({ "TTL": 100_000, "ID": 7 }));
    let (keys, rejection) = store.fill(0..2 * documented, 7).expect("a rejection");
    assert!((documented..documented + 1_100).contains(&keys), "{keys}");
    assert_eq!(rejection["code"], 8);
    assert!(rejection["message"].as_str().unwrap().contains("use another lease"), "{rejection}");
    assert_eq!(store.fill(keys..keys + 1, 0), None);
    // Watchers receive all the deletions when a lease with the maximum number of keys is revoked.
    let response = store.watch(watch_all_request(), "/v3/lease/revoke", json!({ "ID": 7 }));
    assert_eq!(
        response["events"].as_array().map(Vec::len),
        Some(keys),
        "{}",
        response["cancel_reason"]
    );
}

#[test]
fn a_lease_accepts_the_documented_number_of_keys() {
    check_keys_per_lease(TestStore::start(""), 28_000);
    check_keys_per_lease(start_cluster(), 16_000);
}

fn check_events_per_revision(mut store: impl StoreClient, documented: usize) {
    let mut delete = |keys: usize| {
        assert_eq!(store.fill(0..keys, 0), None);
        let all = json!({ "key": "AA==", "range_end": "AA==" });
        store.watch(watch_all_request(), "/v3/kv/deleterange", all)
    };
    let response = delete(documented);
    assert_eq!(response["events"].as_array().map(Vec::len), Some(documented));
    let response = delete(documented + 1);
    assert!(response["canceled"] == true && response["compact_revision"].is_string(), "{response}");
}

#[test]
fn watchers_get_the_documented_number_of_changes_in_one_revision() {
    check_events_per_revision(TestStore::start(""), 65_536);
    check_events_per_revision(start_cluster(), 16_384);
}

#[test]
fn overfull_store_rejects_deletes_until_compacted() {
    let mut cluster = start_cluster();
    assert_eq!(cluster.fill(0..3, 0), None);
    LIVE_BYTES.set(30 << 20);
    for number in 0..3 {
        let (_, rejection) = cluster.post("/v3/kv/deleterange", json!({ "key": key(number) }));
        let advice = format!("compact to revision {}, and try again", number + 2);
        assert!(rejection["message"].as_str().unwrap().ends_with(&advice), "{rejection}");
        assert_eq!(cluster.post("/v3/kv/compaction", json!({ "revision": number + 2 })).0, 200);
        let (_, response) = cluster.post("/v3/kv/deleterange", json!({ "key": key(number) }));
        assert_eq!(response["deleted"], "1");
    }
}

#[test]
fn all_members_reject_puts_while_one_isolate_is_out_of_memory() {
    let mut cluster = start_cluster();
    let put = put_request("MQ==").to_string();
    let put_at = |cluster: &mut TestCluster, index| {
        let call = cluster.send_request(index, "/v3/kv/put", put.as_bytes());
        cluster.await_response(call).1
    };
    for full in 0..3 {
        cluster.members[full].set_allowance(Some(0));
        cluster.step();
        let end = cluster.now + 10_000;
        while cluster.now < end {
            let rejected =
                (0..3).filter(|index| put_at(&mut cluster, *index)["code"] == 14).count();
            assert_eq!(rejected, 3);
        }
        cluster.retry_until_ok((full + 1) % 3, "/v3/kv/deleterange", &json!({ "key": "YQ==" }));
        cluster.members[full].set_allowance(None);
        for index in 0..3 {
            let (_, took) = cluster.retry_until_ok(index, "/v3/kv/put", &json!({ "key": "YQ==" }));
            assert!(took < 3_000, "{took} ms");
        }
    }
}
