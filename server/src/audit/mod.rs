//! The audit log, and the warnings about denied calls in the server's log.
//!
//! The node reports a write when it proposes it ([`CallAuditor`]). A call that never reaches the
//! Raft log is reported when it finishes ([`Audit::record_finished_call`]), according to the
//! method's [`AuditRule`]. Any client can cause failures, so these are [aggregated](failures).
//!
//! A call responds only after [`Audit::written`], so that a kill cannot lose the line of an
//! acknowledged call.

mod failures;
mod line;
mod operations;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_api::console::{AuditLog, FailingClient};
use coracle_core::api::coraclepb::Command;
use coracle_core::api::coraclepb::command::Request;
use coracle_core::api::identity::Identity;
use coracle_core::audit::{AuditVerdict, Auditor};
use coracle_core::auth::Caller;
use coracle_core::error::{Error, from_auth_message};
use coracle_core::node::Node;
use coracle_core::rpcs::AuditRule;
use coracle_core::sync::Mutex;
use coracle_gateway::metrics::MetricsPage;
use coracle_native::directory::Directory;
use coracle_native::logging::lossy::{LogTarget, LossyLog, QueuedLine};
use coracle_net::socket::RemoteInfo;
use prost::Message;
use tokio::runtime::Handle;

use self::failures::{DEDUP_WINDOW, Failure, FailureAggregator};
use self::line::{AuditLine, Outcome};
pub(crate) use self::operations::Operations;
use crate::scheduling::wake_batching::wake_together;

/// How long shutdown waits for the audit log to flush, in case its disk hangs.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The error recorded for a call whose client disconnected before it finished.
pub(crate) const CANCELED: &str = "context canceled";

pub(crate) struct Audit {
    /// `None` without `--audit-log`.
    log: Option<LossyLog>,
    /// Whether the next start event must report a gap.
    is_start_after_crash: AtomicBool,
    /// Preformatted JSON fields with the cluster ID and the member name.
    member_fields: OnceLock<String>,
    failures: Mutex<FailureAggregator>,
    /// Weak, because the node owns the `Audit` through its platform.
    member: Mutex<Weak<Node>>,
}

/// Identifies a line for [`Audit::written`]. Later lines are greater, and the default is no line.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LineNumber(u64);

/// A finished call, or a stream event that should be logged.
pub(crate) struct FinishedCall<'a> {
    pub(crate) method: &'a str,
    pub(crate) rule: AuditRule,
    pub(crate) remote: &'a RemoteInfo,
    /// `user` and `operations` are evaluated only if there is something to report.
    pub(crate) user: &'a dyn Fn() -> Option<String>,
    pub(crate) operations: &'a dyn Fn() -> Operations,
    pub(crate) error: Option<&'a str>,
}

impl Audit {
    /// `directory` is the member's, which records a stall across a crash.
    pub(crate) fn open(
        target: Option<&LogTarget>,
        directory: Arc<Directory>,
    ) -> io::Result<Arc<Audit>> {
        let log = target.map(|it| LossyLog::open(it, directory, wake_together)).transpose()?;
        Ok(Arc::new(Audit {
            is_start_after_crash: log.as_ref().is_some_and(LossyLog::follows_crash).into(),
            log,
            member_fields: OnceLock::new(),
            failures: Mutex::default(),
            member: Mutex::default(),
        }))
    }

    /// Logs the start event. The returned future periodically logs summaries of repeated failures.
    pub(crate) fn start(
        self: &Arc<Self>,
        member: &Arc<Node>,
        name: &str,
    ) -> impl Future<Output = ()> + use<> {
        *self.member.lock() = Arc::downgrade(member);
        self.member_fields.get_or_init(|| line::member_fields(member.cluster_id(), name));
        let follows_crash = self.is_start_after_crash.swap(false, Ordering::Relaxed);
        self.write(|line| {
            line.string("event", "start").number("current_revision", member.progress().revision);
            if follows_crash {
                line.raw("gap", "true");
            }
        });
        let audit = self.clone();
        async move {
            loop {
                tokio::time::sleep(DEDUP_WINDOW).await;
                audit.log_repeated_failures();
            }
        }
    }

    /// Logs the stop event and flushes, blocking for at most [`FLUSH_TIMEOUT`]. Call it after all
    /// calls have finished.
    pub(crate) fn stop(&self) {
        self.log_repeated_failures();
        self.write(|line| _ = line.string("event", "stop"));
        if self.log.as_ref().is_some_and(|log| !log.flush(FLUSH_TIMEOUT)) {
            tracing::error!("cannot write the audit log; its last lines are lost");
        }
    }

    /// Waits until a kill can no longer lose `line` without a gap record. The wait is bounded.
    pub(crate) async fn written(&self, line: LineNumber) {
        if let Some(log) = self.log.as_ref().filter(|_| line != LineNumber::default()) {
            log.written(line.0).await;
        }
    }

    pub(crate) fn has_log(&self) -> bool {
        self.log.is_some()
    }

    /// The auditor for commands that the cluster proposes itself, such as lease expiry.
    pub(crate) fn internal_auditor(self: &Arc<Self>) -> Option<Arc<dyn Auditor>> {
        self.log.as_ref().map(|_| Arc::new(InternalAuditor(self.clone())) as _)
    }

    /// The auditor for one call of `method`, if the audit log is enabled and the method may write.
    pub(crate) fn call_auditor(
        self: &Arc<Self>,
        method: impl FnOnce() -> &'static str,
        rule: AuditRule,
        remote: &RemoteInfo,
    ) -> Option<Arc<CallAuditor>> {
        (self.log.is_some() && rule == AuditRule::Write).then(|| {
            let (audit, remote) = (self.clone(), remote.clone());
            Arc::new(CallAuditor {
                audit,
                method: method(),
                remote,
                has_failed: AtomicBool::new(false),
                last_line: AtomicU64::new(0),
                waiting_user: OnceLock::new(),
            })
        })
    }

    /// The authenticated user of `by`. `None` for an invalid token, whose user cannot be trusted.
    pub(crate) fn user_of(&self, by: &Caller) -> Option<String> {
        let member = self.member.lock().upgrade()?;
        member.authenticator().user_name(by)
    }

    /// Returns a login's user name only if that user exists. An unknown name may be a mistyped
    /// password.
    pub(crate) fn known_user(&self, name: String) -> Option<String> {
        let member = self.member.lock().upgrade()?;
        member.authenticator().has_user(&name).then_some(name)
    }

    pub(crate) fn record_finished_call(&self, call: &FinishedCall<'_>) -> LineNumber {
        let Some(error) = call.error else {
            if matches!(call.rule, AuditRule::Read | AuditRule::Write) {
                return LineNumber::default();
            }
            let user = (call.user)();
            if call.rule == AuditRule::Login {
                self.failures.lock().record_login(call.remote, user.as_deref());
            }
            return self.write(|line| {
                line.caller(call.method, user.as_deref(), call.remote).outcome(Outcome::Ok, None);
            });
        };
        let is_denial = from_auth_message(error).is_some();
        if is_denial || (call.rule != AuditRule::Read && self.log.is_some()) {
            let operations = (call.operations)();
            // A read-only transaction is not audited as a write.
            if is_denial || !operations.only_reads() {
                return self.record_failure(Failure::new(
                    call.method,
                    (call.user)(),
                    call.remote,
                    error,
                    operations,
                ));
            }
        }
        LineNumber::default()
    }

    fn record_failure(&self, failure: Failure) -> LineNumber {
        let first = self.failures.lock().add(failure, Instant::now());
        first.map(|failure| self.report(&failure, 1)).unwrap_or_default()
    }

    fn log_repeated_failures(&self) {
        let repeated = self.failures.lock().end_window(Instant::now());
        repeated.iter().for_each(|it| _ = self.report(&it.failure, it.count));
    }

    fn report(&self, failure: &Failure, count: u64) -> LineNumber {
        let Failure { method, user, remote, error, operations } = failure;
        let denial = from_auth_message(error);
        let line = self.write(|line| {
            let outcome = match denial {
                Some(_) => Outcome::Denied,
                None if error == CANCELED => Outcome::Unknown,
                None => Outcome::Rejected,
            };
            line.caller(method, user.as_deref(), remote).outcome(outcome, Some(error));
            line.number("count", count).operations(operations);
        });
        let message = match denial {
            None => return line,
            // These messages match etcd's.
            Some(Error::AuthFailed) => "invalid authentication was requested",
            Some(Error::InvalidAuthToken) => "invalid auth token",
            Some(_) => "denied a request",
        };
        let address = remote.address.map(line::format_address);
        let certificate = remote.common_name.as_deref();
        tracing::warn!(remote = address, user, certificate, method, error, count, "{message}");
        line
    }

    fn write(&self, fill: impl FnOnce(&mut AuditLine)) -> LineNumber {
        let Some(log) = &self.log else { return LineNumber::default() };
        let mut line = AuditLine::new(self.member_fields.get().map_or("", String::as_str));
        fill(&mut line);
        let QueuedLine { number, wakeup } = log.push(&line.finish());
        // Wake the writer only after this thread's other ready tasks have added their lines.
        if let Some(wakeup) = wakeup
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move { drop(wakeup) });
        }
        LineNumber(number)
    }

    fn write_command(
        &self,
        method: &str,
        user: Option<&str>,
        remote: &RemoteInfo,
        operations: &Operations,
        verdict: AuditVerdict<'_>,
    ) -> LineNumber {
        self.write(|line| {
            line.caller(method, user, remote);
            match verdict {
                AuditVerdict::Applied(_) => line.outcome(Outcome::Ok, None),
                AuditVerdict::Rejected(error) => {
                    line.outcome(Outcome::Rejected, Some(error.message()))
                }
                AuditVerdict::Unknown(error) => {
                    line.outcome(Outcome::Unknown, error.map(Error::message))
                }
            };
            if let Some(revision) = operations.created_revision {
                line.number("revision", revision);
            }
            line.operations(operations);
        })
    }

    pub(crate) fn status(&self) -> Option<AuditLog> {
        let losses = self.log.as_ref()?.dropped_lines();
        let dropped_ago_ms = losses.last_at.map_or(0, |at| at.elapsed().as_millis() as u64);
        Some(AuditLog { dropped_lines: losses.lines, dropped_ago_ms, cause: losses.cause })
    }

    pub(crate) fn failing_clients(&self) -> Vec<FailingClient> {
        self.failures.lock().failing_clients(Instant::now())
    }

    pub(crate) fn metrics(&self, page: &mut MetricsPage) {
        let dropped = self.status().map_or(0, |status| status.dropped_lines);
        let help = "Audit log lines that could not be written.";
        page.counter("coracle_audit_dropped_lines_total", dropped, help);
    }
}

fn user_name(who: &Identity) -> Option<&str> {
    if let Identity::User { name, .. } = who { Some(name) } else { None }
}

fn decode(command: &Bytes) -> Option<Request> {
    Command::decode(command.clone()).ok()?.request
}

/// Logs the commands of one call.
pub(crate) struct CallAuditor {
    audit: Arc<Audit>,
    method: &'static str,
    remote: RemoteInfo,
    has_failed: AtomicBool,
    last_line: AtomicU64,
    /// The user of a `Lock` or `Campaign` call. If the call is cancelled, the cluster deletes its
    /// key, and the deletion is attributed to this user.
    waiting_user: OnceLock<String>,
}

impl CallAuditor {
    /// Whether a line has already reported that the call did not succeed.
    pub(crate) fn has_reported_failure(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// The line of the call's last command.
    pub(crate) fn last_line(&self) -> LineNumber {
        LineNumber(self.last_line.load(Ordering::Relaxed))
    }
}

impl Auditor for CallAuditor {
    fn record(&self, who: &Identity, command: &Bytes, verdict: AuditVerdict<'_>) {
        let Some(request) = decode(command) else { return };
        let operations = Operations::from_command(&request, verdict);
        self.has_failed.store(!matches!(verdict, AuditVerdict::Applied(_)), Ordering::Relaxed);
        let user = user_name(who).or(self.waiting_user.get().map(String::as_str));
        if let ("Lock" | "Campaign", Some(user)) = (self.method, user) {
            self.waiting_user.get_or_init(|| user.to_owned());
        }
        let (method, remote) = (self.method, &self.remote);
        let LineNumber(line) = match verdict {
            // Aggregated, because a client may retry a rejected command forever.
            AuditVerdict::Rejected(error) => {
                let user = user.map(str::to_owned);
                self.audit.record_failure(Failure::new(
                    method,
                    user,
                    remote,
                    error.message(),
                    operations,
                ))
            }
            // Skip reads that go through the Raft log, such as listing alarms.
            _ if operations.only_reads() => return,
            _ => self.audit.write_command(method, user, remote, &operations, verdict),
        };
        self.last_line.fetch_max(line, Ordering::Relaxed);
    }
}

struct InternalAuditor(Arc<Audit>);

impl Auditor for InternalAuditor {
    fn record(&self, who: &Identity, command: &Bytes, verdict: AuditVerdict<'_>) {
        // Skip rejections, because the cluster retries automatically.
        if matches!(verdict, AuditVerdict::Rejected(_)) {
            return;
        }
        let Some(request) = decode(command) else { return };
        let operations = Operations::from_command(&request, verdict);
        let method =
            if matches!(request, Request::LeaseRevoke(_)) { "LeaseExpiry" } else { "Internal" };
        if !operations.is_empty() {
            self.0.write_command(
                method,
                user_name(who),
                &RemoteInfo::default(),
                &operations,
                verdict,
            );
        }
    }
}
