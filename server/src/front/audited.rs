//! Tells the [`Audit`] about a gRPC or JSON call.

use std::sync::Arc;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::AuthenticateRequest;
use coracle_core::auth::Caller;
use coracle_core::rpcs::AuditRule;
use coracle_net::socket::Remote;
use prost::Message;

use crate::audit::{Audit, CANCELED, CallAuditor, EndedCall, Operations};

#[derive(Clone)]
pub(super) struct Audited {
    audit: Arc<Audit>,
    path: &'static str,
    rule: AuditRule,
    /// Only for a write, and with `--audit-log`.
    pub(super) auditor: Option<Arc<CallAuditor>>,
    /// The encoded request of a unary call.
    pub(super) request: Bytes,
}

impl Audited {
    pub(super) fn new(
        audit: &Arc<Audit>,
        path: &'static str,
        rule: AuditRule,
        remote: &Remote,
    ) -> Audited {
        let auditor = audit.call_auditor(|| method_name(path), rule, remote);
        Audited { audit: audit.clone(), path, rule, auditor, request: Bytes::new() }
    }

    /// `by` is called only if the call gets a line.
    pub(super) fn ended(&self, remote: &Remote, by: &dyn Fn() -> Caller, error: Option<&str>) {
        let operations = || Operations::of_call(method_name(self.path), self.request.clone());
        if !(error.is_some() && self.auditor.as_ref().is_some_and(|it| it.has_reported_failure())) {
            self.report(remote, by, &operations, error);
        }
    }

    /// For a login or an action, which may take effect although its client has gone.
    pub(super) fn guard(&self, remote: &Remote, by: &dyn Fn() -> Caller) -> CancelGuard {
        let is_wanted = self.audit.has_log()
            && self.auditor.is_none()
            && matches!(self.rule, AuditRule::Action | AuditRule::Login);
        let call = || AuditedStream { call: self.clone(), remote: remote.clone(), by: by() };
        CancelGuard(is_wanted.then(|| Box::new(call())))
    }

    fn report(
        &self,
        remote: &Remote,
        by: &dyn Fn() -> Caller,
        operations: &dyn Fn() -> Operations,
        error: Option<&str>,
    ) {
        let (method, rule) = (method_name(self.path), self.rule);
        let user = || match rule {
            AuditRule::Login => {
                self.audit.known_user(AuthenticateRequest::decode(self.request.clone()).ok()?.name)
            }
            _ => self.audit.user_of(&by()),
        };
        self.audit.call_ended(&EndedCall { method, rule, remote, user: &user, operations, error });
    }
}

/// The method's name in a gRPC path. etcd's are unique across its services.
fn method_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// [`Audited`] for a stream, which outlives its [`Call`](super::call::Call).
pub(crate) struct AuditedStream {
    pub(super) call: Audited,
    pub(super) remote: Remote,
    pub(super) by: Caller,
}

impl AuditedStream {
    /// Reports one request of the stream.
    pub(crate) fn report(&self, operations: &dyn Fn() -> Operations, error: Option<&str>) {
        self.call.report(&self.remote, &|| self.by.clone(), operations, error);
    }
}

/// Reports an unknown outcome unless it is disarmed.
pub(super) struct CancelGuard(Option<Box<AuditedStream>>);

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
