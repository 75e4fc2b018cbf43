//! Decides whether each message between a client and a member is passed, held, changed or lost, and
//! tracks the open calls.
//!
//! A message is delivered when its [`Reply`] is dropped, so holding a message means keeping that
//! value.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_api::etcdserverpb::{self as pb, LeaseGrantResponse, LeaseKeepAliveRequest};
use coracle_api::messages::HeaderOnly;
use coracle_checks::record::{Blob, CallOutcome, EventKind, Impairment, Micros, Target};
use coracle_core::error::{Code, Error};
use coracle_core::sync::Mutex;
use coracle_server::supervised::Notice;
use coracle_server::supervised::channel::{Reply, RpcFailure};
use prost::Message;

use super::members::MemberSpec;
use super::recorder::{RecordedCall, Recorder};
use super::writes::{lost_response_error, modifies_prefix, reads_linearizably};

/// The maximum number of leases whose owners are tracked until the next reset.
const MAX_LEASES: usize = 100_000;
/// The minimum interval between two recorded attempts of a program copy to reach a frozen member.
const MIN_ATTEMPT_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of armed `lose-response` faults.
pub(super) const MAX_ARMED_LOSSES: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CallId {
    member: usize,
    number: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct SourcePort {
    member: usize,
    port: u16,
}

/// The client behind a relay's connection.
#[derive(Clone, Copy)]
struct RelayedClient {
    copy: usize,
    /// Distinguishes connections with the same source port.
    connection_id: u64,
    /// Whether a fault has closed the connection, so that its unread requests are lost.
    is_severed: bool,
    /// When the client first sent data after its member was last frozen.
    first_sent_at: Option<Instant>,
}

struct OpenCall {
    source: SourcePort,
    /// The copy of the program that made the call; `None` if the client bypassed the relays.
    copy: Option<usize>,
    method: String,
    /// The latest request.
    request: Bytes,
    recorded: Option<RecordedCall>,
    /// The term of the member's leader when the call began, if it had one.
    leader_term: Option<u64>,
}

/// An armed `lose-response` fault: the next matching write loses its response.
#[derive(Clone)]
pub(crate) struct ResponseLoss {
    pub(crate) copy: Option<usize>,
    pub(crate) prefix: Bytes,
}

#[derive(Clone, Default)]
struct CopyActivity {
    calls: u64,
    latest_member: Option<usize>,
    /// When the program copy last made a recorded attempt to reach a frozen member.
    last_attempt: Option<Instant>,
}

#[derive(Default)]
struct TrafficState {
    connection_count: u64,
    frozen_member: Option<usize>,
    clients: HashMap<SourcePort, RelayedClient>,
    calls: BTreeMap<CallId, OpenCall>,
    copies: Vec<CopyActivity>,
    /// For each lease, the program copy that last granted or renewed it.
    lease_owners: BTreeMap<i64, usize>,
    armed_losses: Vec<ResponseLoss>,
    /// The held keep-alive requests of each lease that is meant to expire.
    held_keep_alives: BTreeMap<i64, Vec<Reply>>,
}

pub(crate) struct TrafficInterceptor {
    /// For each program copy, a map from a member's advertised URL to the copy's relay URL for that
    /// member.
    relay_urls: Vec<HashMap<String, String>>,
    state: Mutex<TrafficState>,
    pub(crate) recorder: Arc<Recorder>,
}

/// A relay's connection to a member. Its calls are attributed to the relay's program copy until
/// this value is dropped.
pub(super) struct Connection {
    traffic: Arc<TrafficInterceptor>,
    source: SourcePort,
    connection_id: u64,
}

impl Connection {
    pub(super) fn sever(&self) {
        self.update_client(|client| client.is_severed = true);
    }

    pub(super) fn record_sent(&self) {
        let now = Instant::now();
        self.update_client(|client| _ = client.first_sent_at.get_or_insert(now));
        let mut state = self.traffic.state.lock();
        let client = state
            .clients
            .get(&self.source)
            .filter(|_| state.frozen_member == Some(self.source.member));
        if let Some(copy) = client.map(|it| it.copy)
            && state.copies[copy].last_attempt.is_none_or(|last| now - last > MIN_ATTEMPT_INTERVAL)
        {
            state.copies[copy].last_attempt = Some(now);
            self.traffic.recorder.record(EventKind::Sent { copy });
        }
    }

    fn update_client(&self, change: impl FnOnce(&mut RelayedClient)) {
        let mut state = self.traffic.state.lock();
        if let Some(client) = state.clients.get_mut(&self.source)
            && client.connection_id == self.connection_id
        {
            change(client);
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut state = self.traffic.state.lock();
        if let Some(client) = state.clients.get(&self.source)
            && client.connection_id == self.connection_id
        {
            state.clients.remove(&self.source);
        }
    }
}

/// A guard that holds back the keep-alives of some leases until it is dropped.
pub(crate) struct HeldRenewals<'a> {
    traffic: &'a TrafficInterceptor,
    leases: Vec<i64>,
}

impl Drop for HeldRenewals<'_> {
    fn drop(&mut self) {
        self.traffic.state.lock().held_keep_alives.retain(|lease, _| !self.leases.contains(lease));
    }
}

impl TrafficInterceptor {
    /// `relay_ports` has, for each program copy, a relay port for each of the `members`.
    pub(super) fn new(
        members: &[MemberSpec],
        relay_ports: &[Vec<u16>],
        recorder: Arc<Recorder>,
    ) -> TrafficInterceptor {
        let urls = |own: &Vec<u16>| {
            let pairs = members.iter().zip(own);
            pairs.map(|(it, own)| (it.scheme.url(it.client_port), it.scheme.url(*own))).collect()
        };
        let copies = vec![CopyActivity::default(); relay_ports.len()];
        let state = Mutex::new(TrafficState { copies, ..TrafficState::default() });
        TrafficInterceptor { relay_urls: relay_ports.iter().map(urls).collect(), state, recorder }
    }

    pub(super) fn register_connection(
        self: &Arc<Self>,
        copy: usize,
        member: usize,
        port: u16,
    ) -> Connection {
        let mut state = self.state.lock();
        state.connection_count += 1;
        let (source, connection_id) = (SourcePort { member, port }, state.connection_count);
        state.clients.insert(
            source,
            RelayedClient { copy, connection_id, is_severed: false, first_sent_at: None },
        );
        Connection { traffic: self.clone(), source, connection_id }
    }

    /// Handles a member's notification about a client call.
    pub(super) fn handle(&self, member: usize, notice: Notice, payload: Bytes, reply: Reply) {
        let mut state = self.state.lock();
        let (id, recorder) = (|number| CallId { member, number }, &*self.recorder);
        match notice {
            Notice::Begin { call, port, method, timeout, leader_term } => {
                let (source, request) = (SourcePort { member, port }, Bytes::new());
                let opened =
                    OpenCall { source, copy: None, method, request, recorded: None, leader_term };
                state.on_call_start(id(call), opened, timeout, recorder);
            }
            Notice::Request { call } => state.on_request(id(call), payload, reply, recorder),
            Notice::Response { call } => {
                let verdict = state.on_response(id(call), payload.clone(), &self.relay_urls);
                if let Some(call) = state.calls.get(&id(call))
                    && let Some(RecordedCall { call: number, copy, .. }) = call.recorded
                    && !matches!(verdict, Some(Err(Error::LeaderChanged)))
                {
                    let is_lost = matches!(verdict, Some(Err(_)));
                    recorder.record_response(number, &call.method, &payload, is_lost);
                    if is_lost {
                        recorder.record_moment(Target::Copy(copy), Impairment::ResponseLost);
                    }
                }
                if let Some(verdict) = verdict {
                    reply.send(verdict);
                }
            }
            Notice::Deferred { .. } => {
                let lease = LeaseKeepAliveRequest::decode(payload).unwrap_or_default().id;
                if let Some(held) = state.held_keep_alives.get_mut(&lease) {
                    held.push(reply);
                }
            }
            Notice::End { call, failure } => {
                let Some(call) = state.calls.remove(&id(call)) else { return };
                let is_severed = state.clients.get(&call.source).is_some_and(|it| it.is_severed);
                self.record_end(
                    &call,
                    match failure {
                        None => CallOutcome::Finished,
                        Some(_) if is_severed => CallOutcome::Severed,
                        Some(RpcFailure { code, .. }) if code == Code::Canceled as u32 => {
                            CallOutcome::Cancelled
                        }
                        Some(RpcFailure { message, .. }) => CallOutcome::Failed(message),
                    },
                );
            }
            Notice::Changes => recorder.record(EventKind::Changes { message: Blob(payload) }),
            Notice::Started | Notice::Serving => {}
        }
    }

    fn record_end(&self, call: &OpenCall, ending: CallOutcome) {
        if let Some(RecordedCall { call, .. }) = call.recorded {
            self.recorder.record(EventKind::End { call, ending });
        }
    }

    pub(super) fn member_exited(&self, member: usize) {
        let mut state = self.state.lock();
        for (_, call) in state.calls.extract_if(.., |id, _| id.member == member) {
            self.record_end(&call, CallOutcome::Severed);
        }
    }

    /// Sets the frozen member, so that clients' attempts to reach it are recorded.
    pub(crate) fn set_frozen(&self, member: Option<usize>) {
        let mut state = self.state.lock();
        state.frozen_member = member;
        let clients = state.clients.iter_mut().filter(|(source, _)| Some(source.member) == member);
        clients.for_each(|(_, client)| client.first_sent_at = None);
    }

    /// Arms a `lose-response` fault. Returns false if [`MAX_ARMED_LOSSES`] are already armed.
    pub(crate) fn arm(&self, loss: ResponseLoss) -> bool {
        let losses = &mut self.state.lock().armed_losses;
        let has_room = losses.len() < MAX_ARMED_LOSSES;
        losses.extend(has_room.then_some(loss));
        has_room
    }

    /// The armed response losses that no write has matched yet.
    pub(crate) fn armed_losses(&self) -> Vec<ResponseLoss> {
        self.state.lock().armed_losses.clone()
    }

    pub(crate) fn disarm(&self) -> Vec<ResponseLoss> {
        std::mem::take(&mut self.state.lock().armed_losses)
    }

    pub(crate) fn hold_renewals(&self, leases: &[i64]) -> HeldRenewals<'_> {
        self.state.lock().held_keep_alives.extend(leases.iter().map(|lease| (*lease, Vec::new())));
        HeldRenewals { traffic: self, leases: leases.to_vec() }
    }

    pub(crate) fn lease_owner(&self, lease: i64) -> Option<usize> {
        self.state.lock().lease_owners.get(&lease).copied()
    }

    /// Forgets the leases and the record of the previous test. The store is empty at `revision`.
    pub(super) fn reset(&self, revision: i64) {
        let mut state = self.state.lock();
        state.lease_owners.clear();
        if self.recorder.restart(revision, state.copies.len()) {
            state.calls.values_mut().for_each(|call| call.recorded = None);
        }
    }

    /// The number of calls that a copy of the tested program has made.
    pub(crate) fn call_count(&self, copy: usize) -> u64 {
        self.state.lock().copies[copy].calls
    }

    /// The member on which a program copy depends most. In order of preference, it is the member
    /// that serves the copy's watch or other blocking call, its keep-alives, or its latest call.
    pub(crate) fn primary_member(&self, copy: usize) -> Option<usize> {
        let state = self.state.lock();
        let with = |methods: &[&str]| {
            let mut own = state.calls.iter().filter(|(_, call)| call.copy == Some(copy));
            own.find(|(_, call)| methods.contains(&call.method.as_str())).map(|(id, _)| id.member)
        };
        let waiting = with(&["Watch", "Observe", "Lock", "Campaign"]);
        waiting.or_else(|| with(&["LeaseKeepAlive"])).or(state.copies[copy].latest_member)
    }
}

impl TrafficState {
    fn on_call_start(
        &mut self,
        id: CallId,
        mut call: OpenCall,
        timeout: Option<Micros>,
        recorder: &Recorder,
    ) {
        if let Some(&RelayedClient { copy, first_sent_at, .. }) = self.clients.get(&call.source) {
            let (member, method) = (id.member, call.method.clone());
            self.copies[copy].calls += 1;
            self.copies[copy].latest_member = Some(member);
            let sent = first_sent_at.map(|time| recorder.micros_since_start(time));
            let begin = EventKind::Begin { copy, member, method, timeout, sent };
            let recorded = RecordedCall { call: recorder.record_call_start(begin), copy, member };
            (call.copy, call.recorded) = (Some(copy), Some(recorded));
        }
        self.calls.insert(id, call);
    }

    fn on_request(&mut self, id: CallId, request: Bytes, reply: Reply, recorder: &Recorder) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        if self.clients.get(&call.source).is_some_and(|client| client.is_severed) {
            return reply.send(Err(Error::Other(Code::Canceled, "context canceled".to_owned())));
        }
        call.request = request.clone();
        let reply = match call.recorded {
            Some(recorded) => recorder.record_request(recorded, &call.method, &request, reply),
            None => Some(reply),
        };
        let Some(reply) = reply else { return };
        if call.method == "LeaseKeepAlive"
            && let Ok(LeaseKeepAliveRequest { id: lease }) = Message::decode(request)
        {
            let copy = call.copy;
            self.record_lease_owner(lease, copy);
            if self.held_keep_alives.contains_key(&lease) {
                reply.defer();
            }
        }
    }

    /// The replacement for a response: an error, or a rewritten message. `None` if it passes
    /// unchanged.
    fn on_response(
        &mut self,
        id: CallId,
        response: Bytes,
        urls: &[HashMap<String, String>],
    ) -> Option<Result<Bytes, Error>> {
        let call = self.calls.get(&id)?;
        let copy = call.copy?;
        let matches = |loss: &ResponseLoss| {
            loss.copy.is_none_or(|it| it == copy)
                && modifies_prefix(&call.method, &call.request, &response, &loss.prefix)
        };
        if let Some(index) = self.armed_losses.iter().position(matches) {
            self.armed_losses.remove(index);
            return Some(Err(lost_response_error(&call.method)));
        }
        // etcd fails the reads that are waiting when it learns of a new leader.
        let term = || Some(HeaderOnly::decode(response.clone()).ok()?.header?.raft_term);
        if reads_linearizably(&call.method, &call.request) && term() > call.leader_term {
            return Some(Err(Error::LeaderChanged));
        }
        match call.method.as_str() {
            "LeaseGrant" => {
                self.record_lease_owner(LeaseGrantResponse::decode(response).ok()?.id, Some(copy));
                None
            }
            method => with_relay_urls(method, response, &urls[copy]).map(Ok),
        }
    }

    fn record_lease_owner(&mut self, lease: i64, copy: Option<usize>) {
        if let Some(copy) = copy.filter(|_| self.lease_owners.len() < MAX_LEASES) {
            self.lease_owners.insert(lease, copy);
        }
    }
}

/// Replaces the client URLs in a response that lists members. A client that discovers the members
/// would otherwise bypass its relays.
fn with_relay_urls(method: &str, response: Bytes, own: &HashMap<String, String>) -> Option<Bytes> {
    macro_rules! rewrite {
        ($response:ident) => {{
            let mut response = pb::$response::decode(response).ok()?;
            for url in response.members.iter_mut().flat_map(|member| &mut member.client_ur_ls) {
                own.get(url).inspect(|own| url.clone_from(own));
            }
            Some(response.encode_to_vec().into())
        }};
    }
    match method {
        "MemberList" => rewrite!(MemberListResponse),
        "MemberAdd" => rewrite!(MemberAddResponse),
        "MemberRemove" => rewrite!(MemberRemoveResponse),
        "MemberUpdate" => rewrite!(MemberUpdateResponse),
        "MemberPromote" => rewrite!(MemberPromoteResponse),
        _ => None,
    }
}
