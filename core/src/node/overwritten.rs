//! Sets aside the writes that a member may have acknowledged, and that its cluster has dropped.
//!
//! The commit index is not synced. So after a crash, a member cannot tell whether it had
//! acknowledged the last entries of its log. If it had, and other members have lost data, a new
//! leader would overwrite the only copy. The member therefore copies those entries to a file before
//! Raft starts. Once the cluster has decided on all of them, it keeps only those that were dropped.
//!
//! The files are text for an operator: one line for each entry, with its index, term and request.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::api::coraclepb::command::Request;
use crate::api::coraclepb::{Command, LogId};
use crate::apply;
use crate::error::Fatal;
use crate::lineage::{Lineage, LineageState};
use crate::platform::{Disk, Runtime, Worker, run_on_worker};
use crate::raft::LogStore;
use crate::record_file::{ignore_disk_full, remove_if_present};
use crate::sync::Mutex;
use crate::timeline::is_backed_up;

/// The file with the entries on which the cluster has not decided yet.
const UNCONFIRMED_FILE: &str = "unconfirmed-entries";
/// The name prefix of a file with dropped entries. The index of its first entry follows.
const OVERWRITTEN_PREFIX: &str = "overwritten-entries-";
/// Any crash of a leader can leave a file, so only this many of the newest are kept.
const MAX_FILES: usize = 32;

pub(super) struct OverwrittenEntries {
    disk: Arc<dyn Disk>,
    /// The lines of [`UNCONFIRMED_FILE`].
    unconfirmed: Mutex<BTreeSet<EntryLine>>,
    /// The names of the files with dropped entries, the oldest first.
    files: Mutex<Vec<String>>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct EntryLine {
    index: u64,
    term: u64,
    request: String,
}

impl EntryLine {
    fn parse(line: &str) -> Option<EntryLine> {
        let (index, rest) = line.split_once(' ')?;
        let (term, request) = rest.split_once(' ')?;
        Some(EntryLine {
            index: index.parse().ok()?,
            term: term.parse().ok()?,
            request: request.into(),
        })
    }

    /// Whether the applied entries include this one; `None` while later ones still may.
    fn is_in(&self, lineage: &LineageState) -> Option<bool> {
        let is_decided = lineage.applied >= self.index || lineage.last_log_id().term > self.term;
        is_decided.then(|| lineage.term_at(self.index) == Some(self.term))
    }
}

impl OverwrittenEntries {
    pub(super) fn open(disk: Arc<dyn Disk>) -> Result<OverwrittenEntries, Fatal> {
        let mut files = disk.list().map_err(io_error("list"))?;
        let mut text = Vec::new();
        if files.iter().any(|name| name == UNCONFIRMED_FILE) {
            let mut read = || {
                let file = disk.open(UNCONFIRMED_FILE, false)?;
                text.resize(usize::try_from(file.len()?).map_err(io::Error::other)?, 0);
                file.read_exact_at(0, &mut text)
            };
            read().map_err(io_error("read"))?;
        }
        let lines = String::from_utf8_lossy(&text).lines().filter_map(EntryLine::parse).collect();
        files.retain(|name| name.starts_with(OVERWRITTEN_PREFIX));
        Ok(OverwrittenEntries { disk, unconfirmed: Mutex::new(lines), files: Mutex::new(files) })
    }

    /// Durably copies the clients' writes in `log` that are neither `applied` nor known to be
    /// committed.
    pub(super) fn copy_uncommitted(&self, log: &LogStore, applied: u64) -> Result<(), Fatal> {
        let committed = log.last_committed().map_or(0, |last| last.index).max(applied);
        let mut lines = self.unconfirmed.lock().clone();
        let count = lines.len();
        log.reader().visit_commands_from(
            committed + 1,
            &mut |LogId { index, term, .. }, encoded| {
                if let Some(request) = apply::decode(encoded).ok().and_then(client_write) {
                    lines.insert(EntryLine { index, term, request: format!("{request:?}") });
                }
            },
        )?;
        if lines.len() > count {
            // The file is replaced by a rename, because it may have the only copy of some lines.
            let partial = format!("{UNCONFIRMED_FILE}.part");
            let stored = self.write(&partial, &lines);
            ignore_disk_full(stored.and_then(|()| self.disk.rename(&partial, UNCONFIRMED_FILE)))
                .map_err(io_error("write"))?;
        }
        *self.unconfirmed.lock() = lines;
        Ok(())
    }

    /// The paths of the files with dropped entries that the operator has not deleted.
    pub(super) fn paths(&self) -> Vec<String> {
        let files = self.files.lock().clone();
        let present = files.iter().filter(|name| self.disk.open(name, false).is_ok());
        present.map(|name| self.path(name)).collect()
    }

    /// Waits until the cluster has decided on the copied entries, and keeps the dropped ones.
    pub(super) async fn settle(
        self: Arc<Self>,
        lineage: &Lineage,
        worker: &Arc<dyn Worker>,
        runtime: Runtime,
        interval: Duration,
    ) {
        let mut lines = std::mem::take(&mut *self.unconfirmed.lock());
        if lines.is_empty() {
            return;
        }
        while lines.iter().any(|line| line.is_in(&lineage.state()).is_none()) {
            runtime.sleep(interval).await;
        }
        lines.retain(|line| line.is_in(&lineage.state()) == Some(false));
        let keep = move || self.keep(&lines).map_err(io_error("write"));
        // The copy remains, so the next start tries again.
        if let Err(error) = run_on_worker(worker, keep).await {
            crate::log!(error, %error, "cannot set aside the log entries that were overwritten");
        }
    }

    fn keep(&self, dropped: &BTreeSet<EntryLine>) -> io::Result<()> {
        if let Some(first) = dropped.first() {
            let name = format!("{OVERWRITTEN_PREFIX}{:020}-{}", first.index, first.term);
            self.write(&name, dropped)?;
            crate::log!(
                warn,
                entries = dropped.len(),
                file = self.path(&name),
                "a leader has overwritten this member's last log entries, which are set aside; if \
                 other members have lost data, they may be acknowledged writes"
            );
            let mut files = self.files.lock();
            files.retain(|other| *other != name);
            files.push(name);
            let excess = files.len().saturating_sub(MAX_FILES);
            // The operator may have deleted a file already.
            files.drain(..excess).for_each(|oldest| _ = self.disk.remove(&oldest));
        }
        remove_if_present(&*self.disk, UNCONFIRMED_FILE)
    }

    fn write(&self, name: &str, lines: &BTreeSet<EntryLine>) -> io::Result<()> {
        let line = |it: &EntryLine| format!("{} {} {}\n", it.index, it.term, it.request);
        let text = String::from_iter(lines.iter().map(line));
        let file = self.disk.open(name, true)?;
        file.write_at(0, text.as_bytes())?;
        file.set_len(text.len() as u64)?;
        file.sync()
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.disk.directory_of(name))
    }
}

/// The request of `command`, if it changes data on behalf of a client.
fn client_write(command: Command) -> Option<Request> {
    let is_internal = command.requester.as_ref().is_some_and(|requester| requester.internal);
    let is_write = is_backed_up(&command) && !is_internal;
    command.request.filter(|_| is_write)
}

fn io_error(action: &'static str) -> impl Fn(io::Error) -> Fatal {
    move |source| Fatal::Io { action, file: UNCONFIRMED_FILE.to_owned(), source }
}
