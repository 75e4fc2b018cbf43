//! The texts about links to a moment, and about repeated runs.

pub(crate) const COPIED: &str =
    "The link is copied. It shows the cluster and the terminal as they are at this moment.";
pub(crate) const IN_ADDRESS: &str =
    "The link to this moment is the address of this page now. Copy it from there.";
pub(crate) const BROKEN: &str =
    "This link does not work: a part of it is missing or was changed. Ask for it again.";
pub(crate) const REPLAYING: &str = "The run is repeated up to the moment of the link:";
pub(crate) const OLDER: &str =
    "This run was saved with an earlier version of Coracle. All its actions were repeated.";

/// The warning about a repeated run with another outcome, in which `left_out` actions are missing.
pub(crate) fn changed(left_out: usize) -> String {
    let warning = "This run ends differently than when it was saved, as can happen with another \
                   version of Coracle: the leader, the keys, the running nodes or the cut links \
                   are not the same.";
    match left_out {
        0 => warning.to_owned(),
        count => format!("{warning} Actions that were impossible and are left out: {count}."),
    }
}

/// The progress of a repetition, in seconds of the run.
pub(crate) fn replayed(done: f64, all: f64) -> String {
    format!("{done:.1} of {all:.1} s")
}
