//! `-w simple`: plain text lines for humans and shell scripts.

use std::io::Write;

use coracle_api::etcdserverpb::{
    AlarmMember, AlarmType, DeleteRangeResponse, LeaseTimeToLiveResponse, PutResponse,
    RangeResponse, ResponseHeader, TxnResponse, WatchResponse, response_op,
};
use coracle_api::mvccpb::{KeyValue, event::EventType};

use super::{EndpointHealth, Output, Rendered, Style, auth, table};

/// Like `writeln!`, but ignores the result, because writing to an in-memory buffer cannot fail.
macro_rules! line {
    ($buffer:expr, $($argument:tt)*) => {
        let _ = writeln!($buffer, $($argument)*);
    };
}

pub(super) fn render(output: &Output, style: Style) -> Rendered {
    let mut rendered = Rendered::default();
    let out = &mut rendered.stdout;
    match output {
        Output::Put(response) => write_put(out, style, response),
        Output::Get(response) => write_get(out, style, response),
        Output::Delete(response) => write_delete(out, style, response),
        Output::Txn(response) => write_txn(out, style, response),
        Output::Watch(response) => write_watch(out, style, response),
        Output::LeaseGrant(response) => {
            line!(out, "lease {:016x} granted with TTL({}s)", response.id, response.ttl);
        }
        Output::LeaseRevoke(id, _) => {
            line!(out, "lease {id:016x} revoked");
        }
        Output::LeaseKeepAlive(response) => {
            line!(out, "lease {:016x} keepalived with TTL({})", response.id, response.ttl);
        }
        Output::LeaseTimeToLive(response, keys) => write_time_to_live(out, response, *keys),
        Output::LeaseList(response) => {
            line!(out, "found {} leases", response.leases.len());
            for lease in &response.leases {
                line!(out, "{:016x}", lease.id);
            }
        }
        Output::MemberAdd(response) => {
            let id = response.member.as_ref().map_or(0, |member| member.id);
            let is_learner = response.member.as_ref().is_some_and(|member| member.is_learner);
            let role = if is_learner { " as learner" } else { "" };
            line!(
                out,
                "Member {id:16x} added{role} to cluster {:16x}",
                cluster_id(&response.header)
            );
        }
        Output::MemberRemove(id, response) => {
            line!(out, "Member {id:16x} removed from cluster {:16x}", cluster_id(&response.header));
        }
        Output::MemberUpdate(id, response) => {
            line!(out, "Member {id:16x} updated in cluster {:16x}", cluster_id(&response.header));
        }
        Output::MemberPromote(id, response) => {
            line!(out, "Member {id:16x} promoted in cluster {:16x}", cluster_id(&response.header));
        }
        Output::Alarm(response) => {
            for alarm in &response.alarms {
                line!(out, "{}", alarm_text(alarm));
            }
        }
        Output::AuthChanged { .. }
        | Output::AuthStatus(_)
        | Output::UserGet(..)
        | Output::UserList(_)
        | Output::RoleGet(..)
        | Output::RoleList(_) => auth::write_simple(out, output),
        Output::MoveLeader { from, to, .. } => {
            line!(out, "Leadership transferred from {from:x} to {to:x}");
        }
        Output::Downgrade(action, response) => {
            let done = action.as_str_name().to_ascii_lowercase();
            let version = &response.version;
            line!(out, "Downgrade {done} success, cluster version {version}");
        }
        Output::EndpointHealth(list) => write_health(&mut rendered, list),
        Output::MemberList(_) | Output::EndpointStatus(_) | Output::EndpointHashKv(_) => {
            for row in table::rows(output, style).unwrap_or_default().1 {
                line!(out, "{}", row.join(", "));
            }
        }
    }
    rendered
}

fn cluster_id(header: &Option<ResponseHeader>) -> u64 {
    header.as_ref().map_or(0, |header| header.cluster_id)
}

fn write_key_value(out: &mut Vec<u8>, style: Style, kv: &KeyValue) {
    if !style.value_only {
        write_bytes(out, style, &kv.key);
    }
    write_bytes(out, style, &kv.value);
}

fn write_bytes(out: &mut Vec<u8>, style: Style, value: &[u8]) {
    if style.hex {
        for byte in value {
            let _ = write!(out, "\\x{byte:02x}");
        }
    } else {
        out.extend_from_slice(value);
    }
    out.push(b'\n');
}

fn write_put(out: &mut Vec<u8>, style: Style, response: &PutResponse) {
    line!(out, "OK");
    if let Some(prev_kv) = &response.prev_kv {
        write_key_value(out, style, prev_kv);
    }
}

fn write_get(out: &mut Vec<u8>, style: Style, response: &RangeResponse) {
    for kv in &response.kvs {
        write_key_value(out, style, kv);
    }
}

fn write_delete(out: &mut Vec<u8>, style: Style, response: &DeleteRangeResponse) {
    line!(out, "{}", response.deleted);
    for kv in &response.prev_kvs {
        write_key_value(out, style, kv);
    }
}

fn write_txn(out: &mut Vec<u8>, style: Style, response: &TxnResponse) {
    line!(out, "{}", if response.succeeded { "SUCCESS" } else { "FAILURE" });
    for operation in &response.responses {
        line!(out, "");
        match &operation.response {
            Some(response_op::Response::ResponseRange(response)) => write_get(out, style, response),
            Some(response_op::Response::ResponsePut(response)) => write_put(out, style, response),
            Some(response_op::Response::ResponseDeleteRange(response)) => {
                write_delete(out, style, response);
            }
            Some(response_op::Response::ResponseTxn(response)) => write_txn(out, style, response),
            None => {}
        }
    }
}

fn write_watch(out: &mut Vec<u8>, style: Style, response: &WatchResponse) {
    for event in &response.events {
        line!(out, "{}", event_type_name(event.r#type));
        if let Some(prev_kv) = &event.prev_kv {
            write_key_value(out, style, prev_kv);
        }
        if let Some(kv) = &event.kv {
            write_key_value(out, style, kv);
        }
    }
}

pub(super) fn event_type_name(number: i32) -> &'static str {
    EventType::try_from(number).map_or("UNKNOWN", |kind| kind.as_str_name())
}

fn write_time_to_live(out: &mut Vec<u8>, response: &LeaseTimeToLiveResponse, keys: bool) {
    let id = response.id;
    if response.granted_ttl == 0 && response.ttl == -1 {
        line!(out, "lease {id:016x} already expired");
        return;
    }
    let (granted, remaining) = (response.granted_ttl, response.ttl);
    let _ = write!(out, "lease {id:016x} granted with TTL({granted}s), remaining({remaining}s)");
    if keys {
        out.extend_from_slice(b", attached keys([");
        out.extend_from_slice(&response.keys.join(&b' '));
        out.extend_from_slice(b"])");
    }
    out.push(b'\n');
}

/// Formats an alarm in the protobuf text format, with a trailing space.
fn alarm_text(alarm: &AlarmMember) -> String {
    let mut text = String::new();
    if alarm.member_id != 0 {
        text.push_str(&format!("memberID:{} ", alarm.member_id));
    }
    if alarm.alarm != 0 {
        text.push_str(&format!("alarm:{} ", alarm_type_name(alarm.alarm)));
    }
    text
}

pub(super) fn alarm_type_name(number: i32) -> String {
    match AlarmType::try_from(number) {
        Ok(alarm) => alarm.as_str_name().into(),
        Err(_) => number.to_string(),
    }
}

/// Healthy endpoints are printed to standard output, the others to standard error.
fn write_health(rendered: &mut Rendered, list: &[EndpointHealth]) {
    for health in list {
        let EndpointHealth { endpoint, duration: took, error, .. } = health;
        if error.is_empty() {
            line!(
                rendered.stdout,
                "{endpoint} is healthy: successfully committed proposal: took = {took}"
            );
        } else {
            line!(rendered.stderr, "{endpoint} is unhealthy: failed to commit proposal: {error}");
        }
    }
}
