//! Draws the requests of clients, and translates their responses for the checkers.

use bytes::Bytes;
use coracle_core::api::authpb::Permission;
use coracle_core::api::etcdserverpb as pb;
use coracle_core::api::etcdserverpb::compare::TargetUnion;
use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::api::etcdserverpb::response_op::Response;
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::platform::SplitMix64;

use super::pick;
use super::rpc::{Request, decode};
use crate::check::{self, Guard, Outcome, ResponseBody, Write};

/// Enough keys for revisions that fill several entries, with low limits.
const KEYS: u64 = 12;

pub(super) struct Workload {
    pub random: SplitMix64,
    values: u64,
}

fn key(number: u64) -> Bytes {
    format!("k{:02}", number % KEYS).into()
}

impl Workload {
    pub(super) fn new(seed: u64) -> Workload {
        Workload { random: SplitMix64(seed ^ 0xc11e), values: 0 }
    }

    /// A put of a value that is unique within the run.
    pub(super) fn put(&mut self, key: Bytes) -> Write {
        self.values += 1;
        Write::Put { key, value: format!("v{}", self.values).into() }
    }

    /// A write, whose guard is one of the keys in `kvs`.
    pub(super) fn write(&mut self, kvs: &[KeyValue]) -> check::Request {
        let first = self.random.next_below(KEYS);
        let writes = match self.random.next_below(10) {
            0..5 => vec![self.put(key(first))],
            5 => vec![Write::Delete { key: key(first), range_end: Bytes::new() }],
            6 => vec![Write::Delete { key: key(first), range_end: "l".into() }],
            _ => (0..=self.random.next_below(KEYS)).map(|it| self.put(key(first + it))).collect(),
        };
        let guard = (self.random.chance(25) && !kvs.is_empty()).then(|| {
            let kv = &kvs[self.random.next_below(kvs.len() as u64) as usize];
            Guard { key: kv.key.clone(), mod_revision: kv.mod_revision }
        });
        check::Request::Write { guard, writes }
    }

    /// A read of all keys, sometimes at a revision shortly before `revision`.
    pub(super) fn read(&mut self, revision: i64) -> check::Request {
        let (key, range_end) = (Bytes::from("k"), Bytes::from("m"));
        match self.random.next_below(10) {
            0 => {
                let at = (revision - self.random.next_below(30) as i64).max(1);
                check::Request::ReadAtRevision { key, range_end, at }
            }
            draw => check::Request::Read { key, range_end, serializable: draw < 3 },
        }
    }

    pub(super) fn account_change(&mut self) -> Request {
        let random = &mut self.random;
        let name = pick(random, &["ann", "bob"]).to_owned();
        let role = pick(random, &["reader", "writer"]).to_owned();
        let (password, key) = (format!("p{}", random.next_u64()), key(random.next_below(3)));
        match random.next_below(13) {
            0..2 => Request::new(
                "UserAdd",
                &pb::AuthUserAddRequest { name, password, ..<_>::default() },
            ),
            2 => Request::new("UserDelete", &pb::AuthUserDeleteRequest { name }),
            3 => Request::new(
                "UserChangePassword",
                &pb::AuthUserChangePasswordRequest { name, password, ..<_>::default() },
            ),
            4..6 => {
                Request::new("UserGrantRole", &pb::AuthUserGrantRoleRequest { user: name, role })
            }
            6 => Request::new("UserRevokeRole", &pb::AuthUserRevokeRoleRequest { name, role }),
            7..9 => Request::new("RoleAdd", &pb::AuthRoleAddRequest { name: role }),
            9 => Request::new("RoleDelete", &pb::AuthRoleDeleteRequest { role }),
            10 => Request::new(
                "RoleRevokePermission",
                &pb::AuthRoleRevokePermissionRequest { role, key, ..<_>::default() },
            ),
            _ => Request::new(
                "RoleGrantPermission",
                &pb::AuthRoleGrantPermissionRequest {
                    name: role,
                    perm: Some(Permission { key, ..<_>::default() }),
                },
            ),
        }
    }
}

/// The RPC for `request`, whose puts get `lease`.
pub(super) fn encode(request: &check::Request, lease: i64) -> Request {
    let range = |key: &Bytes, range_end: &Bytes| pb::RangeRequest {
        key: key.clone(),
        range_end: range_end.clone(),
        ..<_>::default()
    };
    let (guard, writes) = match request {
        check::Request::Read { key, range_end, serializable } => {
            let request = pb::RangeRequest { serializable: *serializable, ..range(key, range_end) };
            return Request::new("Range", &request);
        }
        check::Request::ReadAtRevision { key, range_end, at } => {
            let request = pb::RangeRequest { revision: *at, ..range(key, range_end) };
            return Request::new("Range", &request);
        }
        check::Request::Write { guard, writes } => (guard, writes),
    };
    let to_op = |write: &Write| match write.clone() {
        Write::Put { key, value } => {
            Op::RequestPut(pb::PutRequest { key, value, lease, prev_kv: true, ..<_>::default() })
        }
        Write::Delete { key, range_end } => {
            Op::RequestDeleteRange(pb::DeleteRangeRequest { key, range_end, prev_kv: true })
        }
    };
    let ops = Vec::from_iter(writes.iter().map(to_op));
    let wrap = |op| pb::RequestOp { request: Some(op) };
    let compare =
        |it: &Guard| pb::Compare::equal(it.key.clone(), TargetUnion::ModRevision(it.mod_revision));
    let read = |it: &Guard| wrap(Op::RequestRange(range(&it.key, &Bytes::new())));
    match (guard, &ops[..]) {
        (None, [Op::RequestPut(put)]) => Request::new("Put", put),
        (None, [Op::RequestDeleteRange(delete)]) => Request::new("DeleteRange", delete),
        _ => Request::new(
            "Txn",
            &pb::TxnRequest {
                compare: guard.iter().map(compare).collect(),
                success: ops.into_iter().map(wrap).collect(),
                failure: guard.iter().map(read).collect(),
            },
        ),
    }
}

/// The outcome of a call from [`encode`], given its path and its response.
pub(super) fn outcome(path: &str, message: Bytes) -> Outcome {
    let kvs_of = |op: pb::ResponseOp| match op.response {
        Some(Response::ResponsePut(put)) => Vec::from_iter(put.prev_kv),
        Some(Response::ResponseDeleteRange(delete)) => delete.prev_kvs,
        Some(Response::ResponseRange(range)) => range.kvs,
        _ => Vec::new(),
    };
    let (header, response) = match path {
        "Range" => {
            let pb::RangeResponse { header, kvs, count, .. } = decode(message);
            (header, ResponseBody::Read { kvs, count })
        }
        "Put" => {
            let pb::PutResponse { header, prev_kv } = decode(message);
            (header, ResponseBody::Written { previous: vec![Vec::from_iter(prev_kv)] })
        }
        "DeleteRange" => {
            let pb::DeleteRangeResponse { header, prev_kvs, .. } = decode(message);
            (header, ResponseBody::Written { previous: vec![prev_kvs] })
        }
        _ => {
            let pb::TxnResponse { header, succeeded, responses } = decode(message);
            let kvs = responses.into_iter().map(kvs_of);
            match succeeded {
                true => (header, ResponseBody::Written { previous: kvs.collect() }),
                false => (header, ResponseBody::GuardFailed { current: kvs.flatten().next() }),
            }
        }
    };
    Outcome::Completed { revision: header.unwrap_or_default().revision, response }
}
