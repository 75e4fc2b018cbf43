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
use coracle_api::console::DryRuns;
use coracle_core::node::{ETCD_VERSION, Node};
use coracle_core::sync::Mutex;
use coracle_gateway::health::{self, HealthCounters};
pub(crate) use coracle_gateway::pages::version_of;
use coracle_gateway::pages::{JSON, Query, TEXT, content, error, not_found, only_get};
use coracle_gateway::{ErrorForm, openapi};
use coracle_net::socket::Remote;
use futures_util::FutureExt;
use http::header::LOCATION;
use http::{HeaderValue, Method, Request, Response, StatusCode, request};

use self::access::Access;
use self::gateway::Gateway;
use crate::audit::Audit;
use crate::backup::BackupStatus;
use crate::callers::Callers;
use crate::config::HttpConfig;
use crate::config::gates::FeatureGates;
use crate::console::{Console, Reporter};
use crate::front::body::{Answer, RequestBody, ResponseBody, whole};
use crate::front::{Plain, Settings};
use crate::rpc::Router;
use crate::security::expiry::Expiries;

/// Answers plain HTTP requests.
pub(crate) struct Pages {
    member: Arc<Node>,
    router: Arc<Router>,
    callers: Arc<Callers>,
    access: Access,
    /// `None` without `--enable-grpc-gateway`.
    gateway: Option<Arc<Gateway>>,
    /// `None` without `--listen-console-urls`.
    pub(crate) console: Option<Console>,
    health: HealthCounters,
    expiries: Expiries,
    backup: BackupStatus,
    dry_runs: Arc<Mutex<DryRuns>>,
    audit: Arc<Audit>,
    gates: FeatureGates,
    extensive_metrics: bool,
    pprof: bool,
    scrapes: AtomicU64,
}

impl Pages {
    pub(crate) fn new(
        member: Arc<Node>,
        router: Arc<Router>,
        reporter: &Reporter,
        config: &HttpConfig,
        gates: FeatureGates,
        max_message_bytes: usize,
        max_concurrent_streams: u32,
    ) -> Pages {
        let form =
            if config.gateway_error_key { ErrorForm::WithErrorKey } else { ErrorForm::Current };
        let gateway = Gateway::new(router.clone(), max_message_bytes, max_concurrent_streams, form);
        Pages {
            access: Access::new(&config.host_whitelist, &config.cors),
            gateway: config.enable_grpc_gateway.then(|| Arc::new(gateway)),
            console: None,
            health: HealthCounters::default(),
            gates,
            expiries: reporter.expiries.clone(),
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
        self.health.fill(&self.member).await;
    }

    /// Answers a request from a listener with `settings`.
    pub(crate) async fn answer(
        &self,
        settings: Settings,
        mut request: Request<RequestBody>,
    ) -> Answer {
        match settings.http {
            Plain::Nothing => {
                let text = "invalid gRPC request content-type";
                return whole_page(error(StatusCode::UNSUPPORTED_MEDIA_TYPE, text)).into();
            }
            Plain::Metrics => {
                let (head, _) = request.into_parts();
                return whole_page(self.metrics_page(&head).await).into();
            }
            Plain::Console => match &self.console {
                // Boxed, so that its size does not add to that of every HTTP request.
                Some(console) => return console.answer(request).boxed().await,
                None => return whole_page(not_found()).into(),
            },
            Plain::Client => {}
        }
        modernise(&mut request);
        if let Some(refusal) = self.refusal(&request) {
            return whole_page(refusal).into();
        }
        let origin = access::origin(request.headers());
        let mut answer = if request.method() == Method::OPTIONS {
            Response::new(whole(Bytes::new())).into()
        } else {
            self.client_page(request).await
        };
        self.access.allow_origin(origin, &mut answer.response);
        answer
    }

    fn metrics_sources(&self) -> metrics::Sources<'_> {
        metrics::Sources {
            member: &self.member,
            router: &self.router,
            callers: &self.callers,
            health: &self.health,
            gates: &self.gates,
            expiries: &self.expiries,
            backup: &self.backup,
            dry_runs: &self.dry_runs,
            audit: &self.audit,
            extensive: self.extensive_metrics,
            scrapes: &self.scrapes,
        }
    }

    /// The response that rejects the request; `None` if it is allowed.
    fn refusal(&self, request: &Request<RequestBody>) -> Option<Response<Bytes>> {
        let remote = request.extensions().get::<Remote>().cloned().unwrap_or_default();
        if !remote.secure {
            return self.access.refusal(request.uri(), request.headers());
        }
        // The JSON gateway cannot identify a user by certificate, so such a client must not be
        // treated as anonymous.
        let by_certificate =
            remote.common_name.is_some() && self.member.authenticator().auth_enabled();
        let is_json = self.gateway.is_some() && request.uri().path().starts_with("/v3/");
        let text = "CommonName of client sending a request against gateway will be ignored and \
                    not used as expected";
        (by_certificate && is_json).then(|| error(StatusCode::BAD_REQUEST, text))
    }

    async fn client_page(&self, request: Request<RequestBody>) -> Answer {
        let (head, body) = request.into_parts();
        let path = head.uri.path();
        if path.starts_with("/v3/")
            && let Some(gateway) = &self.gateway
        {
            if websocket::is_asked_for(&head.headers) {
                return websocket::accept(gateway, head);
            }
            return gateway.answer(&head, body).await.into();
        }
        let page = match path {
            "/version" => only_get(&head.method, || content(JSON, version_of(&self.member))),
            "/openapi.json" if self.gateway.is_some() => {
                only_get(&head.method, || content(JSON, openapi::document(ETCD_VERSION)))
            }
            "/debug/vars" => only_get(&head.method, || vars::vars(&self.member.info())),
            "/debug/pprof" if self.pprof => redirect("/debug/pprof/"),
            _ if self.pprof && path.starts_with("/debug/pprof/") => {
                profile::page(path, &Query(head.uri.query().unwrap_or_default())).await
            }
            _ => self.metrics_page(&head).await,
        };
        whole_page(page).into()
    }

    /// The pages that are also served on `--listen-metrics-urls`.
    async fn metrics_page(&self, head: &request::Parts) -> Response<Bytes> {
        let query = Query(head.uri.query().unwrap_or_default());
        let path = head.uri.path();
        if path == "/metrics" {
            return metrics::metrics(&self.metrics_sources());
        }
        if !health::knows(path) {
            return not_found();
        }
        health::page(&self.member, &self.health, &head.method, path, &query).await
    }
}

/// Maps the gateway's old paths (`/v3beta/`) to the current ones.
fn modernise(request: &mut Request<RequestBody>) {
    let Some(rest) = request.uri().path().strip_prefix("/v3beta/") else { return };
    if let Ok(uri) = format!("/v3/{rest}").parse() {
        *request.uri_mut() = uri;
    }
}

fn whole_page(page: Response<Bytes>) -> Response<ResponseBody> {
    page.map(whole)
}

fn redirect(path: &'static str) -> Response<Bytes> {
    let mut response = content(TEXT, "");
    *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
    response.headers_mut().insert(LOCATION, HeaderValue::from_static(path));
    response
}
