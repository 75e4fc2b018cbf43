//! The strings for the classroom: the front page, goals, hints.

use coracle_lab::protocol::{ClientStatus, ClientView, Condition};
use coracle_lessons::script::Instruction;
use serde_json::{Map, Value};

pub(crate) const TITLE: &str = "Lessons";
pub(crate) const VIOLATIONS: &str = "A guarantee was violated:";
pub(crate) const LOADING: &str = "Loading the lesson…";
pub(crate) const LOAD_FAILED: &str = "This lesson cannot be shown";
pub(crate) const COURSE: &str = "Course";
pub(crate) const ALL_LESSONS: &str = "All lessons";
pub(crate) const VERSION_MISMATCH: &str =
    "This lesson belongs to another version of the site. Reload the page.";

pub(crate) const NAV_LABEL: &str = "What to do here";
/// The header's navigation links: their names and tooltips.
pub const LEARN: (&str, &str) = ("Learn", "Hands-on lessons on a real cluster");
pub(crate) const QUESTIONS: (&str, &str) = ("Questions", "Short answers about Raft and etcd");
pub const EXPERIMENT: (&str, &str) = ("Experiment", "The laboratory: a cluster of your own");
pub(crate) const TEACH: (&str, &str) = ("Teach", "A lecture, homework and grading");
pub(crate) const RUN_SERVER: (&str, &str) = ("Run a server", "The same store as a native server");
pub(crate) const CONSOLE: (&str, &str) = ("Console", "The real members started by the demo");
pub(crate) const COMPARISON_LINK: &str = "See the full comparison";
pub(crate) const COMPARISON: &str = "etcd, ZooKeeper and Consul";
pub(crate) const OPEN_FILE: &str = "Open a lesson file";
pub(crate) const FILE_NOT_IN_LINK: &str =
    "The lesson file is not in this link. Choose “Open a lesson file” in the list of lessons.";
pub(crate) const FILE_UNREADABLE: &str = "The file could not be read.";

pub(crate) const SOLVED: &str = "Solved";
pub(crate) const NOT_SOLVED: &str = "Not solved";
pub(crate) const STEPS: &str = "Steps";
pub(crate) const NOT_READY: &str = "The cluster is not ready yet. Press Enter again in a moment.";
pub(crate) const PREPARING: &str = "Preparing the cluster…";
pub(crate) const PREDICT: &str = "Predict first ";
pub(crate) const PREDICTION_LABEL: &str = "You predicted";
pub(crate) const PREDICTION_RIGHT: &str = "right";
pub(crate) const PREDICTION_WRONG: &str = "wrong";
pub(crate) const OUTCOME_LABEL: &str = "What happened:";
pub(crate) const CLIENTS: &str = "The cluster's clients";
pub(crate) const GOAL_REACHED: &str = "reached";
pub(crate) const GOAL_NOT_REACHED: &str = "not reached yet";
pub(crate) const REMAINING_GOALS: &str = "Still to do: ";
pub(crate) const STEP_UNSOLVABLE: &str = "This step can no longer be solved. ";
pub(crate) const DISKS_LOST: &str = "A majority of the nodes have lost their disks.";
pub(crate) const RESTART_STUCK_STEP: &str = "Restart the step";
pub(crate) const TIME_PAUSED: &str = "Time is paused until your next move.";
pub(crate) const LET_TIME_RUN: &str = "Let it run";
pub(crate) const OBSERVATION_HEADING: &str = "What you saw";
/// The heading of a step's explanation, which also covers what the picture does not show.
pub(crate) const EXPLANATION_HEADING: &str = "Why";
pub(crate) const COMBINED_HEADING: &str = "What you saw, and why";
pub(crate) const HINT: &str = "Hint";
pub(crate) const SOLUTION: &str = "Show me how";
pub(crate) const NEXT: &str = "Next";
pub(crate) const SCROLL_DOWN: &str = "Scroll down";
pub(crate) const BACK: &str = "Back";
pub(crate) const FINISH: &str = "Finish";
pub(crate) const INTRO: &str = "About this lesson";
pub(crate) const RESET: &str = "Reset";
pub(crate) const RESTART_STEP: &str = "Restart this step";

pub(crate) const PARSER_LOAD_FAILED: &str = "The lesson parser could not be loaded.";

pub(crate) fn unreachable(address: &str) -> String {
    format!("{address} could not be loaded. You may be offline, or its site may not allow it.")
}

pub(crate) fn not_found(address: &str) -> String {
    format!("{address} was not found.")
}

pub(crate) fn preparation_failed(reason: &str) -> String {
    format!("The cluster could not be prepared: {reason}.")
}

/// How to run the native server.
pub(crate) mod server {
    pub(crate) const TITLE: &str = "Run it as a server";
    pub(crate) const ABOUT: &str = "The nodes on this site run the same code as Coracle's native \
                                    server, a drop-in replacement for etcd: it works with etcd's \
                                    clients, flags and commands. It requires Linux.";
    /// The commands with their descriptions, to be run in the source directory.
    pub(crate) const STEPS: [(&str, &str); 4] = [
        (
            "In a clone of Coracle's repository, build it with Rust and a C compiler:",
            "cargo build --release --bin coracle",
        ),
        (
            "Run a three-member demo until you press Ctrl-C. A released binary also serves this \
             site and a console, where you can kill a member with a click:",
            "target/release/coracle demo",
        ),
        ("Start a single-member server:", "target/release/coracle serve --data-dir=data"),
        ("In another terminal, write a key:", "target/release/coracle ctl put greeting hello"),
    ];
    pub(crate) const MANUAL_LINK_PREFIX: &str =
        "For packages, clusters, backups and migrating from etcd, see ";
    pub(crate) const MANUAL: &str = "the manual";
    pub(crate) const MANUAL_IN_SOURCE: &str = "docs/README.md in the source code.";
}

pub(crate) fn step(number: usize, count: usize) -> String {
    format!("Step {number} of {count}")
}

pub(crate) fn short_step(number: usize, count: usize) -> String {
    format!("{number}/{count}")
}

/// The position of a stop in a story.
pub(crate) fn stop_position(number: usize, count: usize) -> String {
    format!("{number} of {count}")
}

pub(crate) fn goal(number: usize, count: usize) -> String {
    if count == 1 { "Goal".to_owned() } else { format!("Goal {number} of {count}") }
}

pub(crate) fn prediction_heading(is_right: bool) -> &'static str {
    if is_right { "You predicted correctly:" } else { "You predicted:" }
}

/// Says which node receives a command.
pub(crate) fn target_node_label(node: &str) -> String {
    match node {
        "leader" => "at the leader".into(),
        "old-leader" => "at the old leader".into(),
        "follower" => "at a follower".into(),
        "other-follower" => "at another follower".into(),
        number => format!("at node {number}"),
    }
}

/// The label of the button that runs one instruction of a step's solution.
pub(crate) fn instruction(instruction: &Instruction) -> String {
    match instruction {
        Instruction::Exec(command) => command.line.clone(),
        Instruction::Stop(line) => format!("Stop {line}"),
        Instruction::Act(action) => action_label(action),
        Instruction::Acts(actions) => {
            actions.iter().map(|action| action_label(action)).collect::<Vec<_>>().join("; ")
        }
        Instruction::Run(millis) => format!("Let {} s pass", f64::from(*millis) / 1e3),
        Instruction::Until(_) => String::new(),
    }
}

/// Describes a script's action, in the wording of the UI's own buttons.
fn action_label(action: &str) -> String {
    let parts: Map<String, Value> = serde_json::from_str(action).unwrap_or_default();
    let Some((name, value)) = parts.iter().next() else { return action.to_owned() };
    let node = node_label(value.get(0).unwrap_or(value));
    match name.as_str() {
        "crash" => format!("Crash {node}"),
        "kill" => format!("Kill {node}"),
        "restart" => format!("Restart {node}"),
        "pause" => format!("Pause {node}"),
        "resume" => format!("Resume {node}"),
        "isolate" => format!("Isolate {node}"),
        "elect" => format!("Make {node} campaign"),
        "transfer" => format!("Make {node} the leader"),
        "promote" => format!("Promote {node}"),
        "damage_disk" => format!("Corrupt the log of {node} and let it self-heal"),
        "corrupt_log" => format!("Corrupt the log of {node}"),
        "fault" if value[1] == "put_back" => format!("Give {node} its old disk"),
        "skew_clock" => format!("Run the clock of {node} at {}× speed", value[1]),
        "partition" => "Partition the network".into(),
        "network" if value["delay_ms"].is_number() => {
            format!("Set the latency of all links to {} ms", value["delay_ms"])
        }
        "add_learner" => "Add a learner".into(),
        "heal" => "Repair everything".into(),
        "heal_network" => "Heal the network".into(),
        name => format!("{name}: {value}").replace('"', ""),
    }
}

/// Describes a node, given its name in a script.
fn node_label(node: &Value) -> String {
    match node.as_str().unwrap_or_default() {
        "leader" => "the leader".into(),
        "old-leader" => "the old leader".into(),
        "follower" => "a follower".into(),
        "other-follower" => "another follower".into(),
        number if number.len() > 1 => format!("client {number}"),
        number => format!("node {number}"),
    }
}

/// Describes a client's status from the client's own point of view.
pub(crate) fn client_status(client: &ClientView) -> &'static str {
    match (&client.condition, client.status) {
        (Condition::Paused, _) => "paused",
        (Condition::Down, _) => "crashed",
        (_, ClientStatus::Connecting) => "connecting",
        (_, ClientStatus::Watching) => "watching",
        (_, ClientStatus::Registered) => "registered",
        (_, ClientStatus::Waiting) => "waiting its turn",
        (_, ClientStatus::Holding) => "holds the lock",
        (_, ClientStatus::Leading) => "leads",
        (_, ClientStatus::Copying) => "reconciling",
        (_, ClientStatus::Served) => "working",
        (_, ClientStatus::Failing) => "getting errors",
        (_, ClientStatus::Slow) => "too slow",
        (_, ClientStatus::Lost) => "has lost orders",
        (_, ClientStatus::Stale) => "has stale data",
    }
}
