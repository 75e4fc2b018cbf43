//! The JSON form of a lesson that the web UI loads, generated at build time or by `read`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::condition::Condition;
use crate::exercise::Exercise;
use crate::script::Instruction;
use crate::sketch::Sketch;
use crate::symbol::{Focus, Symbol};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lesson {
    pub title: String,
    /// The expected duration in minutes.
    pub minutes: u32,
    /// One sentence for the list of lessons.
    pub about: String,
    /// The heading under which the lesson appears in the lesson list. May be empty.
    #[serde(default)]
    pub part: String,
    /// The summary at the end of the lesson. It may be empty.
    #[serde(default)]
    pub takeaways: Vec<Vec<Text>>,
    /// The illustrations for the takeaways, in the same order. A takeaway without one shows its
    /// number instead.
    #[serde(default)]
    pub sketches: Vec<Sketch>,
    /// The text before the first step.
    pub intro: Vec<Text>,
    pub steps: Vec<Step>,
}

impl Lesson {
    /// The diagram symbols enabled in a step, inherited from the closest earlier step if it sets
    /// none. `None` if no earlier step sets any either.
    pub fn symbols(&self, step: usize) -> Option<&[Symbol]> {
        self.steps[..=step].iter().rev().find_map(|step| step.task.symbols.as_deref())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The step's ID in links.
    pub id: String,
    pub title: String,
    pub text: Vec<Text>,
    pub task: Task,
    /// The explanation shown once the goals are reached.
    pub after: Vec<Text>,
}

/// The options in a step's `coracle` block: its cluster, goals, hints and scripts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// The cluster settings: the argument of `window.coracle.start`, in JSON.
    pub setup: String,
    /// Set if the step is an incident: a troubleshooting task with a hidden cause. Maps each
    /// placeholder to its candidate values, from which the seed picks one.
    #[serde(default)]
    pub incident: Option<BTreeMap<String, Vec<String>>>,
    /// The script that prepares the cluster for the learner.
    pub scene: Vec<Instruction>,
    /// The visualisations that the author chose to display. If empty, the web UI picks the
    /// defaults.
    #[serde(default)]
    pub show: Vec<Picture>,
    /// The symbols to draw. If `None`, the step inherits those of the previous step.
    #[serde(default)]
    pub symbols: Option<Vec<Symbol>>,
    #[serde(default)]
    pub focus: Focus,
    pub predict: Option<Prediction>,
    /// The goals, which must be reached in order except for those with [`Goal::any_order`]. A
    /// reading step has no goals, and thus no solution or mistake.
    pub goals: Vec<Goal>,
    /// Custom feedback. Until the goals are reached, the web UI shows the message of an entry whose
    /// condition holds.
    pub advice: Vec<Goal>,
    /// Conditions under which the goals can no longer be reached, each with the reason.
    #[serde(default)]
    pub stuck: Vec<Goal>,
    /// Time pauses while any of these conditions holds.
    #[serde(default)]
    pub wait: Vec<Condition>,
    /// Hints, revealed one at a time on request.
    pub hints: Vec<Vec<Text>>,
    pub solution: Vec<Instruction>,
    /// A script with a common mistake, which must not reach the goals.
    pub mistake: Vec<Instruction>,
    #[serde(default)]
    pub stop: Option<Stop>,
    #[serde(default)]
    pub challenge: Option<Challenge>,
    /// The programming exercise, if any. Such a step has no goals and does not use the web UI's
    /// cluster.
    #[serde(default)]
    pub exercise: Option<Exercise>,
    /// The experiment of a discovery step. It has built-in goals, so `goals` is empty and the step
    /// counts towards neither progress nor homework.
    #[serde(default)]
    pub discovery: Option<Discovery>,
}

/// An experiment in which the learner varies one parameter until a rule emerges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Discovery {
    /// How much randomness election timeouts need.
    Timeouts,
    /// How large two groups of nodes must be to always overlap.
    Majorities,
}

impl Task {
    /// Whether the step can be solved, and thus counts towards the learner's progress.
    pub fn is_solvable(&self) -> bool {
        !self.goals.is_empty() || self.exercise.is_some()
    }
}

/// A step of a story, in which the web UI plays a script in slow motion and then pauses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    /// Whether this story step starts a new cluster instead of continuing from the previous step.
    pub is_first: bool,
    pub script: Vec<Instruction>,
    /// The condition that must hold when the script ends. The lesson check asserts it, to verify
    /// what the step's text claims.
    pub expected: Condition,
    /// In a scenario, the number of recent commands whose output is shown below the text. On a
    /// question page, also the number of output lines shown per client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outputs: Option<usize>,
}

/// The default for [`Stop::outputs`] on a question page.
pub const DEFAULT_QUESTION_OUTPUTS: usize = 2;

/// The rules of a step that limits the learner to a fixed set of moves. The step's `solution` and
/// `mistake` list move names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    /// The time that passes after each move.
    pub turn_ms: u32,
    pub moves: Vec<Move>,
    /// The script that disables a safety rule of Raft. Empty if all rules apply.
    pub rule_off: Vec<Instruction>,
    /// Explains why the same moves fail with the rule enabled.
    pub rule_on: Vec<Text>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The move's name in scripts and links, such as `cut-1-2`.
    pub name: String,
    pub say: String,
    /// The suffix that distinguishes moves with the same label, such as `1–2`. May be empty.
    pub choice: String,
    pub script: Vec<Instruction>,
}

/// A visualisation of the cluster's state that a step can display.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Picture {
    /// The nodes with their logs and messages. Without this picture, the web UI shows a compact row
    /// of nodes.
    Cluster,
    Keys,
    Revisions,
    Leases,
    Watchers,
    Transaction,
    /// The clients queued for locks and elections.
    Queue,
    Kubernetes,
    /// The size of the store, its quota, and saved snapshots.
    Storage,
    /// All logs as a grid, with the leader's variables.
    Logs,
    /// The space-time diagram.
    Diagram,
}

/// The maximum number of pictures that are shown together.
pub const PICTURES_MAX: usize = 3;

/// A question that the learner answers before the experiment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prediction {
    pub question: Vec<Text>,
    pub choices: Vec<Vec<Text>>,
    /// The index of the correct choice.
    pub right: usize,
    /// Explains the correct choice, in the lesson's ending. May be empty.
    #[serde(default)]
    pub why: Vec<Text>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Goal {
    pub say: Vec<Text>,
    pub when: Condition,
    /// Whether this goal may be reached before the previous one.
    #[serde(default)]
    pub any_order: bool,
}

/// Formatted text. The tree has only these kinds of nodes, so a lesson cannot contain arbitrary
/// HTML.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Text {
    Plain(String),
    /// One of [`ALLOWED_ELEMENTS`], and its content.
    Element(String, Vec<Text>),
    /// A URL that `read` has validated, and the link text.
    Link(String, Vec<Text>),
    /// A URL that `read` has validated, and the image's alt text.
    Image(String, String),
    /// Buttons, each with its label and its script.
    Buttons(Vec<(String, Vec<Instruction>)>),
}

/// Returns the text without its formatting.
pub fn plain_text(texts: &[Text]) -> String {
    let plain = |text: &Text| match text {
        Text::Plain(text) | Text::Image(_, text) => text.clone(),
        Text::Element(_, children) | Text::Link(_, children) => plain_text(children),
        Text::Buttons(_) => String::new(),
    };
    texts.iter().map(plain).collect()
}

/// The allowed HTML elements.
pub const ALLOWED_ELEMENTS: [&str; 19] = [
    "blockquote",
    "br",
    "code",
    "em",
    "h4",
    "h5",
    "hr",
    "li",
    "ol",
    "p",
    "pre",
    "strong",
    "table",
    "tbody",
    "td",
    "th",
    "thead",
    "tr",
    "ul",
];

/// A lesson's ID in links: its file name without the numeric prefix that orders the lessons.
pub fn lesson_id(file: &str) -> &str {
    file.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '-')
}

/// An entry in the list of lessons.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The lesson's ID in links, which is also its file name.
    pub id: String,
    pub title: String,
    pub minutes: u32,
    pub about: String,
    #[serde(default)]
    pub part: String,
    /// The IDs and titles of the solvable steps. The lesson is complete when all of them are
    /// solved.
    pub steps: Vec<(String, String)>,
}

impl Entry {
    pub fn new(id: &str, lesson: &Lesson) -> Entry {
        let steps = lesson.steps.iter().filter(|step| step.task.is_solvable());
        Entry {
            id: id.to_owned(),
            title: lesson.title.clone(),
            minutes: lesson.minutes,
            about: lesson.about.clone(),
            part: lesson.part.clone(),
            steps: steps.map(|it| (it.id.clone(), it.title.clone())).collect(),
        }
    }
}
