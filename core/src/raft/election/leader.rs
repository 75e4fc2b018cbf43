//! The leader's heartbeats, and stepping down when it can no longer serve.
//!
//! openraft cannot step down within a term. So a leader that steps down remains openraft's leader,
//! but sends nothing and reports itself as a follower. That needs no disk write, and keeps its term
//! as in etcd. It leaves openraft's leader state when it learns of a newer term or reaches a
//! majority.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;

use super::compare_links::LinkMonitor;
use super::health::{ApplyStall, LeaderExit, LeaderHealth, QuorumStatus};
use super::quorum::quorum_status;
use super::transfer::LeadershipTransfer;
use super::write_gate::WriteGate;
use crate::humanize::humanize_duration;
use crate::raft::context::Context;
use crate::raft::handles::{Handles, Openraft};
use crate::raft::status::StatusReader;
use crate::raft::storage::catch_up::CatchUpRetention;
use crate::raft::storage::state_machine::ApplyProgress;
use crate::raft::types::{Metrics, Vote};
use crate::raft::workarounds::Workarounds;

/// Sends heartbeats, and checks the leader's health (rules 9 to 11).
pub(in crate::raft) struct Leader<R: AsyncRuntime> {
    local_id: u64,
    raft: Openraft<R>,
    context: Arc<Context<R>>,
    metrics: Metrics<R>,
    status: Arc<StatusReader<R>>,
    workarounds: Arc<Workarounds<R>>,
    write_gate: Arc<WriteGate>,
    transfer: Arc<LeadershipTransfer<R>>,
    link_monitor: Arc<LinkMonitor<R>>,
    retention: Arc<CatchUpRetention<R>>,
    apply_progress: Box<dyn Fn() -> ApplyProgress + Send + Sync>,
}

impl<R: AsyncRuntime> Leader<R> {
    pub(in crate::raft) fn new(
        handles: &Handles<R>,
        transfer: &Arc<LeadershipTransfer<R>>,
        link_monitor: &Arc<LinkMonitor<R>>,
        retention: &Arc<CatchUpRetention<R>>,
        apply_progress: Box<dyn Fn() -> ApplyProgress + Send + Sync>,
    ) -> Self {
        Leader {
            local_id: handles.context.host.identity.member_id,
            raft: handles.raft.clone(),
            context: handles.context.clone(),
            metrics: handles.metrics.clone(),
            status: handles.status.clone(),
            workarounds: handles.workarounds.clone(),
            write_gate: handles.write_gate.clone(),
            transfer: transfer.clone(),
            link_monitor: link_monitor.clone(),
            retention: retention.clone(),
            apply_progress,
        }
    }

    /// Runs the leader's periodic tasks whenever this member leads, until Raft stops. Calls
    /// `on_step_down` when it steps down, which [`StatusReader::follow_role`] does not see.
    pub(in crate::raft) async fn lead(&self, on_step_down: &(dyn Fn() + Sync)) {
        let mut roles = self.status.watch_role();
        loop {
            while let Some(term) = self.status.elected_term() {
                self.reset_contacts(term);
                let leading = async {
                    let (heartbeats, links) = (
                        self.send_heartbeats(term),
                        self.link_monitor.monitor_links(term).map(|()| None),
                    );
                    let exit = select(pin!(heartbeats), pin!(links)).await.factor_first().0;
                    if let Some(exit) = exit {
                        self.end_leadership(term, exit, on_step_down).await;
                    }
                };
                self.status.run_during_term(term, leading).await;
                let mut state = self.context.state();
                state.followers.set_quorum_status(Duration::ZERO, false);
                state.read_confirmations.end_term(term);
            }
            if !roles.changed().await {
                return;
            }
        }
    }

    /// Clears the follower contact records of earlier terms. This term's first entry may already be
    /// in flight.
    fn reset_contacts(&self, term: u64) {
        let context = &self.context;
        context.state().followers.contacts.clear();
        let last = context.log.last_log_id();
        let (Some(last), vote) = (last, Vote::new_committed(term, self.local_id)) else { return };
        for id in self.context.voters().into_iter().filter(|id| *id != self.local_id) {
            if context.state().ack_tracker.last_acked(id, vote) < Some(last) {
                let now = context.now();
                context.peer(id).with_contact(|it| it.store_time.record_sent(last.index, now));
            }
        }
    }

    /// Sends heartbeats until the term ends, or until this member has to give up its leadership.
    async fn send_heartbeats(&self, term: u64) -> Option<LeaderExit> {
        let (context, timeouts) = (&self.context, &self.context.timeouts);
        let (mut health, mut former_progress) = (LeaderHealth::default(), (0, 0));
        loop {
            let former = context.now();
            R::sleep(timeouts.heartbeat).await;
            if self.status.elected_term() != Some(term) {
                return None;
            }
            self.log_late_heartbeat(timeouts.heartbeat, context.since(former));

            let (applied, committed) = {
                let metrics = self.metrics.borrow_watched();
                (metrics.last_applied, metrics.local_committed)
            };
            let apply = (self.apply_progress)();
            let progress = (apply.applied, apply.deleted_keys);
            let is_apply_stalled = applied < committed && progress == former_progress;
            let apply_stall =
                is_apply_stalled.then_some(ApplyStall { grace_period: apply.grace_period });
            former_progress = progress;
            let (quorum, _) = quorum_status(&self.context);
            context
                .state()
                .followers
                .set_quorum_status(quorum.overdue_for, quorum.one_way_peers > 0);
            if context.options.keeps_log_for_lagging {
                let first = self.retention.first_needed_index();
                context.state().keep_from = first;
            }

            health = health.tick(quorum, context.log.stalled_for(), apply_stall, timeouts);
            if let Some(exit) = health.evaluate(timeouts) {
                return Some(exit);
            }
            self.raft.trigger().heartbeat().await.ok()?;
        }
    }

    /// Transfers leadership or steps down, as `exit` says. Returns when this member is no longer
    /// openraft's leader in `term`.
    async fn end_leadership(&self, term: u64, exit: LeaderExit, on_step_down: &(dyn Fn() + Sync)) {
        let (LeaderExit::Transfer(reason) | LeaderExit::StepDown(reason)) = exit;
        crate::log!(warn, "{:x} stepped down to follower since {reason}", self.local_id);
        let _paused = self.write_gate.pause();
        if let (LeaderExit::Transfer(_), Some(successor)) = (exit, self.transfer.successor()) {
            self.transfer
                .send_transfer_request(term, successor, self.context.log.last_log_id())
                .await;
        }
        self.context.state().followers.step_down(term);
        self.context.state().read_confirmations.end_term(term);
        on_step_down();
        while self.status.elected_term() == Some(term) {
            // This member may have the longest log, so it must be able to campaign again.
            if self.context.log.stalled_for().is_zero() && self.reaches_majority().await {
                // Leaving uses up the next term. If any voter can win it, let them try first.
                if self.is_log_on_all_voters() {
                    R::sleep(self.context.timeouts.campaign.end).await;
                }
                self.workarounds.leave_stepped_down_term().await;
            }
            R::sleep(self.context.timeouts.resend).await;
        }
    }

    fn is_log_on_all_voters(&self) -> bool {
        let (status, last) =
            (self.status.status(), self.context.log.last_log_id().map(|it| it.index));
        let mut others = status.voters.iter().filter(|id| **id != self.local_id);
        others.all(|id| status.matched.get(id).copied() == last)
    }

    async fn reaches_majority(&self) -> bool {
        let (QuorumStatus { required_peers, .. }, others) = quorum_status(&self.context);
        let probe = |id: u64| self.context.peer(id).probe();
        let mut responses: FuturesUnordered<_> =
            others.into_iter().map(|(id, _)| id).map(probe).collect();
        let mut missing = required_peers;
        while missing > 0
            && let Some(has_responded) = responses.next().await
        {
            missing -= usize::from(has_responded);
        }
        missing == 0
    }

    /// Logs a warning if the time between two heartbeats, `after`, exceeds twice the `interval`,
    /// which means that this process or its thread was blocked. The message is etcd's, which blames
    /// the disk.
    fn log_late_heartbeat(&self, interval: Duration, after: Duration) {
        let Some(exceeded) = after.checked_sub(interval * 2).filter(|more| !more.is_zero()) else {
            return;
        };
        let metrics = self.metrics.borrow_watched();
        let members = metrics.membership_config.membership().nodes().map(|(id, _)| *id);
        for to in members.filter(|id| *id != self.local_id) {
            self.context.host.node_metrics.heartbeat_send_failures.add(1);
            crate::log!(
                warn,
                to = format!("{to:x}"),
                heartbeat_interval = humanize_duration(interval),
                expected_duration = humanize_duration(interval * 2),
                exceeded_duration = humanize_duration(exceeded),
                "leader failed to send out heartbeat on time; took too long, leader is overloaded \
                 likely from slow disk"
            );
        }
    }

    /// Sets whether this member, as the leader, tells its followers that it cannot commit.
    pub(in crate::raft) fn set_commit_stalled(&self, is_stalled: bool) {
        self.context.state().followers.is_commit_stalled = is_stalled;
    }
}
