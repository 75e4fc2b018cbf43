//! Decides who may send requests. An address at the edge is public.

use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use subtle::ConstantTimeEq;

use crate::http::Head;
use crate::member::Context;

/// The only path for a caller without credentials, while authentication is enabled.
const LOG_IN: &str = "/v3/auth/authenticate";

/// How a request was admitted.
pub(crate) struct Admitted {
    pub(crate) by: Caller,
    /// Whether it has the secret or a user's token.
    pub(crate) has_credentials: bool,
}

/// Admits a caller with the secret or, while authentication is enabled, with a valid token. The
/// node then checks the caller's rights, for which the secret does not count.
pub(crate) async fn check(context: &Context, head: &Head, path: &str) -> Result<Admitted, Error> {
    let by = head.token().map_or_else(Caller::anonymous, Caller::with_token);
    let refusal = match check_secret(&context.settings.secret, head) {
        Ok(()) => return Ok(Admitted { by, has_credentials: true }),
        Err(refusal) => refusal,
    };
    // A member that sleeps does not start for a caller that it would refuse.
    if context.summary().is_some_and(|summary| !summary.auth_enabled) {
        return Err(refusal);
    }
    let node = context.node().await?;
    if !node.authenticator().auth_enabled() {
        return Err(refusal);
    }
    if path == LOG_IN {
        return Ok(Admitted { by, has_credentials: false });
    }
    // The watchers of a saved stream were checked when they were created.
    if head.saved.is_none() {
        node.authenticator().require_user_for_status(&by).await?;
    }
    Ok(Admitted { by, has_credentials: true })
}

/// Without a secret, only programs on this machine have access. They must use a local host name,
/// and must not be pages of another site.
pub(crate) fn check_secret(secret: &str, head: &Head) -> Result<(), Error> {
    let refusal = |text: &str| Err(Error::Other(Code::Unauthenticated, text.to_owned()));
    if secret.is_empty() {
        let is_here = ["localhost", "127.0.0.1", "[::1]"].contains(&head.host.as_str());
        return match is_here && head.origin.is_none() {
            true => Ok(()),
            false => refusal(
                "this store has neither users nor a secret, so it serves only programs on its own \
                 machine: set CORACLE_SECRET",
            ),
        };
    }
    let given = head.token().unwrap_or_default();
    match bool::from(given.as_bytes().ct_eq(secret.as_bytes())) {
        true => Ok(()),
        false => refusal("the store's secret is expected in the header Authorization"),
    }
}
