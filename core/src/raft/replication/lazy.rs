//! Lazy replication: batches the entries for a follower that nothing waits for (rule 27).
//!
//! A write needs only a majority, yet every follower spends as much on each round. A follower whose
//! acknowledgement came after a majority's is a *spare*, and gets the next entries later and
//! together. That keeps it the spare. If a faster follower stalls, the spare's acknowledgement is
//! the first, so writes wait for one delay at most.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use openraft::AsyncRuntime;

use crate::raft::network::Peer;
use crate::raft::types::{LogId, Vote};

/// How long messages to this member may wait; zero if it has clients that would notice.
pub(super) fn lazy_delay<R: AsyncRuntime>(peer: &Peer<R>) -> Duration {
    let context = &peer.context;
    let recently = context.now().saturating_sub(context.timeouts.election);
    let has_clients = peer.with_contact(|contact| {
        contact.has_watchers || contact.notice_policy.is_expedited_after(recently)
    });
    if has_clients { Duration::ZERO } else { context.options.lazy_delay }
}

/// Whether a majority has `entry` without this member.
pub(super) fn is_spare<R: AsyncRuntime>(peer: &Peer<R>, vote: Vote, entry: Option<LogId>) -> bool {
    let (voters, leader) = (peer.context.voters(), vote.leader_id.voted_for);
    let acks = &peer.context.state().ack_tracker;
    let has_entry = |id: &&u64| **id == leader || acks.last_acked(**id, vote) >= entry;
    voters.iter().filter(|id| **id != peer.id).filter(has_entry).count() > voters.len() / 2
}

/// Completes once a client waits at this member.
pub(super) async fn wait_for_client<R: AsyncRuntime>(peer: &Peer<R>) {
    poll_fn(|cx| {
        // Register first, so that no wake-up is lost.
        peer.context.state().followers.lazy_pipelines.insert(peer.id, cx.waker().clone());
        if lazy_delay(peer).is_zero() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await
}
