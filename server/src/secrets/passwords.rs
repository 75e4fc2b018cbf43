//! A dedicated thread pool for bcrypt.
//!
//! By design, one hash takes as long as thousands of puts. So the pool is small, however many
//! clients log in, and its queue is bounded: requests beyond that are rejected.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::thread;

use bytes::Bytes;
use coracle_core::error::Error;
use coracle_core::limits::MAX_PASSWORD_JOBS;
use coracle_core::platform::{PasswordHasher, hash_password, verify_password};
use coracle_core::sync::Mutex;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

type Job = Box<dyn FnOnce() + Send>;

/// Hashes and compares passwords.
pub(crate) struct BcryptThreads {
    cost: u32,
    queue: SyncSender<Job>,
}

impl BcryptThreads {
    /// `cost` is the binary logarithm of the rounds (`--bcrypt-cost`).
    pub(crate) fn new(cost: u32) -> BcryptThreads {
        let (queue, jobs) = sync_channel::<Job>(MAX_PASSWORD_JOBS);
        let jobs = Arc::new(Mutex::new(jobs));
        // Use half of the cores, leaving the rest for other requests.
        let threads = thread::available_parallelism().map_or(1, usize::from).div_ceil(2);
        for _ in 0..threads {
            let jobs = jobs.clone();
            let run = move || {
                loop {
                    let next = jobs.lock().recv();
                    let Ok(job) = next else { return };
                    job();
                }
            };
            let spawned = thread::Builder::new().name("passwords".to_owned()).spawn(run);
            spawned.expect("a process that has just started may have a few threads");
        }
        BcryptThreads { cost, queue }
    }

    /// Runs `work` on one of the threads.
    fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, Error>> {
        let (sender, result) = oneshot::channel();
        let job = Box::new(move || {
            // Skip the job if its caller has cancelled; running it would delay other callers until
            // they time out too.
            if !sender.is_closed() {
                drop(sender.send(work()));
            }
        });
        let queued = self.queue.try_send(job);
        Box::pin(async move {
            match queued {
                Ok(()) => result.await.unwrap_or(Err(Error::Stopped)),
                Err(TrySendError::Full(_)) => Err(Error::RequestTooManyRequests),
                Err(TrySendError::Disconnected(_)) => Err(Error::Stopped),
            }
        })
    }
}

impl PasswordHasher for BcryptThreads {
    fn hash(&self, password: String) -> BoxFuture<'static, Result<String, Error>> {
        let cost = self.cost;
        self.run(move || hash_password(&password, cost, rand::random()))
    }

    fn verify(
        &self,
        password: String,
        hashed: Option<Bytes>,
    ) -> BoxFuture<'static, Result<bool, Error>> {
        let cost = self.cost;
        self.run(move || match hashed {
            Some(hashed) => Ok(verify_password(&password, &hashed)),
            None => hash_password(&password, cost, rand::random()).map(|_| false),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block_on<T>(future: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
    }

    #[test]
    fn auth_10_passwords_are_stored_as_etcd_stores_them() {
        let threads = BcryptThreads::new(4);
        let hashed = block_on(threads.hash("secret".to_owned())).unwrap();
        assert!(hashed.starts_with("$2a$04$") && hashed.len() == 60, "{hashed}");
        let verify = |password: &str, hashed: Option<&str>| {
            let hashed = hashed.map(|text| Bytes::copy_from_slice(text.as_bytes()));
            block_on(threads.verify(password.to_owned(), hashed)).unwrap()
        };
        assert!(verify("secret", Some(&hashed)));
        assert!(!verify("Secret", Some(&hashed)));
        assert!(!verify("secret", None), "an unknown user");
        assert!(!verify("", Some("")), "an imported user without a password");
        let empty = block_on(threads.hash(String::new())).unwrap();
        assert!(verify("", Some(&empty)), "an empty password is one");
    }

    #[test]
    fn cancelled_hash_job_is_skipped() {
        let (queue, jobs) = sync_channel(1);
        let threads = BcryptThreads { cost: 4, queue };
        drop(threads.run::<()>(|| panic!("the work is done")));
        jobs.recv().unwrap()();
    }

    #[test]
    fn auth_10_too_many_concurrent_log_ins_are_rejected() {
        let threads = BcryptThreads::new(8);
        let jobs: Vec<_> =
            (0..10 * MAX_PASSWORD_JOBS).map(|_| threads.verify("guess".to_owned(), None)).collect();
        let results = block_on(futures_util::future::join_all(jobs));
        let rejected = results.iter().filter(|r| **r == Err(Error::RequestTooManyRequests)).count();
        assert!(rejected > 0 && rejected < results.len(), "{rejected} of {}", results.len());
    }
}
