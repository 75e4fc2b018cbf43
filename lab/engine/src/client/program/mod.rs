//! The programs that simulated clients run.
//!
//! | module | holds |
//! |---|---|
//! | [`watch`] | watches keys |
//! | [`session`] | registers a service, holds a lock, or campaigns in an election |
//! | [`controllers`] | controllers |
//! | [`orders`], [`cache`] | applications that report whether the cluster serves them |
//! | this file | what all programs use |

mod cache;
mod controllers;
mod orders;
mod session;
mod watch;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use coracle_core::api::etcdserverpb::PutRequest;
use coracle_core::humanize::truncated;
use coracle_core::platform::step::{Executor, StepRuntime};
use coracle_ctl::client::{Reply, RpcError};
use futures_util::future::{Either, LocalBoxFuture, select};
use openraft_rt::AsyncRuntime;

pub use self::controllers::parse_replicas;
use super::FinishedTask;
use super::rpc::LabClient;
use crate::protocol::{ClientSetup, ClientStatus, Program};

/// The request timeout; the same as etcdctl's `--command-timeout`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before a retry.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How many lines of a client's output are stored.
const OUTPUT_LINES_MAX: usize = 20;
/// The maximum number of characters of a key or value in a line of output.
const PRINTED_CHARS_MAX: usize = 40;
/// After this many consecutive successful rounds, an application's status is `Served`.
const HEALTHY_ROUNDS_MIN: u32 = 2;

/// The status and output of a client.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProgramState {
    pub(crate) status: ClientStatus,
    pub(crate) lines: VecDeque<String>,
    /// The number of orders that the cluster has acknowledged. It survives a restart of the client,
    /// so that lost orders can still be detected.
    pub(crate) acknowledged_orders: u32,
    /// The number of consecutive successful rounds of an application.
    healthy_rounds: u32,
}

impl ProgramState {
    /// Resets the state for a new process of the client.
    pub(crate) fn reset_for_restart(&mut self) {
        *self = ProgramState {
            acknowledged_orders: self.acknowledged_orders,
            ..ProgramState::default()
        };
    }

    /// Clears the application's healthy status, so that it must pass its checks again before the
    /// status returns to `Served`.
    pub(crate) fn reset_health(&mut self) {
        self.healthy_rounds = 0;
        if self.status == ClientStatus::Served {
            self.status = ClientStatus::Connecting;
        }
    }
}

pub(crate) type SharedProgramState = Rc<RefCell<ProgramState>>;

/// What a simulated client's program runs with: its etcd client, name, status and output.
pub(super) struct ProgramEnv {
    client: LabClient,
    /// The index of the node to try first. It advances when a node does not respond.
    preferred_node: Cell<usize>,
    name: String,
    state: SharedProgramState,
}

impl ProgramEnv {
    /// Returns a client that first tries the node that responded last.
    fn client(&self) -> LabClient {
        self.client.starting_at(self.preferred_node.get())
    }

    /// Fails over: the next request tries another node first.
    fn fail_over(&self) {
        self.preferred_node.set(self.preferred_node.get() + 1);
    }

    fn print(&self, line: impl Into<String>) {
        let lines = &mut self.state.borrow_mut().lines;
        if lines.len() == OUTPUT_LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(line.into());
    }

    fn set_status(&self, status: ClientStatus) {
        self.state.borrow_mut().status = status;
    }

    fn now(&self) -> Duration {
        Executor::current().now()
    }

    /// Records a round in which all of an application's requests and checks succeeded.
    fn report_success(&self) {
        let mut state = self.state.borrow_mut();
        state.healthy_rounds = HEALTHY_ROUNDS_MIN.min(state.healthy_rounds + 1);
        let is_steady = state.healthy_rounds == HEALTHY_ROUNDS_MIN;
        state.status = if is_steady { ClientStatus::Served } else { ClientStatus::Connecting };
    }

    /// Records an unsuccessful round, and sets the status.
    fn report_unhealthy(&self, status: ClientStatus) {
        self.state.borrow_mut().reset_health();
        self.set_status(status);
    }

    fn report_failure(&self, status: ClientStatus, line: String) {
        self.report_unhealthy(status);
        self.print(line);
    }

    /// Waits up to [`REQUEST_TIMEOUT`] for a response. After an error, it fails over to another
    /// node.
    async fn with_timeout<T>(&self, reply: Reply<'_, T>) -> Result<T, RpcError> {
        let response = match select(reply, StepRuntime::sleep(REQUEST_TIMEOUT)).await {
            Either::Left((response, _)) => response,
            Either::Right(_) => {
                let message = "no response within 5 s".to_owned();
                Err(RpcError { code: DEADLINE_EXCEEDED, message })
            }
        };
        if response.is_err() {
            self.fail_over();
        }
        response
    }
}

const DEADLINE_EXCEEDED: u32 = 4;

async fn sleep_before_retry() {
    StepRuntime::sleep(RETRY_DELAY).await;
}

/// Runs the program of a client until the client's process ends.
pub(super) fn run(
    client: LabClient,
    setup: ClientSetup,
    state: SharedProgramState,
) -> LocalBoxFuture<'static, FinishedTask> {
    let host = ProgramEnv { client, preferred_node: Cell::new(0), name: setup.name, state };
    match setup.does {
        Program::Watch { key, prefix, revision } => Box::pin(async move {
            watch::run(&host, watch::WatchRange::new(key, prefix), revision).await
        }),
        Program::Register { key, value, ttl } => {
            Box::pin(async move { session::register(&host, &key, &value, ttl).await })
        }
        Program::Lock { name, ttl, writes, fenced } => {
            Box::pin(async move { session::lock(&host, &name, ttl, writes, fenced).await })
        }
        Program::Elect { name, value, ttl } => {
            Box::pin(async move { session::elect(&host, &name, &value, ttl).await })
        }
        Program::Copies { of: source, into: target } => {
            Box::pin(async move { controllers::run(&host, &source, &target).await })
        }
        Program::Mirrors { of: source, into: target } => {
            Box::pin(async move { controllers::mirror(&host, &source, &target).await })
        }
        Program::WatchOnly { events, key, prefix } => {
            let range = watch::WatchRange::new(key, prefix).with_filter(events);
            Box::pin(async move { watch::run(&host, range, 0).await })
        }
        Program::Orders { prefix, lock } => {
            Box::pin(async move { orders::run(&host, &prefix, lock.as_deref()).await })
        }
        Program::Cache { of: source, into: target, progress } => Box::pin(async move {
            cache::Cache { host: &host, source: &source, target: &target, progress_key: &progress }
                .run()
                .await
        }),
    }
}

fn put_request(key: &str, value: &str, lease: i64) -> PutRequest {
    let (key, value) = (key.to_owned().into(), value.to_owned().into());
    PutRequest { key, value, lease, ..PutRequest::default() }
}

/// Shortens a key or value for a line of output.
fn abbreviate(bytes: &[u8]) -> String {
    truncated(&String::from_utf8_lossy(bytes), PRINTED_CHARS_MAX)
}
