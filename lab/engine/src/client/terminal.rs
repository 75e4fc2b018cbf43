//! The environment of a command in the terminal: output, input, virtual time and connections.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::platform::step::{Executor, StepRuntime};
use coracle_ctl::client::{Client, RpcError};
use coracle_ctl::environment::{ConnectionConfig, Environment, FileWriter, Strictness};
use futures_util::future::LocalBoxFuture;
use openraft_rt::AsyncRuntime;

use super::files::{SavedFiles, base_name};
use super::rpc::{LabClient, LeaseIds, SharedWire};
use crate::node::node_name;
use crate::protocol::{MAX_NODES, NodeNumber, OutputStream, Report};

/// gRPC's status code `InvalidArgument`.
const INVALID_ARGUMENT: u32 = 3;
/// The environment variable for `--endpoints`.
const ENDPOINTS_VARIABLE: &str = "ETCDCTL_ENDPOINTS";

/// The commands' reports that have not been sent to the web UI yet.
pub(super) type Outbox = Rc<RefCell<Vec<Report>>>;

/// The standard input of one command, and whether it was interrupted.
#[derive(Default)]
pub(super) struct Stdin {
    lines: VecDeque<Vec<u8>>,
    is_eof: bool,
    interrupted: bool,
    wakers: Vec<Waker>,
}

impl Stdin {
    /// Appends a line, or signals end of file if `line` is `None`.
    pub(super) fn push_line(&mut self, line: Option<String>) {
        match line {
            Some(line) => self.lines.push_back(format!("{line}\n").into_bytes()),
            None => self.is_eof = true,
        }
        self.wake();
    }

    pub(super) fn interrupt(&mut self) {
        self.interrupted = true;
        self.wake();
    }

    fn wake(&mut self) {
        self.wakers.drain(..).for_each(Waker::wake);
    }
}

pub(super) struct Terminal {
    pub(super) id: u64,
    pub(super) outbox: Outbox,
    pub(super) stdin: Rc<RefCell<Stdin>>,
    pub(super) wire: SharedWire,
    pub(super) files: SavedFiles,
    /// The nodes that the command uses, unless it names endpoints.
    pub(super) nodes: Vec<NodeNumber>,
    pub(super) lease_ids: LeaseIds,
}

impl Terminal {
    fn write(&self, stream: OutputStream, data: &[u8]) {
        let report = Report::Output { id: self.id, stream, data: data.to_vec() };
        self.outbox.borrow_mut().push(report);
    }

    async fn next_stdin_line(&self) -> Option<Vec<u8>> {
        std::future::poll_fn(|context| {
            let mut stdin = self.stdin.borrow_mut();
            if let Some(line) = stdin.lines.pop_front() {
                return Poll::Ready(Some(line));
            }
            if stdin.is_eof {
                return Poll::Ready(None);
            }
            stdin.wakers.push(context.waker().clone());
            Poll::Pending
        })
        .await
    }
}

impl Environment for Terminal {
    /// Links, lessons and homework store their commands as they were typed.
    fn strictness(&self) -> Strictness {
        Strictness::Lenient
    }

    fn stdout(&self, data: &[u8]) {
        self.write(OutputStream::Stdout, data);
    }

    fn stderr(&self, data: &[u8]) {
        self.write(OutputStream::Stderr, data);
    }

    fn read_line(&self) -> LocalBoxFuture<'_, Result<Option<Vec<u8>>, String>> {
        Box::pin(async { Ok(self.next_stdin_line().await) })
    }

    fn read_pending(&self) -> LocalBoxFuture<'_, Result<Vec<u8>, String>> {
        let lines = std::mem::take(&mut self.stdin.borrow_mut().lines);
        Box::pin(async { Ok(lines.into_iter().flatten().collect()) })
    }

    fn read_password(&self, prompt: &str) -> LocalBoxFuture<'_, Result<String, String>> {
        self.stderr(prompt.as_bytes());
        Box::pin(async {
            let line = self.next_stdin_line().await.unwrap_or_default();
            let text = String::from_utf8_lossy(&line);
            Ok(text.trim_end_matches('\n').to_owned())
        })
    }

    fn env_var(&self, name: &str) -> Option<String> {
        let endpoints = || {
            let all = self.nodes.iter().map(|node| format!("{}:2379", node_name(*node)));
            all.collect::<Vec<_>>().join(",")
        };
        (name == ENDPOINTS_VARIABLE).then(endpoints)
    }

    fn now(&self) -> Duration {
        Executor::current().now()
    }

    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'static, ()> {
        Box::pin(StepRuntime::sleep(duration))
    }

    fn create_file(&self, path: &str) -> LocalBoxFuture<'_, Result<Box<dyn FileWriter>, String>> {
        let (name, outbox, files) =
            (base_name(path).to_owned(), self.outbox.clone(), self.files.clone());
        let file = DownloadFile { id: self.id, name, data: Vec::new(), outbox, files };
        Box::pin(async { Ok(Box::new(file) as Box<dyn FileWriter>) })
    }

    fn connect(
        &self,
        connection: ConnectionConfig,
    ) -> LocalBoxFuture<'_, Result<Box<dyn Client>, RpcError>> {
        let nodes: Result<Vec<NodeNumber>, RpcError> =
            connection.endpoints.iter().map(|endpoint| resolve_endpoint(endpoint)).collect();
        let client = nodes.map(|nodes| {
            let client = LabClient::new(self.wire.clone(), nodes).for_command(self.id);
            client.with_lease_ids(self.lease_ids.clone())
        });
        Box::pin(async move {
            let client = client?.authenticate(connection.credentials).await?;
            Ok(Box::new(client) as Box<dyn Client>)
        })
    }

    fn interrupted(&self) -> LocalBoxFuture<'static, ()> {
        let stdin = self.stdin.clone();
        Box::pin(std::future::poll_fn(move |context| {
            let mut stdin = stdin.borrow_mut();
            if stdin.interrupted {
                return Poll::Ready(());
            }
            stdin.wakers.push(context.waker().clone());
            Poll::Pending
        }))
    }
}

/// Resolves an endpoint to a node number.
fn resolve_endpoint(endpoint: &str) -> Result<NodeNumber, RpcError> {
    let address = endpoint.split_once("://").map_or(endpoint, |(_, address)| address);
    let host = address.split([':', '/']).next().unwrap_or_default();
    let number = (1..=MAX_NODES).find(|number| node_name(*number) == host);
    number.ok_or_else(|| RpcError {
        code: INVALID_ARGUMENT,
        message: format!(
            "no node at the endpoint {endpoint}: the endpoints here are node1:2379 to \
             node{MAX_NODES}:2379"
        ),
    })
}

/// A file that the web UI offers as a download.
struct DownloadFile {
    id: u64,
    name: String,
    data: Vec<u8>,
    outbox: Outbox,
    files: SavedFiles,
}

impl FileWriter for DownloadFile {
    fn write(&mut self, data: Bytes) -> LocalBoxFuture<'_, Result<(), String>> {
        self.data.extend_from_slice(&data);
        Box::pin(async { Ok(()) })
    }

    fn finish(self: Box<Self>) -> LocalBoxFuture<'static, Result<(), String>> {
        let DownloadFile { id, name, data, outbox, files } = *self;
        files.save(&name, &data);
        outbox.borrow_mut().push(Report::File { id, name, data });
        Box::pin(async { Ok(()) })
    }
}
