//! The tasks of a [standby](crate::standby), and its handling of clients' requests.
//!
//! | module | runs on | job |
//! |---|---|---|
//! | `relay` | every member | forwards writes and lease calls, and linearizes reads |
//! | `control` | every member | passes commands to the leader, and handles its peers' requests |
//! | `lead` | the leader | chooses its work by the role; joins a primary |
//! | `session` | the leader | follows one member of the primary until something fails |
//! | `stream`, `watch`, `seeding` | a session | copies revisions from watches, or from a snapshot |
//! | `leases`, `accounts` | a session | copies leases and users |
//! | `verify` | the leader | compares hashes |
//! | `switchover`, `failover`, `fencing` | the leader | promotes the standby; fences the primary |
//! | `probe`, `client`, `files` | any | reads a primary's member; makes calls; snapshot files |

mod accounts;
mod client;
mod context;
mod control;
mod direct_clients;
mod failover;
mod fencing;
mod files;
mod lead;
mod leases;
mod probe;
mod relay;
mod seeding;
mod session;
mod stream;
mod switchover;
mod verify;
mod watch;

use std::sync::Arc;

use bytes::Bytes;
use coracle_api::standby::{StandbyControlRequest, StandbyControlResponse, StandbyStatus};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join3};

use self::context::Context;
use self::relay::Relay;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::{StandbyPeerRequest, StandbyPeerResponse};
use crate::api::etcdserverpb::AuthenticateRequest;
use crate::api::identity::Identity;
use crate::api::reply::Outcome;
use crate::auth::Caller;
use crate::error::Error;
use crate::node::handles::Handles;
use crate::node::request_path::RequestPath;
use crate::node::request_path::router::{LeaseCall, PasswordCheck, PrimaryLink, Relayed};
use crate::platform::Primary;

type BuildLink = fn(Arc<dyn Primary>, &Handles, &RequestPath) -> Arc<dyn PrimaryLink>;

/// Makes a member follow a primary. Only a host that creates one links the code of this module.
pub struct StandbySetup {
    primary: Arc<dyn Primary>,
    build: BuildLink,
}

impl StandbySetup {
    pub fn new(primary: Arc<dyn Primary>) -> StandbySetup {
        let build: BuildLink = |primary, handles, path| {
            handles.state.standby.set_has_primary();
            let context = Arc::new(Context::new(primary, handles, path));
            Arc::new(Standby { relay: Relay::new(context.clone(), path), context })
        };
        StandbySetup { primary, build }
    }

    pub(in crate::node) fn link(
        self,
        handles: &Handles,
        path: &RequestPath,
    ) -> Arc<dyn PrimaryLink> {
        (self.build)(self.primary, handles, path)
    }
}

struct Standby {
    context: Arc<Context>,
    relay: Relay,
}

impl PrimaryLink for Standby {
    fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Standby { context, relay } = &*self;
            // Separate tasks, so that a wake-up of one does not poll the others.
            context.spawner.spawn_on(context, |context| async move { lead::run(&context).await });
            let forget = async {
                loop {
                    context.runtime.sleep(direct_clients::MAX_OBSERVATION / 4).await;
                    direct_clients::forget_old_traffic(context);
                }
            };
            join3(relay.run(), control::poll_leader(context), forget).await;
        })
    }

    fn write<'a>(
        &'a self,
        by: &'a Caller,
        who: &'a Identity,
        request: &'a CommandRequest,
    ) -> BoxFuture<'a, Option<Outcome>> {
        self.relay.write(by, who, request).boxed()
    }

    fn linearize(&self, revision: i64) -> BoxFuture<'_, Result<(), Error>> {
        self.relay.linearize(revision).boxed()
    }

    fn call_lease(&self, call: LeaseCall, request: Bytes) -> BoxFuture<'_, Relayed<Bytes>> {
        self.relay.call_lease(call, request).boxed()
    }

    fn check_password<'a>(
        &'a self,
        request: &'a AuthenticateRequest,
    ) -> BoxFuture<'a, Result<PasswordCheck, Error>> {
        self.relay.check_password(request).boxed()
    }

    fn is_connected(&self) -> bool {
        self.context.is_connected()
    }

    fn describe(&self, status: &mut StandbyStatus) {
        self.context.describe(status);
    }

    fn control(
        self: Arc<Self>,
        request: StandbyControlRequest,
    ) -> BoxFuture<'static, Result<StandbyControlResponse, Error>> {
        async move { control::request(&self.context, request).await }.boxed()
    }

    fn handle_peer(
        self: Arc<Self>,
        request: StandbyPeerRequest,
    ) -> BoxFuture<'static, Result<StandbyPeerResponse, Error>> {
        async move { control::handle_peer(&self.context, request).await }.boxed()
    }
}
