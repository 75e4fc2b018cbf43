//! The messages that say what became of the token at a logout.

pub(crate) const PENDING: &str = "You are logged out. Revoking your token…";
pub(crate) const LOGGED_OUT: &str = "You are logged out.";
pub(crate) const REVOKED: &str = "You are logged out, and your token is revoked.";
pub(crate) const JWT: &str = "You are logged out, but your token is a JWT, which cannot be \
    revoked. A copy of it stays valid until it expires, or until your password is changed.";
pub(crate) const REJECTED: &str = "Your token is no longer accepted: it expired, the member \
    restarted, or your account changed. Log in again.";
const REMAINING_VALIDITY: &str = "A copy of it may still work until your password is changed.";

pub(crate) fn upgrade_pending() -> String {
    format!(
        "You are logged out, but the cluster cannot revoke your token until all members are \
         upgraded. {REMAINING_VALIDITY}"
    )
}

pub(crate) fn unconfirmed(reason: &str) -> String {
    format!(
        "You are logged out, but the cluster did not confirm that your token is revoked ({}). \
         {REMAINING_VALIDITY}",
        reason.trim_end_matches('.')
    )
}
