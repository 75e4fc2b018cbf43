//! The links of the virtual network, which decide whether and when a packet arrives.
//!
//! Each one-way link has its own random sequence, and draws the same count of random numbers for
//! each packet. Changing one link therefore does not affect the others.

use std::collections::{BTreeMap, BTreeSet};

use coracle_core::platform::SplitMix64;

use super::bandwidth::Bottleneck;
use crate::protocol::{Body, LinkView, Nanos, Network, NetworkChange, NodeNumber, is_client};

type Direction = (NodeNumber, NodeNumber);

const MILLION: u64 = 1_000_000;
const NANOS_PER_MICRO: Nanos = 1_000;

/// The state of all links in the virtual network.
pub struct Links {
    seed: u64,
    /// The settings with which the run started.
    initial: Network,
    /// The settings of the links without overrides.
    network: Network,
    cut_directions: BTreeSet<Direction>,
    /// The link directions that drop requests, but still deliver responses.
    blocked_calls: BTreeSet<Direction>,
    bottlenecks: BTreeMap<Direction, Bottleneck>,
    /// The directions that drop messages above a size, with that size in bytes.
    size_limits: BTreeMap<Direction, u32>,
    overrides: BTreeMap<Direction, Network>,
    random: BTreeMap<Direction, SplitMix64>,
}

/// Whether and when a packet arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub(crate) delay: Nanos,
    pub(crate) lost: bool,
    /// The delay of a second copy, if there is one.
    pub(crate) duplicate: Option<Nanos>,
}

impl Links {
    pub(crate) fn new(seed: u64, network: Network) -> Links {
        let (cut_directions, blocked_calls, bottlenecks, size_limits, overrides, random) =
            Default::default();
        Links {
            seed,
            initial: network,
            network,
            cut_directions,
            blocked_calls,
            bottlenecks,
            size_limits,
            overrides,
            random,
        }
    }

    pub(crate) fn defaults(&self) -> Network {
        self.network
    }

    fn settings(&self, direction: Direction) -> Network {
        self.overrides.get(&direction).copied().unwrap_or(self.network)
    }

    /// Draws the delay, loss and duplication of the next packet. Client connections have no random
    /// loss.
    pub(crate) fn sample_delivery(&mut self, from: NodeNumber, to: NodeNumber) -> Delivery {
        let network = self.settings((from, to));
        if is_client(from) || is_client(to) {
            let delay = Nanos::from(network.delay_us) * NANOS_PER_MICRO;
            return Delivery { delay, lost: false, duplicate: None };
        }
        let seed = self.seed ^ (u64::from(from) << 48) ^ (u64::from(to) << 56);
        let random = self
            .random
            .entry((from, to))
            .or_insert_with(|| SplitMix64(SplitMix64(seed).next_u64()));
        let draws = [random.next_u64(), random.next_u64(), random.next_u64(), random.next_u64()];
        let delay = |draw: u64| {
            let jitter = draw % (u64::from(network.jitter_us) * NANOS_PER_MICRO + 1);
            Nanos::from(network.delay_us) * NANOS_PER_MICRO + jitter
        };
        let happens = |draw: u64, ppm: u32| draw % MILLION < u64::from(ppm);
        Delivery {
            delay: delay(draws[0]),
            lost: happens(draws[1], network.loss_ppm),
            duplicate: happens(draws[2], network.duplicate_ppm).then(|| delay(draws[3])),
        }
    }

    /// Like [`Links::sample_delivery`], but also applies the link's size and bandwidth limits to a
    /// packet sent at `at`.
    pub(crate) fn transmit(&mut self, at: Nanos, direction: Direction, body: &Body) -> Delivery {
        let delivery = self.sample_delivery(direction.0, direction.1);
        let (Body::PeerRequest { data, .. } | Body::PeerAnswer { data, .. }) = body else {
            return delivery;
        };
        if self.size_limits.get(&direction).is_some_and(|bytes| data.len() > *bytes as usize) {
            return Delivery { lost: true, duplicate: None, ..delivery };
        }
        let Some(link) = self.bottlenecks.get_mut(&direction) else { return delivery };
        let Some(wait) = link.send(at, data.len()) else {
            return Delivery { lost: true, ..delivery };
        };
        let duplicate = delivery.duplicate.map(|delay| delay + wait);
        Delivery { delay: delivery.delay + wait, duplicate, ..delivery }
    }

    /// The delay of a packet from `from` to `to`, without jitter.
    pub(crate) fn delay(&self, from: NodeNumber, to: NodeNumber) -> Nanos {
        Nanos::from(self.settings((from, to)).delay_us) * NANOS_PER_MICRO
    }

    /// The shortest possible delay of any packet.
    pub(crate) fn lookahead(&self) -> Nanos {
        let own = self.overrides.values().map(|network| network.delay_us);
        let least = own.chain([self.network.delay_us]).min().unwrap_or(0);
        Nanos::from(least) * NANOS_PER_MICRO
    }

    pub(crate) fn is_cut(&self, from: NodeNumber, to: NodeNumber) -> bool {
        self.cut_directions.contains(&(from, to))
    }

    /// Whether the packet is lost because its link is cut or blocks calls.
    pub(crate) fn blocks(&self, from: NodeNumber, to: NodeNumber, body: &Body) -> bool {
        let is_call = matches!(body, Body::PeerRequest { .. });
        self.is_cut(from, to) || is_call && self.blocked_calls.contains(&(from, to))
    }

    /// Whether `from` can call `to` and receive its responses.
    pub fn can_call(&self, from: NodeNumber, to: NodeNumber) -> bool {
        !self.is_cut(from, to)
            && !self.is_cut(to, from)
            && !self.blocked_calls.contains(&(from, to))
    }

    /// Whether each of the two nodes can call the other and receive its responses.
    pub fn are_connected(&self, one: NodeNumber, other: NodeNumber) -> bool {
        self.can_call(one, other) && self.can_call(other, one)
    }

    /// Whether the link between two nodes has no faults and still has its initial settings.
    pub fn is_healthy(&self, one: NodeNumber, other: NodeNumber) -> bool {
        let direction = (one, other);
        self.are_connected(one, other)
            && self.settings(direction) == self.initial
            && !self.bottlenecks.contains_key(&direction)
            && !self.size_limits.contains_key(&direction)
    }

    pub(crate) fn block_calls(&mut self, from: NodeNumber, to: NodeNumber) {
        self.blocked_calls.insert((from, to));
    }

    pub(crate) fn limit_bandwidth(
        &mut self,
        one: NodeNumber,
        other: NodeNumber,
        bytes_per_second: u32,
    ) {
        for direction in [(one, other), (other, one)] {
            self.bottlenecks.insert(direction, Bottleneck::new(bytes_per_second));
        }
    }

    pub(crate) fn limit_message_size(&mut self, from: NodeNumber, to: NodeNumber, bytes: u32) {
        self.size_limits.insert((from, to), bytes);
    }

    pub(crate) fn cut(&mut self, from: NodeNumber, to: NodeNumber) {
        if from != to {
            self.cut_directions.insert((from, to));
        }
    }

    /// Cuts both directions of the links between `node` and each of `others`.
    pub(crate) fn isolate(&mut self, node: NodeNumber, others: &[NodeNumber]) {
        for &other in others {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    /// Reconnects the link direction from `from` to `to`.
    pub(crate) fn reconnect(&mut self, from: NodeNumber, to: NodeNumber) {
        self.cut_directions.remove(&(from, to));
    }

    pub(crate) fn restore(&mut self, one: NodeNumber, other: NodeNumber) {
        for direction in [(one, other), (other, one)] {
            self.cut_directions.remove(&direction);
            self.blocked_calls.remove(&direction);
            self.bottlenecks.remove(&direction);
            self.size_limits.remove(&direction);
            self.overrides.remove(&direction);
        }
    }

    /// Restores all links of `node`.
    pub(crate) fn restore_all(&mut self, node: NodeNumber) {
        let is_unrelated = |(from, to): &(NodeNumber, NodeNumber)| *from != node && *to != node;
        self.cut_directions.retain(is_unrelated);
        self.blocked_calls.retain(is_unrelated);
        self.bottlenecks.retain(|direction, _| is_unrelated(direction));
        self.size_limits.retain(|direction, _| is_unrelated(direction));
        self.overrides.retain(|direction, _| is_unrelated(direction));
    }

    pub(crate) fn heal(&mut self) {
        self.cut_directions.clear();
        self.blocked_calls.clear();
        self.bottlenecks.clear();
        self.size_limits.clear();
        self.overrides.clear();
    }

    /// Cuts all links between nodes of different groups, and restores all other links.
    pub(crate) fn partition(&mut self, groups: &[Vec<NodeNumber>], nodes: &[NodeNumber]) {
        let together =
            |one, other| groups.iter().any(|group| group.contains(&one) && group.contains(&other));
        // Clients reach all nodes, unless they are members of a group.
        let clients = groups.iter().flatten().filter(|it| is_client(**it));
        let ends = nodes.iter().chain(clients);
        self.cut_directions.clear();
        for one in ends.clone() {
            for other in ends.clone() {
                if !together(*one, *other) {
                    self.cut(*one, *other);
                }
            }
        }
    }

    /// Overrides the settings of a link, in both directions.
    ///
    /// # Errors
    /// Fails if a value in `change` is out of range.
    pub(crate) fn change_link(
        &mut self,
        one: NodeNumber,
        other: NodeNumber,
        change: &NetworkChange,
    ) -> Result<(), String> {
        for direction in [(one, other), (other, one)] {
            let changed = apply_network_change(self.settings(direction), change)?;
            self.overrides.insert(direction, changed);
        }
        Ok(())
    }

    /// Changes the default settings, which apply to all links without overrides.
    pub(crate) fn change_defaults(&mut self, change: &NetworkChange) -> Result<(), String> {
        self.network = apply_network_change(self.network, change)?;
        Ok(())
    }

    /// The directions that block calls, or limit the bandwidth or the size of messages.
    pub(crate) fn restricted_directions(&self) -> Vec<Direction> {
        self.blocked_calls
            .iter()
            .chain(self.bottlenecks.keys())
            .chain(self.size_limits.keys())
            .copied()
            .collect()
    }

    /// The links that are cut or have overrides.
    pub(crate) fn views(&self) -> Vec<LinkView> {
        let directions: BTreeSet<Direction> =
            self.cut_directions.iter().chain(self.overrides.keys()).copied().collect();
        let view = |&(from, to): &Direction| LinkView {
            from,
            to,
            cut: self.cut_directions.contains(&(from, to)),
            own: self.overrides.get(&(from, to)).copied(),
        };
        directions.iter().map(view).collect()
    }
}

fn apply_network_change(network: Network, change: &NetworkChange) -> Result<Network, String> {
    let micros = |name: &str, millis: Option<f64>, old: u32| match millis {
        None => Ok(old),
        Some(millis) if (0.0..=60_000.0).contains(&millis) => Ok((millis * 1000.0).round() as u32),
        Some(millis) => Err(format!("{name} must be 0 to 60000 milliseconds, not {millis}")),
    };
    let ppm = |name: &str, chance: Option<f64>, old: u32| match chance {
        None => Ok(old),
        Some(chance) if (0.0..=1.0).contains(&chance) => Ok((chance * 1e6).round() as u32),
        Some(chance) => Err(format!("{name} must be a chance from 0 to 1, not {chance}")),
    };
    Ok(Network {
        delay_us: micros("delay_ms", change.delay_ms, network.delay_us)?,
        jitter_us: micros("jitter_ms", change.jitter_ms, network.jitter_us)?,
        loss_ppm: ppm("loss", change.loss, network.loss_ppm)?,
        duplicate_ppm: ppm("duplicate", change.duplicate, network.duplicate_ppm)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn links() -> Links {
        Links::new(7, Network { loss_ppm: 500_000, ..Network::default() })
    }

    #[test]
    fn each_link_has_an_independent_random_sequence() {
        let (mut one, mut other) = (links(), links());
        other.sample_delivery(1, 3);
        other.change_link(2, 3, &NetworkChange { loss: Some(0.1), ..Default::default() }).unwrap();
        for _ in 0..100 {
            assert_eq!(one.sample_delivery(1, 2), other.sample_delivery(1, 2));
        }
    }

    #[test]
    fn a_partition_separates_groups_until_healed() {
        let mut links = links();
        links.partition(&[vec![1, 2], vec![3]], &[1, 2, 3, 4]);
        assert!(!links.is_cut(1, 2) && links.is_cut(1, 3) && links.is_cut(3, 2));
        assert!(links.is_cut(4, 1) && links.is_cut(2, 4), "4 is in no group");
        links.heal();
        assert!(links.views().is_empty());
    }

    #[test]
    fn blocking_calls_drops_requests_but_not_responses() {
        let mut links = links();
        let request = Body::PeerRequest { call: 1, member: 1, to: 2, data: Vec::new() };
        let response = Body::PeerAnswer { call: 1, data: Vec::new() };
        links.block_calls(1, 2);
        assert!(links.blocks(1, 2, &request));
        assert!(!links.blocks(2, 1, &request) && !links.blocks(1, 2, &response));
        links.restore(2, 1);
        assert!(!links.blocks(1, 2, &request));
    }

    #[test]
    fn numbers_out_of_range_are_rejected() {
        let mut links = links();
        let loss = NetworkChange { loss: Some(1.5), ..Default::default() };
        assert_eq!(
            links.change_defaults(&loss).unwrap_err(),
            "loss must be a chance from 0 to 1, not 1.5"
        );
        let delay = NetworkChange { delay_ms: Some(-1.0), ..Default::default() };
        assert!(links.change_defaults(&delay).is_err());
    }
}
