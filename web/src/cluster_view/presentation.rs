//! What the page around the view decides. The site derives it from its state after each change; the
//! console uses the default.

use coracle_lab::looks::activity::Call;
use coracle_lab::protocol::NodeNumber;
use coracle_lessons::symbol::{Focus, Symbol};

use super::ClusterView;
use super::cluster::leader;
use super::layout::geometry;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Presentation {
    pub(crate) setting: Setting,
    /// `None` stands for all of them.
    pub(crate) symbols: Option<Vec<Symbol>>,
    pub(crate) focus: Focus,
    pub(crate) invitation: Invitation,
    /// Whether the nodes are only a small row below other pictures.
    pub(crate) is_row: bool,
    pub(crate) call_room: geometry::Call,
    /// Whether a text introduces the symbols one by one, so that unexplained details are omitted.
    pub(crate) is_narrated: bool,
    /// Whether the table of logs has columns for the variables of the Raft paper.
    pub(crate) has_variables: bool,
    /// The ids of the rare actions that a node's menu offers at once.
    pub(crate) offered: Vec<&'static str>,
    pub(crate) terminal: Terminal,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Setting {
    #[default]
    Console,
    Laboratory,
    /// Beside a text, with only the controls that it needs.
    Focused,
}

/// The node that the page asks the visitor to click.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Invitation {
    /// The leader, until the visitor has selected any node.
    #[default]
    FirstClick,
    Node(NodeNumber),
    None,
}

/// The terminal as a client in the picture.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Terminal {
    pub(crate) is_shown: bool,
    /// Whether it names the node that has responded, and the latency.
    pub(crate) has_source: bool,
    /// Its latest call at the visible moment.
    pub(crate) call: Option<Call>,
    pub(crate) is_running: bool,
}

impl ClusterView {
    pub(crate) fn is_focused(&self) -> bool {
        self.presentation.setting == Setting::Focused
    }

    pub(crate) fn is_laboratory(&self) -> bool {
        self.presentation.setting == Setting::Laboratory
    }

    pub(crate) fn symbols(&self) -> &[Symbol] {
        self.presentation.symbols.as_deref().unwrap_or(&Symbol::ALL)
    }

    pub(crate) fn shows(&self, symbol: Symbol) -> bool {
        self.symbols().contains(&symbol)
    }

    pub(crate) fn invited(&self) -> Option<NodeNumber> {
        match self.presentation.invitation {
            Invitation::FirstClick if !self.is_greeted && !self.is_read_only() => leader(&self.lab),
            Invitation::Node(node) => Some(node),
            _ => None,
        }
    }
}
