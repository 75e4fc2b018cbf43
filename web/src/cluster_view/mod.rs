//! The cluster view: a cluster at one moment, what is selected in it, and the components that draw
//! it. The site and the console share it, so it knows no engine, lesson or playback.
//!
//! | module | holds |
//! |---|---|
//! | [`presentation`], [`live`] | how the site shows its cluster; what a real one adds |
//! | [`cluster`], [`log_sheet`] | looks up nodes and links; what the table of logs shows |
//! | [`notices`], [`keys`] | the latest notices; the functions of keys |
//! | [`layout`], [`components`] | positions; the ring, the logs and the popover |
//! | [`control`], [`subscribers`] | how components change and read the view |

pub(crate) mod cluster;
pub mod components;
mod control;
pub(crate) mod keys;
pub(crate) mod layout;
pub mod live;
pub(crate) mod log_sheet;
pub(crate) mod notices;
pub(crate) mod presentation;
pub(crate) mod subscribers;

use std::rc::Rc;

use coracle_lab::protocol::{Flight, Lab, NodeNumber};

pub use self::control::{Actions, ViewControl, use_actions, use_view, use_view_control};
pub(crate) use self::control::{DETAILS, ViewStore};
use self::layout::geometry::{Geometry, Plan};
use self::live::Live;
use self::notices::Notice;
use self::presentation::Presentation;
use crate::dom::Theme;
use crate::model::Room;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterView {
    /// The visible moment: the present, or an earlier one.
    pub(crate) lab: Lab,
    /// Set in the console, where `lab` describes a real cluster.
    pub(crate) live: Option<Live>,
    pub(crate) presentation: Presentation,
    pub(crate) selection: Option<Selection>,
    /// Whether it was selected with the keyboard.
    pub(crate) is_keyed: bool,
    /// Whether the visitor has already selected a node, so that the hint is not needed any more.
    pub(crate) is_greeted: bool,
    pub popover: Popover,
    /// The room for the ring.
    pub(crate) room: Room,
    /// It follows from the other fields, and is stored because the layout is costly to compute.
    pub(crate) geometry: Rc<Geometry>,
    pub(crate) notices: Vec<Notice>,
    pub(crate) notice_number: u64,
    pub theme: Theme,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Selection {
    Node(NodeNumber),
    /// A client in the picture, except the terminal.
    Client(NodeNumber),
    /// The smaller number is first.
    Link(NodeNumber, NodeNumber),
    /// A command in the terminal, by its number.
    Command(u64),
    /// The whole message, because it may arrive while the visitor reads it.
    Message(Flight),
}

/// How much the popover beside the selected element shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Popover {
    #[default]
    Closed,
    Actions,
    /// Also the state and the rare actions of a node.
    Details,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ViewMsg {
    /// The console has a new state of its cluster.
    Live(Box<(Lab, Live)>),
    Select(Option<Selection>),
    /// The same with the keyboard.
    SelectByKey(Selection),
    Popover(Popover),
    Resized(Room),
    Theme(Theme),
    Notice(String),
    /// A notice that stays until the visitor closes it.
    Warning(String),
    Unnotice(u64),
}

impl ClusterView {
    pub(crate) fn change(&mut self, msg: ViewMsg) {
        match msg {
            ViewMsg::Live(picture) => (self.lab, self.live) = (picture.0, Some(picture.1)),
            ViewMsg::Select(selection) => self.select(selection, false),
            ViewMsg::SelectByKey(selection) => self.select(Some(selection), true),
            ViewMsg::Popover(extent) => self.popover = extent,
            ViewMsg::Resized(room) => self.room = room,
            ViewMsg::Theme(theme) => self.theme = theme,
            ViewMsg::Notice(text) => self.notice(text, true),
            ViewMsg::Warning(text) => self.notice(text, false),
            ViewMsg::Unnotice(number) => self.notices.retain(|notice| notice.number != number),
        }
    }

    fn select(&mut self, selection: Option<Selection>, is_keyed: bool) {
        self.is_greeted |= matches!(selection, Some(Selection::Node(_)));
        self.popover = if selection.is_some() { Popover::Actions } else { Popover::Closed };
        (self.selection, self.is_keyed) = (selection, is_keyed);
    }

    /// Is called after each change, and lays the ring out again if necessary.
    pub(crate) fn present(&mut self, presentation: Presentation) {
        let plan = Plan {
            room: self.room,
            nodes: self.ring(),
            clients: self.lab.clients.iter().map(|client| client.id).collect(),
            is_row: presentation.is_row,
            call: presentation.call_room,
            groups: self.groups(),
            is_live: self.live.is_some(),
        };
        self.presentation = presentation;
        if plan != self.geometry.plan {
            self.geometry = Rc::new(Geometry::new(plan));
        }
    }
}
