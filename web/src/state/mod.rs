//! The page's [`State`]. Only a [`Msg`] changes it.
//!
//! | module | holds |
//! |---|---|
//! | [`reduce`] | the messages, and their effects |
//! | [`reports`] | the effects of the engine's reports |
//! | [`experiment`] | the beginning of another experiment |
//! | [`time`] | the moment that is shown |
//! | [`cluster`] | looks up nodes and links |
//! | [`selection`], [`notices`] | what is selected, and announced |
//! | [`workspace`] | the open parts of the laboratory |
//! | [`display`] | which pictures and controls are shown |
//! | [`symbols`] | which parts of the cluster are drawn |
//! | [`held`], [`playback`] | a recorded state in place of the engine's; its movement |
//! | [`placement`] | the place of the popover |
//! | [`flights`] | the messages on the canvas |
//! | [`geometry`], [`arrangement`] | the positions of nodes and clients; their choice |
//! | [`groups`], [`cut`] | whether the network is divided; the line between two groups |
//! | [`stroke`] | the groups that a drawn line separates |
//! | [`feed`], [`marks`] | the lines of the event feed; the marks on the timeline |
//! | [`causes`] | the reasons why a node's role changes |
//! | [`live`] | what the picture shows of a real cluster |
//! | [`logs`], [`log_sheet`] | compares the logs; what their table shows |
//! | [`runs`] | commands and their output |
//! | [`moment`] | a moment of a run as a part of an address |
//! | [`stores`] | compares the keys |
//! | [`command`] | builds and completes command lines |
//! | [`past`] | the record of earlier moments |
//! | [`presets`] | sequences of actions for the visitor's own cluster |
//! | [`scenarios`] | scenarios with explanations, on clusters of their own |
//! | [`keys`] | the functions of keys |
//! | [`speed`] | the possible speeds |

pub(crate) mod causes;
pub(crate) mod classroom;
pub(crate) mod command;
pub(crate) mod display;
mod experiment;
pub(crate) mod feed;
pub(crate) mod playback;
pub(crate) mod presets;
mod reduce;
mod reports;
pub(crate) mod runs;
pub(crate) mod scenarios;
mod symbols;
#[cfg(test)]
mod tests;
pub(crate) mod typed;
pub(crate) mod workspace;

use std::collections::BTreeMap;
use std::rc::Rc;

use coracle_lab::protocol::{Lab, Nanos, NodeView, Settings, Speed, StorageReason};
use coracle_lessons::play::recording::Recording;

use self::classroom::Classroom;
use self::display::Display;
use self::feed::Feed;
use self::playback::flights::Flights;
use self::playback::held::{Held, Turn};
use self::playback::marks::Marks;
use self::playback::past::Past;
use self::presets::Playing;
use self::runs::Runs;
use self::scenarios::Guide;
use self::workspace::Workspace;
use crate::cluster_view::layout::geometry::{Geometry, Room};
use crate::cluster_view::live::Live;
use crate::pictures::contents::Contents;
pub(crate) use coracle_lessons::play::moment;

pub(crate) use self::experiment::Beginning;
pub(crate) use self::reduce::Msg;
pub(crate) use self::workspace::Tab;
pub(crate) use crate::cluster_view::notices::Notice;
pub use crate::cluster_view::selection::{Popover, Selection};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Theme {
    /// The theme of the operating system.
    #[default]
    Auto,
    Light,
    Dark,
}

#[derive(Clone, Debug, PartialEq)]
pub struct State {
    /// The visible moment: the present, or an earlier one.
    pub(crate) lab: Lab,
    /// Set in the console, where `lab` describes a real cluster.
    pub(crate) live: Option<Live>,
    /// The present and its messages, while an earlier or a held moment is visible.
    pub(crate) present: Option<(Lab, Flights)>,
    pub(crate) past: Past,
    pub(crate) marks: Marks,
    /// The time that the visitor has chosen on the timeline. The visible moment can be earlier.
    pub(crate) sought: Option<Nanos>,
    pub(crate) held: Option<Held>,
    /// How much of a recorded stop was shown last, also after the nodes have taken over.
    pub(crate) stop_part: f64,
    /// Of the lesson that was loaded last.
    pub(crate) recording: Option<Rc<Recording>>,
    /// The open challenge after each number of moves.
    pub(crate) turns: BTreeMap<usize, Turn>,
    /// Whether a frame has arrived.
    pub(crate) is_alive: bool,
    /// The arrival of the last frame, in real milliseconds.
    frame_at: f64,
    pub(crate) speed: Speed,
    /// The speed before the pause.
    pub(crate) resume: Speed,
    /// Whether time ran until the visitor selected a message, in a lesson or the tour.
    is_paused_for_message: bool,
    /// The rate of time while slow motion replaces `speed`.
    pub(crate) slow_rate: Option<f64>,
    /// Whether time stands still, because a lesson waits for the learner.
    is_waiting: bool,
    /// Whether time runs too fast to follow, and the cluster needs the processor.
    pub(crate) is_racing: bool,
    pub(crate) wants_slow_motion: bool,
    pub(crate) prefers_reduced_motion: bool,
    pub(crate) flights: Flights,
    pub(crate) feed: Feed,
    pub(crate) runs: Runs,
    pub(crate) selection: Option<Selection>,
    /// Whether it was selected with the keyboard.
    pub(crate) is_keyed: bool,
    pub popover: Popover,
    pub(crate) display: Display,
    /// The cluster as the learner found it, in an incident.
    pub(crate) found: Option<Rc<Lab>>,
    pub(crate) contents: Rc<Contents>,
    /// It follows from the other fields, and is stored because the layout is costly to compute.
    pub(crate) geometry: Rc<Geometry>,
    pub(crate) workspace: Workspace,
    pub(crate) storage: Option<StorageReason>,
    pub(crate) fatal: Option<String>,
    pub(crate) notices: Vec<Notice>,
    pub(crate) notice_number: u64,
    /// The room for the ring, and for the whole site.
    room: Room,
    pub(crate) window: Room,
    /// For the name of each lesson, the step in which the table has explained an empty entry.
    empty_entry_steps: BTreeMap<String, usize>,
    /// Whether everything is large enough for a lecture hall.
    pub(crate) is_projected: bool,
    pub(crate) heartbeats: bool,
    pub(crate) is_help_open: bool,
    /// The experiment that begins if the visitor agrees to delete the data.
    pub(crate) asked: Option<Beginning>,
    pub theme: Theme,
    pub(crate) playing: Option<Playing>,
    pub(crate) guide: Option<Guide>,
    /// How many experiments have begun: a late answer belongs to an earlier one.
    pub(crate) attempt: u32,
    pub(crate) classroom: Classroom,
    /// Whether the visitor has already selected a node, so that the hint is not needed any more.
    pub(crate) is_greeted: bool,
    /// The number of commands and faults of the visitor or a script in this experiment.
    pub(crate) actions: usize,
    /// Whether the run is from a link, and not from the visitor's own disks.
    pub(crate) is_linked: bool,
}

impl Default for State {
    fn default() -> State {
        State {
            lab: expected(),
            live: None,
            present: None,
            past: Past::default(),
            marks: Marks::default(),
            sought: None,
            held: None,
            stop_part: 1.0,
            recording: None,
            turns: BTreeMap::new(),
            is_alive: false,
            frame_at: 0.0,
            speed: Speed::Rate(1.0),
            resume: Speed::Rate(1.0),
            is_paused_for_message: false,
            slow_rate: None,
            is_waiting: false,
            is_racing: false,
            wants_slow_motion: true,
            prefers_reduced_motion: false,
            flights: Flights::default(),
            feed: Feed::default(),
            runs: Runs::default(),
            selection: None,
            is_keyed: false,
            popover: Popover::Closed,
            display: Display::default(),
            found: None,
            contents: Rc::default(),
            geometry: Rc::default(),
            workspace: Workspace::default(),
            storage: None,
            fatal: None,
            notices: Vec::new(),
            notice_number: 0,
            room: Room::default(),
            window: Room::default(),
            empty_entry_steps: BTreeMap::new(),
            is_projected: false,
            heartbeats: true,
            is_help_open: false,
            asked: None,
            theme: Theme::default(),
            playing: None,
            guide: None,
            attempt: 0,
            classroom: Classroom::default(),
            is_greeted: false,
            actions: 0,
            is_linked: false,
        }
    }
}

/// The cluster that the page shows until the first frame arrives.
fn expected() -> Lab {
    let nodes = 1..=Settings::default().nodes;
    let nodes = nodes.map(|id| NodeView { id, ..NodeView::default() }).collect();
    Lab { nodes, ..Lab::default() }
}
