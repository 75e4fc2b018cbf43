//! Plain data that the state holds and the texts describe.

pub(crate) mod logs;
mod plane;
pub(crate) mod stores;
mod tour;

use coracle_lessons::lesson::Picture;

pub(crate) use self::plane::{Point, Rect, Room};
pub(crate) use self::tour::Tour;

/// The view beside the ring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tab {
    #[default]
    Logs,
    /// The keys of all nodes, side by side.
    Keys,
    Picture(Picture),
    /// These two are tabs only in a compact window.
    Client,
    Events,
}

impl Tab {
    /// The tab of the first picture besides the ring.
    pub(crate) fn of(pictures: &[Picture]) -> Tab {
        match pictures.iter().find(|it| **it != Picture::Cluster) {
            None | Some(Picture::Logs) => Tab::Logs,
            Some(picture) => Tab::Picture(*picture),
        }
    }
}

/// What makes a node campaign before its timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Visitor,
    /// The leader transfers leadership to it.
    Leader,
}

/// What a visitor can do here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    Learn,
    Experiment,
    Teach,
    Serve,
}
