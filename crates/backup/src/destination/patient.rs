//! Reads a destination through outages: repeats requests, and resumes downloads where they broke.

use std::fmt;
use std::io::{self, ErrorKind, Read};
use std::path::PathBuf;
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use coracle_core::sync::Mutex;

use super::{Destination, Outage, Pieces, Reader};

/// For how long one request is repeated.
const PATIENCE: Duration = Duration::from_secs(180);
/// The pause between two attempts begins with the first and doubles up to the second.
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(3);
/// The pause between two reports of an outage.
const REPORT_PAUSE: Duration = Duration::from_secs(15);

/// What a [`Patient`] needs from the command that uses it.
pub trait Waiter: Send + Sync {
    fn now(&self) -> Instant;
    /// Fails if the user has interrupted the command.
    fn sleep(&self, pause: Duration) -> Result<()>;
    fn warn(&self, text: &str);
}

#[derive(Clone)]
pub struct Patient {
    inner: Arc<dyn Destination>,
    waiter: Arc<dyn Waiter>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    has_answered: bool,
    reported: Option<Instant>,
    /// The error with which a request was given up. All later ones fail with it at once.
    given_up: Option<String>,
}

impl Patient {
    pub fn new(inner: Arc<dyn Destination>, waiter: Arc<dyn Waiter>) -> Patient {
        Patient { inner, waiter, state: Arc::default() }
    }

    /// Fails if a request was given up. A file that could not be read then need not be damaged.
    pub fn check(&self) -> Result<()> {
        self.state().given_up.clone().map_or(Ok(()), |error| Err(anyhow!(error)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn repeat<T>(&self, mut request: impl FnMut() -> Result<T>) -> Result<T> {
        let began = self.waiter.now();
        let mut pause = SHORTEST_PAUSE;
        loop {
            self.check()?;
            let error = match request() {
                Ok(answer) => {
                    self.state().has_answered = true;
                    return Ok(answer);
                }
                Err(error) => error,
            };
            let now = self.waiter.now();
            let mut state = self.state();
            if !may_pass(&error, state.has_answered) {
                return Err(error);
            }
            let seconds = PATIENCE.as_secs();
            if now - began >= PATIENCE {
                state.given_up = Some(format!("{error:#} (gave up after {seconds} s)"));
                continue;
            }
            if state.reported.is_none_or(|at| now.saturating_duration_since(at) >= REPORT_PAUSE) {
                state.reported = Some(now);
                self.waiter.warn(&format!("{error:#}; trying again for up to {seconds} s"));
            }
            drop(state);
            self.waiter.sleep(pause)?;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }
}

/// Whether the same request may succeed later. If the very first one cannot connect, the address is
/// probably wrong, and no work is lost by failing.
fn may_pass(error: &anyhow::Error, has_answered: bool) -> bool {
    use ErrorKind::*;
    let outage = |outage: &Outage| has_answered || outage.has_connected;
    match error.downcast_ref::<io::Error>() {
        Some(error) => {
            error.get_ref().and_then(|it| it.downcast_ref()).is_some_and(outage)
                // A network folder reports these while its server is away.
                || matches!(
                    error.kind(),
                    TimedOut | StaleNetworkFileHandle | NotConnected | HostUnreachable
                )
        }
        None => error.downcast_ref().is_some_and(outage),
    }
}

impl fmt::Display for Patient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl Destination for Patient {
    fn list(&self, folder: &str) -> Result<Vec<(String, u64)>> {
        self.repeat(|| self.inner.list(folder))
    }

    fn put(&self, _: &str, _: Pieces<'_>) -> Result<()> {
        bail!("{self} is open only for reading")
    }

    fn open_at(&self, name: &str, offset: u64) -> Result<Option<Reader>> {
        let file = self.repeat(|| self.inner.open_at(name, offset))?;
        let patient = self.clone();
        let name = name.to_owned();
        Ok(file.map(|file| Box::new(Download { patient, name, offset, file: Some(file) }) as _))
    }

    fn remove(&self, _: &str) -> Result<()> {
        bail!("{self} is open only for reading")
    }

    fn path(&self, name: &str) -> Option<PathBuf> {
        self.inner.path(name)
    }
}

/// Snapshots and logs never change, and their checksums show it if a resumed one has.
struct Download {
    patient: Patient,
    name: String,
    offset: u64,
    /// `None` after the download has broken.
    file: Option<Reader>,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.patient.repeat(|| {
            let mut file = match self.file.take() {
                Some(file) => file,
                None => (self.patient.inner.open_at(&self.name, self.offset)?)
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
    use crate::destination::memory::{Fault, Memory};

    /// A clock that only pauses advance. The destination works again after `outage`.
    struct Virtual {
        memory: Arc<Memory>,
        outage: Duration,
        start: Instant,
        slept: Mutex<Duration>,
    }

    impl Waiter for Virtual {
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

    /// Reads a file whose download breaks after two bytes. Returns the time that passed too.
    fn read_through(outage: Duration) -> (io::Result<String>, Duration, Patient) {
        let memory = Arc::new(Memory::default());
        memory.put("file", &mut [Ok("abcdef".into())].into_iter()).unwrap();
        let start = Instant::now();
        let waiter =
            Arc::new(Virtual { memory: memory.clone(), outage, start, slept: Mutex::default() });
        let patient = Patient::new(memory.clone(), waiter.clone());
        let mut file = patient.open("file").unwrap().unwrap();
        file.read_exact(&mut [0; 2]).unwrap();
        memory.set_fault(Some(Fault::Down));
        (io::read_to_string(file), waiter.now() - start, patient)
    }

    #[test]
    fn a_download_resumes_after_an_outage_of_two_minutes() {
        let (rest, _, patient) = read_through(Duration::from_secs(120));
        assert_eq!(rest.unwrap(), "cdef");
        patient.check().unwrap();
    }

    #[test]
    fn an_outage_that_lasts_ends_all_requests() {
        let (rest, waited, patient) = read_through(Duration::MAX);
        assert!(rest.unwrap_err().to_string().contains("gave up after 180 s"));
        assert!(waited <= PATIENCE + LONGEST_PAUSE);
        patient.check().unwrap_err();
    }
}
