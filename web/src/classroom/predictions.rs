//! Stores the learner's predictions, which each lesson's ending page lists.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::dom;
use crate::state::classroom::OpenLesson;

const STORAGE_KEY: &str = "coracle-predictions";
const FORMAT_VERSION: u32 = 1;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Predictions {
    format: u32,
    /// The index of the learner's latest choice, if any, for each step whose outcome has been
    /// shown. Keyed by `LESSON/STEP`.
    pub(super) choices: BTreeMap<String, Option<usize>>,
}

impl Predictions {
    pub(super) fn load() -> Predictions {
        Predictions::parse(&dom::stored(STORAGE_KEY).unwrap_or_default())
    }

    fn store(&self) {
        if let Ok(text) = serde_json::to_string(self) {
            dom::store(STORAGE_KEY, &text);
        }
    }

    fn parse(text: &str) -> Predictions {
        let known =
            serde_json::from_str(text).ok().filter(|it: &Predictions| it.format == FORMAT_VERSION);
        known.unwrap_or(Predictions { format: FORMAT_VERSION, choices: BTreeMap::new() })
    }

    fn add(&mut self, step_key: String, choice: Option<usize>) {
        let known = self.choices.entry(step_key).or_default();
        *known = choice.or(*known);
    }
}

/// Stores the prediction when a step reveals its outcome. If the storage is full, the prediction is
/// dropped.
pub(super) fn record(open: &OpenLesson) {
    if open.task().predict.is_none() {
        return;
    }
    let mut all = Predictions::load();
    all.add(open.step_key(), open.choice);
    all.store();
}

/// Moves a stored prediction to another step key, unless that key has one.
pub(super) fn rename(old: &str, new: &str) {
    let mut all = Predictions::load();
    if let Some(choice) = all.choices.remove(old) {
        all.choices.entry(new.to_owned()).or_insert(choice);
        all.store();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_choice_is_kept_and_other_formats_are_ignored() {
        let mut all = Predictions::parse(r#"{"format": 1, "choices": {"a/b": 0}}"#);
        all.add("a/b".into(), Some(2));
        all.add("a/b".into(), None);
        all.add("a/c".into(), None);
        assert_eq!(all.choices, [("a/b".into(), Some(2)), ("a/c".into(), None)].into());
        for other in [r#"{"format": 2, "choices": {"a/b": 0}}"#, "[", ""] {
            assert!(Predictions::parse(other).choices.is_empty(), "{other}");
        }
    }
}
