//! Reports each command that this member proposes to its host, with the outcome.
//!
//! The report is made where the command is proposed, because only that place sees all of them: also
//! the transactions inside locks and elections, and those whose client has gone. Nothing here is
//! replicated, and a forwarded command is reported only by the member that has received it.

use bytes::Bytes;

use crate::apply::{Outcome, Reply};
use crate::auth::Identity;
use crate::error::{Code, Error};

/// The host provides one with each client's credentials, and one for the cluster's own commands.
pub trait Auditor: Send + Sync {
    /// `command` is an encoded `Command`, with values and password hashes. This must not block.
    fn record(&self, who: &Identity, command: &Bytes, verdict: Verdict<'_>);
}

/// What this member knows about a command.
#[derive(Clone, Copy)]
pub enum Verdict<'a> {
    Applied(&'a Reply),
    /// It has changed nothing, and never will.
    Rejected(&'a Error),
    /// It may be applied, now or later. There is no error if the caller has stopped waiting.
    Unknown(Option<&'a Error>),
}

/// Reports an unknown outcome if it is dropped before [`PendingAudit::finish`].
pub(crate) struct PendingAudit<'a> {
    auditor: &'a dyn Auditor,
    who: &'a Identity,
    command: Option<Bytes>,
}

impl<'a> PendingAudit<'a> {
    pub(crate) fn new(auditor: &'a dyn Auditor, who: &'a Identity, command: &Bytes) -> Self {
        PendingAudit { auditor, who, command: Some(command.clone()) }
    }

    /// `is_in_no_log` tells that no leader has accepted the command.
    pub(crate) fn finish(mut self, outcome: &Outcome, is_in_no_log: bool) {
        let verdict = match outcome {
            Ok(reply) => Verdict::Applied(reply),
            Err(error) if is_in_no_log || !may_have_been_applied(error) => Verdict::Rejected(error),
            Err(error) => Verdict::Unknown(Some(error)),
        };
        self.report(verdict);
    }

    fn report(&mut self, verdict: Verdict<'_>) {
        if let Some(command) = self.command.take() {
            self.auditor.record(self.who, &command, verdict);
        }
    }
}

impl Drop for PendingAudit<'_> {
    fn drop(&mut self) {
        self.report(Verdict::Unknown(None));
    }
}

/// In doubt this is true, because a write must never be reported as rejected.
fn may_have_been_applied(error: &Error) -> bool {
    use Code::{Canceled, DeadlineExceeded, Internal, Unavailable, Unknown};
    matches!(error.code(), Canceled | DeadlineExceeded | Internal | Unavailable | Unknown)
}
