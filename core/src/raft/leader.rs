//! A leader's heartbeats, and the end of a leadership that no longer works. The rules and their
//! reasons are in [the parent module](super).
//!
//! openraft cannot step down within a term. So a leader that resigns stays openraft's leader, but
//! sends nothing and reports itself as a follower. That needs no disk, and keeps its term as in
//! etcd. It leaves openraft's leadership when it learns of a newer term or reaches a majority.

use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::select;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteRequest;
use openraft::{AsyncRuntime, ServerState};

use super::consensus::Consensus;
use super::followers::Contact;
use super::types::{CommittedLeaderId, LogId, NO_MEMBER, Vote};
use crate::humanize::humanize_duration;

/// For how long each fault has lasted. These count heartbeats instead of reading the clock, so that
/// a pause of this process does not look like a fault.
#[derive(Default)]
struct Faults {
    no_quorum: Duration,
    log_stalled: Duration,
    apply_stalled: Duration,
    not_callable: Duration,
    /// The last applied entry at the previous heartbeat.
    applied: Option<LogId>,
    /// The progress within an entry at that time.
    progress: u64,
}

/// How a leadership ends, and why.
enum Exit {
    HandOver(&'static str),
    Resign(&'static str),
}

/// The voters at one moment, as the leader sees them.
struct Voters {
    majority: usize,
    /// How many others make a majority together with the leader.
    needed: usize,
    /// The other voters, in the order of their silence.
    others: Vec<(u64, Contact)>,
}

impl<R: AsyncRuntime> Consensus<R> {
    /// Does a leader's regular work whenever this member leads, until Raft stops. Calls
    /// `on_resigned` when it resigns, which wakes no [`RoleWatch`](super::RoleWatch).
    pub async fn lead(&self, on_resigned: &(dyn Fn() + Sync)) {
        let mut metrics = self.raft.server_metrics();
        let followers = &self.network.followers;
        loop {
            while let Some(term) = self.elected_term() {
                followers.contacts().clear();
                if let Some(exit) = self.send_heartbeats(term).await {
                    // The term may end earlier, and this member may soon lead the next one.
                    let ending = pin!(self.end_leadership(term, exit, on_resigned));
                    let ended = pin!(async {
                        while self.elected_term() == Some(term) && metrics.changed().await.is_ok() {
                        }
                    });
                    select(ending, ended).await;
                }
                followers.quorum_silence.store(0, Ordering::Relaxed);
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// The term in which this member is openraft's leader, whether it has resigned or not.
    fn elected_term(&self) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        (metrics.state == ServerState::Leader).then_some(metrics.current_term)
    }

    /// Whether this member leads and has not resigned.
    pub(super) fn leads(&self) -> bool {
        self.elected_term().is_some_and(|term| !self.network.followers.has_resigned(term))
    }

    /// Sends heartbeats until the term ends, or until this member has to end its leadership.
    async fn send_heartbeats(&self, term: u64) -> Option<Exit> {
        let (interval, mut faults) = (self.options.heartbeat_interval, Faults::default());
        loop {
            let former = self.timer.meters.now();
            R::sleep(interval).await;
            if self.elected_term() != Some(term) {
                return None;
            }
            self.judge_heartbeat(interval, self.timer.meters.since(former));
            if let Some(exit) = self.check_leadership(&mut faults) {
                return Some(exit);
            }
            self.raft.trigger().heartbeat().await.ok()?;
        }
    }

    /// Updates `faults` for one heartbeat interval, and decides whether the leadership must end.
    fn check_leadership(&self, faults: &mut Faults) -> Option<Exit> {
        let (now, timeout) = (self.timer.meters.now(), self.options.election_timeout);
        let Voters { majority, needed, others } = self.contact_with_voters();
        let silence = others[..needed].last().map_or(Duration::ZERO, |(_, last)| last.silence(now));
        let contacts = others.iter().map(|(_, contact)| contact);
        let answering = contacts.filter(|contact| contact.silence(now) < timeout);
        // Over a slow link, a follower takes a late answer for a missing one. So its report counts
        // only together with that of a follower with a fast link.
        let reports = answering.clone().filter(|one| one.cannot_call);
        let is_credible = reports.clone().any(|one| one.round_trip < timeout);
        let cut_off = if is_credible { reports.count() } else { 0 };
        let answering = answering.count();
        let (applied, committed) = {
            let metrics = self.metrics.borrow_watched();
            (metrics.last_applied, metrics.local_committed)
        };

        let longer = |lasted: Duration| lasted + self.options.heartbeat_interval;
        let longer_if = |holds: bool, lasted| if holds { longer(lasted) } else { Duration::ZERO };
        let progress = (self.apply_progress)();
        let is_stalled =
            applied < committed && (applied, progress) == (faults.applied, faults.progress);
        *faults = Faults {
            no_quorum: longer(faults.no_quorum).min(silence),
            log_stalled: longer(faults.log_stalled).min(self.log.stalled_for()),
            apply_stalled: longer_if(is_stalled, faults.apply_stalled),
            not_callable: longer_if(answering - cut_off < needed, faults.not_callable),
            applied,
            progress,
        };
        let followers = &self.network.followers;
        followers.quorum_silence.store(silence.as_millis() as u64, Ordering::Relaxed);
        followers.call_back.store(cut_off > 0, Ordering::Relaxed);

        // The voters that do not answer this member may still answer its successor.
        let useless_for = faults.not_callable.max(faults.apply_stalled);
        let may_be_partitioned =
            others.len() >= majority && useless_for >= self.options.stall_limit();
        if faults.no_quorum >= timeout * 2 {
            Some(Exit::Resign("quorum is not active"))
        } else if answering < majority && !may_be_partitioned {
            let hangs = faults.log_stalled >= self.options.stall_limit();
            (hangs && others.len() >= majority).then_some(Exit::Resign("its log's disk hangs"))
        } else if faults.log_stalled >= timeout * 2 {
            Some(Exit::HandOver("its log's disk hangs"))
        } else if faults.apply_stalled >= self.options.stall_limit() {
            Some(Exit::HandOver("it cannot apply entries; its database's disk may hang"))
        } else if faults.not_callable >= timeout {
            Some(Exit::HandOver("the other members cannot connect to its peer URLs"))
        } else {
            None
        }
    }

    fn contact_with_voters(&self) -> Voters {
        let (now, mut voters) = (self.timer.meters.now(), self.voters());
        let majority = voters.len() / 2 + 1;
        let needed = (majority - usize::from(voters.remove(&self.own_id))).min(voters.len());
        let new = Contact::new(now, self.options.election_timeout);
        let mut contacts = self.network.followers.contacts();
        let mut others: Vec<_> =
            voters.into_iter().map(|id| (id, *contacts.entry(id).or_insert(new))).collect();
        others.sort_by_key(|(_, contact)| contact.silence(now));
        Voters { majority, needed, others }
    }

    /// On the leader: the other voter that has most of the log, among those that answer if any do.
    pub fn successor(&self) -> Option<u64> {
        let status = Some(self.status()).filter(|status| status.is_leader)?;
        let rank = |(id, contact): &(u64, Contact)| {
            let answers = contact.silence(self.timer.meters.now()) < self.options.election_timeout;
            (answers, status.matched.get(id).copied(), contact.heard)
        };
        self.contact_with_voters().others.into_iter().max_by_key(rank).map(|(id, _)| id)
    }

    /// Returns when this member is no longer openraft's leader in `term`.
    async fn end_leadership(&self, term: u64, exit: Exit, on_resigned: &(dyn Fn() + Sync)) {
        let (Exit::HandOver(reason) | Exit::Resign(reason)) = exit;
        tracing::warn!("{:x} stepped down to follower since {reason}", self.own_id);
        if let (Exit::HandOver(_), Some(successor)) = (exit, self.successor()) {
            self.transfer_leadership(successor).await;
            // The successor may still need entries from this member.
            R::sleep(self.options.election_timeout).await;
        }
        self.network.followers.resign(term);
        on_resigned();
        while self.elected_term() == Some(term) {
            // This member may have the longest log, so it must be able to stand again.
            if self.log.stalled_for().is_zero() && self.reaches_majority().await {
                self.leave_resigned_term().await;
            }
            R::sleep(self.options.election_timeout / 4).await;
        }
    }

    async fn reaches_majority(&self) -> bool {
        let Voters { needed, others, .. } = self.contact_with_voters();
        let ask = |id: u64| self.network.answers(id);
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
        self.abstain(term + 1).await;
    }

    /// Enters `term`, and gives its vote in it to no member. Raft allows a voter to withhold its
    /// vote.
    pub(super) async fn abstain(&self, term: u64) {
        let request = VoteRequest {
            vote: Vote::new(term, NO_MEMBER),
            last_log_id: Some(LogId { leader_id: CommittedLeaderId::new(term), index: u64::MAX }),
            leadership_transfer: true,
        };
        // Fails only if Raft has stopped, which is reported elsewhere.
        let _ = self.raft.vote(request).await;
    }

    /// Logs a heartbeat that was sent `after` the previous one, if that is more than twice the
    /// `interval`: this process or its thread was blocked. The text is etcd's, which blames the
    /// disk.
    fn judge_heartbeat(&self, interval: Duration, after: Duration) {
        let Some(exceeded) = after.checked_sub(interval * 2).filter(|more| !more.is_zero()) else {
            return;
        };
        let metrics = self.metrics.borrow_watched();
        let members = metrics.membership_config.membership().nodes().map(|(id, _)| *id);
        for to in members.filter(|id| *id != self.own_id) {
            self.timer.meters.heartbeat_send_failures.add(1);
            tracing::warn!(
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
