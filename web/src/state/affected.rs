//! The nodes that an action affects. The trace records every action under the visitor.

use std::collections::VecDeque;

use coracle_lab::protocol::{Action, NodeNumber, PacketId, Record, What};

/// Only a message in flight can be dropped or delayed, so the latest ones suffice.
const ROUTES_MAX: usize = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Affected {
    None,
    Node(NodeNumber),
    Link { from: NodeNumber, to: NodeNumber },
    All,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Route {
    message: PacketId,
    link: Affected,
}

/// The links of the latest messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Routes(VecDeque<Route>);

impl Routes {
    pub(super) fn note(&mut self, record: &Record) {
        let What::Sent { id, to, .. } = record.what else { return };
        if self.0.len() == ROUTES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Route { message: id, link: Affected::Link { from: record.node, to } });
    }
}

impl Affected {
    pub(super) fn by(what: &What, routes: &Routes) -> Affected {
        let What::Acted(action) = what else { return Affected::None };
        match *action {
            Action::Crash(node)
            | Action::Restart(node)
            | Action::Pause(node)
            | Action::Resume(node)
            | Action::Isolate(node)
            | Action::LoseDisk(node)
            | Action::TearLog(node)
            | Action::CorruptLog(node)
            | Action::DamageDisk(node)
            | Action::FillDisk(node, _)
            | Action::SlowDisk(node, _)
            | Action::HangDisk(node, _)
            | Action::Fault(node, _)
            | Action::SkewClock(node, _)
            | Action::SlowBackend(node, _)
            | Action::SlowWatchers(node, _)
            | Action::ElectionTimeout(node, _)
            | Action::Elect(node)
            | Action::Transfer(node)
            | Action::Promote(node)
            | Action::RemoveNode(node)
            | Action::Failed { node, .. }
            | Action::Exec { node: Some(node), .. } => Affected::Node(node),
            Action::Cut(from, to)
            | Action::CutOneWay(from, to)
            | Action::Mend(from, to)
            | Action::Link(from, to, _)
            | Action::BlockCalls(from, to)
            | Action::Bandwidth(from, to, _)
            | Action::Disconnect(from, to)
            | Action::LoseLarge(from, to, _) => Affected::Link { from, to },
            Action::DropMessage(id) | Action::DelayMessage(id, _) => {
                routes.0.iter().rfind(|it| it.message == id).map_or(Affected::None, |it| it.link)
            }
            Action::Partition(_)
            | Action::Network(_)
            | Action::Heal(_)
            | Action::HealNetwork(_)
            | Action::RuleOff(_)
            | Action::SelfHealing(_) => Affected::All,
            _ => Affected::None,
        }
    }

    pub(super) fn contains(self, node: NodeNumber) -> bool {
        match self {
            Affected::None => false,
            Affected::Node(affected) => affected == node,
            Affected::Link { from, to } => [from, to].contains(&node),
            Affected::All => true,
        }
    }
}
