//! Tests what may follow the request in a body.

use super::upload::post_request_head;
use super::*;

const TXN: &str = r#"{"success":[{"request_put":{"key":"YQ=="}}]}"#;

impl TestStore {
    /// Sends a body in these chunks, and returns the response. A socket's body never ends.
    fn send_chunks(&mut self, path: &str, is_socket: bool, chunks: &[&str]) -> HttpResponse {
        self.last_call += 1;
        let head = RequestHead { is_socket, ..post_request_head(path) };
        self.member.start_request(self.last_call, head);
        for chunk in chunks {
            self.member.push_body(self.last_call, Bytes::copy_from_slice(chunk.as_bytes()));
        }
        if !is_socket {
            self.member.end_body(self.last_call);
        }
        match self.outputs().pop() {
            Some(Output::Response { response, .. }) => response,
            other => panic!("not a response: {other:?}"),
        }
    }
}

#[test]
fn only_whitespace_may_follow_a_transaction() {
    let mut store = TestStore::start("");
    let closed_early = format!(r#"{TXN},"compare":[{{"key":"YQ==","version":9}}]}}"#);
    for (is_socket, chunks) in [
        (false, &[&*closed_early][..]),
        (false, &[TXN, "\n", TXN]),
        (false, &[TXN, " ", "x"]),
        (true, &[&closed_early, "\n"]),
        (true, &[TXN, "}", "\n"]),
    ] {
        let response = store.send_chunks("/v3/kv/txn", is_socket, chunks);
        let text = String::from_utf8_lossy(&response.body);
        assert!(response.status == 400 && text.contains("check its braces"), "{chunks:?}: {text}");
    }
    let (_, found) = store.call("/v3/kv/range", "", json!({ "key": "YQ==" }));
    assert_eq!(found["header"]["revision"], "1");

    for is_socket in [false, true] {
        assert_eq!(store.send_chunks("/v3/kv/txn", is_socket, &[TXN, " \t", "\n"]).status, 200);
    }
    // As in etcd, text after any other request is ignored.
    assert_eq!(store.send_chunks("/v3/kv/put", false, &[r#"{"key":"YQ=="}x"#]).status, 200);
}

#[test]
fn a_large_transaction_times_out_if_its_body_does_not_end() {
    let mut store = TestStore::start("");
    let value = "A".repeat(2 * SMALL_BYTES);
    let start = format!(r#"{{"success":[{{"request_put":{{"key":"YQ==","value":"{value}"#);
    let chunks = [&*start, r#""}}]}"#, " "];
    assert_eq!(store.send_chunks("/v3/kv/txn", true, &chunks).status, 504);
    assert_eq!(store.send_chunks("/v3/kv/txn", false, &chunks).status, 200);
}
