//! Plain data types that the state and the UI strings share.

pub(crate) mod logs;
pub(crate) mod stores;
mod tour;

use coracle_lessons::lesson::Picture;

pub(crate) use self::tour::TourStep;

/// Which of a tab's two clusters is meant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClusterRole {
    /// The visitor's own cluster, which the browser saves if it can.
    #[default]
    Own,
    /// The cluster of a lesson, a scenario, a figure or a link, which is in memory.
    Guest,
}

/// The view shown next to the ring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tab {
    #[default]
    Logs,
    /// The keys of all nodes, side by side.
    Keys,
    Picture(Picture),
    /// `Client` and `Events` are tabs only in a compact window.
    Client,
    Events,
}

impl Tab {
    /// The tab that shows the first of `pictures` other than the ring.
    pub(crate) fn for_pictures(pictures: &[Picture]) -> Tab {
        match pictures.iter().find(|it| **it != Picture::Cluster) {
            None | Some(Picture::Logs) => Tab::Logs,
            Some(picture) => Tab::Picture(*picture),
        }
    }
}

/// What triggered a node to campaign before its election timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CampaignTrigger {
    Visitor,
    /// The leader, by transferring leadership to the node.
    Leader,
}

/// A section of the site in the header's navigation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NavItem {
    Learn,
    Experiment,
    Teach,
    Serve,
}
