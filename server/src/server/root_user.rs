//! `--root-password-file`: turns authentication on before the member serves clients.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_core::api::etcdserverpb as pb;
use coracle_core::auth::Caller::Internal;
use coracle_core::error::Error;
use coracle_core::node::Node;

use super::waiting::{WaitStatus, Waiting};

const WAITING: &str = "waiting to turn authentication on before serving clients";
const ROOT: &str = "root";
/// How long a follower leaves the work to the leader, which may lack the flag.
const LEADERS_TURN: Duration = Duration::from_secs(2);

/// Returns when authentication is on. Several members may do this at once, and any may be killed
/// between two steps.
pub(super) async fn ensure(member: Arc<Node>, password: String) {
    let mut waiting = Waiting::new(WaitStatus::default());
    let began = Instant::now();
    while !member.authenticator().auth_enabled() {
        if !member.info().is_leader && began.elapsed() < LEADERS_TURN {
            waiting.pause().await;
        } else if let Err(error) = enable(&member, &password).await {
            waiting
                .report(WAITING, &format!("{error}. That needs a leader; start the other members"));
            waiting.pause().await;
        }
    }
}

async fn enable(member: &Node, password: &str) -> Result<(), Error> {
    // A member that lags learns here that authentication is on, and leaves the password alone.
    if member.auth_status(&Internal, pb::AuthStatusRequest {}).await?.enabled {
        return Ok(());
    }
    let user =
        pb::AuthUserAddRequest { name: ROOT.into(), password: password.into(), ..<_>::default() };
    // Each member would log a request that fails, so the steps that are done are left out.
    let users = member.user_list(&Internal, pb::AuthUserListRequest {}).await?.users;
    if !users.contains(&user.name) {
        member.user_add(&Internal, user).await?;
    } else if !member.authenticator().auth_enabled() {
        let pb::AuthUserAddRequest { name, password, .. } = user;
        let change = pb::AuthUserChangePasswordRequest { name, password, ..<_>::default() };
        member.user_change_password(&Internal, change).await?;
    }
    let roles = member.role_list(&Internal, pb::AuthRoleListRequest {}).await?.roles;
    if !roles.iter().any(|role| role == ROOT) {
        member.role_add(&Internal, pb::AuthRoleAddRequest { name: ROOT.into() }).await?;
    }
    let grant = pb::AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() };
    member.user_grant_role(&Internal, grant).await?;
    member.auth_enable(&Internal, pb::AuthEnableRequest {}).await?;
    tracing::info!("turned authentication on with the password of --root-password-file");
    Ok(())
}
