//! The strings for incidents: lesson steps in which the learner diagnoses a hidden fault.

pub(crate) const CLUSTER_HIDDEN: &str =
    "The cluster is hidden until you repair it. Type \"help tools\".";
/// The captions for an incident's initial and repaired states, each with the label of the button
/// that switches to the other state.
pub(crate) const INITIAL_STATE: (&str, &str) = ("The cluster as you found it.", "Show it now");
pub(crate) const REPAIRED: (&str, &str) = ("The cluster now.", "Show what was wrong");
pub(crate) const VARIANT_HINT: &str = "A link to this incident with the same details";

pub(crate) fn variant(seed: u64) -> String {
    format!("Variant {seed}")
}
