//! The time during which this member writes the backup: continues its files and its end marker.

use std::iter::once;

use anyhow::Result;
use coracle_core::api::coraclepb::BackupMark;

use super::Writer;
use crate::catalog::Ends;
use crate::format::{End, History, Snapshot, Span};

/// A marker gets a new name after so many uploads. In a bucket with versions, each upload adds one
/// to the name, and some servers then write all its earlier versions again.
const UPLOADS_PER_NAME: u32 = 50;

/// The name of this process's end marker. It is random, because a copied disk has the same IDs.
pub(super) struct MarkerName {
    pub(super) name: String,
    /// Failed uploads count too, because they may have taken effect.
    uploads: u32,
}

impl MarkerName {
    pub(super) fn new() -> MarkerName {
        MarkerName { name: format!("{:016x}", rand::random::<u64>()), uploads: 0 }
    }
}

struct Stored {
    name: String,
    end: End,
}

pub(super) struct Turn {
    pub(super) history: History,
    /// The next end marker, and the last one that this member has stored.
    pub(super) end: End,
    stored: Option<Stored>,
    /// The names of the other end markers, unless they were deleted: first those that the claim
    /// has found, sorted, and then this member's former ones.
    markers: Vec<String>,
    /// Whether this member has tried to delete those.
    has_tidied: bool,
    /// Whether none is left, so that this member's marker may get a new name.
    may_rename: bool,
    /// Whether files are lost that the end of the backup needs, until there is a new snapshot.
    pub(super) is_broken: bool,
    /// Whether the last log or snapshot was not stored, perhaps because the destination is full.
    pub(super) needs_room: bool,
}

impl Turn {
    pub(super) fn new(history: History, end: End, mut markers: Vec<String>) -> Turn {
        markers.sort();
        Turn {
            history,
            end,
            stored: None,
            markers,
            has_tidied: false,
            may_rename: false,
            is_broken: false,
            needs_room: false,
        }
    }

    pub(super) fn has_stored(&self) -> bool {
        self.stored.is_some()
    }

    /// The index before which files may be deleted now, if those before `oldest` have expired.
    ///
    /// A reader reports a snapshot as missing while the stored marker lists it, so the marker is
    /// replaced first. Only a full destination needs the deletions before it accepts a marker.
    pub(super) fn deletable_before(&self, oldest: u64) -> u64 {
        let listed = self.stored.as_ref().and_then(|it| it.end.oldest_index()).unwrap_or(0);
        if self.needs_room { oldest } else { oldest.min(listed) }
    }

    /// Whether the marker or the mark must be replaced at once. A new hash waits for the next log,
    /// or for the next look of an idle writer, which saves three requests.
    pub(super) fn has_news(&self, mark: BackupMark) -> bool {
        let is_changed = |Stored { end, .. }: &Stored| {
            end.snapshots != self.end.snapshots || end.retention_millis != self.end.retention_millis
        };
        self.stored.as_ref().is_none_or(is_changed) || (self.is_broken && mark.saved.is_some())
    }

    /// Whether the destination has this member's last marker, and no unknown one. Otherwise another
    /// member has written, or the destination was emptied, exchanged or set back.
    pub(super) fn is_undisturbed(&self, writer: &Writer) -> Result<bool> {
        let mut names = Ends::names(&*writer.destination, self.history)?;
        let Some(stored) = &self.stored else {
            names.sort();
            return Ok(names == self.markers);
        };
        if names.iter().any(|name| *name != stored.name && !self.markers.contains(name)) {
            return Ok(false);
        }
        let found = Ends::bytes(&*writer.destination, &self.history.end(&stored.name))?;
        Ok(found.as_deref() == Some(&stored.end.encode()?))
    }

    /// Whether the next upload is a snapshot, because there is none or the log lacks entries.
    pub(super) fn needs_snapshot(&self, writer: &Writer) -> bool {
        self.end.snapshots.is_empty() || writer.lacks_log_after(self.end.position.index)
    }

    pub(super) fn put_snapshot(&mut self, writer: &Writer) -> Result<()> {
        let gap_from = self.end.snapshots.first().map(|_| self.end.position);
        let (position, export) = writer.source.snapshot()?;
        // A server that is stopping may list no files. If they return, they need the kept log.
        let kept = writer.source.mark().map_or(0, |mark| mark.keep_from);
        if gap_from.is_some() || kept == 0 || writer.lacks_log_after(kept) {
            // Without this mark the upload still succeeds, but may be followed by another gap.
            writer.renew(|mark| BackupMark { keep_from: position.index, ..mark });
        }
        let snapshot = writer.put_snapshot(self.history, &self.end.encoding, position, export);
        self.needs_room = snapshot.is_err();
        let snapshot = snapshot?;
        if let Some(from) = gap_from {
            writer.state().counts.gaps += 1;
            tracing::warn!(%from, to = %position, "the backup has a gap");
        }
        self.end.snapshots.push(Snapshot { gap_from, ..snapshot });
        self.end.position = position;
        self.is_broken = false;
        Ok(())
    }

    pub(super) fn put_log(&mut self, writer: &Writer) -> Result<()> {
        assert!(!self.end.snapshots.is_empty(), "a log must follow a snapshot");
        let from = self.end.position;
        if let Some(to) = writer.source.position().filter(|to| to.index > from.index) {
            let stored = writer.put_log(self.history, &self.end.encoding, Span { from, to });
            self.needs_room = stored.is_err();
            stored?;
            self.end.position = to;
        }
        Ok(())
    }

    /// Writes the end marker, tells the other members, and deletes older markers.
    pub(super) fn store(&mut self, writer: &Writer, own: &mut MarkerName) -> Result<()> {
        assert!(!self.end.snapshots.is_empty(), "progress is reported without a snapshot");
        writer.source.describe(&mut self.end);
        if self.stored.as_ref().is_none_or(|stored| stored.end != self.end) {
            self.put_marker(writer, own)?;
        }
        let stored = self.stored.as_ref().expect("the marker was stored above, or earlier");
        assert_eq!(stored.end.position, self.end.position, "the mark must match the marker");
        assert!(!self.markers.contains(&stored.name), "the current marker would be deleted");
        let saved = (!self.is_broken).then(|| self.end.position.into());
        let keep_from = self.end.position.index;
        let is_told = writer.source.mark().is_some_and(|mark| mark.saved == saved);
        let tell = || writer.renew(|mark| BackupMark { saved, keep_from, ..mark });
        if (is_told || (!writer.is_stopping() && tell())) && !self.has_tidied {
            self.has_tidied = true;
            // An older marker does no harm, so keys that may not delete are sufficient.
            self.markers.retain(|other| {
                let removed = writer.destination.remove(&self.history.end(other));
                let error = removed.err().map(|error| format!("{error:#}"));
                error.inspect(|error| tracing::debug!(error, "an older end marker stays")).is_some()
            });
            // Readers fetch every marker, so the name stays while deletions fail.
            self.may_rename = self.markers.is_empty();
        }
        Ok(())
    }

    fn put_marker(&mut self, writer: &Writer, own: &mut MarkerName) -> Result<()> {
        if own.uploads >= UPLOADS_PER_NAME && self.may_rename {
            *own = MarkerName::new();
            self.may_rename = false;
        }
        own.uploads += 1;
        writer.put(&self.history.end(&own.name), &mut once(self.end.encode()))?;
        self.markers.retain(|other| *other != own.name);
        let stored = Stored { name: own.name.clone(), end: self.end.clone() };
        match self.stored.replace(stored) {
            None => {
                let history = self.history.to_string();
                let destination = writer.destination.to_string();
                let files = self.end.encoding.layers().to_string();
                tracing::info!(history, destination, files, "this member writes the backup");
            }
            Some(former) if former.name != own.name => {
                self.markers.push(former.name);
                self.has_tidied = false;
            }
            // Deletions that have failed may work again.
            Some(_) => self.has_tidied &= !own.uploads.is_multiple_of(UPLOADS_PER_NAME / 2),
        }
        Ok(())
    }
}
