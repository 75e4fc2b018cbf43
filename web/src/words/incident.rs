//! The texts of steps whose cause is hidden.

pub(crate) const HIDDEN: &str = "The cluster is hidden until you repair it. Type \"help tools\".";
/// What the picture shows after the repair, each with the button that leads to the other.
pub(crate) const FOUND: (&str, &str) = ("The cluster as you found it.", "Show it now");
pub(crate) const REPAIRED: (&str, &str) = ("The cluster now.", "Show what was wrong");
pub(crate) const VARIANT_HINT: &str = "A link to this incident with the same details";

pub(crate) fn variant(seed: u64) -> String {
    format!("Variant {seed}")
}
