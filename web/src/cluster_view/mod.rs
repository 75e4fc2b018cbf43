//! The cluster view: a cluster's state at one point in time, the selection, and the components that
//! draw it. The site and the console share it, so it does not depend on the engine, lessons or
//! playback.
//!
//! | module | holds |
//! |---|---|
//! | [`presentation`], [`live`] | display options; extra data for a real cluster |
//! | [`cluster`], [`log_sheet`] | looks up nodes and links; the log table's content |
//! | [`notices`], [`shortcuts`] | the latest notices; keyboard shortcuts |
//! | [`layout`], [`components`] | positions; the ring, the logs and the popover |
//! | [`control`], [`subscribers`] | how components change and read the view |

pub(crate) mod cluster;
pub mod components;
mod control;
pub(crate) mod layout;
pub mod live;
pub(crate) mod log_sheet;
pub(crate) mod notices;
pub(crate) mod presentation;
pub(crate) mod shortcuts;
pub(crate) mod subscribers;

use std::rc::Rc;

use coracle_lab::protocol::{Flight, Lab, NodeNumber};
use coracle_ring::geometry::{Geometry, LayoutPlan};
use coracle_ring::plane::Viewport;

pub use self::control::{ActionSink, ViewControl, use_actions, use_view, use_view_control};
pub(crate) use self::control::{DETAILS_ID, ViewStore};
use self::live::LiveCluster;
use self::notices::Notice;
use self::presentation::Presentation;
use crate::dom::Theme;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterView {
    /// The cluster state on screen: the current one, or an earlier one while rewound.
    pub(crate) lab: Lab,
    /// Extra data about a real cluster. Set only in the console, where `lab` describes one.
    pub(crate) live: Option<LiveCluster>,
    pub(crate) presentation: Presentation,
    pub(crate) selection: Option<Selection>,
    /// Whether the selection was made with the keyboard.
    pub(crate) is_keyboard_selection: bool,
    /// Whether the visitor has already selected a node, so that the hint is not needed any more.
    pub(crate) has_selected_node: bool,
    pub popover: PopoverMode,
    /// The space available for the ring.
    pub(crate) viewport: Viewport,
    /// The ring's layout. It is derived from the other fields, and cached because it is expensive
    /// to compute.
    pub(crate) geometry: Rc<Geometry>,
    pub(crate) notices: Vec<Notice>,
    pub(crate) last_notice_id: u64,
    pub theme: Theme,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Selection {
    Node(NodeNumber),
    /// A client in the picture, except the terminal.
    Client(NodeNumber),
    /// The link between two nodes, with the smaller node number first.
    Link(NodeNumber, NodeNumber),
    /// A command in the terminal, by its ID.
    Command(u64),
    /// A copy of the message, because it may be delivered while the visitor is inspecting it.
    Message(Flight),
}

/// How much the selected element's popover shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PopoverMode {
    #[default]
    Closed,
    Actions,
    /// The actions, plus a node's state and its less common actions.
    Details,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ViewMsg {
    /// The console has received a new state of its cluster.
    Live(Box<(Lab, LiveCluster)>),
    Select(Option<Selection>),
    /// Selects an element with the keyboard.
    SelectByKey(Selection),
    Popover(PopoverMode),
    Resized(Viewport),
    Theme(Theme),
    Notice(String),
    /// A notice that stays until the visitor closes it.
    Warning(String),
    DismissNotice(u64),
}

impl ClusterView {
    pub(crate) fn apply_msg(&mut self, msg: ViewMsg) {
        match msg {
            ViewMsg::Live(picture) => (self.lab, self.live) = (picture.0, Some(picture.1)),
            ViewMsg::Select(selection) => self.select(selection, false),
            ViewMsg::SelectByKey(selection) => self.select(Some(selection), true),
            ViewMsg::Popover(extent) => self.popover = extent,
            ViewMsg::Resized(room) => self.viewport = room,
            ViewMsg::Theme(theme) => self.theme = theme,
            ViewMsg::Notice(text) => self.push_notice(text, true),
            ViewMsg::Warning(text) => self.push_notice(text, false),
            ViewMsg::DismissNotice(number) => self.notices.retain(|notice| notice.number != number),
        }
    }

    fn select(&mut self, selection: Option<Selection>, is_keyboard_selection: bool) {
        self.has_selected_node |= matches!(selection, Some(Selection::Node(_)));
        self.popover = if selection.is_some() { PopoverMode::Actions } else { PopoverMode::Closed };
        (self.selection, self.is_keyboard_selection) = (selection, is_keyboard_selection);
    }

    /// Sets the presentation, and recomputes the ring's layout if necessary. Called after each
    /// change.
    pub(crate) fn set_presentation(&mut self, presentation: Presentation) {
        let plan = LayoutPlan {
            viewport: self.viewport,
            nodes: self.ring(),
            clients: self.lab.clients.iter().map(|client| client.id).collect(),
            is_row: presentation.is_row,
            request_space: presentation.request_space,
            groups: self.groups(),
            is_live: self.live.is_some(),
        };
        self.presentation = presentation;
        if plan != self.geometry.plan {
            self.geometry = Rc::new(Geometry::new(plan));
        }
    }
}
