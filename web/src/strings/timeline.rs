//! The strings for the timeline.

use coracle_lab::protocol::{Action, MILLISECOND, Nanos};

pub(crate) const TITLE: &str = "Timeline";
pub(crate) const IN_THE_PAST: &str = "In the past";
pub(crate) const NOW: &str = "Back to now";
pub(crate) const CONTINUE: &str = "Continue from here";
pub(crate) const CONTINUE_WARNING: &str = "Discards the rest";
/// The notice shown when a visitor tries to change the cluster while it is rewound.
pub(crate) const PAST_IS_READ_ONLY: &str = "You cannot change the past. Open \"In the past\" below \
     the clock, and choose \"Continue from here\" or \"Back to now\".";
pub(crate) const REPLAYING_PAST: &str = "Replaying the run up to this moment…";
/// The timeline label of a write whose key is unknown.
pub(crate) const WRITE: &str = "write";

/// A time for screen readers.
pub(crate) fn seconds(millis: u64) -> String {
    format!("{:.1} seconds after the start", millis as f64 / 1000.0)
}

/// The label of a tick below the track.
pub(crate) fn tick(millis: u64) -> String {
    match millis / 1000 {
        _ if !millis.is_multiple_of(1000) => format!("{:.1} s", millis as f64 / 1000.0),
        seconds @ ..=120 => format!("{seconds} s"),
        seconds => format!("{}:{:02}", seconds / 60, seconds % 60),
    }
}

/// The timeline label of an action that injects a fault.
pub(crate) fn fault(action: &Action) -> Option<&'static str> {
    Some(match action {
        Action::Crash(_) | Action::Failed { .. } => "Crash",
        Action::Kill(_) => "Kill",
        Action::Pause(_) => "Pause",
        Action::Isolate(_) => "Isolate",
        Action::Partition(_) => "Partition",
        Action::Cut(..) | Action::CutOneWay(..) => "Cut",
        Action::Link(..) | Action::Network(_) => "Network",
        Action::DropMessage(_) => "Drop",
        Action::DelayMessage(..) => "Delay",
        Action::LoseDisk(_) => "Wipe",
        Action::TearLog(_) | Action::CorruptLog(_) | Action::DamageDisk(_) => "Corrupt",
        Action::FillDisk(_, true) => "Full disk",
        Action::SlowDisk(_, millis) if *millis > 1.0 => "Slow disk",
        Action::SkewClock(_, rate) if *rate != 1.0 => "Clock skew",
        _ => return None,
    })
}

/// The timeline label of a repair or a membership change.
pub(crate) fn repair(action: &Action) -> Option<&'static str> {
    Some(match action {
        Action::Restart(_) => "Restart",
        Action::Resume(_) => "Resume",
        Action::Mend(..) | Action::HealNetwork(_) => "Heal",
        Action::Heal(_) | Action::FillDisk(..) | Action::SlowDisk(..) | Action::SkewClock(..) => {
            "Repair"
        }
        Action::AddNode(_) | Action::AddLearner(_) => "Add",
        Action::Promote(_) => "Promote",
        Action::RemoveNode(_) => "Remove",
        _ => return None,
    })
}

/// Formats virtual time as minutes, seconds and milliseconds.
pub(crate) fn format_clock(time: Nanos) -> String {
    let millis = time / MILLISECOND;
    format!("{}:{:02}.{:03}", millis / 60_000, millis / 1000 % 60, millis % 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_format_includes_milliseconds() {
        assert_eq!(format_clock(0), "0:00.000");
        assert_eq!(format_clock(61_234_567_000), "1:01.234");
    }
}
