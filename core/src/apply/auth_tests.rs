//! Tests that permissions are checked in log order. `tests/src/auth_matrix.rs` has the full table
//! of which request needs which permission, and runs it against real members.

use std::sync::Arc;

use super::*;
use crate::api::authpb::{Permission, UserAddOptions};
use crate::api::coraclepb::AuthCommand;
use crate::api::coraclepb::auth_command::Request as AuthRequest;
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::backend::BackendOptions;
use crate::platform::MemoryDisk;
use crate::quota::Quota;

/// A member's state, and the index of the next entry.
struct Member {
    state: ReplicatedState,
    index: u64,
}

impl Member {
    /// Creates a member with authentication enabled and the users root and alice; alice may write
    /// `a`.
    fn new() -> Member {
        let disk = Arc::new(MemoryDisk::default());
        let backend = Arc::new(Backend::open(disk, BackendOptions::default()).unwrap());
        let members = Arc::new(Members::open(backend.clone()).unwrap());
        let state = ReplicatedState::open(backend, members, Quota::new(0), WatchOptions::default())
            .unwrap();
        let mut member = Member { state, index: 0 };
        for name in ["root", "alice"] {
            let options = Some(UserAddOptions { no_password: true });
            let name = name.to_owned();
            let request = pb::AuthUserAddRequest { name, options, ..Default::default() };
            member.apply_auth(AuthRequest::UserAdd(request));
        }
        member.apply_auth(AuthRequest::RoleAdd(pb::AuthRoleAddRequest { name: "r".to_owned() }));
        member.apply_auth(AuthRequest::RoleGrantPermission(permission()));
        for (user, role) in [("root", "root"), ("alice", "r")] {
            let (user, role) = (user.to_owned(), role.to_owned());
            let request = pb::AuthUserGrantRoleRequest { user, role };
            member.apply_auth(AuthRequest::UserGrantRole(request));
        }
        member.apply_auth(AuthRequest::Enable(pb::AuthEnableRequest {}));
        member
    }

    fn apply(&mut self, who: &Identity, request: Request) -> Outcome {
        self.index += 1;
        let command = Command {
            id: self.index,
            request: Some(request),
            requester: who.to_requester(),
            ..Command::default()
        };
        self.state.apply(self.index, Ok(command)).unwrap().2
    }

    fn apply_auth(&mut self, request: AuthRequest) {
        let changed = self.apply(&Identity::Internal, auth(request));
        assert_eq!(changed, Ok(Reply::AuthChanged));
    }

    fn user(&self, name: &str) -> Identity {
        Identity::User { name: name.to_owned(), revision: self.state.auth.revision() }
    }
}

fn permission() -> pb::AuthRoleGrantPermissionRequest {
    let perm = Permission { perm_type: 1, key: "a".into(), range_end: Bytes::new() };
    pb::AuthRoleGrantPermissionRequest { name: "r".to_owned(), perm: Some(perm) }
}

fn auth(request: AuthRequest) -> Request {
    Request::Auth(AuthCommand { request: Some(request) })
}

fn put(key: &'static str) -> Request {
    Request::Put(pb::PutRequest { key: key.into(), ..Default::default() })
}

fn delete(key: &'static str) -> Request {
    Request::DeleteRange(pb::DeleteRangeRequest { key: key.into(), ..Default::default() })
}

#[test]
fn auth_07_a_write_is_rejected_if_its_permission_was_revoked_before() {
    let mut member = Member::new();
    let alice = member.user("alice");
    assert!(member.apply(&alice, put("a")).is_ok());
    let revoke = pb::AuthRoleRevokePermissionRequest {
        role: "r".to_owned(),
        key: "a".into(),
        range_end: Bytes::new(),
    };
    member.apply_auth(AuthRequest::RoleRevokePermission(revoke));
    assert_eq!(member.apply(&alice, put("a")), Err(Error::AuthOldRevision));
    let alice = member.user("alice");
    assert_eq!(member.apply(&alice, put("a")), Err(Error::PermissionDenied));
}

#[test]
fn auth_07_a_write_proposed_before_authentication_was_enabled_is_rejected() {
    let mut member = Member::new();
    assert_eq!(member.apply(&Identity::Anonymous, put("a")), Err(Error::UserEmpty));
}

#[test]
fn auth_07_lease_key_listing_checks_the_returned_keys() {
    let mut member = Member::new();
    let permission = Permission { perm_type: 2, key: "a".into(), range_end: Bytes::new() };
    let grant = pb::AuthRoleGrantPermissionRequest { name: "r".to_owned(), perm: Some(permission) };
    member.apply_auth(AuthRequest::RoleGrantPermission(grant));
    let alice = member.user("alice");
    let authorizer =
        Authorizer { auth: &member.state.auth, leases: &*member.state.lessor, who: &alice };
    // The given keys are checked, even though no lease has any keys at this point.
    assert_eq!(authorizer.check_read_keys(&[Bytes::from("a")]), Ok(()));
    let checked = authorizer.check_read_keys(&[Bytes::from("a"), Bytes::from("z")]);
    assert_eq!(checked, Err(Error::PermissionDenied));
    let authorizer = Authorizer { who: &Identity::Anonymous, ..authorizer };
    assert_eq!(authorizer.check_read_keys(&[]), Err(Error::UserEmpty));
}

#[test]
fn auth_12_internal_commands_need_no_permissions() {
    let mut member = Member::new();
    let grant = pb::LeaseGrantRequest { id: 7, ttl: 60 };
    assert!(member.apply(&Identity::Internal, Request::LeaseGrant(grant)).is_ok());
    let revoke = || Request::LeaseRevoke(pb::LeaseRevokeRequest { id: 7 });
    assert_eq!(member.apply(&Identity::Anonymous, revoke()), Err(Error::UserEmpty));
    assert!(member.apply(&Identity::Internal, revoke()).is_ok(), "it expired");
}

/// With an alarm raised, etcd 3.5 does not check permissions (etcd #22386).
#[test]
fn auth_06_permissions_are_checked_during_an_alarm() {
    let mut member = Member::new();
    let alarm = pb::AlarmRequest {
        action: AlarmAction::Activate as i32,
        member_id: 1,
        alarm: AlarmType::Nospace as i32,
    };
    assert!(member.apply(&Identity::Internal, Request::Alarm(alarm)).is_ok());
    let alice = member.user("alice");
    let disable = || auth(AuthRequest::Disable(pb::AuthDisableRequest {}));
    for request in [delete("z"), put("z"), disable()] {
        assert_eq!(member.apply(&alice, request), Err(Error::PermissionDenied));
    }
    assert_eq!(member.apply(&alice, put("a")), Err(Error::NoSpace));
    assert!(member.apply(&alice, delete("a")).is_ok());
}

#[test]
fn auth_07_stale_token_may_revoke_only_leases_without_keys() {
    let mut member = Member::new();
    for id in [7, 8, 9] {
        let grant = pb::LeaseGrantRequest { id, ttl: 60 };
        assert!(member.apply(&Identity::Internal, Request::LeaseGrant(grant)).is_ok());
    }
    for lease in [8, 9] {
        let put = pb::PutRequest { key: "a".into(), lease, ..Default::default() };
        assert!(member.apply(&Identity::Internal, Request::Put(put)).is_ok());
    }
    let (root, alice) = (member.user("root"), member.user("alice"));
    member.apply_auth(AuthRequest::RoleAdd(pb::AuthRoleAddRequest { name: "other".to_owned() }));
    let revoke = |id| Request::LeaseRevoke(pb::LeaseRevokeRequest { id });
    assert!(member.apply(&alice, revoke(7)).is_ok(), "the lease has no keys");
    assert!(member.apply(&alice, revoke(8)).is_ok(), "its key went to the other lease");
    assert_eq!(member.apply(&alice, revoke(9)), Err(Error::AuthOldRevision));
    assert!(member.apply(&root, revoke(9)).is_ok());
}
