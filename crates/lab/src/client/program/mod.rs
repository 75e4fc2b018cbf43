//! The programs of the clients that the picture of the cluster shows.
//!
//! | module | holds |
//! |---|---|
//! | [`watch`] | watches keys |
//! | [`session`] | registers a service, holds a lock, or stands for election |
//! | [`copies`] | controllers |
//! | [`orders`], [`cache`] | applications that notice whether the cluster serves them |
//! | this file | what all programs use |

mod cache;
mod copies;
mod orders;
mod session;
mod watch;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use coracle_core::api::etcdserverpb::request_op::Request as OpRequest;
use coracle_core::api::etcdserverpb::{PutRequest, RequestOp};
use coracle_core::platform::step::{Executor, StepRuntime};
use coracle_ctl::client::{Reply, RpcError};
use futures_util::future::{Either, LocalBoxFuture, select};
use openraft_rt::AsyncRuntime;

pub use self::copies::replicas;
use super::Ended;
use super::rpc::LabClient;
use crate::protocol::{ClientSetup, ClientStatus, Program};

/// The time limit of a request; the same as etcdctl's `--command-timeout`.
const PATIENCE: Duration = Duration::from_secs(5);
/// The pause before a retry.
const PAUSE: Duration = Duration::from_millis(200);
/// How many lines of a client's output are stored.
const LINES: usize = 20;
/// How many characters of a key or value a line contains.
const SHORT: usize = 40;
/// After this number of good rounds in a row, an application counts as served.
const STEADY: u32 = 2;

/// The status and output of a client.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notebook {
    pub(crate) status: ClientStatus,
    pub(crate) lines: VecDeque<String>,
    /// The number of orders that the cluster has confirmed. It survives a restart of the client,
    /// like the receipts of customers.
    pub(crate) confirmed: u32,
    /// The number of an application's good rounds in a row.
    good_rounds: u32,
}

impl Notebook {
    /// Prepares it for a new process of the client.
    pub(crate) fn begin_again(&mut self) {
        *self = Notebook { confirmed: self.confirmed, ..Notebook::default() };
    }

    /// Makes an application check the store again before it counts as served.
    pub(crate) fn doubt(&mut self) {
        self.good_rounds = 0;
        if self.status == ClientStatus::Served {
            self.status = ClientStatus::Connecting;
        }
    }
}

pub(crate) type SharedNotebook = Rc<RefCell<Notebook>>;

/// The environment of a program.
pub(super) struct Host {
    client: LabClient,
    /// Which node is asked first. It changes when a node does not respond.
    first: Cell<usize>,
    name: String,
    notebook: SharedNotebook,
}

impl Host {
    /// Returns a client that begins with the node that responded last.
    fn client(&self) -> LabClient {
        self.client.beginning_with(self.first.get())
    }

    /// Makes the next request begin with another node.
    fn turn_away(&self) {
        self.first.set(self.first.get() + 1);
    }

    fn say(&self, line: impl Into<String>) {
        let lines = &mut self.notebook.borrow_mut().lines;
        if lines.len() == LINES {
            lines.pop_front();
        }
        lines.push_back(line.into());
    }

    fn is(&self, status: ClientStatus) {
        self.notebook.borrow_mut().status = status;
    }

    fn now(&self) -> Duration {
        Executor::current().now()
    }

    /// Notes a round in which an application got all that it needs.
    fn succeeds(&self) {
        let mut notebook = self.notebook.borrow_mut();
        notebook.good_rounds = STEADY.min(notebook.good_rounds + 1);
        let is_steady = notebook.good_rounds == STEADY;
        notebook.status = if is_steady { ClientStatus::Served } else { ClientStatus::Connecting };
    }

    /// Notes a round in which it did not.
    fn doubts(&self, status: ClientStatus) {
        self.notebook.borrow_mut().doubt();
        self.is(status);
    }

    fn fails(&self, status: ClientStatus, line: String) {
        self.doubts(status);
        self.say(line);
    }

    /// Waits for a response for up to [`PATIENCE`]. After an error, the next request begins with
    /// another node.
    async fn within<T>(&self, reply: Reply<'_, T>) -> Result<T, RpcError> {
        let answer = match select(reply, StepRuntime::sleep(PATIENCE)).await {
            Either::Left((answer, _)) => answer,
            Either::Right(_) => {
                let message = "no response within 5 s".to_owned();
                Err(RpcError { code: DEADLINE_EXCEEDED, message })
            }
        };
        if answer.is_err() {
            self.turn_away();
        }
        answer
    }
}

const DEADLINE_EXCEEDED: u32 = 4;

async fn pause() {
    StepRuntime::sleep(PAUSE).await;
}

/// Runs the program of a client until the client's process ends.
pub(super) fn run(
    client: LabClient,
    setup: ClientSetup,
    notebook: SharedNotebook,
) -> LocalBoxFuture<'static, Ended> {
    let host = Host { client, first: Cell::new(0), name: setup.name, notebook };
    match setup.does {
        Program::Watch { key, prefix, revision } => {
            Box::pin(
                async move { watch::run(&host, watch::Range::new(key, prefix), revision).await },
            )
        }
        Program::Register { key, value, ttl } => {
            Box::pin(async move { session::register(&host, &key, &value, ttl).await })
        }
        Program::Lock { name, ttl, writes, fenced } => {
            Box::pin(async move { session::lock(&host, &name, ttl, writes, fenced).await })
        }
        Program::Elect { name, value, ttl } => {
            Box::pin(async move { session::elect(&host, &name, &value, ttl).await })
        }
        Program::Copies { of, into } => {
            Box::pin(async move { copies::run(&host, &of, &into).await })
        }
        Program::Mirrors { of, into } => {
            Box::pin(async move { copies::mirror(&host, &of, &into).await })
        }
        Program::WatchOnly { events, key, prefix } => {
            let range = watch::Range::new(key, prefix).only(events);
            Box::pin(async move { watch::run(&host, range, 0).await })
        }
        Program::Orders { prefix, lock } => {
            Box::pin(async move { orders::run(&host, &prefix, lock.as_deref()).await })
        }
        Program::Cache { of, into, progress } => Box::pin(async move {
            cache::Cache { host: &host, of: &of, into: &into, progress: &progress }.run().await
        }),
    }
}

fn put(key: &str, value: &str, lease: i64) -> PutRequest {
    let (key, value) = (key.to_owned().into(), value.to_owned().into());
    PutRequest { key, value, lease, ..PutRequest::default() }
}

fn op(request: OpRequest) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// Shortens a key or value for a line of output.
fn text(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    match text.char_indices().nth(SHORT) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into_owned(),
    }
}
