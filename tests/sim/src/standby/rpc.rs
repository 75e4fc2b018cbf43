//! The two ends of a call inside a process: a standby's [`Primary`], and the server of a member.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use coracle_api::standby::{STANDBY_CONTROL_PATH, STANDBY_STATUS_PATH};
use coracle_core::api::etcdserverpb::{AuthenticateRequest, StatusResponse, WatchResponse};
use coracle_core::auth::{Caller, Credentials};
use coracle_core::error::{Code, Error};
use coracle_core::node::Node;
use coracle_core::platform::{CallError, Primary, PrimaryCall, PrimaryResponses, SplitMix64};
use coracle_core::sync::Mutex;
use futures_channel::mpsc;
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use prost::Message;

pub(super) const ROOT: &str = "root";
pub(super) const ROOT_PASSWORD: &str = "secret";

pub(super) type CallId = u64;
pub(super) type ResponseSender = mpsc::UnboundedSender<Result<Bytes, CallError>>;

/// The calls and replies that a process has sent during its current step.
pub(super) type Outbox = Arc<Mutex<Vec<Outgoing>>>;

pub(super) enum Outgoing {
    Call { id: CallId, endpoint: usize, request: Request, responses: ResponseSender },
    Cancel(CallId),
    Reply(CallId, Reply),
}

pub(super) enum Reply {
    Message(Bytes),
    End(Result<(), CallError>),
}

pub(super) struct Request {
    /// A gRPC path, or only the name of the method.
    pub path: &'static str,
    pub message: Bytes,
    pub credentials: Credentials,
    pub requires_leader: bool,
}

impl Request {
    /// A request of a client with root's certificate.
    pub(super) fn new(path: &'static str, message: &impl Message) -> Request {
        let credentials = Credentials { common_name: Some(ROOT.to_owned()), ..<_>::default() };
        let message = message.encode_to_vec().into();
        Request { path, message, credentials, requires_leader: false }
    }
}

#[derive(Clone, Default)]
pub(super) struct CallIds(Arc<AtomicU64>);

impl CallIds {
    pub(super) fn next(&self) -> CallId {
        self.0.fetch_add(1, Ordering::Relaxed)
    }
}

/// The other site, as a member with `--standby-of` sees it.
pub(super) struct RemoteSite {
    pub endpoints: Vec<String>,
    pub has_certificate: bool,
    pub ids: CallIds,
    pub outbox: Outbox,
}

struct CancelOnDrop {
    id: CallId,
    outbox: Outbox,
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.outbox.lock().push(Outgoing::Cancel(self.id));
    }
}

impl Primary for RemoteSite {
    fn endpoints(&self) -> Vec<String> {
        self.endpoints.clone()
    }

    fn call(&self, endpoint: usize, call: PrimaryCall) -> PrimaryResponses {
        let PrimaryCall { path, request: message, token, requires_leader, .. } = call;
        let common_name = self.has_certificate.then(|| ROOT.to_owned());
        let credentials = Credentials { token, common_name, passes_fence: true, ..<_>::default() };
        let request = Request { path, message, credentials, requires_leader };
        let (id, (responses, stream)) = (self.ids.next(), mpsc::unbounded());
        self.outbox.lock().push(Outgoing::Call { id, endpoint, request, responses });
        let guard = CancelOnDrop { id, outbox: self.outbox.clone() };
        stream.inspect(move |_| _ = &guard).boxed()
    }

    fn login(&self) -> Option<AuthenticateRequest> {
        let (name, password) = (ROOT.to_owned(), ROOT_PASSWORD.to_owned());
        (!self.has_certificate).then_some(AuthenticateRequest { name, password })
    }

    fn certificate_name(&self) -> Option<String> {
        self.has_certificate.then(|| ROOT.to_owned())
    }
}

/// Serves one call.
pub(super) struct Server {
    pub id: CallId,
    pub outbox: Outbox,
    /// If set, the member behaves like this release of etcd: it lacks Coracle's RPCs, and serves
    /// reads and keep-alives while it is fenced.
    pub etcd_version: Option<&'static str>,
}

impl Server {
    pub(super) async fn serve(self, node: Arc<Node>, request: Request) {
        let result = match request.requires_leader {
            true if !node.has_leader() => Err(Error::NoLeader),
            _ => self.dispatch(&node, request).await,
        };
        // Like gRPC, keep only the code and the message of an error.
        let status = |error: Error| Error::from_wire(error.code() as u32, error.to_string());
        self.reply(Reply::End(result.map_err(status).map_err(CallError::Failed)));
    }

    fn reply(&self, reply: Reply) {
        self.outbox.lock().push(Outgoing::Reply(self.id, reply));
    }

    fn send(&self, message: &impl Message) {
        self.reply(Reply::Message(message.encode_to_vec().into()));
    }

    async fn dispatch(&self, node: &Arc<Node>, request: Request) -> Result<(), Error> {
        let Request { path, message, mut credentials, requires_leader } = request;
        let is_standby = credentials.passes_fence;
        credentials.passes_fence |= self.etcd_version.is_some();
        let by = &Caller::Client(credentials);
        match (path, path.rsplit('/').next().unwrap_or(path)) {
            (STANDBY_STATUS_PATH | STANDBY_CONTROL_PATH, _) if self.etcd_version.is_some() => {
                return Err(Error::Other(Code::Unimplemented, "unknown service".to_owned()));
            }
            (STANDBY_STATUS_PATH, _) => self.send(&node.standby_status(by, decode(message)).await?),
            (STANDBY_CONTROL_PATH, _) => {
                self.send(&node.standby_control(by, decode(message)).await?);
            }
            (_, "LeaseKeepAlive") => self.send(&node.lease_keep_alive(by, decode(message)).await?),
            (_, "Snapshot") => {
                let mut snapshot = node.snapshot(by).await?;
                while let Some(part) = snapshot.next().await {
                    self.send(&part?);
                }
            }
            (_, "Watch") => {
                let watch = pin!(self.watch(node, by, message, is_standby));
                if !requires_leader {
                    return Err(watch.await);
                }
                return Err(match select(watch, pin!(node.leader_lost())).await {
                    Either::Left((error, _)) => error,
                    Either::Right(_) => Error::NoLeader,
                });
            }
            (_, name) => {
                let response = coracle_step_node::call(node, by, name, message).await?.into();
                match self.etcd_version.filter(|_| name == "Status") {
                    Some(it) => {
                        self.send(&StatusResponse { version: it.to_owned(), ..decode(response) });
                    }
                    None => self.reply(Reply::Message(response)),
                }
            }
        }
        Ok(())
    }

    /// Returns why the stream has ended. The workload's revisions are too small for fragments, so
    /// this splits the responses to a standby at random.
    async fn watch(&self, node: &Node, by: &Caller, create: Bytes, splits: bool) -> Error {
        let (mut watch, mut random) = (node.watch(by.clone()).await, SplitMix64(self.id));
        watch.request(decode(create));
        while let Some(mut response) = watch.next().await {
            while splits && response.events.len() > 1 && random.chance(60) {
                let count = 1 + random.next_below(response.events.len() as u64 - 1) as usize;
                let events = response.events.drain(..count).collect();
                self.send(&WatchResponse { events, fragment: true, ..response.clone() });
            }
            self.send(&response);
        }
        watch.close_reason()
    }
}

pub(super) fn decode<T: Message + Default>(message: Bytes) -> T {
    T::decode(message).expect("members and clients send valid messages")
}
