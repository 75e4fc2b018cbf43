//! The strings of the scenario menu and panel. The scenarios' own texts are in `www/scenarios`.

pub(crate) const GUIDED: &str = "Guided, on a separate cluster";
pub(crate) const PRESETS: &str = "On your cluster";
pub(crate) const STOP: &str = "Stop";
pub(crate) const STOPS: &str = "Steps of the scenario";
pub(crate) const PLAYING: &str = "Running to the next step…";
pub(crate) const STOP_NOT_REACHED: &str = "The cluster did not reach the next step. You may have \
     changed something that it needs: start the scenario again.";
pub(crate) const BACK: &str = "Back";
pub(crate) const NEXT: &str = "Next";
pub(crate) const PLAY_AGAIN: &str = "Again";
pub(crate) const TRY_IT_YOURSELF: &str = "Try it yourself";
pub(crate) const RESUME: &str = "Back to the scenario";
pub(crate) const CLOSE: &str = "Exit";
pub(crate) const NO_SCENARIO: &str = "There is no such scenario. Choose one under Scenarios.";

pub(crate) fn heading(title: &str) -> String {
    format!("Scenario: {title}")
}

/// The position of a stop in the scenario, such as "2 of 5".
pub(crate) fn stop_position(number: usize, all: usize) -> String {
    format!("{number} of {all}")
}

pub(crate) const NO_STEP: &str = "This question has no such step.";
pub(crate) const WAITING: &str = "waiting";

pub(crate) fn sent_to(node: u8) -> String {
    format!("sent to node {node}")
}
