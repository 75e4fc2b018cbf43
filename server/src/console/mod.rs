//! The console of a member (`--listen-console-urls`): the page, and the routes of
//! [`coracle_api::console`].
//!
//! Every route passes its [`Caller`] to the node, which checks it as it does for gRPC. The console
//! works only while it answers a request, so it costs nothing while no page is open.

mod accounts;
mod activity;
mod bulk;
mod callers;
mod cluster;
mod contacts;
mod history_share;
mod keys;
mod locks;
pub(crate) mod page;
mod past;
mod preview;
pub(crate) mod site;
mod undo;

use std::sync::Arc;

use bytes::Bytes;
use coracle_api::console::{
    CompareKeys, Disconnect, Edit, EditKeys, Export, GetCallers, GetChanges, GetClients,
    GetCluster, GetDeletions, GetHistory, GetKey, GetPast, GetSession, GetTimeline, GetUsage,
    ListAccounts, ListKeys, ListLeases, ListLocks, LogIn, Manage, PlanUndo, Route, Search, Session,
    Token, Undo,
};
use coracle_core::api::etcdserverpb::AuthenticateRequest;
use coracle_core::audit::Auditor;
use coracle_core::auth::{Caller, Credentials, Identity};
use coracle_core::error::{Code, Error};
use coracle_core::node::Node;
use coracle_core::rpcs::AuditRule;
use coracle_net::socket::Remote;
use coracle_net::urls::Url;
use futures_util::TryFutureExt;
use http::header::LOCATION;
use http::{HeaderValue, Request, Response, StatusCode};
use tokio::sync::Mutex;

pub(crate) use self::cluster::Reporter;
use self::page::Page;
use self::site::{Call, Refusal, Site};
use crate::audit::{EndedCall, Operations};
use crate::config::Config;
use crate::front::body::{Answer, RequestBody, whole};

/// The method of the console's calls in the audit log.
const METHOD: &str = "Console";
/// The routes that need what a learner does not offer through the API (W-07).
const VOTERS_ONLY: [&str; 5] =
    [LogIn::NAME, PlanUndo::NAME, GetChanges::NAME, ListLeases::NAME, ListAccounts::NAME];
/// The routes that need a voter and `--console-write`.
const WRITES: [&str; 4] = [Edit::NAME, Undo::NAME, EditKeys::NAME, Manage::NAME];

/// What the console takes from the configuration, before the node starts.
pub(crate) struct Settings {
    site: Site,
    can_write: bool,
    max_put_bytes: u64,
}

impl Settings {
    /// `None` if the console is off.
    pub(crate) fn of(config: &Config) -> std::io::Result<Option<Settings>> {
        if config.listen_console_urls.is_empty() {
            return Ok(None);
        }
        let page = Page::load()?;
        if !page.exists() {
            tracing::warn!("{}", page::MISSING);
        }
        let advertised = config.node.advertise_client_urls.iter();
        let advertised = advertised.filter_map(|url| Some(Url::parse(url).ok()?.host().to_owned()));
        // The default `*` of the whitelist matches no host name here.
        let listed = config.http.host_whitelist.iter().filter(|name| *name != "*").cloned();
        // Base64 adds a third.
        let max_body_bytes = 2 * config.node.max_request_bytes;
        Ok(Some(Settings {
            site: Site::new(page, advertised.chain(listed).collect(), max_body_bytes),
            can_write: config.console_write,
            max_put_bytes: config.node.max_request_bytes as u64,
        }))
    }
}

pub(crate) struct Console {
    settings: Settings,
    member: Arc<Node>,
    reporter: Arc<Reporter>,
    /// Held during a scan for [`GetUsage`], so that scans take at most one core.
    scanning: Mutex<()>,
}

impl Console {
    pub(crate) fn new(settings: Settings, member: Arc<Node>, reporter: Arc<Reporter>) -> Console {
        Console { settings, member, reporter, scanning: Mutex::default() }
    }

    pub(crate) async fn answer(&self, request: Request<RequestBody>) -> Answer {
        if request.uri().path() == "/" && request.uri().query().is_none() {
            let mut response = Response::new(whole(""));
            *response.status_mut() = StatusCode::FOUND;
            response.headers_mut().insert(LOCATION, HeaderValue::from_static("?console"));
            return response.into();
        }
        self.settings.site.answer(request, |call| self.audited(call)).await
    }

    async fn audited(&self, call: Call) -> Result<Bytes, Refusal> {
        let audit = &self.reporter.audit;
        let remote = call.head.extensions.get::<Remote>().cloned().unwrap_or_default();
        let rule = match call.name.as_str() {
            name if WRITES.contains(&name) => AuditRule::Write,
            Disconnect::NAME | Export::NAME => AuditRule::Action,
            LogIn::NAME => AuditRule::Login,
            _ => AuditRule::Read,
        };
        let auditor = audit.call_auditor(|| METHOD, rule, &remote);
        let by = caller(&call, auditor.clone().map(|it| it as _));
        let result = self.route(&call, &by).await;
        let error = result.as_ref().err().map(|Refusal(failure)| failure.message.as_str());
        let error = error.map(|it| {
            if it.starts_with(site::INVALID_REQUEST) { site::INVALID_REQUEST } else { it }
        });
        if error.is_none() || !auditor.is_some_and(|it| it.has_reported_failure()) {
            let user = || match rule {
                AuditRule::Login => {
                    audit.known_user(serde_json::from_slice::<LogIn>(&call.body).ok()?.name)
                }
                _ => audit.user_of(&by),
            };
            let (method, operations) = (&format!("{METHOD}/{}", call.name), &Operations::default);
            audit.call_ended(&EndedCall {
                method,
                rule,
                remote: &remote,
                user: &user,
                operations,
                error,
            });
        }
        result
    }

    async fn route(&self, call: &Call, by: &Caller) -> Result<Bytes, Refusal> {
        let writes = WRITES.contains(&call.name.as_str());
        if (writes || VOTERS_ONLY.contains(&call.name.as_str()))
            && self.member.reporter().is_learner()
        {
            return Err(Error::NotSupportedForLearner.into());
        }
        if (writes || call.name == Disconnect::NAME) && !self.settings.can_write {
            let text = "this console is read-only; start the member with --console-write";
            return Err(Refusal::new(Code::PermissionDenied, text));
        }
        match call.name.as_str() {
            GetSession::NAME => call.run(|_: GetSession| self.session(by)).await,
            LogIn::NAME => call.run(|request| self.log_in(call, request)).await,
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
            Manage::NAME => call.run(|request| self.manage(by, request)).await,
            GetPast::NAME => call.run(|request| self.past(by, request)).await,
            GetDeletions::NAME => call.run(|request| self.deletions(by, request)).await,
            PlanUndo::NAME => call.run(|request| self.plan_undo(by, request)).await,
            Undo::NAME => call.run(|request| self.undo(by, request)).await,
            _ => Err(Refusal::new(Code::NotFound, "a member's console has no such route")),
        }
    }

    async fn session(&self, by: &Caller) -> Result<Session, Refusal> {
        let user = match self.member.authenticator().require_user_for_status(by).await {
            Ok(Identity::User { name, .. }) => Some(name),
            _ => None,
        };
        let (auth_enabled, can_write) =
            (self.member.authenticator().auth_enabled(), self.settings.can_write);
        let max_put_bytes = Some(self.settings.max_put_bytes);
        Ok(Session { auth_enabled, user, can_write, is_demo: false, max_put_bytes })
    }

    async fn log_in(&self, call: &Call, LogIn { name, password }: LogIn) -> Result<Token, Refusal> {
        let address = call.head.extensions.get::<Remote>().and_then(|it| Some(it.address?.ip()));
        let _turn = self.reporter.callers.console_login(address, call.body.len()).await?;
        let request = AuthenticateRequest { name, password };
        Ok(Token { token: self.member.authenticate(&caller(call, None), request).await?.token })
    }
}

/// The connection is the browser's own, so its certificate names a user as it does for gRPC.
fn caller(call: &Call, auditor: Option<Arc<dyn Auditor>>) -> Caller {
    let token = call.header("authorization").map(|it| it.strip_prefix("Bearer ").unwrap_or(it));
    let remote = call.head.extensions.get::<Remote>();
    let common_name = remote.and_then(|remote| remote.common_name.as_deref()).map(str::to_owned);
    Caller::Client(Credentials { token: token.map(str::to_owned), common_name, auditor })
}
