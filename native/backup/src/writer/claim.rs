//! Claims the backup: makes this member the writer of the cluster's current generation or of a new
//! one.

use std::iter::once;
use std::sync::Arc;

use anyhow::{Result, anyhow, bail, ensure};
use coracle_core::api::coraclepb::BackupMark;

use super::mount_guard::{MountGuard, mounted_address};
use super::schedule::{Compatibility, check_compatibility, mark_layers};
use super::session::WriterSession;
use super::{Writer, retention};
use crate::catalog::{Catalog, EndMarkers, generations};
use crate::encoding::{Encoding, EncodingLayers};
use crate::format::{EndMarker, FORK_MARKER, Generation, Position};
use crate::succession::{EarlierGeneration, NewGeneration, Relation, link_to_earlier};

const FLAG_MISMATCH_ADVICE: &str = "give all members the same --backup-encrypt-to and \
                           --backup-compress; to change them, run `coracle ctl backup end` \
                           afterwards";

pub(super) struct Claimant {
    writer: Arc<Writer>,
    /// The ID of the next generation that this member starts. Retries use the same ID.
    next_generation: Generation,
    mount_guard: MountGuard,
    /// The backup mark that was replaced when this member started its generation.
    replaced_mark: BackupMark,
}

impl Claimant {
    pub(super) fn new(writer: Arc<Writer>) -> Claimant {
        Claimant {
            mount_guard: MountGuard::load(writer.dir.clone()),
            writer,
            replaced_mark: BackupMark::default(),
            next_generation: Generation(rand::random()),
        }
    }

    /// Whether this member has seen the files of `generation`, and would therefore detect a missing
    /// mount.
    pub(super) fn has_seen_files(&self, generation: Generation) -> bool {
        self.mount_guard.has_seen_files(&*self.writer.destination, generation)
    }

    /// Fails if the destination is unreachable, or is no longer the file system that held
    /// `generation`.
    pub(super) fn probe(&mut self, generation: Generation) -> Result<()> {
        let destination = &*self.writer.destination;
        let find = || Ok(!EndMarkers::list_names(destination, generation)?.is_empty());
        self.mount_guard.check(destination, generation, self.writer.source.mark(), find)
    }

    /// Tries to become the writer. Returns `None` if another member won the race, or there is no
    /// leader.
    pub(super) fn claim(&mut self) -> Result<Option<WriterSession>> {
        let seen = self.writer.source.mark();
        let mark = seen.unwrap_or_default();
        let generation = Generation(mark.generation);
        match check_compatibility(seen, &self.writer.encoding) {
            Compatibility::NoGeneration if seen.is_none() => {
                self.reject_plaintext().and_then(|()| self.start_generation(mark))
            }
            Compatibility::NoGeneration => self.start_generation(mark),
            Compatibility::Continue => self.resume(mark),
            Compatibility::Replace => {
                self.probe(generation)?;
                let session = self.start_generation(mark)?;
                if session.is_some() {
                    tracing::warn!(history = %generation, files = %mark_layers(mark),
                        "the backup is starting a new generation for its new flags; the earlier \
                         one never expires, so delete it when you no longer need it");
                }
                Ok(session)
            }
            Compatibility::Reject => Err(self.encoding_mismatch(generation, mark_layers(mark))),
        }
    }

    pub(super) fn encoding_mismatch(
        &self,
        generation: Generation,
        layers: EncodingLayers,
    ) -> anyhow::Error {
        match self.writer.encoding.layers() {
            own if own == layers => {
                anyhow!("the generation {generation} has different keys; {FLAG_MISMATCH_ADVICE}")
            }
            own => anyhow!(
                "the generation {generation} is {layers}, but this member's files would be {own}; \
                 {FLAG_MISMATCH_ADVICE}"
            ),
        }
    }

    /// Records in the first marker of `session` how this cluster relates to the other generations.
    pub(super) fn link_earlier_generations(&self, session: &mut WriterSession) -> Result<()> {
        let others = self.other_generations(session.generation)?;
        session.end_marker.earlier = self.links_to(&others, self.replaced_mark);
        // Inherit the retention, because the member with the longest one may be down.
        let former =
            predecessor(&others, &session.end_marker.earlier).and_then(|it| it.end_marker.as_ref());
        if let Some(former) = former {
            session.end_marker.retention_millis = former.retention_millis;
        }
        Ok(())
    }

    /// Reads the catalogs of all generations that have data, except this cluster's generation
    /// `own`.
    fn other_generations(&self, own: Generation) -> Result<Vec<Catalog>> {
        let mut others = Catalog::read_all(&*self.writer.destination)?;
        others.retain(|other| other.generation != own && other.has_data());
        Ok(others)
    }

    fn links_to(&self, others: &[Catalog], former: BackupMark) -> Vec<EarlierGeneration> {
        let source = &self.writer.source;
        let mut end =
            EndMarker { position: source.position().unwrap_or_default(), ..EndMarker::default() };
        source.fill_end_marker(&mut end);
        // If the entry was purged from the log, assume that the position is another cluster's only
        // if this cluster never had a backup mark.
        let is_foreign = |position: Position| {
            let is_purged =
                source.commands(position.index..position.index.saturating_add(1)).is_empty();
            self.writer.is_foreign_position(position) || (is_purged && former.sequence == 0)
        };
        let (last, recovery) = (Some(Generation(former.last_generation())), source.last_recovery());
        link_to_earlier(NewGeneration { own: &end, last, recovery }, others, is_foreign)
    }

    /// Fails if this member would write unencrypted files alongside an encrypted generation. A
    /// restored cluster has no backup mark that records the encryption.
    fn reject_plaintext(&self) -> Result<()> {
        let destination = &*self.writer.destination;
        if self.writer.encoding.layers().is_encrypted {
            return Ok(());
        }
        for generation in generations(destination)? {
            // Ignore read errors, because another cluster's directory may belong to another user.
            let markers = EndMarkers::read(destination, generation).unwrap_or_default();
            let mut layers: Vec<EncodingLayers> =
                markers.intact.iter().map(|end| end.encoding.layers()).collect();
            if layers.is_empty() {
                let snapshots = match destination.list(&format!("{generation}/snapshot")) {
                    Err(error) if is_permission_denied(&error) => continue,
                    listed => listed?,
                };
                layers.extend(
                    snapshots.iter().map(|(name, _)| EncodingLayers::split_file_name(name).1),
                );
            }
            ensure!(
                !layers.iter().any(|layers| layers.is_encrypted),
                "{destination} has the encrypted generation {generation}, but this member has no \
                 --backup-encrypt-to; add it, or permit unencrypted files with `coracle ctl backup \
                 end`"
            );
        }
        Ok(())
    }

    /// Starts a new generation that replaces the one in the mark `former`.
    fn start_generation(&mut self, former: BackupMark) -> Result<Option<WriterSession>> {
        let writer = &*self.writer;
        let generation = self.next_generation;
        // Only a cluster's first generation starts with the local retention. Later ones inherit it,
        // or query all members for it.
        let retention_millis = (former.sequence == 0).then(|| writer.options.retention_millis());
        let end = EndMarker {
            encoding: writer.encoding.clone(),
            retention_millis,
            ..EndMarker::default()
        };
        let markers = Vec::from_iter((!end.encoding.is_plain()).then(|| generation.to_string()));
        for name in &markers {
            // Write an empty marker first, so that the destination shows the encoding while the
            // first snapshot is still being uploaded (see `reject_plaintext`).
            writer.destination.create(&generation.to_string())?;
            writer.put(&generation.marker_path(name), &mut once(end.encode()))?;
        }
        let mounted_address = mounted_address(&*writer.destination);
        let begun = |mark: BackupMark| BackupMark {
            mounted_address,
            sequence: mark.sequence,
            generation: generation.0,
            is_compressed: end.encoding.is_compressed,
            keys: end.encoding.keys_checksum(),
            ..BackupMark::default()
        };
        if !writer.propose_mark(|mark| (mark.generation == former.generation).then(|| begun(mark)))
        {
            return Ok(None);
        }
        self.next_generation = Generation(rand::random());
        self.replaced_mark = former;
        Ok(Some(WriterSession::new(generation, end, markers)))
    }

    /// Reads the end markers of `generation`, and checks that they match `encoding`.
    pub(super) fn read_markers(
        &mut self,
        generation: Generation,
        encoding: &Encoding,
    ) -> Result<EndMarkers> {
        let (destination, mut markers) = (&*self.writer.destination, EndMarkers::default());
        self.mount_guard.check(destination, generation, self.writer.source.mark(), || {
            markers = EndMarkers::read(destination, generation)?;
            Ok(!markers.file_names.is_empty())
        })?;
        if let Some(other) = markers.intact.iter().find(|end| end.encoding != *encoding) {
            bail!(self.encoding_mismatch(generation, other.encoding.layers()));
        }
        Ok(markers)
    }

    /// Resumes the generation that the backup mark `seen` names, from its last uploaded position.
    fn resume(&mut self, seen: BackupMark) -> Result<Option<WriterSession>> {
        let writer = self.writer.clone();
        let generation = Generation(seen.generation);
        // An earlier proposal to start this generation may have committed despite an error, so its
        // ID must not be reused.
        if self.next_generation == generation {
            self.next_generation = Generation(rand::random());
        }
        // Read the markers before proposing the claim. Once the claim is applied, this member has
        // applied every entry that its own cluster's markers refer to.
        let encoding = &writer.encoding;
        let markers = self.read_markers(generation, encoding)?;
        // The original cluster may still be writing the generation.
        if writer.is_copy_of(&markers.intact) {
            return self.start_generation(seen);
        }
        let mut end = EndMarker { encoding: encoding.clone(), ..merge_markers(&markers.intact) };
        // Clear the recorded loss if the files have reappeared, because the server's listing was
        // only temporarily empty.
        let is_back = |last: &mut Position| {
            markers.intact.iter().any(|it| {
                it.oldest_index().is_some_and(|first| first <= last.index)
                    && it.emptied_at.is_none()
            })
        };
        end.emptied_at.take_if(is_back);
        let reach = end.snapshots.first().map(|_| end.position);
        let mounted_address = mounted_address(&*writer.destination);
        let claim = |mark: BackupMark| {
            let is_own =
                mark.member == writer.source.member_id() && mark.generation == generation.0;
            // Cap the mark's saved position at what this destination really contains.
            let saved = mark.saved.map(Position::from).min(reach).map(Into::into);
            (is_own || mark == seen).then_some(BackupMark { saved, mounted_address, ..mark })
        };
        if !writer.propose_mark(claim) {
            return Ok(None);
        }
        if markers.is_forked
            || markers.intact.iter().any(|end| writer.is_foreign_position(end.position))
        {
            let text = "Two clusters have continued this history. Each now has a new one.\n";
            writer.put(&generation.marker_path(FORK_MARKER), &mut once(Ok(text.into())))?;
            tracing::warn!(history = %generation,
                "a copy of this cluster has written to its backup; starting a new generation");
            let mut session = self.start_generation(seen)?;
            session
                .iter_mut()
                .for_each(|session| session.end_marker.forked_from = Some(generation.0));
            return Ok(session);
        }
        if reach.is_none() && seen.saved.is_some() {
            writer.state().counts.failures += 1;
            tracing::warn!(history = %generation,
                "this member sees no files of the backup; beginning with a new snapshot");
            // Record a loss only if this member has seen the files before. With a local directory
            // on each machine, it may never have had them.
            end.emptied_at =
                seen.saved.filter(|_| self.has_seen_files(generation)).map(Position::from);
        }
        let mut session = WriterSession::new(generation, end, markers.file_names);
        // A mark without a saved position means that the previous writer detected lost files.
        session.is_broken = reach.is_some() && seen.saved.is_none();
        Ok(Some(session))
    }
}

/// The newest of the generations that a cluster with these `links` continues, or was restored from.
fn predecessor<'a>(others: &'a [Catalog], links: &[EarlierGeneration]) -> Option<&'a Catalog> {
    let is_related = |other: &&Catalog| {
        links
            .iter()
            .any(|it| it.generation == other.generation.0 && it.relation != Relation::Unrelated)
    };
    let progress =
        |other: &&Catalog| other.newest_position().map(|newest| (newest.revision, newest.index));
    others.iter().filter(is_related).max_by_key(progress)
}

/// Returns the last of the sorted `markers`, extended with the later snapshots of the other
/// markers. Such a snapshot may follow a gap that only its own marker records.
pub(super) fn merge_markers(markers: &[EndMarker]) -> EndMarker {
    assert!(markers.is_sorted_by_key(|end| end.position), "the markers must be sorted");
    let Some((last, others)) = markers.split_last() else { return EndMarker::default() };
    let mut end = last.clone();
    let first = end.snapshots.first().map_or(0, |snapshot| snapshot.position.index);
    let others = others.iter().flat_map(|other| &other.snapshots);
    end.snapshots.extend(others.filter(|snapshot| snapshot.position.index > first).cloned());
    end.snapshots.sort_by_key(|snapshot| snapshot.position);
    end.snapshots.dedup_by_key(|snapshot| snapshot.position);
    // In an idle cluster, several markers have the same position and the newest is unknown, so take
    // the longest of their retentions.
    for other in markers.iter().filter(|other| other.position == last.position) {
        let both = end.retention_millis.zip(other.retention_millis);
        end.retention_millis = both.map(|(one, other)| retention::max_retention(one, other));
    }
    end
}

fn is_permission_denied(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    causes.any(|cause| cause.kind() == std::io::ErrorKind::PermissionDenied)
}
