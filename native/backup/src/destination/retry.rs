//! Reads a destination despite outages: retries requests, and resumes interrupted downloads.

use std::fmt;
use std::io::{self, ErrorKind, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use coracle_core::sync::Mutex;

use super::{Chunks, Destination, Outage, Reader};

/// How long a request is retried.
const RETRY_TIMEOUT: Duration = Duration::from_mins(3);
/// The backoff between attempts starts at this value and doubles up to `BACKOFF_MAX`.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(3);
/// Minimum interval between warnings about an outage.
const REPORT_INTERVAL: Duration = Duration::from_secs(15);

/// The clock and warning output that a [`RetryingDestination`] needs from the command that uses it.
pub trait RetryContext: Send + Sync {
    fn now(&self) -> Instant;
    /// Sleeps for `pause`. Fails if the user has interrupted the command.
    fn sleep(&self, pause: Duration) -> Result<()>;
    fn warn(&self, text: &str);
}

#[derive(Clone)]
pub struct RetryingDestination {
    inner: Arc<dyn Destination>,
    context: Arc<dyn RetryContext>,
    state: Arc<Mutex<RetryState>>,
}

#[derive(Default)]
struct RetryState {
    has_responded: bool,
    reported_at: Option<Instant>,
    /// The error of the request that exhausted its retries. All later requests fail with it
    /// immediately.
    final_error: Option<String>,
}

impl RetryingDestination {
    pub fn new(inner: Arc<dyn Destination>, context: Arc<dyn RetryContext>) -> RetryingDestination {
        RetryingDestination { inner, context, state: Arc::default() }
    }

    /// Fails if a request has run out of retries. In that case, an unreadable file is not
    /// necessarily corrupt.
    pub fn check(&self) -> Result<()> {
        self.state.lock().final_error.clone().map_or(Ok(()), |error| Err(anyhow!(error)))
    }

    fn retry<T>(&self, mut request: impl FnMut() -> Result<T>) -> Result<T> {
        let began = self.context.now();
        let mut pause = BACKOFF_MIN;
        loop {
            self.check()?;
            let error = match request() {
                Ok(response) => {
                    self.state.lock().has_responded = true;
                    return Ok(response);
                }
                Err(error) => error,
            };
            let now = self.context.now();
            let mut state = self.state.lock();
            if !is_retryable(&error, state.has_responded) {
                return Err(error);
            }
            let seconds = RETRY_TIMEOUT.as_secs();
            if now - began >= RETRY_TIMEOUT {
                state.final_error = Some(format!("{error:#} (gave up after {seconds} s)"));
                continue;
            }
            if state
                .reported_at
                .is_none_or(|at| now.saturating_duration_since(at) >= REPORT_INTERVAL)
            {
                state.reported_at = Some(now);
                self.context.warn(&format!("{error:#}; trying again for up to {seconds} s"));
            }
            drop(state);
            self.context.sleep(pause)?;
            pause = (pause * 2).min(BACKOFF_MAX);
        }
    }
}

/// Whether a retry may succeed. If the very first request cannot connect, the address is probably
/// wrong, and no work is lost by failing.
fn is_retryable(error: &anyhow::Error, has_responded: bool) -> bool {
    use ErrorKind::*;
    let outage = |outage: &Outage| has_responded || outage.has_connected;
    match error.downcast_ref::<io::Error>() {
        Some(error) => {
            error.get_ref().and_then(|it| it.downcast_ref()).is_some_and(outage)
                // A network file system reports these errors while its server is unreachable.
                || matches!(
                    error.kind(),
                    TimedOut | StaleNetworkFileHandle | NotConnected | HostUnreachable
                )
        }
        None => error.downcast_ref().is_some_and(outage),
    }
}

impl fmt::Display for RetryingDestination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl Destination for RetryingDestination {
    fn list(&self, dir: &str) -> Result<Vec<(String, u64)>> {
        self.retry(|| self.inner.list(dir))
    }

    fn put(&self, _: &str, _: Chunks<'_>) -> Result<()> {
        bail!("{self} is open only for reading")
    }

    fn open_at(&self, name: &str, offset: u64) -> Result<Option<Reader>> {
        let file = self.retry(|| self.inner.open_at(name, offset))?;
        let retrying = self.clone();
        let name = name.to_owned();
        Ok(file.map(|file| Box::new(Download { retrying, name, offset, file: Some(file) }) as _))
    }

    fn remove(&self, _: &str) -> Result<()> {
        bail!("{self} is open only for reading")
    }

    fn path(&self, name: &str) -> Option<PathBuf> {
        self.inner.path(name)
    }
}

/// A resumable download. Snapshots and logs are immutable, and their checksums detect a file that
/// changed anyway.
struct Download {
    retrying: RetryingDestination,
    name: String,
    offset: u64,
    /// The open file, or `None` after a read error.
    file: Option<Reader>,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.retrying.retry(|| {
            let mut file = match self.file.take() {
                Some(file) => file,
                None => (self.retrying.inner.open_at(&self.name, self.offset)?)
                    .ok_or_else(|| anyhow!("it was deleted during its download"))?,
            };
            let read = file.read(buffer)?;
            self.file = Some(file);
            Ok(read)
        });
        let read = read.map_err(|error| error.downcast().unwrap_or_else(io::Error::other))?;
        self.offset += read as u64;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::destination::memory::{Fault, MemoryDestination};

    /// A clock that advances only during sleeps. The destination recovers after `outage`.
    struct VirtualClock {
        memory: Arc<MemoryDestination>,
        outage: Duration,
        start: Instant,
        slept: Mutex<Duration>,
    }

    impl RetryContext for VirtualClock {
        fn now(&self) -> Instant {
            self.start + *self.slept.lock()
        }

        fn sleep(&self, pause: Duration) -> Result<()> {
            let mut slept = self.slept.lock();
            *slept += pause;
            if *slept >= self.outage {
                self.memory.set_fault(None);
            }
            Ok(())
        }

        fn warn(&self, _: &str) {}
    }

    /// Reads a file whose download is interrupted after two bytes. Also returns the elapsed time.
    fn read_during_outage(outage: Duration) -> (io::Result<String>, Duration, RetryingDestination) {
        let memory = Arc::new(MemoryDestination::default());
        memory.put("file", &mut [Ok("abcdef".into())].into_iter()).unwrap();
        let start = Instant::now();
        let context = Arc::new(VirtualClock {
            memory: memory.clone(),
            outage,
            start,
            slept: Mutex::default(),
        });
        let retrying = RetryingDestination::new(memory.clone(), context.clone());
        let mut file = retrying.open("file").unwrap().unwrap();
        file.read_exact(&mut [0; 2]).unwrap();
        memory.set_fault(Some(Fault::Down));
        (io::read_to_string(file), context.now() - start, retrying)
    }

    #[test]
    fn download_resumes_after_two_minute_outage() {
        let (rest, _, retrying) = read_during_outage(Duration::from_secs(120));
        assert_eq!(rest.unwrap(), "cdef");
        retrying.check().unwrap();
    }

    #[test]
    fn persistent_outage_fails_all_requests() {
        let (rest, waited, retrying) = read_during_outage(Duration::MAX);
        assert!(rest.unwrap_err().to_string().contains("gave up after 180 s"));
        assert!(waited <= RETRY_TIMEOUT + BACKOFF_MAX);
        retrying.check().unwrap_err();
    }
}
