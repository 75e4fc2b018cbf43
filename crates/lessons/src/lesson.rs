//! A lesson in the form that the page loads: JSON, written by the build or by `read`.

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
    /// The heading under which the list of lessons shows it. It may be empty.
    #[serde(default)]
    pub part: String,
    /// The summary at the end of the lesson. It may be empty.
    #[serde(default)]
    pub takeaways: Vec<Vec<Text>>,
    /// The drawings of the takeaways, in the same order. Takeaways without one are numbered.
    #[serde(default)]
    pub sketches: Vec<Sketch>,
    /// The text before the first step.
    pub intro: Vec<Text>,
    pub steps: Vec<Step>,
}

impl Lesson {
    /// The symbols of a step, unless neither it nor a step before it has chosen any.
    pub fn symbols(&self, step: usize) -> Option<&[Symbol]> {
        self.steps[..=step].iter().rev().find_map(|step| step.task.symbols.as_deref())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Its name in links.
    pub id: String,
    pub title: String,
    pub text: Vec<Text>,
    pub task: Task,
    /// The text that the page shows when the goals are reached.
    pub after: Vec<Text>,
}

/// The task of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// The settings of its cluster: the argument of `window.coracle.start`, in JSON.
    pub setup: String,
    /// If the cause of the trouble is hidden: names of details, each with the texts of which the
    /// seed chooses one.
    #[serde(default)]
    pub incident: Option<BTreeMap<String, Vec<String>>>,
    /// The script that prepares the cluster for the learner.
    pub scene: Vec<Instruction>,
    /// The pictures that the author has chosen. It is empty if the page chooses them.
    #[serde(default)]
    pub show: Vec<Picture>,
    /// Without them, it has those of the step before.
    #[serde(default)]
    pub symbols: Option<Vec<Symbol>>,
    #[serde(default)]
    pub focus: Focus,
    pub predict: Option<Prediction>,
    /// The learner reaches them one after the other, except those with [`Goal::any_order`].
    /// A step that is only read has none, and then no solution and no mistake.
    pub goals: Vec<Goal>,
    /// Conditions with sentences. While the goals are not reached, the page shows the sentence of a
    /// condition that holds.
    pub advice: Vec<Goal>,
    /// Conditions under which the goals can no longer be reached, each with the reason.
    #[serde(default)]
    pub stuck: Vec<Goal>,
    /// While one of these holds, time waits for the learner.
    #[serde(default)]
    pub wait: Vec<Condition>,
    /// The page shows one at a time, when the learner asks.
    pub hints: Vec<Vec<Text>>,
    pub solution: Vec<Instruction>,
    /// What many learners do instead. It does not reach the goals.
    pub mistake: Vec<Instruction>,
    #[serde(default)]
    pub stop: Option<Stop>,
    #[serde(default)]
    pub challenge: Option<Challenge>,
    /// A step with an exercise has no goals, and does not use the page's cluster.
    #[serde(default)]
    pub exercise: Option<Exercise>,
    /// A discovery step has no `goals`, because its experiment brings its own. It therefore counts
    /// for neither progress nor homework.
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
    /// Whether the step can be solved, and so counts for the learner's progress.
    pub fn counts(&self) -> bool {
        !self.goals.is_empty() || self.exercise.is_some()
    }
}

/// A step of a story. The page plays a script, and the learner reads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    /// Whether it begins with a new cluster. Otherwise it continues from the stop before.
    pub is_first: bool,
    pub script: Vec<Instruction>,
    /// What the text says about the cluster at the end. The check of a lesson tests it.
    pub expected: Condition,
    /// In a scenario, the number of latest commands whose output is shown below the text. A
    /// question also shows this number of lines from each client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outputs: Option<usize>,
}

/// The default of [`Stop::outputs`] in the story of a question.
pub const OUTPUTS_OF_QUESTION: usize = 2;

/// The rules of a step in which the learner has only a few moves. The lines of its solution and
/// its mistake are names of moves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    /// The time that passes after each move.
    pub turn_ms: u32,
    pub moves: Vec<Move>,
    /// The script that switches a rule off. It is empty if all rules apply.
    pub rule_off: Vec<Instruction>,
    /// Why the same moves fail with the rule on.
    pub rule_on: Vec<Text>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// Its name in scripts and links, such as `cut-1-2`.
    pub name: String,
    pub say: String,
    /// What distinguishes it from other moves with the same words, such as `1–2`. It may be empty.
    pub choice: String,
    pub script: Vec<Instruction>,
}

/// A picture of the cluster's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Picture {
    /// The nodes with their logs and messages. Without it, the page shows a small row of nodes.
    Cluster,
    Keys,
    Revisions,
    Leases,
    Watchers,
    Transaction,
    /// Locks and elections of clients.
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
    /// The reason for the correct choice, for the lesson's ending. It can be empty.
    #[serde(default)]
    pub why: Vec<Text>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Goal {
    pub say: Vec<Text>,
    pub when: Condition,
    /// Whether it may also be reached before the previous goal.
    #[serde(default)]
    pub any_order: bool,
}

/// Formatted text: a tree with only these kinds of nodes, so that a lesson cannot contain other
/// HTML.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Text {
    Plain(String),
    /// One of [`ELEMENTS`], and its content.
    Element(String, Vec<Text>),
    /// An address that `read` has accepted, and the text of the link.
    Link(String, Vec<Text>),
    /// An address that `read` has accepted, and the alternative text of the image.
    Image(String, String),
    /// Buttons, each with its label and its script.
    Buttons(Vec<(String, Vec<Instruction>)>),
}

/// A text without its formatting.
pub fn plain(texts: &[Text]) -> String {
    let plain = |text: &Text| match text {
        Text::Plain(text) | Text::Image(_, text) => text.clone(),
        Text::Element(_, children) | Text::Link(_, children) => plain(children),
        Text::Buttons(_) => String::new(),
    };
    texts.iter().map(plain).collect()
}

/// The permitted elements of HTML.
pub const ELEMENTS: [&str; 19] = [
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

/// The name of a lesson in links: that of its file, without the number that determines the order.
pub fn id(file: &str) -> &str {
    file.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '-')
}

/// An entry in the list of lessons.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The name in links and of the file.
    pub id: String,
    pub title: String,
    pub minutes: u32,
    pub about: String,
    #[serde(default)]
    pub part: String,
    /// The names and titles of its steps that count. The lesson is complete when they are solved.
    pub steps: Vec<(String, String)>,
}

impl Entry {
    pub fn of(id: &str, lesson: &Lesson) -> Entry {
        let steps = lesson.steps.iter().filter(|step| step.task.counts());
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
