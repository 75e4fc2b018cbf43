//! Passwords of the laboratory's users, hashed with bcrypt like etcd's.

use bytes::Bytes;
use coracle_core::error::Error;
use coracle_core::platform::step::Executor;
use coracle_core::platform::{PasswordHasher, hash_password, verify_password};
use coracle_core::sync::Mutex;
use futures_util::future::{BoxFuture, ready};

/// The minimum cost that bcrypt allows. The laboratory's passwords need no real security, and
/// hashing blocks the node's only thread.
const BCRYPT_COST: u32 = 4;

/// How many verified passwords are cached, so that repeated logins are fast.
const VERIFIED_CACHE_MAX: usize = 16;

/// Hashes passwords with salts from the node's seeded random numbers, so that a run is
/// reproducible.
pub(super) struct LabPasswords {
    executor: Executor,
    /// A cache of verified passwords with their hashes, newest first.
    verified: Mutex<Vec<(String, Bytes)>>,
}

impl LabPasswords {
    pub(super) fn new(executor: Executor) -> LabPasswords {
        LabPasswords { executor, verified: Mutex::default() }
    }

    fn verify_cached(&self, password: String, hashed: Bytes) -> bool {
        let login = (password, hashed);
        let mut verified = self.verified.lock();
        if verified.contains(&login) {
            return true;
        }
        if verify_password(&login.0, &login.1) {
            verified.insert(0, login);
            verified.truncate(VERIFIED_CACHE_MAX);
            return true;
        }
        false
    }

    fn hash_blocking(&self, password: &str) -> Result<String, Error> {
        let random = u128::from(self.executor.random()) << 64 | u128::from(self.executor.random());
        hash_password(password, BCRYPT_COST, random.to_le_bytes())
    }
}

impl PasswordHasher for LabPasswords {
    fn hash(&self, password: String) -> BoxFuture<'static, Result<String, Error>> {
        Box::pin(ready(self.hash_blocking(&password)))
    }

    fn verify(
        &self,
        password: String,
        hashed: Option<Bytes>,
    ) -> BoxFuture<'static, Result<bool, Error>> {
        Box::pin(ready(Ok(hashed.is_some_and(|hashed| self.verify_cached(password, hashed)))))
    }
}
