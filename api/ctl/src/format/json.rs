//! `-w json`: one line, as Go's `encoding/json` writes the structs of the Go client.
//!
//! Fields appear in the order of the Go structs. Most are omitted if they are zero (`omitempty`),
//! except those of the client's own structs (a lease, a watch response). Numbers are not quoted,
//! enums are numbers, bytes are base64, and `<`, `>`, `&` in strings are escaped.
//!
//! `--hex` changes only the JSON of the `member` commands: IDs become hexadecimal strings.
//!
//! `serde_json` escapes and omits differently, and scripts compare these bytes with etcdctl's.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use coracle_api::authpb::Permission;
use coracle_api::etcdserverpb::{
    AlarmMember, DeleteRangeResponse, LeaseTimeToLiveResponse, Member, PutResponse, RangeResponse,
    ResponseHeader, StatusResponse, TxnResponse, WatchResponse, response_op,
};
use coracle_api::hidden::is_hidden;
use coracle_api::mvccpb::{Event, KeyValue};

use super::{EndpointHealth, Output, Style};

pub(super) fn render(output: &Output, style: Style) -> Vec<u8> {
    let mut out = Vec::new();
    match output {
        Output::EndpointHealth(list) => write_array(&mut out, list, write_health),
        Output::EndpointStatus(list) => write_array(&mut out, list, |out, (endpoint, response)| {
            write_object(out, |o| {
                o.string("Endpoint", endpoint);
                o.nested_object("Status", |o| write_status(o, response));
            });
        }),
        Output::EndpointHashKv(list) => write_array(&mut out, list, |out, (endpoint, response)| {
            write_object(out, |o| {
                o.string("Endpoint", endpoint);
                o.nested_object("HashKV", |o| {
                    o.header(&response.header);
                    o.nonzero_number("hash", response.hash);
                    o.nonzero_number("compact_revision", response.compact_revision);
                    o.nonzero_number("hash_revision", response.hash_revision);
                });
            });
        }),
        _ => write_object(&mut out, |o| write_response(o, output, style)),
    }
    out.push(b'\n');
    out
}

/// Writes a result that consists of a single response.
fn write_response(o: &mut ObjectWriter, output: &Output, style: Style) {
    match output {
        Output::Put(response) => write_put(o, response),
        Output::Get(response) => write_get(o, response),
        Output::Delete(response) => write_delete(o, response),
        Output::Txn(response) => write_txn(o, response),
        Output::Watch(response) => write_watch(o, response),
        Output::LeaseGrant(response) => {
            write_header_fields(o, &response.header.unwrap_or_default());
            o.number("ID", response.id);
            o.number("TTL", response.ttl);
            o.string("Error", &response.error);
        }
        Output::LeaseRevoke(_, response) => o.header(&response.header),
        Output::LeaseKeepAlive(response) => {
            write_header_fields(o, &response.header.unwrap_or_default());
            o.number("ID", response.id);
            o.number("TTL", response.ttl);
        }
        Output::LeaseTimeToLive(response, _) => write_time_to_live(o, response),
        Output::LeaseList(response) => {
            write_header_fields(o, &response.header.unwrap_or_default());
            o.array("leases", &response.leases, |out, lease| {
                write_object(out, |o| o.number("id", lease.id));
            });
        }
        Output::MemberList(response) => {
            write_members(o, style, &response.header, None, &response.members)
        }
        Output::MemberAdd(response) => {
            write_members(o, style, &response.header, response.member.as_ref(), &response.members);
        }
        Output::MemberRemove(_, response) => {
            write_members(o, style, &response.header, None, &response.members)
        }
        Output::MemberUpdate(_, response) => {
            write_members(o, style, &response.header, None, &response.members)
        }
        Output::MemberPromote(_, response) => {
            write_members(o, style, &response.header, None, &response.members)
        }
        Output::Alarm(response) => {
            o.header(&response.header);
            o.nonempty_array("alarms", &response.alarms, |out, each| {
                write_object(out, |o| write_alarm(o, each))
            });
        }
        Output::MoveLeader { response, .. } => o.header(&response.header),
        Output::Downgrade(_, response) => {
            o.header(&response.header);
            if !response.version.is_empty() {
                o.string("version", &response.version);
            }
        }
        Output::AuthChanged { header, .. } => o.header(header),
        Output::AuthStatus(response) => {
            o.header(&response.header);
            o.boolean_if_true("enabled", response.enabled);
            o.nonzero_number("authRevision", response.auth_revision);
        }
        Output::UserGet(_, response) => write_names(o, &response.header, "roles", &response.roles),
        Output::UserList(response) => write_names(o, &response.header, "users", &response.users),
        Output::RoleList(response) => write_names(o, &response.header, "roles", &response.roles),
        Output::RoleGet(_, response) => {
            o.header(&response.header);
            o.nonempty_array("perm", &response.perm, |out, each| {
                write_object(out, |o| write_permission(o, each))
            });
        }
        // Per-endpoint results are JSON arrays, which `render` writes itself.
        Output::EndpointHealth(_) | Output::EndpointStatus(_) | Output::EndpointHashKv(_) => {}
    }
}

fn write_names(
    o: &mut ObjectWriter,
    header: &Option<ResponseHeader>,
    name: &str,
    names: &[String],
) {
    o.header(header);
    o.nonempty_array(name, names, |out, each| write_string(out, each));
}

fn write_permission(o: &mut ObjectWriter, permission: &Permission) {
    o.nonzero_number("permType", permission.perm_type);
    o.bytes("key", &permission.key);
    o.bytes("range_end", &permission.range_end);
}

fn write_header_fields(o: &mut ObjectWriter, header: &ResponseHeader) {
    o.nonzero_number("cluster_id", header.cluster_id);
    o.nonzero_number("member_id", header.member_id);
    o.nonzero_number("revision", header.revision);
    o.nonzero_number("raft_term", header.raft_term);
}

fn write_key_value(o: &mut ObjectWriter, kv: &KeyValue) {
    o.bytes("key", &kv.key);
    o.nonzero_number("create_revision", kv.create_revision);
    o.nonzero_number("mod_revision", kv.mod_revision);
    o.nonzero_number("version", kv.version);
    o.bytes("value", &kv.value);
    o.nonzero_number("lease", kv.lease);
}

fn write_put(o: &mut ObjectWriter, response: &PutResponse) {
    o.header(&response.header);
    if let Some(prev_kv) = &response.prev_kv {
        o.nested_object("prev_kv", |o| write_key_value(o, prev_kv));
    }
}

fn write_get(o: &mut ObjectWriter, response: &RangeResponse) {
    o.header(&response.header);
    o.nonempty_array("kvs", &response.kvs, |out, kv| write_object(out, |o| write_key_value(o, kv)));
    o.boolean_if_true("more", response.more);
    o.nonzero_number("count", response.count);
}

fn write_delete(o: &mut ObjectWriter, response: &DeleteRangeResponse) {
    o.header(&response.header);
    o.nonzero_number("deleted", response.deleted);
    o.nonempty_array("prev_kvs", &response.prev_kvs, |out, kv| {
        write_object(out, |o| write_key_value(o, kv))
    });
}

fn write_txn(o: &mut ObjectWriter, response: &TxnResponse) {
    o.header(&response.header);
    o.boolean_if_true("succeeded", response.succeeded);
    o.nonempty_array("responses", &response.responses, |out, operation| {
        write_object(out, |o| {
            o.nested_object("Response", |o| match &operation.response {
                Some(response_op::Response::ResponseRange(response)) => {
                    o.nested_object("response_range", |o| write_get(o, response));
                }
                Some(response_op::Response::ResponsePut(response)) => {
                    o.nested_object("response_put", |o| write_put(o, response));
                }
                Some(response_op::Response::ResponseDeleteRange(response)) => {
                    o.nested_object("response_delete_range", |o| write_delete(o, response));
                }
                Some(response_op::Response::ResponseTxn(response)) => {
                    o.nested_object("response_txn", |o| write_txn(o, response));
                }
                None => {}
            });
        });
    });
}

fn write_watch(o: &mut ObjectWriter, response: &WatchResponse) {
    o.nested_object("Header", |o| write_header_fields(o, &response.header.unwrap_or_default()));
    o.array("Events", &response.events, |out, each| write_object(out, |o| write_event(o, each)));
    o.number("CompactRevision", response.compact_revision);
    o.boolean("Canceled", response.canceled);
    o.boolean("Created", response.created);
    o.string("CancelReason", &response.cancel_reason);
}

fn write_event(o: &mut ObjectWriter, event: &Event) {
    o.nonzero_number("type", event.r#type);
    if let Some(kv) = &event.kv {
        o.nested_object("kv", |o| write_key_value(o, kv));
    }
    if let Some(prev_kv) = &event.prev_kv {
        o.nested_object("prev_kv", |o| write_key_value(o, prev_kv));
    }
}

fn write_time_to_live(o: &mut ObjectWriter, response: &LeaseTimeToLiveResponse) {
    write_header_fields(o, &response.header.unwrap_or_default());
    o.number("id", response.id);
    o.number("ttl", response.ttl);
    o.number("granted-ttl", response.granted_ttl);
    if response.keys.is_empty() {
        o.field_name("keys");
        o.out.extend_from_slice(b"null");
    } else {
        o.array("keys", &response.keys, |out, key| write_base64_string(out, key));
    }
}

/// Writes the response to a `member` command.
fn write_members(
    o: &mut ObjectWriter,
    style: Style,
    header: &Option<ResponseHeader>,
    added: Option<&Member>,
    members: &[Member],
) {
    match header {
        Some(header) if style.hex => o.nested_object("header", |o| {
            o.string("cluster_id", &format!("{:x}", header.cluster_id));
            o.string("member_id", &format!("{:x}", header.member_id));
            o.nonzero_number("revision", header.revision);
            o.nonzero_number("raft_term", header.raft_term);
        }),
        _ => o.header(header),
    }
    if let Some(added) = added {
        o.nested_object("member", |o| write_member(o, style, added));
    }
    o.nonempty_array("members", members, |out, each| {
        write_object(out, |o| write_member(o, style, each))
    });
}

fn write_member(o: &mut ObjectWriter, style: Style, member: &Member) {
    match style.hex {
        true => o.string("ID", &format!("{:x}", member.id)),
        false => o.nonzero_number("ID", member.id),
    }
    o.nonempty_string("name", &member.name);
    o.nonempty_array("peerURLs", &member.peer_ur_ls, |out, url| write_string(out, url));
    o.nonempty_array("clientURLs", &member.client_ur_ls, |out, url| write_string(out, url));
    o.boolean_if_true("isLearner", member.is_learner);
}

fn write_alarm(o: &mut ObjectWriter, alarm: &AlarmMember) {
    o.nonzero_number("memberID", alarm.member_id);
    o.nonzero_number("alarm", alarm.alarm);
}

fn write_health(out: &mut Vec<u8>, health: &EndpointHealth) {
    write_object(out, |o| {
        o.string("endpoint", &health.endpoint);
        o.boolean("health", health.is_healthy);
        o.string("took", &health.duration);
        o.nonempty_string("error", &health.error);
    });
}

fn write_status(o: &mut ObjectWriter, status: &StatusResponse) {
    o.header(&status.header);
    o.nonempty_string("version", &status.version);
    o.nonzero_number("dbSize", status.db_size);
    o.nonzero_number("leader", status.leader);
    o.nonzero_number("raftIndex", status.raft_index);
    o.nonzero_number("raftTerm", status.raft_term);
    o.nonzero_number("raftAppliedIndex", status.raft_applied_index);
    o.nonempty_array("errors", &status.errors, |out, error| write_string(out, error));
    o.nonzero_number("dbSizeInUse", status.db_size_in_use);
    o.boolean_if_true("isLearner", status.is_learner);
    o.nonempty_string("storageVersion", &status.storage_version);
    o.nonzero_number("dbSizeQuota", status.db_size_quota);
    if let Some(info) = &status.downgrade_info {
        o.nested_object("downgradeInfo", |o| {
            o.boolean_if_true("enabled", info.enabled);
            o.nonempty_string("targetVersion", &info.target_version);
        });
    }
}

/// A JSON object being written. Inserts the commas between its fields.
struct ObjectWriter<'a> {
    out: &'a mut Vec<u8>,
    is_empty: bool,
}

impl ObjectWriter<'_> {
    fn field_name(&mut self, name: &str) {
        if !self.is_empty {
            self.out.push(b',');
        }
        self.is_empty = false;
        write_string(self.out, name);
        self.out.push(b':');
    }

    fn number(&mut self, name: &str, value: impl Into<i128>) {
        self.field_name(name);
        // Writing to a buffer cannot fail.
        let _ = write!(self.out, "{}", value.into());
    }

    fn nonzero_number(&mut self, name: &str, value: impl Into<i128>) {
        let value = value.into();
        if value != 0 {
            self.number(name, value);
        }
    }

    fn boolean(&mut self, name: &str, value: bool) {
        self.field_name(name);
        let _ = write!(self.out, "{value}");
    }

    fn boolean_if_true(&mut self, name: &str, value: bool) {
        if value {
            self.boolean(name, value);
        }
    }

    fn string(&mut self, name: &str, value: &str) {
        self.field_name(name);
        write_string(self.out, value);
    }

    fn nonempty_string(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.string(name, value);
        }
    }

    fn bytes(&mut self, name: &str, value: &[u8]) {
        if !value.is_empty() {
            self.field_name(name);
            write_base64_string(self.out, value);
        }
    }

    fn nested_object(&mut self, name: &str, fields: impl FnOnce(&mut ObjectWriter)) {
        self.field_name(name);
        write_object(self.out, fields);
    }

    fn array<T>(&mut self, name: &str, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
        self.field_name(name);
        write_array(self.out, items, write);
    }

    fn nonempty_array<T>(&mut self, name: &str, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
        if !items.is_empty() {
            self.array(name, items, write);
        }
    }

    fn header(&mut self, header: &Option<ResponseHeader>) {
        if let Some(header) = header {
            self.nested_object("header", |o| write_header_fields(o, header));
        }
    }
}

fn write_object(out: &mut Vec<u8>, fields: impl FnOnce(&mut ObjectWriter)) {
    out.push(b'{');
    fields(&mut ObjectWriter { out, is_empty: true });
    out.push(b'}');
}

fn write_array<T>(out: &mut Vec<u8>, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
    out.push(b'[');
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write(out, item);
    }
    out.push(b']');
}

fn write_base64_string(out: &mut Vec<u8>, value: &[u8]) {
    out.push(b'"');
    out.extend_from_slice(STANDARD.encode(value).as_bytes());
    out.push(b'"');
}

/// Writes a JSON string with Go's escapes, which keep it safe inside HTML and JavaScript. Unlike
/// Go, it also escapes terminal control and text direction characters.
fn write_string(out: &mut Vec<u8>, value: &str) {
    out.push(b'"');
    for character in value.chars() {
        match character {
            '"' => out.extend_from_slice(b"\\\""),
            '\\' => out.extend_from_slice(b"\\\\"),
            '\n' => out.extend_from_slice(b"\\n"),
            '\r' => out.extend_from_slice(b"\\r"),
            '\t' => out.extend_from_slice(b"\\t"),
            _ if is_hidden(character) || matches!(character, '<' | '>' | '&') => {
                let _ = write!(out, "\\u{:04x}", u32::from(character));
            }
            _ => {
                let mut buffer = [0; 4];
                out.extend_from_slice(character.encode_utf8(&mut buffer).as_bytes());
            }
        }
    }
    out.push(b'"');
}
