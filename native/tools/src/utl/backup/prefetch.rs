//! Prefetches the next logs while one is applied. A backup has a small log for every few seconds,
//! so request latency would otherwise dominate the time of a restore.

use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use anyhow::{Result, anyhow};
use coracle_backup::destination::{Destination, Reader};

/// How many files are prefetched concurrently, and how many bytes of each.
const PREFETCH_FILES: usize = 32;
const PREFETCH_BYTES: u64 = 1 << 20;

pub(super) struct Prefetcher {
    destination: Arc<dyn Destination>,
    downloads: BTreeMap<String, JoinHandle<Result<Option<Reader>>>>,
}

impl Prefetcher {
    pub(super) fn new(destination: Arc<dyn Destination>) -> Prefetcher {
        Prefetcher { destination, downloads: BTreeMap::new() }
    }

    /// As [`Destination::open`]. `following` are the files that will probably be opened next.
    pub(super) fn open(
        &mut self,
        name: &str,
        following: impl Iterator<Item = String>,
    ) -> Result<Option<Reader>> {
        let mut former = std::mem::take(&mut self.downloads);
        let wanted = former.remove(name);
        for next in following.take(PREFETCH_FILES) {
            // If no thread can be spawned, the file is downloaded when it is opened.
            if let Some(download) =
                former.remove(&next).or_else(|| self.start_download(next.clone()))
            {
                self.downloads.insert(next, download);
            }
        }
        match wanted {
            Some(download) => download.join().map_err(|_| anyhow!("a download has panicked"))?,
            None => self.destination.open(name),
        }
    }

    fn start_download(&self, name: String) -> Option<JoinHandle<Result<Option<Reader>>>> {
        let destination = self.destination.clone();
        let download = move || {
            let Some(mut file) = destination.open(&name)? else { return Ok(None) };
            let mut first = Vec::new();
            match (&mut file).take(PREFETCH_BYTES).read_to_end(&mut first) {
                Ok(_) => Ok(Some(Box::new(Cursor::new(first).chain(file)) as Reader)),
                // Prefetching failed. Reopen the file, so that the caller's read reports the error
                // at the right offset.
                Err(_) => destination.open(&name),
            }
        };
        thread::Builder::new().name("download".to_owned()).spawn(download).ok()
    }
}
