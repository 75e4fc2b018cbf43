//! Commit notices: messages without entries that tell a member the new commit index (rule 14).
//!
//! Notices and their replies are half of the messages of a write. When writes follow each other
//! closely, the next entries carry the commit index anyway, so a notice is deferred to piggyback on
//! them.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::AsyncRuntime;

use super::append::AppendMessage;
use super::reads::send_heartbeat;
use crate::raft::context::Context;
use crate::raft::handles::Handles;
use crate::raft::status::StatusReader;

/// Decides whether to defer the commit notices for one member. Times are on the host's clock.
#[derive(Clone, Copy, Default)]
pub(in crate::raft) struct NoticePolicy {
    /// When the first commit notice after the most recent entries became ready to send.
    due_at: Option<Duration>,
    /// Whether the most recent entries were sent within the notice delay after a notice. If not,
    /// deferring is unlikely to save a message, and would only add a timer.
    expects_entries: bool,
    /// Until this time, notices are not deferred, because the member has a client waiting for a
    /// write or read.
    expedited_until: Duration,
    is_deferring: bool,
}

/// A commit notice that is held back in case entries follow.
pub(super) struct DeferredNotice {
    pub notice: AppendMessage,
    pub timer: BoxFuture<'static, ()>,
}

impl NoticePolicy {
    /// Whether to defer a notice that is due now.
    pub(super) fn should_defer(&mut self, now: Duration) -> bool {
        self.due_at.get_or_insert(now);
        self.is_deferring = self.expects_entries && now >= self.expedited_until;
        self.is_deferring
    }

    pub(super) fn record_notice_sent(&mut self) {
        self.is_deferring = false;
    }

    pub(super) fn record_entries_sent(&mut self, now: Duration, delay: Duration) {
        if let Some(due_at) = self.due_at.take() {
            self.expects_entries = now < due_at + delay && !delay.is_zero();
        }
        self.is_deferring = false;
    }

    pub(super) fn is_expedited_after(&self, time: Duration) -> bool {
        self.expedited_until > time
    }

    /// Stops deferring notices until `time`. Returns whether a notice is already deferred.
    fn expedite_until(&mut self, time: Duration) -> bool {
        self.expedited_until = time;
        std::mem::take(&mut self.is_deferring)
    }
}

/// Overrides the deferral of commit notices for members that wait for them.
pub(in crate::raft) struct CommitNotices<R: AsyncRuntime> {
    context: Arc<Context<R>>,
    status: Arc<StatusReader<R>>,
}

impl<R: AsyncRuntime> CommitNotices<R> {
    pub(in crate::raft) fn new(handles: &Handles<R>) -> Self {
        CommitNotices { context: handles.context.clone(), status: handles.status.clone() }
    }

    /// On the leader: sends entries and commit notices to `member` immediately, because it has a
    /// client waiting for a commit.
    pub(in crate::raft) fn expedite_notices(&self, member: u64) {
        let context = &self.context;
        let until = context.now() + context.timeouts.heartbeat;
        let is_deferred = {
            let followers = &mut context.state().followers;
            followers.lazy_pipelines.remove(&member).into_iter().for_each(Waker::wake);
            followers
                .contacts
                .get_mut(&member)
                .is_some_and(|contact| contact.notice_policy.expedite_until(until))
        };
        if is_deferred && let Some(term) = self.status.elected_term() {
            send_heartbeat(&self.context, member, term);
        }
    }
}
