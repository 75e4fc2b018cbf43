//! Authorization: which permissions a request needs, and whether the caller has them (AUTH-06,
//! AUTH-07).
//!
//! The same rules apply to a write when it is applied and to a read on the member that serves it. A
//! transaction needs the permissions for every compare, for both branches and for everything nested
//! in them, whichever branch it takes. Otherwise the branch taken would reveal data that the caller
//! may not read.
//!
//! [`Authorizer::check_command`] is in the parent module, with the other lists of commands.

use bytes::Bytes;

use super::LeaseAttachments;
use crate::api::etcdserverpb::request_op::Request as OpRequest;
use crate::api::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use crate::api::identity::Identity;
use crate::auth::{AuthStore, Permissions};
use crate::error::Error;
use crate::key_range::{KeyRange, SeekFn};

/// Checks the permissions of one caller against the auth store and the leases.
#[derive(Clone, Copy)]
pub struct Authorizer<'a> {
    pub auth: &'a AuthStore,
    pub leases: &'a dyn LeaseAttachments,
    pub who: &'a Identity,
}

impl Authorizer<'_> {
    /// Whether `who` may run the whole transaction.
    pub fn check_txn(&self, request: &TxnRequest) -> Result<(), Error> {
        self.check_predicate(|permissions| self.may_run_txn(permissions, request))
    }

    /// Whether `who` may renew or revoke a lease, which decides how long its keys live. Any
    /// authenticated user may change a lease that has no keys.
    pub fn check_lease_change(&self, id: i64) -> Result<(), Error> {
        self.check_lease_predicate(Permissions::may_write_all, &|from| {
            self.leases.first_key_from(id, from)
        })
    }

    /// Checks that the caller may read the names of `keys`, which must be sorted.
    pub fn check_read_keys(&self, keys: &[Bytes]) -> Result<(), Error> {
        let first_from = |from: &[u8]| keys.get(keys.partition_point(|key| key < from)).cloned();
        self.check_lease_predicate(Permissions::may_read_all, &first_from)
    }

    /// Whether `who` may read the names of the lease's keys.
    pub fn check_read_lease_keys(&self, id: i64) -> Result<(), Error> {
        self.check_lease_predicate(Permissions::may_read_all, &|from| {
            self.leases.first_key_from(id, from)
        })
    }

    /// Checks the caller's permissions with the predicate `may`, unless the caller needs none.
    pub(super) fn check_predicate(
        &self,
        may: impl FnOnce(&Permissions) -> bool,
    ) -> Result<(), Error> {
        match self.auth.current_permissions(self.who)? {
            Some(permissions) if !permissions.is_admin() && !may(&permissions) => {
                Err(Error::PermissionDenied)
            }
            _ => Ok(()),
        }
    }

    /// Checks a lease's keys with the predicate `may`. As in etcd, an identity with a stale auth
    /// revision is an error only if there is a key to check: signed tokens (JWT) go stale with
    /// every user change, and their leases would otherwise expire.
    fn check_lease_predicate(
        &self,
        may: fn(&Permissions, &SeekFn<'_>) -> bool,
        first_from: &SeekFn<'_>,
    ) -> Result<(), Error> {
        let permissions = match self.auth.permissions_of(self.who)? {
            Some(permissions) if !permissions.is_admin() => permissions,
            _ => return Ok(()),
        };
        if self.auth.is_stale(self.who) && first_from(&[]).is_some() {
            return Err(Error::AuthOldRevision);
        }
        may(&permissions, first_from).then_some(()).ok_or(Error::PermissionDenied)
    }

    fn may_run_txn(&self, permissions: &Permissions, txn: &TxnRequest) -> bool {
        let compares = txn.compare.iter();
        let mut compares = compares.map(|c| KeyRange::new(&c.key, &c.range_end));
        let mut ops = txn.success.iter().chain(&txn.failure);
        compares.all(|range| permissions.may_read(&range))
            && ops.all(|op| self.may_run_op(permissions, op))
    }

    fn may_run_op(&self, permissions: &Permissions, op: &RequestOp) -> bool {
        match &op.request {
            Some(OpRequest::RequestRange(range)) => {
                permissions.may_read(&KeyRange::new(&range.key, &range.range_end))
            }
            Some(OpRequest::RequestPut(put)) => self.may_put(permissions, put),
            Some(OpRequest::RequestDeleteRange(delete)) => may_delete(permissions, delete),
            Some(OpRequest::RequestTxn(txn)) => self.may_run_txn(permissions, txn),
            None => true,
        }
    }

    /// A put may attach its key to a lease only if the caller may write all keys of the lease,
    /// because revoking the lease deletes them all.
    pub(super) fn may_put(&self, permissions: &Permissions, put: &PutRequest) -> bool {
        let key = KeyRange::new(&put.key, b"");
        permissions.may_write(&key)
            && (!put.prev_kv || permissions.may_read(&key))
            && (put.lease == 0 || self.may_write_keys_of(permissions, put.lease))
    }

    fn may_write_keys_of(&self, permissions: &Permissions, lease: i64) -> bool {
        permissions.may_write_all(&|from| self.leases.first_key_from(lease, from))
    }
}

pub(super) fn may_delete(permissions: &Permissions, delete: &DeleteRangeRequest) -> bool {
    let range = KeyRange::new(&delete.key, &delete.range_end);
    permissions.may_write(&range) && (!delete.prev_kv || permissions.may_read(&range))
}
