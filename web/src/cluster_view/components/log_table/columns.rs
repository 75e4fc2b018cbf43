//! Divides the width of the table of logs among its columns. All widths are in `em`.

use coracle_lab::protocol::TAIL;
use coracle_lessons::symbol::Symbol;

use crate::cluster_view::log_sheet::Sheet;
use crate::words::raft;

/// The width of a character of an entry.
const LETTER: f64 = 0.6;
/// A table that is narrower than this, in `rem`, has no room for the roles.
const NARROW_REM: f64 = 24.0;
const NARROW_SELECTABLE_REM: f64 = 30.0;
const SET_UP_WIDTH: f64 = 4.7;
/// The table prefers more columns to labels with more characters than this.
const LETTERS_MAX: usize = 14;

/// The room for the table.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Room {
    pub(super) em: f64,
    pub(super) rem: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Variable {
    Commit,
    Next,
    Match,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Columns {
    /// The index of the first column.
    pub(super) first: u64,
    /// The number of columns for entries. The last ones can be unused.
    pub(super) count: u64,
    /// How many of them are in sight without scrolling.
    pub(super) visible: u64,
    pub(super) variables: Vec<Variable>,
    /// Whether the column for the set-up stands before the first one.
    pub(super) has_set_up: bool,
    pub(super) set_up_width: f64,
    pub(super) head_width: f64,
    pub(super) entry_width: f64,
    pub(super) variable_width: f64,
    /// The number of characters of a label that fit into an entry.
    pub(super) letters: usize,
    pub(super) is_narrow: bool,
    /// Whether each row names its node's role.
    pub(super) has_roles: bool,
    /// Whether an entry has its term above its label.
    pub(super) is_tight: bool,
}

impl Columns {
    /// The roles give way before an entry takes two lines, because the ring shows them too.
    pub(super) fn new(sheet: &Sheet, room: Room) -> Columns {
        let usual = Columns::divide(sheet, room, true);
        if usual.is_tight { Columns::divide(sheet, room, false) } else { usual }
    }

    fn divide(sheet: &Sheet, room: Room, wants_roles: bool) -> Columns {
        let is_narrow =
            room.rem < if sheet.is_selectable { NARROW_SELECTABLE_REM } else { NARROW_REM };
        let variables = variables(sheet, is_narrow);
        let has_status = sheet.rows.iter().any(|row| !row.status.is_empty());
        // The roles do not grow with large entries.
        let small = (room.em / room.rem.max(1.0) * 0.875).min(1.0);
        let names = sheet.rows.iter().filter_map(|row| Some(row.name.as_ref()?.chars().count()));
        let longest_name = names.max();
        let head_width = match is_narrow {
            _ if let Some(letters) = longest_name => (1.0 + LETTER * letters as f64).max(3.0),
            true if sheet.is_selectable => 2.6,
            true => 1.9,
            false if !wants_roles => 2.6,
            false if has_status || sheet.has_indexes => 8.0 * small,
            false => 3.0,
        };
        let variable_width = match variables.len() {
            _ if is_narrow => 2.9,
            // Their names then have two lines.
            2.. if room.em < 56.0 => 4.2,
            _ => 6.6,
        };
        let free = room.em - head_width - variable_width * variables.len() as f64 - 0.1;

        let term = if sheet.shows(Symbol::Terms) { term_width(sheet) } else { 0.0 };
        let padding = match is_narrow {
            true if room.rem < NARROW_REM => 1.0,
            true => 1.7,
            false => 2.1,
        };
        let needed = padding + term + LETTER * longest_label(sheet) as f64;
        // The word in a no-op entry has five letters, and some room after them.
        let wanted = needed.max(padding + term + LETTER * if is_narrow { 5.0 } else { 5.5 });
        let least = if sheet.shows(Symbol::Indexes) { 3 } else { 2 };
        let fitting = |free: f64| ((free / wanted) as u64).clamp(least, TAIL);
        // It is the oldest column, so it is the first to make room.
        let length = sheet.indexes.end - sheet.indexes.start;
        let set_up_width = if is_narrow { SET_UP_WIDTH - 0.7 } else { SET_UP_WIDTH };
        let rest = free - set_up_width;
        let has_room = length.max(1) as f64 * wanted <= rest && length <= TAIL;
        let has_set_up = sheet.has_set_up && (has_room || sheet.is_selectable);
        let free = if has_set_up && has_room { rest } else { free };
        let visible = match has_set_up && has_room {
            true => fitting(free).min((free / wanted) as u64),
            false => fitting(free),
        };
        let entry_width = (free / visible as f64).max(2.5);
        let is_tight = term > 0.0 && entry_width < needed - 0.1;
        let label_width = entry_width - if is_tight { 1.0 } else { padding + term };

        let shown = if sheet.is_selectable { length } else { length.min(visible) };
        Columns {
            first: sheet.indexes.end - shown,
            count: shown.max(visible),
            visible,
            variables,
            has_set_up,
            set_up_width,
            head_width,
            entry_width,
            variable_width,
            letters: ((label_width + 0.05) / LETTER).max(2.0) as usize,
            is_narrow,
            has_roles: wants_roles && !is_narrow,
            is_tight,
        }
    }

    pub(super) fn width(&self) -> f64 {
        let variables = self.variable_width * self.variables.len() as f64;
        let set_up = if self.has_set_up { self.set_up_width } else { 0.0 };
        self.head_width + set_up + self.entry_width * self.count as f64 + variables
    }
}

/// Only a leader has `nextIndex` and `matchIndex`. In a narrow table, the filled entries show
/// `commitIndex`.
fn variables(sheet: &Sheet, is_narrow: bool) -> Vec<Variable> {
    let has_leader = sheet.rows.iter().any(|row| row.progress.is_some());
    let is_shown = |variable: &Variable| match variable {
        Variable::Commit => sheet.has_variables && !is_narrow,
        Variable::Next | Variable::Match => sheet.has_variables && has_leader,
    };
    [Variable::Commit, Variable::Next, Variable::Match].into_iter().filter(is_shown).collect()
}

fn term_width(sheet: &Sheet) -> f64 {
    let entries = sheet.rows.iter().flat_map(|row| &row.slots).filter_map(|slot| slot.entry);
    let highest = entries.map(|entry| entry.term).max().unwrap_or(0);
    0.65 + LETTER * highest.to_string().len() as f64
}

/// The number of characters of the longest write among the newest entries.
fn longest_label(sheet: &Sheet) -> usize {
    let slots = sheet.rows.iter().flat_map(|row| row.slots.iter().rev().take(TAIL as usize));
    let writes = slots.filter(|slot| !raft::is_internal(&slot.label));
    let longest = writes.map(|slot| slot.label.chars().count()).max();
    // An empty table without indexes has the columns that it will have with a usual write.
    let usual = if sheet.shows(Symbol::Indexes) || sheet.shows(Symbol::Terms) { 4 } else { 14 };
    longest.unwrap_or(usual).clamp(4, LETTERS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_narrow_table_drops_the_oldest_columns_unless_it_scrolls() {
        let sheet = Sheet { indexes: 20..27, symbols: Symbol::ALL.to_vec(), ..Sheet::default() };
        let phone = Room { em: 18.0, rem: 13.5 };
        let columns = Columns::new(&sheet, phone);
        assert_eq!((columns.first, columns.count), (24, 3));
        assert!(columns.width() <= phone.em);
        assert_eq!(Columns::new(&sheet, Room { em: 80.0, rem: 65.0 }).first, 20);
        assert_eq!(Columns::new(&Sheet { is_selectable: true, ..sheet }, phone).count, 7);
    }
}
