//! Which rights a request needs, and whether the caller has them (AUTH-06, AUTH-07).
//!
//! The same rules apply to a write when it is applied and to a read where it is answered. A
//! transaction needs the rights for every compare, for both branches and for everything nested in
//! them, whichever branch it takes. Otherwise the branch taken would reveal data that the caller
//! may not read.

use bytes::Bytes;

use super::LeaseKeeper;
use crate::api::coraclepb::AuthCommand;
use crate::api::coraclepb::auth_command::Request as AuthRequest;
use crate::api::coraclepb::command::Request;
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::etcdserverpb::request_op::Request as OpRequest;
use crate::api::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use crate::auth::{AuthStore, Identity, Rights};
use crate::error::Error;
use crate::key_range::{FirstKeyFrom, KeyRange};

/// A caller, and the state by which its rights are checked.
#[derive(Clone, Copy)]
pub struct Permit<'a> {
    pub auth: &'a AuthStore,
    pub leases: &'a dyn LeaseKeeper,
    pub who: &'a Identity,
}

impl Permit<'_> {
    /// Whether `who` may have a committed command applied.
    pub fn command(&self, request: &Request) -> Result<(), Error> {
        if !self.auth.is_enabled() || *self.who == Identity::Internal {
            return Ok(());
        }
        match request {
            Request::Put(put) => self.keys(|rights| self.may_put(rights, put)),
            Request::DeleteRange(delete) => self.keys(|rights| may_delete(rights, delete)),
            Request::Txn(txn) => self.txn(txn),
            Request::LeaseGrant(_) => self.auth.check_user(self.who),
            Request::LeaseRevoke(revoke) => self.lease_change(revoke.id),
            Request::Alarm(alarm) if alarm.action() == AlarmAction::Get => {
                self.auth.check_user(self.who)
            }
            // The password was checked before, and no other right is needed.
            Request::Auth(command) if is_authenticate(command) => Ok(()),
            Request::Alarm(_)
            | Request::Compaction(_)
            | Request::LeaseCheckpoint(_)
            | Request::MemberAdd(_)
            | Request::MemberRemove(_)
            | Request::MemberUpdate(_)
            | Request::MemberPromote(_)
            | Request::MemberPublish(_)
            | Request::ProtocolSet(_)
            | Request::ClusterVersionSet(_)
            | Request::DowngradeInfoSet(_)
            | Request::Auth(_) => self.auth.check_admin(self.who),
        }
    }

    /// Whether `who` may run the whole transaction.
    pub fn txn(&self, request: &TxnRequest) -> Result<(), Error> {
        self.keys(|rights| self.may_do(rights, request))
    }

    /// Whether `who` may renew or revoke a lease, which decides how long its keys live. Any
    /// authenticated user may change a lease that has no keys.
    pub fn lease_change(&self, id: i64) -> Result<(), Error> {
        self.lease(Rights::may_write_all, &|from| self.leases.first_key_from(id, from))
    }

    /// Whether `who` may read the names of `keys`, which are sorted.
    pub fn tell_keys(&self, keys: &[Bytes]) -> Result<(), Error> {
        let first_from = |from: &[u8]| keys.get(keys.partition_point(|key| key < from)).cloned();
        self.lease(Rights::may_read_all, &first_from)
    }

    /// Whether `who` may read the names of the lease's keys.
    pub fn lease_keys(&self, id: i64) -> Result<(), Error> {
        self.lease(Rights::may_read_all, &|from| self.leases.first_key_from(id, from))
    }

    /// Checks the caller's rights with `may`, unless the caller needs none.
    fn keys(&self, may: impl FnOnce(&Rights) -> bool) -> Result<(), Error> {
        match self.auth.current_rights(self.who)? {
            Some(rights) if !rights.is_admin() && !may(&rights) => Err(Error::PermissionDenied),
            _ => Ok(()),
        }
    }

    /// Checks a lease's keys with `may`. As in etcd, an identity of an old revision is an error
    /// only if there is a key to check: signed tokens (JWT) become old with every change of a user,
    /// and their leases would expire otherwise.
    fn lease(
        &self,
        may: fn(&Rights, &FirstKeyFrom<'_>) -> bool,
        first_from: &FirstKeyFrom<'_>,
    ) -> Result<(), Error> {
        let rights = match self.auth.rights_of(self.who)? {
            Some(rights) if !rights.is_admin() => rights,
            _ => return Ok(()),
        };
        if self.auth.is_old(self.who) && first_from(&[]).is_some() {
            return Err(Error::AuthOldRevision);
        }
        may(&rights, first_from).then_some(()).ok_or(Error::PermissionDenied)
    }

    fn may_do(&self, rights: &Rights, txn: &TxnRequest) -> bool {
        let compares = txn.compare.iter();
        let mut compares = compares.map(|c| KeyRange::new(&c.key, &c.range_end));
        let mut ops = txn.success.iter().chain(&txn.failure);
        compares.all(|range| rights.may_read(&range)) && ops.all(|op| self.may_do_op(rights, op))
    }

    fn may_do_op(&self, rights: &Rights, op: &RequestOp) -> bool {
        match &op.request {
            Some(OpRequest::RequestRange(range)) => {
                rights.may_read(&KeyRange::new(&range.key, &range.range_end))
            }
            Some(OpRequest::RequestPut(put)) => self.may_put(rights, put),
            Some(OpRequest::RequestDeleteRange(delete)) => may_delete(rights, delete),
            Some(OpRequest::RequestTxn(txn)) => self.may_do(rights, txn),
            None => true,
        }
    }

    /// A put may attach its key to a lease only if the caller may write all keys of the lease,
    /// because revoking the lease deletes them all.
    fn may_put(&self, rights: &Rights, put: &PutRequest) -> bool {
        let key = KeyRange::new(&put.key, b"");
        rights.may_write(&key)
            && (!put.prev_kv || rights.may_read(&key))
            && (put.lease == 0 || self.may_write_keys_of(rights, put.lease))
    }

    fn may_write_keys_of(&self, rights: &Rights, lease: i64) -> bool {
        rights.may_write_all(&|from| self.leases.first_key_from(lease, from))
    }
}

fn is_authenticate(command: &AuthCommand) -> bool {
    matches!(command.request, Some(AuthRequest::Authenticate(_)))
}

fn may_delete(rights: &Rights, delete: &DeleteRangeRequest) -> bool {
    let range = KeyRange::new(&delete.key, &delete.range_end);
    rights.may_write(&range) && (!delete.prev_kv || rights.may_read(&range))
}
