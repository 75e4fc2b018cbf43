//! The demo's console: it injects faults, merges the members' reports, and forwards the other
//! requests to one member.
//!
//! The token in the console's URL admits a browser. With authentication enabled, a fault also needs
//! the `root` role, except for the repair of everything: a fault can make logging in impossible.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::process::ExitStatusExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use bytes::Bytes;
use coracle_api::console::{
    Cluster, DEMO_MEMBER_HEADER, DEMO_TOKEN_HEADER, Fault, GetCluster, GetSession, Link, LogIn,
    LogOut, MAX_DELAY_MS, Member, ProcessState, ROUTES, Revocation, Route, Session,
};
use coracle_core::error::{Code, Error};
use coracle_core::limits::MAX_REQUEST_BYTES;
use coracle_net::socket::Listener;
use coracle_server::console::assets::WebAssets;
use coracle_server::console::site::{RouteCall, RouteError, Site, json};
use coracle_server::front::body::{HttpReply, RequestBody};
use coracle_server::front::call::{self, Status};
use coracle_server::front::{Front, Handler, ListenerSettings};
use coracle_server::security::browsers::KnownHosts;
use futures_util::future::{BoxFuture, join_all, ready, select_ok};
use http::Request;
use http::header::AUTHORIZATION;

use super::logins::{Login, Logins};
use super::member_console::{CALL_TIMEOUT, MemberConsole};
use super::{MEMBER_COUNT, random_token};
use crate::children::ChildState;
use crate::local_cluster::LocalCluster;
use crate::local_cluster::api::{self, listener_settings};
use crate::local_cluster::faults::FaultInjector;
use crate::local_cluster::members::name;
use crate::local_cluster::network::{self, PartitionMode};

/// The timeout for a member's report.
const REPORT_TIMEOUT: Duration = Duration::from_millis(900);

/// The sender of a request; `None` if it is not logged in.
type User<'a> = Option<&'a Arc<Login>>;

pub(super) struct Demo {
    cluster: Arc<LocalCluster>,
    faults: Arc<FaultInjector>,
    /// The port of each member's console.
    console_ports: Vec<u16>,
    /// The token in the console's URL. Unlike the cluster's own, it does not bypass authentication.
    pub(super) console_token: String,
    site: Site,
    logins: Logins,
    /// Whether authentication was enabled when a member last responded.
    auth_enabled: AtomicBool,
    /// The index of the last known leader, which receives the requests that name no member.
    preferred_member: AtomicUsize,
}

impl Demo {
    pub(super) fn new(
        page: WebAssets,
        cluster: Arc<LocalCluster>,
        console_ports: Vec<u16>,
    ) -> Demo {
        Demo {
            faults: FaultInjector::new(cluster.clone()),
            cluster,
            console_ports,
            console_token: random_token(),
            site: Site::new(page, KnownHosts::default(), 2 * MAX_REQUEST_BYTES),
            logins: Logins::default(),
            auth_enabled: AtomicBool::new(false),
            preferred_member: AtomicUsize::new(0),
        }
    }

    /// Serves the web UI on its own thread; also returns its address.
    pub(super) fn serve(
        self: &Arc<Self>,
        listener: TcpListener,
    ) -> io::Result<(Front, SocketAddr)> {
        let address = listener.local_addr()?;
        Ok((Front::start(vec![(Listener::Tcp(listener), listener_settings())], 1, self)?, address))
    }

    fn is_console_token(&self, given: &str) -> bool {
        verify_slices_are_equal(given.as_bytes(), self.console_token.as_bytes()).is_ok()
    }

    async fn route(&self, call: RouteCall) -> Result<Bytes, RouteError> {
        if !self.is_console_token(call.header(DEMO_TOKEN_HEADER).unwrap_or_default()) {
            let text = "the token is missing or belongs to an earlier demo; open the address that \
                        `coracle demo` printed";
            return Err(RouteError::new(Code::PermissionDenied, text));
        }
        let token = call.header(AUTHORIZATION.as_str()).unwrap_or_default();
        let login = self.logins.get(token);
        let user = login.as_ref();
        let result = match call.name.as_str() {
            Fault::NAME => call.run(|fault| self.inject_fault(user, fault)).await,
            GetCluster::NAME => call.run(|_: GetCluster| self.cluster(user)).await,
            GetSession::NAME => call.run(|_: GetSession| self.session(user)).await,
            LogIn::NAME => {
                let member = self.console(self.target_member(&call)?);
                call.run(|credentials| self.logins.log_in(member, credentials)).await
            }
            LogOut::NAME => call.run(|_: LogOut| ready(self.log_out(token))).await,
            name if ROUTES.contains(&name) => {
                self.forward(self.target_member(&call)?, user, name, &call.body, CALL_TIMEOUT).await
            }
            _ => Err(RouteError::new(Code::NotFound, "the console has no such route")),
        };
        match result {
            Err(RouteError(failure)) if failure.needs_login && !token.is_empty() => {
                self.logins.revoke(token);
                Err(Error::InvalidAuthToken.into())
            }
            result => result,
        }
    }

    fn log_out(&self, token: &str) -> Result<Revocation, RouteError> {
        Ok(self
            .logins
            .revoke(token)
            .then_some(Revocation::Revoked)
            .ok_or(Error::InvalidAuthToken)?)
    }

    /// Rejects a user without the `root` role, if authentication is enabled.
    async fn require_root(&self, user: User<'_>) -> Result<(), RouteError> {
        match self.cluster(user).await?.is_restricted {
            true => Err(Error::PermissionDenied.into()),
            false => Ok(()),
        }
    }

    async fn inject_fault(&self, user: User<'_>, fault: Fault) -> Result<(), RouteError> {
        if fault != Fault::Heal {
            self.require_root(user).await?;
        }
        let LocalCluster { members, network, .. } = &*self.cluster;
        let failed = |error| RouteError::new(Code::Internal, format!("{error:#}"));
        let cut = |link: &mut network::Link| link.partition = Some(PartitionMode::Closed);
        match fault {
            Fault::Crash(member) => members[member_index(member)?].crash().await,
            Fault::Restart(member) => members[member_index(member)?].start().map_err(failed)?,
            Fault::Pause(member) => members[member_index(member)?].set_frozen(true).await,
            Fault::Resume(member) => members[member_index(member)?].set_frozen(false).await,
            Fault::Isolate(member) => network.update_member_links(member_index(member)?, cut),
            Fault::Cut(a, b) => self.change_link(a, b, cut)?,
            Fault::Slow(_, _, delay) if delay > MAX_DELAY_MS => {
                let text = format!("a link can be delayed by at most {MAX_DELAY_MS} ms");
                return Err(RouteError::new(Code::InvalidArgument, text));
            }
            Fault::Slow(a, b, delay) => {
                self.change_link(a, b, |link| link.delay = Duration::from_millis(delay.into()))?;
            }
            Fault::Mend(a, b) => self.change_link(a, b, |link| *link = <_>::default())?,
            Fault::Heal => self.faults.heal_all().await.map_err(failed)?,
        }
        Ok(())
    }

    fn change_link(
        &self,
        a: u8,
        b: u8,
        change: impl FnOnce(&mut network::Link),
    ) -> Result<(), RouteError> {
        if a == b {
            return Err(RouteError::new(Code::InvalidArgument, "a link connects two members"));
        }
        self.cluster.network.update_link(member_index(a)?, member_index(b)?, change);
        Ok(())
    }

    /// The peer links that are currently partitioned or delayed.
    fn faulty_links(&self) -> Vec<Link> {
        let pairs = (1..=MEMBER_COUNT as u8).flat_map(|b| (1..b).map(move |a| (a, b)));
        let links = pairs.map(|(a, b)| {
            let link = self.cluster.network.link(usize::from(a) - 1, usize::from(b) - 1);
            Link { a, b, is_cut: link.partition.is_some(), delay_ms: link.delay.as_millis() as u32 }
        });
        links.filter(|link| link.is_cut || link.delay_ms > 0).collect()
    }

    fn process_state(&self, index: usize) -> ProcessState {
        let member = &self.cluster.members[index];
        let Some(child) = member.child() else { return ProcessState::Killed };
        match child.state() {
            ChildState::Running => ProcessState::Running(child.id()),
            ChildState::Stopped => ProcessState::Paused(child.id()),
            ChildState::Exited(status) if status.signal().is_none() => {
                ProcessState::Stopped(member.exit_reason())
            }
            ChildState::Exited(_) => ProcessState::Killed,
        }
    }

    /// The index of the member that the request names, or else of a running member.
    fn target_member(&self, call: &RouteCall) -> Result<usize, RouteError> {
        if let Some(number) = call.header(DEMO_MEMBER_HEADER) {
            return member_index(number.parse().unwrap_or(0));
        }
        let runs = |index: &usize| matches!(self.process_state(*index), ProcessState::Running(_));
        let mut indexes =
            [self.preferred_member.load(Ordering::Relaxed)].into_iter().chain(0..MEMBER_COUNT);
        indexes.find(runs).ok_or_else(|| RouteError::new(Code::Unavailable, "no member is running"))
    }

    /// The console session. The console must open even if no member responds, because it has the
    /// buttons that restart them.
    async fn session(&self, user: User<'_>) -> Result<Session, RouteError> {
        let pending = (0..MEMBER_COUNT)
            .map(|index| Box::pin(self.query(index, None, &GetSession {}, REPORT_TIMEOUT)));
        let session = select_ok(pending).await.ok().map(|(first, _)| first);
        if let Some(session) = &session {
            self.auth_enabled.store(session.auth_enabled, Ordering::Relaxed);
        }
        let auth_enabled = self.auth_enabled.load(Ordering::Relaxed);
        Ok(Session {
            auth_enabled,
            user: user.filter(|_| auth_enabled).map(|login| login.user().to_owned()),
            can_write: true,
            is_demo: true,
            max_put_bytes: session.and_then(|session| session.max_put_bytes),
        })
    }

    /// Merges the members' reports. The demo's members come first, even after they were removed, so
    /// their numbers never change.
    async fn cluster(&self, user: User<'_>) -> Result<Cluster, RouteError> {
        let report = |index| async move {
            match self.process_state(index) {
                ProcessState::Paused(_) => Err(RouteError::new(Code::Unavailable, "it is paused")),
                _ => self.query(index, user, &GetCluster { is_local: true }, REPORT_TIMEOUT).await,
            }
        };
        // If no member responds, the user's last known role applies.
        let is_restricted = user.map_or(&self.auth_enabled, |login| &login.is_restricted);
        let (mut members, mut views) = (Vec::new(), Vec::new());
        for (index, view) in join_all((0..MEMBER_COUNT).map(report)).await.into_iter().enumerate() {
            let (id, process) = (self.cluster.network.id(index), self.process_state(index));
            let mut member = Member { id, name: name(index), ..Member::default() };
            match view {
                Err(rejection) if rejection.0.needs_login => {
                    is_restricted.store(true, Ordering::Relaxed);
                    return Err(rejection);
                }
                Err(RouteError(failure)) => member.error = Some(failure.message),
                Ok(view) => {
                    let own = view.members.iter().find(|it| it.id == view.viewpoint);
                    member = own.cloned().unwrap_or(member);
                    views.push((member.report.as_ref().map(|report| report.applied), index, view));
                }
            }
            // If a member responds although the demo's child process is not running, the user has
            // restarted it manually, so omit the process state.
            let is_own = member.report.is_none() || matches!(process, ProcessState::Running(_));
            members.push(Member { process: is_own.then_some(process), ..member });
        }
        let leads = |it: &Member| it.report.as_ref().is_some_and(|own| own.leader == Some(it.id));
        if let Some(leader) = members.iter().position(leads) {
            self.preferred_member.store(leader, Ordering::Relaxed);
        }
        let newest = views.into_iter().max_by_key(|it| it.0);
        if let Some((_, _, view)) = &newest {
            is_restricted.store(view.is_restricted, Ordering::Relaxed);
        }
        let (_, index, mut newest) = newest.unwrap_or_default();
        newest.is_restricted = is_restricted.load(Ordering::Relaxed);
        // The demo can reach members that a user has added only through one of the members it
        // started.
        if newest.members.iter().any(|listed| members.iter().all(|own| own.id != listed.id)) {
            let all = self.query(index, user, &GetCluster::default(), 2 * REPORT_TIMEOUT).await;
            newest = all.unwrap_or(newest);
        }
        merge_member_list(&mut members, &newest.members);
        let (now_ms, links) = (coracle_backup::time::now(), self.faulty_links());
        Ok(Cluster { viewpoint: 0, now_ms, members, links, ..newest })
    }

    fn console(&self, index: usize) -> MemberConsole {
        MemberConsole { index, port: self.console_ports[index] }
    }

    async fn query<R: Route>(
        &self,
        index: usize,
        user: User<'_>,
        request: &R,
        limit: Duration,
    ) -> Result<R::Response, RouteError> {
        let response = self.forward(index, user, R::NAME, &json(request), limit).await?;
        self.console(index).decode::<R>(&response)
    }

    async fn forward(
        &self,
        index: usize,
        user: User<'_>,
        route: &str,
        body: &[u8],
        limit: Duration,
    ) -> Result<Bytes, RouteError> {
        let member = self.console(index);
        match user {
            Some(login) => member.within(limit, login.post(member, route, body)).await,
            None => member.within(limit, member.post(route, None, body)).await,
        }
    }

    /// Lets `coracle fault` use the console's URL, unless authentication is enabled.
    async fn exchange_console_token(&self, request: &mut Request<RequestBody>) {
        let given = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        if given
            .and_then(|it| it.strip_prefix("Bearer "))
            .is_some_and(|it| self.is_console_token(it))
            && self.require_root(None).await.is_ok()
            && let Ok(own) = format!("Bearer {}", self.cluster.token).try_into()
        {
            request.headers_mut().insert(AUTHORIZATION, own);
        }
    }
}

/// Fills in the demo's members from the cluster's member list, and appends the members that a user
/// has added.
fn merge_member_list(members: &mut Vec<Member>, list: &[Member]) {
    for own in members.iter_mut().filter(|_| !list.is_empty()) {
        // The ID is unknown until a member is dialled, and the name until it has started once.
        let is_same =
            |it: &&Member| if own.id == 0 { it.name == own.name } else { it.id == own.id };
        let (id, name, process) = (own.id, own.name.clone(), own.process.clone());
        match list.iter().find(is_same) {
            Some(_) if own.report.is_some() => {}
            Some(listed) => {
                *own = Member {
                    name,
                    error: own.error.take(),
                    process,
                    report: None,
                    ..listed.clone()
                }
            }
            None if id == 0 && matches!(process, Some(ProcessState::Running(_))) => {}
            None => {
                *own =
                    Member { id, name, process: Some(ProcessState::Removed), ..Member::default() }
            }
        }
    }
    for listed in list {
        if members.iter().all(|own| own.id != listed.id) {
            members.push(listed.clone());
        }
    }
}

impl Handler for Demo {
    fn grpc(
        self: &Arc<Self>,
        _: &str,
        call: call::Call,
    ) -> Result<BoxFuture<'static, ()>, (call::Call, Status)> {
        Err((call, Status::new(Code::Unimplemented, "this is the console's port")))
    }

    async fn http(
        self: &Arc<Self>,
        _: ListenerSettings,
        mut request: Request<RequestBody>,
    ) -> HttpReply {
        if request.uri().path().starts_with(api::PATH) {
            self.exchange_console_token(&mut request).await;
            return self.faults.handle_request(request).await;
        }
        self.site.respond(request, |call| self.route(call)).await
    }
}

/// Converts a member's 1-based number to its index.
fn member_index(number: u8) -> Result<usize, RouteError> {
    let index = usize::from(number).checked_sub(1).filter(|index| *index < MEMBER_COUNT);
    index.ok_or_else(|| {
        RouteError::new(Code::InvalidArgument, "the demo's members are numbered 1 to 3")
    })
}
