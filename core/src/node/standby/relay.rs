//! Serves the requests of a standby's clients that need its primary.
//!
//! A fenced primary still answers reads and keep-alives. So a member that has the primary's answer
//! confirms with its own quorum that no promotion was committed, and otherwise serves the request
//! itself.

mod forwarded;
mod lockout;
mod route;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_channel::oneshot;
use prost::Message;

use self::forwarded::{Effect, Forwarded};
use self::route::Route;
use super::client::{Endpoint, Failure, path};
use super::context::Context;
use super::probe::revision_query;
use super::{accounts, control};
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::{AuthCommand, Command, GrantedLease, LeaseChanges, LeaseRecord};
use crate::api::etcdserverpb::AuthenticateRequest;
use crate::api::identity::Identity;
use crate::api::mvccpb::event::EventType;
use crate::api::reply::{Outcome, Reply};
use crate::audit::PendingAudit;
use crate::auth::{Caller, ROOT_USER};
use crate::error::{Code, Error};
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::read_batches::ReadBatches;
use crate::node::request_path::router::{LeaseCall, PasswordCheck, Relayed};
use crate::platform::CallError;
use crate::standby::{Passwords, StandbyRole};

const RETRY_DELAY: Duration = Duration::from_millis(20);

type ReadResult = Result<(), Error>;

pub(super) struct Relay {
    context: Arc<Context>,
    authenticator: Arc<Authenticator>,
    reads: ReadBatches<oneshot::Sender<ReadResult>>,
    route: Route,
}

fn unavailable(text: impl std::fmt::Display) -> Error {
    Error::Other(Code::Unavailable, format!("etcdserver: {text}"))
}

/// The error for a client. It must not suggest that the client's own credentials are wrong.
fn client_error(failure: Failure) -> Error {
    match failure.cause {
        CallError::Failed(error) if !failure.is_denied() && !failure.is_unsent() => error,
        _ => unavailable(failure),
    }
}

impl Relay {
    pub(super) fn new(context: Arc<Context>, path: &RequestPath) -> Relay {
        let authenticator = path.authenticator.clone();
        Relay { context, authenticator, reads: ReadBatches::new(), route: Route::default() }
    }

    /// Confirms batches of reads until the node stops.
    pub(super) async fn run(&self) {
        let confirm = async |batch: Vec<oneshot::Sender<ReadResult>>| {
            let result = self.linearize_alone(0).await;
            batch.into_iter().for_each(|reader| _ = reader.send(result.clone()));
        };
        self.reads.run(self.context.runtime, &self.context.clock, confirm).await;
    }

    async fn with_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let Context { runtime, config, .. } = &*self.context;
        runtime.timeout(config.request_timeout(), work).await.unwrap_or(Err(Error::Timeout))
    }

    /// Pauses before another attempt of a request that began at `began`. Fails, and names the
    /// primary, once an election at either site would have ended.
    async fn pause_or_fail(&self, began: Duration, failure: Option<Failure>) -> Result<(), Error> {
        let context = &self.context;
        let is_stopped = context.standby().role() == StandbyRole::Stopped;
        if !is_stopped && context.clock.since(began) < context.config.election_timeout * 3 {
            context.runtime.sleep(RETRY_DELAY).await;
            return Ok(());
        }
        let status = context.status();
        let cause = match failure {
            Some(failure) => failure.to_string(),
            None if status.problem.is_empty() => "it is catching up".to_owned(),
            None => status.problem,
        };
        let primary = status.endpoints.join(",");
        Err(unavailable(format!("this standby cannot use its primary ({primary}): {cause}")))
    }

    /// The endpoint for the next attempt; `None`, after a pause, if there is none yet.
    async fn endpoint_or_pause(&self, began: Duration) -> Result<Option<Endpoint<'_>>, Error> {
        let context = &self.context;
        if !context.is_connected() {
            return self.pause_or_fail(began, None).await.map(|()| None);
        }
        match self.route.endpoint(context).await {
            Ok(endpoint) => Ok(Some(endpoint)),
            Err(failure) => self.pause_or_fail(began, Some(failure)).await.map(|()| None),
        }
    }

    /// Makes a call that may be repeated, and confirms that the primary still was one.
    async fn query(&self, path: &'static str, request: Bytes) -> Relayed<Bytes> {
        let (context, began) = (&self.context, self.context.clock.now());
        let call = async {
            loop {
                let Some(endpoint) = self.endpoint_or_pause(began).await? else { continue };
                match endpoint.call_encoded(path, request.clone()).await {
                    Err(failure) if self.route.report(context, endpoint, &failure) => {
                        self.pause_or_fail(began, Some(failure)).await?;
                    }
                    result => return Ok::<_, Error>(result.map_err(client_error)),
                }
            }
        };
        let result = context.unless(|| context.is_promoted(), call).await.transpose()?;
        context.read_index.linearize().await?;
        result.filter(|_| !context.is_promoted()).transpose()
    }

    pub(super) async fn linearize(&self, revision: i64) -> ReadResult {
        if revision > 0 {
            return self.linearize_alone(revision).await;
        }
        let (sender, result) = oneshot::channel();
        self.reads.push(sender);
        self.with_timeout(async { result.await.unwrap_or(Err(Error::Stopped)) }).await
    }

    async fn linearize_alone(&self, revision: i64) -> ReadResult {
        self.with_timeout(async {
            let before = self.context.revision();
            let read =
                |revision| self.query(path::RANGE, revision_query(revision).encode_to_vec().into());
            let response = match read(revision).await {
                // The local read rejects it, after the permission check.
                Err(Error::FutureRev) => read(0).await,
                response => response,
            };
            let Some(response) = response? else { return Ok(()) };
            let revision = forwarded::check_header(&self.context, before, response)?;
            match self.wait_for(revision).await {
                Err(_) if self.context.is_promoted() => self.context.read_index.linearize().await,
                waited => waited,
            }
        })
        .await
    }

    /// Waits until the primary's `revision` is applied here. Fails if it never will be.
    async fn wait_for(&self, revision: i64) -> Result<(), Error> {
        let (context, standby) = (&self.context, self.context.standby());
        let follows = || matches!(standby.role(), StandbyRole::Following | StandbyRole::Switching);
        context.wait_until(|| context.revision() >= revision || !follows()).await;
        // The role is read last: after a failover, the same revision is another one.
        let (applied, is_promoted) = (context.revision(), context.is_promoted());
        let last = if is_promoted { context.known_history().revision } else { applied };
        match revision <= last {
            true => Ok(()),
            false => {
                Err(unavailable("the standby has stopped following before it had the response"))
            }
        }
    }

    pub(super) async fn call_lease(&self, call: LeaseCall, request: Bytes) -> Relayed<Bytes> {
        let path = match call {
            LeaseCall::KeepAlive { .. } => path::KEEP_ALIVE,
            LeaseCall::TimeToLive => path::TIME_TO_LIVE,
            LeaseCall::Leases => path::LEASES,
        };
        let response = self.with_timeout(self.query(path, request)).await;
        if let (LeaseCall::KeepAlive { id }, Ok(Some(response))) = (call, &response) {
            forwarded::check_header(&self.context, 0, response.clone())?;
            match forwarded::is_renewed(response.clone()) {
                true => self.context.forwarded.lock().record_renewal(id, self.context.clock.now()),
                // A wiped primary knows no lease either. Only a linearizable read gives it away.
                false => self.linearize(0).await?,
            }
        }
        response
    }

    pub(super) async fn check_password(
        &self,
        request: &AuthenticateRequest,
    ) -> Result<PasswordCheck, Error> {
        let context = &self.context;
        let passwords = context.record().passwords();
        let has_hash =
            context.state.auth.password_hash(&request.name).is_ok_and(|it| !it.0.is_empty());
        if passwords == Passwords::Current || (passwords == Passwords::Incomplete && has_hash) {
            return Ok(PasswordCheck::Local);
        }
        for _ in context.client.all().take_while(|_| context.is_connected()) {
            let Ok(endpoint) = self.route.endpoint(context).await else { continue };
            match endpoint.authenticate(request).await {
                Ok(_) => return Ok(PasswordCheck::AcceptedByPrimary),
                Err(failure) if self.route.report(context, endpoint, &failure) => {}
                Err(Failure { cause: CallError::Failed(error), .. }) => return Err(error),
                Err(failure) => return Err(unavailable(failure)),
            }
        }
        match request.name == ROOT_USER {
            // Otherwise no operator could fail over.
            true => Ok(PasswordCheck::Local),
            false => {
                Err(unavailable("the password may have changed, and the primary cannot check it"))
            }
        }
    }

    pub(super) async fn write(
        &self,
        by: &Caller,
        who: &Identity,
        request: &CommandRequest,
    ) -> Option<Outcome> {
        let audit = by.auditor().map(|auditor| {
            let command =
                Command { request: Some(forwarded::without_password(request)), ..<_>::default() };
            PendingAudit::new(&**auditor, who, &command.encode_to_vec().into())
        });
        let outcome = self.with_timeout(self.forward(who, request)).await.transpose();
        match (audit, &outcome) {
            (Some(audit), Some(outcome)) => audit.finish(outcome, false),
            (Some(audit), None) => audit.cancel(),
            (None, _) => {}
        }
        outcome
    }

    async fn forward(&self, who: &Identity, request: &CommandRequest) -> Relayed<Reply> {
        let (context, standby) = (&self.context, self.context.standby());
        let call = Forwarded::new(request)?;
        let mut began = context.clock.now();
        loop {
            if standby.role() == StandbyRole::Switching {
                context.wait_until(|| standby.role() != StandbyRole::Switching).await;
                began = context.clock.now();
            }
            if context.is_promoted() {
                return Ok(None);
            }
            let Some(endpoint) = self.endpoint_or_pause(began).await? else { continue };
            // A user who has just lost the role root must not get it back with the standby's.
            if matches!(request, CommandRequest::Auth(_))
                && control::sync_accounts(context, Vec::new()).await.is_err()
            {
                self.pause_or_fail(began, None).await?;
                continue;
            }
            self.authorize(who, request).await?;
            if standby.role() != StandbyRole::Following {
                continue;
            }
            let (before, regrants) = (context.revision(), context.record().regrants);
            let failure = match call.send(context, endpoint.index).await {
                Ok(response) => {
                    let (reply, effect) = forwarded::read_reply(context, request, before, response)
                        .inspect_err(|_| self.route.leave(context, endpoint))?;
                    return Ok(self.settle(effect, regrants).await?.then_some(reply));
                }
                Err(failure) => failure,
            };
            if !self.route.report(context, endpoint, &failure) {
                // The rejection may come from a primary that has been replaced.
                context.read_index.linearize().await?;
                if context.is_promoted() {
                    return Ok(None);
                }
            }
            let is_own_fence = failure.is(&Error::Corrupt)
                && (standby.role() == StandbyRole::Switching
                    || !context.record().abandoned_fences.is_empty());
            if !is_own_fence && !failure.is_unsent() {
                return Err(client_error(failure));
            }
            if standby.role() == StandbyRole::Following {
                self.pause_or_fail(began, Some(failure)).await?;
            }
        }
    }

    /// Checks the client's permissions, because the primary sees only the standby's user.
    async fn authorize(&self, who: &Identity, request: &CommandRequest) -> Result<(), Error> {
        let context = &self.context;
        // Another member may have just changed the permissions.
        context.read_index.linearize().await?;
        if matches!(request, CommandRequest::LeaseRevoke(_))
            && context.state.auth.check_admin(who).is_err()
        {
            // The lease may have keys that have not arrived yet.
            self.linearize(0).await?;
        }
        self.authenticator.authorizer(who).check_command(request)?;
        match request {
            CommandRequest::Auth(AuthCommand { request: Some(it) }) => lockout::check(context, it),
            _ => Ok(()),
        }
    }

    /// Waits until the `effect` of a write is durable here too. Returns false if a promotion has
    /// preceded it, so that this cluster must execute the write itself.
    async fn settle(&self, effect: Effect, regrants: u64) -> Result<bool, Error> {
        let context = &self.context;
        let lease_step =
            |changes| Step::Leases(LeaseChanges { regrants, is_forwarded: true, ..changes });
        let step = match effect {
            Effect::Keys { revision, has_written } => {
                if has_written {
                    context.forwarded.lock().record_write(revision, context.clock.now());
                }
                self.wait_for(revision).await?;
                // This write was no revocation, so a failover must keep a lease that it empties.
                let Some(lease) = has_written.then(|| self.emptied_by(revision)).flatten() else {
                    return Ok(true);
                };
                let granted = vec![GrantedLease { id: lease.id, ttl: lease.ttl }];
                Step::Leases(LeaseChanges { granted, ..LeaseChanges::default() })
            }
            Effect::Accounts { logged_out } => return self.settle_accounts(logged_out).await,
            Effect::Compaction { revision, compacted } => {
                self.wait_for(revision).await?;
                Step::Compact(compacted)
            }
            Effect::Grant(lease) => {
                context.forwarded.lock().record_renewal(lease.id, context.clock.now());
                lease_step(LeaseChanges { granted: vec![lease], ..LeaseChanges::default() })
            }
            Effect::Revocation { revision, id } => {
                self.wait_for(revision).await?;
                lease_step(LeaseChanges { revoked: vec![id], ..LeaseChanges::default() })
            }
        };
        // A step may be applied twice, so it is retried until its outcome is known.
        while context.proposer.propose(&Identity::Internal, step.clone().into()).await.is_err() {
            if context.is_promoted() {
                // A switchover has copied all that the primary did before its fence.
                let is_copied = context.record().promotion.is_some_and(|it| !it.is_failover);
                return if is_copied { Ok(true) } else { Err(Error::TimeoutDueToLeaderFail) };
            }
            context.leader.wait_before_retry().await?;
        }
        Ok(true)
    }

    /// The lease that is in doubt because `revision` has deleted its last keys.
    fn emptied_by(&self, revision: i64) -> Option<LeaseRecord> {
        let (context, store) = (&self.context, &self.context.state.store);
        let first = context.or_stop(store.events_of(revision, 0..1)).ok()?.ok()?.pop()?.event;
        let key = first.kv.filter(|_| first.r#type == i32::from(EventType::Delete))?.key;
        let former = context.or_stop(store.value_at(&key, revision - 1)).ok()??;
        context.state.lessor.lease_record(former.lease).filter(LeaseRecord::is_emptied)
    }

    async fn settle_accounts(&self, logged_out: Vec<String>) -> Result<bool, Error> {
        let context = &self.context;
        while control::sync_accounts(context, logged_out.clone()).await.is_err() {
            if context.is_promoted() {
                // A fence does not stop changes of users, so the switchover may have missed it.
                let copied = context.record().auth;
                let followed = context.progress.lock().endpoint.unwrap_or(0);
                let current = accounts::read_status(context.client.at(followed)).await;
                return current.map(|current| Some(current) == copied).map_err(unavailable);
            }
            context.leader.wait_before_retry().await?;
        }
        Ok(true)
    }
}
