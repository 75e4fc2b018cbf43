//! The labels and sentences of programming exercises.

pub(crate) const NOT_LOADED: &str = "The editor and the checker cannot be loaded. They need the \
    network once, and the demo builds them last. Reload the page to try again.";
pub(crate) const SILENT: &str =
    "The code was stopped, because one run took too long. Look for work that never ends.";

pub(crate) fn broken(reason: Option<String>) -> String {
    format!("The checker does not run: {}. Reload the page.", reason.unwrap_or_default())
}
