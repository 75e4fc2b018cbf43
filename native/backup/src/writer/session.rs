//! A writer session: the period during which this member writes the backup, appending files and
//! updating the end marker.

use std::iter::once;

use anyhow::Result;
use coracle_core::api::coraclepb::BackupMark;

use super::Writer;
use crate::catalog::EndMarkers;
use crate::format::{EndMarker, Generation, Snapshot, Span};

/// A marker gets a new name after this many uploads. In a versioned bucket, each upload adds a
/// version to the object, and some servers then rewrite all its earlier versions.
const UPLOADS_PER_NAME: u32 = 50;

/// The file name of this process's end marker. It is random, because a member on a copied disk has
/// the same member and cluster IDs.
pub(super) struct MarkerName {
    pub(super) name: String,
    /// Upload attempts under this name. Failed ones count too, because they may have taken effect.
    uploads: u32,
}

impl MarkerName {
    pub(super) fn new() -> MarkerName {
        MarkerName { name: format!("{:016x}", rand::random::<u64>()), uploads: 0 }
    }
}

struct StoredMarker {
    name: String,
    marker: EndMarker,
}

pub(super) struct WriterSession {
    pub(super) generation: Generation,
    /// The next end marker to upload. `stored_marker` is the last one that this member uploaded.
    pub(super) end_marker: EndMarker,
    stored_marker: Option<StoredMarker>,
    /// The names of the other end markers that have not been deleted: first those found by the
    /// claim, sorted, and then this member's previous ones.
    other_markers: Vec<String>,
    /// Whether this member has tried to delete the other end markers.
    has_tried_cleanup: bool,
    /// Whether all other markers are deleted, so that this member's marker may get a new name.
    may_rename: bool,
    /// Whether files needed for the newest restore point are lost. The next snapshot clears it.
    pub(super) is_broken: bool,
    /// Whether the last log or snapshot was not stored, perhaps because the destination is full.
    pub(super) needs_space: bool,
}

impl WriterSession {
    pub(super) fn new(
        generation: Generation,
        end_marker: EndMarker,
        mut other_markers: Vec<String>,
    ) -> WriterSession {
        other_markers.sort();
        WriterSession {
            generation,
            end_marker,
            stored_marker: None,
            other_markers,
            has_tried_cleanup: false,
            may_rename: false,
            is_broken: false,
            needs_space: false,
        }
    }

    pub(super) fn has_stored_marker(&self) -> bool {
        self.stored_marker.is_some()
    }

    /// Returns the deletion cutoff: files below this log index may be deleted now. Files below
    /// `oldest` have expired.
    ///
    /// Readers report a deleted snapshot as missing while the stored marker lists it, so the marker
    /// is replaced first. The exception is a full destination, which needs the deletions before it
    /// can accept a marker.
    pub(super) fn deletable_before(&self, oldest: u64) -> u64 {
        let listed =
            self.stored_marker.as_ref().and_then(|it| it.marker.oldest_index()).unwrap_or(0);
        if self.needs_space { oldest } else { oldest.min(listed) }
    }

    /// Whether the end marker or the backup mark must be replaced immediately. A new hash alone is
    /// deferred to the next log upload or idle check, which saves three requests.
    pub(super) fn has_pending_changes(&self, mark: BackupMark) -> bool {
        let is_changed = |StoredMarker { marker, .. }: &StoredMarker| {
            marker.snapshots != self.end_marker.snapshots
                || marker.retention_millis != self.end_marker.retention_millis
        };
        self.stored_marker.as_ref().is_none_or(is_changed)
            || (self.is_broken && mark.saved.is_some())
    }

    /// Whether the destination has this member's last marker, and no unknown one. Otherwise another
    /// member has written, or the destination was emptied, replaced or rolled back.
    pub(super) fn is_destination_unchanged(&self, writer: &Writer) -> Result<bool> {
        let mut names = EndMarkers::list_names(&*writer.destination, self.generation)?;
        let Some(stored) = &self.stored_marker else {
            names.sort();
            return Ok(names == self.other_markers);
        };
        if names.iter().any(|name| *name != stored.name && !self.other_markers.contains(name)) {
            return Ok(false);
        }
        let found = EndMarkers::read_bytes(
            &*writer.destination,
            &self.generation.marker_path(&stored.name),
        )?;
        Ok(found.as_deref() == Some(&stored.marker.encode()?))
    }

    /// Whether the next upload is a snapshot, because none exists yet or the log lacks entries.
    pub(super) fn needs_snapshot(&self, writer: &Writer) -> bool {
        self.end_marker.snapshots.is_empty()
            || writer.lacks_log_after(self.end_marker.position.index)
    }

    pub(super) fn put_snapshot(&mut self, writer: &Writer) -> Result<()> {
        let gap_from = self.end_marker.snapshots.first().map(|_| self.end_marker.position);
        let (position, export) = writer.source.snapshot()?;
        // Do not advance `keep_from` just because no files were listed: a server that is shutting
        // down may list none, and appending to them once they reappear requires the retained log.
        let kept = writer.source.mark().map_or(0, |mark| mark.keep_from);
        if gap_from.is_some() || kept == 0 || writer.lacks_log_after(kept) {
            // Ask the members to retain their logs from the snapshot on. If this proposal fails,
            // the upload still succeeds, but another gap may follow.
            writer.renew_mark(|mark| BackupMark { keep_from: position.index, ..mark });
        }
        let snapshot =
            writer.put_snapshot(self.generation, &self.end_marker.encoding, position, export);
        self.needs_space = snapshot.is_err();
        let snapshot = snapshot?;
        if let Some(from) = gap_from {
            writer.state().counts.gaps += 1;
            tracing::warn!(%from, to = %position, "the backup has a gap");
        }
        self.end_marker.snapshots.push(Snapshot { gap_from, ..snapshot });
        self.end_marker.position = position;
        self.is_broken = false;
        Ok(())
    }

    pub(super) fn put_log(&mut self, writer: &Writer) -> Result<()> {
        assert!(!self.end_marker.snapshots.is_empty(), "a log must follow a snapshot");
        let from = self.end_marker.position;
        if let Some(to) = writer.source.position().filter(|to| to.index > from.index) {
            let stored =
                writer.put_log(self.generation, &self.end_marker.encoding, Span { from, to });
            self.needs_space = stored.is_err();
            stored?;
            self.end_marker.position = to;
        }
        Ok(())
    }

    /// Uploads the end marker, replicates the backup mark, and deletes older markers.
    pub(super) fn store_progress(&mut self, writer: &Writer, own: &mut MarkerName) -> Result<()> {
        assert!(!self.end_marker.snapshots.is_empty(), "progress is reported without a snapshot");
        writer.source.fill_end_marker(&mut self.end_marker);
        if self.stored_marker.as_ref().is_none_or(|stored| stored.marker != self.end_marker) {
            self.put_marker(writer, own)?;
        }
        let stored = self.stored_marker.as_ref().expect("the marker was stored above, or earlier");
        assert_eq!(
            stored.marker.position, self.end_marker.position,
            "the mark must match the marker"
        );
        assert!(!self.other_markers.contains(&stored.name), "the current marker would be deleted");
        let saved = (!self.is_broken).then(|| self.end_marker.position.into());
        let keep_from = self.end_marker.position.index;
        let is_replicated = writer.source.mark().is_some_and(|mark| mark.saved == saved);
        let replicate = || writer.renew_mark(|mark| BackupMark { saved, keep_from, ..mark });
        if (is_replicated || (!writer.is_stopping() && replicate())) && !self.has_tried_cleanup {
            self.has_tried_cleanup = true;
            // Ignore failed deletions: an older marker is harmless, so credentials without delete
            // permission are sufficient.
            self.other_markers.retain(|other| {
                let removed = writer.destination.remove(&self.generation.marker_path(other));
                let error = removed.err().map(|error| format!("{error:#}"));
                error.inspect(|error| tracing::debug!(error, "an older end marker stays")).is_some()
            });
            // Do not rotate the marker's name while deletions fail, because old markers would
            // accumulate and readers fetch them all.
            self.may_rename = self.other_markers.is_empty();
        }
        Ok(())
    }

    fn put_marker(&mut self, writer: &Writer, own: &mut MarkerName) -> Result<()> {
        if own.uploads >= UPLOADS_PER_NAME && self.may_rename {
            *own = MarkerName::new();
            self.may_rename = false;
        }
        own.uploads += 1;
        writer.put(&self.generation.marker_path(&own.name), &mut once(self.end_marker.encode()))?;
        self.other_markers.retain(|other| *other != own.name);
        let stored = StoredMarker { name: own.name.clone(), marker: self.end_marker.clone() };
        match self.stored_marker.replace(stored) {
            None => {
                let generation = self.generation.to_string();
                let destination = writer.destination.to_string();
                let files = self.end_marker.encoding.layers().to_string();
                tracing::info!(
                    history = generation,
                    destination,
                    files,
                    "this member writes the backup"
                );
            }
            Some(former) if former.name != own.name => {
                self.other_markers.push(former.name);
                self.has_tried_cleanup = false;
            }
            // Periodically retry the deletions that failed.
            Some(_) => self.has_tried_cleanup &= !own.uploads.is_multiple_of(UPLOADS_PER_NAME / 2),
        }
        Ok(())
    }
}
