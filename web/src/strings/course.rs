//! The strings for the course.

use super::{node_quiz, plural};
use crate::icon::Icon;

pub(crate) const TITLE: &str = "Learn Raft and etcd on a real cluster.";
pub(crate) const ABOUT: &str =
    "Each step asks a question, and you find the answer on the cluster. No account needed.";
pub(crate) const START: &str = "Start here";
pub(crate) const PLAY: &str = "Play the story";
pub(crate) const CONTINUE: &str = "Continue the story";
pub(crate) const DONE: &str = "Done";
pub const OTHER_LESSONS: &str = "Other lessons";
pub(crate) const FILES: &str = "Your files";
pub(crate) const ABOUT_FILES: &str = "Your progress stays in this browser.";

/// The parts of the course.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Track {
    Raft,
    Use,
    Run,
    GoFurther,
}

impl Track {
    pub(crate) const ALL: [Track; 4] = [Track::Raft, Track::Use, Track::Run, Track::GoFurther];

    /// The track's name, which is also the `part` in the front matter of its lessons.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Track::Raft => "How Raft works",
            Track::Use => "Use etcd",
            Track::Run => "Run it",
            Track::GoFurther => "Go further",
        }
    }

    pub(crate) fn description(self) -> &'static str {
        match self {
            Track::Raft => "Elections, logs and commits, including the paper's hardest cases.",
            Track::Use => "Keys, leases, watches and locks, with the real commands.",
            Track::Run => "Size a cluster, and repair one that has failed.",
            Track::GoFurther => "Test yourself, write code, and compare.",
        }
    }
}

/// A card that links to something other than a lesson.
pub(crate) struct LinkCard {
    pub(crate) icon: Option<Icon>,
    pub(crate) title: &'static str,
    pub(crate) address: &'static str,
    pub(crate) description: &'static str,
    /// A note shown where a lesson's card has its duration. It can be empty.
    pub(crate) note: &'static str,
}

pub(crate) const PRACTICE_CARDS: [LinkCard; 2] = [
    LinkCard {
        icon: None,
        title: node_quiz::TITLE,
        address: "class.html#node=vote",
        description: node_quiz::ABOUT,
        note: "Practice",
    },
    LinkCard {
        icon: None,
        title: "The laboratory",
        address: "#laboratory",
        description: "A cluster of your own, with fault injection, a terminal and a \
                      space-time diagram.",
        note: "Free play",
    },
];

pub fn minutes(minutes: u32) -> String {
    format!("{minutes} min")
}

pub(crate) fn steps(solved: usize, steps: usize) -> String {
    if solved == 0 { plural(steps as u64, "step") } else { format!("{solved} of {steps} steps") }
}

/// The summary below a track's name: its lesson count, duration and completed lessons.
pub(crate) fn track_summary(lessons: usize, minutes: u32, finished: usize) -> String {
    let done = if finished > 0 { format!(" · {finished} done") } else { String::new() };
    format!("{} · {minutes} min{done}", plural(lessons as u64, "lesson"))
}

pub(crate) fn lessons_completed(finished: usize, lessons: usize) -> String {
    format!("{finished} of {lessons} lessons done")
}

pub(crate) fn continue_with(title: &str) -> String {
    format!("Continue “{title}”")
}
