//! The console's routes that list users and roles, and that modify users, roles and leases.

use coracle_api::console::{Accounts, AdminRequest, Grant, ListAccounts};
use coracle_core::api::authpb::{Permission, UserAddOptions};
use coracle_core::api::etcdserverpb as pb;
use coracle_core::api::identity::Identity;
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use futures_util::future::try_join_all;

use super::Console;
use super::site::RouteError;

/// Maximum number of users, and of roles, in a response.
const MAX_NAMES: usize = 100;

impl Console {
    pub(super) async fn accounts(
        &self,
        by: &Caller,
        list: ListAccounts,
    ) -> Result<Accounts, RouteError> {
        let member = &self.member;
        let user = |name: String| async move {
            let found = member.user_get(by, pb::AuthUserGetRequest { name: name.clone() }).await?;
            Ok::<_, Error>((name, found.roles))
        };
        let role = |role: String| async move {
            let found = member.role_get(by, pb::AuthRoleGetRequest { role: role.clone() }).await?;
            let grant = |it: &Permission| Grant {
                access: it.perm_type,
                key: it.key[..].into(),
                range_end: it.range_end[..].into(),
            };
            Ok::<_, Error>((role, found.perm.iter().map(grant).collect()))
        };
        let is_admin = member.inspector().permissions(by).await?.is_none();
        let mut names = match member.authenticator().require_user(by).await? {
            Identity::User { name, .. } if !is_admin => [vec![name.clone()], user(name).await?.1],
            _ => [
                member.user_list(by, pb::AuthUserListRequest {}).await?.users,
                member.role_list(by, pb::AuthRoleListRequest {}).await?.roles,
            ],
        };
        names.iter_mut().for_each(|names| names.retain(|name| name.contains(&list.text)));
        let has_more = names.iter().any(|names| names.len() > MAX_NAMES);
        let [users, roles] = names.map(|names| names.into_iter().take(MAX_NAMES));
        let users = try_join_all(users.map(user)).await?;
        Ok(Accounts { is_admin, users, roles: try_join_all(roles.map(role)).await?, has_more })
    }

    pub(super) async fn handle_admin_request(
        &self,
        by: &Caller,
        change: AdminRequest,
    ) -> Result<Option<String>, RouteError> {
        let member = &self.member;
        let _permit = match change {
            AdminRequest::AddUser { .. } | AdminRequest::SetPassword { .. } => {
                Some(self.reporter.callers.admit_console_login(None, 0).await?)
            }
            _ => None,
        };
        match change {
            AdminRequest::AddUser { user: name, password } => {
                let options = Some(UserAddOptions { no_password: password.is_empty() });
                let request =
                    pb::AuthUserAddRequest { name, password, options, ..Default::default() };
                member.user_add(by, request).await?;
            }
            AdminRequest::SetPassword { user: name, password } => {
                let request =
                    pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
                member.user_change_password(by, request).await?;
            }
            AdminRequest::DeleteUser { user: name } => {
                member.user_delete(by, pb::AuthUserDeleteRequest { name }).await?;
            }
            AdminRequest::GrantRole { user, role } => {
                member.user_grant_role(by, pb::AuthUserGrantRoleRequest { user, role }).await?;
            }
            AdminRequest::RevokeRole { user: name, role } => {
                member.user_revoke_role(by, pb::AuthUserRevokeRoleRequest { name, role }).await?;
            }
            AdminRequest::AddRole { role: name } => {
                member.role_add(by, pb::AuthRoleAddRequest { name }).await?;
            }
            AdminRequest::DeleteRole { role } => {
                member.role_delete(by, pb::AuthRoleDeleteRequest { role }).await?;
            }
            AdminRequest::GrantPermission { role: name, grant } => {
                let request =
                    pb::AuthRoleGrantPermissionRequest { name, perm: Some(to_permission(grant)) };
                member.role_grant_permission(by, request).await?;
            }
            AdminRequest::RevokePermission { role, grant } => {
                let Permission { key, range_end, .. } = to_permission(grant);
                let request = pb::AuthRoleRevokePermissionRequest { role, key, range_end };
                member.role_revoke_permission(by, request).await?;
            }
            AdminRequest::GrantLease { ttl } => {
                let lease = member.lease_grant(by, pb::LeaseGrantRequest { ttl, id: 0 }).await?;
                return Ok(Some(format!("{:016x}", lease.id)));
            }
            AdminRequest::RenewLease { lease } => {
                let request = pb::LeaseKeepAliveRequest { id: parse_lease_id(&lease)? };
                if member.lease_keep_alive(by, request).await?.ttl <= 0 {
                    return Err(Error::LeaseNotFound.into());
                }
            }
            AdminRequest::RevokeLease { lease } => {
                member
                    .lease_revoke(by, pb::LeaseRevokeRequest { id: parse_lease_id(&lease)? })
                    .await?;
            }
            AdminRequest::AttachKey { lease, key } => {
                let (key, lease) = (key.0.into(), parse_lease_id(&lease)?);
                let request =
                    pb::PutRequest { key, lease, ignore_value: true, ..Default::default() };
                member.put(by, request).await?;
            }
        }
        Ok(None)
    }
}

fn to_permission(Grant { access, key, range_end }: Grant) -> Permission {
    Permission { perm_type: access, key: key.0.into(), range_end: range_end.0.into() }
}

fn parse_lease_id(text: &str) -> Result<i64, RouteError> {
    let id = u64::from_str_radix(text, 16).map(u64::cast_signed);
    id.map_err(|_| RouteError::new(Code::InvalidArgument, "a lease ID must be hexadecimal"))
}
