//! etcd's gRPC services, generated from the RPC table, and the standard gRPC health and reflection
//! services.
//!
//! The submodules implement the streaming calls, and the unary calls that need special handling. A
//! [`Method`] only translates a call and forwards it to the [`Node`], which implements the request
//! identically for every host. Unknown methods fail with `Unimplemented`, as clients expect.

mod health;
mod kv;
mod reflection;
mod sessions;
mod streams;
mod watch;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use coracle_core::auth::{Caller, Credentials};
use coracle_core::error::Error;
use coracle_core::node::{LeaderLossDetector, Node};
use coracle_core::rpcs::{Cost, Properties};
use coracle_gateway::metrics::{ClientVersions, RpcCounters, RpcMetrics};
use futures_util::future::BoxFuture;
use tokio::sync::watch as watch_channel;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use self::kv::{delete_range, put, range, txn};
use self::sessions::{campaign_in, lock, proclaim};
use self::streams::{lease_keep_alive, observe, range_stream, snapshot};
use self::watch::watch;
use crate::activity::CallCounters;
use crate::audit::Audit;
use crate::callers::{CallerSession, Permit, RequestClass};
use crate::front::call::{Call, Status, StreamAbort};
use crate::front::slow_log::SlowLog;
use crate::front::traces::CallTracer;
use crate::front::{credentials, is_from_standby, unknown_method};
use crate::supervised::intercept::Interceptor;
pub(crate) use watch::WatchSendMetrics;

/// An RPC method and its handler.
pub(crate) struct Method {
    /// The service name with its package, such as `etcdserverpb.KV`.
    pub(crate) service: &'static str,
    pub(crate) name: &'static str,
    /// The gRPC path, `/service/name`.
    pub(crate) path: &'static str,
    /// The value of the `grpc_type` label in metrics.
    pub(crate) kind: &'static str,
    pub(crate) properties: Properties,
    run: fn(CallContext, Call) -> BoxFuture<'static, ()>,
}

/// What a method needs to serve a call.
pub(crate) struct CallContext {
    member: Arc<Node>,
    node_status: watch_channel::Receiver<CachedNodeStatus>,
    /// Becomes false when the server is about to stop.
    serving: watch_channel::Receiver<bool>,
    watch_send_metrics: Arc<WatchSendMetrics>,
    /// Whether the client wants an error if the member has no leader (W-06).
    requires_leader: bool,
    cost: Cost,
    /// The caller's session, which is set for streaming calls.
    session: Option<Arc<CallerSession>>,
    /// A graceful shutdown waits for the calls that hold this token.
    _shutdown_token: Option<TaskTrackerToken>,
}

/// Builds a `Method` from a row of the RPC table, according to its kind. If a client resets a call,
/// its future is dropped.
macro_rules! method {
    ($service:literal $name:literal unary $method:ident $columns:tt) => {
        $crate::rpc::method!(@ $service $name $columns "unary", |context, call| {
            Box::pin(async move {
                let by = context.caller(&call);
                call.unary(|request| context.member.$method(&by, request)).await;
            })
        })
    };
    ($service:literal $name:literal by_host $function:ident $columns:tt) => {
        $crate::rpc::method!(@ $service $name $columns "unary", |context, call| {
            Box::pin($function(context, call))
        })
    };
    ($service:literal $name:literal server_stream $function:ident $columns:tt) => {
        $crate::rpc::method!(@ $service $name $columns "server_stream", |mut context, call| {
            Box::pin(async move {
                let by = context.caller(&call);
                let session = call.session();
                let (mut requests, mut responses) = call.stream();
                context.session = session.await;
                let work = async {
                    let mut request = requests.first().await?;
                    responses.unless_client_gone(context.admit(&mut request)).await??;
                    $function(&context, by, request, &mut responses).await
                };
                let ended = context.unless_disconnected(Box::pin(work)).await;
                responses.finish(ended);
            })
        })
    };
    ($service:literal $name:literal bidi_stream $function:ident $columns:tt) => {
        $crate::rpc::method!(@ $service $name $columns "bidi_stream", |mut context, call| {
            Box::pin(async move {
                // Always read the credentials: authentication may be enabled while the stream is
                // open.
                let by = $crate::front::credentials(&call);
                let session = call.session();
                let (requests, mut responses) = call.stream();
                context.session = session.await;
                let work = $function(&context, by, requests, &mut responses);
                let ended = context.unless_disconnected(Box::pin(work)).await;
                responses.finish(ended);
            })
        })
    };
    (@ $service:literal $name:literal { $($columns:tt)* } $kind:expr, $run:expr) => {
        $crate::rpc::Method {
            service: $service,
            name: $name,
            path: concat!("/", $service, "/", $name),
            kind: $kind,
            properties: coracle_api::rpc_properties!($($columns)*),
            run: $run,
        }
    };
}
use method;

macro_rules! methods {
    ($($service:literal $field:ident $package:ident {$(
        $name:literal $kind:ident $function:ident $(($request:ident) -> $response:ident)?
        $($json:literal)* { $($columns:tt)* }
    )*})*) => {
        &[$($(method!($service $name $kind $function { $($columns)* }),)*)*]
    };
}

pub(crate) const SERVICES: [&[Method]; 4] = [
    coracle_core::rpcs!(methods),
    &health::METHODS,
    &reflection::V1_METHODS,
    &reflection::V1_ALPHA_METHODS,
];

/// Coracle's own methods, which etcd lacks. Reflection and the call metrics omit them.
pub(crate) const CORACLE_METHODS: &[Method] = &[
    method!("coraclepb.History" "Moment" unary moment
        { effect: Read, audit: Read, cost: Other }),
    method!("coraclepb.History" "EndBackup" unary end_backup
        { effect: Write, audit: Action, cost: Other }),
    method!("coraclepb.Standby" "Status" unary standby_status
        { effect: Read, audit: Read, cost: Monitoring, learners: true, retry: true }),
    method!("coraclepb.Standby" "Control" unary standby_control
        { effect: Write, audit: Action, cost: Other, blocks: true }),
];

/// All methods by path, with their counters.
pub(crate) struct Router {
    member: Arc<Node>,
    by_path: HashMap<&'static str, (&'static Method, Arc<RpcCounters>)>,
    node_status: watch_channel::Receiver<CachedNodeStatus>,
    serving: watch_channel::Receiver<bool>,
    slow_log: Arc<SlowLog>,
    audit: Arc<Audit>,
    client_versions: ClientVersions,
    watch_send_metrics: Arc<WatchSendMetrics>,
    /// The tracer, or `None` without `--enable-distributed-tracing`.
    tracer: Option<Arc<CallTracer>>,
    /// Tracks the in-flight unary calls that a graceful shutdown waits for. Calls that block on
    /// other clients, such as `Lock`, are excluded.
    pub(crate) nonblocking_calls: TaskTracker,
    interceptor: Option<Interceptor>,
}

impl Router {
    /// `node_status` is updated by [`poll_node_status`]; `serving` becomes false when the server
    /// stops. `reflection` adds the reflection service.
    pub(crate) fn new(
        member: Arc<Node>,
        node_status: watch_channel::Receiver<CachedNodeStatus>,
        serving: watch_channel::Receiver<bool>,
        slow_log: Arc<SlowLog>,
        audit: Arc<Audit>,
        reflection: bool,
        tracer: Option<Arc<CallTracer>>,
    ) -> Router {
        let is_on =
            |methods: &&[Method]| reflection || !methods[0].service.starts_with("grpc.reflection.");
        let methods = SERVICES.into_iter().filter(is_on).flatten().chain(CORACLE_METHODS);
        let by_path = methods.map(|method| (method.path, (method, Arc::default()))).collect();
        let (client_versions, watch_send_metrics, nonblocking_calls) = Default::default();
        Router {
            member,
            by_path,
            node_status,
            serving,
            slow_log,
            audit,
            client_versions,
            watch_send_metrics,
            tracer,
            nonblocking_calls,
            interceptor: Interceptor::for_process(),
        }
    }

    /// Returns the future that serves `call`, or gives `call` back with the status that rejects it.
    #[allow(clippy::result_large_err)] // The large `Err` is returned once, not propagated.
    pub(crate) fn route(
        &self,
        path: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        let Some((method, counters)) = self.by_path.get(path) else {
            let known =
                |service: &str| self.by_path.values().any(|(method, _)| method.service == service);
            return Err((call, unknown_method(path, known)));
        };
        let serve = |call| self.serve(method, counters, call);
        match self.interceptor {
            None => serve(call),
            Some(interceptor) => interceptor.wrap(method.name, method.kind == "unary", call, serve),
        }
    }

    #[allow(clippy::result_large_err)] // Same signature as `route`.
    fn serve(
        &self,
        method: &Method,
        counters: &Arc<RpcCounters>,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        let properties = method.properties;
        let call = call.with_properties(&self.audit, method.path, properties);
        let call = call.with_counters(counters.clone(), |headers| {
            Some(self.tracer.as_ref()?.start_call(method.service, method.name, headers))
        });
        let node_status = *self.node_status.borrow();
        if node_status.is_learner && self.member.reporter().is_learner() && !properties.learners {
            return Err((call, Error::NotSupportedForLearner.into()));
        }
        match call.metadata_bytes("client-api-version").map(std::str::from_utf8).transpose() {
            Ok(version) => self.client_versions.count(version, method.kind == "unary"),
            Err(_) => return Err((call, Error::InvalidClientAPIVersion.into())),
        }
        // Reject a new call that requires a leader immediately; open streams are closed only after
        // a longer time without a leader. The cached status may be stale, so check the node if it
        // shows no leader.
        let has_leader = || node_status.has_leader || self.member.can_commit();
        let requires_leader = call.metadata("hasleader") == Some("true");
        if requires_leader && !has_leader() {
            return Err((call, Error::NoLeader.into()));
        }
        let is_short = method.kind == "unary" && !properties.blocks;
        let context = CallContext {
            member: self.member.clone(),
            node_status: self.node_status.clone(),
            serving: self.serving.clone(),
            watch_send_metrics: self.watch_send_metrics.clone(),
            requires_leader,
            cost: properties.cost,
            session: None,
            _shutdown_token: is_short.then(|| self.nonblocking_calls.token()),
        };
        Ok((method.run)(context, call.with_timer(self.slow_log.clone(), method.path)))
    }

    /// The send latencies of watch streams.
    pub(crate) fn watch_send_metrics(&self) -> &WatchSendMetrics {
        &self.watch_send_metrics
    }

    pub(crate) fn client_versions(&self) -> &ClientVersions {
        &self.client_versions
    }
}

impl CallCounters for Router {
    fn rpcs(&self) -> Vec<RpcMetrics<'_>> {
        let methods = SERVICES.into_iter().flatten();
        let rpcs = methods.filter_map(|method| {
            let (_, counters) = self.by_path.get(method.path)?;
            let Method { service, name, kind, .. } = *method;
            Some(RpcMetrics { service, name, kind, counters })
        });
        rpcs.collect()
    }
}

impl CallContext {
    /// The client's credentials. They are not parsed while authentication is disabled.
    fn caller(&self, call: &Call) -> Caller {
        match self.member.authenticator().auth_enabled() {
            true => credentials(call),
            false => Caller::Client(Credentials {
                auditor: call.auditor(),
                passes_fence: is_from_standby(call),
                ..<_>::default()
            }),
        }
    }

    /// Waits until the caller's rate limits admit a `request` received on a stream.
    async fn admit(&self, request: &mut (impl prost::Message + 'static)) -> Result<(), Error> {
        let mut permit = Permit::default();
        let size = request.encoded_len();
        let class = RequestClass::classify(self.cost, request, size);
        permit.acquire(self.session.clone(), class).await?;
        permit.record_success(&|| 0);
        Ok(())
    }

    /// Waits until the caller's rate limits allow a stream to send `message`.
    async fn throttle(&self, message: &impl prost::Message) {
        if let Some(session) = &self.session {
            session.throttle(|| message.encoded_len()).await;
        }
    }

    async fn unless_disconnected(
        &self,
        work: BoxFuture<'_, Result<(), StreamAbort>>,
    ) -> Result<(), StreamAbort> {
        match &self.session {
            Some(session) => session.unless_disconnected(work).await,
            None => work.await,
        }
    }

    /// Runs a stream's work, and fails it if the client requires a leader and the member has lost
    /// its leader.
    async fn abort_on_leader_loss(
        &self,
        work: impl Future<Output = Result<(), StreamAbort>>,
    ) -> Result<(), StreamAbort> {
        let mut node_status = self.node_status.clone();
        let lost =
            async { node_status.wait_for(|node_status| node_status.leader_lost).await.is_ok() };
        tokio::select! {
            result = work => result,
            true = lost, if self.requires_leader => Err(Error::NoLeader.into()),
        }
    }

    fn is_learner(&self) -> bool {
        // Confirm with the node, because the cached status may predate a promotion.
        self.node_status.borrow().is_learner && self.member.reporter().is_learner()
    }
}

/// The node's status at the last poll. Reading it from the node for every call would be too costly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CachedNodeStatus {
    pub(crate) has_leader: bool,
    /// Whether the member has been without a leader long enough to end streams; see
    /// [`LeaderLossDetector`].
    leader_lost: bool,
    is_learner: bool,
}

/// Refreshes the cached status forever, ten times per election timeout, so that a member that has
/// just found its leader does not reject its first clients.
pub(crate) async fn poll_node_status(
    member: Arc<Node>,
    election_timeout: Duration,
    node_status: watch_channel::Sender<CachedNodeStatus>,
) {
    let period = election_timeout / LeaderLossDetector::CHECKS_PER_TIMEOUT;
    let mut ticks = interval(period.max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut loss = LeaderLossDetector::default();
    loop {
        ticks.tick().await;
        let has_leader = member.can_commit();
        let (leader_lost, is_learner) = (loss.check(has_leader), member.reporter().is_learner());
        let current = CachedNodeStatus { has_leader, leader_lost, is_learner };
        node_status.send_if_modified(|former| std::mem::replace(former, current) != current);
    }
}
