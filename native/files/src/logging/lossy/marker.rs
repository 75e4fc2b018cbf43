//! The gap marker: a file that exists while requests are acknowledged without their lines.
//!
//! A stalled destination cannot record its own gap, so the marker is in the member's directory. If
//! a start finds it, the previous process may have lost such lines. It holds a format line and
//! the timestamp of the oldest one, or nothing if the disk is full. Its own thread writes it,
//! because that can hang too.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, PoisonError};
use std::thread;
use std::time::Duration;

use coracle_core::sync::Mutex;

use crate::directory::Directory;

pub(super) const FILE_NAME: &str = "audit-gap";
const FORMAT_LINE: &str = "1\n";

/// The timestamp in the marker, which is empty if it is unknown; `None` without a marker. A marker
/// in another format still reports a gap.
pub(super) fn read(directory: &Directory) -> Option<String> {
    let is_timestamp = |text: &&str| {
        text.len() < 40 && text.bytes().all(|it| it.is_ascii_digit() || b"-:.TZ".contains(&it))
    };
    match directory.read(FILE_NAME) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        read => {
            let text = read.ok().and_then(|bytes| String::from_utf8(bytes).ok());
            let since = text.as_deref().and_then(|text| text.strip_prefix(FORMAT_LINE));
            Some(since.filter(is_timestamp).unwrap_or_default().to_owned())
        }
    }
}

/// A handle to the marker. Its thread exits after the handle is dropped.
pub(super) struct GapMarker(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    /// The timestamp to store, while the marker should exist.
    wanted: Option<String>,
    exists: bool,
    /// Whether the thread is creating or removing the file, so that `exists` is out of date.
    is_changing: bool,
    is_closed: bool,
}

impl GapMarker {
    pub(super) fn start(directory: Arc<Directory>, exists: bool) -> io::Result<GapMarker> {
        let state = State {
            wanted: exists.then(String::new),
            exists,
            is_changing: false,
            is_closed: false,
        };
        let shared = Arc::new(Shared { state: Mutex::new(state), changed: Condvar::new() });
        let marker = GapMarker(shared.clone());
        let builder = thread::Builder::new().name("audit-marker".to_owned());
        builder.spawn(move || shared.run(&directory)).map(|_| marker)
    }

    /// Creates the marker, blocking for at most `limit`. An existing marker keeps its timestamp.
    pub(super) fn set(&self, since: String, limit: Duration) {
        let mut state = self.0.state.lock();
        state.wanted = Some(since);
        self.0.changed.notify_all();
        drop(self.0.changed.wait_timeout_while(state, limit, |it| !it.exists || it.is_changing));
    }

    /// Removes the marker in the background.
    pub(super) fn clear(&self) {
        if self.0.state.lock().wanted.take().is_some() {
            self.0.changed.notify_all();
        }
    }

    pub(super) fn is_present(&self) -> bool {
        let state = self.0.state.lock();
        state.exists || state.is_changing || state.wanted.is_some()
    }
}

impl Drop for GapMarker {
    fn drop(&mut self) {
        self.0.state.lock().is_closed = true;
        self.0.changed.notify_all();
    }
}

impl Shared {
    fn run(&self, directory: &Directory) {
        loop {
            let is_idle = |it: &mut State| it.wanted.is_some() == it.exists && !it.is_closed;
            let waited = self.changed.wait_while(self.state.lock(), is_idle);
            let mut state = waited.unwrap_or_else(PoisonError::into_inner);
            if state.is_closed {
                return;
            }
            let wanted = state.wanted.clone();
            state.is_changing = true;
            drop(state);
            let result = match &wanted {
                Some(since) => {
                    let text = format!("{FORMAT_LINE}{since}");
                    directory.create(FILE_NAME).map(|mut file| _ = file.write_all(text.as_bytes()))
                }
                None => directory.remove(FILE_NAME),
            };
            let mut state = self.state.lock();
            (state.exists, state.is_changing) = (wanted.is_some(), false);
            drop(state);
            self.changed.notify_all();
            if let Err(error) = result {
                let path = directory.path().join(FILE_NAME).display().to_string();
                tracing::error!(%error, path, "cannot update the audit log's gap marker");
            }
        }
    }
}
