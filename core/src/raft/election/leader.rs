//! A leader's heartbeats, and the end of a leadership that no longer works.
//!
//! openraft cannot step down within a term. So a leader that resigns stays openraft's leader, but
//! sends nothing and reports itself as a follower. That needs no disk, and keeps its term as in
//! etcd. It leaves openraft's leadership when it learns of a newer term or reaches a majority.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::select;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{AsyncRuntime, ServerState};

use super::health::{ApplyStall, Exit, LeaderHealth, Quorum};
use crate::humanize::humanize_duration;
use crate::raft::Consensus;
use crate::raft::replication::followers::Contact;
use crate::raft::types::Vote;

impl<R: AsyncRuntime> Consensus<R> {
    /// Does a leader's regular work whenever this member leads, until Raft stops. Calls
    /// `on_resigned` when it resigns, which [`Consensus::follow_role`] does not see.
    pub async fn lead(&self, on_resigned: &(dyn Fn() + Sync)) {
        let mut roles = self.watch_role();
        loop {
            while let Some(term) = self.elected_term() {
                self.reset_contacts(term);
                let leading = async {
                    let (beats, links) =
                        (self.send_heartbeats(term), self.watch_links(term).map(|()| None));
                    let exit = select(pin!(beats), pin!(links)).await.factor_first().0;
                    if let Some(exit) = exit {
                        self.end_leadership(term, exit, on_resigned).await;
                    }
                };
                self.during_term(term, leading).await;
                let mut state = self.context.state();
                state.followers.note_quorum(Duration::ZERO, false);
                state.confirmations.end_term(term);
            }
            if !roles.changed().await {
                return;
            }
        }
    }

    /// Forgets the contacts of earlier terms. This term's first entry may already be under way.
    fn reset_contacts(&self, term: u64) {
        let context = &self.context;
        context.state().followers.contacts.clear();
        let last = context.log.last_log_id().filter(|_| context.options.tolerates_slowness);
        let (Some(last), vote) = (last, Vote::new_committed(term, self.own_id)) else { return };
        for id in self.voters().into_iter().filter(|id| *id != self.own_id) {
            if context.state().acknowledged.last(id, vote) < Some(last) {
                let now = context.now();
                context.peer(id).with_contact(|it| it.store_time.note_sent(last.index, now));
            }
        }
    }

    /// Runs `work` until it ends, or until this member is no longer openraft's leader in `term`.
    pub(super) async fn during_term(&self, term: u64, work: impl Future<Output = ()>) {
        let mut roles = self.watch_role();
        let ended = async {
            while self.elected_term() == Some(term) {
                if !roles.changed().await {
                    // Raft has stopped, and the node ends its tasks.
                    std::future::pending::<()>().await;
                }
            }
        };
        select(pin!(ended), pin!(work)).await;
    }

    /// The term in which this member is openraft's leader, whether it has resigned or not.
    pub(in crate::raft) fn elected_term(&self) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        (metrics.state == ServerState::Leader).then_some(metrics.current_term)
    }

    /// Whether this member leads and has not resigned.
    pub(in crate::raft) fn leads(&self) -> bool {
        self.elected_term().is_some_and(|term| !self.context.state().followers.has_resigned(term))
    }

    /// Sends heartbeats until the term ends, or until this member has to end its leadership.
    async fn send_heartbeats(&self, term: u64) -> Option<Exit> {
        let (context, timeouts) = (&self.context, &self.context.timeouts);
        let (mut health, mut former_progress) = (LeaderHealth::default(), (0, 0));
        loop {
            let former = context.now();
            R::sleep(timeouts.heartbeat).await;
            if self.elected_term() != Some(term) {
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
            let apply_stall = is_apply_stalled.then_some(ApplyStall { allowance: apply.allowance });
            former_progress = progress;
            let (quorum, _) = self.contact_with_voters();
            context.state().followers.note_quorum(quorum.silence, quorum.cut_off > 0);
            if context.options.keeps_log_for_lagging {
                let first = self.first_needed();
                context.state().keep_from = first;
            }

            health = health.tick(quorum, context.log.stalled_for(), apply_stall, timeouts);
            if let Some(exit) = health.judge(timeouts) {
                return Some(exit);
            }
            self.raft.trigger().heartbeat().await.ok()?;
        }
    }

    /// Also returns the other voters, in the order of their silence.
    pub(super) fn contact_with_voters(&self) -> (Quorum, Vec<(u64, Contact)>) {
        let (now, timeouts, voters) = (self.context.now(), &self.context.timeouts, self.voters());
        let followers = &mut self.context.state().followers;
        let others = voters.iter().copied().filter(|id| *id != self.own_id);
        let mut others: Vec<_> =
            others.map(|id| (id, *followers.contact(id, now, timeouts))).collect();
        others.sort_by_key(|(_, contact)| contact.silence(now));
        (Quorum::count(voters.len(), &others, now, timeouts), others)
    }

    /// On the leader: the other voter that has most of the log, among those that answer if any do.
    pub(super) fn successor(&self) -> Option<u64> {
        let status = Some(self.status()).filter(|status| status.is_leader)?;
        let rank = |(id, contact): &(u64, Contact)| {
            let answers = contact.silence(self.context.now()) < self.context.timeouts.election;
            (answers, status.matched.get(id).copied(), contact.heard)
        };
        self.contact_with_voters().1.into_iter().max_by_key(rank).map(|(id, _)| id)
    }

    /// Returns when this member is no longer openraft's leader in `term`.
    async fn end_leadership(&self, term: u64, exit: Exit, on_resigned: &(dyn Fn() + Sync)) {
        let (Exit::HandOver(reason) | Exit::Resign(reason)) = exit;
        crate::log!(warn, "{:x} stepped down to follower since {reason}", self.own_id);
        let _paused = self.writes.pause();
        if let (Exit::HandOver(_), Some(successor)) = (exit, self.successor()) {
            self.ask_to_take_over(term, successor, self.context.log.last_log_id()).await;
        }
        self.context.state().followers.resign(term);
        self.context.state().confirmations.end_term(term);
        on_resigned();
        while self.elected_term() == Some(term) {
            // This member may have the longest log, so it must be able to stand again.
            if self.context.log.stalled_for().is_zero() && self.reaches_majority().await {
                self.leave_resigned_term().await;
            }
            R::sleep(self.context.timeouts.repeat).await;
        }
    }

    async fn reaches_majority(&self) -> bool {
        let (Quorum { needed, .. }, others) = self.contact_with_voters();
        let ask = |id: u64| self.context.peer(id).answers();
        let mut answers: FuturesUnordered<_> =
            others.into_iter().map(|(id, _)| id).map(ask).collect();
        let mut missing = needed;
        while missing > 0
            && let Some(has_answered) = answers.next().await
        {
            missing -= usize::from(has_answered);
        }
        missing == 0
    }

    /// Makes a leader that has resigned a follower in openraft too.
    pub(super) async fn leave_resigned_term(&self) {
        let Some(term) = self.elected_term().filter(|_| !self.leads()) else { return };
        self.enter_term_without_voting(term + 1).await;
    }

    /// Logs a heartbeat that was sent `after` the previous one, if that is more than twice the
    /// `interval`: this process or its thread was blocked. The text is etcd's, which blames the
    /// disk.
    fn log_late_heartbeat(&self, interval: Duration, after: Duration) {
        let Some(exceeded) = after.checked_sub(interval * 2).filter(|more| !more.is_zero()) else {
            return;
        };
        let metrics = self.metrics.borrow_watched();
        let members = metrics.membership_config.membership().nodes().map(|(id, _)| *id);
        for to in members.filter(|id| *id != self.own_id) {
            self.context.host.meters.heartbeat_send_failures.add(1);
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
}
