//! Measures the links between the voters for [`link_speed`](super::link_speed), and hands the
//! leadership over if the leader's are bad.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::{join_all, ready};
use futures_util::stream::FuturesUnordered;
use openraft::AsyncRuntime;

use super::link_speed::{Rival, Survey};
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::humanize::humanize_duration;
use crate::limits::MAX_PING_BYTES;
use crate::raft::replication::followers::Load;
use crate::raft::{Consensus, PeerError};

/// How many pings in a row must be late. One may be lost, or may have to open a connection.
const PINGS: u32 = 3;

impl<R: AsyncRuntime> Consensus<R> {
    /// Runs as long as this member leads. It sends nothing while a majority answers quickly.
    pub(super) async fn watch_links(&self, term: u64) {
        let (context, timeouts) = (&self.context, &self.context.timeouts);
        let mut survey = None;
        loop {
            R::sleep(timeouts.link_check).await;
            let Some(load) = self.take_load() else { continue };
            if load.wait < timeouts.link_margin
                || !context.state().links.may_hand_over(context.now())
                || self.better_leader(load, &mut survey).await.is_none()
            {
                continue;
            }
            // The fault must last, and the others' links may have become worse too.
            R::sleep(timeouts.link_check).await;
            let Some(Load { bytes, .. }) = self.take_load() else { continue };
            let load = Load { bytes: bytes.max(load.bytes), ..load };
            survey = None;
            if let Some(rival) = self.better_leader(load, &mut survey).await {
                self.yield_to(term, rival, load).await;
            }
        }
    }

    /// The longest wait for a majority and the backlog since the last call. `None` unless a
    /// majority of others answers.
    fn take_load(&self) -> Option<Load> {
        let ((quorum, others), now) = (self.contact_with_voters(), self.context.now());
        let mut loads = Vec::new();
        let mut bytes = 0;
        for (id, contact) in &mut self.context.state().followers.contacts {
            let load = contact.take_load(now);
            if contact.silence(now) < self.context.timeouts.election {
                bytes += load.bytes;
            }
            loads.extend(others.iter().any(|(voter, _)| voter == id).then_some(load.wait));
        }
        loads.sort_unstable();
        let wait = *loads.get(quorum.needed.checked_sub(1)?)?;
        // All messages may share one uplink, as do a rival's pings to the other followers.
        let bytes = bytes.checked_div(quorum.others - 1)?;
        (quorum.answering >= quorum.majority).then_some(Load { wait, bytes })
    }

    /// A voter whose links would carry `load` much faster.
    async fn better_leader(&self, load: Load, survey: &mut Option<Survey>) -> Option<Rival> {
        let (context, timeouts) = (&self.context, &self.context.timeouts);
        let bytes = load.bytes.min(MAX_PING_BYTES);
        if !survey.is_some_and(|survey| survey.is_valid(bytes, context.now(), timeouts)) {
            let mut best = self.best_rival(bytes).await;
            if best.is_none() {
                // The others' links may be too narrow for that size, and still much better.
                best = self.best_rival(bytes / 16).await;
            }
            *survey = Some(Survey { best, at: context.now(), bytes });
        }
        let rival = survey.as_ref()?.best?;
        if load.wait <= rival.limit(load.bytes, timeouts) {
            return None;
        }
        // The answers to entries also wait for the followers' disks, and those to pings do not.
        let bytes = bytes.min(rival.bytes);
        let limit = rival.limit(load.bytes + bytes, timeouts);
        // A ping that fails at once says nothing about speed. A connection that loses large packets
        // breaks after some time, which may be less than the limit.
        let early = if context.options.tolerates_slowness { timeouts.link_margin } else { limit };
        for _ in 0..PINGS {
            let begun = context.now();
            let took = self.ping_majority(self.own_id, bytes, limit).await;
            if took.is_some() || context.since(begun) < early {
                return None;
            }
        }
        Some(rival)
    }

    async fn best_rival(&self, bytes: usize) -> Option<Rival> {
        let ask = |id: u64| async move {
            let request = Request::MeasureLinks(pb::MeasureLinks { bytes: bytes as u64 });
            let limit = self.context.timeouts.longest_round_trip;
            let answer = self.context.peer(id).call(request, limit).await;
            let Ok(Response::MeasureLinks(times)) = answer else { return None };
            let round_trip = Duration::from_micros(times.empty_micros).min(limit);
            let padded = Duration::from_micros(times.padded_micros).min(limit);
            Some(Rival { id, round_trip, transfer: padded.saturating_sub(round_trip), bytes })
        };
        let others = self.voters().into_iter().filter(|id| *id != self.own_id);
        let rivals = join_all(others.map(ask)).await.into_iter().flatten();
        rivals.min_by_key(|rival| rival.round_trip + rival.transfer)
    }

    /// Tells `leader` how fast this member reaches a majority without it.
    pub async fn measure_links(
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

    /// The time until enough voters other than `leader` have answered to make a majority with this
    /// member.
    async fn ping_majority(&self, leader: u64, bytes: usize, limit: Duration) -> Option<Duration> {
        let (voters, begun) = (self.voters(), self.context.now());
        let (needed, padding) = (voters.len() / 2, Bytes::from(vec![0; bytes]));
        let ping = |id: u64| {
            let (peer, request) = (self.context.peer(id), Request::Ping(padding.clone()));
            async move { peer.exchange(request, limit).await.ok() }
        };
        let others = voters.into_iter().filter(|id| ![leader, self.own_id].contains(id));
        let pings: FuturesUnordered<_> = others.map(ping).collect();
        let answers = pings.filter_map(ready).take(needed).count().await;
        (answers == needed).then(|| self.context.since(begun))
    }

    async fn yield_to(&self, term: u64, rival: Rival, load: Load) {
        if self.writes.is_paused() {
            return;
        }
        let (context, _paused) = (&self.context, self.writes.pause());
        crate::log!(
            warn,
            majority_answered_in = humanize_duration(load.wait),
            between_the_others = humanize_duration(rival.round_trip + rival.transfer),
            "{:x} hands over its leadership since its links are much slower than the others'",
            self.own_id
        );
        context.state().links.note_hand_over(context.now(), &context.timeouts);
        // A narrow link may need minutes for the backlog. The longest of the other logs can win
        // without those entries, which are not committed.
        let last = self.complete_log_of(rival.id).await;
        let Some(successor) = last.map(|_| rival.id).or_else(|| self.successor()) else { return };
        context.state().timer.stands_back_until = context.now() + context.timeouts.stand_back;
        self.ask_to_take_over(term, successor, last).await;
    }
}
