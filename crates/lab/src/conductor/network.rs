//! The virtual network: decides whether and when a packet arrives.
//!
//! Each one-way link has its own random sequence and draws the same amount of numbers for each
//! packet. A change of one link therefore does not affect the others.

use std::collections::{BTreeMap, BTreeSet};

use coracle_core::platform::SplitMix64;

use super::bandwidth::Bottleneck;
use super::clients::is_client;
use crate::protocol::{Body, LinkView, Nanos, Network, NetworkChange, NodeNumber};

type Way = (NodeNumber, NodeNumber);

const MILLION: u64 = 1_000_000;
const NANOS_PER_MICRO: Nanos = 1_000;

/// All links.
pub(super) struct Links {
    seed: u64,
    pub(super) network: Network,
    cut: BTreeSet<Way>,
    /// The directions that lose requests, but not answers.
    blocked: BTreeSet<Way>,
    narrow: BTreeMap<Way, Bottleneck>,
    /// The directions that lose messages of more bytes than this.
    largest: BTreeMap<Way, u32>,
    own: BTreeMap<Way, Network>,
    random: BTreeMap<Way, SplitMix64>,
}

/// Whether and when a packet arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fate {
    pub(super) delay: Nanos,
    pub(super) lost: bool,
    /// The delay of a second copy, if there is one.
    pub(super) duplicate: Option<Nanos>,
}

impl Links {
    pub(super) fn new(seed: u64, network: Network) -> Links {
        let (cut, blocked, narrow, largest, own, random) = Default::default();
        Links { seed, network, cut, blocked, narrow, largest, own, random }
    }

    fn behaviour(&self, way: Way) -> Network {
        self.own.get(&way).copied().unwrap_or(self.network)
    }

    /// Decides what happens to the next packet. Connections of clients lose no packets by chance.
    pub(super) fn fate(&mut self, from: NodeNumber, to: NodeNumber) -> Fate {
        let network = self.behaviour((from, to));
        if is_client(from) || is_client(to) {
            let delay = Nanos::from(network.delay_us) * NANOS_PER_MICRO;
            return Fate { delay, lost: false, duplicate: None };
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
        Fate {
            delay: delay(draws[0]),
            lost: happens(draws[1], network.loss_ppm),
            duplicate: happens(draws[2], network.duplicate_ppm).then(|| delay(draws[3])),
        }
    }

    /// Like [`Links::fate`], and also applies the link's limits to a packet that is sent `at`.
    pub(super) fn transmit(&mut self, at: Nanos, way: Way, body: &Body) -> Fate {
        let fate = self.fate(way.0, way.1);
        let (Body::PeerRequest { data, .. } | Body::PeerAnswer { data, .. }) = body else {
            return fate;
        };
        if self.largest.get(&way).is_some_and(|bytes| data.len() > *bytes as usize) {
            return Fate { lost: true, duplicate: None, ..fate };
        }
        let Some(link) = self.narrow.get_mut(&way) else { return fate };
        let Some(wait) = link.send(at, data.len()) else { return Fate { lost: true, ..fate } };
        let duplicate = fate.duplicate.map(|delay| delay + wait);
        Fate { delay: fate.delay + wait, duplicate, ..fate }
    }

    /// The shortest possible delay of any packet.
    pub(super) fn lookahead(&self) -> Nanos {
        let own = self.own.values().map(|network| network.delay_us);
        let least = own.chain([self.network.delay_us]).min().unwrap_or(0);
        Nanos::from(least) * NANOS_PER_MICRO
    }

    pub(super) fn is_cut(&self, from: NodeNumber, to: NodeNumber) -> bool {
        self.cut.contains(&(from, to))
    }

    /// Whether the packet is lost because its link is cut or blocks calls.
    pub(super) fn stops(&self, from: NodeNumber, to: NodeNumber, body: &Body) -> bool {
        let is_call = matches!(body, Body::PeerRequest { .. });
        self.is_cut(from, to) || is_call && self.blocked.contains(&(from, to))
    }

    pub(super) fn can_call(&self, from: NodeNumber, to: NodeNumber) -> bool {
        !self.is_cut(from, to) && !self.is_cut(to, from) && !self.blocked.contains(&(from, to))
    }

    /// Whether the link has these settings, and limits neither bandwidth nor sizes.
    pub(super) fn behaves_like(&self, way: Way, network: Network) -> bool {
        self.behaviour(way) == network
            && !self.narrow.contains_key(&way)
            && !self.largest.contains_key(&way)
    }

    pub(super) fn block_calls(&mut self, from: NodeNumber, to: NodeNumber) {
        self.blocked.insert((from, to));
    }

    pub(super) fn limit(&mut self, one: NodeNumber, other: NodeNumber, bytes_per_second: u32) {
        for way in [(one, other), (other, one)] {
            self.narrow.insert(way, Bottleneck::new(bytes_per_second));
        }
    }

    pub(super) fn lose_large(&mut self, from: NodeNumber, to: NodeNumber, bytes: u32) {
        self.largest.insert((from, to), bytes);
    }

    pub(super) fn cut(&mut self, from: NodeNumber, to: NodeNumber) {
        if from != to {
            self.cut.insert((from, to));
        }
    }

    /// Undoes the cut of one direction.
    pub(super) fn uncut(&mut self, from: NodeNumber, to: NodeNumber) {
        self.cut.remove(&(from, to));
    }

    pub(super) fn mend(&mut self, one: NodeNumber, other: NodeNumber) {
        for way in [(one, other), (other, one)] {
            self.cut.remove(&way);
            self.blocked.remove(&way);
            self.narrow.remove(&way);
            self.largest.remove(&way);
            self.own.remove(&way);
        }
    }

    /// Mends all links of `node`.
    pub(super) fn mend_all(&mut self, node: NodeNumber) {
        let is_others = |(from, to): &(NodeNumber, NodeNumber)| *from != node && *to != node;
        self.cut.retain(is_others);
        self.blocked.retain(is_others);
        self.narrow.retain(|way, _| is_others(way));
        self.largest.retain(|way, _| is_others(way));
        self.own.retain(|way, _| is_others(way));
    }

    pub(super) fn heal(&mut self) {
        self.cut.clear();
        self.blocked.clear();
        self.narrow.clear();
        self.largest.clear();
        self.own.clear();
    }

    /// Cuts all links between nodes of different groups, and mends all others.
    pub(super) fn partition(&mut self, groups: &[Vec<NodeNumber>], nodes: &[NodeNumber]) {
        let together =
            |one, other| groups.iter().any(|group| group.contains(&one) && group.contains(&other));
        self.cut.clear();
        for one in nodes {
            for other in nodes {
                if !together(*one, *other) {
                    self.cut(*one, *other);
                }
            }
        }
    }

    /// Gives a link its own settings, in both directions.
    ///
    /// # Errors
    /// Returns a sentence if a number is out of range.
    pub(super) fn change_link(
        &mut self,
        one: NodeNumber,
        other: NodeNumber,
        change: &NetworkChange,
    ) -> Result<(), String> {
        for way in [(one, other), (other, one)] {
            let changed = changed(self.behaviour(way), change)?;
            self.own.insert(way, changed);
        }
        Ok(())
    }

    /// Changes the settings of all links without own settings.
    pub(super) fn change_all(&mut self, change: &NetworkChange) -> Result<(), String> {
        self.network = changed(self.network, change)?;
        Ok(())
    }

    /// The directions that block calls, or limit the bandwidth or the size of messages.
    pub(super) fn hindered(&self) -> Vec<Way> {
        self.blocked.iter().chain(self.narrow.keys()).chain(self.largest.keys()).copied().collect()
    }

    /// The links that are cut or have own settings.
    pub(super) fn views(&self) -> Vec<LinkView> {
        let ways: BTreeSet<Way> = self.cut.iter().chain(self.own.keys()).copied().collect();
        let view = |&(from, to): &Way| LinkView {
            from,
            to,
            cut: self.cut.contains(&(from, to)),
            own: self.own.get(&(from, to)).copied(),
        };
        ways.iter().map(view).collect()
    }
}

fn changed(network: Network, change: &NetworkChange) -> Result<Network, String> {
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
    fn a_links_random_numbers_do_not_depend_on_other_links() {
        let (mut one, mut other) = (links(), links());
        other.fate(1, 3);
        other.change_link(2, 3, &NetworkChange { loss: Some(0.1), ..Default::default() }).unwrap();
        for _ in 0..100 {
            assert_eq!(one.fate(1, 2), other.fate(1, 2));
        }
    }

    #[test]
    fn partitions_cut_between_groups_and_heal() {
        let mut links = links();
        links.partition(&[vec![1, 2], vec![3]], &[1, 2, 3, 4]);
        assert!(!links.is_cut(1, 2) && links.is_cut(1, 3) && links.is_cut(3, 2));
        assert!(links.is_cut(4, 1) && links.is_cut(2, 4), "4 is in no group");
        links.heal();
        assert!(links.views().is_empty());
    }

    #[test]
    fn a_node_that_cannot_call_still_answers() {
        let mut links = links();
        let request = Body::PeerRequest { call: 1, member: 1, to: 2, data: Vec::new() };
        let answer = Body::PeerAnswer { call: 1, data: Vec::new() };
        links.block_calls(1, 2);
        assert!(links.stops(1, 2, &request));
        assert!(!links.stops(2, 1, &request) && !links.stops(1, 2, &answer));
        links.mend(2, 1);
        assert!(!links.stops(1, 2, &request));
    }

    #[test]
    fn numbers_out_of_range_are_rejected() {
        let mut links = links();
        let loss = NetworkChange { loss: Some(1.5), ..Default::default() };
        assert_eq!(
            links.change_all(&loss).unwrap_err(),
            "loss must be a chance from 0 to 1, not 1.5"
        );
        let delay = NetworkChange { delay_ms: Some(-1.0), ..Default::default() };
        assert!(links.change_all(&delay).is_err());
    }
}
