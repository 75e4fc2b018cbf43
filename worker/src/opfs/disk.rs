//! Implements [`Disk`] and [`File`] on top of this worker's file pool.

use std::io;
use std::sync::Arc;

use coracle_core::platform::{Disk, File};
use wasm_bindgen::JsValue;

use super::super::scope;
use super::pool::{self, SlotIndex};

/// The disk of the node in this worker.
#[derive(Clone)]
pub(crate) struct OpfsDisk(());

impl OpfsDisk {
    /// Opens the disk in this directory. Each worker has only one disk.
    pub(crate) async fn open(dir: &str) -> Result<OpfsDisk, String> {
        match pool::open(dir).await {
            Ok(()) => Ok(OpfsDisk(())),
            Err(error) => Err(format!("its disk does not open: {}", scope::error_text(&error))),
        }
    }

    /// Whether the pool is low on free files.
    pub(crate) fn needs_refill(&self) -> bool {
        pool::needs_refill()
    }

    /// Adds free files to the pool.
    pub(crate) async fn refill(&self) -> Result<(), JsValue> {
        pool::refill().await
    }
}

impl Disk for OpfsDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(OpfsFile(pool::find(name, create)?)))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        pool::names()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        pool::remove(name)
    }
}

/// An open file. The pool does not reuse its slot while this exists.
struct OpfsFile(Arc<SlotIndex>);

impl File for OpfsFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        pool::with_file(&self.0, |data| data.read_at(offset, buffer))
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        pool::with_file(&self.0, |file| file.write_at(offset, data))
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        pool::with_file(&self.0, |data| data.set_len(length))
    }

    fn len(&self) -> io::Result<u64> {
        pool::with_file(&self.0, |data| data.len())
    }

    fn sync(&self) -> io::Result<()> {
        pool::with_file(&self.0, |data| data.sync())
    }
}
