//! Access control for client requests, which is needed because an edge address is public.

use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use subtle::ConstantTimeEq;

use crate::context::Context;
use crate::request::RequestHead;

/// The only path open to a caller without credentials while authentication is enabled.
const AUTHENTICATE_PATH: &str = "/v3/auth/authenticate";

/// The result of a successful access check.
pub(crate) struct Admission {
    pub(crate) caller: Caller,
    /// Whether the request has the secret or a user's token.
    pub(crate) has_credentials: bool,
}

/// Admits a caller with the secret or, while authentication is enabled, with a valid token. The
/// node then checks the caller's permissions; the secret grants none.
pub(crate) async fn check(
    context: &Context,
    head: &RequestHead,
    path: &str,
) -> Result<Admission, Error> {
    let caller = head.token().map_or_else(Caller::anonymous, Caller::with_token);
    let rejection = match check_secret(&context.settings.secret, head) {
        Ok(()) => return Ok(Admission { caller, has_credentials: true }),
        Err(rejection) => rejection,
    };
    // Do not wake a hibernating member for a caller that it would reject.
    if context.summary().is_some_and(|summary| !summary.auth_enabled) {
        return Err(rejection);
    }
    let node = context.node().await?;
    if !node.authenticator().auth_enabled() {
        return Err(rejection);
    }
    if path == AUTHENTICATE_PATH {
        return Ok(Admission { caller, has_credentials: false });
    }
    // The token of a saved stream may have expired. The stream rechecks its user's permissions.
    if head.saved.is_none() {
        node.authenticator().require_user_for_status(&caller).await?;
    }
    Ok(Admission { caller, has_credentials: true })
}

/// Checks the request's secret. If no secret is configured, only a Worker's own requests have
/// access. A Worker that forwards a request may drop its headers, so the URL must be local too.
pub(crate) fn check_secret(secret: &str, head: &RequestHead) -> Result<(), Error> {
    let rejection = |text: &str| Err(Error::Other(Code::Unauthenticated, text.to_owned()));
    if secret.is_empty() {
        let is_local = ["localhost", "127.0.0.1", "[::1]"].contains(&head.host.as_str());
        return match is_local && !head.is_from_network && head.origin.is_none() {
            true => Ok(()),
            false => rejection(
                "this store has neither users nor a secret, so it serves only Workers that have \
                 its binding: set CORACLE_SECRET",
            ),
        };
    }
    let given = head.token().unwrap_or_default();
    match bool::from(given.as_bytes().ct_eq(secret.as_bytes())) {
        true => Ok(()),
        false => rejection("the store's secret is expected in the header Authorization"),
    }
}
