//! Authentication and authorization (RBAC): users, roles, permissions on key ranges, and tokens.
//! Disabled until AuthEnable.
//!
//! ```text
//!   Caller       what a client sent: a token, a certificate's name, or nothing
//!     │ the node checks the token
//!     ▼
//!   Identity     a user's name, and the auth revision that was current then
//! │ sent with a write in the log (`Requester`), and with a forwarded request between members
//!     ▼
//! Permissions  the union over the user's roles, cached per auth revision
//! ```
//!
//! [`AuthStore`] is replicated: only log entries change it. A write is checked when it is
//! *applied*, so that all members check it against the same users and roles. An identity that is
//! older than the store's revision is rejected, because the user may have lost the permission in
//! the meantime (AUTH-07). A read is checked on the member that serves it, both before and after
//! reading. Internal requests of the cluster need no permissions.
//!
//! Users and roles are stored as etcd stores them (its buckets, names and messages), so that they
//! can be exported and imported unchanged.
//!
//! This module does not hash passwords or sign tokens, which the host does
//! (`platform::PasswordHasher`, `platform::TokenSigner`), and it reads no clock.

mod caller;
mod copy;
mod logins;
mod manage;
mod peer_key;
mod permissions;
mod store;
#[cfg(test)]
mod tests;
mod tokens;

pub use caller::{Caller, Credentials};
pub use logins::Login;
pub use permissions::Permissions;
pub(crate) use store::no_password_user_error;
pub use store::{AuthStore, LoadedAuth, StoredAuth};
pub use tokens::{SavedToken, SimpleTokens, TOKEN_LETTERS, TokenLookup};

/// Authentication cannot be enabled without this user.
pub const ROOT_USER: &str = "root";
/// The role that permits everything. It can be granted without having been added.
pub const ROOT_ROLE: &str = "root";
