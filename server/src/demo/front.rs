//! The demo's console: it injects faults, merges the members' reports, and forwards the other
//! requests to one member.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::process::ExitStatusExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use coracle_api::console::{
    Cluster, DEMO_MEMBER_HEADER, DEMO_TOKEN_HEADER, Fault, GetCluster, GetSession, Link,
    MAX_DELAY_MS, Member, PATH_PREFIX, ProcessState, ROUTES, Route, Session,
};
use coracle_core::error::Code;
use coracle_core::limits::MAX_REQUEST_BYTES;
use coracle_net::socket::Listener;
use futures_util::future::{BoxFuture, join_all, select_ok};
use http::Request;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::MEMBER_COUNT;
use crate::console::assets::WebAssets;
use crate::console::site::{RouteCall, RouteError, Site, json};
use crate::front::body::{HttpReply, RequestBody};
use crate::front::call::{self, Status};
use crate::front::{Front, Handler, ListenerSettings};
use crate::local_cluster::LocalCluster;
use crate::local_cluster::api::{self, listener_settings, round_trip};
use crate::local_cluster::members::name;
use crate::local_cluster::network::{self, PartitionMode};
use crate::security::browsers::KnownHosts;
use crate::system::children::ChildState;

/// Timeouts for a member's report, and for other requests. The second exceeds the member's own
/// write timeout, whose error is more informative.
const REPORT_TIMEOUT: Duration = Duration::from_millis(900);
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Demo {
    cluster: Arc<LocalCluster>,
    /// The port of each member's console.
    console_ports: Vec<u16>,
    site: Site,
    /// The index of the last known leader, which receives the requests that name no member.
    preferred_member: AtomicUsize,
}

impl Demo {
    pub(super) fn new(
        page: WebAssets,
        cluster: Arc<LocalCluster>,
        console_ports: Vec<u16>,
    ) -> Demo {
        let site = Site::new(page, KnownHosts::default(), 2 * MAX_REQUEST_BYTES);
        Demo { cluster, console_ports, site, preferred_member: AtomicUsize::new(0) }
    }

    /// Serves the web UI on its own thread; also returns its address.
    pub(super) fn serve(
        self: &Arc<Self>,
        listener: TcpListener,
    ) -> io::Result<(Front, SocketAddr)> {
        let address = listener.local_addr()?;
        Ok((Front::start(vec![(Listener::Tcp(listener), listener_settings())], 1, self)?, address))
    }

    async fn route(&self, call: RouteCall) -> Result<Bytes, RouteError> {
        if !self.cluster.is_valid_token(call.header(DEMO_TOKEN_HEADER).unwrap_or_default()) {
            let text = "the token is missing or belongs to an earlier demo; open the address that \
                        `coracle demo` printed";
            return Err(RouteError::new(Code::PermissionDenied, text));
        }
        match call.name.as_str() {
            Fault::NAME => call.run(|fault| self.inject_fault(fault)).await,
            GetCluster::NAME => call.run(|_: GetCluster| self.cluster(&call)).await,
            GetSession::NAME => call.run(|_: GetSession| self.session(&call)).await,
            name if ROUTES.contains(&name) => {
                self.forward(self.target_member(&call)?, &call, &call.body, CALL_TIMEOUT).await
            }
            _ => Err(RouteError::new(Code::NotFound, "the console has no such route")),
        }
    }

    async fn inject_fault(&self, fault: Fault) -> Result<(), RouteError> {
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
            Fault::Heal => self.cluster.heal_all().await.map_err(failed)?,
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
    async fn session(&self, call: &RouteCall) -> Result<Session, RouteError> {
        let pending = (0..MEMBER_COUNT)
            .map(|index| Box::pin(self.query(index, call, &GetSession {}, REPORT_TIMEOUT)));
        let session = select_ok(pending).await.map(|(first, _)| first).unwrap_or_default();
        Ok(Session { can_write: true, is_demo: true, ..session })
    }

    /// Merges the members' reports. The demo's members come first, even after they were removed, so
    /// their numbers never change.
    async fn cluster(&self, call: &RouteCall) -> Result<Cluster, RouteError> {
        let report = |index| async move {
            match self.process_state(index) {
                ProcessState::Paused(_) => Err(RouteError::new(Code::Unavailable, "it is paused")),
                _ => self.query(index, call, &GetCluster { is_local: true }, REPORT_TIMEOUT).await,
            }
        };
        let (mut members, mut views) = (Vec::new(), Vec::new());
        for (index, view) in join_all((0..MEMBER_COUNT).map(report)).await.into_iter().enumerate() {
            let (id, process) = (self.cluster.network.id(index), self.process_state(index));
            let mut member = Member { id, name: name(index), ..Member::default() };
            match view {
                Err(rejection) if rejection.0.needs_login => return Err(rejection),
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
        let (_, index, mut newest) = views.into_iter().max_by_key(|it| it.0).unwrap_or_default();
        // The demo can reach members that a user has added only through one of the members it
        // started.
        if newest.members.iter().any(|listed| members.iter().all(|own| own.id != listed.id)) {
            let all = self.query(index, call, &GetCluster::default(), 2 * REPORT_TIMEOUT).await;
            newest = all.unwrap_or(newest);
        }
        merge_member_list(&mut members, &newest.members);
        let (now_ms, links) = (coracle_backup::time::now(), self.faulty_links());
        Ok(Cluster { viewpoint: 0, now_ms, members, links, ..newest })
    }

    async fn query<R: Route>(
        &self,
        index: usize,
        call: &RouteCall,
        request: &R,
        limit: Duration,
    ) -> Result<R::Response, RouteError> {
        let response = self.forward(index, call, &json(request), limit).await?;
        serde_json::from_slice(&response)
            .map_err(|it| RouteError::new(Code::Internal, it.to_string()))
    }

    /// Forwards `body` to a member's console, with the route and the credentials of `call`.
    async fn forward(
        &self,
        index: usize,
        call: &RouteCall,
        body: &[u8],
        limit: Duration,
    ) -> Result<Bytes, RouteError> {
        let token = call.header("authorization").map(|it| format!("Authorization: {it}\r\n"));
        let (route, token, length) = (&call.name, token.unwrap_or_default(), body.len());
        let head = format!(
            "POST {PATH_PREFIX}{route} HTTP/1.0\r\nHost: localhost\r\n{token}\
             Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n"
        );
        let pending = async {
            let address = (Ipv4Addr::LOCALHOST, self.console_ports[index]);
            round_trip(TcpStream::connect(address).await?, &[head.as_bytes(), body].concat()).await
        };
        let failed = |code, text| RouteError::new(code, format!("{} {text}", name(index)));
        match timeout(limit, pending).await {
            Ok(Ok((200, body))) => Ok(body),
            Ok(Ok((_, body))) => Err(serde_json::from_slice(&body)
                .map_or_else(|_| failed(Code::Internal, "sent an invalid response"), RouteError)),
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                Err(failed(Code::Unavailable, "is not running"))
            }
            Ok(Err(_)) => Err(failed(Code::Unavailable, "exited before responding")),
            Err(_) => Err(failed(Code::DeadlineExceeded, "did not respond in time")),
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
        request: Request<RequestBody>,
    ) -> HttpReply {
        if request.uri().path().starts_with(api::PATH) {
            return self.cluster.handle_request(request).await;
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
