//! The strings for stories and challenges.

use super::plural;

pub(crate) const CLICK_A_NODE: &str = "Click a node to crash it or isolate it.";
pub(crate) const CLUSTER_MODIFIED: &str =
    "You have changed the cluster, so time runs freely. “Next” returns to the story.";
pub(crate) const REPLAY_STOP: &str = "Replay this stop";
pub(crate) const PAUSE: &str = "Pause the animation";
pub(crate) const CONTINUE: &str = "Resume the animation";
pub(crate) const POSITION: &str = "Position within this stop";
pub(crate) const SLIDER_LABEL: &str = "Moment";
pub(crate) const GO_TO_STOP: &str = "Go to a stop";
pub(crate) const PREPARING: &str = "Preparing this stop. Your clicks are queued.";
pub(crate) const CATCHING_UP: &str = "Your action is queued while the nodes catch up.";
pub(crate) const QUEUE_FULL: &str = "100 actions are already queued. Try again in a moment.";
pub(crate) const NO_MOVES: &str = "This challenge has no move here.";
pub(crate) const ATTEMPT_OVER: &str = "This attempt is over. Undo a move, or start over.";
pub(crate) const ONLY_MOVES_ALLOWED: &str =
    "In a challenge, only the listed moves can change the cluster or advance time.";
pub(crate) const TOO_MANY_MOVES: &str =
    "A solution has at most 100 moves. Undo some, or start over.";
pub(crate) const UNDO: &str = "Undo";
pub(crate) const SOLUTION_LINK: &str = "Link to this solution";
pub(crate) const REPLAY_WITH_RULE: &str = "Replay these moves with the rule on";
pub(crate) const DISABLE_RULE: &str = "Turn the rule off again";
pub(crate) const RULE_ENABLED: &str = "The rule is on.";
pub(crate) const FAILS_WITH_RULE: &str = "With the rule on, the same moves fail. ";
pub(crate) const PLAY_SOLUTION: &str = "Play the best known solution";

pub(crate) fn move_instructions(millis: u32) -> String {
    format!(
        "Click a node or a button. After each move, the cluster runs for {} s.",
        f64::from(millis) / 1e3
    )
}

pub(crate) fn stop_label(number: usize, count: usize, title: &str) -> String {
    format!("{number}/{count} {title}")
}

pub(crate) fn queued_moves(moves: usize) -> String {
    format!(" Waiting: {}.", plural(moves as u64, "move"))
}

pub(crate) fn score(moves: usize, best: usize, is_done: bool) -> String {
    let made = plural(moves as u64, "move");
    format!("{}{made}. Best known: {best}.", if is_done { "Solved in " } else { "" })
}

pub(crate) fn no_effect(reason: &str) -> String {
    format!("This move only let time pass: {reason}.")
}
