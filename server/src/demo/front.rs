//! The demo's console: it carries out faults, merges the members' reports, and passes the other
//! requests to one member.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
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
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::MEMBERS;
use super::folder::name;
use super::members::Members;
use super::relay::Network;
use crate::config::settings::KeepaliveConfig;
use crate::console::page::Page;
use crate::console::site::{Call, Refusal, Site, json};
use crate::front::body::{Answer, RequestBody};
use crate::front::call::{self, Status};
use crate::front::{Front, Handler, Plain, Settings};

/// How long a member may take for its report, and for other requests. The second is longer than
/// the member's own limit for a write, whose error says more.
const REPORT_LIMIT: Duration = Duration::from_millis(900);
const CALL_LIMIT: Duration = Duration::from_secs(15);
const MAX_STREAMS: u32 = 100;

pub(super) struct Demo {
    pub(super) members: Members,
    pub(super) network: Network,
    site: Site,
    token: String,
    /// The index of the latest leader, which gets the requests that name no member.
    preferred: AtomicUsize,
}

impl Demo {
    pub(super) fn new(page: Page, members: Members, network: Network) -> Demo {
        let site = Site::new(page, Vec::new(), 2 * MAX_REQUEST_BYTES);
        let token = format!("{:032x}", rand::random::<u128>());
        Demo { members, network, site, token, preferred: AtomicUsize::new(0) }
    }

    /// Serves the page on its own thread; also returns the console's address.
    pub(super) fn serve(self: &Arc<Self>, listener: TcpListener) -> io::Result<(Front, String)> {
        let address = format!("http://{}/?console#token={}", listener.local_addr()?, self.token);
        let zero = Duration::ZERO;
        let settings = Settings {
            tls: None,
            plain: true,
            grpc: false,
            http: Plain::Console,
            max_message_bytes: 0,
            max_concurrent_streams: MAX_STREAMS,
            keepalive: KeepaliveConfig { min_time: zero, interval: zero, timeout: zero },
        };
        Ok((Front::start(vec![(Listener::Tcp(listener), settings)], 1, self)?, address))
    }

    async fn route(&self, call: Call) -> Result<Bytes, Refusal> {
        let given = call.header(DEMO_TOKEN).unwrap_or_default().as_bytes();
        if aws_lc_rs::constant_time::verify_slices_are_equal(given, self.token.as_bytes()).is_err()
        {
            let text = "the token is missing or belongs to an earlier demo; open the address that \
                        `coracle demo` printed";
            return Err(Refusal::new(Code::PermissionDenied, text));
        }
        match call.name.as_str() {
            Fault::NAME => call.run(|fault| std::future::ready(self.cause(fault))).await,
            GetCluster::NAME => call.run(|_: GetCluster| self.cluster(&call)).await,
            GetSession::NAME => call.run(|_: GetSession| self.session(&call)).await,
            name if ROUTES.contains(&name) => {
                self.pass_on(self.addressed(&call)?, &call, &call.body, CALL_LIMIT).await
            }
            _ => Err(Refusal::new(Code::NotFound, "the console has no such route")),
        }
    }

    fn cause(&self, fault: Fault) -> Result<(), Refusal> {
        let restart = |index| {
            let failed = |error| Refusal::new(Code::Internal, format!("cannot start it: {error}"));
            self.members.restart(index).map_err(failed)
        };
        match fault {
            Fault::Crash(member) => self.members.crash(index(member)?),
            Fault::Restart(member) => restart(index(member)?)?,
            Fault::Pause(member) => self.members.pause(index(member)?, true),
            Fault::Resume(member) => self.members.pause(index(member)?, false),
            Fault::Isolate(member) => (1..=MEMBERS as u8)
                .filter(|other| *other != member)
                .try_for_each(|other| self.cause(Fault::Cut(member, other)))?,
            Fault::Cut(a, b) => self.change_link(a, b, |link| link.is_cut = true)?,
            Fault::Slow(_, _, delay) if delay > MAX_DELAY_MS => {
                let text = format!("a link can be delayed by at most {MAX_DELAY_MS} ms");
                return Err(Refusal::new(Code::InvalidArgument, text));
            }
            Fault::Slow(a, b, delay) => self.change_link(a, b, |link| link.delay_ms = delay)?,
            Fault::Mend(a, b) => {
                self.change_link(a, b, |it| (it.is_cut, it.delay_ms) = (false, 0))?
            }
            Fault::Heal => {
                self.network.heal();
                (0..MEMBERS).for_each(|index| self.members.pause(index, false));
                (0..MEMBERS).try_for_each(restart)?;
            }
        }
        Ok(())
    }

    fn change_link(&self, a: u8, b: u8, change: impl FnOnce(&mut Link)) -> Result<(), Refusal> {
        if a == b {
            return Err(Refusal::new(Code::InvalidArgument, "a link connects two members"));
        }
        self.network.change(index(a)?, index(b)?, change);
        Ok(())
    }

    /// The member that the request names, or else one that runs.
    fn addressed(&self, call: &Call) -> Result<usize, Refusal> {
        if let Some(number) = call.header(DEMO_MEMBER) {
            return index(number.parse().unwrap_or(0));
        }
        let runs = |index: &usize| matches!(self.members.process(*index), Process::Running(_));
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
            match self.members.process(index) {
                Process::Paused(_) => Err(Refusal::new(Code::Unavailable, "it is paused")),
                _ => self.ask(index, call, &GetCluster { is_local: true }, REPORT_LIMIT).await,
            }
        };
        let (mut members, mut views) = (Vec::new(), Vec::new());
        for (index, view) in join_all((0..MEMBERS).map(report)).await.into_iter().enumerate() {
            let (id, process) = (self.network.id(index), self.members.process(index));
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
        let (now_ms, links) = (now.as_millis() as u64, self.network.links());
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
            let address = (Ipv4Addr::LOCALHOST, self.members.ports()[index].console);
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

/// Sends a request of HTTP/1.0, whose response is never chunked; returns the status and the body.
pub(super) async fn exchange(mut stream: TcpStream, request: &[u8]) -> io::Result<(u16, Bytes)> {
    stream.write_all(request).await?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await?;
    let status = response.get(9..12).and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
    let body = response.windows(4).position(|bytes| bytes == b"\r\n\r\n");
    let (status, body) = status.zip(body).ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok((status, Bytes::from(response).slice(body + 4..)))
}
