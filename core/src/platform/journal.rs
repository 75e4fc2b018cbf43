//! The journal of a member's automatic actions, such as self-healing, for its log, its metrics and
//! the console. The host owns it, so that it outlasts the restarts of a repair.

use std::collections::VecDeque;

use super::Platform;
use crate::limits::MAX_REPAIR_ATTEMPTS;
use crate::sync::Mutex;
use crate::trace::{Event, Note};

/// How many entries are kept per action, so that frequent actions do not evict the entries of rare
/// ones.
const MAX_ENTRIES_PER_ACTION: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Scrub,
    Restart,
    RepairValues,
    RepairDatabase,
    RepairLog,
    Defragment,
    Disarm,
    Compact,
    Backup,
}

impl Action {
    pub const ALL: [Action; 9] = {
        use Action::*;
        [
            Scrub,
            Restart,
            RepairValues,
            RepairDatabase,
            RepairLog,
            Defragment,
            Disarm,
            Compact,
            Backup,
        ]
    };

    /// The value of the `action` log field and metric label.
    pub fn name(self) -> &'static str {
        match self {
            Action::Scrub => "scrub",
            Action::Restart => "restart",
            Action::RepairValues => "repair_values",
            Action::RepairDatabase => "repair_database",
            Action::RepairLog => "repair_log",
            Action::Defragment => "defragment",
            Action::Disarm => "disarm",
            Action::Compact => "compact",
            Action::Backup => "backup",
        }
    }

    pub fn is_corruption_recovery(self) -> bool {
        use Action::*;
        matches!(self, Restart | RepairValues | RepairDatabase | RepairLog)
    }
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub action: Action,
    pub unix_millis: u64,
    /// Describes the action in a sentence whose implied subject is the member. Contains no key,
    /// user or file names.
    pub description: String,
    /// The corruption that triggered the action, if any. May contain file names.
    pub cause: Option<String>,
}

/// The automatic actions of this process: their counts and most recent entries.
#[derive(Default)]
pub struct Journal {
    /// For each action: its count, and its latest entries.
    actions: Mutex<[(u64, VecDeque<Entry>); Action::ALL.len()]>,
    /// Start times of the repair attempts since the last clean scrub, in Unix milliseconds.
    repair_attempts: Mutex<Vec<u64>>,
}

impl Journal {
    pub fn count(&self, action: Action) -> u64 {
        self.actions.lock()[action as usize].0
    }

    /// Returns the retained entries of all actions, newest first.
    pub fn latest(&self) -> Vec<Entry> {
        let mut all: Vec<_> =
            self.actions.lock().iter().flat_map(|(_, kept)| kept.clone()).collect();
        all.sort_by_key(|entry| std::cmp::Reverse(entry.unix_millis));
        all
    }
}

/// Records an attempt to repair the log or the database. Returns false if there were more than
/// `MAX_REPAIR_ATTEMPTS` in the last hour, which indicates a failing disk.
pub(crate) fn allow_repair(platform: &dyn Platform) -> bool {
    let (journal, now) = (platform.journal(), platform.unix_millis());
    let mut attempts = journal.repair_attempts.lock();
    attempts.retain(|at| now.abs_diff(*at) < 3_600_000);
    attempts.push(now);
    if attempts.len() > MAX_REPAIR_ATTEMPTS {
        crate::log!(error, "the files become corrupt again after each repair; replace the disk");
    }
    attempts.len() <= MAX_REPAIR_ATTEMPTS
}

/// Logs and counts an action of the member on `platform`.
pub fn record(platform: &dyn Platform, action: Action, text: String) {
    add_entry(platform, action, text, None);
}

/// Like [`record`], for an action that was triggered by the corruption described in `cause`.
pub(crate) fn record_repair(platform: &dyn Platform, action: Action, text: String, cause: String) {
    add_entry(platform, action, text, Some(cause));
}

fn add_entry(platform: &dyn Platform, action: Action, text: String, cause: Option<String>) {
    let line = cause.as_ref().map_or_else(|| text.clone(), |it| format!("{text} because {it}"));
    match action.is_corruption_recovery() {
        true => crate::log!(warn, action = action.name(), "self-healing: {line}"),
        false if action == Action::Backup => crate::log!(info, "backup: {line}"),
        false => crate::log!(info, action = action.name(), "self-healing: {line}"),
    }
    let (journal, unix_millis) = (platform.journal(), platform.unix_millis());
    if action == Action::Scrub {
        journal.repair_attempts.lock().clear();
    }
    platform.trace().emit(|| Event::Note(Note::SelfHealing { text: line }));
    let (count, kept) = &mut journal.actions.lock()[action as usize];
    *count += 1;
    kept.push_front(Entry { action, unix_millis, description: text, cause });
    kept.truncate(MAX_ENTRIES_PER_ACTION);
}
