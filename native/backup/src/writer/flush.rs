//! Uploads a stopping member's last commands without claiming the backup.
//!
//! During a cluster shutdown, the other members keep committing after the writer has stopped, and
//! then lose the quorum that a claim needs. So every stopping member appends to the generation,
//! from the position in its end markers. It uploads only applied commands, so overlapping files
//! agree. It deletes nothing, and starts neither a snapshot nor a generation.
//!
//! A running writer that finds the new end marker claims the backup again, and thereby detects
//! whether the stopping member belonged to a copy of the cluster.

use std::iter::once;

use anyhow::{Context, Result, ensure};

use super::Writer;
use super::claim::{Claimant, merge_markers};
use super::schedule::{Compatibility, check_compatibility, mark_layers};
use crate::catalog::{Catalog, EndMarkers, generations};
use crate::format::{Generation, Position, Span};
use crate::succession::Relation;

/// Uploads the commands that are not backed up yet. `marker` is the name of this process's end
/// marker.
pub(super) fn flush(writer: &Writer, claimant: &mut Claimant, marker: &str) -> Result<()> {
    let source = &writer.source;
    let Some(own) = source.position().filter(|own| !is_saved(writer, *own)) else { return Ok(()) };
    let mark = source.mark().filter(|mark| !mark.is_ended).context("no generation has started")?;
    let generation = Generation(mark.generation);
    if check_compatibility(Some(mark), &writer.encoding) != Compatibility::Continue {
        return Err(claimant.encoding_mismatch(generation, mark_layers(mark)));
    }
    let encoding = &writer.encoding;
    let markers = claimant.read_markers(generation, encoding)?;
    let is_foreign =
        |position: Position| position.index <= own.index && writer.is_foreign_position(position);
    ensure!(
        !markers.is_forked && !markers.intact.iter().any(|end| is_foreign(end.position)),
        "a copy of this cluster has written to the generation {generation}"
    );
    ensure!(!writer.is_copy_of(&markers.intact), "{generation} belongs to the original cluster");
    let mut end = merge_markers(&markers.intact);
    ensure!(!end.snapshots.is_empty(), "the destination has no snapshot of {generation}");
    let from = end.position;
    if from.index < own.index {
        writer.state().flushed_revision = from.revision;
        ensure!(!source.may_have_diverged(), "this member's data may have diverged");
        ensure!(!source.is_recovering(), "this member's data may be stale");
        ensure!(!writer.lacks_log_after(from.index), "this member's log no longer has them");
        ensure!(
            !has_successor(writer, generation, from)?,
            "a later generation has replaced {generation}"
        );
        writer.put_log(generation, encoding, Span { from, to: own })?;
        end.position = own;
        source.fill_end_marker(&mut end);
        writer.put(&generation.marker_path(marker), &mut once(end.encode()))?;
    }
    // A mark without a saved position may mean that the writer detected lost files, so verify that
    // the backup is restorable.
    if mark.saved.is_none() {
        let periods = Catalog::read(&*writer.destination, generation)?.restorable_spans();
        let is_restorable = periods.last().is_some_and(|period| period.to.index >= own.index);
        ensure!(
            is_restorable,
            "the generation {generation} has lost files, and needs a new snapshot"
        );
    }
    Ok(())
}

/// Logs the revisions that the backup may lack, unless the cluster has reported them as saved.
pub(super) fn warn_unsaved_revisions(writer: &Writer, error: &str) {
    let Some(own) = writer.source.position().filter(|own| !is_saved(writer, *own)) else { return };
    let saved = writer.source.mark().and_then(|mark| mark.saved);
    let saved_revision = saved.map_or(0, |it| it.revision.max(writer.state().flushed_revision));
    tracing::warn!(
        error,
        saved_revision,
        last_revision = own.revision,
        destination = writer.destination.to_string(),
        remedy = "unless another member has uploaded them, keep the data directories until the \
                  cluster has run again",
        "could not back up the last writes"
    );
}

fn is_saved(writer: &Writer, position: Position) -> bool {
    let saved = writer.source.mark().and_then(|mark| mark.saved);
    saved.is_some_and(|saved| saved.index >= position.index)
}

/// Whether another generation succeeds `own`, because the cluster was restored or ran `backup end`
/// without this member. Appending to `own`, which ends at `end`, would then invalidate the
/// successor's link to it.
fn has_successor(writer: &Writer, own: Generation, end: Position) -> Result<bool> {
    let others = generations(&*writer.destination)?.into_iter().filter(|other| *other != own);
    // Ignore read errors, because another cluster's directory may belong to another user.
    let markers =
        others.flat_map(|it| EndMarkers::read(&*writer.destination, it).unwrap_or_default().intact);
    let mut links = markers.flat_map(|it| it.earlier).filter(|link| link.generation == own.0);
    Ok(links.any(|link| match link.relation {
        Relation::Continued => true,
        // A rehearsal does not replace a generation that has grown since.
        Relation::Restored => end.index <= link.index,
        Relation::Unrelated => false,
    }))
}
