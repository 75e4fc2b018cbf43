//! A destination in memory, with faults, for tests in virtual time.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Cursor, Read};
use std::sync::Arc;

use anyhow::{Result, ensure};
use coracle_core::sync::Mutex;

use super::{Destination, Outage, Pieces, Reader};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Down,
    Full,
    /// An upload takes effect, but reports an error.
    LosesAnswers,
    WriteOnce,
    NoDeletions,
}

pub(crate) type Files = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Default)]
pub(crate) struct Memory {
    pub(crate) files: Arc<Mutex<Files>>,
    fault: Arc<Mutex<Option<Fault>>>,
    /// The kind of each request, as S3 would call it.
    pub(crate) requests: Arc<Mutex<Vec<&'static str>>>,
    /// How often each name was written.
    pub(crate) versions: Arc<Mutex<BTreeMap<String, usize>>>,
}

impl Memory {
    pub(crate) fn set_fault(&self, fault: Option<Fault>) {
        *self.fault.lock() = fault;
    }

    /// The same files, without faults.
    pub(crate) fn working(&self) -> Memory {
        Memory { files: self.files.clone(), ..Memory::default() }
    }

    fn has(&self, fault: Fault) -> bool {
        *self.fault.lock() == Some(fault)
    }

    fn request(&self, kind: &'static str) -> Result<(), Outage> {
        self.requests.lock().push(kind);
        self.answer()
    }

    fn answer(&self) -> Result<(), Outage> {
        match self.has(Fault::Down) {
            true => Err(Outage { text: "down".to_owned(), has_connected: true }),
            false => Ok(()),
        }
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("memory")
    }
}

impl Destination for Memory {
    fn list(&self, folder: &str) -> Result<Vec<(String, u64)>> {
        self.request("LIST")?;
        let files = self.files.lock();
        let below = files.range(folder.to_owned()..).map_while(|(it, _)| it.strip_prefix(folder));
        let names = below.filter_map(|rest| rest.trim_start_matches('/').split('/').next());
        let mut listed = Vec::from_iter(names.map(|name| (name.to_owned(), 0)));
        listed.dedup();
        Ok(listed)
    }

    fn put(&self, name: &str, pieces: Pieces<'_>) -> Result<()> {
        self.request("PUT")?;
        ensure!(!self.has(Fault::Full), "full");
        let content = pieces.collect::<Result<Vec<_>>>()?.concat();
        let mut files = self.files.lock();
        ensure!(!self.has(Fault::WriteOnce) || !files.contains_key(name), "it exists");
        files.insert(name.to_owned(), content);
        *self.versions.lock().entry(name.to_owned()).or_default() += 1;
        ensure!(!self.has(Fault::LosesAnswers), "no response");
        Ok(())
    }

    fn open_at(&self, name: &str, offset: u64) -> Result<Option<Reader>> {
        self.request("GET")?;
        let files = self.files.lock();
        let rest = files.get(name).map(|content| Cursor::new(content[offset as usize..].to_vec()));
        Ok(rest.map(|rest| Box::new(Download { memory: self.clone(), rest }) as _))
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.request("DELETE")?;
        ensure!(!self.has(Fault::NoDeletions), "denied");
        self.files.lock().remove(name);
        Ok(())
    }
}

struct Download {
    memory: Memory,
    rest: Cursor<Vec<u8>>,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.memory.answer().map_err(io::Error::other)?;
        self.rest.read(buffer)
    }
}
