//! Warns of histories in the destination whose data this cluster does not have. After the loss of
//! all disks, a cluster without `--start-from-backup` begins empty, and looks healthy.

use std::time::Duration;

use super::Writer;
use crate::catalog::Ends;
use crate::format::{End, History};
use crate::succession::{Earlier, Relation};

const INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Orphans {
    checked_at: Option<Duration>,
    /// The histories that were moved away, or that their own cluster still writes.
    settled: Vec<Earlier>,
}

impl Orphans {
    /// Updates the list in the writer's status. `own` is the marker of this cluster's history.
    pub(super) fn check(&mut self, writer: &Writer, own: &End) {
        let now = writer.source.monotonic();
        if self.checked_at.is_some_and(|at| now - at < INTERVAL) {
            return;
        }
        self.checked_at = Some(now);
        let mut orphans = Vec::new();
        for note in own.earlier.iter().filter(|note| note.relation == Relation::Unrelated) {
            if self.settled.contains(note) {
                continue;
            }
            match is_settled(writer, note) {
                Ok(true) => self.settled.push(*note),
                Ok(false) | Err(_) => orphans.push(History(note.history).to_string()),
            }
        }
        if !orphans.is_empty() && orphans != writer.state().orphans {
            tracing::warn!(
                histories = orphans.join(","),
                destination = writer.destination.to_string(),
                remedy = "if this cluster should have that data, restore it with `coracle utl \
                          backup restore --history`; otherwise move its folder away",
                "the destination has an earlier backup, and this cluster has begun without its data"
            );
        }
        writer.state().orphans = orphans;
    }
}

fn is_settled(writer: &Writer, note: &Earlier) -> anyhow::Result<bool> {
    let history = History(note.history);
    Ok(match Ends::read(&*writer.destination, history)?.intact.last() {
        Some(end) => end.position.index > note.index,
        None => writer.destination.list(&format!("{history}/snapshot"))?.is_empty(),
    })
}
