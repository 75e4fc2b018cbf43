//! A mock host with virtual time, and a client that records requests and returns scripted
//! responses.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt::Debug;
use std::future::{Future, poll_fn, ready};
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use coracle_api::etcdserverpb::*;
use coracle_api::standby::{
    StandbyControlRequest, StandbyControlResponse, StandbyStatus, StandbyStatusRequest,
};
use futures_util::future::LocalBoxFuture;
use futures_util::{FutureExt, StreamExt, stream};

use crate::Invocation;
use crate::client::{
    BidiStream, Client, HANDSHAKE_FAILED, Reply, ReplyStream, RequestSender, RpcError,
};
use crate::environment::{
    ConnectionConfig, Credentials, Environment, FileWriter, Job, JobDeadline, JobOutcome, Program,
    TERMINAL_OUTPUT_ERROR,
};

/// An ordered event log: requests (their `Debug` output), file operations, executed programs and
/// failed connections.
type Log = Rc<RefCell<Vec<String>>>;

/// The scripted responses for one kind of stream: a list of streams, each a list of responses.
type Streams<T> = RefCell<VecDeque<Vec<Result<T, RpcError>>>>;

/// The scripted behaviour of the mock host and its client.
#[derive(Default)]
pub(super) struct Script {
    pub(super) invocation: Invocation,
    pub(super) stdin: Stdin,
    pub(super) is_stdout_a_terminal: bool,
    pub(super) env_vars: Vec<(&'static str, &'static str)>,
    /// Unary requests that fail, matched by a prefix of their `Debug` output.
    pub(super) errors: Vec<(&'static str, RpcError)>,
    /// Unary requests that are delayed, matched by a prefix of their `Debug` output.
    pub(super) delays: Vec<(&'static str, Duration)>,
    /// The responses of `range`, `status`, `alarm`, `member_list` and `member_add`; other RPCs
    /// return empty messages.
    pub(super) range: RangeResponse,
    pub(super) status: VecDeque<StatusResponse>,
    pub(super) alarms: Vec<AlarmMember>,
    pub(super) members: Vec<Member>,
    pub(super) member_add: MemberAddResponse,
    /// The response of `standby_control`, whose status is that of `standby_status`.
    pub(super) standby: StandbyControlResponse,
    pub(super) watches: Streams<WatchResponse>,
    pub(super) keep_alives: Streams<LeaseKeepAliveResponse>,
    pub(super) snapshot: RefCell<Vec<SnapshotResponse>>,
    /// Endpoints that always refuse connections. Other endpoints refuse them until
    /// `reachable_from`.
    pub(super) unreachable: Vec<&'static str>,
    pub(super) reachable_from: Duration,
    /// The time during which TLS handshakes fail.
    pub(super) tls_failure_period: Range<Duration>,
    pub(super) interrupt_at: Option<Duration>,
    /// The exit code of executed programs.
    pub(super) program_exit_code: i32,
}

#[derive(Clone, Default)]
struct Clock {
    now: Rc<Cell<Duration>>,
    sleepers: Rc<RefCell<Vec<(Duration, Waker)>>>,
}

impl Clock {
    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'static, ()> {
        let clock = self.clone();
        let deadline = clock.now.get() + duration;
        poll_fn(move |context| {
            if clock.now.get() >= deadline {
                return Poll::Ready(());
            }
            clock.sleepers.borrow_mut().push((deadline, context.waker().clone()));
            Poll::Pending
        })
        .boxed_local()
    }

    /// Advances the clock to the next sleeper's deadline.
    fn advance(&self) {
        let sleepers = self.sleepers.take();
        let later = sleepers.iter().map(|(at, _)| *at).filter(|at| *at > self.now.get());
        self.now.set(later.min().expect("the command waits for something that never comes"));
        for (_, waker) in sleepers {
            waker.wake();
        }
    }
}

pub(super) struct Host {
    script: Rc<Script>,
    clock: Clock,
    log: Log,
    stdout: RefCell<Vec<u8>>,
    stderr: RefCell<Vec<u8>>,
}

/// The result of running a command line.
#[derive(Debug)]
pub(super) struct RunResult {
    pub(super) code: i32,
    pub(super) stdout: String,
    pub(super) stderr: String,
    pub(super) log: Vec<String>,
    pub(super) elapsed: Duration,
}

/// Runs a command line. Arguments are split at spaces, and `''` is an empty argument.
pub(super) fn run(line: &str, script: Script) -> RunResult {
    let words = line.split_whitespace().map(|word| word.replace("''", "").into_bytes()).collect();
    let host = Host {
        script: Rc::new(script),
        clock: Clock::default(),
        log: Log::default(),
        stdout: RefCell::default(),
        stderr: RefCell::default(),
    };
    let code = {
        let mut command = pin!(crate::run(words, &host));
        let mut context = Context::from_waker(Waker::noop());
        loop {
            if let Poll::Ready(code) = command.as_mut().poll(&mut context) {
                break code;
            }
            host.clock.advance();
        }
    };
    let text = |bytes: RefCell<Vec<u8>>| String::from_utf8(bytes.into_inner()).unwrap();
    RunResult {
        code,
        stdout: text(host.stdout),
        stderr: text(host.stderr),
        log: host.log.take(),
        elapsed: host.clock.now.get(),
    }
}

/// The remaining lines of standard input.
pub(super) type Stdin = RefCell<VecDeque<Vec<u8>>>;

/// Converts `input` to scripted standard input.
pub(super) fn stdin_from(input: impl AsRef<[u8]>) -> Stdin {
    let lines = input.as_ref().split_inclusive(|byte| *byte == b'\n');
    RefCell::new(lines.map(<[u8]>::to_vec).collect())
}

impl Environment for Host {
    fn invocation(&self) -> Invocation {
        self.script.invocation
    }

    fn waits_for_members(&self) -> bool {
        true
    }

    fn stdout(&self, data: &[u8]) {
        self.stdout.borrow_mut().extend_from_slice(data);
    }

    fn stderr(&self, data: &[u8]) {
        self.stderr.borrow_mut().extend_from_slice(data);
    }

    /// The scripted input line `...` simulates a one-second pause.
    fn read_line(&self) -> LocalBoxFuture<'_, Result<Option<Vec<u8>>, String>> {
        let line = self.script.stdin.borrow_mut().pop_front();
        if line.as_deref() == Some(b"...") {
            let pause = self.clock.sleep(Duration::from_secs(1));
            return pause.then(|()| self.read_line()).boxed_local();
        }
        ready(Ok(line)).boxed_local()
    }

    fn read_pending(&self) -> LocalBoxFuture<'_, Result<Vec<u8>, String>> {
        let lines = self.script.stdin.take().into_iter().take_while(|line| line != b"...");
        ready(Ok(lines.flatten().collect())).boxed_local()
    }

    fn output_file(&self) -> Result<Box<dyn FileWriter>, String> {
        if self.script.is_stdout_a_terminal {
            return Err(TERMINAL_OUTPUT_ERROR.into());
        }
        Ok(Box::new(File { log: self.log.clone(), size: 0 }))
    }

    fn read_password(&self, _: &str) -> LocalBoxFuture<'_, Result<String, String>> {
        ready(Ok("secret".to_string())).boxed_local()
    }

    fn env_var(&self, name: &str) -> Option<String> {
        let mut variables = self.script.env_vars.iter();
        variables.find(|(key, _)| *key == name).map(|(_, value)| value.to_string())
    }

    fn now(&self) -> Duration {
        self.clock.now.get()
    }

    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'static, ()> {
        self.clock.sleep(duration)
    }

    fn create_file(&self, path: &str) -> LocalBoxFuture<'_, Result<Box<dyn FileWriter>, String>> {
        self.log.borrow_mut().push(format!("create {path}"));
        let file = File { log: self.log.clone(), size: 0 };
        ready(Ok(Box::new(file) as Box<dyn FileWriter>)).boxed_local()
    }

    fn discover(
        &self,
        domain: &str,
        name: &str,
    ) -> LocalBoxFuture<'_, Result<Vec<String>, String>> {
        self.log.borrow_mut().push(format!("discover {domain} {name}"));
        let found = match domain {
            "nowhere" => Err("dns lookup errors: no such host".to_owned()),
            _ => Ok(vec![format!("https://m1.{domain}:1"), format!("http://m2.{domain}:2")]),
        };
        ready(found).boxed_local()
    }

    fn connect(
        &self,
        connection: ConnectionConfig,
    ) -> LocalBoxFuture<'_, Result<Box<dyn Client>, RpcError>> {
        let endpoints = connection.endpoints.join(" ");
        let is_up = self.clock.now.get() >= self.script.reachable_from;
        if self.script.unreachable.contains(&endpoints.as_str()) || !is_up {
            let message = format!("{endpoints} refuses");
            return ready(Err(RpcError { code: 14, message })).boxed_local();
        }
        if self.script.tls_failure_period.contains(&self.clock.now.get()) {
            let message = HANDSHAKE_FAILED.to_owned();
            return ready(Err(RpcError { code: 14, message })).boxed_local();
        }
        if endpoints != "127.0.0.1:2379" {
            self.log.borrow_mut().push(format!("connect {endpoints}"));
        }
        if let Some(credentials) = connection.credentials {
            let shown = match credentials {
                Credentials::User(name, password) => format!("as {:?}", (name, password)),
                Credentials::Token(token) => format!("with {token}"),
            };
            self.log.borrow_mut().push(shown);
        }
        let (script, clock, log) = (self.script.clone(), self.clock.clone(), self.log.clone());
        let client = ScriptedClient { script, clock, log };
        ready(Ok(Box::new(client) as Box<dyn Client>)).boxed_local()
    }

    fn execute(&self, program: Program) -> LocalBoxFuture<'_, Result<i32, String>> {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        let command = Vec::from_iter(program.words.into_iter().map(text));
        let variables =
            Vec::from_iter(program.variables.into_iter().map(|(name, it)| (name, text(it))));
        self.log.borrow_mut().push(format!("execute {command:?} {variables:?}"));
        ready(Ok(self.script.program_exit_code)).boxed_local()
    }

    fn start_job(&self, program: Program, _: JobDeadline) -> Result<Job, String> {
        let code = self.execute(program).now_or_never().expect("programs exit at once")?;
        let outcome = ready(JobOutcome::Exited(code)).boxed_local();
        Ok(Job { set_deadline: Box::new(drop), outcome })
    }

    fn interrupted(&self) -> LocalBoxFuture<'static, ()> {
        match self.script.interrupt_at {
            Some(at) => self.clock.sleep(at),
            None => std::future::pending().boxed_local(),
        }
    }
}

struct File {
    log: Log,
    size: usize,
}

impl FileWriter for File {
    fn write(&mut self, data: Bytes) -> LocalBoxFuture<'_, Result<(), String>> {
        self.size += data.len();
        ready(Ok(())).boxed_local()
    }

    fn finish(self: Box<Self>) -> LocalBoxFuture<'static, Result<(), String>> {
        self.log.borrow_mut().push(format!("finish {} bytes", self.size));
        ready(Ok(())).boxed_local()
    }
}

struct ScriptedClient {
    script: Rc<Script>,
    clock: Clock,
    log: Log,
}

impl ScriptedClient {
    fn respond<Q: Debug, A: 'static>(&self, request: &Q, response: A) -> Reply<'static, A> {
        let shown = format!("{request:?}");
        let mut errors = self.script.errors.iter();
        let error = errors.find(|(start, _)| shown.starts_with(start));
        let mut slow = self.script.delays.iter();
        let pause = slow.find(|(start, _)| shown.starts_with(start)).map(|(_, pause)| *pause);
        self.log.borrow_mut().push(shown);
        let response = error.map_or(Ok(response), |(_, error)| Err(error.clone()));
        match pause {
            Some(pause) => self.clock.sleep(pause).map(|()| response).boxed_local(),
            None => ready(response).boxed_local(),
        }
    }

    /// Opens the next scripted stream, or one that never responds if none is left.
    fn open<Q: Debug + 'static, A: 'static>(&self, streams: &Streams<A>) -> BidiStream<Q, A> {
        let replies = match streams.borrow_mut().pop_front() {
            Some(replies) => stream::iter(replies).boxed_local(),
            None => stream::pending().boxed_local(),
        };
        BidiStream { requests: Box::new(Sink(self.log.clone())), replies }
    }
}

struct Sink(Log);

impl<Q: Debug> RequestSender<Q> for Sink {
    fn send(&self, request: Q) -> Result<(), RpcError> {
        self.0.borrow_mut().push(format!("{request:?}"));
        Ok(())
    }
}

macro_rules! unary {
    ($($method:ident $request:ident $reply:ident;)*) => {$(
        fn $method(&self, request: $request) -> Reply<'_, $reply> {
            self.respond(&request, $reply::default())
        }
    )*};
}

impl Client for ScriptedClient {
    unary! {
        put PutRequest PutResponse;
        delete_range DeleteRangeRequest DeleteRangeResponse;
        txn TxnRequest TxnResponse;
        compact CompactionRequest CompactionResponse;
        lease_grant LeaseGrantRequest LeaseGrantResponse;
        lease_revoke LeaseRevokeRequest LeaseRevokeResponse;
        lease_time_to_live LeaseTimeToLiveRequest LeaseTimeToLiveResponse;
        lease_leases LeaseLeasesRequest LeaseLeasesResponse;
        member_remove MemberRemoveRequest MemberRemoveResponse;
        member_update MemberUpdateRequest MemberUpdateResponse;
        member_promote MemberPromoteRequest MemberPromoteResponse;
        defragment DefragmentRequest DefragmentResponse;
        hash_kv HashKvRequest HashKvResponse;
        move_leader MoveLeaderRequest MoveLeaderResponse;
        downgrade DowngradeRequest DowngradeResponse;
        user_add AuthUserAddRequest AuthUserAddResponse;
    }

    fn range(&self, request: RangeRequest) -> Reply<'_, RangeResponse> {
        let mut response = self.script.range.clone();
        if request.max_create_revision != 0 {
            response.kvs.retain(|kv| kv.create_revision <= request.max_create_revision);
        }
        self.respond(&request, response)
    }

    fn member_list(&self, request: MemberListRequest) -> Reply<'_, MemberListResponse> {
        self.respond(
            &request,
            MemberListResponse { header: None, members: self.script.members.clone() },
        )
    }

    fn member_add(&self, request: MemberAddRequest) -> Reply<'_, MemberAddResponse> {
        self.respond(&request, self.script.member_add.clone())
    }

    fn status(&self, request: StatusRequest) -> Reply<'_, StatusResponse> {
        let request_count =
            self.log.borrow().iter().filter(|line| *line == "StatusRequest").count();
        let status = self.script.status.get(request_count).cloned().unwrap_or_default();
        self.respond(&request, status)
    }

    fn standby_status(&self, request: StandbyStatusRequest) -> Reply<'_, StandbyStatus> {
        self.respond(&request, self.script.standby.status.clone())
    }

    fn standby_control(&self, request: StandbyControlRequest) -> Reply<'_, StandbyControlResponse> {
        self.respond(&request, self.script.standby.clone())
    }

    fn alarm(&self, request: AlarmRequest) -> Reply<'_, AlarmResponse> {
        let is_deactivate = request.action() == alarm_request::AlarmAction::Deactivate;
        let is_match = |alarm: &&AlarmMember| {
            !is_deactivate || alarm.member_id == request.member_id && alarm.alarm == request.alarm
        };
        let alarms = self.script.alarms.iter().filter(is_match).cloned().collect();
        self.respond(&request, AlarmResponse { header: None, alarms })
    }

    fn watch(&self) -> BidiStream<WatchRequest, WatchResponse> {
        self.open(&self.script.watches)
    }

    fn watch_without_leader(&self) -> BidiStream<WatchRequest, WatchResponse> {
        self.log.borrow_mut().push("a leader is not needed".to_owned());
        self.open(&self.script.watches)
    }

    fn lease_keep_alive(&self) -> BidiStream<LeaseKeepAliveRequest, LeaseKeepAliveResponse> {
        self.open(&self.script.keep_alives)
    }

    fn snapshot(&self, request: SnapshotRequest) -> ReplyStream<SnapshotResponse> {
        self.log.borrow_mut().push(format!("{request:?}"));
        stream::iter(self.script.snapshot.take().into_iter().map(Ok)).boxed_local()
    }
}
