//! Decides when this member stands for election. The rules and their reasons are in [the parent
//! module](super).
//!
//! The timer waits as etcd's does, for one to two election timeouts after it last heard the leader,
//! and an answer may take equally long.
//!
//! In some cases it is faster than etcd's. The next attempt follows after a part of an election
//! timeout:
//! - after a start
//! - when all voters have answered, but too few have granted their vote
//! - when a voter was in a later term, which this member has now reached

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::TransferLeaderRequest;
use openraft::{AsyncRuntime, ServerState};

use super::consensus::Consensus;
use super::options::ConsensusOptions;
use super::types::{NO_MEMBER, TypeConfig};
use crate::meters::Meters;
use crate::trace::{Event, Trace};

/// How many times per election timeout the answers to a request for votes are checked.
pub(super) const LOOKS: u32 = 20;
const SHORTEST_SLEEP: Duration = Duration::from_millis(1);

/// When this member last had a reason not to stand for election, by the host's clock.
pub(super) struct ElectionTimer {
    pub(super) meters: Arc<Meters>,
    heard: Mutex<Duration>,
    followed: Mutex<Followed>,
    started: Duration,
    /// The highest term in which a candidate has asked this member for its vote.
    asked_term: AtomicU64,
}

/// The member that this one last supported, and when.
#[derive(Clone, Copy)]
enum Followed {
    None,
    Leader { term: u64, at: Duration },
    Candidate { id: u64, at: Duration },
}

impl ElectionTimer {
    pub(super) fn start(meters: Arc<Meters>) -> ElectionTimer {
        let now = meters.now();
        ElectionTimer {
            meters,
            heard: Mutex::new(now),
            followed: Mutex::new(Followed::None),
            started: now,
            asked_term: AtomicU64::new(0),
        }
    }

    pub(super) fn note_asked(&self, term: u64) {
        self.asked_term.fetch_max(term, Ordering::Relaxed);
    }

    /// Restarts the timer, for example when this member itself asks for votes.
    pub(super) fn reset(&self) {
        *self.heard.lock().unwrap_or_else(PoisonError::into_inner) = self.meters.now();
    }

    /// Restarts the timer because a leader was heard.
    pub(super) fn follow(&self, term: u64) {
        let mut followed = self.followed();
        // A late message of an earlier leader must not end the promise to the current one.
        if !matches!(*followed, Followed::Leader { term: known, .. } if known > term) {
            *followed = Followed::Leader { term, at: self.meters.now() };
            self.reset();
        }
    }

    /// Restarts the timer because a vote was granted, unless `candidate` has failed to win with the
    /// previous one.
    pub(super) fn note_vote(&self, candidate: u64, asked: Duration) {
        let mut followed = self.followed();
        let is_new = match *followed {
            Followed::None => true,
            // A leader that was heard since the request arrived relies on this member.
            Followed::Leader { at, .. } => at < asked,
            Followed::Candidate { id, .. } => id != candidate,
        };
        if is_new {
            *followed = Followed::Candidate { id: candidate, at: self.meters.now() };
            self.reset();
        }
    }

    /// Whether this member heard a leader of `own_term` or a later one within the last `timeout`.
    pub(super) fn follows(&self, own_term: u64, timeout: Duration) -> bool {
        let Followed::Leader { term, at } = *self.followed() else { return false };
        term >= own_term && self.meters.since(at) < timeout
    }

    /// Whether this member voted for another one within the last `timeout`.
    pub(super) fn has_voted(&self, timeout: Duration) -> bool {
        let followed = *self.followed();
        matches!(followed, Followed::Candidate { at, .. } if self.meters.since(at) < timeout)
    }

    fn followed(&self) -> MutexGuard<'_, Followed> {
        self.followed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn heard(&self) -> Duration {
        *self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How long this member has been running.
    pub(super) fn age(&self) -> Duration {
        self.meters.since(self.started)
    }
}

/// How long to wait after hearing a leader. The lower limit is above an election timeout, because
/// the voters' lease for the leader lasts that long and may have begun slightly later.
fn after_silence(election_timeout: Duration) -> Range<Duration> {
    election_timeout + election_timeout / 10..election_timeout * 2
}

/// How long to wait before the first attempt after a start, and after a lost election.
fn soon(election_timeout: Duration) -> Range<Duration> {
    election_timeout / 5..election_timeout
}

/// A duration in `range`, in whole milliseconds, chosen by a random number.
fn draw(range: Range<Duration>, random: u64) -> Duration {
    let width = u64::try_from((range.end - range.start).as_millis()).unwrap_or(u64::MAX);
    range.start + Duration::from_millis(random % width.max(1))
}

/// When the next election may begin.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    /// After a part of an election timeout plus this duration, because another member may have won
    /// meanwhile, whose first message needs some round trips and syncs. Once a leader is heard, the
    /// usual wait applies again.
    Soon(Duration),
    /// After one to two election timeouts without a leader.
    AfterSilence,
    AtOnce,
}

impl<R: AsyncRuntime> Consensus<R> {
    /// Stands for election whenever this voter hears no leader, until Raft stops. `random`
    /// determines the waits.
    pub async fn hold_elections(&self, trace: &Trace, random: &(dyn Fn() -> u64 + Sync)) {
        // After a start, a pre-vote cannot disturb a leader that this member has not heard yet. An
        // existing leader gets some time to connect.
        let mut next = match self.options.pre_vote && !self.options.keeps_leases {
            true => Next::Soon(self.options.election_timeout * 3 / 10),
            false => Next::AfterSilence,
        };
        loop {
            if next != Next::AtOnce {
                let wait = match next {
                    Next::Soon(more) => draw(soon(self.options.election_timeout), random()) + more,
                    _ => draw(after_silence(self.options.election_timeout), random()),
                };
                trace.emit(|| Event::ElectionTimeout { millis: wait.as_millis() as u64 });
                match self.wait_for_silence(wait, next).await {
                    Silence::Long => {}
                    Silence::Broken => {
                        next = Next::AfterSilence;
                        continue;
                    }
                    Silence::RaftStopped => return,
                }
            }
            let outcome = self.campaign(random).await;
            self.ballot.clear();
            next = match outcome {
                Some(next) => next,
                None => return,
            };
        }
    }

    /// Waits until no leader was heard for `wait`.
    async fn wait_for_silence(&self, wait: Duration, next: Next) -> Silence {
        let mut metrics = self.raft.server_metrics();
        let begun = self.timer.heard();
        loop {
            let (stands, leads) = {
                let metrics = metrics.borrow_and_update();
                (self.may_stand(&metrics), metrics.state == ServerState::Leader)
            };
            if !stands {
                if metrics.changed().await.is_err() {
                    return Silence::RaftStopped;
                }
                if leads {
                    // After it steps down, it waits like a member that has just heard a leader.
                    self.timer.reset();
                }
                continue;
            }
            let heard = self.timer.heard();
            if heard != begun && next != Next::AfterSilence {
                return Silence::Broken;
            }
            let rest = wait.saturating_sub(self.timer.meters.since(heard));
            if rest.is_zero() && self.network.may_stand() {
                return Silence::Long;
            }
            R::sleep(rest.max(self.look())).await;
        }
    }

    fn look(&self) -> Duration {
        (self.options.election_timeout / LOOKS).max(SHORTEST_SLEEP)
    }

    /// Whether this member is a voter, by the last or the committed membership, and does not lead.
    fn may_stand(&self, metrics: &RaftServerMetrics<TypeConfig<R>>) -> bool {
        let committed = metrics.committed_membership_config.membership().voter_ids();
        let mut voters = metrics.membership_config.membership().voter_ids().chain(committed);
        metrics.state != ServerState::Leader && voters.any(|voter| voter == self.own_id)
    }

    /// Asks for votes until this member leads, hears a leader or another candidate, or has lost.
    /// Returns `None` if Raft has stopped.
    async fn campaign(&self, random: &(dyn Fn() -> u64 + Sync)) -> Option<Next> {
        let ConsensusOptions { election_timeout, pre_vote, .. } = self.options;
        tracing::info!("{:x} is starting a new election at term {}", self.own_id, self.term());
        self.timer.reset();
        let heard = self.timer.heard();
        let mut begun = heard;
        let mut limit = draw(after_silence(election_timeout), random());
        let mut round = None;
        // openraft asks for no pre-votes during its own lease. A transfer to no member ends that.
        let end_lease = TransferLeaderRequest::new(self.current_vote().into(), NO_MEMBER, None);
        self.raft.handle_transfer_leader(end_lease).await.ok()?.ok()?;
        let asked_term = self.timer.asked_term.load(Ordering::Relaxed);
        if !pre_vote && asked_term > self.term() {
            self.abstain(asked_term).await;
            if self.timer.heard() != heard {
                return Some(Next::AfterSilence);
            }
        }
        self.raft.trigger().elect(pre_vote || !self.network.is_whole()).await.ok()?;
        let look = self.look();
        while self.timer.meters.since(begun) < limit {
            R::sleep(look).await;
            let stands = self.may_stand(&self.raft.server_metrics().borrow_watched());
            if !stands || self.timer.heard() != heard {
                return Some(Next::AfterSilence);
            }
            let is_outdated = round.is_some_and(|(term, _)| self.term() > term);
            if self.ballot.is_lost() || is_outdated {
                tracing::warn!("no leader was elected; {}", self.ballot.describe());
                if self.ballot.lacks_entries() {
                    return Some(Next::AfterSilence);
                }
                let took = self.timer.meters.since(heard).saturating_sub(look);
                return Some(Next::Soon((took * 3).min(election_timeout)));
            }
            // After the pre-vote, the vote has a time limit of its own.
            if self.ballot.round() != round {
                round = self.ballot.round();
                begun = self.timer.meters.now();
                limit = draw(after_silence(election_timeout), random());
            }
        }
        tracing::warn!("no leader was elected in time; {}", self.ballot.describe());
        Some(Next::AtOnce)
    }
}

enum Silence {
    Long,
    /// A leader was heard during the wait.
    Broken,
    RaftStopped,
}
