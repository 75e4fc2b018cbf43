//! The strings at the end of a lesson.

pub(crate) const COMPLETE: &str = "Lesson complete";
pub(crate) const INCOMPLETE: &str = "End of the lesson, with steps left to solve";
pub(crate) const SUMMARY_HEADING: &str = "What you learned";
pub(crate) const START_AGAIN: &str = "Start again";
pub(crate) const PREDICTIONS: &str = "Your predictions";
pub(crate) const COLUMNS: [&str; 3] = ["Question", "You predicted", "What happened"];
pub(crate) const UNSOLVED: &str = "Not solved yet.";
pub(crate) const TRY_STEP: &str = "Try this step";
pub(crate) const NO_PREDICTION: &str = "No prediction";
pub(crate) const REVISIT: &str = "Revisit";
pub(crate) const STEPS: &str = "In this lesson";
pub(crate) const UNSOLVED_STEPS: &str = "Left to solve";
pub(crate) const START_NEXT: &str = "Start the next lesson";

/// Formats the number of unsolved steps. The total is omitted, because discovery steps have
/// predictions but do not count towards progress.
pub(crate) fn remaining_steps(steps: &[bool]) -> String {
    match steps.iter().filter(|is_solved| !**is_solved).count() {
        0 => "All done".to_owned(),
        left => format!("{} left", super::plural(left as u64, "step")),
    }
}

pub(crate) fn score(right: usize, made: usize) -> String {
    format!("{right} of {made} right")
}

pub(crate) fn next(minutes: u32) -> String {
    format!("Next lesson · {minutes} min")
}
