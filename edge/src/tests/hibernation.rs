//! Tests which state survives a member's hibernation, and what the next start costs.

use super::*;
use crate::settings::Retention;

const SECOND: u64 = 1_000;

impl TestStore {
    /// Runs the member until it hibernates.
    pub(super) fn run_until_hibernation(&mut self) {
        let limit = self.now + 60 * SECOND;
        while let Some(next) = self.member.step(self.now) {
            assert_eq!(self.member.outputs(), []);
            assert!(next < limit, "the member does not hibernate");
            self.now = next;
        }
    }

    /// Destroys the Durable Object, and starts a new one at `time`.
    pub(super) fn wake_at(&mut self, time: u64) {
        self.now = time;
        self.restart();
    }

    pub(super) fn call_ok(&mut self, path: &str, token: &str, body: Value) -> Value {
        let (status, response) = self.call(path, token, body);
        assert_eq!(status, 200, "{path}: {response}");
        response
    }

    fn http_get(&mut self, path: &str, token: Option<&str>) -> HttpResponse {
        self.last_call += 1;
        let (method, path, token) = ("GET".to_owned(), path.to_owned(), token.map(str::to_owned));
        self.member.start_request(
            self.last_call,
            RequestHead { method, path, token, ..RequestHead::default() },
        );
        let [Output::Response { response, .. }] = &self.outputs()[..] else {
            panic!("no response")
        };
        response.clone()
    }

    fn take_pages_read(&self) -> usize {
        std::mem::take(&mut self.rows.0.lock().pages_read)
    }

    /// Opens a watch on a WebSocket, either from the saved state of an earlier one or with
    /// `requests`.
    fn open_watch(&mut self, saved: Option<Vec<u8>>, requests: &[Value]) -> u32 {
        self.last_call += 1;
        let (method, path, host) = ("POST".into(), "/v3/watch".into(), "localhost".into());
        let head =
            RequestHead { method, path, host, saved, is_socket: true, ..RequestHead::default() };
        self.member.start_request(self.last_call, head);
        self.member.set_response_window(self.last_call, usize::MAX);
        for request in requests {
            self.member.push_body(self.last_call, request.to_string().into());
        }
        self.last_call
    }

    /// Runs the member, and returns its next stream responses.
    fn stream_responses(&mut self) -> Vec<Value> {
        let result = |output| match output {
            Output::Chunk { data, .. } => {
                Some(serde_json::from_slice::<Value>(&data).unwrap()["result"].take())
            }
            _ => None,
        };
        self.outputs().into_iter().filter_map(result).collect()
    }
}

#[test]
fn a_lease_expires_on_time_across_restarts_and_hibernation() {
    let mut store = TestStore::start("");
    store.call_ok("/v3/lease/grant", "", json!({ "TTL": 100, "ID": 7 }));
    store.call_ok("/v3/kv/put", "", json!({ "key": "YQ==", "value": "MQ==", "lease": 7 }));
    store.wake_at(store.now + 60 * SECOND);
    let renewal = store.send_request("/v3/lease/keepalive", "", &json!({ "ID": 7 }));
    store.member.end_body(renewal);
    store.member.set_response_window(renewal, 1_000);
    assert_eq!(store.stream_responses()[0]["TTL"], "100");
    let renewed = store.now;
    store.run_until_hibernation();
    for seconds in [20, 40, 80, 99] {
        store.wake_at(renewed + seconds * SECOND);
        assert_eq!(store.get("YQ=="), "MQ==", "{seconds}");
    }
    // Deadlines are rounded up to milliseconds.
    store.wake_at(renewed + 100 * SECOND + 1);
    assert_eq!(store.get("YQ=="), Value::Null);
    assert!(store.rows.metadata_names("lease-").is_empty());
}

#[test]
fn a_token_survives_hibernation_until_it_expires_or_the_password_changes() {
    let mut store = TestStore::start("sesame");
    let root = json!({ "name": "root", "password": "pw" });
    store.call_ok("/v3/auth/user/add", "sesame", root.clone());
    store.call_ok("/v3/auth/role/add", "sesame", json!({ "name": "root" }));
    store.call_ok("/v3/auth/user/grant", "sesame", json!({ "user": "root", "role": "root" }));
    store.call_ok("/v3/auth/enable", "sesame", json!({}));
    let mut log_in =
        || store.call_ok("/v3/auth/authenticate", "", root.clone())["token"].to_string();
    let (used, unused) = (log_in(), log_in());
    let (used, unused) = (used.trim_matches('"'), unused.trim_matches('"'));
    let range = || json!({ "key": "YQ==" });
    for _ in 0..2 {
        store.run_until_hibernation();
        store.wake_at(store.now + 200 * SECOND);
        store.call_ok("/v3/kv/range", used, range());
    }
    assert_eq!(store.call("/v3/kv/range", unused, range()).0, 401);
    let metrics = [None, Some(unused), Some(used), Some("sesame")];
    assert_eq!(metrics.map(|token| store.http_get("/metrics", token).status), [400, 401, 200, 200]);
    store.call_ok("/v3/auth/user/changepw", used, root);
    store.restart();
    assert_eq!(store.call("/v3/kv/range", used, range()).0, 401);
}

#[test]
fn wake_up_reads_few_pages_and_health_check_reads_none() {
    let mut store = TestStore::start("sesame");
    for round in 0..3 {
        for number in 0..400 {
            let put = json!({ "key": format!("{number:04}"), "value": "dnZ2".repeat(4_000) });
            store.call_ok("/v3/kv/put", "sesame", put);
        }
        let revision = store.call_ok("/v3/kv/deleterange", "sesame", json!({ "key": "0007" }));
        if round == 1 {
            let revision = &revision["header"]["revision"];
            store.call_ok("/v3/kv/compaction", "sesame", json!({ "revision": revision }));
        }
        let hash = store.call_ok("/v3/maintenance/hashkv", "sesame", json!({}))["hash"].take();
        let paths = ["/health", "/livez", "/readyz", "/version"];
        let awake = paths.map(|path| store.http_get(path, None));
        for _ in 0..2 {
            store.run_until_hibernation();
            store.restart();
            let files = store.rows.0.lock().files.len();
            assert!(files < 10, "{files} files are left of the log");
            store.take_pages_read();
            assert_eq!(paths.map(|path| store.http_get(path, None)), awake);
            assert_eq!(store.call("/v3/kv/range", "wrong", json!({})).0, 401);
            assert!(store.take_pages_read() == 0 && !store.member.has_started());
            let all = json!({ "key": "AA==", "range_end": "AA==", "count_only": true });
            assert_eq!(store.call_ok("/v3/kv/range", "sesame", all)["count"], "399");
            let (read, stored) = (store.take_pages_read(), store.rows.0.lock().pages.len());
            assert!(read < 200 && stored > 1_200, "{read} of {stored}");
        }
        assert_eq!(store.call_ok("/v3/maintenance/hashkv", "sesame", json!({}))["hash"], hash);
    }
}

#[test]
fn a_watch_on_a_socket_resumes_after_hibernation() {
    let mut store = TestStore::start("");
    store.call_ok("/v3/lease/grant", "", json!({ "TTL": 100, "ID": 7 }));
    let deadline = store.now + 100 * SECOND + 1;
    store.call_ok("/v3/kv/put", "", json!({ "key": "YQ==", "value": "MQ==", "lease": 7 }));
    let create = |create| json!({ "create_request": create });
    let requests = [
        create(json!({ "key": "Yg==", "progress_notify": true })),
        create(json!({ "key": "YQ==", "prev_kv": true, "start_revision": 2 })),
    ];
    let watch = store.open_watch(None, &requests);
    assert_eq!(store.stream_responses().len(), 3, "two are created, and one has an event");
    store.run_until_hibernation();
    assert_eq!(store.member.alarm_at(), Some(deadline));
    let saved = store.member.saved_stream(watch);
    store.wake_at(deadline);
    let watch = store.open_watch(saved, &[]);
    let [deleted] = &store.stream_responses()[..] else { panic!("not one response") };
    assert_eq!(deleted["watch_id"], "1");
    assert_eq!(deleted["events"][0]["type"], "DELETE");
    assert_eq!(deleted["events"][0]["prev_kv"]["value"], "MQ==");

    store.run_until_hibernation();
    let (saved, progress_at) = (store.member.saved_stream(watch), store.member.alarm_at());
    store.wake_at(progress_at.unwrap());
    let watch = store.open_watch(saved, &[]);
    assert_eq!(store.stream_responses()[0]["header"]["revision"], "3");
    store.member.push_body(watch, requests[0].to_string().into());
    assert_eq!(store.stream_responses()[0]["watch_id"], "2");
}

#[test]
fn automatic_compaction_keeps_its_schedule_across_hibernation() {
    const HOUR: u64 = 3_600 * SECOND;
    for (retention, oldest) in [(Retention::Millis(HOUR * 5 / 2), 4), (Retention::Revisions(2), 5)]
    {
        let mut store = TestStore::start("");
        store.settings.retention = Some(retention);
        // One revision in each hour, from 2 to 7.
        for _ in 0..6 {
            store.wake_at(store.now + HOUR);
            store.call_ok("/v3/kv/put", "", put_request("MQ=="));
            store.run_until_hibernation();
        }
        let mut status =
            |at| store.call("/v3/kv/range", "", json!({ "key": "YQ==", "revision": at })).0;
        assert_eq!([status(oldest - 2), status(oldest)], [400, 200], "{retention:?}");
    }
}

#[test]
fn a_socket_with_a_partial_request_keeps_the_member_awake() {
    let mut store = TestStore::start("");
    let watch = store.open_watch(None, &[]);
    let create = json!({ "create_request": { "key": "YQ==" } }).to_string();
    let (begin, end) = create.split_at(10);
    // The partial request arrives first together with a complete one, and then alone.
    for (first, created) in [(format!("{create}{begin}"), 1), (begin.to_owned(), 0)] {
        store.member.push_body(watch, first.into());
        match created {
            0 => _ = store.member.step(store.now),
            _ => assert_eq!(store.stream_responses().len(), created),
        }
        assert!(!store.member.may_hibernate());
        store.member.push_body(watch, format!("{end}\n").into());
        assert_eq!(store.stream_responses()[0]["created"], true);
        assert!(store.member.may_hibernate());
    }
}
