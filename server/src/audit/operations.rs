//! Describes a request's operations for the audit log, omitting values, comparisons and passwords.

use bytes::Bytes;
use coracle_core::api::coraclepb::auth_command::Request as Auth;
use coracle_core::api::coraclepb::command::Request;
use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::response_op::Response;
use coracle_core::api::etcdserverpb::{self as pb, alarm_request::AlarmAction};
use coracle_core::api::reply::Reply;
use coracle_core::api::{v3electionpb, v3lockpb};
use coracle_core::apply::is_read_only;
use coracle_core::audit::AuditVerdict;
use prost::Message;

use super::line::AuditLine;

/// Size of the list beyond which operations are only counted. A transaction of 128 keys with 200
/// bytes each fits.
const MAX_LIST_BYTES: usize = 40_000;

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Operations {
    /// The operations as comma-separated JSON objects.
    pub(super) json: String,
    pub(super) omitted_count: u64,
    /// The revision that the request created, if it changed a key. The response header has the
    /// current revision either way.
    pub(super) created_revision: Option<i64>,
    only_reads: bool,
    has_changed_keys: bool,
}

impl Operations {
    /// Lists a command's operations: only the executed branches for an applied transaction, and
    /// otherwise all of them.
    pub(super) fn from_command(request: &Request, verdict: AuditVerdict<'_>) -> Operations {
        let reply = if let AuditVerdict::Applied(reply) = verdict { Some(reply) } else { None };
        let mut all = Operations::default();
        let mut header = None;
        match (request, reply) {
            (Request::Put(put), Some(Reply::Put(response))) => {
                all.put(put);
                header = response.header;
            }
            (Request::DeleteRange(delete), Some(Reply::DeleteRange(response))) => {
                all.delete(delete, Some(response.deleted));
                header = response.header;
            }
            (Request::Txn(txn), Some(Reply::Txn(response))) => {
                all.add_executed_branch(txn, response);
                header = response.header;
            }
            (Request::LeaseRevoke(lease), Some(Reply::LeaseRevoke(revocation))) => {
                let deleted = revocation.deleted;
                all.add("revoke", |it| it.id("lease", lease.id as u64).number("deleted", deleted));
                all.has_changed_keys = deleted > 0;
                header = revocation.response.header;
            }
            _ => all.add_requested(request),
        }
        all.created_revision = header.filter(|_| all.has_changed_keys).map(|it| it.revision);
        all
    }

    /// Lists the operations of a call that failed before it proposed anything. `request` is
    /// encoded.
    pub(crate) fn from_call(method: &str, request: Bytes) -> Operations {
        fn decode_or_default<M: Message + Default>(request: Bytes) -> M {
            M::decode(request).unwrap_or_default()
        }
        let mut all = Operations::default();
        let mut named = |op, name: &[u8]| all.add(op, |it| it.key("key", name));
        let command = match method {
            "Put" => Request::Put(decode_or_default(request)),
            "DeleteRange" => Request::DeleteRange(decode_or_default(request)),
            "Txn" => Request::Txn(decode_or_default(request)),
            "Compact" => Request::Compaction(decode_or_default(request)),
            "LeaseRevoke" => Request::LeaseRevoke(decode_or_default(request)),
            "Alarm" => Request::Alarm(decode_or_default(request)),
            "Range" => {
                let range: pb::RangeRequest = decode_or_default(request);
                return Operations::from_read("get", &range.key, &range.range_end);
            }
            _ => {
                match method {
                    "Lock" => {
                        named("lock", &decode_or_default::<v3lockpb::LockRequest>(request).name)
                    }
                    "Unlock" => {
                        named("delete", &decode_or_default::<v3lockpb::UnlockRequest>(request).key)
                    }
                    "Campaign" => named(
                        "campaign",
                        &decode_or_default::<v3electionpb::CampaignRequest>(request).name,
                    ),
                    _ => {}
                }
                return all;
            }
        };
        all.add_requested(&command);
        all
    }

    pub(crate) fn from_read(op: &str, key: &[u8], range_end: &[u8]) -> Operations {
        let mut all = Operations { only_reads: true, ..Operations::default() };
        all.add(op, |it| add_range_fields(it, key, range_end));
        all
    }

    pub(super) fn is_empty(&self) -> bool {
        self.json.is_empty()
    }

    pub(super) fn only_reads(&self) -> bool {
        self.only_reads
    }

    fn add(&mut self, op: &str, fill: impl FnOnce(&mut AuditLine) -> &mut AuditLine) {
        if self.json.len() >= MAX_LIST_BYTES {
            self.omitted_count += 1;
            return;
        }
        let mut fields = AuditLine::nested();
        fill(fields.string("op", op));
        let comma = if self.json.is_empty() { "" } else { "," };
        let fields = fields.into_fields();
        self.json.reserve(fields.len() + ",{}".len());
        self.json.extend([comma, "{", &fields, "}"]);
    }

    fn put(&mut self, put: &pb::PutRequest) {
        self.has_changed_keys = true;
        self.add("put", |it| {
            it.key("key", &put.key);
            if put.ignore_lease {
                it.raw("ignore_lease", "true");
            }
            if put.lease == 0 { it } else { it.id("lease", put.lease as u64) }
        });
    }

    fn delete(&mut self, delete: &pb::DeleteRangeRequest, deleted: Option<i64>) {
        self.has_changed_keys |= deleted.is_some_and(|count| count > 0);
        // Reserve most of the list for operations that changed something.
        if deleted == Some(0) && self.json.len() >= MAX_LIST_BYTES / 20 {
            self.omitted_count += 1;
            return;
        }
        self.add("delete", |it| match deleted {
            Some(count) => {
                add_range_fields(it, &delete.key, &delete.range_end).number("deleted", count)
            }
            None => add_range_fields(it, &delete.key, &delete.range_end),
        });
    }

    fn add_executed_branch(&mut self, txn: &pb::TxnRequest, response: &pb::TxnResponse) {
        let branch = if response.succeeded { &txn.success } else { &txn.failure };
        for (operation, result) in branch.iter().zip(&response.responses) {
            match (&operation.request, &result.response) {
                (Some(Operation::RequestPut(put)), _) => self.put(put),
                (
                    Some(Operation::RequestDeleteRange(it)),
                    Some(Response::ResponseDeleteRange(done)),
                ) => {
                    self.delete(it, Some(done.deleted));
                }
                (Some(Operation::RequestTxn(it)), Some(Response::ResponseTxn(done))) => {
                    self.add_executed_branch(it, done);
                }
                _ => {}
            }
        }
    }

    fn add_both_branches(&mut self, txn: &pb::TxnRequest) {
        for operation in txn.success.iter().chain(&txn.failure).flat_map(|it| &it.request) {
            match operation {
                Operation::RequestPut(put) => self.put(put),
                Operation::RequestDeleteRange(delete) => self.delete(delete, None),
                Operation::RequestTxn(nested) => self.add_both_branches(nested),
                Operation::RequestRange(get) => {
                    self.add("get", |it| add_range_fields(it, &get.key, &get.range_end))
                }
            }
        }
    }

    fn add_requested(&mut self, request: &Request) {
        let urls = |urls: &[String]| urls.join(",");
        match request {
            Request::Put(put) => self.put(put),
            Request::DeleteRange(delete) => self.delete(delete, None),
            Request::Txn(txn) => {
                self.only_reads = is_read_only(txn);
                self.add_both_branches(txn);
            }
            Request::Compaction(it) => self.add("compact", |op| op.number("up_to", it.revision)),
            Request::LeaseGrant(it) => {
                self.add("grant", |op| op.id("lease", it.id as u64).number("ttl", it.ttl));
            }
            Request::LeaseRevoke(it) => self.add("revoke", |op| op.id("lease", it.id as u64)),
            Request::Alarm(it) => {
                self.only_reads = it.action() == AlarmAction::Get;
                self.add("alarm", |op| {
                    op.string("action", it.action().as_str_name())
                        .string("name", it.alarm().as_str_name())
                });
            }
            Request::MemberAdd(add) => add.member.iter().for_each(|it| {
                self.add("member_add", |op| {
                    op.id("id", it.id).string("peer_urls", &urls(&it.peer_ur_ls))
                });
            }),
            Request::MemberUpdate(it) => {
                self.add("member_update", |op| {
                    op.id("id", it.id).string("peer_urls", &urls(&it.peer_ur_ls))
                });
            }
            Request::MemberRemove(it) => self.add("member_remove", |op| op.id("id", it.id)),
            Request::MemberPromote(it) => self.add("member_promote", |op| op.id("id", it.id)),
            Request::Auth(command) => command.request.iter().for_each(|it| self.auth(it)),
            Request::RevisionRaise(it) => {
                self.add("revision_raise", |op| op.number("revision", it.revision))
            }
            // Internal bookkeeping is not listed. A downgrade and a promotion are logged as calls.
            Request::LeaseCheckpoint(_)
            | Request::Standby(_)
            | Request::MemberPublish(_)
            | Request::ProtocolSet(_)
            | Request::ClusterVersionSet(_)
            | Request::DowngradeInfoSet(_) => {}
        }
    }

    fn auth(&mut self, request: &Auth) {
        match request {
            Auth::Enable(_) => self.add("auth_enable", |op| op),
            Auth::Disable(_) => self.add("auth_disable", |op| op),
            // Skipped, because the command contains a token. A login is logged as a call.
            Auth::Authenticate(_) => {}
            Auth::TokenRevoke(_) => self.add("logout", |op| op),
            // Internal bookkeeping, and a secret.
            Auth::PeerKeyUpdate(_) => {}
            Auth::UserAdd(it) => self.add("user_add", |op| op.string("name", &it.name)),
            Auth::UserDelete(it) => self.add("user_delete", |op| op.string("name", &it.name)),
            Auth::UserChangePassword(it) => {
                self.add("user_passwd", |op| op.string("name", &it.name))
            }
            Auth::RootPasswordRotate(_) => self.add("user_passwd", |op| op.string("name", "root")),
            Auth::UserGrantRole(it) => {
                self.add("user_grant_role", |op| {
                    op.string("name", &it.user).string("role", &it.role)
                });
            }
            Auth::UserRevokeRole(it) => {
                self.add("user_revoke_role", |op| {
                    op.string("name", &it.name).string("role", &it.role)
                });
            }
            Auth::RoleAdd(it) => self.add("role_add", |op| op.string("role", &it.name)),
            Auth::RoleDelete(it) => self.add("role_delete", |op| op.string("role", &it.role)),
            Auth::RoleGrantPermission(it) => self.add("role_grant_permission", |op| {
                let granted = it.perm.clone().unwrap_or_default();
                op.string("role", &it.name).string("permission", granted.perm_type().as_str_name());
                add_range_fields(op, &granted.key, &granted.range_end)
            }),
            Auth::RoleRevokePermission(it) => self.add("role_revoke_permission", |op| {
                add_range_fields(op.string("role", &it.role), &it.key, &it.range_end)
            }),
        }
    }
}

fn add_range_fields<'a>(
    fields: &'a mut AuditLine,
    key: &[u8],
    range_end: &[u8],
) -> &'a mut AuditLine {
    fields.key("key", key);
    if range_end.is_empty() { fields } else { fields.key("range_end", range_end) }
}
