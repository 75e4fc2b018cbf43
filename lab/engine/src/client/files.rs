//! The files that commands have saved, so that a later command can restore a snapshot.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;

/// Limits on the saved files. Beyond them, the oldest files are evicted, but never the newest.
const FILES_MAX: usize = 8;
const BYTES_MAX: usize = 32 * 1024 * 1024;

/// The files, oldest first. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct SavedFiles(Rc<RefCell<VecDeque<File>>>);

struct File {
    name: String,
    data: Bytes,
}

/// The last component of a path. The laboratory has no directories.
pub(super) fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

impl SavedFiles {
    pub(super) fn save(&self, name: &str, data: &[u8]) {
        let mut files = self.0.borrow_mut();
        files.retain(|file| file.name != name);
        while files.len() >= FILES_MAX
            || files.iter().map(|file| file.data.len()).sum::<usize>()
                > BYTES_MAX.saturating_sub(data.len())
        {
            files.pop_front();
        }
        files.push_back(File { name: name.to_owned(), data: Bytes::copy_from_slice(data) });
    }

    pub(crate) fn get(&self, path: &str) -> Option<Bytes> {
        let files = self.0.borrow();
        files.iter().find(|file| file.name == base_name(path)).map(|file| file.data.clone())
    }

    /// Lists the files, one per line.
    pub(crate) fn list(&self) -> String {
        let line = |file: &File| format!("{}  {} bytes\n", file.name, file.data.len());
        self.0.borrow().iter().map(line).collect()
    }
}
