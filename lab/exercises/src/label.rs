//! Short request labels for the diagram's arrows. The details are in the event's full text.
//!
//! `subject` is the key or prefix in the heading of the store's lane, so labels can omit it.

use coracle_core::api::etcdserverpb::compare::{CompareResult, TargetUnion};
use coracle_core::api::etcdserverpb::request_op::Request;
use coracle_core::api::etcdserverpb::{Compare, PutRequest, RequestOp, TxnRequest};
use coracle_core::humanize::truncated;
use coracle_lab::protocol::Method;

use crate::describe::{self, decode_or_default, join_with, lossy_string, quoted};
use crate::sandbox::Tool;

/// The prefix of the label for a cache change.
pub(crate) const CACHE_PREFIX: &str = "cache: ";
const KEY_CHARS_MAX: usize = 24;
/// A longer key segment is usually a lease ID, which is abbreviated to four digits.
const SEGMENT_CHARS_MAX: usize = 14;

pub(crate) fn abbreviate_key(key: &[u8], subject: &str) -> String {
    let key = lossy_string(key);
    let is_prefix = subject.ends_with('/');
    let rest = key.strip_prefix(subject).filter(|rest| is_prefix != rest.is_empty());
    let short = |part: &str| {
        let is_id = part.len() > SEGMENT_CHARS_MAX && part.bytes().all(|it| it.is_ascii_hexdigit());
        if is_id { truncated(part, 4) } else { part.to_owned() }
    };
    let parts: Vec<String> = rest.unwrap_or(&key).split('/').map(short).collect();
    truncated(&parts.join("/"), KEY_CHARS_MAX)
}

/// Formats a value, in quotes unless it is a number.
pub(crate) fn format_value(value: &[u8]) -> String {
    let value = lossy_string(value);
    if value.parse::<i32>().is_ok() { value } else { quoted(&value) }
}

/// Joins the non-empty words with spaces.
fn join_words(words: &[&str]) -> String {
    words.iter().filter(|word| !word.is_empty()).copied().collect::<Vec<_>>().join(" ")
}

pub(crate) fn request(method: Method, data: &[u8], subject: &str) -> String {
    match method {
        Method::Put => put(&decode_or_default(data), subject),
        Method::Txn => txn(&decode_or_default(data), subject),
        _ => describe::request(method, data),
    }
}

pub(crate) fn tool(tool: &Tool) -> String {
    let (words, token) = match tool {
        Tool::Read { token } => ("read".to_owned(), token),
        Tool::Write { text, token } => (format!("write {}", quoted(text)), token),
        Tool::Work | Tool::Run { .. } => return describe::tool(tool),
    };
    join_words(&[&words, &token.map(|token| format!("with token {token}")).unwrap_or_default()])
}

/// The label of a put. It omits a long value, which the revision in the store's lane shows.
fn put(request: &PutRequest, subject: &str) -> String {
    let key = abbreviate_key(&request.key, subject);
    let value =
        Some(format_value(&request.value)).filter(|it| key.is_empty() || !it.starts_with('"'));
    let lease = if request.lease == 0 { "" } else { "with lease" };
    join_words(&["put", &key, &value.unwrap_or_default(), lease])
}

fn txn(request: &TxnRequest, subject: &str) -> String {
    let operation = |operation: &&RequestOp| match &operation.request {
        Some(Request::RequestRange(it)) => describe::range(it),
        Some(Request::RequestPut(it)) => put(it, subject),
        Some(Request::RequestDeleteRange(it)) => {
            join_words(&["delete", &abbreviate_key(&it.key, subject)])
        }
        _ => "txn".to_owned(),
    };
    let writes_subject = |operation: &&RequestOp| match &operation.request {
        Some(Request::RequestPut(it)) => it.key.starts_with(subject.as_bytes()),
        _ => false,
    };
    let mut shown: Vec<&RequestOp> = request.success.iter().collect();
    if !subject.is_empty() && shown.iter().any(writes_subject) {
        shown.retain(writes_subject);
    }
    let conditions = join_with(&request.compare, " and ", |it| comparison(it, subject));
    let joint = if conditions.is_empty() { "" } else { "if" };
    join_words(&["txn:", &join_with(&shown, ", ", operation), joint, &conditions])
}

fn comparison(compare: &Compare, subject: &str) -> String {
    let key = abbreviate_key(&compare.key, subject);
    let is_equal = compare.result() == CompareResult::Equal;
    let sign = if is_equal { "" } else { describe::operator_symbol(compare) };
    let numbered = |name, number: &i64| match number {
        0 if is_equal => join_words(&[&key, "absent"]),
        _ => join_words(&[&key, name, sign, &number.to_string()]),
    };
    match &compare.target_union {
        Some(TargetUnion::Value(it)) => join_words(&[&key, "value", sign, &format_value(it)]),
        Some(TargetUnion::Version(it)) => numbered("version", it),
        Some(TargetUnion::CreateRevision(it)) => numbered("created at", it),
        Some(TargetUnion::ModRevision(it)) => numbered("revision", it),
        Some(TargetUnion::Lease(_)) | None => join_words(&[&key, "lease"]),
    }
}
