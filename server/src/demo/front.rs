//! The demo's console: it injects faults, merges the members' reports, and passes the other
//! requests to one member.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::process::ExitStatusExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use coracle_api::console::{
    Cluster, DEMO_MEMBER, DEMO_TOKEN, Fault, GetCluster, GetSession, Link, MAX_DELAY_MS, Member,
    PATH, Process, ROUTES, Route, Session,
};
use coracle_core::error::Code;
use coracle_core::limits::MAX_REQUEST_BYTES;
use coracle_net::socket::Listener;
use futures_util::future::{BoxFuture, join_all, select_ok};
use http::Request;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::MEMBERS;
use crate::console::page::Page;
use crate::console::site::{Call, Refusal, Site, json};
use crate::front::body::{Answer, RequestBody};
use crate::front::call::{self, Status};
use crate::front::{Front, Handler, Settings};
use crate::local_cluster::LocalCluster;
use crate::local_cluster::api::{self, exchange, listener_settings};
use crate::local_cluster::members::name;
use crate::local_cluster::network::{self, Cut};
use crate::system::children::State;

/// How long a member may take for its report, and for other requests. The second is longer than
/// the member's own limit for a write, whose error says more.
const REPORT_LIMIT: Duration = Duration::from_millis(900);
const CALL_LIMIT: Duration = Duration::from_secs(15);

pub(super) struct Demo {
    cluster: Arc<LocalCluster>,
    /// The port of each member's console.
    console_ports: Vec<u16>,
    site: Site,
    /// The index of the latest leader, which gets the requests that name no member.
    preferred: AtomicUsize,
}

impl Demo {
    pub(super) fn new(page: Page, cluster: Arc<LocalCluster>, console_ports: Vec<u16>) -> Demo {
        let site = Site::new(page, Vec::new(), 2 * MAX_REQUEST_BYTES);
        Demo { cluster, console_ports, site, preferred: AtomicUsize::new(0) }
    }

    /// Serves the page on its own thread; also returns its address.
    pub(super) fn serve(
        self: &Arc<Self>,
        listener: TcpListener,
    ) -> io::Result<(Front, SocketAddr)> {
        let address = listener.local_addr()?;
        Ok((Front::start(vec![(Listener::Tcp(listener), listener_settings())], 1, self)?, address))
    }

    async fn route(&self, call: Call) -> Result<Bytes, Refusal> {
        if !self.cluster.is_token(call.header(DEMO_TOKEN).unwrap_or_default()) {
            let text = "the token is missing or belongs to an earlier demo; open the address that \
                        `coracle demo` printed";
            return Err(Refusal::new(Code::PermissionDenied, text));
        }
        match call.name.as_str() {
            Fault::NAME => call.run(|fault| self.cause(fault)).await,
            GetCluster::NAME => call.run(|_: GetCluster| self.cluster(&call)).await,
            GetSession::NAME => call.run(|_: GetSession| self.session(&call)).await,
            name if ROUTES.contains(&name) => {
                self.pass_on(self.addressed(&call)?, &call, &call.body, CALL_LIMIT).await
            }
            _ => Err(Refusal::new(Code::NotFound, "the console has no such route")),
        }
    }

    async fn cause(&self, fault: Fault) -> Result<(), Refusal> {
        let LocalCluster { members, network, .. } = &*self.cluster;
        let failed = |error| Refusal::new(Code::Internal, format!("{error:#}"));
        let cut = |link: &mut network::Link| link.cut = Some(Cut::Closed);
        match fault {
            Fault::Crash(member) => members[index(member)?].crash().await,
            Fault::Restart(member) => members[index(member)?].start().map_err(failed)?,
            Fault::Pause(member) => members[index(member)?].set_frozen(true).await,
            Fault::Resume(member) => members[index(member)?].set_frozen(false).await,
            Fault::Isolate(member) => network.change_member(index(member)?, cut),
            Fault::Cut(a, b) => self.change_link(a, b, cut)?,
            Fault::Slow(_, _, delay) if delay > MAX_DELAY_MS => {
                let text = format!("a link can be delayed by at most {MAX_DELAY_MS} ms");
                return Err(Refusal::new(Code::InvalidArgument, text));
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
    ) -> Result<(), Refusal> {
        if a == b {
            return Err(Refusal::new(Code::InvalidArgument, "a link connects two members"));
        }
        self.cluster.network.change(index(a)?, index(b)?, change);
        Ok(())
    }

    /// The links with a fault.
    fn links(&self) -> Vec<Link> {
        let pairs = (1..=MEMBERS as u8).flat_map(|b| (1..b).map(move |a| (a, b)));
        let links = pairs.map(|(a, b)| {
            let link = self.cluster.network.link(usize::from(a) - 1, usize::from(b) - 1);
            Link { a, b, is_cut: link.cut.is_some(), delay_ms: link.delay.as_millis() as u32 }
        });
        links.filter(|link| link.is_cut || link.delay_ms > 0).collect()
    }

    fn process(&self, index: usize) -> Process {
        let member = &self.cluster.members[index];
        let Some(child) = member.child() else { return Process::Killed };
        match child.state() {
            State::Running => Process::Running(child.id()),
            State::Stopped => Process::Paused(child.id()),
            State::Exited(status) if status.signal().is_none() => Process::Stopped(member.reason()),
            State::Exited(_) => Process::Killed,
        }
    }

    /// The member that the request names, or else one that runs.
    fn addressed(&self, call: &Call) -> Result<usize, Refusal> {
        if let Some(number) = call.header(DEMO_MEMBER) {
            return index(number.parse().unwrap_or(0));
        }
        let runs = |index: &usize| matches!(self.process(*index), Process::Running(_));
        let mut indexes = [self.preferred.load(Ordering::Relaxed)].into_iter().chain(0..MEMBERS);
        indexes.find(runs).ok_or_else(|| Refusal::new(Code::Unavailable, "no member is running"))
    }

    /// The page must open while no member answers, because it has the buttons that restart them.
    async fn session(&self, call: &Call) -> Result<Session, Refusal> {
        let asked =
            (0..MEMBERS).map(|index| Box::pin(self.ask(index, call, &GetSession {}, REPORT_LIMIT)));
        let session = select_ok(asked).await.map(|(first, _)| first).unwrap_or_default();
        Ok(Session { can_write: true, is_demo: true, ..session })
    }

    /// The demo's members come first, also after they were removed, so their numbers never change.
    async fn cluster(&self, call: &Call) -> Result<Cluster, Refusal> {
        let report = |index| async move {
            match self.process(index) {
                Process::Paused(_) => Err(Refusal::new(Code::Unavailable, "it is paused")),
                _ => self.ask(index, call, &GetCluster { is_local: true }, REPORT_LIMIT).await,
            }
        };
        let (mut members, mut views) = (Vec::new(), Vec::new());
        for (index, view) in join_all((0..MEMBERS).map(report)).await.into_iter().enumerate() {
            let (id, process) = (self.cluster.network.id(index), self.process(index));
            let mut member = Member { id, name: name(index), ..Member::default() };
            match view {
                Err(refusal) if refusal.0.needs_login => return Err(refusal),
                Err(Refusal(failure)) => member.error = Some(failure.message),
                Ok(view) => {
                    let own = view.members.iter().find(|it| it.id == view.viewpoint);
                    member = own.cloned().unwrap_or(member);
                    views.push((member.report.as_ref().map(|report| report.applied), index, view));
                }
            }
            // A member that answers without a process of the demo was restarted by hand.
            let is_own = member.report.is_none() || matches!(process, Process::Running(_));
            members.push(Member { process: is_own.then_some(process), ..member });
        }
        let leads = |it: &Member| it.report.as_ref().is_some_and(|own| own.leader == Some(it.id));
        if let Some(leader) = members.iter().position(leads) {
            self.preferred.store(leader, Ordering::Relaxed);
        }
        let (_, index, mut newest) = views.into_iter().max_by_key(|it| it.0).unwrap_or_default();
        // The demo reaches members that a user has added only through one of its own.
        if newest.members.iter().any(|listed| members.iter().all(|own| own.id != listed.id)) {
            let all = self.ask(index, call, &GetCluster::default(), 2 * REPORT_LIMIT).await;
            newest = all.unwrap_or(newest);
        }
        add_listed(&mut members, &newest.members);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let (now_ms, links) = (now.as_millis() as u64, self.links());
        Ok(Cluster { viewpoint: 0, now_ms, members, links, ..newest })
    }

    async fn ask<R: Route>(
        &self,
        index: usize,
        call: &Call,
        request: &R,
        limit: Duration,
    ) -> Result<R::Response, Refusal> {
        let response = self.pass_on(index, call, &json(request), limit).await?;
        serde_json::from_slice(&response).map_err(|it| Refusal::new(Code::Internal, it.to_string()))
    }

    /// Sends `body` to a member, with the route and the user of `call`.
    async fn pass_on(
        &self,
        index: usize,
        call: &Call,
        body: &[u8],
        limit: Duration,
    ) -> Result<Bytes, Refusal> {
        let token = call.header("authorization").map(|it| format!("Authorization: {it}\r\n"));
        let (route, token, length) = (&call.name, token.unwrap_or_default(), body.len());
        let head = format!(
            "POST {PATH}{route} HTTP/1.0\r\nHost: localhost\r\n{token}\
             Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n"
        );
        let asked = async {
            let address = (Ipv4Addr::LOCALHOST, self.console_ports[index]);
            exchange(TcpStream::connect(address).await?, &[head.as_bytes(), body].concat()).await
        };
        let failed = |code, text| Refusal::new(code, format!("{} {text}", name(index)));
        match timeout(limit, asked).await {
            Ok(Ok((200, body))) => Ok(body),
            Ok(Ok((_, body))) => Err(serde_json::from_slice(&body)
                .map_or_else(|_| failed(Code::Internal, "sent an invalid response"), Refusal)),
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                Err(failed(Code::Unavailable, "is not running"))
            }
            Ok(Err(_)) => Err(failed(Code::Unavailable, "exited before responding")),
            Err(_) => Err(failed(Code::DeadlineExceeded, "did not respond in time")),
        }
    }
}

/// Completes the demo's members from the cluster's list, and appends those that a user has added.
fn add_listed(members: &mut Vec<Member>, list: &[Member]) {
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
            None if id == 0 && matches!(process, Some(Process::Running(_))) => {}
            None => {
                *own = Member { id, name, process: Some(Process::Removed), ..Member::default() }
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

    async fn http(self: &Arc<Self>, _: Settings, request: Request<RequestBody>) -> Answer {
        if request.uri().path().starts_with(api::PATH) {
            return self.cluster.answer(request).await;
        }
        self.site.answer(request, |call| self.route(call)).await
    }
}

/// The index of the member with this number.
fn index(number: u8) -> Result<usize, Refusal> {
    let index = usize::from(number).checked_sub(1).filter(|index| *index < MEMBERS);
    index.ok_or_else(|| {
        Refusal::new(Code::InvalidArgument, "the demo's members are numbered 1 to 3")
    })
}
