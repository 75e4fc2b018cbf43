//! Selecting an entry in the laboratory's log table, and describing it.

use super::EntryCommands;
use crate::cluster_view::log_sheet::{LogRow, LogSheet};
use crate::strings::logs as text;
use crate::widgets::cells::{ArrowKey, CellPosition};

/// The prefix of the cells' element IDs. A cell's row is its node, and its column a log index. A
/// snapshot is at the last index that it replaces.
pub(super) const CELL_ID_PREFIX: &str = "entry";

/// Describes the entry or snapshot in a cell, if the table has that cell.
pub(super) fn describe(
    sheet: &LogSheet,
    (node, index): CellPosition,
    commands: &EntryCommands,
) -> Option<String> {
    let row = sheet.rows.iter().find(|row| u64::from(row.node) == node)?;
    let slot = row.slots.iter().find(|slot| slot.index == index)?;
    match slot.entry {
        Some(entry) => {
            let command = commands.get(&(entry.index, entry.term)).unwrap_or(&slot.label);
            Some(text::describe_entry(row.node, &entry, command))
        }
        None => (index + 1 == row.snapshot_end)
            .then(|| text::describe_snapshot(row.node, row.snapshot_end)),
    }
}

/// The cell of a row that is closest to an index, if the row has one.
pub(super) fn nearest_cell(sheet: &LogSheet, row: &LogRow, index: u64) -> Option<CellPosition> {
    let first = row.snapshot_end.saturating_sub(1).max(sheet.indexes.start);
    let last = row.end?.checked_sub(1).filter(|last| *last >= first)?;
    Some((row.node.into(), index.clamp(first, last)))
}

/// The next cell in the direction of an arrow key.
pub(super) fn adjacent_cell(
    sheet: &LogSheet,
    (node, index): CellPosition,
    arrow: ArrowKey,
) -> Option<CellPosition> {
    let at = sheet.rows.iter().position(|row| u64::from(row.node) == node)?;
    let level = |row| nearest_cell(sheet, row, index);
    match arrow {
        ArrowKey::Left => nearest_cell(sheet, &sheet.rows[at], index.saturating_sub(1)),
        ArrowKey::Right => nearest_cell(sheet, &sheet.rows[at], index + 1),
        ArrowKey::Up => sheet.rows[..at].iter().rev().find_map(level),
        ArrowKey::Down => sheet.rows[at + 1..].iter().find_map(level),
    }
}
