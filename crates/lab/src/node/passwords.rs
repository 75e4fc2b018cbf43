//! Passwords of the laboratory's users, hashed with bcrypt like etcd's.

use bytes::Bytes;
use coracle_core::error::Error;
use coracle_core::platform::step::Executor;
use coracle_core::platform::{Passwords, hash_password, is_password};
use coracle_core::sync::Mutex;
use futures_util::future::{BoxFuture, ready};

/// The minimum that bcrypt allows. These passwords protect nothing, and a node has only one thread.
const COST: u32 = 4;

/// How many correct passwords are stored, so that repeated logins are fast.
const REMEMBERED: usize = 16;

/// Takes salts from the node's random numbers, so that a run can be repeated.
pub(super) struct LabPasswords {
    executor: Executor,
    /// Correct passwords with their hashes, the latest first.
    right: Mutex<Vec<(String, Bytes)>>,
}

impl LabPasswords {
    pub(super) fn new(executor: Executor) -> LabPasswords {
        LabPasswords { executor, right: Mutex::default() }
    }

    fn fits(&self, password: String, hashed: Bytes) -> bool {
        let login = (password, hashed);
        let mut right = self.right.lock();
        if right.contains(&login) {
            return true;
        }
        if is_password(&login.0, &login.1) {
            right.insert(0, login);
            right.truncate(REMEMBERED);
            return true;
        }
        false
    }

    fn hash_now(&self, password: &str) -> Result<String, Error> {
        let random = u128::from(self.executor.random()) << 64 | u128::from(self.executor.random());
        hash_password(password, COST, random.to_le_bytes())
    }
}

impl Passwords for LabPasswords {
    fn hash(&self, password: String) -> BoxFuture<'static, Result<String, Error>> {
        Box::pin(ready(self.hash_now(&password)))
    }

    fn verify(
        &self,
        password: String,
        hashed: Option<Bytes>,
    ) -> BoxFuture<'static, Result<bool, Error>> {
        Box::pin(ready(Ok(hashed.is_some_and(|hashed| self.fits(password, hashed)))))
    }
}
