//! Copies the primary's users and roles: permissions at once, and password hashes in the
//! background.

use std::convert::Infallible;
use std::time::Duration;

use super::client::{Endpoint, Failure, path};
use super::context::{Context, POLL_INTERVAL, Problem};
use super::files::{self, Download};
use super::probe::Member;
use crate::api::authpb::{Role, User};
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::{AccountChanges, PrimaryAuth};
use crate::api::etcdserverpb as pb;
use crate::error::{Code, Error};
use crate::standby::Passwords;
use crate::standby::accounts::{ListedAccounts, from_listing, from_snapshot};

/// Between two snapshots for passwords, the pause is this many times as long as the last one took.
const PAUSE_FACTOR: u32 = 4;
/// If it is not known after this long whose password has changed, all tokens are revoked.
const MAX_STALE_TOKENS: Duration = Duration::from_secs(3);
/// How often a copy is repeated while accounts keep changing.
const MAX_ATTEMPTS: usize = 16;

pub(super) async fn run(
    context: &Context,
    term: u64,
    endpoint: Endpoint<'_>,
) -> Result<Infallible, Problem> {
    loop {
        let began = context.clock.now();
        copy(context, term, endpoint, Vec::new()).await?;
        {
            let mut progress = context.progress.lock();
            progress.checked_at = (!progress.has_foreign_fence).then_some(began);
        }
        context.runtime.sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn read_status(endpoint: Endpoint<'_>) -> Result<PrimaryAuth, Problem> {
    match endpoint.call::<pb::AuthStatusResponse>(path::AUTH_STATUS, pb::AuthStatusRequest {}).await
    {
        Ok(status) => {
            Ok(PrimaryAuth { is_enabled: status.enabled, revision: status.auth_revision })
        }
        Err(failure) if failure.has_code(Code::Unimplemented) => {
            endpoint.require_no_auth().await.map(|()| PrimaryAuth::default())
        }
        Err(failure) => Err(failure.into()),
    }
}

/// Makes the standby's permissions those of the primary, and revokes the tokens of `logged_out`.
pub(super) async fn copy(
    context: &Context,
    term: u64,
    endpoint: Endpoint<'_>,
    logged_out: Vec<String>,
) -> Result<(), Problem> {
    for _ in 0..MAX_ATTEMPTS {
        let record = context.record();
        let auth = read_status(endpoint).await?;
        let own = context.state.auth.export();
        let mut changes = None;
        if auth.revision == 0 || Some(auth) != record.auth {
            let Some(listed) = list(endpoint, auth).await? else { continue };
            changes = from_listing(&record, &own, listed);
        }
        let changes = match changes {
            None if logged_out.is_empty() => return Ok(()),
            None => AccountChanges::new(&record, auth, own),
            Some(changes) => changes,
        };
        // The session may still be applying what it had received before the primary was replaced.
        let known = context.known_history();
        Member::probe(endpoint).await?.check(context, &known).await?;
        let changes = AccountChanges { logged_out: logged_out.clone(), ..changes };
        match context.propose(term, Step::Accounts(changes)).await {
            Err(Problem::Restart(_)) => {}
            proposed => return proposed,
        }
    }
    Err(Problem::Retry(
        "the primary's users and roles change faster than they can be read".to_owned(),
    ))
}

/// The accounts at `auth`; `None` if they have changed since.
async fn list(
    endpoint: Endpoint<'_>,
    auth: PrimaryAuth,
) -> Result<Option<ListedAccounts>, Problem> {
    let read = async {
        let users: pb::AuthUserListResponse =
            endpoint.call(path::USER_LIST, pb::AuthUserListRequest {}).await?;
        let roles: pb::AuthRoleListResponse =
            endpoint.call(path::ROLE_LIST, pb::AuthRoleListRequest {}).await?;
        let (mut users, mut roles) = (users.users, roles.roles);
        users.sort_unstable();
        roles.sort_unstable();
        let requests =
            users.iter().map(|name| pb::AuthUserGetRequest { name: name.clone() }).collect();
        let roles_of = |it: pb::AuthUserGetResponse| it.roles;
        let granted = endpoint.call_each(path::USER_GET, requests, roles_of).await?;
        let requests =
            roles.iter().map(|role| pb::AuthRoleGetRequest { role: role.clone() }).collect();
        let permissions_of = |it: pb::AuthRoleGetResponse| it.perm;
        let permissions = endpoint.call_each(path::ROLE_GET, requests, permissions_of).await?;
        let user =
            |(name, roles): (String, _)| User { name: name.into(), roles, ..User::default() };
        let role = |(name, key_permission): (String, _)| Role { name: name.into(), key_permission };
        Ok(ListedAccounts {
            auth,
            users: users.into_iter().zip(granted).map(user).collect(),
            roles: roles.into_iter().zip(permissions).map(role).collect(),
        })
    };
    let listed: Result<_, Failure> = read.await;
    if read_status(endpoint).await? != auth {
        return Ok(None);
    }
    match listed {
        Err(failure) if failure.is(&Error::UserNotFound) || failure.is(&Error::RoleNotFound) => {
            Ok(None)
        }
        listed => Ok(Some(listed?)),
    }
}

/// Takes the password hashes from a new snapshot, whenever they may be outdated.
pub(super) async fn refresh_passwords(
    context: &Context,
    term: u64,
    endpoint: Endpoint<'_>,
) -> Result<Infallible, Problem> {
    let mut pause = Duration::ZERO;
    loop {
        context.runtime.sleep(pause).await;
        context.wait_until(|| context.record().passwords() != Passwords::Current).await;
        let began = context.clock.now();
        // A failure here must not end the replication of keys.
        if let Err(problem) = copy_passwords(context, term, endpoint).await {
            crate::log!(warn, %problem, "cannot copy the primary's password hashes");
        }
        pause = (context.clock.since(began) * PAUSE_FACTOR).max(POLL_INTERVAL);
    }
}

async fn copy_passwords(
    context: &Context,
    term: u64,
    endpoint: Endpoint<'_>,
) -> Result<(), Problem> {
    let download = Download::open(context, files::download(context, endpoint).await?).await?;
    let (record, own) = (context.record(), context.state.auth.export());
    let changes = from_snapshot(&record, own.clone(), &download.seed.auth);
    // Each command makes a running `copy` start over, which a slow link would then never finish.
    if changes.users == own.users && changes.passwords == record.passwords {
        return Ok(());
    }
    context.propose(term, Step::Accounts(changes)).await
}

/// Revokes all tokens once for each change that may hide a new password, if the snapshot that would
/// show whose it is takes long.
pub(super) async fn revoke_doubtful_tokens(
    context: &Context,
    term: u64,
) -> Result<Infallible, Problem> {
    let mut handled = None;
    loop {
        let doubtful = || Some(context.record()).filter(|it| it.passwords() == Passwords::Stale);
        context.wait_until(|| doubtful().is_some_and(|record| record.auth != handled)).await;
        let is_settled = context.wait_until(|| doubtful().is_none());
        if context.runtime.timeout(MAX_STALE_TOKENS, is_settled).await.is_ok() {
            continue;
        }
        let (record, own) = (context.record(), context.state.auth.export());
        let changes = AccountChanges {
            logged_out: context.state.auth.users(),
            ..AccountChanges::new(&record, record.auth.unwrap_or_default(), own)
        };
        match context.propose(term, Step::Accounts(changes)).await {
            Ok(()) => handled = record.auth,
            Err(Problem::Restart(_)) => {}
            Err(problem) => return Err(problem),
        }
    }
}
