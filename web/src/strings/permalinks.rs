//! The strings for links to a point in a run, and for replays.

pub(crate) const COPIED: &str =
    "Link copied. It shows the cluster and the terminal as they are at this moment.";
pub(crate) const COPIED_WHILE_REWOUND: &str =
    "Link copied. It ends at this moment: to include what follows, choose “Back to now” first.";
pub(crate) const COPY_FROM_ADDRESS_BAR: &str =
    "The address bar now holds the link to this moment. Copy it from there.";
pub(crate) const BROKEN_LINK: &str =
    "This link does not work: part of it is missing or has been changed. Ask for a new copy.";
pub(crate) const REPLAYING: &str = "Replaying the run up to the linked moment:";
pub(crate) const OLDER_RELEASE: &str =
    "This run was saved with an earlier version of Coracle. All its actions were replayed.";

/// The warning for a replay whose outcome has diverged, with `left_out` actions skipped.
pub(crate) fn replay_diverged(left_out: usize) -> String {
    let warning = "This run ends differently than when it was saved, which can happen with a \
                   different version of Coracle: the leader, the keys, the running nodes or the \
                   cut links are not the same.";
    match left_out {
        0 => warning.to_owned(),
        count => format!("{warning} Actions that were impossible and were skipped: {count}."),
    }
}

/// The progress of a replay, in virtual seconds.
pub(crate) fn replay_progress(done: f64, all: f64) -> String {
    format!("{done:.1} of {all:.1} s")
}
