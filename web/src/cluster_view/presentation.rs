//! The display options of the cluster view. The site derives them from its state after each change;
//! the console uses the defaults.

use coracle_lab::protocol::NodeNumber;
use coracle_lab::protocol::queries::activity::Call;
use coracle_lessons::symbol::{Focus, Symbol};
use coracle_ring::geometry;

use super::ClusterView;
use super::cluster::leader;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Presentation {
    pub(crate) context: ViewContext,
    /// The Raft concepts (terms, indexes, commits and so on) to draw. `None` means all of them.
    pub(crate) symbols: Option<Vec<Symbol>>,
    pub(crate) focus: Focus,
    pub(crate) click_prompt: ClickPrompt,
    /// Whether the nodes are drawn as a compact row below other pictures, instead of as a ring.
    pub(crate) is_row: bool,
    pub(crate) request_space: geometry::RequestSpace,
    /// Whether a story introduces the symbols one by one. If so, details that it has not yet
    /// explained are hidden.
    pub(crate) is_narrated: bool,
    /// Whether the log table has columns for the Raft paper's variables.
    pub(crate) has_variables: bool,
    /// The IDs of the less common actions that a node's menu shows before "More" is expanded.
    pub(crate) featured_actions: Vec<&'static str>,
    pub(crate) terminal: TerminalDisplay,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ViewContext {
    #[default]
    Console,
    Laboratory,
    /// Next to a lesson's text, with only the controls that the text needs.
    Focused,
}

/// The node that the visitor is prompted to click.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClickPrompt {
    /// The leader, until the visitor has selected any node.
    #[default]
    FirstClick,
    Node(NodeNumber),
    None,
}

/// The display state of the terminal, which is drawn as a client in the picture.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TerminalDisplay {
    pub(crate) is_shown: bool,
    /// Whether to show the node that responded, and the latency.
    pub(crate) shows_responder: bool,
    /// The terminal's latest call at the displayed time.
    pub(crate) call: Option<Call>,
    pub(crate) is_running: bool,
}

impl ClusterView {
    pub(crate) fn is_focused(&self) -> bool {
        self.presentation.context == ViewContext::Focused
    }

    pub(crate) fn is_laboratory(&self) -> bool {
        self.presentation.context == ViewContext::Laboratory
    }

    pub(crate) fn symbols(&self) -> &[Symbol] {
        self.presentation.symbols.as_deref().unwrap_or(&Symbol::ALL)
    }

    pub(crate) fn shows(&self, symbol: Symbol) -> bool {
        self.symbols().contains(&symbol)
    }

    pub(crate) fn prompted_node(&self) -> Option<NodeNumber> {
        match self.presentation.click_prompt {
            ClickPrompt::FirstClick if !self.has_selected_node && !self.is_read_only() => {
                leader(&self.lab)
            }
            ClickPrompt::Node(node) => Some(node),
            _ => None,
        }
    }
}
