//! Finds the nodes that an action affects, since the trace attributes all actions to the visitor.

use std::collections::VecDeque;

use coracle_lab::protocol::{Action, NodeNumber, PacketId, Record, TraceEventKind};

/// How many recent messages are remembered. Only a message in flight can be dropped or delayed, so
/// the latest ones suffice.
const ROUTES_MAX: usize = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AffectedNodes {
    None,
    Node(NodeNumber),
    Link { from: NodeNumber, to: NodeNumber },
    All,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct MessageRoute {
    message: PacketId,
    link: AffectedNodes,
}

/// The links over which the latest messages were sent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MessageRoutes(VecDeque<MessageRoute>);

impl MessageRoutes {
    pub(super) fn observe(&mut self, record: &Record) {
        let TraceEventKind::Sent { id, to, .. } = record.what else { return };
        if self.0.len() == ROUTES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(MessageRoute {
            message: id,
            link: AffectedNodes::Link { from: record.node, to },
        });
    }
}

impl AffectedNodes {
    pub(super) fn by_event(kind: &TraceEventKind, routes: &MessageRoutes) -> AffectedNodes {
        let TraceEventKind::Acted(action) = kind else { return AffectedNodes::None };
        if let Some(node) = action.node() {
            return AffectedNodes::Node(node);
        }
        if let Some([from, to]) = action.link() {
            return AffectedNodes::Link { from, to };
        }
        match *action {
            Action::DropMessage(id) | Action::DelayMessage(id, _) => routes
                .0
                .iter()
                .rfind(|it| it.message == id)
                .map_or(AffectedNodes::None, |it| it.link),
            Action::Partition(_)
            | Action::Network(_)
            | Action::Heal(_)
            | Action::HealNetwork(_)
            | Action::RuleOff(_)
            | Action::SelfHealing(_) => AffectedNodes::All,
            _ => AffectedNodes::None,
        }
    }

    pub(super) fn contains(self, node: NodeNumber) -> bool {
        match self {
            AffectedNodes::None => false,
            AffectedNodes::Node(affected) => affected == node,
            AffectedNodes::Link { from, to } => [from, to].contains(&node),
            AffectedNodes::All => true,
        }
    }
}
