//! A question with its own page: a short answer, a story on a cluster, and an explanation.

pub mod still;

use serde::Deserialize;

use crate::lesson::{Lesson, Step, Text};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    pub title: String,
    /// One line for the index and for link previews.
    pub answer: Vec<Text>,
    pub topic: Topic,
    /// Search keywords and synonyms, which the index page's filter also matches.
    pub keywords: String,
    /// The ID of the lesson that covers the question. `related` has the IDs of related questions.
    pub lesson: String,
    pub related: Vec<String>,
    /// The first paragraph, which answers the question.
    pub lead_paragraph: Vec<Text>,
    /// The animated demonstration: a lesson that consists only of story steps.
    pub story: Lesson,
    /// The index of the step that the still image shows.
    pub still_step_index: usize,
    /// The one-line caption of the still image.
    pub caption: Vec<Text>,
    pub sections: Vec<Section>,
}

/// A section of the explanation. A block quote in it cites the source for the preceding paragraph.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Section {
    pub title: String,
    pub text: Vec<Text>,
}

impl Question {
    pub fn still_step(&self) -> &Step {
        &self.story.steps[self.still_step_index]
    }
}

/// A group of questions on the index page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Topic {
    Basics,
    Elections,
    Log,
    Failures,
    Etcd,
}

impl Topic {
    pub const ALL: [Topic; 5] =
        [Topic::Basics, Topic::Elections, Topic::Log, Topic::Failures, Topic::Etcd];

    /// The topic's anchor on the index page.
    pub fn id(self) -> &'static str {
        match self {
            Topic::Basics => "basics",
            Topic::Elections => "elections",
            Topic::Log => "log",
            Topic::Failures => "failures",
            Topic::Etcd => "etcd",
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Topic::Basics => "Basics",
            Topic::Elections => "Elections",
            Topic::Log => "The log",
            Topic::Failures => "Failures and changes",
            Topic::Etcd => "etcd",
        }
    }

    pub fn description(self) -> &'static str {
        match self {
            Topic::Basics => "What Raft is, and where it fits in.",
            Topic::Elections => "How one node becomes the leader.",
            Topic::Log => "How the nodes stay in sync.",
            Topic::Failures => "What holds when things break.",
            Topic::Etcd => "What your program can rely on.",
        }
    }
}
