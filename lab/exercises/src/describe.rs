//! Short descriptions of requests, responses and calls, in the JavaScript client's terms.

use coracle_core::api::etcdserverpb::compare::{CompareResult, TargetUnion};
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest, PutRequest, RangeRequest,
    RangeResponse, RequestOp, TxnRequest, TxnResponse, WatchRequest, WatchResponse, request_op,
};
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::humanize::truncated;
use coracle_lab::protocol::Method;
use prost::Message;
use serde_json::Value;

use crate::event::EventText;
use crate::label::{self, CACHE_PREFIX};
use crate::sandbox::{Argument, CacheChange, Client, Tool};

pub(crate) const VALUE_CHARS_MAX: usize = 40;

pub(crate) fn lossy_string(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub(crate) fn quoted(value: &str) -> String {
    format!("\"{}\"", truncated(value, VALUE_CHARS_MAX))
}

/// Decodes a protobuf message. Errors are ignored, because the gateway or a node has encoded it.
pub(crate) fn decode_or_default<T: Message + Default>(data: &[u8]) -> T {
    T::decode(data).unwrap_or_default()
}

pub(crate) fn join_with<T>(
    items: &[T],
    separator: &str,
    describe: impl Fn(&T) -> String,
) -> String {
    items.iter().map(describe).collect::<Vec<_>>().join(separator)
}

pub(crate) fn request(method: Method, data: &[u8]) -> String {
    match method {
        Method::Range => range(&decode_or_default(data)),
        Method::Put => put(&decode_or_default(data)),
        Method::DeleteRange => delete(&decode_or_default(data)),
        Method::Txn => txn(&decode_or_default(data)),
        Method::LeaseGrant => {
            format!("lease of {} s", decode_or_default::<LeaseGrantRequest>(data).ttl)
        }
        Method::LeaseRevoke => "revoke the lease".to_owned(),
        Method::Watch => match decode_or_default::<WatchRequest>(data).request_union {
            Some(RequestUnion::CreateRequest(watch)) => match watch.start_revision {
                0 => format!("watch {} from now", lossy_string(&watch.key)),
                start => format!("watch {} from revision {start}", lossy_string(&watch.key)),
            },
            _ => "watch".to_owned(),
        },
        other => other.name().to_owned(),
    }
}

pub(crate) fn range(request: &RangeRequest) -> String {
    let verb = if request.range_end.is_empty() { "get" } else { "list" };
    format!("{verb} {}", lossy_string(&request.key))
}

fn put(request: &PutRequest) -> String {
    let lease = if request.lease == 0 { "" } else { " with a lease" };
    format!("put {} {}{lease}", lossy_string(&request.key), quoted(&lossy_string(&request.value)))
}

fn delete(request: &DeleteRangeRequest) -> String {
    format!("delete {}", lossy_string(&request.key))
}

fn txn(request: &TxnRequest) -> String {
    let operation = |operation: &RequestOp| match &operation.request {
        Some(request_op::Request::RequestRange(it)) => range(it),
        Some(request_op::Request::RequestPut(it)) => put(it),
        Some(request_op::Request::RequestDeleteRange(it)) => delete(it),
        _ => "txn".to_owned(),
    };
    let mut words = format!("txn: {}", join_with(&request.success, ", ", operation));
    if !request.compare.is_empty() {
        words += &format!(" if {}", join_with(&request.compare, " and ", comparison));
    }
    if !request.failure.is_empty() {
        words += &format!(", else {}", join_with(&request.failure, ", ", operation));
    }
    words
}

pub(crate) fn operator_symbol(compare: &Compare) -> &'static str {
    match compare.result() {
        CompareResult::Equal => "=",
        CompareResult::NotEqual => "≠",
        CompareResult::Less => "<",
        CompareResult::Greater => ">",
    }
}

fn comparison(compare: &Compare) -> String {
    let key = lossy_string(&compare.key);
    let sign = operator_symbol(compare);
    match &compare.target_union {
        Some(TargetUnion::Value(it)) => format!("{key} {sign} {}", quoted(&lossy_string(it))),
        Some(TargetUnion::Version(it)) => format!("version({key}) {sign} {it}"),
        Some(TargetUnion::CreateRevision(it)) => format!("createRevision({key}) {sign} {it}"),
        Some(TargetUnion::ModRevision(it)) => format!("modRevision({key}) {sign} {it}"),
        Some(TargetUnion::Lease(it)) => format!("lease({key}) {sign} {it}"),
        None => key,
    }
}

pub(crate) fn reply(method: Method, request: &[u8], data: &[u8]) -> EventText {
    EventText::with_same_label(&match method {
        Method::Range => {
            return range_response(&decode_or_default(request), decode_or_default(data));
        }
        Method::Txn if decode_or_default::<TxnResponse>(data).succeeded => "succeeded".to_owned(),
        Method::Txn => "failed".to_owned(),
        Method::DeleteRange => {
            format!("{} deleted", decode_or_default::<DeleteRangeResponse>(data).deleted)
        }
        _ => "OK".to_owned(),
    })
}

fn range_response(request: &RangeRequest, response: RangeResponse) -> EventText {
    match &response.kvs[..] {
        [] => EventText::with_same_label("nothing"),
        [one] if request.range_end.is_empty() => {
            EventText::new(&quoted(&lossy_string(&one.value)), &label::format_value(&one.value))
        }
        all => {
            let revision = response.header.unwrap_or_default().revision;
            let keys = join_with(all, ", ", |kv| lossy_string(&kv.key));
            let name = |kv: &KeyValue| {
                lossy_string(kv.key.strip_prefix(&request.key[..]).unwrap_or(&kv.key))
            };
            let label = match all.len() {
                ..=2 => format!("[{}]", truncated(&join_with(all, ", ", name), VALUE_CHARS_MAX)),
                count => format!("{count} keys, revision {revision}"),
            };
            EventText::new(&format!("{keys} at revision {revision}"), &label)
        }
    }
}

/// Describes a watch response. Returns `None` if it only reports the watch's creation or progress.
pub(crate) fn watch_events(data: &[u8], subject: &str) -> Option<EventText> {
    let WatchResponse { compact_revision, events, .. } = decode_or_default(data);
    if compact_revision > 0 {
        let text = format!("that the history before revision {compact_revision} is compacted");
        return Some(EventText::new(&text, "watch: compacted"));
    }
    let changes: Vec<KeyValue> = events.into_iter().filter_map(|event| event.kv).collect();
    let list = |name: &dyn Fn(&[u8]) -> String| {
        let verb = |kv: &KeyValue| if kv.version == 0 { "delete" } else { "put" };
        join_with(&changes, ", ", |kv| format!("{} {}", verb(kv), name(&kv.key)))
    };
    let label = format!("watch: {}", list(&|key| label::abbreviate_key(key, subject)));
    (!changes.is_empty()).then(|| EventText::new(&list(&lossy_string), &label))
}

/// Describes a call of the student's function. To save space, the label omits the arguments that
/// are the same in all calls.
pub(crate) fn call(client: Client, name: &str, arguments: &[Argument], subject: &str) -> EventText {
    let argument = |argument: &Argument| match argument {
        Argument::Value(value) => value.to_string(),
        Argument::Work => "work".to_owned(),
        Argument::Run => "run".to_owned(),
        Argument::Disk => "disk".to_owned(),
        Argument::Cache => "cache".to_owned(),
    };
    let text = format!("{client} calls {name}(etcd, {})", join_with(arguments, ", ", argument));
    let label = match arguments {
        [Argument::Value(from), Argument::Value(to), Argument::Value(amount), _] => {
            let short =
                |key: &Value| label::abbreviate_key(key.as_str().unwrap_or("").as_bytes(), subject);
            format!("{name} {amount}: {} → {}", short(from), short(to))
        }
        _ => format!("{name}(…)"),
    };
    EventText::new(&text, &label)
}

pub(crate) fn tool(tool: &Tool) -> String {
    match tool {
        Tool::Work => "work()".to_owned(),
        Tool::Run { job } => format!("run({})", quoted(job)),
        Tool::Read { token: None } => "disk.read()".to_owned(),
        Tool::Read { token: Some(token) } => format!("disk.read({token})"),
        Tool::Write { text, token: None } => format!("disk.write({})", quoted(text)),
        Tool::Write { text, token: Some(token) } => {
            format!("disk.write({}, {token})", quoted(text))
        }
    }
}

pub(crate) fn cache_change(change: &CacheChange, subject: &str) -> EventText {
    let short = |key: &str| label::abbreviate_key(key.as_bytes(), subject);
    match change {
        CacheChange::Set { key, value } => EventText::new(
            &format!("cache.set({}, {})", quoted(key), quoted(value)),
            &format!("{CACHE_PREFIX}set {}", short(key)),
        ),
        CacheChange::Delete { key } => EventText::new(
            &format!("cache.delete({})", quoted(key)),
            &format!("{CACHE_PREFIX}delete {}", short(key)),
        ),
        CacheChange::Clear => EventText::new("cache.clear()", &format!("{CACHE_PREFIX}clear")),
    }
}
