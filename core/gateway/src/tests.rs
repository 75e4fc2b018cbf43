//! Tests the conversion between JSON and protobuf messages.

use coracle_core::api::etcdserverpb as pb;
use coracle_core::api::mvccpb;

use serde_json::json;

use super::*;

fn parse_request<M: Message + Default>(path: &str, json: &str) -> Result<M, String> {
    let method = find(path).unwrap_or_else(|| panic!("no method at {path}"));
    let bytes = method.request_from_json(json.as_bytes()).map_err(|error| error.to_string())?;
    Ok(M::decode(&bytes[..]).unwrap())
}

fn reply_json(path: &str, message: &impl Message) -> String {
    find(path).unwrap().reply_to_json(&message.encode_to_vec()).unwrap()
}

#[test]
fn routes_and_rpcs_cover_each_other() {
    for route in ROUTES {
        assert!(find(route.path).is_some(), "{} leads nowhere", route.path);
    }
    let pool = DescriptorPool::decode(DESCRIPTORS).unwrap();
    let routed = |service: &str, rpc: &str| {
        ROUTES.iter().any(|route| route.service == service && route.rpc == rpc)
    };
    let mut without = Vec::new();
    for service in pool.services() {
        for method in service.methods() {
            if !routed(service.full_name(), method.name()) {
                without.push(method.name().to_owned());
            }
        }
    }
    assert_eq!(without, ["RangeStream"]);
}

#[test]
fn gw_02_replies_use_etcds_json_encoding() {
    let header = pb::ResponseHeader { cluster_id: u64::MAX, revision: 3, ..Default::default() };
    let kv = mvccpb::KeyValue {
        key: "k".into(),
        value: vec![0xfb, 0xff, 0xfe].into(),
        create_revision: 2,
        mod_revision: 3,
        version: 2,
        lease: 0,
    };
    let range = pb::RangeResponse { header: Some(header), kvs: vec![kv], more: false, count: 1 };
    assert_eq!(
        reply_json("/v3/kv/range", &range),
        "{\"header\":{\"cluster_id\":\"18446744073709551615\",\"revision\":\"3\"},\
         \"kvs\":[{\"key\":\"aw==\",\"create_revision\":\"2\",\"mod_revision\":\"3\",\
         \"version\":\"2\",\"value\":\"+//+\"}],\"count\":\"1\"}"
    );
    let hash = pb::HashKvResponse { hash: 7, hash_revision: 1, ..Default::default() };
    assert_eq!(reply_json("/v3/maintenance/hashkv", &hash), r#"{"hash":7,"hash_revision":"1"}"#);
    let alarm = pb::AlarmMember { member_id: 5, alarm: pb::AlarmType::Nospace as i32 };
    let alarms = pb::AlarmResponse { header: None, alarms: vec![alarm] };
    assert_eq!(
        reply_json("/v3/maintenance/alarm", &alarms),
        r#"{"alarms":[{"memberID":"5","alarm":"NOSPACE"}]}"#
    );
}

#[test]
fn gw_03_requests_accept_all_proto3_json_variants() {
    let expected = pb::RangeRequest {
        key: "k".into(),
        range_end: vec![0xfb, 0xff].into(),
        limit: 5,
        sort_order: 2,
        serializable: true,
        ..Default::default()
    };
    for json in [
        r#"{"key":"aw==","range_end":"+/8=","limit":5,"sort_order":"DESCEND","serializable":true}"#,
        r#"{"key":"aw==","rangeEnd":"-_8=","limit":"5","sortOrder":2,"serializable":true}"#,
        r#"{"key":"aw","rangeEnd":"-_8","limit":"5","sortOrder":2,"serializable":true,"x":[{}]}"#,
    ] {
        assert_eq!(parse_request("/v3/kv/range", json), Ok(expected.clone()), "{json}");
    }
    assert_eq!(parse_request("/v3/kv/range", " \n"), Ok(pb::RangeRequest::default()));
    let unset = r#"{"sort_order":null}"#;
    assert_eq!(parse_request("/v3/kv/range", unset), Ok(pb::RangeRequest::default()));
    assert_eq!(parse_request("/v3/kv/range", r#"{"key":null}"#), Ok(pb::RangeRequest::default()));
    let put = pb::PutRequest { key: "a".into(), ..Default::default() };
    let op = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) };
    let txn = pb::TxnRequest { success: vec![op], ..Default::default() };
    for name in ["request_put", "requestPut"] {
        let json = format!("{{\"success\":[{{\"{name}\":{{\"key\":\"YQ==\"}}}}]}}");
        assert_eq!(parse_request("/v3/kv/txn", &json), Ok(txn.clone()));
    }
}

#[test]
fn gw_03_invalid_requests_are_rejected() {
    for json in [
        "{",
        "nonsense",
        "[]",
        "7",
        r#"{"key":5}"#,
        r#"{"key":"*"}"#,
        r#"{"limit":"five"}"#,
        r#"{"limit":1.5}"#,
        r#"{"limit":9223372036854775808}"#,
        r#"{"serializable":"true"}"#,
        r#"{"key":"aw=="} {}"#,
    ] {
        assert!(parse_request::<pb::RangeRequest>("/v3/kv/range", json).is_err(), "{json}");
    }
    let deep = "[".repeat(100_000);
    assert!(parse_request::<pb::TxnRequest>("/v3/kv/txn", &format!("{{\"x\":{deep}")).is_err());
}

/// The error for a request, which must be rejected.
fn rejection(path: &str, json: &str) -> String {
    find(path).unwrap().request_from_json(json.as_bytes()).expect_err(json).to_string()
}

/// A transaction at the top level, and nested in each branch of others.
fn at_each_depth(txn: &str) -> [String; 3] {
    let nested = format!(r#"{{"compare":[{{"key":"aw=="}}],"success":[{{"request_txn":{txn}}}]}}"#);
    let deeper = format!(r#"{{"failure":[{{"request_put":{{}}}},{{"requestTxn":{nested}}}]}}"#);
    [txn.to_owned(), nested, deeper]
}

#[test]
fn unknown_enum_values_are_rejected_in_every_request() {
    for (path, json) in [
        ("/v3/kv/range", r#"{"sort_order":"SIDEWAYS"}"#),
        ("/v3/kv/range", r#"{"sortTarget":"mod"}"#),
        ("/v3/kv/txn", r#"{"success":[{"request_range":{"sort_order":"DESC"}}]}"#),
        ("/v3/watch", r#"{"create_request":{"filters":["NOPUT","NO_DELETE"]}}"#),
        ("/v3/watch", r#"{"create_request":{"filters":[2]}}"#),
        ("/v3/auth/role/grant", r#"{"perm":{"permType":"READ_WRITE"}}"#),
        ("/v3/auth/role/grant", r#"{"perm":{"permType":-1}}"#),
        ("/v3/maintenance/alarm", r#"{"action":"DEACTIVATE","alarm":""}"#),
    ] {
        assert!(rejection(path, json).starts_with("invalid value "), "{json}");
    }
    let long = format!(r#"{{"sort_order":"{}"}}"#, "é".repeat(10_000));
    assert!(rejection("/v3/kv/range", &long).len() < 200);
}

#[test]
fn a_misspelt_comparison_is_rejected() {
    for (fields, expected) in [
        (r#""result":"NOTEQUAL""#, r#""NOTEQUAL" for "result": use one of EQUAL, GREATER, LESS, "#),
        (r#""result":4"#, r#"invalid value 4 for "result""#),
        (r#""target":"MODIFIED""#, r#"invalid value "MODIFIED" for "target""#),
        (r#""reslt":"LESS""#, r#"unknown field "reslt" in a comparison: use one of result, "#),
        (r#""target":"MOD","mod_revison":7"#, r#"unknown field "mod_revison""#),
        (r#""result":"LESS","result":"EQUAL""#, r#"duplicate field "result""#),
        (r#""modRevision":"7""#, r#"with "mod_revision" needs "target": "MOD""#),
        (r#""version":7,"target":"CREATE""#, r#"needs "target": "VERSION""#),
        (r#""target":"VALUE","create_revision":0"#, r#"needs "target": "CREATE""#),
        (r#""value":"""#, r#"needs "target": "VALUE""#),
        (r#""lease":0"#, r#"needs "target": "LEASE""#),
    ] {
        let txn = format!(r#"{{"compare":[{{"key":"aw=="}},{{"key":"aw==",{fields}}}]}}"#);
        for json in at_each_depth(&txn) {
            let error = rejection("/v3/kv/txn", &json);
            assert!(error.contains(expected), "{json}: {error}");
        }
    }
}

#[test]
fn a_transaction_cannot_lose_its_comparisons() {
    let unknown = "in a transaction without comparisons: use one of compare, success, failure";
    for (txn, expected) in [
        (r#"{"compares":[{"key":"aw=="}],"success":[]}"#, unknown),
        (r#"{"compare":[],"if":[{"key":"aw=="}]}"#, unknown),
        (r#"{"Compare":[{"key":"aw=="}],"compare":null}"#, unknown),
        (r#"{"compare":[{"key":"aw=="}],"compare":[{"key":"bA=="}]}"#, "duplicate field"),
        (r#"{"success":[{"compare":[{"key":"aw=="}],"request_put":{}}]}"#, "in an operation"),
        (r#"{"compare":[{"key":"aw=="}],"compares":[{"key":"bA=="}]}"#, "in a transaction:"),
        (r#"{"compare":[{"key":"aw=="}],"sucess":[{"requestPut":{}}]}"#, "in a transaction:"),
    ] {
        for json in at_each_depth(txn) {
            let error = rejection("/v3/kv/txn", &json);
            assert!(error.contains(expected), "{json}: {error}");
        }
    }
}

#[test]
fn unambiguous_transactions_and_all_replies_are_parsed_leniently() {
    let method = find("/v3/kv/txn").unwrap();
    for txn in [
        r#"{"compare":[{"key":"aw=="}],"newer":{"result":"X"}}"#,
        r#"{"compare":null,"success":[{"request_put":{"key":"aw==","newer":1},"newer":1}]}"#,
        r#"{"compare":[{"target":"MOD"},{"target":2,"result":3,"modRevision":"7","rangeEnd":""}]}"#,
        r#"{"compare":[{"value":"","version":null,"target":"VALUE","result":null}]}"#,
        r#"{"compare":[{"target":"LEASE","lease":"7"},{"version":7}]}"#,
        // Each of these tests that the key does not exist, whichever target applies.
        r#"{"compare":[{"create_revision":0},{"target":"CREATE","version":"0"}]}"#,
    ] {
        for json in at_each_depth(txn) {
            method.request_from_json(json.as_bytes()).expect(&json);
        }
    }
    let reply = br#"{"newer":1,"alarms":[{"alarm":"NEWER"},{"alarm":9}]}"#;
    find("/v3/maintenance/alarm").unwrap().reply_from_json(reply).unwrap();
}

#[test]
fn gw_05_grpc_codes_map_to_http_statuses() {
    let statuses: Vec<u16> = (0..=16).map(http_status).collect();
    assert_eq!(
        statuses,
        [200, 499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 501, 500, 503, 500, 401]
    );
}

#[test]
fn gw_04_error_bodies_match_etcd() {
    let form = ErrorFormat::Current;
    assert_eq!(error_reply(5, "Not Found", form), r#"{"code":5,"message":"Not Found"}"#);
    let old = error_reply(5, "Not Found", ErrorFormat::WithErrorKey);
    assert_eq!(old, r#"{"code":5,"error":"Not Found","message":"Not Found"}"#);
    assert_eq!(error_line(14, "x", form), "{\"error\":{\"code\":14,\"message\":\"x\"}}\n");
}

#[test]
fn gw_06_stream_errors_for_old_clients_have_the_http_status() {
    for (code, status, text) in
        [(14, 503, "Service Unavailable"), (16, 401, "Unauthorized"), (1, 408, "Request Timeout")]
    {
        let line = error_line(code, "x", ErrorFormat::WithErrorKey);
        let expected = format!(
            "{{\"error\":{{\"code\":{code},\"grpc_code\":{code},\"http_code\":{status},\
             \"http_status\":\"{text}\",\"message\":\"x\"}}}}\n"
        );
        assert_eq!(line, expected);
    }
}

#[test]
fn gw_06_values_are_split_from_chunks_of_any_length() {
    let body = br#" {"a":"}\"{"}{"b":[{},{}]}
        7 "x{" {"c":"\\"}"#;
    let expected = [r#"{"a":"}\"{"}"#, r#"{"b":[{},{}]}"#, "7", r#""x{""#, r#"{"c":"\\"}"#];
    for size in 1..=body.len() {
        let mut reader = JsonSplitter::default();
        let mut values = Vec::new();
        for chunk in body.chunks(size) {
            reader.push(chunk, usize::MAX).unwrap();
            while let Some(value) = reader.take() {
                values.push(String::from_utf8(value.to_vec()).unwrap());
            }
        }
        assert_eq!(values, expected, "in pieces of {size}");
        assert_eq!(reader.take_remainder(), None);
    }
    let mut reader = JsonSplitter::default();
    reader.push(b" {\"a\":", 6).unwrap();
    let rejection = "grpc: received message larger than max (7 bytes of JSON vs. 6)";
    assert_eq!(reader.push(b"1", 6), Err(rejection.to_owned()));
    assert_eq!(reader.take(), None);
    assert_eq!(reader.take_remainder().as_deref(), Some(&b"{\"a\":"[..]));
}

#[test]
fn gw_10_openapi_lists_every_path_and_its_messages() {
    let document: serde_json::Value = serde_json::from_str(&openapi::document("3.7.0")).unwrap();
    let mut documented: Vec<_> = document["paths"].as_object().unwrap().keys().cloned().collect();
    documented.sort_unstable();
    let mut served: Vec<_> = paths().map(str::to_owned).collect();
    served.sort_unstable();
    assert_eq!(documented, served);
    let schemas = document["components"]["schemas"].as_object().unwrap();
    let text = document.to_string();
    let mut rest = text.as_str();
    while let Some((_, behind)) = rest.split_once("#/components/schemas/") {
        let (name, behind) = behind.split_once('"').unwrap();
        assert!(schemas.contains_key(name), "{name} is mentioned and missing");
        rest = behind;
    }
    let put = &document["paths"]["/v3/kv/put"]["post"];
    assert_eq!(put["operationId"], "KV_Put");
    let fields = &schemas["etcdserverpb.PutRequest"]["properties"];
    assert_eq!(fields["key"], json!({ "type": "string", "format": "byte" }));
    assert_eq!(fields["lease"], json!({ "type": "string", "format": "int64" }));
    assert_eq!(fields["prev_kv"], json!({ "type": "boolean" }));
    let order = &schemas["etcdserverpb.RangeRequest.SortOrder"];
    assert_eq!(order["enum"], json!(["NONE", "ASCEND", "DESCEND"]));
    let watch = &document["paths"]["/v3/watch"]["post"]["responses"]["200"]["content"];
    let result = &watch["application/json"]["schema"]["properties"]["result"]["$ref"];
    assert_eq!(result, "#/components/schemas/etcdserverpb.WatchResponse");
}

#[test]
fn a_chunked_reply_has_the_same_json_as_an_unchunked_one() {
    use pb::response_op::Response;
    let kv = mvccpb::KeyValue { key: "k".into(), version: 1, ..Default::default() };
    let header = Some(pb::ResponseHeader { revision: 3, ..Default::default() });
    let range = pb::RangeResponse { header, kvs: vec![kv; 3], more: true, count: 4 };
    let op = |response| pb::ResponseOp { response: Some(response) };
    let empty = op(Response::ResponseRange(pb::RangeResponse::default()));
    let responses = vec![op(Response::ResponseRange(range)), empty];
    let nested = pb::TxnResponse { header: None, succeeded: false, responses: responses.clone() };
    let responses = [responses, vec![op(Response::ResponseTxn(nested))]].concat();
    let txn = pb::TxnResponse { header, succeeded: true, responses };
    let (encoded, expected) =
        (bytes::Bytes::from(txn.encode_to_vec()), reply_json("/v3/kv/txn", &txn));
    // Find the valid chunk boundaries. In this message, each field's tag and length (or value) take
    // two bytes, and only a key has further content that is not a nested field.
    let (mut ends, mut at) = (Vec::new(), 0);
    while at < encoded.len() {
        at += if encoded[at..].starts_with(b"\x0a\x01k") { 3 } else { 2 };
        ends.push(at);
    }
    let mut writer = find("/v3/kv/txn").unwrap().reply_writer();
    for stride in 1..=ends.len() {
        let (mut json, mut start) = (String::new(), 0);
        for &end in ends.chunks(stride).map(|ends| ends.last().unwrap()) {
            json += &writer.write_line(encoded.slice(start..end), end == encoded.len()).unwrap();
            start = end;
        }
        assert_eq!(json, format!("{{\"result\":{expected}}}\n"), "{stride}");
    }
}
