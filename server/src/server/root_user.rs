//! `--root-password-file`: enables authentication before the member serves clients.

use std::time::{Duration, Instant};

use coracle_core::api::etcdserverpb as pb;
use coracle_core::auth::Caller::Internal;
use coracle_core::auth::{ROOT_ROLE, ROOT_USER};
use coracle_core::error::Error;
use coracle_core::node::Node;

use super::ServeError;
use super::wait_status::{WaitReporter, WaitStatus};

const WAITING_MESSAGE: &str = "waiting to turn authentication on before serving clients";
/// How long a follower waits for the leader to enable authentication before doing so itself, since
/// the leader may not have the flag.
const FOLLOWER_DELAY: Duration = Duration::from_secs(2);

/// Returns once authentication is enabled. Several members may run this concurrently, and any of
/// them may be killed between two steps.
pub(super) async fn ensure_auth_enabled(member: &Node, password: &str) -> Result<(), ServeError> {
    let mut waiting = WaitReporter::new(WaitStatus::default());
    let began = Instant::now();
    while !member.authenticator().is_root_passwordless() {
        if member.authenticator().auth_enabled() {
            return Ok(());
        } else if !member.info().is_leader && began.elapsed() < FOLLOWER_DELAY {
            waiting.back_off().await;
        } else if let Err(error) = enable_auth(member, password).await {
            waiting.report(
                WAITING_MESSAGE,
                &format!("{error}. That needs a leader; start the other members"),
            );
            waiting.back_off().await;
        }
    }
    Err(ServeError::PasswordlessRoot)
}

async fn enable_auth(member: &Node, password: &str) -> Result<(), Error> {
    // Check through the API first: a lagging member must not reset the password if authentication
    // is already enabled.
    if member.auth_status(&Internal, pb::AuthStatusRequest {}).await?.enabled
        || member.authenticator().is_root_passwordless()
    {
        return Ok(());
    }
    let user = pb::AuthUserAddRequest {
        name: ROOT_USER.into(),
        password: password.into(),
        ..<_>::default()
    };
    // Skip the steps that are already done, because every member would log a failed request.
    let users = member.user_list(&Internal, pb::AuthUserListRequest {}).await?.users;
    if !users.contains(&user.name) {
        member.user_add(&Internal, user).await?;
    } else if !member.authenticator().auth_enabled() {
        let pb::AuthUserAddRequest { name, password, .. } = user;
        let change = pb::AuthUserChangePasswordRequest { name, password, ..<_>::default() };
        member.user_change_password(&Internal, change).await?;
    }
    let roles = member.role_list(&Internal, pb::AuthRoleListRequest {}).await?.roles;
    if !roles.iter().any(|role| role == ROOT_ROLE) {
        member.role_add(&Internal, pb::AuthRoleAddRequest { name: ROOT_ROLE.into() }).await?;
    }
    let grant = pb::AuthUserGrantRoleRequest { user: ROOT_USER.into(), role: ROOT_ROLE.into() };
    member.user_grant_role(&Internal, grant).await?;
    member.auth_enable(&Internal, pb::AuthEnableRequest {}).await?;
    tracing::info!("turned authentication on with the password of --root-password-file");
    Ok(())
}
