//! Authentication and authorisation: users, roles, permissions on ranges of keys, tokens. Disabled
//! until AuthEnable.
//!
//! ```text
//!   Caller       what a client sent: a token, a certificate's name, or nothing
//!     │ the node checks the token
//!     ▼
//!   Identity     a user's name, and the auth revision that was current then
//!     │ travels with a write in the log (`Asker`), and with a forwarded request between members
//!     ▼
//!   Rights       the union of the permissions of the user's roles, computed once per auth revision
//! ```
//!
//! [`AuthStore`] is replicated: only entries of the log change it. A write is checked when it is
//! *applied*, so that all members judge by the same users and roles. An identity that is older than
//! the store's revision is rejected, because the user may have lost the right meanwhile (AUTH-07).
//! A read is checked where it is answered, before and after it. Requests of the cluster itself need
//! no rights.
//!
//! Users and roles are stored as etcd stores them (its buckets, names and messages), so that they
//! can be exported and imported unchanged.
//!
//! Not here: hashing passwords and signing tokens, which the host provides (`platform::Passwords`,
//! `platform::TokenSigner`), and clocks.

mod identity;
mod manage;
mod rights;
mod store;
#[cfg(test)]
mod tests;
mod tokens;

pub use identity::{Caller, Credentials, Identity};
pub use rights::Rights;
pub use store::{AuthStore, LoadedAuth, StoredAuth};
pub(crate) use store::{ENABLED_KEY, password_not_possible};
pub use tokens::{Lookup, SavedToken, SimpleTokens, TOKEN_LETTERS};

/// Authentication cannot be enabled without this user.
pub const ROOT_USER: &str = "root";
/// The role that permits everything. It can be granted without having been added.
pub const ROOT_ROLE: &str = "root";
