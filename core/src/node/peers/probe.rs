//! Regular requests between all members, not only between the leader and its followers.
//!
//! They open connections before they are needed, tell a member that was removed while it was down,
//! and measure the round trip to every member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select_ok};

use super::client::PeerClient;
use super::cluster_clock::ClusterClock;
use super::contacts::Contacts;
use crate::api::coraclepb::Members;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::coraclepb::peer_response::Response as PeerAnswer;
use crate::meters::Meters;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::platform::{Clock, Runtime, TransportError};

/// While a member does not answer, all are asked this many times as often.
const SOONER: u32 = 4;

/// Probes the peers, and records their round trips and clocks.
pub(in crate::node) struct Prober {
    peers: Arc<PeerClient>,
    cluster_clock: Arc<ClusterClock>,
    contacts: Arc<Contacts>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    clock: Clock,
    meters: Arc<Meters>,
}

impl Prober {
    pub(in crate::node) fn new(
        handles: &Handles,
        peers: &Arc<PeerClient>,
        cluster_clock: &Arc<ClusterClock>,
        contacts: &Arc<Contacts>,
    ) -> Arc<Self> {
        Arc::new(Prober {
            peers: peers.clone(),
            cluster_clock: cluster_clock.clone(),
            contacts: contacts.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            meters: handles.meters.clone(),
        })
    }

    /// Asks every other member once per `NodeConfig::probe_interval`; zero turns this off.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        let interval = self.config.probe_interval;
        if interval.is_zero() {
            return;
        }
        // By then the host has told its transport this member's identity.
        self.runtime.sleep(self.config.heartbeat_interval).await;
        // For each silent member: since when it is silent, or when that was last logged.
        let mut silent = BTreeMap::new();
        loop {
            let others = self.peers.others();
            silent.retain(|id, _| others.contains(id));
            self.contacts.keep_only(&others);
            let answers = join_all(others.iter().map(|id| self.probe(*id))).await;
            for (id, answer) in others.into_iter().zip(answers) {
                match answer {
                    Ok(()) => _ = silent.remove(&id),
                    Err(error) => {
                        let since = silent.entry(id).or_insert_with(|| self.clock.now());
                        self.tell_silent(id, &error, since);
                    }
                }
            }
            self.runtime.sleep(if silent.is_empty() { interval } else { interval / SOONER }).await;
        }
    }

    pub(in crate::node) async fn probe(&self, id: u64) -> Result<(), TransportError> {
        let (start, peer) = (self.clock.now(), self.meters.peer(id));
        let question = PeerMessage::Members(Members {});
        let answer = self.peers.call_peer(id, question, self.config.election_timeout).await;
        match &answer {
            Ok(_) => {
                peer.round_trip.took(self.clock.since(start));
                self.contacts.answered(id, self.clock.now());
            }
            Err(_) => {
                peer.send_failures.add(1);
                self.contacts.probe_failed(id, start);
            }
        }
        if let Ok(PeerAnswer::Members(answer)) = &answer {
            self.cluster_clock.note_clock(id, answer.unix_millis);
            self.contacts.measure_drift(id, answer.unix_millis, self.clock.since(start));
        }
        answer.map(drop)
    }

    /// Logs, in etcd's words, at most once per interval that the member does not answer.
    fn tell_silent(&self, id: u64, error: &TransportError, since: &mut Duration) {
        if self.clock.since(*since) < self.config.probe_interval {
            return;
        }
        *since = self.clock.now();
        crate::logging::report_silence(id, error);
    }

    /// Asks for a peer's clock if none is known. A new leader does this before it accepts writes.
    pub(in crate::node) async fn compare_clocks(&self) {
        let others = self.peers.others();
        if self.config.revision_times
            && !others.is_empty()
            && self.cluster_clock.peer_times().is_empty()
        {
            // A leader without any answer commits nothing.
            _ = select_ok(others.into_iter().map(|id| Box::pin(self.probe(id)))).await;
        }
    }
}
