//! The data that the view needs, in addition to a `Lab`, to show a real cluster in the console, and
//! the actions available there.

use std::cell::{Ref, RefCell};
use std::rc::Rc;

use coracle_api::console::Fault;
use coracle_lab::protocol::{Action, Lab, NodeNumber};

use super::presentation::Presentation;
use super::shortcuts::{self, Shortcut};
use super::subscribers::Subscribers;
use super::{ActionSink, ClusterView, ViewControl, ViewMsg, ViewStore};
use crate::{dom, strings};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LiveCluster {
    /// Whether actions inject faults: in the demo's cluster, if the user may.
    pub can_inject_faults: bool,
    /// One label per member, in the order of the nodes.
    pub labels: Vec<MemberLabel>,
    /// For each pair of nodes, smaller number first: the formatted round-trip time, and whether it
    /// is slow.
    pub round_trips: Vec<((NodeNumber, NodeNumber), (String, bool))>,
}

/// The labels drawn at a real member's node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberLabel {
    pub name: String,
    /// The name, shortened to fit next to a node, but still unique among the members.
    pub short_name: String,
    /// The member's role, or what is wrong with it.
    pub status: String,
    pub is_unhealthy: bool,
    /// Whether the node gets a warning badge although it is running.
    pub has_warning: bool,
    /// Whether the member has not reported its status, although its process may be running.
    pub is_unknown: bool,
}

/// The fault that the demo cluster injects for an action, if it supports the action.
pub fn demo_fault(action: &Action) -> Option<Fault> {
    Some(match *action {
        Action::Crash(node) => Fault::Crash(node),
        Action::Restart(node) => Fault::Restart(node),
        Action::Pause(node) => Fault::Pause(node),
        Action::Resume(node) => Fault::Resume(node),
        Action::Isolate(node) => Fault::Isolate(node),
        Action::Cut(a, b) => Fault::Cut(a, b),
        Action::Link(a, b, change) => Fault::Slow(a, b, change.delay_ms? as u32),
        Action::Mend(a, b) => Fault::Mend(a, b),
        Action::Heal(_) => Fault::Heal,
        _ => return None,
    })
}

impl ClusterView {
    /// Whether the view shows a real cluster that offers no actions.
    pub(crate) fn is_read_only(&self) -> bool {
        self.live.as_ref().is_some_and(|live| !live.can_inject_faults)
    }

    pub(crate) fn label(&self, node: NodeNumber) -> Option<&MemberLabel> {
        self.live.as_ref()?.labels.get(usize::from(node).checked_sub(1)?)
    }

    /// Formats a link's two endpoints: by name in a real cluster, and otherwise by node number.
    pub(crate) fn format_link_endpoints(&self, a: NodeNumber, b: NodeNumber) -> String {
        match self.label(a).zip(self.label(b)) {
            Some((one, other)) => strings::panels::join_ends(&one.name, &other.name),
            None => strings::nodes(&[a, b]),
        }
    }

    pub(crate) fn round_trip(&self, link: (NodeNumber, NodeNumber)) -> Option<(String, bool)> {
        self.live.as_ref()?.round_trips.iter().find(|it| it.0 == link).map(|it| it.1.clone())
    }

    /// The members of a real cluster that have not reported their status. The state of the links
    /// between them is unknown.
    pub(crate) fn unknown_nodes(&self) -> Vec<NodeNumber> {
        let is_unknown = |node: &NodeNumber| self.label(*node).is_some_and(|it| it.is_unknown);
        if self.is_read_only() {
            self.ring().into_iter().filter(is_unknown).collect()
        } else {
            vec![]
        }
    }
}

/// The console's store, which holds only the cluster view.
#[derive(Default)]
struct LiveStore {
    view: RefCell<ClusterView>,
    subscribers: Subscribers,
}

impl ViewStore for LiveStore {
    fn view(&self) -> Ref<'_, ClusterView> {
        self.view.borrow()
    }

    fn change_view(&self, msg: ViewMsg) {
        self.view.borrow_mut().apply_msg(msg);
        self.view.borrow_mut().set_presentation(Presentation::default());
        self.subscribers.notify();
    }

    fn subscribers(&self) -> Subscribers {
        self.subscribers.clone()
    }
}

impl ViewControl {
    /// Creates the control for the console's view of a real cluster.
    pub fn live() -> ViewControl {
        let control = ViewControl(Rc::new(LiveStore::default()));
        control.dispatch(ViewMsg::Theme(dom::stored_theme()));
        control
    }

    pub fn show_live(&self, lab: Lab, live: LiveCluster) {
        self.dispatch(ViewMsg::Live(Box::new((lab, live))));
    }

    /// Handles a key press in the console, where only the demo has actions. Returns whether the key
    /// was handled.
    pub fn handle_live_key(&self, key: &str, actions: &ActionSink) -> bool {
        let command = shortcuts::shortcut(key, self.read().keyboard_selected_node());
        match command {
            Some(Shortcut::Act(action)) if !self.read().is_read_only() => {
                demo_fault(&action).map(|_| actions.act(action)).is_some()
            }
            command => command.is_some_and(|command| self.select_by_key(&command)),
        }
    }
}
