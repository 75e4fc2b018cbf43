//! Decides the fate of each message between a client and a member, and knows the open calls.
//!
//! A message passes when its [`Reply`] is dropped, so holding a message means keeping that value.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_api::etcdserverpb::{self as pb, LeaseGrantResponse, LeaseKeepAliveRequest};
use coracle_checks::record::{Blob, Ending, Impairment, Kind, Micros, Target};
use coracle_core::error::{Code, Error};
use coracle_core::sync::Mutex;
use prost::Message;

use super::members::url;
use super::recorder::{Recorded, Recorder};
use super::writes::has_changed;
use crate::supervised::Notice;
use crate::supervised::channel::{Failure, Reply};

/// The owners of further leases are not remembered until the next reset.
const MAX_LEASES: usize = 100_000;
/// At most one attempt of a copy to reach a frozen member is recorded in this time.
const ATTEMPT_SPACING: Duration = Duration::from_millis(250);
/// Responses that may be waiting to be lost.
pub(super) const MAX_ARMED: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CallId {
    member: usize,
    number: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Source {
    member: usize,
    port: u16,
}

/// The client behind a relay's connection.
#[derive(Clone, Copy)]
struct Origin {
    copy: usize,
    /// Distinguishes connections with the same source port.
    number: u64,
    /// A fault has closed the connection, so the requests that it still contains are lost.
    is_severed: bool,
    /// When it has first sent something since its member was last frozen.
    sent: Option<Instant>,
}

struct OpenCall {
    source: Source,
    /// `None` for a client of a member's own port.
    copy: Option<usize>,
    method: String,
    /// The latest request.
    request: Bytes,
    recorded: Option<Recorded>,
}

/// The next write that matches loses its response.
#[derive(Clone)]
pub(crate) struct ResponseLoss {
    pub(crate) copy: Option<usize>,
    pub(crate) prefix: Bytes,
}

#[derive(Clone, Default)]
struct CopyActivity {
    calls: u64,
    latest_member: Option<usize>,
    /// Its last recorded attempt to reach a frozen member.
    attempt: Option<Instant>,
}

#[derive(Default)]
struct State {
    connections: u64,
    frozen: Option<usize>,
    origins: HashMap<Source, Origin>,
    calls: BTreeMap<CallId, OpenCall>,
    copies: Vec<CopyActivity>,
    /// The copy that has last granted or renewed each lease.
    lease_owners: BTreeMap<i64, usize>,
    losses: Vec<ResponseLoss>,
    /// The held renewals of each lease that is meant to expire.
    expiring: BTreeMap<i64, Vec<Reply>>,
}

pub(crate) struct Traffic {
    /// For each copy, its URL of each member by the URL that this member advertises.
    urls: Vec<HashMap<String, String>>,
    state: Mutex<State>,
    /// Only with `--faults`.
    pub(crate) recorder: Option<Arc<Recorder>>,
}

/// A relay's connection to a member. Its calls belong to its copy until this is dropped.
pub(super) struct Connection {
    traffic: Arc<Traffic>,
    source: Source,
    number: u64,
}

impl Connection {
    pub(super) fn sever(&self) {
        self.change(|origin| origin.is_severed = true);
    }

    pub(super) fn note_bytes(&self) {
        let now = Instant::now();
        self.change(|origin| _ = origin.sent.get_or_insert(now));
        let mut state = self.traffic.state.lock();
        let origin =
            state.origins.get(&self.source).filter(|_| state.frozen == Some(self.source.member));
        if let Some((recorder, copy)) = self.traffic.recorder.as_ref().zip(origin.map(|it| it.copy))
            && state.copies[copy].attempt.is_none_or(|last| now - last > ATTEMPT_SPACING)
        {
            state.copies[copy].attempt = Some(now);
            recorder.record(Kind::Sent { copy });
        }
    }

    fn change(&self, change: impl FnOnce(&mut Origin)) {
        let mut state = self.traffic.state.lock();
        state.origins.get_mut(&self.source).filter(|it| it.number == self.number).map(change);
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut state = self.traffic.state.lock();
        if state.origins.get(&self.source).is_some_and(|origin| origin.number == self.number) {
            state.origins.remove(&self.source);
        }
    }
}

/// Holds the renewals of some leases until it is dropped.
pub(crate) struct HeldRenewals<'a> {
    traffic: &'a Traffic,
    leases: Vec<i64>,
}

impl Drop for HeldRenewals<'_> {
    fn drop(&mut self) {
        self.traffic.state.lock().expiring.retain(|lease, _| !self.leases.contains(lease));
    }
}

impl Traffic {
    /// `relay_ports` has each copy's port for each of the `member_ports`.
    pub(super) fn new(
        member_ports: &[u16],
        relay_ports: &[Vec<u16>],
        recorder: Option<Arc<Recorder>>,
    ) -> Traffic {
        let urls = |own: &Vec<u16>| {
            member_ports.iter().zip(own).map(|(member, own)| (url(*member), url(*own))).collect()
        };
        let copies = vec![CopyActivity::default(); relay_ports.len()];
        let state = Mutex::new(State { copies, ..State::default() });
        Traffic { urls: relay_ports.iter().map(urls).collect(), state, recorder }
    }

    pub(super) fn connected(self: &Arc<Self>, copy: usize, member: usize, port: u16) -> Connection {
        let mut state = self.state.lock();
        state.connections += 1;
        let (source, number) = (Source { member, port }, state.connections);
        state.origins.insert(source, Origin { copy, number, is_severed: false, sent: None });
        Connection { traffic: self.clone(), source, number }
    }

    /// Handles a member's notice about a call.
    pub(super) fn handle(&self, member: usize, notice: Notice, payload: Bytes, reply: Reply) {
        let mut state = self.state.lock();
        let (id, recorder) = (|number| CallId { member, number }, self.recorder.as_deref());
        match notice {
            Notice::Begin { call, port, method, timeout } => {
                state.begin(id(call), Source { member, port }, method, timeout, recorder);
            }
            Notice::Request { call } => state.request(id(call), payload, reply, recorder),
            Notice::Response { call } => {
                let verdict = state.response(id(call), payload.clone(), &self.urls);
                if let Some((recorder, call)) = recorder.zip(state.calls.get(&id(call)))
                    && let Some(Recorded { call: number, copy, .. }) = call.recorded
                {
                    let is_lost = matches!(verdict, Some(Err(_)));
                    recorder.response(number, &call.method, &payload, is_lost);
                    if is_lost {
                        let (target, impairment) = (Target::Copy(copy), Impairment::ResponseLost);
                        recorder.record(Kind::Impaired { target, impairment });
                        recorder.record(Kind::Healed);
                    }
                }
                if let Some(verdict) = verdict {
                    reply.send(verdict);
                }
            }
            Notice::Deferred { .. } => {
                let lease = LeaseKeepAliveRequest::decode(payload).unwrap_or_default().id;
                if let Some(held) = state.expiring.get_mut(&lease) {
                    held.push(reply);
                }
            }
            Notice::End { call, failure } => {
                let Some(call) = state.calls.remove(&id(call)) else { return };
                let is_severed = state.origins.get(&call.source).is_some_and(|it| it.is_severed);
                self.record_end(
                    &call,
                    match failure {
                        None => Ending::Finished,
                        Some(_) if is_severed => Ending::Severed,
                        Some(Failure { code, .. }) if code == Code::Canceled as u32 => {
                            Ending::Cancelled
                        }
                        Some(Failure { message, .. }) => Ending::Failed(message),
                    },
                );
            }
            Notice::Changes => {
                recorder.inspect(|it| it.record(Kind::Changes { message: Blob(payload) }));
            }
            Notice::Started | Notice::Serving => {}
        }
    }

    fn record_end(&self, call: &OpenCall, ending: Ending) {
        if let Some((recorder, Recorded { call, .. })) = self.recorder.as_ref().zip(call.recorded) {
            recorder.record(Kind::End { call, ending });
        }
    }

    pub(super) fn member_exited(&self, member: usize) {
        let mut state = self.state.lock();
        for (_, call) in state.calls.extract_if(.., |id, _| id.member == member) {
            self.record_end(&call, Ending::Severed);
        }
    }

    /// Names the member that is frozen, so that the record shows who tries to reach it.
    pub(crate) fn set_frozen(&self, member: Option<usize>) {
        let mut state = self.state.lock();
        state.frozen = member;
        let origins = state.origins.iter_mut().filter(|(source, _)| Some(source.member) == member);
        origins.for_each(|(_, origin)| origin.sent = None);
    }

    /// Returns false if [`MAX_ARMED`] are waiting.
    pub(super) fn arm(&self, loss: ResponseLoss) -> bool {
        let losses = &mut self.state.lock().losses;
        let has_room = losses.len() < MAX_ARMED;
        losses.extend(has_room.then_some(loss));
        has_room
    }

    /// The losses that no write has matched yet.
    pub(crate) fn armed(&self) -> Vec<ResponseLoss> {
        self.state.lock().losses.clone()
    }

    pub(crate) fn disarm(&self) -> Vec<ResponseLoss> {
        std::mem::take(&mut self.state.lock().losses)
    }

    pub(crate) fn hold_renewals(&self, leases: &[i64]) -> HeldRenewals<'_> {
        self.state.lock().expiring.extend(leases.iter().map(|lease| (*lease, Vec::new())));
        HeldRenewals { traffic: self, leases: leases.to_vec() }
    }

    pub(crate) fn lease_owner(&self, lease: i64) -> Option<usize> {
        self.state.lock().lease_owners.get(&lease).copied()
    }

    pub(super) fn forget_leases(&self) {
        self.state.lock().lease_owners.clear();
    }

    /// How many calls a copy has made.
    pub(crate) fn calls_of(&self, copy: usize) -> u64 {
        self.state.lock().copies[copy].calls
    }

    /// The member on which a copy depends most: that of a watch or another call that waits, or
    /// else that of its renewals, or else that of its latest call.
    pub(crate) fn member_of(&self, copy: usize) -> Option<usize> {
        let state = self.state.lock();
        let with = |methods: &[&str]| {
            let mut own = state.calls.iter().filter(|(_, call)| call.copy == Some(copy));
            own.find(|(_, call)| methods.contains(&call.method.as_str())).map(|(id, _)| id.member)
        };
        let waiting = with(&["Watch", "Observe", "Lock", "Campaign"]);
        waiting.or_else(|| with(&["LeaseKeepAlive"])).or(state.copies[copy].latest_member)
    }
}

impl State {
    fn begin(
        &mut self,
        id: CallId,
        source: Source,
        method: String,
        timeout: Option<Micros>,
        recorder: Option<&Recorder>,
    ) {
        let (origin, member) = (self.origins.get(&source).copied(), id.member);
        let copy = origin.map(|origin| origin.copy);
        if let Some(activity) = copy.map(|copy| &mut self.copies[copy]) {
            activity.calls += 1;
            activity.latest_member = Some(member);
        }
        let recorded = recorder.zip(origin).map(|(recorder, Origin { copy, sent, .. })| {
            let (method, sent) = (method.clone(), sent.map(|sent| recorder.time_of(sent)));
            let call = recorder.begin(Kind::Begin { copy, member, method, timeout, sent });
            Recorded { call, copy, member }
        });
        self.calls.insert(id, OpenCall { source, copy, method, request: Bytes::new(), recorded });
    }

    fn request(&mut self, id: CallId, request: Bytes, reply: Reply, recorder: Option<&Recorder>) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        if self.origins.get(&call.source).is_some_and(|origin| origin.is_severed) {
            return reply.send(Err(Error::Other(Code::Canceled, "context canceled".to_owned())));
        }
        call.request = request.clone();
        let reply = match recorder.zip(call.recorded) {
            Some((recorder, recorded)) => recorder.request(recorded, &call.method, &request, reply),
            None => Some(reply),
        };
        let Some(reply) = reply else { return };
        if call.method == "LeaseKeepAlive"
            && let Ok(LeaseKeepAliveRequest { id: lease }) = Message::decode(request)
        {
            let copy = call.copy;
            self.note_lease(lease, copy);
            if self.expiring.contains_key(&lease) {
                reply.defer();
            }
        }
    }

    /// Returns `None` if the response passes unchanged.
    fn response(
        &mut self,
        id: CallId,
        response: Bytes,
        urls: &[HashMap<String, String>],
    ) -> Option<Result<Bytes, Error>> {
        let call = self.calls.get(&id)?;
        let copy = call.copy?;
        let matches = |loss: &ResponseLoss| {
            loss.copy.is_none_or(|it| it == copy)
                && has_changed(&call.method, &call.request, &response, &loss.prefix)
        };
        if let Some(index) = self.losses.iter().position(matches) {
            self.losses.remove(index);
            return Some(Err(Error::Timeout));
        }
        match call.method.as_str() {
            "LeaseGrant" => {
                self.note_lease(LeaseGrantResponse::decode(response).ok()?.id, Some(copy));
                None
            }
            method => with_own_urls(method, response, &urls[copy]).map(Ok),
        }
    }

    fn note_lease(&mut self, lease: i64, copy: Option<usize>) {
        if let Some(copy) = copy.filter(|_| self.lease_owners.len() < MAX_LEASES) {
            self.lease_owners.insert(lease, copy);
        }
    }
}

/// Replaces the client URLs in a response that lists members. A client that discovers the members
/// would otherwise bypass its relays.
fn with_own_urls(method: &str, response: Bytes, own: &HashMap<String, String>) -> Option<Bytes> {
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
