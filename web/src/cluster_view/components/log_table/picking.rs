//! The selection of an entry in the table of logs of the laboratory, and the sentence about it.

use super::Commands;
use crate::cluster_view::log_sheet::{Row, Sheet};
use crate::widgets::cells::{Arrow, Place};
use crate::words::logs as text;

/// The beginning of the cells' ids. The row of a cell is its node, and the column an index. A
/// snapshot is at the last index that it replaces.
pub(super) const NAME: &str = "entry";

/// Describes a cell, if the table has it.
pub(super) fn about(sheet: &Sheet, (node, index): Place, commands: &Commands) -> Option<String> {
    let row = sheet.rows.iter().find(|row| u64::from(row.node) == node)?;
    let slot = row.slots.iter().find(|slot| slot.index == index)?;
    match slot.entry {
        Some(entry) => {
            let command = commands.get(&(entry.index, entry.term)).unwrap_or(&slot.label);
            Some(text::about_entry(row.node, &entry, command))
        }
        None => (index + 1 == row.snapshot).then(|| text::about_snapshot(row.node, row.snapshot)),
    }
}

/// The cell of a row that is closest to an index, if the row has one.
pub(super) fn near(sheet: &Sheet, row: &Row, index: u64) -> Option<Place> {
    let first = row.snapshot.saturating_sub(1).max(sheet.indexes.start);
    let last = row.end?.checked_sub(1).filter(|last| *last >= first)?;
    Some((row.node.into(), index.clamp(first, last)))
}

/// The next cell in the direction of an arrow key.
pub(super) fn beside(sheet: &Sheet, (node, index): Place, arrow: Arrow) -> Option<Place> {
    let at = sheet.rows.iter().position(|row| u64::from(row.node) == node)?;
    let level = |row| near(sheet, row, index);
    match arrow {
        Arrow::Left => near(sheet, &sheet.rows[at], index.saturating_sub(1)),
        Arrow::Right => near(sheet, &sheet.rows[at], index + 1),
        Arrow::Up => sheet.rows[..at].iter().rev().find_map(level),
        Arrow::Down => sheet.rows[at + 1..].iter().find_map(level),
    }
}
