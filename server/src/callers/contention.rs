//! Detects whether a single client generates all of the cluster's traffic.
//!
//! A small write window keeps other clients' latency low, but costs a stream of large writes about
//! a fifth of its throughput. So the small window applies unless the recent calls on all members
//! came from one caller whose connections were about equally busy. Other members' calls are known
//! from the activity history; with `--activity-history=false`, only this member's calls count.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use coracle_api::console::CallerId;
use serde::{Deserialize, Serialize};

use super::account::CallerIdentity;
use super::{CallerSession, Callers};

/// If one connection's traffic exceeds another's by more than this factor, they are assumed to
/// belong to different clients.
const MAX_TRAFFIC_RATIO: u64 = 16;

/// Summarises which clients called a member during one tick. Members exchange it every second.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ClientTraffic {
    #[default]
    Idle,
    /// A single client, with the total request cost of its least busy and its busiest connection.
    OneClient {
        who: CallerId,
        least: u64,
        most: u64,
    },
    SeveralClients,
}

impl ClientTraffic {
    fn merge(self, other: ClientTraffic) -> ClientTraffic {
        match (self, other) {
            (ClientTraffic::Idle, only) | (only, ClientTraffic::Idle) => only,
            (
                ClientTraffic::OneClient { who, least, most },
                ClientTraffic::OneClient { who: other, least: other_least, most: other_most },
            ) if who == other
                && least.min(other_least) >= most.max(other_most) / MAX_TRAFFIC_RATIO =>
            {
                ClientTraffic::OneClient {
                    who,
                    least: least.min(other_least),
                    most: most.max(other_most),
                }
            }
            _ => ClientTraffic::SeveralClients,
        }
    }
}

#[derive(Default)]
pub(super) struct Contention {
    /// The sessions with calls in this tick.
    active: Vec<Arc<SessionUsage>>,
    ticks: u64,
    last_traffic: ClientTraffic,
}

/// The cost of a session's calls in this tick. Outlives a short connection until the tick ends.
pub(super) struct SessionUsage {
    identity: Arc<CallerIdentity>,
    costs: AtomicU64,
    /// The number of the tick after the last one in which the session made a call.
    next_tick: AtomicU64,
}

impl SessionUsage {
    pub(super) fn new(identity: Arc<CallerIdentity>) -> SessionUsage {
        SessionUsage { identity, costs: AtomicU64::new(0), next_tick: AtomicU64::new(0) }
    }
}

impl CallerSession {
    /// Adds a call's cost to the session's usage. If the session was idle in the previous tick,
    /// shrinks the write window immediately.
    pub(super) fn count_call(&self, cost: u64) {
        if self.usage.costs.fetch_add(cost, Relaxed) > 0 {
            return;
        }
        let mut contention = self.callers.contention.lock();
        contention.active.push(self.usage.clone());
        if self.usage.next_tick.swap(contention.ticks + 1, Relaxed) != contention.ticks {
            self.callers.writes.update_window(|window| window.has_one_client = false);
        }
    }
}

impl Callers {
    pub(crate) fn traffic(&self) -> ClientTraffic {
        self.contention.lock().last_traffic.clone()
    }

    /// Finishes a tick and updates the write window. `peers` is the traffic that the other members
    /// last reported.
    pub(super) fn update_contention(&self, peers: Vec<ClientTraffic>) {
        let mut contention = self.contention.lock();
        contention.ticks += 1;
        let active = std::mem::take(&mut contention.active);
        drop(contention);
        let each = active.into_iter().map(|usage| {
            let costs = usage.costs.swap(0, Relaxed);
            ClientTraffic::OneClient { who: usage.identity.to_console(), least: costs, most: costs }
        });
        let own = each.fold(ClientTraffic::Idle, ClientTraffic::merge);
        let all = peers.into_iter().fold(own.clone(), ClientTraffic::merge);
        self.contention.lock().last_traffic = own;
        let has_one_client = matches!(all, ClientTraffic::OneClient { .. });
        self.writes.update_window(|window| window.has_one_client = has_one_client);
    }
}
