//! Warns of histories with writes that this cluster lacks, and that no restore has dropped.
//!
//! Members that start on their former disks after a restore continue their own history, and look
//! healthy. So does a restored cluster whose original has run on.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;

use super::Writer;
use crate::catalog::{Ends, histories};
use crate::destination::Outage;
use crate::format::{End, History};
use crate::succession::Relation;

/// The pause between two checks, while there is a rival or the destination does not answer.
const INTERVAL: Duration = Duration::from_secs(10);
/// A restored cluster goes on checking, because its original can start again at any time.
const RESTORED_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Rivals {
    checked_at: Option<Duration>,
    /// This cluster's history, once a check has found no rival of it.
    cleared: Option<History>,
    /// By its ID, where each other history ended at the first check.
    first_indexes: BTreeMap<u64, u64>,
}

impl Rivals {
    /// Updates the list in the writer's status. `end` is the marker of this cluster's `history`.
    pub(super) fn check(&mut self, writer: &Writer, history: History, end: &End) {
        let now = writer.source.monotonic();
        let is_restored = end.earlier.iter().any(|note| note.relation == Relation::Restored);
        let pause = match self.cleared {
            Some(cleared) if cleared == history && is_restored => RESTORED_INTERVAL,
            Some(cleared) if cleared == history => return,
            _ => INTERVAL,
        };
        if self.checked_at.is_some_and(|at| now - at < pause) {
            return;
        }
        self.checked_at = Some(now);
        // The uploads report a destination that fails.
        let Ok(rivals) = self.find(writer, history, end) else { return };
        self.cleared = rivals.is_empty().then_some(history);
        if !rivals.is_empty() && rivals != writer.state().rivals {
            tracing::warn!(
                histories = rivals.join(","),
                destination = writer.destination.to_string(),
                remedy = "if this cluster should have those writes, restore them with `coracle utl \
                          backup restore --history`; otherwise move that folder away",
                "the backup has writes that this cluster lacks"
            );
        }
        writer.state().rivals = rivals;
    }

    fn find(&mut self, writer: &Writer, own: History, own_end: &End) -> Result<Vec<String>> {
        let destination = &*writer.destination;
        let mut rivals = Vec::new();
        for other in histories(destination)?.into_iter().filter(|it| *it != own) {
            let end = match Ends::read(destination, other) {
                Ok(mut ends) => ends.intact.pop(),
                Err(error) if error.is::<Outage>() => return Err(error),
                // It may be another user's or a newer release's.
                Err(_) => None,
            };
            let Some(end) = end else { continue };
            let first_index = *self.first_indexes.entry(other.0).or_insert(end.position.index);
            let own_note = own_end.earlier.iter().find(|note| note.history == other.0);
            let other_note = end.earlier.iter().find(|note| note.history == own.0);
            let is_rival = match (own_note, other_note) {
                (Some(note), _) if end.position.index <= note.index => false,
                // A second cluster that is still writing only shares the destination.
                (Some(note), _) | (None, Some(note)) if note.relation == Relation::Unrelated => {
                    end.position.index == first_index
                }
                (Some(note), _) => note.relation == Relation::Restored,
                (None, note) => note.is_some(),
            };
            rivals.extend(is_rival.then(|| other.to_string()));
        }
        Ok(rivals)
    }
}
