//! Applies commands of the Auth service.

use super::ReplicatedState;
use crate::api::coraclepb::auth_command::Request;
use crate::api::reply::{Outcome, Reply};

impl ReplicatedState {
    /// Applies an Auth command. `index` is the entry's log index, which becomes part of a new
    /// token.
    pub(super) fn auth_command(&self, index: u64, request: Request) -> Outcome {
        let may_remove_access = !matches!(
            request,
            Request::Authenticate(_)
                | Request::UserAdd(_)
                | Request::UserGrantRole(_)
                | Request::RoleAdd(_)
                | Request::PeerKeyUpdate(_)
        );
        let outcome = self.change_auth(index, request);
        if may_remove_access && outcome.is_ok() {
            self.hub.require_recheck();
        }
        outcome
    }

    fn change_auth(&self, index: u64, request: Request) -> Outcome {
        let auth = &self.auth;
        match request {
            Request::Authenticate(request) => {
                return auth.authenticate(index, &request).map(Reply::token);
            }
            Request::Enable(_) => auth.enable(),
            Request::Disable(_) => {
                auth.disable();
                Ok(())
            }
            Request::UserAdd(request) => auth.user_add(request),
            Request::UserDelete(request) => auth.user_delete(&request),
            Request::UserChangePassword(request) => auth.user_change_password(request),
            Request::RootPasswordRotate(request) => auth.rotate_root_password(request),
            Request::UserGrantRole(request) => auth.user_grant_role(request),
            Request::UserRevokeRole(request) => auth.user_revoke_role(&request),
            Request::RoleAdd(request) => auth.role_add(request),
            Request::RoleDelete(request) => auth.role_delete(&request),
            Request::RoleGrantPermission(request) => auth.role_grant_permission(request),
            Request::RoleRevokePermission(request) => auth.role_revoke_permission(&request),
            Request::TokenRevoke(request) => {
                auth.revoke_token(request.index);
                Ok(())
            }
            Request::PeerKeyUpdate(request) => {
                if let Some(step) = request.step {
                    auth.update_peer_key(step, &self.members.list());
                }
                Ok(())
            }
        }
        .map(|()| Reply::AuthChanged)
    }
}
