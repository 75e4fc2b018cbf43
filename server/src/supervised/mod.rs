//! The member's side of the control channel to its supervisor (`coracle demo` or `coracle test`).
//!
//! The supervisor passes a socket as the member's standard input. It sends [`Command`]s, which need
//! no authentication, and receives [`Notice`]s. Under `coracle test`, it also intercepts each
//! message of a client ([`intercept`]). No other process can reach the socket, and an ordinary
//! member has none.

pub mod channel;
pub(crate) mod intercept;

use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use std::{env, io, process, thread};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{WatchCreateRequest, WatchRequest};
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use coracle_core::node::Node;
use coracle_core::sync::Mutex;
use futures_util::FutureExt;
use prost::Message;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;

use self::channel::{Channel, Reply, RpcFailure};
use crate::config::SUPERVISION_VARIABLE;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SupervisionMode {
    Commands,
    /// The member also lets the supervisor intercept its clients' messages.
    Intercept,
}

impl SupervisionMode {
    pub fn name(self) -> &'static str {
        match self {
            SupervisionMode::Commands => "commands",
            SupervisionMode::Intercept => "intercept",
        }
    }
}

/// A command from the supervisor to a member.
#[derive(Serialize, Deserialize)]
pub enum Command {
    /// Replies with a [`MemberStatus`] as JSON.
    Status,
    Campaign,
    /// Forgets all simple tokens.
    ExpireTokens,
    /// Sends all changes from this revision on as [`Notice::Changes`], until the node stops.
    Follow {
        from: i64,
    },
    /// Executes the payload as a request of this unary RPC, such as `Put`.
    Call {
        method: String,
    },
}

/// A notification from a member to its supervisor. Call numbers are unique within the process.
#[derive(Serialize, Deserialize)]
pub enum Notice {
    /// The node is running, and accepts commands.
    Started,
    Serving,
    /// Changes to the store. The payload is a `WatchResponse`.
    Changes,
    /// A client call has arrived from the source port `port`. `method` is its name, such as `Put`.
    Begin {
        call: u64,
        port: u16,
        method: String,
        /// The client's `grpc-timeout` in microseconds.
        timeout: Option<u64>,
        /// The term of the member's leader; `None` if it has none.
        leader_term: Option<u64>,
    },
    /// The payload is a request or response of the call, which waits for the supervisor's reply. An
    /// empty reply lets the message pass, a payload replaces it, and an error fails the call.
    Request {
        call: u64,
    },
    Response {
        call: u64,
    },
    /// The payload is a request that the supervisor has deferred. Later requests may overtake it.
    Deferred {
        call: u64,
    },
    End {
        call: u64,
        failure: Option<RpcFailure>,
    },
}

/// A member's view of its cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MemberStatus {
    pub id: u64,
    pub leader: Option<u64>,
    /// Whether the member accepts calls that require a leader. It stays true for a short time after
    /// the leader is lost.
    pub admits_calls: bool,
    pub term: u64,
    pub applied: u64,
    pub compact_revision: i64,
    pub voters: Vec<u64>,
}

struct Supervisor {
    mode: SupervisionMode,
    channel: Arc<Channel>,
    /// The running node, which is replaced when it restarts after a repair.
    node: Mutex<Option<RunningNode>>,
}

#[derive(Clone)]
struct RunningNode {
    node: Weak<Node>,
    runtime: Handle,
    admits_calls: Arc<dyn Fn() -> bool + Send + Sync>,
}

/// The link to the supervisor. It is process-wide, like the standard input that it uses.
static SUPERVISOR: OnceLock<Supervisor> = OnceLock::new();

/// Connects to the supervisor, if one has started this process. The process exits when the
/// supervisor does.
pub fn connect() -> Result<()> {
    let Some(name) = env::var_os(SUPERVISION_VARIABLE) else { return Ok(()) };
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mode = [SupervisionMode::Commands, SupervisionMode::Intercept]
        .into_iter()
        .find(|mode| name == mode.name());
    let (Some(mode), Ok(_)) = (mode, socket.peer_addr()) else {
        bail!("only `coracle demo` and `coracle test` may set {SUPERVISION_VARIABLE}; unset it");
    };
    let (channel, outbox) = Channel::new();
    let supervisor = SUPERVISOR.get_or_init(|| Supervisor { mode, channel, node: <_>::default() });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let run = move || {
        let handle = |command, payload, reply| supervisor.execute(command, payload, reply);
        runtime.block_on(supervisor.channel.run(socket, outbox, handle));
        process::exit(1);
    };
    let thread = thread::Builder::new().name("supervisor".to_owned()).spawn(run);
    thread.map(drop).context("cannot start a thread")
}

/// Registers `node`, which runs on `runtime`, for the supervisor's commands. See [`MemberStatus`]
/// for `admits_calls`.
pub(crate) fn notify_node_started(
    node: &Arc<Node>,
    runtime: &Handle,
    admits_calls: impl Fn() -> bool + Send + Sync + 'static,
) {
    if let Some(supervisor) = SUPERVISOR.get() {
        let (node, runtime) = (Arc::downgrade(node), runtime.clone());
        *supervisor.node.lock() =
            Some(RunningNode { node, runtime, admits_calls: Arc::new(admits_calls) });
        supervisor.channel.notify(&Notice::Started, Bytes::new());
    }
}

/// Whether this member belongs to `coracle test`, and so must be no gentler to clients than etcd.
pub(crate) fn is_under_test() -> bool {
    SUPERVISOR.get().is_some_and(|supervisor| supervisor.mode == SupervisionMode::Intercept)
}

fn leader_term() -> Option<u64> {
    let node = SUPERVISOR.get()?.node.lock().as_ref()?.node.upgrade()?;
    let info = node.info();
    (info.leader != 0).then_some(info.term)
}

/// Notifies the supervisor that the member is serving clients.
pub(crate) fn notify_serving() {
    if let Some(supervisor) = SUPERVISOR.get() {
        supervisor.channel.notify(&Notice::Serving, Bytes::new());
    }
}

impl Supervisor {
    fn execute(&self, command: Command, payload: Bytes, reply: Reply) {
        let running = self.node.lock().clone();
        match running.and_then(|running| Some((running.node.upgrade()?, running))) {
            Some((node, RunningNode { runtime, admits_calls, .. })) => {
                let work = async move {
                    reply.send(execute(&node, admits_calls(), command, payload).await);
                };
                runtime.spawn(work.boxed());
            }
            None => reply.send(Err(Error::Other(Code::Unavailable, "it is starting".to_owned()))),
        }
    }
}

async fn execute(
    node: &Node,
    admits_calls: bool,
    command: Command,
    payload: Bytes,
) -> Result<Bytes, Error> {
    match command {
        Command::Status => {
            let info = node.info();
            let status = MemberStatus {
                id: info.member_id,
                leader: Some(info.leader).filter(|leader| *leader != 0),
                admits_calls,
                term: info.term,
                applied: info.applied,
                compact_revision: info.compact_revision,
                voters: node.reporter().raft_voters().into_iter().collect(),
            };
            Ok(serde_json::to_vec(&status).expect("it has no map").into())
        }
        Command::Campaign => {
            node.campaign().await;
            Ok(Bytes::new())
        }
        Command::ExpireTokens => {
            node.authenticator().tokens().clear();
            Ok(Bytes::new())
        }
        Command::Follow { from } => {
            stream_changes(node, from).await;
            Ok(Bytes::new())
        }
        Command::Call { method } => {
            Ok(node.call(&Caller::Internal, &method, payload).await?.into())
        }
    }
}

/// Streams all changes from revision `from` on to the supervisor. Compacted revisions are skipped,
/// because the other members report the same changes.
async fn stream_changes(node: &Node, from: i64) {
    let Some(Supervisor { channel, .. }) = SUPERVISOR.get() else { return };
    let everything = |start_revision| {
        let (key, range_end) = ("\0".into(), "\0".into());
        let create = WatchCreateRequest { key, range_end, start_revision, ..<_>::default() };
        WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    };
    // A new member ends every watch until it has applied its first entry.
    while node.client_rejection().is_some() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let mut watch = node.watch(Caller::Internal).await;
    watch.request(everything(from));
    while let Some(response) = watch.next().await {
        if response.compact_revision > 0 {
            watch.request(everything(response.compact_revision + 1));
        } else if !response.events.is_empty() {
            channel.notify(&Notice::Changes, response.encode_to_vec().into());
        }
    }
}
