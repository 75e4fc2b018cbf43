//! An in-memory destination with fault injection, for tests in virtual time.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Cursor, Read};
use std::sync::Arc;

use anyhow::{Result, ensure};
use coracle_core::sync::Mutex;

use super::{Chunks, Destination, Outage, Reader};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Down,
    Full,
    /// An upload takes effect, but reports an error.
    LosesResponses,
    WriteOnce,
    NoDeletions,
}

pub(crate) type Files = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Default)]
pub(crate) struct MemoryDestination {
    pub(crate) files: Arc<Mutex<Files>>,
    fault: Arc<Mutex<Option<Fault>>>,
    /// The S3 method name of each request received.
    pub(crate) requests: Arc<Mutex<Vec<&'static str>>>,
    /// How many times each file was written.
    pub(crate) write_counts: Arc<Mutex<BTreeMap<String, usize>>>,
}

impl MemoryDestination {
    pub(crate) fn set_fault(&self, fault: Option<Fault>) {
        *self.fault.lock() = fault;
    }

    /// Returns a destination that shares these files but has no faults.
    pub(crate) fn without_faults(&self) -> MemoryDestination {
        MemoryDestination { files: self.files.clone(), ..MemoryDestination::default() }
    }

    fn has_fault(&self, fault: Fault) -> bool {
        *self.fault.lock() == Some(fault)
    }

    fn record_request(&self, kind: &'static str) -> Result<(), Outage> {
        self.requests.lock().push(kind);
        self.check_available()
    }

    fn check_available(&self) -> Result<(), Outage> {
        match self.has_fault(Fault::Down) {
            true => Err(Outage { text: "down".to_owned(), has_connected: true }),
            false => Ok(()),
        }
    }
}

impl fmt::Display for MemoryDestination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("memory")
    }
}

impl Destination for MemoryDestination {
    fn list(&self, dir: &str) -> Result<Vec<(String, u64)>> {
        self.record_request("LIST")?;
        let files = self.files.lock();
        let below = files.range(dir.to_owned()..).map_while(|(it, _)| it.strip_prefix(dir));
        let names = below.filter_map(|rest| rest.trim_start_matches('/').split('/').next());
        let mut listed = Vec::from_iter(names.map(|name| (name.to_owned(), 0)));
        listed.dedup();
        Ok(listed)
    }

    fn put(&self, name: &str, chunks: Chunks<'_>) -> Result<()> {
        self.record_request("PUT")?;
        ensure!(!self.has_fault(Fault::Full), "full");
        let content = chunks.collect::<Result<Vec<_>>>()?.concat();
        let mut files = self.files.lock();
        ensure!(!self.has_fault(Fault::WriteOnce) || !files.contains_key(name), "it exists");
        files.insert(name.to_owned(), content);
        *self.write_counts.lock().entry(name.to_owned()).or_default() += 1;
        ensure!(!self.has_fault(Fault::LosesResponses), "no response");
        Ok(())
    }

    fn open_at(&self, name: &str, offset: u64) -> Result<Option<Reader>> {
        self.record_request("GET")?;
        let files = self.files.lock();
        let rest = files.get(name).map(|content| Cursor::new(content[offset as usize..].to_vec()));
        Ok(rest.map(|remaining| Box::new(Download { memory: self.clone(), remaining }) as _))
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.record_request("DELETE")?;
        ensure!(!self.has_fault(Fault::NoDeletions), "denied");
        self.files.lock().remove(name);
        Ok(())
    }
}

struct Download {
    memory: MemoryDestination,
    remaining: Cursor<Vec<u8>>,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.memory.check_available().map_err(io::Error::other)?;
        self.remaining.read(buffer)
    }
}
