//! Requests as etcd's log shows them: in protobuf's text format, with sizes in place of values.
//!
//! Operators and their scripts search these lines for keys.

use std::fmt::{Display, Write};

use super::coraclepb::command::Request as Command;
use super::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use super::etcdserverpb::range_request::{SortOrder, SortTarget};
use super::etcdserverpb::request_op::Request as Operation;
use super::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

/// A builder for protobuf's text format. Fields with the default value are omitted.
#[derive(Default)]
struct ProtoText(String);

impl ProtoText {
    fn field(mut self, name: &str, value: impl Display) -> ProtoText {
        // Writing to a String cannot fail.
        _ = write!(self.0, "{name}:{value} ");
        self
    }

    fn bytes(self, name: &str, value: &[u8]) -> ProtoText {
        if value.is_empty() { self } else { self.field(name, quoted(value)) }
    }

    fn number(self, name: &str, value: i64) -> ProtoText {
        if value == 0 { self } else { self.field(name, value) }
    }

    fn flag(self, name: &str, value: bool) -> ProtoText {
        if value { self.field(name, true) } else { self }
    }
}

/// Quotes bytes like Go's protobuf library.
fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from("\"");
    for byte in bytes {
        match byte {
            b'\n' => text.push_str("\\n"),
            b'\r' => text.push_str("\\r"),
            b'\t' => text.push_str("\\t"),
            b'"' => text.push_str("\\\""),
            b'\\' => text.push_str("\\\\"),
            b' '..=b'~' => text.push(char::from(*byte)),
            // Writing to a String cannot fail.
            _ => _ = write!(text, "\\{byte:03o}"),
        }
    }
    text + "\""
}

pub fn range(request: &RangeRequest) -> String {
    let order = SortOrder::try_from(request.sort_order).unwrap_or(SortOrder::None);
    let target = SortTarget::try_from(request.sort_target).unwrap_or(SortTarget::Key);
    let mut text = ProtoText::default()
        .bytes("key", &request.key)
        .bytes("range_end", &request.range_end)
        .number("limit", request.limit)
        .number("revision", request.revision);
    if order != SortOrder::None {
        text = text.field("sort_order", order.as_str_name());
    }
    if target != SortTarget::Key {
        text = text.field("sort_target", target.as_str_name());
    }
    text.flag("serializable", request.serializable)
        .flag("keys_only", request.keys_only)
        .flag("count_only", request.count_only)
        .number("min_mod_revision", request.min_mod_revision)
        .number("max_mod_revision", request.max_mod_revision)
        .number("min_create_revision", request.min_create_revision)
        .number("max_create_revision", request.max_create_revision)
        .0
}

pub fn put(request: &PutRequest) -> String {
    ProtoText::default()
        .bytes("key", &request.key)
        .number("value_size", request.value.len() as i64)
        .number("lease", request.lease)
        .flag("prev_kv", request.prev_kv)
        .flag("ignore_value", request.ignore_value)
        .flag("ignore_lease", request.ignore_lease)
        .0
}

pub fn delete_range(request: &DeleteRangeRequest) -> String {
    ProtoText::default()
        .bytes("key", &request.key)
        .bytes("range_end", &request.range_end)
        .flag("prev_kv", request.prev_kv)
        .0
}

pub fn txn(request: &TxnRequest) -> String {
    let operations = |list: &[RequestOp]| list.iter().map(operation).collect::<Vec<_>>().join(" ");
    let compares: Vec<_> = request.compare.iter().map(compare).collect();
    format!(
        "compare:<{}> success:<{}> failure:<{}>",
        compares.join(" "),
        operations(&request.success),
        operations(&request.failure)
    )
}

fn operation(operation: &RequestOp) -> String {
    match &operation.request {
        Some(Operation::RequestRange(request)) => format!("request_range:<{}>", range(request)),
        Some(Operation::RequestPut(request)) => format!("request_put:<{}>", put(request)),
        Some(Operation::RequestDeleteRange(request)) => {
            format!("request_delete_range:<{}>", delete_range(request))
        }
        Some(Operation::RequestTxn(request)) => format!("request_txn:<{}>", txn(request)),
        None => String::new(),
    }
}

fn compare(compare: &Compare) -> String {
    let result = CompareResult::try_from(compare.result).unwrap_or(CompareResult::Equal);
    let target = CompareTarget::try_from(compare.target).unwrap_or(CompareTarget::Version);
    let mut text = ProtoText::default();
    if result != CompareResult::Equal {
        text = text.field("result", result.as_str_name());
    }
    if target != CompareTarget::Version {
        text = text.field("target", target.as_str_name());
    }
    text = text.bytes("key", &compare.key);
    text = match &compare.target_union {
        Some(TargetUnion::Version(version)) => text.field("version", version),
        Some(TargetUnion::CreateRevision(revision)) => text.field("create_revision", revision),
        Some(TargetUnion::ModRevision(revision)) => text.field("mod_revision", revision),
        Some(TargetUnion::Value(value)) => text.field("value_size", value.len()),
        Some(TargetUnion::Lease(lease)) => text.field("lease", lease),
        None => text,
    };
    text.bytes("range_end", &compare.range_end).0
}

/// Formats a command for the member's log output. Commands without keys are shown only if etcd logs
/// them.
pub fn command(command: &Command) -> String {
    match command {
        Command::Put(request) => format!("put:<{}>", put(request)),
        Command::DeleteRange(request) => format!("delete_range:<{}>", delete_range(request)),
        Command::Txn(request) => format!("txn:<{}>", txn(request)),
        Command::Compaction(request) => {
            let text = ProtoText::default().number("revision", request.revision);
            format!("compaction:<{}>", text.flag("physical", request.physical).0)
        }
        Command::LeaseGrant(request) => {
            format!("lease_grant:<ttl:{}-second id:{:016x}>", request.ttl, request.id)
        }
        Command::LeaseRevoke(request) => format!("lease_revoke:<id:{:016x}>", request.id),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn log_01_requests_are_logged_without_their_values() {
        let put = PutRequest {
            key: Bytes::from_static(b"a\"\x01\xff"),
            value: Bytes::from_static(b"secret"),
            lease: 5,
            ..<_>::default()
        };
        assert_eq!(super::put(&put), r#"key:"a\"\001\377" value_size:6 lease:5 "#);
        let pods = RangeRequest {
            key: Bytes::from_static(b"/registry/pods/"),
            range_end: Bytes::from_static(b"/registry/pods0"),
            limit: 500,
            sort_order: SortOrder::Descend as i32,
            keys_only: true,
            ..<_>::default()
        };
        let text = r#"key:"/registry/pods/" range_end:"/registry/pods0" limit:500 "#;
        assert_eq!(range(&pods), format!("{text}sort_order:DESCEND keys_only:true "));
        let compare = |target: CompareTarget, union| Compare {
            target: target as i32,
            key: Bytes::from_static(b"k"),
            target_union: Some(union),
            ..<_>::default()
        };
        let secret = TargetUnion::Value(Bytes::from_static(b"secret"));
        let txn = TxnRequest {
            compare: vec![
                compare(CompareTarget::Mod, TargetUnion::ModRevision(0)),
                compare(CompareTarget::Value, secret),
            ],
            success: vec![RequestOp { request: Some(Operation::RequestPut(put)) }],
            failure: Vec::new(),
        };
        assert_eq!(
            command(&Command::Txn(txn)),
            r#"txn:<compare:<target:MOD key:"k" mod_revision:0  target:VALUE key:"k" value_size:6 "#
                .to_owned()
                + r#"> success:<request_put:<key:"a\"\001\377" value_size:6 lease:5 >> failure:<>>"#
        );
    }
}
