//! Whether a login still stands, for streams that outlive their token.
//!
//! A token that merely expires takes no access away, since its client can log in again. A logout
//! or a new password does.

use prost::Message;

use super::store::REVOKED_TOKENS_KEY;
use super::{AuthStore, Credentials, SimpleTokens};
use crate::backend::Bucket;
use crate::checksum::checksum;
use crate::limits::MAX_REVOKED_TOKENS;

/// How the client of a stream has proved that it is a user.
#[derive(Clone, PartialEq, Message)]
pub struct Login {
    #[prost(string, tag = "1")]
    pub(crate) user: String,
    /// A checksum of the password's salted hash; `None` for a certificate.
    #[prost(fixed32, optional, tag = "2")]
    password: Option<u32>,
    /// The index of the entry that issued the simple token, if the client has one.
    #[prost(uint64, optional, tag = "3")]
    token_index: Option<u64>,
}

impl AuthStore {
    /// The login of `user`, whom `credentials` have just identified.
    pub(crate) fn login(&self, user: &str, credentials: &Credentials) -> Login {
        let state = self.lock();
        let token = credentials.token.as_deref();
        let stored = token.and(state.users.get(user));
        Login {
            user: user.to_owned(),
            password: stored.map(|stored| checksum(&stored.password)),
            token_index: token.and_then(SimpleTokens::index_of),
        }
    }

    /// Whether the client has logged out, or its user now has another password. This includes a
    /// user who was deleted and added again.
    pub(crate) fn is_revoked(&self, login: &Login) -> bool {
        let state = self.lock();
        let password = state.users.get(&login.user).map(|user| checksum(&user.password));
        login.password.zip(password).is_some_and(|(then, now)| then != now)
            || login.token_index.is_some_and(|index| state.revoked_tokens.indexes.contains(&index))
    }

    /// Applies `TokenRevoke`. The index is stored, so that a member which receives a snapshot in
    /// place of this entry learns of it too.
    pub(crate) fn revoke_token(&self, index: u64) {
        let revoked = &mut self.lock().revoked_tokens;
        if revoked.indexes.len() >= MAX_REVOKED_TOKENS {
            revoked.indexes.remove(0);
        }
        revoked.indexes.push(index);
        let record = revoked.encode_to_vec().into();
        self.backend.put(Bucket::Cluster, REVOKED_TOKENS_KEY.into(), record);
        self.tokens.revoke(index);
    }
}
