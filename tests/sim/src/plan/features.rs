//! Names a plan's features (its fault kinds and its situation), and selects seeds by feature.

use std::collections::BTreeSet;
use std::fmt::Debug;

use coracle_lab::protocol::NodeNumber;

use super::Plan;
use crate::recoveries::RecoveryPlan;
use crate::standby::StandbyPlan;

/// The feature of a plan in which members are wiped or rolled back alongside other faults.
const DATA_LOSS_FEATURE: &str = "losses";
/// A selection fails after this many consecutive seeds without the required features. The rarest
/// situation occurs in about one seed in 150.
const MAX_SKIPPED_SEEDS: u64 = 100_000;

/// The name of a variant on the command line: `torn-logs` for `TornLogs`.
pub(crate) fn kebab_case(variant: impl Debug) -> String {
    let mut name = String::new();
    for letter in format!("{variant:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

impl Plan {
    pub(super) fn set_situation(&mut self, situation: impl Debug) {
        self.situation = Some(kebab_case(situation));
    }

    /// The names of the plan's fault kinds, such as `power-loss`.
    pub fn fault_names(&self) -> BTreeSet<String> {
        self.faults.iter().map(|fault| kebab_case(fault.kind)).collect()
    }

    /// The names by which a [`Selection`] finds this plan.
    fn features(&self) -> BTreeSet<String> {
        let mut features = self.fault_names();
        features.extend(self.situation.clone());
        features.extend(self.has_data_loss_faults().then(|| DATA_LOSS_FEATURE.to_owned()));
        features
    }
}

/// Generates the plans of consecutive seeds, skipping those that lack a required feature.
pub struct Selection {
    pub next_seed: u64,
    pub minutes: f64,
    pub nodes: Option<NodeNumber>,
    pub required: Vec<String>,
}

impl Selection {
    /// # Errors
    /// Fails if no further plan has the required features. The error message lists the known
    /// features.
    pub fn next_plan(&mut self) -> Result<Plan, String> {
        let mut known = BTreeSet::new();
        for _ in 0..MAX_SKIPPED_SEEDS {
            let plan = Plan::draw(self.next_seed, self.minutes, self.nodes);
            self.next_seed = self.next_seed.wrapping_add(1);
            let features = plan.features();
            if self.required.iter().all(|name| features.contains(name)) {
                return Ok(plan);
            }
            known.extend(features);
        }
        Err(format!(
            "None of {MAX_SKIPPED_SEEDS} seeds has {}. Name fewer or others of these: {}.",
            self.required.join(" and "),
            Vec::from_iter(known).join(", ")
        ))
    }

    /// # Errors
    /// Fails if no further recovery run has the required features.
    pub fn next_recovery_plan(&mut self) -> Result<RecoveryPlan, String> {
        for _ in 0..MAX_SKIPPED_SEEDS {
            let plan = RecoveryPlan::draw(self.next_seed, self.nodes);
            self.next_seed = self.next_seed.wrapping_add(1);
            if self.required.iter().all(|name| plan.has_feature(name)) {
                return Ok(plan);
            }
        }
        Err(format!("No recovery run has {}.", self.required.join(" and ")))
    }

    /// # Errors
    /// Fails if no further standby run has the required features.
    pub fn next_standby_plan(&mut self) -> Result<StandbyPlan, String> {
        for _ in 0..MAX_SKIPPED_SEEDS {
            let plan = StandbyPlan::draw(self.next_seed, self.nodes);
            self.next_seed = self.next_seed.wrapping_add(1);
            if self.required.iter().all(|name| plan.has_feature(name)) {
                return Ok(plan);
            }
        }
        Err(format!("No standby run has {}.", self.required.join(" and ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selection(required: &[&str]) -> Selection {
        let required = required.iter().map(|name| (*name).to_owned()).collect();
        Selection { next_seed: 1, minutes: 1.0, nodes: None, required }
    }

    #[test]
    fn a_selection_has_only_the_seeds_with_all_features() {
        let seeds = |required| {
            let mut selection = selection(required);
            [(); 3].map(|()| selection.next_plan().unwrap().seed)
        };
        assert_eq!(seeds(&[]), [1, 2, 3]);
        assert_eq!(seeds(&["torn-logs", "power-loss"]), [26, 90, 154]);
        for seed in seeds(&[DATA_LOSS_FEATURE, "wipe"]) {
            assert!(Plan::draw(seed, 1.0, None).has_data_loss_faults());
        }
    }

    #[test]
    fn an_unknown_feature_is_rejected_with_a_list_of_the_known_ones() {
        let error = selection(&["torn-log"]).next_plan().unwrap_err();
        assert!(error.contains("has torn-log.") && error.contains("torn-logs"), "{error}");
    }
}
