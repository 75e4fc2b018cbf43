//! The cluster's state at one point in time, as `window.coracle.state` returns it.

use serde::{Deserialize, Serialize};

use super::json;
use crate::protocol::{Condition, Lab, LinkView, MILLISECOND, NodeNumber, NodeView};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterState {
    pub time_ms: f64,
    pub paused: bool,
    pub nodes: Vec<Node>,
    pub links: Vec<Link>,
    pub violations: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Node {
    pub id: NodeNumber,
    pub up: bool,
    pub condition: String,
    pub role: String,
    #[serde(with = "json::decimal")]
    pub term: u64,
    pub leader: Option<NodeNumber>,
    #[serde(with = "json::decimal")]
    pub last_index: u64,
    #[serde(with = "json::decimal")]
    pub commit: u64,
    #[serde(with = "json::decimal")]
    pub applied: u64,
    #[serde(with = "json::decimal")]
    pub revision: i64,
    pub store_hash: Option<u32>,
    pub disk_full: bool,
    pub disk_latency_ms: f64,
    pub clock_rate: f64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Link {
    pub from: NodeNumber,
    pub to: NodeNumber,
    pub cut: bool,
    /// This link's settings, if they override the network's defaults.
    pub network: Option<Network>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Network {
    pub delay_ms: f64,
    pub jitter_ms: f64,
    pub loss: f64,
    pub duplicate: f64,
}

impl ClusterState {
    pub fn from_lab(lab: &Lab) -> ClusterState {
        ClusterState {
            time_ms: lab.time as f64 / MILLISECOND as f64,
            paused: lab.is_paused(),
            nodes: lab.nodes.iter().map(Node::from_view).collect(),
            links: lab.links.iter().map(Link::from_view).collect(),
            violations: lab.violations.clone(),
        }
    }
}

impl Node {
    fn from_view(node: &NodeView) -> Node {
        Node {
            id: node.id,
            up: node.condition == Condition::Up,
            condition: node.condition.name().to_owned(),
            role: node.role.name().to_owned(),
            term: node.term,
            leader: node.leader,
            last_index: node.last_index,
            commit: node.commit,
            applied: node.applied,
            revision: node.revision,
            store_hash: node.store_hash,
            disk_full: node.disk_full,
            disk_latency_ms: f64::from(node.disk_latency_us) / 1e3,
            clock_rate: f64::from(node.clock_permille) / 1e3,
        }
    }
}

impl Link {
    fn from_view(link: &LinkView) -> Link {
        let network = link.own.map(|own| Network {
            delay_ms: f64::from(own.delay_us) / 1e3,
            jitter_ms: f64::from(own.jitter_us) / 1e3,
            loss: f64::from(own.loss_ppm) / 1e6,
            duplicate: f64::from(own.duplicate_ppm) / 1e6,
        });
        Link { from: link.from, to: link.to, cut: link.cut, network }
    }
}

#[cfg(test)]
mod tests {
    use coracle_core::trace::Role;

    use super::*;

    #[test]
    fn state_json_has_the_documented_names_and_types() {
        let node = NodeView {
            id: 1,
            condition: Condition::Up,
            role: Role::Leader,
            term: u64::MAX,
            leader: Some(1),
            store_hash: Some(7),
            disk_latency_us: 500,
            clock_permille: 1500,
            ..NodeView::default()
        };
        let own = Some(crate::protocol::Network::default());
        let links = vec![LinkView { from: 1, to: 2, cut: true, own }];
        let lab = Lab { time: 1_500_000, nodes: vec![node], links, ..Lab::default() };
        let text = serde_json::to_string(&ClusterState::from_lab(&lab)).unwrap();
        assert_eq!(
            text,
            r#"{"time_ms":1.5,"paused":true,"nodes":[{"id":1,"up":true,"condition":"up","#
                .to_owned()
                + r#""role":"leader","term":"18446744073709551615","leader":1,"last_index":"0","#
                + r#""commit":"0","applied":"0","revision":"0","store_hash":7,"disk_full":false,"#
                + r#""disk_latency_ms":0.5,"clock_rate":1.5}],"links":[{"from":1,"to":2,"#
                + r#""cut":true,"network":{"delay_ms":10.0,"jitter_ms":4.0,"loss":0.0,"#
                + r#""duplicate":0.0}}],"violations":[]}"#
        );
    }
}
