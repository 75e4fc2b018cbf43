//! Plain HTTP on the client port: the JSON gateway, health checks, version and metrics.
//!
//! ```text
//! request ─► whitelist, browsers ─► /v3/…  gateway (websocket)   /health, /livez, /readyz  health
//!                                   /metrics  metrics            /debug/vars  vars
//!                                   /openapi.json                /debug/pprof/…  profile
//! ```

mod access;
mod gateway;
pub(crate) mod metrics;
mod profile;
mod vars;
mod websocket;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use coracle_api::console::RecoveryDryRuns;
use coracle_core::auth::{Caller, Credentials};
use coracle_core::error::Error;
use coracle_core::node::{ETCD_VERSION, Node};
use coracle_core::sync::Mutex;
use coracle_gateway::health::{self, HealthCounters};
pub(crate) use coracle_gateway::responses::version_body;
use coracle_gateway::responses::{
    JSON, Query, TEXT_PLAIN, error, not_found, ok_response, only_get,
};
use coracle_gateway::{ErrorFormat, http_status, openapi};
use coracle_net::socket::RemoteInfo;
use futures_util::FutureExt;
use http::header::{AUTHORIZATION, LOCATION};
use http::{HeaderValue, Method, Request, Response, StatusCode, request};

use self::gateway::Gateway;
use crate::audit::Audit;
use crate::backup::BackupStatus;
use crate::callers::Callers;
use crate::config::Config;
use crate::config::gates::FeatureGates;
use crate::console::{Console, MemberReporter};
use crate::front::body::{HttpReply, RequestBody, ResponseBody, full};
use crate::front::{HttpEndpoints, ListenerSettings};
use crate::rpc::Router;
use crate::security::browsers::{BrowserPolicy, BrowserRejection, is_cross_origin};
use crate::security::expiry::CertificateExpiries;
use crate::standby::StandbyMonitor;

/// Serves the plain HTTP endpoints.
pub(crate) struct HttpService {
    member: Arc<Node>,
    router: Arc<Router>,
    callers: Arc<Callers>,
    host_whitelist: Vec<String>,
    browsers: BrowserPolicy,
    /// The JSON gateway, or `None` without `--enable-grpc-gateway`.
    gateway: Option<Arc<Gateway>>,
    /// The console, or `None` without `--listen-console-urls`.
    pub(crate) console: Option<Console>,
    health: HealthCounters,
    certificate_expiries: CertificateExpiries,
    backup: BackupStatus,
    standby: Arc<StandbyMonitor>,
    dry_runs: Arc<Mutex<RecoveryDryRuns>>,
    audit: Arc<Audit>,
    gates: FeatureGates,
    /// Whether `--metrics=extensive` is set.
    extensive_metrics: bool,
    pprof: bool,
    /// Number of times `/metrics` has been scraped.
    scrapes: AtomicU64,
}

impl HttpService {
    pub(crate) fn new(
        member: Arc<Node>,
        router: Arc<Router>,
        reporter: &MemberReporter,
        config: &Config,
        max_message_bytes: usize,
    ) -> HttpService {
        let Config { http, max_concurrent_streams: max_streams, .. } = config;
        let form =
            if http.gateway_error_key { ErrorFormat::WithErrorKey } else { ErrorFormat::Current };
        let gateway = Gateway::new(router.clone(), max_message_bytes, *max_streams, form);
        HttpService {
            host_whitelist: http.host_whitelist.clone(),
            browsers: BrowserPolicy::of_member(config),
            gateway: http.enable_grpc_gateway.then(|| Arc::new(gateway)),
            console: None,
            health: HealthCounters::default(),
            gates: config.gates.clone(),
            certificate_expiries: reporter.certificate_expiries.clone(),
            backup: reporter.backup.clone(),
            standby: reporter.standby.clone(),
            dry_runs: reporter.dry_runs.clone(),
            audit: reporter.audit.clone(),
            extensive_metrics: http.extensive_metrics,
            pprof: http.pprof,
            scrapes: AtomicU64::new(0),
            member,
            router,
            callers: reporter.callers.clone(),
        }
    }

    /// Runs the health checks once, so that the metrics have results before the first request.
    pub(crate) async fn check_health(&self) {
        self.health.initialize(&self.member).await;
    }

    /// Responds to a request from a listener with `settings`.
    pub(crate) async fn respond(
        &self,
        settings: ListenerSettings,
        mut request: Request<RequestBody>,
    ) -> HttpReply {
        match settings.http {
            HttpEndpoints::Nothing => {
                let text = "invalid gRPC request content-type";
                return full_response(error(StatusCode::UNSUPPORTED_MEDIA_TYPE, text)).into();
            }
            HttpEndpoints::Metrics => {
                let (head, _) = request.into_parts();
                let page = match self.browsers.check(&head) {
                    Ok(()) => self.metrics_endpoint(&head).await,
                    Err(rejection) => rejection.response(),
                };
                return full_response(page).into();
            }
            HttpEndpoints::Console => match &self.console {
                // Boxed, so that the console's future does not enlarge that of every HTTP request.
                Some(console) => return console.respond(request).boxed().await,
                None => return full_response(not_found()).into(),
            },
            HttpEndpoints::Client => {}
        }
        rewrite_legacy_path(&mut request);
        let (head, body) = request.into_parts();
        if let Some(rejection) = self.rejection(&head) {
            return full_response(rejection).into();
        }
        let origin = match self.is_open_to_all_pages(&head) {
            true => Some(HeaderValue::from_static("*")),
            false => self.browsers.allowed_origin(&head),
        };
        let mut reply = if head.method == Method::OPTIONS {
            // As in etcd, a preflight fails by lacking the CORS headers.
            Response::new(full(Bytes::new())).into()
        } else if let Err(rejection) = self.check_browser(&head) {
            return full_response(rejection.response()).into();
        } else {
            self.client_endpoint(head, body).await
        };
        if let Some(origin) = origin {
            access::allow_origin(origin, reply.response.headers_mut());
        }
        reply
    }

    /// Fails if a browser sent the request for a page that may not use the client port.
    pub(crate) fn check_browser(&self, head: &request::Parts) -> Result<(), BrowserRejection> {
        if self.is_open_to_all_pages(head) { Ok(()) } else { self.browsers.check(head) }
    }

    fn is_open_to_all_pages(&self, head: &request::Parts) -> bool {
        self.browsers.defers_to_authentication(head) && self.member.authenticator().auth_enabled()
    }

    /// The response with which etcd rejects the request; `None` if it is allowed.
    fn rejection(&self, head: &request::Parts) -> Option<Response<Bytes>> {
        let remote = head.extensions.get::<RemoteInfo>().cloned().unwrap_or_default();
        if !remote.secure {
            return access::whitelist_rejection(&self.host_whitelist, head);
        }
        // The JSON gateway cannot identify a user by certificate. Reject such a client rather than
        // treat it as anonymous.
        let by_certificate =
            remote.common_name.is_some() && self.member.authenticator().auth_enabled();
        let is_json = self.gateway.is_some() && head.uri.path().starts_with("/v3/");
        let text = "CommonName of client sending a request against gateway will be ignored and \
                    not used as expected";
        (by_certificate && is_json).then(|| error(StatusCode::BAD_REQUEST, text))
    }

    async fn client_endpoint(&self, head: request::Parts, body: RequestBody) -> HttpReply {
        let path = head.uri.path();
        if path.starts_with("/v3/")
            && let Some(gateway) = &self.gateway
        {
            if websocket::is_upgrade_request(&head.headers) {
                // A page must not keep a socket for the time when authentication is disabled.
                let (is_allowed, member) =
                    (self.browsers.check(&head).is_ok(), self.member.clone());
                let may_send = move || is_allowed || member.authenticator().auth_enabled();
                return websocket::accept(gateway, head, Box::new(may_send));
            }
            return gateway.respond(&head, body).await.into();
        }
        let is_debug = path == "/debug/vars" || (self.pprof && path.starts_with("/debug/pprof"));
        if is_debug && let Err(denial) = self.require_root(&head).await {
            let status = match denial {
                Error::UserEmpty | Error::AuthOldRevision => StatusCode::UNAUTHORIZED,
                _ => StatusCode::from_u16(http_status(denial.code() as u32))
                    .unwrap_or(StatusCode::FORBIDDEN),
            };
            let text = format!("{}; send a root user's token as Authorization", denial.message());
            return full_response(error(status, &text)).into();
        }
        let page = match path {
            "/version" => only_get(&head.method, || ok_response(JSON, version_body(&self.member))),
            "/openapi.json" if self.gateway.is_some() => {
                only_get(&head.method, || ok_response(JSON, openapi::document(ETCD_VERSION)))
            }
            "/debug/vars" => only_get(&head.method, || vars::vars(&self.member.info())),
            "/debug/pprof" if self.pprof => redirect("/debug/pprof/"),
            _ if self.pprof && path.starts_with("/debug/pprof/") => {
                profile::respond(path, &Query(head.uri.query().unwrap_or_default())).await
            }
            _ => self.metrics_endpoint(&head).await,
        };
        full_response(page).into()
    }

    /// Fails if authentication is enabled and the client lacks the root role.
    async fn require_root(&self, head: &request::Parts) -> Result<(), Error> {
        let token = head.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let token = token.map(|it| it.strip_prefix("Bearer ").unwrap_or(it).to_owned());
        // A browser presents its user's certificate for any page.
        let remote = head.extensions.get::<RemoteInfo>().filter(|_| !is_cross_origin(head));
        let common_name = remote.and_then(|it| it.common_name.as_deref()).map(str::to_owned);
        let by = Caller::Client(Credentials { token, common_name, ..Credentials::default() });
        match self.member.inspector().permissions(&by).await? {
            Some(_restricted) => Err(Error::PermissionDenied),
            None => Ok(()),
        }
    }

    /// The endpoints that are also served on `--listen-metrics-urls`.
    async fn metrics_endpoint(&self, head: &request::Parts) -> Response<Bytes> {
        let query = Query(head.uri.query().unwrap_or_default());
        let path = head.uri.path();
        if path == "/metrics" {
            return metrics::metrics(self);
        }
        if !health::is_health_path(path) {
            return not_found();
        }
        health::serve(&self.member, &self.health, &head.method, path, &query).await
    }
}

/// Maps the gateway's old paths (`/v3beta/`) to the current ones.
fn rewrite_legacy_path(request: &mut Request<RequestBody>) {
    let Some(rest) = request.uri().path().strip_prefix("/v3beta/") else { return };
    if let Ok(uri) = format!("/v3/{rest}").parse() {
        *request.uri_mut() = uri;
    }
}

fn full_response(page: Response<Bytes>) -> Response<ResponseBody> {
    page.map(full)
}

fn redirect(path: &'static str) -> Response<Bytes> {
    let mut response = ok_response(TEXT_PLAIN, "");
    *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
    response.headers_mut().insert(LOCATION, HeaderValue::from_static(path));
    response
}
