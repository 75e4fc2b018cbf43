//! Divides the log table's width among its columns. All widths are in `em`.

use coracle_lab::protocol::LOG_TAIL_ENTRIES;
use coracle_lessons::symbol::Symbol;

use crate::cluster_view::log_sheet::LogSheet;
use crate::strings::raft;

/// The width of a character of an entry.
const CHAR_WIDTH: f64 = 0.6;
/// The width in `rem` below which the table omits the nodes' roles.
const NARROW_WIDTH_REM: f64 = 24.0;
const NARROW_SELECTABLE_WIDTH_REM: f64 = 30.0;
/// The maximum label length, in characters, for which a column is widened. Longer labels are
/// truncated, so that more columns fit.
const LABEL_CHARS_MAX: usize = 14;

/// The width available for the table, in `em` and in `rem`.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct TableWidth {
    pub(super) em: f64,
    pub(super) rem: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RaftVariable {
    Commit,
    Next,
    Match,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Columns {
    /// The index of the first column.
    pub(super) first_index: u64,
    /// The number of columns for entries. The last ones can be unused.
    pub(super) count: u64,
    /// How many entry columns are visible without scrolling.
    pub(super) visible_count: u64,
    pub(super) variables: Vec<RaftVariable>,
    pub(super) row_header_width: f64,
    pub(super) entry_width: f64,
    pub(super) variable_width: f64,
    /// The number of characters of a label that fit into an entry.
    pub(super) label_chars: usize,
    pub(super) is_narrow: bool,
    /// Whether each row names its node's role.
    pub(super) has_roles: bool,
    /// Whether an entry's term is stacked above its label.
    pub(super) is_stacked: bool,
}

impl Columns {
    /// Computes the columns. Drops the roles rather than wrap entries onto two lines, because the
    /// ring shows the roles too.
    pub(super) fn new(sheet: &LogSheet, available: TableWidth) -> Columns {
        let usual = Columns::compute(sheet, available, true);
        if usual.is_stacked { Columns::compute(sheet, available, false) } else { usual }
    }

    fn compute(sheet: &LogSheet, available: TableWidth, wants_roles: bool) -> Columns {
        let is_narrow = available.rem
            < if sheet.is_selectable { NARROW_SELECTABLE_WIDTH_REM } else { NARROW_WIDTH_REM };
        let variables = shown_variables(sheet, is_narrow);
        let has_status = sheet.rows.iter().any(|row| !row.status.is_empty());
        // The role labels do not scale with the entries' font size.
        let small = (available.em / available.rem.max(1.0) * 0.875).min(1.0);
        let names = sheet.rows.iter().filter_map(|row| Some(row.name.as_ref()?.chars().count()));
        let longest_name = names.max();
        let row_header_width = match is_narrow {
            _ if let Some(letters) = longest_name => (1.0 + CHAR_WIDTH * letters as f64).max(3.0),
            true if sheet.is_selectable => 2.6,
            true => 1.9,
            false if !wants_roles => 2.6,
            false if has_status || sheet.has_indexes => 8.0 * small,
            false => 3.0,
        };
        let variable_width = match variables.len() {
            _ if is_narrow => 2.9,
            // At this column width, the variables' names wrap onto two lines.
            2.. if available.em < 56.0 => 4.2,
            _ => 6.6,
        };
        let free = available.em - row_header_width - variable_width * variables.len() as f64 - 0.1;

        let term = if sheet.shows(Symbol::Terms) { term_width(sheet) } else { 0.0 };
        let padding = match is_narrow {
            true if available.rem < NARROW_WIDTH_REM => 1.0,
            true => 1.7,
            false => 2.1,
        };
        let needed = padding + term + CHAR_WIDTH * longest_label(sheet) as f64;
        // The label "no-op" needs five characters, plus some padding.
        let wanted = needed.max(padding + term + CHAR_WIDTH * if is_narrow { 5.0 } else { 5.5 });
        let least = if sheet.shows(Symbol::Indexes) { 3 } else { 2 };
        let visible_count = ((free / wanted) as u64).clamp(least, LOG_TAIL_ENTRIES);
        let length = sheet.indexes.end - sheet.indexes.start;
        let entry_width = (free / visible_count as f64).max(2.5);
        let is_stacked = term > 0.0 && entry_width < needed - 0.1;
        let label_width = entry_width - if is_stacked { 1.0 } else { padding + term };

        let shown = if sheet.is_selectable { length } else { length.min(visible_count) };
        Columns {
            first_index: sheet.indexes.end - shown,
            count: shown.max(visible_count),
            visible_count,
            variables,
            row_header_width,
            entry_width,
            variable_width,
            label_chars: ((label_width + 0.05) / CHAR_WIDTH).max(2.0) as usize,
            is_narrow,
            has_roles: wants_roles && !is_narrow,
            is_stacked,
        }
    }

    pub(super) fn width(&self) -> f64 {
        let variables = self.variable_width * self.variables.len() as f64;
        self.row_header_width + self.entry_width * self.count as f64 + variables
    }
}

/// The Raft variables that get a column. Only a leader has `nextIndex` and `matchIndex`. In a
/// narrow table, the filled entries show `commitIndex`.
fn shown_variables(sheet: &LogSheet, is_narrow: bool) -> Vec<RaftVariable> {
    let has_leader = sheet.rows.iter().any(|row| row.progress.is_some());
    let is_shown = |variable: &RaftVariable| match variable {
        RaftVariable::Commit => sheet.has_variables && !is_narrow,
        RaftVariable::Next | RaftVariable::Match => sheet.has_variables && has_leader,
    };
    [RaftVariable::Commit, RaftVariable::Next, RaftVariable::Match]
        .into_iter()
        .filter(is_shown)
        .collect()
}

fn term_width(sheet: &LogSheet) -> f64 {
    let entries = sheet.rows.iter().flat_map(|row| &row.slots).filter_map(|slot| slot.entry);
    let highest = entries.map(|entry| entry.term).max().unwrap_or(0);
    0.65 + CHAR_WIDTH * highest.to_string().len() as f64
}

/// The length in characters of the longest label among the newest entries.
fn longest_label(sheet: &LogSheet) -> usize {
    let slots =
        sheet.rows.iter().flat_map(|row| row.slots.iter().rev().take(LOG_TAIL_ENTRIES as usize));
    let writes = slots.filter(|slot| !raft::is_internal(&slot.label));
    let longest = writes.map(|slot| slot.label.chars().count()).max();
    // Size an empty table without indexes for a typical write.
    let usual = if sheet.shows(Symbol::Indexes) || sheet.shows(Symbol::Terms) { 4 } else { 14 };
    longest.unwrap_or(usual).clamp(4, LABEL_CHARS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_narrow_table_drops_the_oldest_columns_unless_it_scrolls() {
        let sheet =
            LogSheet { indexes: 20..27, symbols: Symbol::ALL.to_vec(), ..LogSheet::default() };
        let phone = TableWidth { em: 18.0, rem: 13.5 };
        let columns = Columns::new(&sheet, phone);
        assert_eq!((columns.first_index, columns.count), (24, 3));
        assert!(columns.width() <= phone.em);
        assert_eq!(Columns::new(&sheet, TableWidth { em: 80.0, rem: 65.0 }).first_index, 20);
        assert_eq!(Columns::new(&LogSheet { is_selectable: true, ..sheet }, phone).count, 7);
    }
}
