//! `--root-password-file`: turns authentication on before the member serves clients.

use std::sync::Arc;

use coracle_core::api::etcdserverpb as pb;
use coracle_core::auth::Caller::Internal;
use coracle_core::error::Error;

use super::waiting::Waiting;
use crate::rpc::Member;

const ROOT: &str = "root";

/// Returns when authentication is on. Several members may do this at once, and any may be killed
/// between two steps.
pub(super) async fn ensure(member: Arc<Member>, password: String) {
    let mut waiting = Waiting::new("waiting to turn authentication on before serving clients");
    while !member.auth_enabled() {
        if let Err(error) = enable(&member, &password).await {
            waiting.pause(error.to_string()).await;
        }
    }
}

async fn enable(member: &Member, password: &str) -> Result<(), Error> {
    // A member that lags learns here that authentication is on, and leaves the password alone.
    if member.auth_status(&Internal, pb::AuthStatusRequest {}).await?.enabled {
        return Ok(());
    }
    let user =
        pb::AuthUserAddRequest { name: ROOT.into(), password: password.into(), ..<_>::default() };
    match member.user_add(&Internal, user).await {
        Err(Error::UserAlreadyExist) if member.auth_enabled() => return Ok(()),
        Err(Error::UserAlreadyExist) => {
            let change = pb::AuthUserChangePasswordRequest {
                name: ROOT.into(),
                password: password.into(),
                ..<_>::default()
            };
            member.user_change_password(&Internal, change).await?;
        }
        added => _ = added?,
    }
    match member.role_add(&Internal, pb::AuthRoleAddRequest { name: ROOT.into() }).await {
        Ok(_) | Err(Error::RoleAlreadyExist) => {}
        Err(error) => return Err(error),
    }
    let grant = pb::AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() };
    member.user_grant_role(&Internal, grant).await?;
    member.auth_enable(&Internal, pb::AuthEnableRequest {}).await?;
    tracing::info!("turned authentication on with the password of --root-password-file");
    Ok(())
}
