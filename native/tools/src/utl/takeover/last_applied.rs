//! Determines whether etcd's database may lack the effects of the entry that it records as last
//! applied.
//!
//! etcd 3.5.0 to 3.5.2 record an entry's index before they apply the entry. If they write the
//! database in between and are then killed, the entry's changes are only in the log.
//!
//! If the entry changed keys, it produced the database's newest revision. Otherwise it was either
//! skipped or changed no key, so it is safe to reapply.

use bytes::Bytes;
use coracle_core::api::coraclepb::auth_command::Request as Auth;
use coracle_core::api::coraclepb::command::Request;
use coracle_core::api::coraclepb::{AuthCommand, Command};
use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::api::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::key_range::KeyRange;
use coracle_core::mvcc::Revision;
use coracle_core::node::NodeConfig;
use prost::Message;

use super::database::DatabaseMeta;
use super::log::{ENTRY_NORMAL, EtcdWal};
use super::requests::translate;

/// Maximum deletions to compare with the entry. One revision can delete millions of keys.
const DELETIONS_MAX: usize = 1_000;

/// The changes of the last revision in a database, as encoded [`KeyValue`]s.
#[derive(Default)]
pub(super) struct NewestRevision {
    main: i64,
    puts: Vec<Bytes>,
    deletions: Vec<Bytes>,
}

impl NewestRevision {
    /// Adds the next record of the `key` bucket.
    pub(super) fn add_record(&mut self, key: &[u8], value: &Bytes) {
        let Some(revision) = Revision::from_stored_key(key) else { return };
        if revision.main != self.main {
            *self = NewestRevision { main: revision.main, ..NewestRevision::default() };
        }
        if !revision.is_tombstone() {
            self.puts.push(value.clone());
        } else if self.deletions.len() < DELETIONS_MAX {
            self.deletions.push(value.clone());
        }
    }

    fn can_result_from(&self, request: &Request) -> bool {
        match request {
            _ if self.main == 0 => false,
            Request::LeaseRevoke(_) => self.puts.is_empty(),
            _ => branches(request).iter().any(|branch| self.can_result_from_branch(branch)),
        }
    }

    fn can_result_from_branch(&self, branch: &[RequestOp]) -> bool {
        let decode = |record: &Bytes| KeyValue::decode(record.clone()).unwrap_or_default();
        let puts: Vec<_> = self.puts.iter().map(decode).collect();
        let possible = possible_operations(branch);
        let has_each_put = branch.iter().all(|op| match &op.request {
            Some(Op::RequestPut(put)) => puts.iter().any(|stored| put_matches_record(put, stored)),
            _ => true,
        });
        let is_written = |stored: &KeyValue| {
            possible
                .iter()
                .any(|op| matches!(op, Op::RequestPut(put) if put_matches_record(put, stored)))
        };
        let is_deleted = |stored: KeyValue| {
            possible.iter().any(|op| match op {
                Op::RequestDeleteRange(range) => {
                    KeyRange::new(&range.key, &range.range_end).contains(&stored.key)
                }
                _ => false,
            })
        };
        has_each_put
            && puts.iter().all(is_written)
            && self.deletions.iter().map(decode).all(is_deleted)
    }
}

/// The alternative lists of key operations (branches) in `request`, one of which is executed.
fn branches(request: &Request) -> Vec<Vec<RequestOp>> {
    let only = match request {
        Request::Put(put) => Op::RequestPut(put.clone()),
        Request::DeleteRange(range) => Op::RequestDeleteRange(range.clone()),
        Request::Txn(txn) => return vec![txn.success.clone(), txn.failure.clone()],
        _ => return Vec::new(),
    };
    vec![vec![RequestOp { request: Some(only) }]]
}

/// The operations of `branch`, with both branches of each nested transaction.
fn possible_operations(branch: &[RequestOp]) -> Vec<&Op> {
    let mut all = Vec::new();
    for op in branch.iter().filter_map(|op| op.request.as_ref()) {
        if let Op::RequestTxn(TxnRequest { success, failure, .. }) = op {
            all.extend(possible_operations(success));
            all.extend(possible_operations(failure));
        } else {
            all.push(op);
        }
    }
    all
}

fn put_matches_record(put: &PutRequest, stored: &KeyValue) -> bool {
    put.key == stored.key
        && (put.ignore_value || put.value == stored.value)
        && (put.ignore_lease || put.lease == stored.lease)
}

/// Returns the last applied entry's command if it is safe to reapply: it is a no-op unless etcd
/// skipped it.
pub(super) fn command_to_reapply(
    log: &EtcdWal,
    meta: &DatabaseMeta,
    newest: &NewestRevision,
    node: &NodeConfig,
) -> Option<Command> {
    let entry = log.entries.iter().rfind(|entry| entry.index == meta.applied_index)?;
    if entry.kind != ENTRY_NORMAL || !meta.is_last_applied_by_3_5(entry.term) {
        return None;
    }
    let command = translate(&entry.data, node).ok()??;
    let request = command.request.as_ref()?;
    let may_be_contained = |later: Request| {
        newest.can_result_from(&later)
            || matches!((request, &later), (Request::Auth(_), Request::Auth(_)))
    };
    // Up to etcd 3.5.5, a defragmentation can persist the effects of later entries without
    // advancing the applied index.
    let may_be_ahead = log
        .entries
        .iter()
        .filter(|later| later.index > meta.applied_index && later.kind == ENTRY_NORMAL)
        .filter_map(|later| translate(&later.data, node).ok()??.request)
        .any(may_be_contained);
    let can_reapply = match request {
        Request::Put(_) | Request::Txn(_) => !newest.can_result_from(request),
        // These are not idempotent: each application raises the auth revision.
        Request::Auth(AuthCommand {
            request: Some(Auth::UserChangePassword(_) | Auth::RoleGrantPermission(_)),
        }) => false,
        // These requests fail or change nothing when applied a second time.
        Request::DeleteRange(_)
        | Request::Compaction(_)
        | Request::LeaseGrant(_)
        | Request::LeaseRevoke(_)
        | Request::Auth(_) => true,
        _ => false,
    };
    (can_reapply && !may_be_ahead && !uses_negative_lease(request)).then_some(command)
}

/// Whether `request` uses a negative lease ID. etcd 3.5.1 does not load such a lease at startup,
/// and then rejects requests that Coracle would accept.
fn uses_negative_lease(request: &Request) -> bool {
    let is_negative = |op: &Op| matches!(op, Op::RequestPut(put) if put.lease < 0);
    matches!(request, Request::LeaseRevoke(lease) if lease.id < 0)
        || branches(request).iter().flat_map(|branch| possible_operations(branch)).any(is_negative)
}
