//! One run in virtual time: connects the cluster, the clients and the network. It knows nothing of
//! real time or of the web UI's requests.
//!
//! A *round* is a period of virtual time that is shorter than the fastest message. Within it, no
//! node can affect another, so all nodes run in parallel (conservative lookahead). Afterwards, the
//! conductor sorts their outputs by time, node, and the order within the node. The trace therefore
//! depends only on the seed and the actions, and not on the length of the rounds or on which node
//! finished first.
//!
//! Actions are executed between rounds, after all events scheduled for the same virtual time.

mod actions;
mod commands;
mod deferred;
mod packets;
mod round;
mod rules;
mod validation;
mod view;

use self::deferred::{DeferredEffect, DeferredEffects};
pub(crate) use self::round::Round;
use self::rules::DisabledRules;
pub(crate) use self::view::Playback;
use crate::clients::Clients;
use crate::cluster::{Cluster, NodeState};
use crate::experiment::{BootConfig, Milestone};
use crate::membership::Membership;
use crate::network::VirtualNetwork;
use crate::observer::Observer;
use crate::protocol::{Body, Input, Nanos, Record, TraceEventKind};
use crate::recording::Recording;

/// A run. Each part keeps its own state; the methods here are what involves several of them.
pub struct Simulation {
    pub cluster: Cluster,
    pub membership: Membership,
    pub network: VirtualNetwork,
    pub recording: Recording,
    pub(crate) clients: Clients,
    pub(crate) observer: Observer,
    /// All events up to this time have been handled.
    now: Nanos,
    rules: DisabledRules,
    deferred: DeferredEffects,
}

impl Simulation {
    pub(crate) fn new(boot: BootConfig) -> Simulation {
        let mut cluster = Cluster::new(boot);
        let (mut clients, mut membership) = (Clients::new(cluster.seed()), Membership::default());
        for node in cluster.nodes.numbers() {
            if cluster.nodes.entry(node).has_lost_disk() {
                membership.replace(node, 0, &mut cluster, &mut clients);
            }
        }
        Simulation {
            network: VirtualNetwork::new(cluster.seed(), cluster.settings().network),
            cluster,
            membership,
            recording: Recording::default(),
            clients,
            observer: Observer::default(),
            now: 0,
            rules: DisabledRules::default(),
            deferred: DeferredEffects::default(),
        }
    }

    /// The virtual time.
    pub(crate) fn now(&self) -> Nanos {
        self.now
    }

    /// Advances virtual time to `time`, before which no event may be scheduled.
    pub(crate) fn advance_to(&mut self, time: Nanos) {
        self.now = self.now.max(time);
    }

    /// The time of the next event.
    fn next_deadline(&self) -> Option<Nanos> {
        let deadlines = [
            self.cluster.nodes.next_deadline(),
            self.network.next_arrival(),
            self.clients.next_deadline(self.now),
            self.deferred.next_time(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Whether all events at the current time have been handled.
    pub(crate) fn is_idle(&self) -> bool {
        self.next_deadline().is_none_or(|due| due > self.now)
    }

    /// Schedules the deferred effect of an event that happened at `at`.
    fn defer(&mut self, at: Nanos, effect: DeferredEffect) {
        self.deferred.push(at + self.network.links.lookahead().max(1), effect);
    }

    /// Applies the next deferred effect, unless `limit` or another event comes first.
    pub(crate) fn apply_next_deferred(&mut self, limit: Nanos) -> bool {
        let Some(at) = self.deferred.next_time().filter(|at| *at <= limit) else { return false };
        if self.next_deadline().is_some_and(|due| due < at) {
            return false;
        }
        let Some(effect) = self.deferred.pop() else { return false };
        self.advance_to(at);
        self.apply(effect);
        true
    }

    fn apply(&mut self, effect: DeferredEffect) {
        let now = self.now;
        match effect {
            DeferredEffect::NodeExited { node, incarnation, reason } => {
                let is_current =
                    |it: &NodeState| it.has_process() && it.incarnation() == incarnation;
                if self.cluster.nodes.get(node).is_some_and(is_current) {
                    self.cluster.on_exit(node, reason, now, &mut self.clients);
                }
            }
            DeferredEffect::MembershipChanged(change, result) => {
                let has_succeeded = result.is_ok();
                if let Err(reason) = result {
                    self.record(Record {
                        at: now,
                        node: change.node(),
                        what: TraceEventKind::Failed(reason),
                    });
                }
                self.membership.finish(
                    change,
                    has_succeeded,
                    now,
                    &mut self.cluster,
                    &mut self.clients,
                );
                if self.membership.is_settled() {
                    self.recording.on_milestone(now, Milestone::MembersSettled);
                }
            }
            DeferredEffect::ClusterForced(node) => {
                self.cluster.on_cluster_forced(node, &self.clients)
            }
            DeferredEffect::PortClosed { node, peer } => {
                let nodes = &mut self.cluster.nodes;
                // The node may have been restarted, or the two disconnected, in the meantime.
                let closed = nodes.get(node).filter(|state| !state.has_process());
                if let Some(member) = closed.map(|state| state.status().member)
                    && self.network.links.can_call(peer, node)
                    && let Some(peer) = nodes.get_mut(peer)
                {
                    peer.queue_input(now, Input::Disconnect { node, member });
                }
            }
            DeferredEffect::CallTimedOut(key) => {
                self.clients.simulated.time_out_call(key);
                if let Some(node) = self.cluster.nodes.get_mut(key.node) {
                    let body = Body::RpcCancel { call: key.call };
                    node.queue_input(now, Input::Packet { from: key.client, body });
                }
            }
        }
    }

    pub(crate) fn record(&mut self, record: Record) {
        self.observer.on_record(&record);
        self.recording.push(record);
    }
}
