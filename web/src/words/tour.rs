//! The texts of the tour on the front page.

use crate::classroom::tour::Tour;

pub(crate) const TITLE: &str = "Break a real Raft cluster";
pub(crate) const ABOUT: &str = "These etcd nodes run in your browser, and agree by the Raft \
                                algorithm. The tour takes a minute.";
pub(crate) const STEPS: [&str; 4] = [
    "The nodes elect a leader",
    "The cluster takes a write",
    "You crash the leader",
    "The write survives",
];
pub(crate) const WRITE: &str = "Write greeting = hello";
pub(crate) const BROKEN: &str =
    "A node or a link is out of order, and the rest of the tour needs a majority after the crash.";
pub(crate) const AGAIN: &str = "Take the tour again";
/// The links at the end, each with its address and its description.
pub(crate) const WAYS: [(&str, &str, &str); 3] = [
    ("#course", "Take the course", "Short lessons, each done on this cluster"),
    ("#laboratory", "Open the laboratory", "All tools, and no instructions"),
    ("#server", "Run the server", "The same code, in place of etcd"),
];

/// What happens now, or what the visitor should do.
pub(crate) fn now(tour: &Tour) -> String {
    match tour {
        Tour::Electing => {
            "Each node waits a random time, until its ring is full. The first one asks for votes."
                .to_owned()
        }
        Tour::Elected { leader, .. } => {
            format!(
                "Node {leader} has won a majority of the votes, and wears the crown. Its grey \
                 pulse tells the others that it is alive."
            )
        }
        Tour::Writing { .. } => {
            "In slow motion: the leader adds your write to its log, and copies it to the other \
             logs. When a majority has it, it is committed (✓)."
                .to_owned()
        }
        Tour::Written { leader, .. } => {
            format!("etcd has said OK. Now click node {leader}, the leader, and choose “Crash”.")
        }
        Tour::Failover { .. } | Tour::Reading { .. } => {
            "The others hear nothing more. Their timers \
                                                         run out, and one of them asks for votes."
                .to_owned()
        }
        Tour::Done { leader, key } => format!(
            "Node {leader} leads now, and {key} is still there: a majority had it on disk before \
             etcd said OK."
        ),
    }
}

pub(crate) const STORY: &str = "New to Raft? See Raft in ten minutes";
