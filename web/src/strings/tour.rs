//! The strings for the tour on the front page.

use crate::model::TourStep;

pub(crate) const TITLE: &str = "Break a real Raft cluster.";
pub(crate) const ABOUT: &str =
    "Three etcd nodes run in this tab: crash them, cut their links, and see how they still agree.";
pub(crate) const DURATION: &str = "The tour takes a minute";
pub(crate) const STEPS: [&str; 4] = [
    "The nodes elect a leader",
    "The cluster takes a write",
    "You crash the leader",
    "The write survives",
];
pub(crate) const WRITE: &str = "Write greeting = hello";
pub(crate) const NEEDS_REPAIR: &str =
    "A node or a link is down. The rest of the tour needs a majority to survive the crash.";
pub(crate) const RESTART_TOUR: &str = "Take the tour again";
pub(crate) const LABORATORY: &str = "Open the laboratory";
pub(crate) const SERVER: &str = "Run the server";

/// The tour's text for its current step: what is happening, or what the visitor should do.
pub(crate) fn step_text(tour: &TourStep) -> String {
    match tour {
        TourStep::Electing => {
            "Each node waits for a random timeout, shown by its arc. The first to time out asks \
             for votes."
                .to_owned()
        }
        TourStep::Elected { leader, .. } => {
            format!(
                "Node {leader} has won a majority of the votes. Its heartbeats, the grey dots, \
                 show that it is alive."
            )
        }
        TourStep::Writing { .. } => {
            "In slow motion: the leader appends your write to its log and replicates it. Once a \
             majority has it, the entry is committed and turns solid."
                .to_owned()
        }
        TourStep::Written { leader, .. } => {
            format!("etcd replied OK. Now click node {leader}, the leader, and choose “Crash”.")
        }
        TourStep::Failover { .. } | TourStep::Reading { .. } => {
            "The heartbeats have stopped. After a crash, another node times out and asks for votes."
                .to_owned()
        }
        TourStep::Done { leader, key } => format!(
            "Node {leader} is the new leader, and {key} is still there: a majority had it on disk \
             before etcd replied OK."
        ),
    }
}

pub(crate) const STORY: &str = "Raft in ten minutes";
pub(crate) const STORY_LINK_CAPTION: &str = "New to Raft? Start here";
pub(crate) const COURSE: &str = "The course";

/// The caption above the link to the course. `lessons` is 0 until the lesson list has loaded.
pub(crate) fn course_link_caption(lessons: usize) -> String {
    if lessons == 0 { "All lessons".to_owned() } else { format!("{lessons} lessons") }
}
