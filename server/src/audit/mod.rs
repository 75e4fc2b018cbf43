//! The audit log, and the ordinary log's lines about denied calls.
//!
//! A write is reported by the node when it proposes it ([`CallAuditor`]). Everything that never
//! reaches the log is reported where its call ends ([`Audit::call_ended`]), according to the
//! method's [`AuditRule`]. Anyone can cause failures, so these are [aggregated](failures).

mod failures;
mod line;
mod operations;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_api::console::{AuditLog, FailingClient};
use coracle_core::api::coraclepb::Command;
use coracle_core::api::coraclepb::command::Request;
use coracle_core::audit::{Auditor, Verdict};
use coracle_core::auth::{Caller, Identity};
use coracle_core::error::{Error, denial};
use coracle_core::node::Node;
use coracle_core::rpcs::AuditRule;
use coracle_core::sync::Mutex;
use coracle_gateway::metrics::Page;
use coracle_native::logging::lossy::{LossyLog, STOP_EVENT, Target};
use coracle_net::socket::Remote;
use prost::Message;

use self::failures::{Failure, Failures, WINDOW};
use self::line::{Line, Outcome};
pub(crate) use self::operations::Operations;

/// How long a stop waits for a log disk that hangs.
const FLUSH_LIMIT: Duration = Duration::from_secs(2);

/// The error of a call whose client has gone before its end.
pub(crate) const CANCELED: &str = "context canceled";

pub(crate) struct Audit {
    /// `None` without `--audit-log`.
    log: Option<LossyLog>,
    /// Whether the file that was there at the start does not end with a stop.
    follows_crash: AtomicBool,
    /// The fields with the cluster's ID and the member's name.
    member_fields: OnceLock<String>,
    failures: Mutex<Failures>,
    /// The node owns this through its platform.
    member: Mutex<Weak<Node>>,
}

/// A call that has ended, or a stream's step that is worth a line.
pub(crate) struct EndedCall<'a> {
    pub(crate) method: &'a str,
    pub(crate) rule: AuditRule,
    pub(crate) remote: &'a Remote,
    /// These two are called only if there is something to report.
    pub(crate) user: &'a dyn Fn() -> Option<String>,
    pub(crate) operations: &'a dyn Fn() -> Operations,
    pub(crate) error: Option<&'a str>,
}

impl Audit {
    pub(crate) fn open(target: Option<&Target>) -> io::Result<Arc<Audit>> {
        let (log, tail) = target.map(LossyLog::open).transpose()?.unzip();
        let is_clean = |tail: &str| tail.lines().last().is_none_or(|it| it.contains(STOP_EVENT));
        Ok(Arc::new(Audit {
            log,
            follows_crash: AtomicBool::new(tail.is_some_and(|tail| !is_clean(&tail))),
            member_fields: OnceLock::new(),
            failures: Mutex::default(),
            member: Mutex::default(),
        }))
    }

    /// Logs the start. The result summarises repeated failures for as long as it is polled.
    pub(crate) fn start(
        self: &Arc<Self>,
        member: &Arc<Node>,
        name: &str,
    ) -> impl Future<Output = ()> + use<> {
        *self.member.lock() = Arc::downgrade(member);
        self.member_fields.get_or_init(|| line::member_fields(member.cluster_id(), name));
        let follows_crash = self.follows_crash.swap(false, Ordering::Relaxed);
        self.write(|line| {
            line.text("event", "start").number("current_revision", member.progress().revision);
            if follows_crash {
                line.raw("gap", "true");
            }
        });
        let audit = self.clone();
        async move {
            loop {
                tokio::time::sleep(WINDOW).await;
                audit.summarise();
            }
        }
    }

    /// Call this when no call is running any more. It blocks for at most [`FLUSH_LIMIT`].
    pub(crate) fn stop(&self) {
        self.summarise();
        self.write(|line| _ = line.text("event", "stop"));
        if self.log.as_ref().is_some_and(|log| !log.flush(FLUSH_LIMIT)) {
            tracing::error!("cannot write the audit log; its last lines are lost");
        }
    }

    pub(crate) fn has_log(&self) -> bool {
        self.log.is_some()
    }

    /// For the commands that the cluster proposes for itself.
    pub(crate) fn own_auditor(self: &Arc<Self>) -> Option<Arc<dyn Auditor>> {
        self.log.as_ref().map(|_| Arc::new(OwnAuditor(self.clone())) as _)
    }

    /// For a call of `method`, if it may write.
    pub(crate) fn call_auditor(
        self: &Arc<Self>,
        method: impl FnOnce() -> &'static str,
        rule: AuditRule,
        remote: &Remote,
    ) -> Option<Arc<CallAuditor>> {
        (self.log.is_some() && rule == AuditRule::Write).then(|| {
            let (audit, remote) = (self.clone(), remote.clone());
            Arc::new(CallAuditor {
                audit,
                method: method(),
                remote,
                has_failed: AtomicBool::new(false),
                waiter: OnceLock::new(),
            })
        })
    }

    /// An invalid token has no user that could be trusted.
    pub(crate) fn user_of(&self, by: &Caller) -> Option<String> {
        let member = self.member.lock().upgrade()?;
        member.authenticator().user_of(by)
    }

    /// The name in a login, if there is such a user. Any other may be a mistyped password.
    pub(crate) fn known_user(&self, name: String) -> Option<String> {
        let member = self.member.lock().upgrade()?;
        member.authenticator().has_user(&name).then_some(name)
    }

    pub(crate) fn call_ended(&self, call: &EndedCall<'_>) {
        let Some(error) = call.error else {
            if matches!(call.rule, AuditRule::Read | AuditRule::Write) {
                return;
            }
            let user = (call.user)();
            if call.rule == AuditRule::Login {
                self.failures.lock().note_login(call.remote, user.as_deref());
            }
            return self.write(|line| {
                line.caller(call.method, user.as_deref(), call.remote).outcome(Outcome::Ok, None);
            });
        };
        let is_denial = denial(error).is_some();
        if is_denial || (call.rule != AuditRule::Read && self.log.is_some()) {
            let operations = (call.operations)();
            // A transaction that only reads is no write.
            if is_denial || !operations.only_reads() {
                self.fail(Failure::new(call.method, (call.user)(), call.remote, error, operations));
            }
        }
    }

    fn fail(&self, failure: Failure) {
        let first = self.failures.lock().add(failure, Instant::now());
        first.iter().for_each(|failure| self.report(failure, 1));
    }

    fn summarise(&self) {
        let repeated = self.failures.lock().end_window(Instant::now());
        repeated.iter().for_each(|it| self.report(&it.failure, it.count));
    }

    fn report(&self, failure: &Failure, count: u64) {
        let Failure { method, user, remote, error, operations } = failure;
        let denial = denial(error);
        self.write(|line| {
            let outcome = match denial {
                Some(_) => Outcome::Denied,
                None if error == CANCELED => Outcome::Unknown,
                None => Outcome::Rejected,
            };
            line.caller(method, user.as_deref(), remote).outcome(outcome, Some(error));
            line.number("count", count).operations(operations);
        });
        let message = match denial {
            None => return,
            // etcd's texts.
            Some(Error::AuthFailed) => "invalid authentication was requested",
            Some(Error::InvalidAuthToken) => "invalid auth token",
            Some(_) => "denied a request",
        };
        let address = remote.address.map(line::shown_address);
        let certificate = remote.common_name.as_deref();
        tracing::warn!(remote = address, user, certificate, method, error, count, "{message}");
    }

    fn write(&self, fill: impl FnOnce(&mut Line)) {
        if let Some(log) = &self.log {
            let mut line = Line::new(self.member_fields.get().map_or("", String::as_str));
            fill(&mut line);
            log.push(&line.finish());
        }
    }

    fn write_command(
        &self,
        method: &str,
        user: Option<&str>,
        remote: &Remote,
        operations: &Operations,
        verdict: Verdict<'_>,
    ) {
        self.write(|line| {
            line.caller(method, user, remote);
            match verdict {
                Verdict::Applied(_) => line.outcome(Outcome::Ok, None),
                Verdict::Rejected(error) => line.outcome(Outcome::Rejected, Some(error.message())),
                Verdict::Unknown(error) => {
                    line.outcome(Outcome::Unknown, error.map(Error::message))
                }
            };
            if let Some(revision) = operations.created_revision {
                line.number("revision", revision);
            }
            line.operations(operations);
        });
    }

    pub(crate) fn status(&self) -> Option<AuditLog> {
        let losses = self.log.as_ref()?.losses();
        let dropped_ago_ms = losses.last_at.map_or(0, |at| at.elapsed().as_millis() as u64);
        Some(AuditLog { dropped_lines: losses.lines, dropped_ago_ms, cause: losses.cause })
    }

    pub(crate) fn failing_clients(&self) -> Vec<FailingClient> {
        self.failures.lock().failing_clients(Instant::now())
    }

    pub(crate) fn metrics(&self, page: &mut Page) {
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
    remote: Remote,
    has_failed: AtomicBool,
    /// The user of a lock or a campaign, whose key the cluster deletes if the call is cancelled.
    waiter: OnceLock<String>,
}

impl CallAuditor {
    /// Whether a line has already reported that the call did not succeed.
    pub(crate) fn has_reported_failure(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }
}

impl Auditor for CallAuditor {
    fn record(&self, who: &Identity, command: &Bytes, verdict: Verdict<'_>) {
        let Some(request) = decode(command) else { return };
        let operations = Operations::of_command(&request, verdict);
        self.has_failed.store(!matches!(verdict, Verdict::Applied(_)), Ordering::Relaxed);
        let user = user_name(who).or(self.waiter.get().map(String::as_str));
        if let ("Lock" | "Campaign", Some(user)) = (self.method, user) {
            self.waiter.get_or_init(|| user.to_owned());
        }
        let (method, remote) = (self.method, &self.remote);
        match verdict {
            // A client may retry these without end.
            Verdict::Rejected(error) => {
                let user = user.map(str::to_owned);
                self.audit.fail(Failure::new(method, user, remote, error.message(), operations));
            }
            // Listing the alarms goes through the log.
            _ if operations.only_reads() => {}
            _ => self.audit.write_command(method, user, remote, &operations, verdict),
        }
    }
}

struct OwnAuditor(Arc<Audit>);

impl Auditor for OwnAuditor {
    fn record(&self, who: &Identity, command: &Bytes, verdict: Verdict<'_>) {
        // The cluster retries automatically.
        if matches!(verdict, Verdict::Rejected(_)) {
            return;
        }
        let Some(request) = decode(command) else { return };
        let operations = Operations::of_command(&request, verdict);
        let method =
            if matches!(request, Request::LeaseRevoke(_)) { "LeaseExpiry" } else { "Internal" };
        if !operations.is_empty() {
            self.0.write_command(method, user_name(who), &Remote::default(), &operations, verdict);
        }
    }
}
