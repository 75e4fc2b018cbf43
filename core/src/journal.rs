//! What a member has done by itself, for its log, its metrics and the console.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::limits::MAX_REPAIR_RESTARTS;
use crate::platform::Platform;
use crate::sync::Mutex;
use crate::trace::{Event, Note};

/// How many entries of each action are kept, so that frequent ones do not displace rare ones.
const KEPT: usize = 3;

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
}

impl Action {
    pub const ALL: [Action; 8] = {
        use Action::*;
        [Scrub, Restart, RepairValues, RepairDatabase, RepairLog, Defragment, Disarm, Compact]
    };

    /// The value of `action` in the log and the metrics.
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
        }
    }

    pub fn follows_damage(self) -> bool {
        use Action::*;
        matches!(self, Restart | RepairValues | RepairDatabase | RepairLog)
    }
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub action: Action,
    pub unix_millis: u64,
    /// A sentence without its subject, which is the member. It names no key and no user.
    pub text: String,
}

/// The journal of one process.
#[derive(Default)]
pub struct Journal {
    /// For each action: its count, and its latest entries.
    actions: Mutex<[(u64, VecDeque<Entry>); Action::ALL.len()]>,
    /// Since the last scrub that found nothing.
    restarts: AtomicU32,
}

impl Journal {
    pub fn count(&self, action: Action) -> u64 {
        self.actions.lock()[action as usize].0
    }

    /// The newest first.
    pub fn latest(&self) -> Vec<Entry> {
        let mut all: Vec<_> =
            self.actions.lock().iter().flat_map(|(_, kept)| kept.clone()).collect();
        all.sort_by_key(|entry| std::cmp::Reverse(entry.unix_millis));
        all
    }

    /// Counts a start after damage. Returns false if there were so many that the disk keeps
    /// failing.
    pub(crate) fn allow_restart(&self) -> bool {
        let is_allowed = self.restarts.fetch_add(1, Ordering::Relaxed) < MAX_REPAIR_RESTARTS;
        if !is_allowed {
            tracing::error!("the files are damaged again after each repair; replace the disk");
        }
        is_allowed
    }
}

/// Logs and counts an action of the member on `platform`.
pub(crate) fn record(platform: &dyn Platform, action: Action, text: String) {
    match action.follows_damage() {
        true => tracing::warn!(action = action.name(), "self-healing: {text}"),
        false => tracing::info!(action = action.name(), "self-healing: {text}"),
    }
    let (journal, unix_millis) = (platform.journal(), platform.unix_millis());
    if action == Action::Scrub {
        journal.restarts.store(0, Ordering::Relaxed);
    }
    platform.trace().emit(|| Event::Note(Note::SelfHealing { text: text.clone() }));
    let (count, kept) = &mut journal.actions.lock()[action as usize];
    *count += 1;
    kept.push_front(Entry { action, unix_millis, text });
    kept.truncate(KEPT);
}
