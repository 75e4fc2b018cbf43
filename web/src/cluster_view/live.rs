//! What the picture needs besides a `Lab` to show a real cluster, and its actions there.

use std::cell::{Ref, RefCell};
use std::rc::Rc;

use coracle_api::console::Fault;
use coracle_lab::protocol::{Action, Lab, NodeNumber};

use super::keys::{self, Command};
use super::presentation::Presentation;
use super::subscribers::Subscribers;
use super::{Actions, ClusterView, ViewControl, ViewMsg, ViewStore};
use crate::{dom, words};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Live {
    /// Whether actions cause faults.
    pub is_demo: bool,
    /// In the order of the nodes.
    pub labels: Vec<Label>,
    /// For two nodes, the smaller number first: their round trip, and whether it is slow.
    pub round_trips: Vec<((NodeNumber, NodeNumber), (String, bool))>,
}

/// The texts at the node of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Label {
    pub name: String,
    /// The name as far as it fits beside a node. It differs from those of the other members.
    pub short_name: String,
    /// Its role, or what is wrong with it.
    pub status: String,
    pub is_trouble: bool,
    /// Whether the node gets a sign although it runs.
    pub has_warning: bool,
    /// Whether it has no report, although its process may be running.
    pub is_unknown: bool,
}

/// The demo's fault for an action, if it has one.
pub fn fault(action: &Action) -> Option<Fault> {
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
    /// Whether the picture shows a real cluster that has no actions.
    pub(crate) fn is_read_only(&self) -> bool {
        self.live.as_ref().is_some_and(|live| !live.is_demo)
    }

    pub(crate) fn label(&self, node: NodeNumber) -> Option<&Label> {
        self.live.as_ref()?.labels.get(usize::from(node).checked_sub(1)?)
    }

    /// The two ends of a link, by their names in a real cluster and otherwise by their numbers.
    pub(crate) fn link_ends(&self, a: NodeNumber, b: NodeNumber) -> String {
        match self.label(a).zip(self.label(b)) {
            Some((one, other)) => words::panels::both(&one.name, &other.name),
            None => words::nodes(&[a, b]),
        }
    }

    pub(crate) fn round_trip(&self, link: (NodeNumber, NodeNumber)) -> Option<(String, bool)> {
        self.live.as_ref()?.round_trips.iter().find(|it| it.0 == link).map(|it| it.1.clone())
    }

    /// The nodes between which the state of the links is unknown.
    pub(crate) fn unknown_nodes(&self) -> Vec<NodeNumber> {
        let is_unknown = |node: &NodeNumber| self.label(*node).is_some_and(|it| it.is_unknown);
        if self.is_read_only() {
            self.ring().into_iter().filter(is_unknown).collect()
        } else {
            vec![]
        }
    }
}

/// The console's whole state for the picture.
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
        self.view.borrow_mut().change(msg);
        self.view.borrow_mut().present(Presentation::default());
        self.subscribers.notify();
    }

    fn subscribers(&self) -> Subscribers {
        self.subscribers.clone()
    }
}

impl ViewControl {
    /// The view of a real cluster.
    pub fn live() -> ViewControl {
        let control = ViewControl(Rc::new(LiveStore::default()));
        control.dispatch(ViewMsg::Theme(dom::stored_theme()));
        control
    }

    pub fn show_live(&self, lab: Lab, live: Live) {
        self.dispatch(ViewMsg::Live(Box::new((lab, live))));
    }

    /// Handles a key in the console, where only the demo has actions. Returns whether it is used.
    pub fn live_key(&self, key: &str, actions: &Actions) -> bool {
        let command = keys::command(key, self.read().keyed_node());
        match command {
            Some(Command::Act(action)) if !self.read().is_read_only() => {
                fault(&action).map(|_| actions.act(action)).is_some()
            }
            command => command.is_some_and(|command| self.select_by_key(&command)),
        }
    }
}
