//! `-w fields`: one `"Name" : value` line per field.

use std::fmt::{Display, Write};

use coracle_api::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, ResponseHeader, StatusResponse, TxnResponse,
    response_op,
};
use coracle_api::go::quote;
use coracle_api::mvccpb::KeyValue;

use super::simple::{alarm_type_name, event_type_name};
use super::{Output, Style, Unsupported};

pub(super) fn render(output: &Output, style: Style) -> Result<Vec<u8>, Unsupported> {
    let mut out = FieldsWriter { text: String::new(), hex: style.hex };
    match output {
        Output::Put(response) => out.put(response),
        Output::Get(response) => out.get(response),
        Output::Delete(response) => out.delete(response),
        Output::Txn(response) => out.txn(response),
        Output::Watch(response) => {
            out.header(&response.header);
            for event in &response.events {
                out.field("Type", event_type_name(event.r#type));
                if let Some(prev_kv) = &event.prev_kv {
                    out.key_value("Prev", prev_kv);
                }
                out.key_value("", &event.kv.clone().unwrap_or_default());
            }
        }
        Output::LeaseGrant(response) => {
            out.header(&response.header);
            out.lease("ID", response.id);
            out.field("TTL", response.ttl);
        }
        Output::LeaseRevoke(_, response) => out.header(&response.header),
        Output::LeaseKeepAlive(response) => {
            out.header(&response.header);
            out.lease("ID", response.id);
            out.field("TTL", response.ttl);
        }
        Output::LeaseTimeToLive(response, _) => {
            out.header(&response.header);
            out.lease("ID", response.id);
            out.field("TTL", response.ttl);
            out.field("GrantedTTL", response.granted_ttl);
            for key in &response.keys {
                out.field("Key", quote(key));
            }
        }
        Output::LeaseList(response) => {
            out.header(&response.header);
            for lease in &response.leases {
                out.lease("ID", lease.id);
            }
        }
        Output::Alarm(response) => {
            out.header(&response.header);
            for alarm in &response.alarms {
                out.id("MemberID", alarm.member_id);
                out.field("AlarmType", alarm_type_name(alarm.alarm));
                out.end_group();
            }
        }
        Output::AuthChanged { header, .. } => out.header(header),
        Output::RoleList(response) => {
            out.header(&response.header);
            let names = response.roles.iter().map(|name| format!(" {}", quote(name.as_bytes())));
            // If there are no roles, no space follows the colon.
            let _ = writeln!(out.text, "\"Roles\" :{}", names.collect::<String>());
        }
        Output::RoleGet(_, response) => {
            out.header(&response.header);
            for permission in &response.perm {
                // The extra space matches etcdctl's output.
                out.field("PermType", format!(" {}", permission.perm_type().as_str_name()));
                out.field("Key", quote(&permission.key));
                out.field("RangeEnd", quote(&permission.range_end));
            }
        }
        _ => out.list_output(output)?,
    }
    Ok(out.text.into_bytes())
}

struct FieldsWriter {
    text: String,
    /// Whether IDs are hexadecimal.
    hex: bool,
}

impl FieldsWriter {
    fn field(&mut self, name: &str, value: impl Display) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "\"{name}\" : {value}");
    }

    /// Writes a cluster or member ID.
    fn id(&mut self, name: &str, id: u64) {
        match self.hex {
            true => self.field(name, format!("{id:x}")),
            false => self.field(name, id),
        }
    }

    /// Writes a lease ID.
    fn lease(&mut self, name: &str, id: i64) {
        match self.hex {
            true if id < 0 => self.field(name, format!("-{:015x}", id.unsigned_abs())),
            true => self.field(name, format!("{id:016x}")),
            false => self.field(name, id),
        }
    }

    fn end_group(&mut self) {
        self.text.push('\n');
    }

    fn header(&mut self, header: &Option<ResponseHeader>) {
        let header = header.unwrap_or_default();
        self.id("ClusterID", header.cluster_id);
        self.id("MemberID", header.member_id);
        if header.revision > 0 {
            self.field("Revision", header.revision);
        }
        self.field("RaftTerm", header.raft_term);
    }

    fn key_value(&mut self, prefix: &str, kv: &KeyValue) {
        self.field(&format!("{prefix}Key"), quote(&kv.key));
        self.field(&format!("{prefix}CreateRevision"), kv.create_revision);
        self.field(&format!("{prefix}ModRevision"), kv.mod_revision);
        self.field(&format!("{prefix}Version"), kv.version);
        self.field(&format!("{prefix}Value"), quote(&kv.value));
        self.lease(&format!("{prefix}Lease"), kv.lease);
    }

    fn put(&mut self, response: &PutResponse) {
        self.header(&response.header);
        if let Some(prev_kv) = &response.prev_kv {
            self.key_value("Prev", prev_kv);
        }
    }

    fn get(&mut self, response: &RangeResponse) {
        self.header(&response.header);
        for kv in &response.kvs {
            self.key_value("", kv);
        }
        self.field("More", response.more);
        self.field("Count", response.count);
    }

    fn delete(&mut self, response: &DeleteRangeResponse) {
        self.header(&response.header);
        self.field("Deleted", response.deleted);
        for kv in &response.prev_kvs {
            self.key_value("Prev", kv);
        }
    }

    fn txn(&mut self, response: &TxnResponse) {
        self.header(&response.header);
        self.field("Succeeded", response.succeeded);
        for operation in &response.responses {
            match &operation.response {
                Some(response_op::Response::ResponseRange(response)) => self.get(response),
                Some(response_op::Response::ResponsePut(response)) => self.put(response),
                Some(response_op::Response::ResponseDeleteRange(response)) => {
                    self.delete(response);
                }
                Some(response_op::Response::ResponseTxn(response)) => self.txn(response),
                None => {}
            }
        }
    }

    fn status(&mut self, endpoint: &str, status: &StatusResponse) {
        self.header(&status.header);
        self.field("Version", quote(status.version.as_bytes()));
        self.field("StorageVersion", quote(status.storage_version.as_bytes()));
        self.field("DBSize", status.db_size);
        self.field("DBSizeInUse", status.db_size_in_use);
        self.field("DBSizeQuota", status.db_size_quota);
        self.field("Leader", status.leader);
        self.field("IsLearner", status.is_learner);
        self.field("RaftIndex", status.raft_index);
        self.field("RaftTerm", status.raft_term);
        self.field("RaftAppliedIndex", status.raft_applied_index);
        self.field("Errors", format!("[{}]", status.errors.join(" ")));
        self.field("Endpoint", quote(endpoint.as_bytes()));
        let downgrade = status.downgrade_info.clone().unwrap_or_default();
        self.field("DowngradeTargetVersion", quote(downgrade.target_version.as_bytes()));
        self.field("DowngradeEnabled", downgrade.enabled);
        self.end_group();
    }

    /// Writes a member list or a per-endpoint result, with one group of fields per item.
    fn list_output(&mut self, output: &Output) -> Result<(), Unsupported> {
        match output {
            Output::MemberList(response) => {
                self.header(&response.header);
                for member in &response.members {
                    self.id("ID", member.id);
                    self.field("Name", quote(member.name.as_bytes()));
                    for url in &member.peer_ur_ls {
                        self.field("PeerURL", quote(url.as_bytes()));
                    }
                    for url in &member.client_ur_ls {
                        self.field("ClientURL", quote(url.as_bytes()));
                    }
                    self.field("IsLearner", member.is_learner);
                    self.end_group();
                }
            }
            Output::EndpointHealth(list) => {
                for health in list {
                    self.field("Endpoint", quote(health.endpoint.as_bytes()));
                    self.field("Health", health.is_healthy);
                    self.field("Took", &health.duration);
                    self.field("Error", &health.error);
                    self.end_group();
                }
            }
            Output::EndpointStatus(list) => {
                for (endpoint, status) in list {
                    self.status(endpoint, status);
                }
            }
            Output::EndpointHashKv(list) => {
                for (endpoint, response) in list {
                    self.header(&response.header);
                    self.field("Endpoint", quote(endpoint.as_bytes()));
                    self.field("Hash", response.hash);
                    self.field("HashRevision", response.hash_revision);
                    self.end_group();
                }
            }
            _ => return Err(Unsupported),
        }
        Ok(())
    }
}
