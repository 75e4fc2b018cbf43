//! Audit hook: reports each command that this member proposes, and its outcome, to the host.
//!
//! Commands are reported where they are proposed, because only that code sees all of them,
//! including the transactions inside locks and elections and those whose client has disconnected.
//! Audit records are not replicated. A forwarded command is reported only by the member that
//! received it from the client.

use bytes::Bytes;

use crate::api::identity::Identity;
use crate::api::reply::{Outcome, Reply};
use crate::error::{Code, Error};

/// Receives audit records. The host provides an auditor with each client's credentials, and one for
/// the cluster's internal commands.
pub trait Auditor: Send + Sync {
    /// Records the outcome of a command. `command` is an encoded `Command`, including values and
    /// password hashes. Must not block.
    fn record(&self, who: &Identity, command: &Bytes, verdict: AuditVerdict<'_>);
}

/// The outcome of a command, as far as this member knows it.
#[derive(Clone, Copy)]
pub enum AuditVerdict<'a> {
    Applied(&'a Reply),
    /// The command changed nothing and will never be applied.
    Rejected(&'a Error),
    /// The command may have been applied, or may be applied later. The error is `None` if the
    /// caller stopped waiting.
    Unknown(Option<&'a Error>),
}

/// A drop guard that reports an unknown outcome unless [`PendingAudit::finish`] is called.
pub(crate) struct PendingAudit<'a> {
    auditor: &'a dyn Auditor,
    who: &'a Identity,
    command: Option<Bytes>,
}

impl<'a> PendingAudit<'a> {
    pub(crate) fn new(auditor: &'a dyn Auditor, who: &'a Identity, command: &Bytes) -> Self {
        PendingAudit { auditor, who, command: Some(command.clone()) }
    }

    /// Reports the command's outcome. `never_appended` means that no leader accepted the command.
    pub(crate) fn finish(mut self, outcome: &Outcome, never_appended: bool) {
        let verdict = match outcome {
            Ok(reply) => AuditVerdict::Applied(reply),
            Err(error) if never_appended || !may_have_been_applied(error) => {
                AuditVerdict::Rejected(error)
            }
            Err(error) => AuditVerdict::Unknown(Some(error)),
        };
        self.report(verdict);
    }

    /// Reports nothing, because the command is proposed again under another guard.
    pub(crate) fn cancel(mut self) {
        self.command = None;
    }

    fn report(&mut self, verdict: AuditVerdict<'_>) {
        if let Some(command) = self.command.take() {
            self.auditor.record(self.who, &command, verdict);
        }
    }
}

impl Drop for PendingAudit<'_> {
    fn drop(&mut self) {
        self.report(AuditVerdict::Unknown(None));
    }
}

/// Whether a command that failed with `error` may still take effect. Errs on the side of true,
/// because an applied write must never be reported as rejected.
fn may_have_been_applied(error: &Error) -> bool {
    use Code::{Canceled, DeadlineExceeded, Internal, Unavailable, Unknown};
    matches!(error.code(), Canceled | DeadlineExceeded | Internal | Unavailable | Unknown)
}
