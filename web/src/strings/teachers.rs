//! The strings for earning credit for a step, for progress files, and for validating a lesson.

use coracle_lessons::homework::file::BadFile;

pub(crate) const SOLUTION_SHOWN: &str = "The solution was shown, so this attempt does not count. \
                                To get credit, restart the step and solve it on your own.";
pub(crate) const RUN_FROM_LINK: &str = "This run comes from a link or a file, so it does not \
                                 count. To get credit, restart the step and solve it on your own.";
pub(crate) const TRY_UNAIDED: &str = "Try it on your own";
pub(crate) const NO_CREDIT: &str = "Shows the solution. This attempt will not count.";

pub(crate) const EXPORT: &str = "Export progress";
pub(crate) const IMPORT: &str = "Open a progress file";
pub(crate) const ADD_TO_PROGRESS: &str = "Add to my progress";
pub(crate) const ADDED_TO_PROGRESS: &str = "The steps in the file were added to your progress.";
pub(crate) const CLOSE: &str = "Close";
pub(crate) const GRADING_LINK: &str = "Check students’ files";
pub(crate) const NOT_STORED: &str = "This browser cannot store your progress. To keep it, choose \
                                     “Export progress” in the list of lessons before you leave.";
const NOT_A_PROGRESS_FILE: &str =
    "This is not a progress file. Choose a file saved with “Export progress”.";
const FILE_FROM_NEWER_VERSION: &str =
    "This file was saved by a newer version of the site. Open it in that version.";
const CORRUPT_FILE: &str = "A step in this file is corrupt. Export your progress again.";
const TOO_LARGE: &str =
    "This file is too large to be a progress file. Choose a file saved with “Export progress”.";

pub(crate) const CHECK: &str = "Check this lesson";
pub(crate) const CHECK_DESCRIPTION: &str = "The check plays each step's solution and its typical \
    mistake. The solution must reach the goals, and the mistake must not.";
pub(crate) const CANCEL: &str = "Cancel";
pub(crate) const PASSED: &str = "✓ The solution reaches the goals, and the mistake does not.";
pub(crate) const PASSED_WITHOUT_GOAL: &str = "✓ The step has no goal. Its cluster can be prepared.";
pub(crate) const NOT_CHECKED: &str = "Not checked.";

pub(crate) const GLOSSARY_HINT: &str = "Press ? for the meanings of the underlined words.";

pub(crate) fn bad_file_reason(file: BadFile) -> &'static str {
    match file {
        BadFile::NotHomework => NOT_A_PROGRESS_FILE,
        BadFile::NewerFormat => FILE_FROM_NEWER_VERSION,
        BadFile::Corrupt => CORRUPT_FILE,
        BadFile::TooLarge => TOO_LARGE,
    }
}

pub(crate) fn claim_progress_prompt(title: &str, steps: &[&str]) -> String {
    format!(
        "An earlier version of this site saved progress without the name of its lesson file. Did \
         you solve these steps in “{title}”?\n\n{}",
        steps.join("\n")
    )
}

pub(crate) fn solved_steps(count: usize) -> String {
    let steps = super::plural(count as u64, "solved step");
    format!("This file claims {steps}. Nothing was checked. Your own progress is unchanged.")
}

/// The status line of a lesson check that covers `count` steps.
pub(crate) fn check_status(done: usize, faulty: usize, count: usize, is_running: bool) -> String {
    match () {
        () if is_running => format!("Checking step {} of {count}…", done + 1),
        () if done < count => format!("The check was cancelled after {done} of {count} steps."),
        () if faulty == 0 => "The check found no problems.".into(),
        () => format!("The check found problems in {faulty} of {count} steps."),
    }
}

/// The placeholder for an image with a relative URL in a lesson that was opened from a file.
pub(crate) fn image_placeholder(description: &str) -> String {
    format!("[Image: {description}. It is shown when the lesson is opened from a URL.]")
}
