//! Short labels for requests and responses in the web UI's diagrams.

use coracle_core::api::etcdserverpb::compare::{CompareResult, TargetUnion};
use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::{Compare, RangeResponse, RequestOp};
use coracle_core::trace::Change;

use crate::protocol::queries::activity::{Comparison, KeyRange, Operand, Operator};

/// The maximum number of bytes of a key or value in a label.
const LABEL_BYTES_MAX: usize = 80;

/// A key or value as a string, truncated if it is long.
pub(crate) fn truncated_string(bytes: &[u8]) -> String {
    match bytes.get(..LABEL_BYTES_MAX).filter(|_| bytes.len() > LABEL_BYTES_MAX) {
        Some(start) => format!("{}…", String::from_utf8_lossy(start)),
        None => String::from_utf8_lossy(bytes).into_owned(),
    }
}

pub(crate) fn format_key_value(key: &[u8], value: &[u8]) -> String {
    format!("{}={}", truncated_string(key), truncated_string(value))
}

pub(crate) fn key_range(key: &[u8], end: &[u8]) -> KeyRange {
    KeyRange { key: key.to_vec(), end: end.to_vec() }
}

/// Formats an etcdctl command with a key range as its arguments.
pub(crate) fn format_range_command(name: &str, range: &KeyRange) -> String {
    let key = truncated_string(&range.key);
    match range.end.as_slice() {
        [] => format!("{name} {key}"),
        [0] if range.key == [0] => format!("{name} \"\" --prefix"),
        [0] => format!("{name} {key} --from-key"),
        _ if range.is_prefix() => format!("{name} {key} --prefix"),
        end => format!("{name} {key} {}", truncated_string(end)),
    }
}

pub(crate) fn format_operation(operation: &RequestOp) -> String {
    match &operation.request {
        Some(Operation::RequestPut(put)) => {
            format!("put {} {}", truncated_string(&put.key), truncated_string(&put.value))
        }
        Some(Operation::RequestRange(get)) => {
            format_range_command("get", &key_range(&get.key, &get.range_end))
        }
        Some(Operation::RequestDeleteRange(del)) => {
            format_range_command("del", &key_range(&del.key, &del.range_end))
        }
        Some(Operation::RequestTxn(_)) | None => "txn".to_owned(),
    }
}

pub(crate) fn comparison(compare: &Compare) -> Comparison {
    let operator = match compare.result() {
        CompareResult::Equal => Operator::Equal,
        CompareResult::NotEqual => Operator::NotEqual,
        CompareResult::Less => Operator::Less,
        CompareResult::Greater => Operator::Greater,
    };
    let operand = match &compare.target_union {
        Some(TargetUnion::Value(value)) => Operand::Value(value.to_vec()),
        Some(TargetUnion::CreateRevision(revision)) => Operand::Create(*revision),
        Some(TargetUnion::ModRevision(revision)) => Operand::Mod(*revision),
        Some(TargetUnion::Lease(lease)) => Operand::Lease(*lease),
        Some(TargetUnion::Version(version)) => Operand::Version(*version),
        None => Operand::Version(0),
    };
    Comparison { key: compare.key.to_vec(), operator, operand }
}

/// The label for the response to a get.
pub(crate) fn range_result(response: &RangeResponse) -> String {
    match (response.count, response.kvs.as_slice()) {
        (0, _) => "no such key".to_owned(),
        (1, [only]) if !only.value.is_empty() => format_key_value(&only.key, &only.value),
        (1, _) => "1 key".to_owned(),
        (count, some) if response.more => format!("{} of {count} keys", some.len()),
        (count, _) => format!("{count} keys"),
    }
}

/// The label for a log entry whose request is unknown or has no label of its own.
pub fn default_entry_label(change: &Change) -> String {
    match change {
        Change::MemberPublish { .. } | Change::ClusterVersionSet { .. } => "start-up".to_owned(),
        Change::Membership { voters, .. } => format!("{} voters", voters.len()),
        Change::MemberAdd { .. } => "member add".to_owned(),
        Change::MemberRemove { .. } => "member remove".to_owned(),
        Change::MemberPromote { .. } => "promote".to_owned(),
        Change::LeaseGrant { ttl, .. } => format!("lease of {ttl} s"),
        Change::LeaseRevoke { .. } => "lease ends".to_owned(),
        Change::RevisionRaise { .. } => "recovery".to_owned(),
        Change::Txn { .. } => "txn".to_owned(),
        other => super::format_command(other),
    }
}
