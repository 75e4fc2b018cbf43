//! etcd's gRPC services, from the table of RPCs, and gRPC's own for health and reflection.
//!
//! The other files have the calls that are more than a request and a whole response. A
//! [`Method`] only translates a call and forwards it to the [`Node`], which decides what the
//! request does, the same for every host. Unknown methods are answered with `Unimplemented`, as
//! clients expect of a server that lacks them.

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
use coracle_core::node::{LeaderLoss, Node};
use coracle_core::rpcs::{Cost, Properties};
use coracle_gateway::metrics::{ClientVersions, Counters, Rpc};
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
use crate::callers::{Demand, Pass, Session};
use crate::front::call::{Abort, Call, Status};
use crate::front::slow::SlowLog;
use crate::front::traces::Traces;
use crate::front::{credentials, unknown_method};
use crate::supervised::intercept::Interceptor;
pub(crate) use watch::WatchSends;

/// One RPC.
pub(crate) struct Method {
    /// With its package, such as `etcdserverpb.KV`.
    pub(crate) service: &'static str,
    pub(crate) name: &'static str,
    /// `/service/name`.
    pub(crate) path: &'static str,
    /// The label `grpc_type` in metrics.
    pub(crate) kind: &'static str,
    pub(crate) properties: Properties,
    run: fn(Context, Call) -> BoxFuture<'static, ()>,
}

/// What a method needs to answer a call.
pub(crate) struct Context {
    member: Arc<Node>,
    outlook: watch_channel::Receiver<Outlook>,
    /// Becomes false when the server is about to stop.
    serving: watch_channel::Receiver<bool>,
    watch_sends: Arc<WatchSends>,
    /// Whether the client wants an error from a member without a leader (W-06).
    requires_leader: bool,
    cost: Cost,
    /// The caller of a stream.
    session: Option<Arc<Session>>,
    /// A planned stop waits for the calls that have this.
    _short_call: Option<TaskTrackerToken>,
}

/// A method of a kind in the table of RPCs. If a client resets a call, its future is dropped.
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
                    responses.unless_gone(context.admit(&mut request)).await??;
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
                // Authentication may be enabled while the stream is open.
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

pub(crate) const SERVICES: [&[Method]; 4] =
    [coracle_core::rpcs!(methods), &health::METHODS, &reflection::V1, &reflection::V1_ALPHA];

/// The methods that etcd lacks. Reflection and the metrics of calls leave them out.
pub(crate) const OWN: &[Method] = &[
    method!("coraclepb.History" "Moment" unary moment
        { effect: Read, audit: Read, cost: Other }),
    method!("coraclepb.History" "EndBackup" unary end_backup
        { effect: Write, audit: Action, cost: Other }),
];

/// All methods by path, with their counters.
pub(crate) struct Router {
    member: Arc<Node>,
    by_path: HashMap<&'static str, (&'static Method, Arc<Counters>)>,
    outlook: watch_channel::Receiver<Outlook>,
    serving: watch_channel::Receiver<bool>,
    slow: Arc<SlowLog>,
    audit: Arc<Audit>,
    client_versions: ClientVersions,
    watch_sends: Arc<WatchSends>,
    /// `None` without `--enable-distributed-tracing`.
    traces: Option<Arc<Traces>>,
    /// The running unary calls that do not wait for other clients.
    pub(crate) short_calls: TaskTracker,
    interceptor: Option<Interceptor>,
}

impl Router {
    /// `outlook` is updated by [`keep_looking`]; `serving` becomes false when the server stops.
    /// `reflection` adds the reflection service.
    pub(crate) fn new(
        member: Arc<Node>,
        outlook: watch_channel::Receiver<Outlook>,
        serving: watch_channel::Receiver<bool>,
        slow: Arc<SlowLog>,
        audit: Arc<Audit>,
        reflection: bool,
        traces: Option<Arc<Traces>>,
    ) -> Router {
        let is_on =
            |methods: &&[Method]| reflection || !methods[0].service.starts_with("grpc.reflection.");
        let methods = SERVICES.into_iter().filter(is_on).flatten().chain(OWN);
        let by_path = methods.map(|method| (method.path, (method, Arc::default()))).collect();
        let (client_versions, watch_sends, short_calls) = Default::default();
        Router {
            member,
            by_path,
            outlook,
            serving,
            slow,
            audit,
            client_versions,
            watch_sends,
            traces,
            short_calls,
            interceptor: Interceptor::of_process(),
        }
    }

    /// Returns the work of a call, or the call with an error.
    #[allow(clippy::result_large_err)] // The call is handed back once, not propagated.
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

    #[allow(clippy::result_large_err)] // As `route`.
    fn serve(
        &self,
        method: &Method,
        counters: &Arc<Counters>,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        let properties = method.properties;
        let call = call.classified(&self.audit, method.path, properties);
        let call = call.counted(counters.clone(), |headers| {
            Some(self.traces.as_ref()?.call(method.service, method.name, headers))
        });
        let outlook = *self.outlook.borrow();
        if outlook.is_learner && self.member.reporter().is_learner() && !properties.learners {
            return Err((call, Error::NotSupportedForLearner.into()));
        }
        match call.metadata_bytes("client-api-version").map(std::str::from_utf8).transpose() {
            Ok(version) => self.client_versions.count(version, method.kind == "unary"),
            Err(_) => return Err((call, Error::InvalidClientAPIVersion.into())),
        }
        // Streams that are open already end only after a longer time without a leader. `outlook` is
        // checked first; a leader that was found since its last update counts as well.
        let has_leader = || outlook.has_leader || self.member.has_leader();
        let requires_leader = call.metadata("hasleader") == Some("true");
        if requires_leader && !has_leader() {
            return Err((call, Error::NoLeader.into()));
        }
        let is_short = method.kind == "unary" && !properties.blocks;
        let context = Context {
            member: self.member.clone(),
            outlook: self.outlook.clone(),
            serving: self.serving.clone(),
            watch_sends: self.watch_sends.clone(),
            requires_leader,
            cost: properties.cost,
            session: None,
            _short_call: is_short.then(|| self.short_calls.token()),
        };
        Ok((method.run)(context, call.watched(self.slow.clone(), method.path)))
    }

    /// How long sending on watch streams takes.
    pub(crate) fn watch_sends(&self) -> &WatchSends {
        &self.watch_sends
    }

    pub(crate) fn client_versions(&self) -> &ClientVersions {
        &self.client_versions
    }
}

impl CallCounters for Router {
    fn rpcs(&self) -> Vec<Rpc<'_>> {
        let methods = SERVICES.into_iter().flatten();
        let rpcs = methods.filter_map(|method| {
            let (_, counters) = self.by_path.get(method.path)?;
            let Method { service, name, kind, .. } = *method;
            Some(Rpc { service, name, kind, counters })
        });
        rpcs.collect()
    }
}

impl Context {
    /// The client's credentials, which are not read while authentication is disabled.
    fn caller(&self, call: &Call) -> Caller {
        match self.member.authenticator().auth_enabled() {
            true => credentials(call),
            false => Caller::Client(Credentials { auditor: call.auditor(), ..<_>::default() }),
        }
    }

    /// Waits until the caller's limits allow the `request` of a stream.
    async fn admit(&self, request: &mut (impl prost::Message + 'static)) -> Result<(), Error> {
        let mut pass = Pass::default();
        let size = request.encoded_len();
        let demand = Demand::of(self.cost, request, size);
        pass.enter(self.session.clone(), demand).await?;
        pass.answered(&|| 0);
        Ok(())
    }

    /// Waits until the caller's limits allow a stream to send `message`.
    async fn pace(&self, message: &impl prost::Message) {
        if let Some(session) = &self.session {
            session.pace(|| message.encoded_len()).await;
        }
    }

    async fn unless_disconnected(
        &self,
        work: BoxFuture<'_, Result<(), Abort>>,
    ) -> Result<(), Abort> {
        match &self.session {
            Some(session) => session.unless_ended(work).await,
            None => work.await,
        }
    }

    /// Runs the work of a stream, and ends it if it requires a leader and the member has lost it.
    async fn unless_leader_lost(
        &self,
        work: impl Future<Output = Result<(), Abort>>,
    ) -> Result<(), Abort> {
        let mut outlook = self.outlook.clone();
        let lost = async { outlook.wait_for(|outlook| outlook.leader_lost).await.is_ok() };
        tokio::select! {
            ended = work => ended,
            true = lost, if self.requires_leader => Err(Error::NoLeader.into()),
        }
    }

    fn is_learner(&self) -> bool {
        // The outlook may be from before the promotion.
        self.outlook.borrow().is_learner && self.member.reporter().is_learner()
    }
}

/// The node's state when it was last checked. Checking it for every call would cost too much.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outlook {
    pub(crate) has_leader: bool,
    /// See [`LeaderLoss`].
    leader_lost: bool,
    is_learner: bool,
}

/// Checks the node for ever, ten times per election timeout: a member that has just found its
/// leader must not reject its first clients.
pub(crate) async fn keep_looking(
    member: Arc<Node>,
    election_timeout: Duration,
    outlook: watch_channel::Sender<Outlook>,
) {
    let pause = election_timeout / LeaderLoss::LOOKS_PER_TIMEOUT;
    let mut looks = interval(pause.max(Duration::from_millis(1)));
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut loss = LeaderLoss::default();
    loop {
        looks.tick().await;
        let has_leader = member.has_leader();
        let (leader_lost, is_learner) = (loss.look(has_leader), member.reporter().is_learner());
        let seen = Outlook { has_leader, leader_lost, is_learner };
        outlook.send_if_modified(|former| std::mem::replace(former, seen) != seen);
    }
}
