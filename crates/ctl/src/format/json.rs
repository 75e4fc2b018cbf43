//! `-w json`: one line, as Go's `encoding/json` writes the structs of the Go client.
//!
//! Fields appear in the order of the Go structs. Most are omitted if they are zero (`omitempty`),
//! except those of the client's own structs (a lease, a watch response). Numbers are not quoted,
//! enums are numbers, bytes are base64, and `<`, `>`, `&` in strings are escaped.
//!
//! `--hex` changes only the JSON of the `member` commands: IDs become hexadecimal strings.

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
        Output::EndpointHealth(list) => array(&mut out, list, health),
        Output::EndpointStatus(list) => array(&mut out, list, |out, (endpoint, response)| {
            object(out, |o| {
                o.string("Endpoint", endpoint);
                o.nested("Status", |o| status(o, response));
            });
        }),
        Output::EndpointHashKv(list) => array(&mut out, list, |out, (endpoint, response)| {
            object(out, |o| {
                o.string("Endpoint", endpoint);
                o.nested("HashKV", |o| {
                    o.header(&response.header);
                    o.nonzero("hash", response.hash);
                    o.nonzero("compact_revision", response.compact_revision);
                    o.nonzero("hash_revision", response.hash_revision);
                });
            });
        }),
        _ => object(&mut out, |o| reply(o, output, style)),
    }
    out.push(b'\n');
    out
}

/// Writes a result that consists of a single response.
fn reply(o: &mut ObjectWriter, output: &Output, style: Style) {
    match output {
        Output::Put(response) => put(o, response),
        Output::Get(response) => get(o, response),
        Output::Delete(response) => delete(o, response),
        Output::Txn(response) => txn(o, response),
        Output::Watch(response) => watch(o, response),
        Output::LeaseGrant(response) => {
            header_fields(o, &response.header.unwrap_or_default());
            o.number("ID", response.id);
            o.number("TTL", response.ttl);
            o.string("Error", &response.error);
        }
        Output::LeaseRevoke(_, response) => o.header(&response.header),
        Output::LeaseKeepAlive(response) => {
            header_fields(o, &response.header.unwrap_or_default());
            o.number("ID", response.id);
            o.number("TTL", response.ttl);
        }
        Output::LeaseTimeToLive(response, _) => time_to_live(o, response),
        Output::LeaseList(response) => {
            header_fields(o, &response.header.unwrap_or_default());
            o.array("leases", &response.leases, |out, lease| {
                object(out, |o| o.number("id", lease.id));
            });
        }
        Output::MemberList(response) => {
            members(o, style, &response.header, None, &response.members)
        }
        Output::MemberAdd(response) => {
            members(o, style, &response.header, response.member.as_ref(), &response.members);
        }
        Output::MemberRemove(_, response) => {
            members(o, style, &response.header, None, &response.members)
        }
        Output::MemberUpdate(_, response) => {
            members(o, style, &response.header, None, &response.members)
        }
        Output::MemberPromote(_, response) => {
            members(o, style, &response.header, None, &response.members)
        }
        Output::Alarm(response) => {
            o.header(&response.header);
            o.nonempty_array("alarms", &response.alarms, |out, each| {
                object(out, |o| alarm(o, each))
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
            o.flag("enabled", response.enabled);
            o.nonzero("authRevision", response.auth_revision);
        }
        Output::UserGet(_, response) => names(o, &response.header, "roles", &response.roles),
        Output::UserList(response) => names(o, &response.header, "users", &response.users),
        Output::RoleList(response) => names(o, &response.header, "roles", &response.roles),
        Output::RoleGet(_, response) => {
            o.header(&response.header);
            o.nonempty_array("perm", &response.perm, |out, each| {
                object(out, |o| permission(o, each))
            });
        }
        // `render` handles these lists.
        Output::EndpointHealth(_) | Output::EndpointStatus(_) | Output::EndpointHashKv(_) => {}
    }
}

fn names(o: &mut ObjectWriter, header: &Option<ResponseHeader>, name: &str, names: &[String]) {
    o.header(header);
    o.nonempty_array(name, names, |out, each| string(out, each));
}

fn permission(o: &mut ObjectWriter, permission: &Permission) {
    o.nonzero("permType", permission.perm_type);
    o.bytes("key", &permission.key);
    o.bytes("range_end", &permission.range_end);
}

fn header_fields(o: &mut ObjectWriter, header: &ResponseHeader) {
    o.nonzero("cluster_id", header.cluster_id);
    o.nonzero("member_id", header.member_id);
    o.nonzero("revision", header.revision);
    o.nonzero("raft_term", header.raft_term);
}

fn key_value(o: &mut ObjectWriter, kv: &KeyValue) {
    o.bytes("key", &kv.key);
    o.nonzero("create_revision", kv.create_revision);
    o.nonzero("mod_revision", kv.mod_revision);
    o.nonzero("version", kv.version);
    o.bytes("value", &kv.value);
    o.nonzero("lease", kv.lease);
}

fn put(o: &mut ObjectWriter, response: &PutResponse) {
    o.header(&response.header);
    if let Some(prev_kv) = &response.prev_kv {
        o.nested("prev_kv", |o| key_value(o, prev_kv));
    }
}

fn get(o: &mut ObjectWriter, response: &RangeResponse) {
    o.header(&response.header);
    o.nonempty_array("kvs", &response.kvs, |out, kv| object(out, |o| key_value(o, kv)));
    o.flag("more", response.more);
    o.nonzero("count", response.count);
}

fn delete(o: &mut ObjectWriter, response: &DeleteRangeResponse) {
    o.header(&response.header);
    o.nonzero("deleted", response.deleted);
    o.nonempty_array("prev_kvs", &response.prev_kvs, |out, kv| object(out, |o| key_value(o, kv)));
}

fn txn(o: &mut ObjectWriter, response: &TxnResponse) {
    o.header(&response.header);
    o.flag("succeeded", response.succeeded);
    o.nonempty_array("responses", &response.responses, |out, operation| {
        object(out, |o| {
            o.nested("Response", |o| match &operation.response {
                Some(response_op::Response::ResponseRange(response)) => {
                    o.nested("response_range", |o| get(o, response));
                }
                Some(response_op::Response::ResponsePut(response)) => {
                    o.nested("response_put", |o| put(o, response));
                }
                Some(response_op::Response::ResponseDeleteRange(response)) => {
                    o.nested("response_delete_range", |o| delete(o, response));
                }
                Some(response_op::Response::ResponseTxn(response)) => {
                    o.nested("response_txn", |o| txn(o, response));
                }
                None => {}
            });
        });
    });
}

fn watch(o: &mut ObjectWriter, response: &WatchResponse) {
    o.nested("Header", |o| header_fields(o, &response.header.unwrap_or_default()));
    o.array("Events", &response.events, |out, each| object(out, |o| event(o, each)));
    o.number("CompactRevision", response.compact_revision);
    o.boolean("Canceled", response.canceled);
    o.boolean("Created", response.created);
    o.string("CancelReason", &response.cancel_reason);
}

fn event(o: &mut ObjectWriter, event: &Event) {
    o.nonzero("type", event.r#type);
    if let Some(kv) = &event.kv {
        o.nested("kv", |o| key_value(o, kv));
    }
    if let Some(prev_kv) = &event.prev_kv {
        o.nested("prev_kv", |o| key_value(o, prev_kv));
    }
}

fn time_to_live(o: &mut ObjectWriter, response: &LeaseTimeToLiveResponse) {
    header_fields(o, &response.header.unwrap_or_default());
    o.number("id", response.id);
    o.number("ttl", response.ttl);
    o.number("granted-ttl", response.granted_ttl);
    if response.keys.is_empty() {
        o.name("keys");
        o.out.extend_from_slice(b"null");
    } else {
        o.array("keys", &response.keys, |out, key| base64_string(out, key));
    }
}

/// Writes the response to a `member` command.
fn members(
    o: &mut ObjectWriter,
    style: Style,
    header: &Option<ResponseHeader>,
    added: Option<&Member>,
    members: &[Member],
) {
    match header {
        Some(header) if style.hex => o.nested("header", |o| {
            o.string("cluster_id", &format!("{:x}", header.cluster_id));
            o.string("member_id", &format!("{:x}", header.member_id));
            o.nonzero("revision", header.revision);
            o.nonzero("raft_term", header.raft_term);
        }),
        _ => o.header(header),
    }
    if let Some(added) = added {
        o.nested("member", |o| member(o, style, added));
    }
    o.nonempty_array("members", members, |out, each| object(out, |o| member(o, style, each)));
}

fn member(o: &mut ObjectWriter, style: Style, member: &Member) {
    match style.hex {
        true => o.string("ID", &format!("{:x}", member.id)),
        false => o.nonzero("ID", member.id),
    }
    o.nonempty_string("name", &member.name);
    o.nonempty_array("peerURLs", &member.peer_ur_ls, |out, url| string(out, url));
    o.nonempty_array("clientURLs", &member.client_ur_ls, |out, url| string(out, url));
    o.flag("isLearner", member.is_learner);
}

fn alarm(o: &mut ObjectWriter, alarm: &AlarmMember) {
    o.nonzero("memberID", alarm.member_id);
    o.nonzero("alarm", alarm.alarm);
}

fn health(out: &mut Vec<u8>, health: &EndpointHealth) {
    object(out, |o| {
        o.string("endpoint", &health.endpoint);
        o.boolean("health", health.is_healthy);
        o.string("took", &health.took);
        o.nonempty_string("error", &health.error);
    });
}

fn status(o: &mut ObjectWriter, status: &StatusResponse) {
    o.header(&status.header);
    o.nonempty_string("version", &status.version);
    o.nonzero("dbSize", status.db_size);
    o.nonzero("leader", status.leader);
    o.nonzero("raftIndex", status.raft_index);
    o.nonzero("raftTerm", status.raft_term);
    o.nonzero("raftAppliedIndex", status.raft_applied_index);
    o.nonempty_array("errors", &status.errors, |out, error| string(out, error));
    o.nonzero("dbSizeInUse", status.db_size_in_use);
    o.flag("isLearner", status.is_learner);
    o.nonempty_string("storageVersion", &status.storage_version);
    o.nonzero("dbSizeQuota", status.db_size_quota);
    if let Some(info) = &status.downgrade_info {
        o.nested("downgradeInfo", |o| {
            o.flag("enabled", info.enabled);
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
    fn name(&mut self, name: &str) {
        if !self.is_empty {
            self.out.push(b',');
        }
        self.is_empty = false;
        string(self.out, name);
        self.out.push(b':');
    }

    fn number(&mut self, name: &str, value: impl Into<i128>) {
        self.name(name);
        // Writing to a buffer cannot fail.
        let _ = write!(self.out, "{}", value.into());
    }

    fn nonzero(&mut self, name: &str, value: impl Into<i128>) {
        let value = value.into();
        if value != 0 {
            self.number(name, value);
        }
    }

    fn boolean(&mut self, name: &str, value: bool) {
        self.name(name);
        let _ = write!(self.out, "{value}");
    }

    fn flag(&mut self, name: &str, value: bool) {
        if value {
            self.boolean(name, value);
        }
    }

    fn string(&mut self, name: &str, value: &str) {
        self.name(name);
        string(self.out, value);
    }

    fn nonempty_string(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.string(name, value);
        }
    }

    fn bytes(&mut self, name: &str, value: &[u8]) {
        if !value.is_empty() {
            self.name(name);
            base64_string(self.out, value);
        }
    }

    fn nested(&mut self, name: &str, fields: impl FnOnce(&mut ObjectWriter)) {
        self.name(name);
        object(self.out, fields);
    }

    fn array<T>(&mut self, name: &str, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
        self.name(name);
        array(self.out, items, write);
    }

    fn nonempty_array<T>(&mut self, name: &str, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
        if !items.is_empty() {
            self.array(name, items, write);
        }
    }

    fn header(&mut self, header: &Option<ResponseHeader>) {
        if let Some(header) = header {
            self.nested("header", |o| header_fields(o, header));
        }
    }
}

fn object(out: &mut Vec<u8>, fields: impl FnOnce(&mut ObjectWriter)) {
    out.push(b'{');
    fields(&mut ObjectWriter { out, is_empty: true });
    out.push(b'}');
}

fn array<T>(out: &mut Vec<u8>, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
    out.push(b'[');
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write(out, item);
    }
    out.push(b']');
}

fn base64_string(out: &mut Vec<u8>, value: &[u8]) {
    out.push(b'"');
    out.extend_from_slice(STANDARD.encode(value).as_bytes());
    out.push(b'"');
}

/// Writes a JSON string with Go's escapes, which keep it safe inside HTML and JavaScript. Unlike
/// Go, it also escapes terminal control and text direction characters.
fn string(out: &mut Vec<u8>, value: &str) {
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
