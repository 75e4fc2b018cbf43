//! Transfers leadership when the leader's links are slow; see [`link_speed`](super::link_speed).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::{join_all, ready};
use futures_util::stream::FuturesUnordered;
use openraft::AsyncRuntime;

use super::link_speed::{LinkMeasurement, VoterLinks};
use super::quorum::quorum_status;
use super::transfer::LeadershipTransfer;
use super::write_gate::WriteGate;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::humanize::humanize_duration;
use crate::limits::MAX_PING_BYTES;
use crate::raft::PeerError;
use crate::raft::context::Context;
use crate::raft::handles::Handles;
use crate::raft::replication::followers::LinkLoad;

/// How many consecutive pings must be late. A single ping may be lost, or may have to open a
/// connection.
const SLOW_PINGS_REQUIRED: u32 = 3;

/// Compares the leader's links with those of the other voters (rule 20).
pub(in crate::raft) struct LinkMonitor<R: AsyncRuntime> {
    local_id: u64,
    context: Arc<Context<R>>,
    write_gate: Arc<WriteGate>,
    transfer: Arc<LeadershipTransfer<R>>,
}

impl<R: AsyncRuntime> LinkMonitor<R> {
    pub(in crate::raft) fn new(
        handles: &Handles<R>,
        transfer: &Arc<LeadershipTransfer<R>>,
    ) -> Self {
        LinkMonitor {
            local_id: handles.context.host.identity.member_id,
            context: handles.context.clone(),
            write_gate: handles.write_gate.clone(),
            transfer: transfer.clone(),
        }
    }

    /// Monitors the leader's links for as long as this member leads. Sends nothing while a majority
    /// responds quickly.
    pub(super) async fn monitor_links(&self, term: u64) {
        let (context, timeouts) = (&self.context, &self.context.timeouts);
        let mut measurement = None;
        loop {
            R::sleep(timeouts.link_check).await;
            let Some(load) = self.take_load() else { continue };
            if load.wait < timeouts.link_margin
                || !context.state().transfer_backoff.may_transfer(context.now())
                || self.find_faster_leader(load, &mut measurement).await.is_none()
            {
                continue;
            }
            // Measure again: the fault must persist, and the other voters' links may have degraded
            // too.
            R::sleep(timeouts.link_check).await;
            let Some(LinkLoad { bytes, .. }) = self.take_load() else { continue };
            let load = LinkLoad { bytes: bytes.max(load.bytes), ..load };
            measurement = None;
            if let Some(candidate) = self.find_faster_leader(load, &mut measurement).await {
                self.transfer_to_faster_voter(term, candidate, load).await;
            }
        }
    }

    /// Returns the longest wait for a majority, and the backlog, since the last call. `None` unless
    /// a majority of other voters responds.
    fn take_load(&self) -> Option<LinkLoad> {
        let ((quorum, others), now) = (quorum_status(&self.context), self.context.now());
        let mut loads = Vec::new();
        let mut bytes = 0;
        for (id, contact) in &mut self.context.state().followers.contacts {
            let load = contact.take_load(now);
            if contact.overdue_for(now) < self.context.timeouts.election {
                bytes += load.bytes;
            }
            loads.extend(others.iter().any(|(voter, _)| voter == id).then_some(load.wait));
        }
        loads.sort_unstable();
        let wait = *loads.get(quorum.required_peers.checked_sub(1)?)?;
        // The followers' traffic may share one uplink. Divide it by the number of pings that a
        // candidate sends, which share its uplink too.
        let bytes = bytes.checked_div(quorum.peer_count - 1)?;
        (quorum.responsive_peers >= quorum.majority).then_some(LinkLoad { wait, bytes })
    }

    /// Returns a voter whose links would carry `load` much faster, if there is one.
    async fn find_faster_leader(
        &self,
        load: LinkLoad,
        measurement: &mut Option<LinkMeasurement>,
    ) -> Option<VoterLinks> {
        let (context, timeouts) = (&self.context, &self.context.timeouts);
        let bytes = load.bytes.min(MAX_PING_BYTES);
        if !measurement
            .is_some_and(|measurement| measurement.is_valid(bytes, context.now(), timeouts))
        {
            let mut best = self.fastest_voter(bytes).await;
            if best.is_none() {
                // Retry with smaller pings: the other voters' links may lack the bandwidth for the
                // full size, and still be much faster than the leader's.
                best = self.fastest_voter(bytes / 16).await;
            }
            *measurement = Some(LinkMeasurement { best, measured_at: context.now(), bytes });
        }
        let candidate = measurement.as_ref()?.best?;
        if load.wait <= candidate.slow_threshold(load.bytes, timeouts) {
            return None;
        }
        // Unlike pings, entries also wait for the followers' disks, so confirm with pings.
        let bytes = bytes.min(candidate.bytes);
        let limit = candidate.slow_threshold(load.bytes + bytes, timeouts);
        // A ping that fails at once says nothing about speed. A connection that loses large packets
        // breaks after some time, which may be less than the limit.
        for _ in 0..SLOW_PINGS_REQUIRED {
            let begun = context.now();
            let took = self.ping_majority(self.local_id, bytes, limit).await;
            if took.is_some() || context.since(begun) < timeouts.link_margin {
                return None;
            }
        }
        Some(candidate)
    }

    async fn fastest_voter(&self, bytes: usize) -> Option<VoterLinks> {
        let measure = |id: u64| async move {
            let request = Request::MeasureLinks(pb::MeasureLinks { bytes: bytes as u64 });
            let limit = self.context.timeouts.longest_round_trip;
            let response = self.context.peer(id).call(request, limit).await;
            let Ok(Response::MeasureLinks(times)) = response else { return None };
            let round_trip = Duration::from_micros(times.empty_micros).min(limit);
            let padded = Duration::from_micros(times.padded_micros).min(limit);
            Some(VoterLinks {
                id,
                round_trip,
                transfer_time: padded.saturating_sub(round_trip),
                bytes,
            })
        };
        let others = self.context.voters().into_iter().filter(|id| *id != self.local_id);
        let candidates = join_all(others.map(measure)).await.into_iter().flatten();
        candidates.min_by_key(|candidate| candidate.round_trip + candidate.transfer_time)
    }

    /// Measures, for `leader`, how quickly this member reaches a majority that excludes the leader.
    pub(in crate::raft) async fn measure_links(
        &self,
        leader: u64,
        request: pb::MeasureLinks,
    ) -> Result<pb::LinkTimes, PeerError> {
        let bytes = request.bytes.min(MAX_PING_BYTES as u64) as usize;
        let ping = |bytes| self.ping_majority(leader, bytes, self.context.timeouts.election);
        // The first ping opens the connections.
        ping(bytes).await;
        let padded_micros = ping(bytes).await.ok_or(PeerError::NoMajority)?.as_micros() as u64;
        let empty_micros = ping(0).await.ok_or(PeerError::NoMajority)?.as_micros() as u64;
        Ok(pb::LinkTimes { padded_micros, empty_micros })
    }

    /// Measures the time until enough voters other than `leader` have responded to a ping to form a
    /// majority with this member.
    async fn ping_majority(&self, leader: u64, bytes: usize, limit: Duration) -> Option<Duration> {
        let (voters, begun) = (self.context.voters(), self.context.now());
        let (needed, padding) = (voters.len() / 2, Bytes::from(vec![0; bytes]));
        let ping = |id: u64| {
            let (peer, request) = (self.context.peer(id), Request::Ping(padding.clone()));
            async move { peer.call_raw(request, limit).await.ok() }
        };
        let others = voters.into_iter().filter(|id| ![leader, self.local_id].contains(id));
        let pings: FuturesUnordered<_> = others.map(ping).collect();
        let responses = pings.filter_map(ready).take(needed).count().await;
        (responses == needed).then(|| self.context.since(begun))
    }

    async fn transfer_to_faster_voter(&self, term: u64, candidate: VoterLinks, load: LinkLoad) {
        if self.write_gate.is_paused() {
            return;
        }
        let (context, _paused) = (&self.context, self.write_gate.pause());
        crate::log!(
            warn,
            majority_answered_in = humanize_duration(load.wait),
            between_the_others = humanize_duration(candidate.round_trip + candidate.transfer_time),
            "{:x} hands over its leadership since its links are much slower than the others'",
            self.local_id
        );
        context.state().transfer_backoff.record_transfer(context.now(), &context.timeouts);
        // A low-bandwidth link may need minutes to replicate the backlog. If the candidate does not
        // catch up, choose the voter with the longest log, which can win without the uncommitted
        // entries.
        let last = self.transfer.catch_up_successor(candidate.id).await;
        let Some(successor) = last.map(|_| candidate.id).or_else(|| self.transfer.successor())
        else {
            return;
        };
        context.state().timer.no_campaign_until = context.now() + context.timeouts.campaign_holdoff;
        self.transfer.send_transfer_request(term, successor, last).await;
    }
}
