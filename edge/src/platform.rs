//! The node's platform at the edge: the step executor's time, the host's random numbers, and
//! bcrypt.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::error::Error;
use coracle_core::platform::step::{Executor, StepWorker};
use coracle_core::platform::{
    Disk, PasswordHasher, Platform, Transport, Worker, hash_password, verify_password,
};
use futures_util::future::{BoxFuture, ready};

use crate::disk::PageDisk;
use crate::node::NODE_TAG;
use crate::peers::Peers;

/// etcd's default of `--bcrypt-cost`.
const BCRYPT_COST: u32 = 10;
/// The prefix of the metadata entries from which a starting node reads its index checkpoint.
pub(crate) const INDEX_PREFIX: &str = "index-";

/// The platform of a member at the edge.
pub(crate) struct EdgePlatform {
    pub(crate) executor: Executor,
    pub(crate) disk: Arc<PageDisk>,
    pub(crate) peers: Peers,
    /// The wall-clock time at which the executor's clock started, in Unix milliseconds.
    pub(crate) start_millis: u64,
}

impl Platform for EdgePlatform {
    fn disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    fn transport(&self) -> Arc<dyn Transport> {
        Arc::new(self.peers.clone())
    }

    fn monotonic(&self) -> Duration {
        self.executor.now()
    }

    fn unix_millis(&self) -> u64 {
        self.start_millis + self.executor.now().as_millis() as u64
    }

    /// Must be unpredictable, because auth tokens are derived from these numbers.
    fn random(&self) -> u64 {
        random()
    }

    fn worker(&self, _name: &str) -> Arc<dyn Worker> {
        Arc::new(StepWorker::new(&self.executor, NODE_TAG, Arc::new(|| Duration::ZERO)))
    }

    fn index_checkpoint(&self, part: usize) -> Option<Vec<u8>> {
        self.disk.rows().read_metadata(&index_part_key(part))
    }

    fn password_hasher(&self) -> Option<Arc<dyn PasswordHasher>> {
        Some(Arc::new(Bcrypt))
    }
}

pub(crate) fn index_part_key(part: usize) -> String {
    format!("{INDEX_PREFIX}{part}")
}

/// A random number from the host.
pub(crate) fn random() -> u64 {
    getrandom::u64().expect("an object has a source of randomness")
}

/// Runs bcrypt within a step, because there is no other thread.
struct Bcrypt;

impl PasswordHasher for Bcrypt {
    fn hash(&self, password: String) -> BoxFuture<'static, Result<String, Error>> {
        Box::pin(ready(hash(&password)))
    }

    fn verify(
        &self,
        password: String,
        hashed: Option<Bytes>,
    ) -> BoxFuture<'static, Result<bool, Error>> {
        let verified = match hashed {
            Some(hashed) => Ok(verify_password(&password, &hashed)),
            None => hash(&password).map(|_| false),
        };
        Box::pin(ready(verified))
    }
}

fn hash(password: &str) -> Result<String, Error> {
    let salt = u128::from(random()) << 64 | u128::from(random());
    hash_password(password, BCRYPT_COST, salt.to_le_bytes())
}
