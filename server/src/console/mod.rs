//! A member's console (`--listen-console-urls`): the web UI, and the routes of
//! [`coracle_api::console`].
//!
//! Every route passes its [`Caller`] to the node, which checks it as it does for gRPC. The console
//! does work only while it serves a request, so it costs nothing while no browser has it open.

mod accounts;
mod activity;
pub mod assets;
mod bulk;
mod callers;
mod cluster;
mod contacts;
mod history_share;
mod keys;
mod locks;
mod past_changes;
mod preview;
mod recovery;
mod rights;
pub mod site;
mod undo;

use std::sync::Arc;

use bytes::Bytes;
use coracle_api::console::{
    AdminRequest, CompareKeys, Disconnect, Edit, EditKeys, Export, GetCallers, GetChanges,
    GetClients, GetCluster, GetDeletions, GetHistory, GetKey, GetPastChanges, GetRights,
    GetSession, GetTimeline, GetUsage, ListAccounts, ListKeys, ListLeases, ListLocks, LogIn,
    LogOut, PlanUndo, Revocation, Route, Search, Session, Token, Undo,
};
use coracle_core::api::etcdserverpb::AuthenticateRequest;
use coracle_core::api::identity::Identity;
use coracle_core::audit::Auditor;
use coracle_core::auth::{Caller, Credentials};
use coracle_core::error::{Code, Error};
use coracle_core::node::Node;
use coracle_core::rpcs::AuditRule;
use coracle_net::socket::RemoteInfo;
use futures_util::TryFutureExt;
use http::header::LOCATION;
use http::{HeaderValue, Request, Response, StatusCode};
use tokio::sync::Mutex;

use self::assets::WebAssets;
pub(crate) use self::cluster::MemberReporter;
use self::site::{RouteCall, RouteError, Site};
use crate::audit::{FinishedCall, Operations};
use crate::config::Config;
use crate::front::body::{HttpReply, RequestBody, full};
use crate::security::browsers::KnownHosts;

/// The method name under which the console's calls appear in the audit log.
const AUDIT_METHOD: &str = "Console";
/// The routes that a learner rejects, because they rely on RPCs that learners do not serve (W-07).
const VOTER_ONLY_ROUTES: [&str; 6] = [
    LogIn::NAME,
    LogOut::NAME,
    PlanUndo::NAME,
    GetChanges::NAME,
    ListLeases::NAME,
    ListAccounts::NAME,
];
/// The routes that need a voter and `--console-write`.
const WRITE_ROUTES: [&str; 4] = [Edit::NAME, Undo::NAME, EditKeys::NAME, AdminRequest::NAME];

/// The console's settings, taken from the configuration before the node starts.
pub(crate) struct ConsoleSettings {
    site: Site,
    can_write: bool,
    max_put_bytes: u64,
}

impl ConsoleSettings {
    /// Returns `None` if the console is disabled.
    pub(crate) fn from_config(config: &Config) -> std::io::Result<Option<ConsoleSettings>> {
        if config.listen_console_urls.is_empty() {
            return Ok(None);
        }
        let assets = WebAssets::load()?;
        if !assets.has_index_page() {
            tracing::warn!("{}", assets::MISSING_UI_MESSAGE);
        }
        // Leave room for base64, which adds a third.
        let max_body_bytes = 2 * config.node.max_request_bytes;
        Ok(Some(ConsoleSettings {
            site: Site::new(assets, KnownHosts::of_member(config), max_body_bytes),
            can_write: config.console_write,
            max_put_bytes: config.node.max_request_bytes as u64,
        }))
    }
}

pub(crate) struct Console {
    settings: ConsoleSettings,
    member: Arc<Node>,
    reporter: Arc<MemberReporter>,
    /// Held during a scan for [`GetUsage`], so that scans use at most one CPU.
    scan_lock: Mutex<()>,
}

impl Console {
    pub(crate) fn new(
        settings: ConsoleSettings,
        member: Arc<Node>,
        reporter: Arc<MemberReporter>,
    ) -> Console {
        Console { settings, member, reporter, scan_lock: Mutex::default() }
    }

    pub(crate) async fn respond(&self, request: Request<RequestBody>) -> HttpReply {
        if request.uri().path() == "/" && request.uri().query().is_none() {
            let mut response = Response::new(full(""));
            *response.status_mut() = StatusCode::FOUND;
            response.headers_mut().insert(LOCATION, HeaderValue::from_static("?console"));
            return response.into();
        }
        self.settings.site.respond(request, |call| self.route_audited(call)).await
    }

    async fn route_audited(&self, call: RouteCall) -> Result<Bytes, RouteError> {
        let audit = &self.reporter.audit;
        let remote = call.head.extensions.get::<RemoteInfo>().cloned().unwrap_or_default();
        let rule = match call.name.as_str() {
            name if WRITE_ROUTES.contains(&name) => AuditRule::Write,
            Disconnect::NAME | Export::NAME | LogOut::NAME => AuditRule::Action,
            LogIn::NAME => AuditRule::Login,
            _ => AuditRule::Read,
        };
        let auditor = audit.call_auditor(|| AUDIT_METHOD, rule, &remote);
        let by = caller(&call, auditor.clone().map(|it| it as _));
        // After a logout, the token no longer identifies its user.
        let departing = (call.name == LogOut::NAME).then(|| audit.user_of(&by)).flatten();
        let result = self.route(&call, &by).await;
        let error = result.as_ref().err().map(|RouteError(failure)| failure.message.as_str());
        let error = error.map(|it| {
            if it.starts_with(site::INVALID_REQUEST) { site::INVALID_REQUEST } else { it }
        });
        let mut line = auditor.as_ref().map(|it| it.last_line()).unwrap_or_default();
        if error.is_none() || !auditor.is_some_and(|it| it.has_reported_failure()) {
            let user = || match rule {
                AuditRule::Login => {
                    audit.known_user(serde_json::from_slice::<LogIn>(&call.body).ok()?.name)
                }
                _ => departing.clone().or_else(|| audit.user_of(&by)),
            };
            let (method, operations) =
                (&format!("{AUDIT_METHOD}/{}", call.name), &Operations::default);
            line = line.max(audit.record_finished_call(&FinishedCall {
                method,
                rule,
                remote: &remote,
                user: &user,
                operations,
                error,
            }));
        }
        audit.written(line).await;
        result
    }

    async fn route(&self, call: &RouteCall, by: &Caller) -> Result<Bytes, RouteError> {
        let writes = WRITE_ROUTES.contains(&call.name.as_str());
        if (writes || VOTER_ONLY_ROUTES.contains(&call.name.as_str()))
            && self.member.reporter().is_learner()
        {
            return Err(Error::NotSupportedForLearner.into());
        }
        if (writes || call.name == Disconnect::NAME) && !self.settings.can_write {
            let text = "this console is read-only; start the member with --console-write";
            return Err(RouteError::new(Code::PermissionDenied, text));
        }
        match call.name.as_str() {
            GetSession::NAME => call.run(|_: GetSession| self.session(by)).await,
            LogIn::NAME => call.run(|request| self.log_in(call, request)).await,
            LogOut::NAME => call.run(|_: LogOut| self.log_out(call, by)).await,
            GetRights::NAME => call.run(|_: GetRights| self.rights(by)).await,
            GetCluster::NAME => {
                call.run(|request| self.reporter.cluster(&self.member, by, request).err_into())
                    .await
            }
            GetTimeline::NAME => call.run(|request| self.timeline(by, request)).await,
            GetClients::NAME => call.run(|request| self.clients(by, request)).await,
            GetCallers::NAME => {
                call.run(|request| self.reporter.list_callers(&self.member, by, request).err_into())
                    .await
            }
            Disconnect::NAME => {
                call.run(|request| {
                    self.reporter.disconnect(&self.member, by, request, None).err_into()
                })
                .await
            }
            GetUsage::NAME => call.run(|request| self.usage(by, request)).await,
            ListKeys::NAME => call.run(|request| self.list_keys(by, request)).await,
            GetKey::NAME => call.run(|request| self.key(by, request)).await,
            GetHistory::NAME => call.run(|request| self.history(by, request)).await,
            GetChanges::NAME => call.run(|request| self.changes(by, request)).await,
            ListLeases::NAME => call.run(|request| self.leases(by, request)).await,
            ListLocks::NAME => {
                call.run(|request| self.reporter.locks(&self.member, by, request).err_into()).await
            }
            Edit::NAME => call.run(|request| self.edit(by, request)).await,
            Search::NAME => call.run(|request| self.search(by, request)).await,
            Export::NAME => call.run(|request| self.export(by, request)).await,
            CompareKeys::NAME => call.run(|request| self.compare(by, request)).await,
            EditKeys::NAME => call.run(|request| self.edit_keys(by, request)).await,
            ListAccounts::NAME => call.run(|request| self.accounts(by, request)).await,
            AdminRequest::NAME => call.run(|request| self.handle_admin_request(by, request)).await,
            GetPastChanges::NAME => call.run(|request| self.past_changes(by, request)).await,
            GetDeletions::NAME => call.run(|request| self.deletions(by, request)).await,
            PlanUndo::NAME => call.run(|request| self.plan_undo(by, request)).await,
            Undo::NAME => call.run(|request| self.undo(by, request)).await,
            _ => Err(RouteError::new(Code::NotFound, "a member's console has no such route")),
        }
    }

    async fn session(&self, by: &Caller) -> Result<Session, RouteError> {
        let user = match self.member.authenticator().require_user_for_status(by).await {
            Ok(Identity::User { name, .. }) => Some(name),
            _ => None,
        };
        let auth_enabled = self.member.authenticator().auth_enabled();
        let can_write = self.settings.can_write && !self.member.reporter().is_learner();
        let max_put_bytes = Some(self.settings.max_put_bytes);
        Ok(Session { auth_enabled, user, can_write, is_demo: false, max_put_bytes })
    }

    async fn log_in(
        &self,
        call: &RouteCall,
        LogIn { name, password }: LogIn,
    ) -> Result<Token, RouteError> {
        let address =
            call.head.extensions.get::<RemoteInfo>().and_then(|it| Some(it.address?.ip()));
        let _permit = self.reporter.callers.admit_console_login(address, call.body.len()).await?;
        let request = AuthenticateRequest { name, password };
        Ok(Token { token: self.member.authenticate(&caller(call, None), request).await?.token })
    }

    async fn log_out(&self, call: &RouteCall, by: &Caller) -> Result<Revocation, RouteError> {
        // A JWT has three parts, and a simple token two.
        let parts = call.header("authorization").ok_or(Error::UserEmpty)?.split('.').count();
        Ok(match self.member.revoke_token(by).await? {
            true => Revocation::Revoked,
            false if parts == 3 => Revocation::SignedToken,
            false => Revocation::UpgradePending,
        })
    }
}

/// The credentials of a call. The browser connects directly, so its client certificate identifies a
/// user as it does for gRPC.
fn caller(call: &RouteCall, auditor: Option<Arc<dyn Auditor>>) -> Caller {
    let token = call.header("authorization").map(|it| it.strip_prefix("Bearer ").unwrap_or(it));
    let remote = call.head.extensions.get::<RemoteInfo>();
    let common_name = remote.and_then(|remote| remote.common_name.as_deref()).map(str::to_owned);
    Caller::Client(Credentials {
        token: token.map(str::to_owned),
        common_name,
        auditor,
        login: None,
        passes_fence: false,
    })
}
