//! The strings for links to a point in a run, and for replays.

pub(crate) const COPIED: &str =
    "Link copied. It shows the cluster and the terminal as they are at this moment.";
pub(crate) const COPIED_WHILE_REWOUND: &str =
    "Link copied. It ends at this moment: to include what follows, choose “Back to now” first.";
pub(crate) const COPY_FROM_ADDRESS_BAR: &str =
    "The address bar now holds the link to this moment. Copy it from there.";
pub(crate) const BROKEN_LINK: &str =
    "This link does not work: part of it is missing or has been changed. Ask for a new copy.";
pub(crate) const REPLAYING: &str = "Replaying the run:";

/// The progress of a replay, in virtual seconds.
pub(crate) fn replay_progress(done: f64, all: f64) -> String {
    format!("{done:.1} of {all:.1} s")
}
