//! Reports a gRPC or JSON call to the [`Audit`].

use std::sync::Arc;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::AuthenticateRequest;
use coracle_core::auth::Caller;
use coracle_core::rpcs::AuditRule;
use coracle_net::socket::RemoteInfo;
use prost::Message;

use crate::audit::{Audit, CANCELED, CallAuditor, FinishedCall, LineNumber, Operations};

#[derive(Clone)]
pub(super) struct CallAudit {
    audit: Arc<Audit>,
    path: &'static str,
    rule: AuditRule,
    /// The call's auditor, which exists only for a write and with `--audit-log`.
    pub(super) auditor: Option<Arc<CallAuditor>>,
    /// The encoded request of a unary call.
    pub(super) request: Bytes,
}

impl CallAudit {
    pub(super) fn new(
        audit: &Arc<Audit>,
        path: &'static str,
        rule: AuditRule,
        remote: &RemoteInfo,
    ) -> CallAudit {
        let auditor = audit.call_auditor(|| method_name(path), rule, remote);
        CallAudit { audit: audit.clone(), path, rule, auditor, request: Bytes::new() }
    }

    /// Reports the end of the call, and returns its last line. `by` is evaluated only if the call
    /// is logged.
    pub(super) fn report_end(
        &self,
        remote: &RemoteInfo,
        by: &dyn Fn() -> Caller,
        error: Option<&str>,
    ) -> LineNumber {
        let operations = || Operations::from_call(method_name(self.path), self.request.clone());
        let last_command = self.auditor.as_ref().map(|it| it.last_line()).unwrap_or_default();
        if error.is_some() && self.auditor.as_ref().is_some_and(|it| it.has_reported_failure()) {
            return last_command;
        }
        self.report(remote, by, &operations, error).max(last_command)
    }

    /// See [`Audit::written`].
    pub(super) fn written(&self, line: LineNumber) -> impl Future<Output = ()> {
        self.audit.written(line)
    }

    /// Returns a guard that audits a login or administrative action if the call is cancelled,
    /// because it may still take effect after the client has disconnected.
    pub(super) fn cancel_guard(&self, remote: &RemoteInfo, by: &dyn Fn() -> Caller) -> CancelGuard {
        let is_wanted = self.audit.has_log()
            && self.auditor.is_none()
            && matches!(self.rule, AuditRule::Action | AuditRule::Login);
        let call = || StreamAudit { call: self.clone(), remote: remote.clone(), by: by() };
        CancelGuard(is_wanted.then(|| Box::new(call())))
    }

    fn report(
        &self,
        remote: &RemoteInfo,
        by: &dyn Fn() -> Caller,
        operations: &dyn Fn() -> Operations,
        error: Option<&str>,
    ) -> LineNumber {
        let (method, rule) = (method_name(self.path), self.rule);
        let user = || match rule {
            AuditRule::Login => {
                self.audit.known_user(AuthenticateRequest::decode(self.request.clone()).ok()?.name)
            }
            _ => self.audit.user_of(&by()),
        };
        self.audit.record_finished_call(&FinishedCall {
            method,
            rule,
            remote,
            user: &user,
            operations,
            error,
        })
    }
}

/// The method name in a gRPC path. etcd's method names are unique across its services.
fn method_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// A [`CallAudit`] for a stream, which outlives its [`Call`](super::call::Call).
pub(crate) struct StreamAudit {
    pub(super) call: CallAudit,
    pub(super) remote: RemoteInfo,
    pub(super) by: Caller,
}

impl StreamAudit {
    /// Reports one request of the stream.
    pub(crate) fn report(&self, operations: &dyn Fn() -> Operations, error: Option<&str>) {
        self.call.report(&self.remote, &|| self.by.clone(), operations, error);
    }

    /// Reports that the call was permitted, and waits until its line is written.
    pub(crate) async fn report_success(&self) {
        let line = self.call.report(&self.remote, &|| self.by.clone(), &Operations::default, None);
        self.call.written(line).await;
    }
}

/// Reports an unknown outcome when dropped, unless it was disarmed.
pub(super) struct CancelGuard(Option<Box<StreamAudit>>);

impl CancelGuard {
    pub(super) fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for CancelGuard {
    fn drop(&mut self) {
        self.0.iter().for_each(|call| call.report(&Operations::default, Some(CANCELED)));
    }
}
