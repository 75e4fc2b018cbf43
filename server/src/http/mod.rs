//! Plain HTTP on the client port: the JSON gateway, health checks, version and metrics.
//!
//! ```text
//! request ─► whitelist, CORS ─► /v3/…  gateway (websocket)   /health, /livez, /readyz  health
//!                               /metrics  metrics            /debug/vars  vars
//!                               /openapi.json                /debug/pprof/…  profile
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
use coracle_core::node::{ETCD_VERSION, Node};
use coracle_core::sync::Mutex;
use coracle_gateway::health::{self, HealthCounters};
pub(crate) use coracle_gateway::responses::version_body;
use coracle_gateway::responses::{
    JSON, Query, TEXT_PLAIN, error, not_found, ok_response, only_get,
};
use coracle_gateway::{ErrorFormat, openapi};
use coracle_net::socket::RemoteInfo;
use futures_util::FutureExt;
use http::header::{LOCATION, ORIGIN};
use http::{HeaderValue, Method, Request, Response, StatusCode, request};

use self::access::AccessPolicy;
use self::gateway::Gateway;
use crate::audit::Audit;
use crate::backup::BackupStatus;
use crate::callers::Callers;
use crate::config::HttpConfig;
use crate::config::gates::FeatureGates;
use crate::console::{Console, MemberReporter};
use crate::front::body::{HttpReply, RequestBody, ResponseBody, full};
use crate::front::{HttpEndpoints, ListenerSettings};
use crate::rpc::Router;
use crate::security::expiry::CertificateExpiries;

/// Serves the plain HTTP endpoints.
pub(crate) struct HttpService {
    member: Arc<Node>,
    router: Arc<Router>,
    callers: Arc<Callers>,
    access: AccessPolicy,
    /// The JSON gateway, or `None` without `--enable-grpc-gateway`.
    gateway: Option<Arc<Gateway>>,
    /// The console, or `None` without `--listen-console-urls`.
    pub(crate) console: Option<Console>,
    health: HealthCounters,
    certificate_expiries: CertificateExpiries,
    backup: BackupStatus,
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
        config: &HttpConfig,
        gates: FeatureGates,
        max_message_bytes: usize,
        max_concurrent_streams: u32,
    ) -> HttpService {
        let form =
            if config.gateway_error_key { ErrorFormat::WithErrorKey } else { ErrorFormat::Current };
        let gateway = Gateway::new(router.clone(), max_message_bytes, max_concurrent_streams, form);
        HttpService {
            access: AccessPolicy::new(&config.host_whitelist, &config.cors),
            gateway: config.enable_grpc_gateway.then(|| Arc::new(gateway)),
            console: None,
            health: HealthCounters::default(),
            gates,
            certificate_expiries: reporter.certificate_expiries.clone(),
            backup: reporter.backup.clone(),
            dry_runs: reporter.dry_runs.clone(),
            audit: reporter.audit.clone(),
            extensive_metrics: config.extensive_metrics,
            pprof: config.pprof,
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
                return full_response(self.metrics_endpoint(&head).await).into();
            }
            HttpEndpoints::Console => match &self.console {
                // Boxed, so that the console's future does not enlarge that of every HTTP request.
                Some(console) => return console.respond(request).boxed().await,
                None => return full_response(not_found()).into(),
            },
            HttpEndpoints::Client => {}
        }
        rewrite_legacy_path(&mut request);
        if let Some(rejection) = self.rejection(&request) {
            return full_response(rejection).into();
        }
        let origin = request.headers().get(ORIGIN).cloned();
        let mut reply = if request.method() == Method::OPTIONS {
            Response::new(full(Bytes::new())).into()
        } else {
            self.client_endpoint(request).await
        };
        self.access.allow_origin(origin, &mut reply.response);
        reply
    }

    /// The response that rejects the request; `None` if it is allowed.
    fn rejection(&self, request: &Request<RequestBody>) -> Option<Response<Bytes>> {
        let remote = request.extensions().get::<RemoteInfo>().cloned().unwrap_or_default();
        if !remote.secure {
            return self.access.rejection(request.uri(), request.headers());
        }
        // The JSON gateway cannot identify a user by certificate. Reject such a client rather than
        // treat it as anonymous.
        let by_certificate =
            remote.common_name.is_some() && self.member.authenticator().auth_enabled();
        let is_json = self.gateway.is_some() && request.uri().path().starts_with("/v3/");
        let text = "CommonName of client sending a request against gateway will be ignored and \
                    not used as expected";
        (by_certificate && is_json).then(|| error(StatusCode::BAD_REQUEST, text))
    }

    async fn client_endpoint(&self, request: Request<RequestBody>) -> HttpReply {
        let (head, body) = request.into_parts();
        let path = head.uri.path();
        if path.starts_with("/v3/")
            && let Some(gateway) = &self.gateway
        {
            if websocket::is_upgrade_request(&head.headers) {
                return websocket::accept(gateway, head);
            }
            return gateway.respond(&head, body).await.into();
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
