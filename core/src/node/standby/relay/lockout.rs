//! Rejects the changes of users that would lock the standby out of its primary.

use crate::api::coraclepb::auth_command::Request;
use crate::auth::{ROOT_ROLE, ROOT_USER};
use crate::error::{Code, Error};
use crate::node::standby::context::Context;

pub(super) fn check(context: &Context, request: &Request) -> Result<(), Error> {
    let (auth, user) = (&context.state.auth, context.client.user());
    let is_own = |name: &String| auth.is_enabled() && user.as_ref() == Some(name);
    let is_root = |name| auth.user_roles(name).is_ok_and(|it| it.iter().any(|it| it == ROOT_ROLE));
    let fix = match (request, &user) {
        (Request::Enable(_), None) => {
            "restart it with --standby-user and --standby-password-file".to_owned()
        }
        // Without a valid user root, the primary has an error of its own.
        (Request::Enable(_), Some(user)) if is_root(ROOT_USER) && !is_root(user) => {
            format!("add its user {user:?}, with the role root")
        }
        (Request::UserChangePassword(change), _)
            if is_own(&change.name)
                && context.client.login().is_some_and(|it| it.password != change.password) =>
        {
            "write the new password to --standby-password-file on each member".to_owned()
        }
        (Request::UserDelete(delete), _) if is_own(&delete.name) && delete.name != ROOT_USER => {
            "give it another --standby-user".to_owned()
        }
        (Request::UserRevokeRole(revoke), _)
            if is_own(&revoke.name) && revoke.name != ROOT_USER && revoke.role == ROOT_ROLE =>
        {
            "give it another --standby-user".to_owned()
        }
        _ => return Ok(()),
    };
    let text = format!("this change would lock the standby out of its primary; first {fix}");
    Err(Error::Other(Code::FailedPrecondition, text))
}
