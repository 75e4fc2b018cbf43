//! The decoded history of a fault test, built incrementally from the recorded events.

mod holds;
mod locks;
mod observations;
mod store;
mod targeting;
mod watches;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use coracle_api::etcdserverpb::{self as pb, LeaseKeepAliveRequest, RangeResponse};
use coracle_api::messages::HeaderOnly;
use coracle_api::v3electionpb::ResignRequest;
use coracle_api::v3lockpb::UnlockRequest;

use self::holds::Declarations;
pub(crate) use self::holds::Hold;
pub(crate) use self::locks::LockTenure;
use self::locks::Locks;
use self::observations::Observations;
pub(crate) use self::observations::{Observation, Read};
pub(crate) use self::store::Change;
use self::store::Store;
pub use self::targeting::{ProtectedWrite, WriteFilter};
pub(crate) use self::watches::{EndCause, Watch};
use crate::keys::{KeyRange, family};
use crate::operations::{Operation, RequestedOps, decode, executed_operations};
use crate::record::{CallId, CallOutcome, Event, EventKind, Impairment, Micros, SECOND, Target};

/// Maximum size of the record, counted as the size of its messages plus [`EVENT_BYTES`] per event.
pub const MAX_BYTES: usize = 512 << 20;
const EVENT_BYTES: usize = 200;
/// The longest TTL of a lease that the test lets expire. Sessions of etcd's Go client have 60
/// seconds by default.
pub const MAX_TTL: Micros = 90 * SECOND;

/// An index into [`History::runs`]. A run is one process of a program copy, from its start to its
/// exit, and is checked separately.
pub(crate) type RunId = usize;

pub(crate) struct Run {
    pub(crate) copy: usize,
    pub(crate) started_at: Micros,
    pub(crate) exit: Option<Exit>,
    /// Whether the supervisor has killed the process.
    pub(crate) is_killed: bool,
    pub(crate) observations: Observations,
    /// The index of the run's latest watch on each range.
    pub(crate) latest_watches: BTreeMap<KeyRange, usize>,
}

pub(crate) struct Exit {
    pub(crate) at: Micros,
    pub(crate) status: String,
    pub(crate) output: Vec<String>,
}

pub(crate) struct Call {
    pub(crate) run: RunId,
    pub(crate) member: usize,
    pub(crate) method: String,
    pub(crate) began_at: Micros,
    pub(crate) timeout: Option<Micros>,
    /// When the call's connection first sent data since its member was last frozen; see
    /// [`EventKind::Begin`].
    pub(crate) first_sent_at: Option<Micros>,
    /// The call's first request message. `response` describes its first response.
    pub(crate) request: Bytes,
    pub(crate) response: Option<CallResponse>,
    pub(crate) end: Option<(Micros, CallOutcome)>,
    /// `None` unless the call reads or writes keys.
    pub(crate) activity: Option<Activity>,
}

impl Call {
    pub(crate) fn requested(&self) -> RequestedOps {
        RequestedOps::from_request(&self.method, &self.request)
    }

    /// Whether the client has received a response.
    pub(crate) fn has_succeeded(&self) -> bool {
        self.response.as_ref().is_some_and(|response| !response.is_lost)
    }

    /// The error that the member returned.
    pub(crate) fn error(&self) -> Option<&str> {
        match &self.end {
            Some((_, CallOutcome::Failed(error))) => Some(error),
            _ => None,
        }
    }
}

/// A kind of work that a program may repeat: reading or writing the keys of one family.
#[derive(Clone)]
pub(crate) struct Activity {
    pub(crate) is_write: bool,
    pub(crate) family: Vec<u8>,
    pub(crate) key: Bytes,
}

impl Activity {
    pub(crate) fn is_like(&self, other: &Activity) -> bool {
        self.is_write == other.is_write && self.family == other.family
    }

    fn of(requested: &RequestedOps) -> Option<Activity> {
        let puts = requested.puts.iter().map(|put| &put.key);
        let written = puts.chain(requested.deletions.iter().map(|range| &range.start)).next();
        let key = written.or(requested.reads.first().map(|read| &read.key))?;
        Some(Activity { is_write: written.is_some(), family: family(key), key: key.clone() })
    }
}

/// A request to create a watch that the member rejected.
pub(crate) struct RejectedWatch {
    pub(crate) at: Micros,
    pub(crate) call: CallId,
    pub(crate) reason: String,
}

/// A run of the user's `--check` command.
pub(crate) struct Assertion {
    pub(crate) at: Micros,
    pub(crate) failure: Option<String>,
    pub(crate) output: Vec<String>,
}

/// The open connections of each copy between two faults.
pub(crate) struct ConnectionSample {
    pub(crate) at: Micros,
    pub(crate) counts: Vec<usize>,
}

pub(crate) struct CallResponse {
    pub(crate) at: Micros,
    pub(crate) revision: i64,
    pub(crate) is_lost: bool,
    pub(crate) has_failed_comparison: bool,
}

#[derive(Default)]
pub(crate) struct Lease {
    /// The run that last granted or renewed the lease.
    pub(crate) run: RunId,
    pub(crate) ttl: i64,
    pub(crate) granted_at: Micros,
    pub(crate) renewed_at: Option<Micros>,
    /// The longest time between two renewals.
    pub(crate) max_renewal_interval: Option<Micros>,
    /// When the client requested the lease's revocation.
    revoked_at: Option<Micros>,
    /// When the supervisor began to let the lease expire.
    forced_at: Option<Micros>,
}

impl Lease {
    pub(crate) fn duration(&self) -> Micros {
        self.ttl.unsigned_abs().saturating_mul(SECOND)
    }

    pub(crate) fn is_revoked_by(&self, time: Micros) -> bool {
        self.revoked_at.is_some_and(|at| at <= time)
    }
}

pub(crate) struct Renewal {
    pub(crate) at: Micros,
    pub(crate) call: CallId,
}

/// A write that the supervisor delayed.
pub(crate) struct WriteDelay {
    pub(crate) call: CallId,
    pub(crate) released_at: Option<Micros>,
}

pub(crate) struct FaultStep {
    pub(crate) name: String,
    pub(crate) verb: String,
    pub(crate) object: String,
    pub(crate) began_at: Micros,
    pub(crate) skip_reason: Option<String>,
    pub(crate) is_ineffective: bool,
}

impl FaultStep {
    /// Whether the fault may have affected the program, if only in part.
    pub(crate) fn applies(&self) -> bool {
        self.skip_reason.is_none() || self.is_ineffective
    }
}

/// The period during which a fault impaired a program copy or a member.
pub(crate) struct Outage {
    pub(crate) target: Target,
    pub(crate) impairment: Impairment,
    pub(crate) from: Micros,
    pub(crate) majority_available_at: Option<Micros>,
    pub(crate) until: Option<Micros>,
    /// For each program copy, the times at which it sent data to the frozen member.
    pub(crate) send_times: BTreeMap<usize, Vec<Micros>>,
}

pub(crate) struct Leadership {
    pub(crate) from: Micros,
    pub(crate) member: Option<usize>,
}

#[derive(Default)]
pub struct History {
    /// The time of the latest event, or of [`History::advance`].
    pub(crate) now: Micros,
    pub(crate) runs: Vec<Run>,
    pub(crate) calls: Vec<Call>,
    pub(crate) watches: Vec<Watch>,
    pub(crate) renewals: Vec<Renewal>,
    pub(crate) leases: HashMap<i64, Lease>,
    pub(crate) store: Store,
    pub(crate) locks: Locks,
    /// The call that wrote each revision, if it received a response.
    pub(crate) writers: HashMap<i64, CallId>,
    pub(crate) rewrites: BTreeSet<i64>,
    pub(crate) delays: Vec<WriteDelay>,
    pub(crate) steps: Vec<FaultStep>,
    pub(crate) outages: Vec<Outage>,
    pub(crate) leaderships: Vec<Leadership>,
    pub(crate) rejected_watches: Vec<RejectedWatch>,
    pub(crate) assertions: Vec<Assertion>,
    pub(crate) connections: Vec<ConnectionSample>,
    pub(crate) is_stopped: bool,
    declarations: Declarations,
    /// For each key, the times at which clients requested its deletion as a single key.
    deletions: HashMap<Bytes, Vec<Micros>>,
    streams: HashMap<CallId, watches::WatchStream>,
    /// The merged responses of each `RangeStream` call in progress.
    range_streams: HashMap<CallId, RangeResponse>,
    bytes: usize,
    /// A lower limit than [`MAX_BYTES`].
    max_bytes: Option<usize>,
}

impl History {
    /// A history of at most `max_bytes` that begins after `revision`, with an empty store.
    pub fn starting_after(revision: i64, max_bytes: usize) -> History {
        let mut history = History { max_bytes: Some(max_bytes), ..History::default() };
        history.store.revision = revision;
        history
    }

    fn max_bytes(&self) -> usize {
        self.max_bytes.unwrap_or(MAX_BYTES)
    }

    /// Applies an event. Events must be applied in chronological order.
    pub fn apply(&mut self, Event { at, kind }: Event) {
        if self.is_stopped {
            return;
        }
        self.advance(at);
        let size = match &kind {
            EventKind::Request { message, .. }
            | EventKind::Response { message, .. }
            | EventKind::Changes { message } => message.0.len(),
            EventKind::Begin { .. } | EventKind::End { .. } => 0,
            EventKind::Holds { name, .. } | EventKind::Releases { name, .. } => name.len(),
            _ => return self.apply_run_event(at, kind),
        };
        self.bytes += size + EVENT_BYTES;
        if self.bytes <= self.max_bytes() {
            self.apply_call_event(at, kind);
        }
    }

    /// Advances the time without an event.
    pub fn advance(&mut self, now: Micros) {
        if !self.is_stopped {
            self.now = now;
        }
    }

    /// The latest revision in the record.
    pub fn revision(&self) -> i64 {
        self.store.revision
    }

    /// Why the record is too incomplete to be checked, or `None` if it is complete.
    pub fn incomplete_reason(&self) -> Option<String> {
        if self.bytes > self.max_bytes() {
            let limit = self.max_bytes() >> 20;
            return Some(format!("the record exceeded {limit} MiB; run fewer faults at a time"));
        }
        let text = "the record lacks revisions, which the program compacted before they were read";
        self.store.has_gap.then(|| text.to_owned())
    }

    fn apply_run_event(&mut self, at: Micros, kind: EventKind) {
        match kind {
            EventKind::Started { copy } => self.runs.push(Run {
                copy,
                started_at: at,
                exit: None,
                is_killed: false,
                observations: Observations::default(),
                latest_watches: BTreeMap::new(),
            }),
            EventKind::Exited { copy, status, output } => {
                if let Some(run) = self.runs.iter_mut().rfind(|run| run.copy == copy) {
                    run.exit = Some(Exit { at, status, output });
                }
            }
            EventKind::Killing { copy } => {
                let run = self.runs.iter_mut().rfind(|run| run.copy == copy);
                run.into_iter().for_each(|run| run.is_killed = true);
            }
            EventKind::Asserted { failure, output } => {
                self.assertions.push(Assertion { at, failure, output });
            }
            EventKind::Connections { counts } => {
                self.connections.push(ConnectionSample { at, counts });
            }
            EventKind::Rewritten { revision } => _ = self.rewrites.insert(revision),
            EventKind::Held { call } => self.delays.push(WriteDelay { call, released_at: None }),
            EventKind::Released { call } => {
                let delay = self.delays.iter_mut().find(|delay| delay.call == call);
                delay.into_iter().for_each(|delay| delay.released_at = Some(at));
            }
            EventKind::Expiring { leases } => {
                for id in leases {
                    self.leases.entry(id).and_modify(|lease| lease.forced_at = Some(at));
                }
            }
            EventKind::Stopped { revision } => {
                self.store.has_gap |= self.store.revision < revision;
                self.is_stopped = true;
            }
            kind => self.apply_fault_event(at, kind),
        }
    }

    fn apply_fault_event(&mut self, at: Micros, kind: EventKind) {
        let open = self.outages.iter_mut().filter(|outage| outage.until.is_none());
        match kind {
            EventKind::StepBegan { name, verb, object } => {
                let (skip_reason, is_ineffective) = (None, false);
                self.steps.push(FaultStep {
                    name,
                    verb,
                    object,
                    began_at: at,
                    skip_reason,
                    is_ineffective,
                });
            }
            EventKind::StepEnded { skipped, is_ineffective } => {
                if let Some(step) = self.steps.last_mut() {
                    (step.skip_reason, step.is_ineffective) = (skipped, is_ineffective);
                }
            }
            EventKind::Impaired { target, impairment }
            | EventKind::Struck { target, impairment } => {
                let until = matches!(kind, EventKind::Struck { .. }).then_some(at);
                let (majority_available_at, send_times) = Default::default();
                self.outages.push(Outage {
                    target,
                    impairment,
                    from: at,
                    majority_available_at,
                    until,
                    send_times,
                });
            }
            EventKind::Sent { copy } => {
                open.for_each(|it| it.send_times.entry(copy).or_default().push(at))
            }
            EventKind::MajorityServes => {
                open.for_each(|outage| outage.majority_available_at = Some(at))
            }
            EventKind::Healed => open.for_each(|outage| outage.until = Some(at)),
            EventKind::Leader { member } => self.leaderships.push(Leadership { from: at, member }),
            _ => {}
        }
    }

    fn apply_call_event(&mut self, at: Micros, kind: EventKind) {
        match kind {
            EventKind::Begin { copy, member, method, timeout, sent: first_sent_at } => {
                let run = self.latest_run(copy);
                let (request, response, end, activity) = Default::default();
                let began_at = at;
                let call = Call {
                    run,
                    member,
                    method,
                    began_at,
                    timeout,
                    first_sent_at,
                    request,
                    response,
                    end,
                    activity,
                };
                self.calls.push(call);
            }
            EventKind::Request { call, message } => self.record_request(at, call, message.0),
            EventKind::Response { call, message, is_lost } => {
                self.record_response(at, call, &message.0, is_lost);
            }
            EventKind::End { call, ending: outcome } => {
                self.end_stream(at, call, &outcome);
                let listing =
                    self.range_streams.remove(&call).filter(|_| outcome == CallOutcome::Finished);
                if let Some((request, response)) = decode(&self.calls[call].request).zip(listing) {
                    let revision = response.header.unwrap_or_default().revision;
                    self.record_read(at, call, revision, &request, &response);
                }
                self.calls[call].end = Some((at, outcome));
            }
            EventKind::Changes { message } => {
                let response = decode::<pb::WatchResponse>(&message.0).unwrap_or_default();
                self.store.apply(at, response.events);
            }
            EventKind::Holds { copy, name, names_process } => {
                self.declarations.record_hold(at, self.latest_run(copy), name, names_process);
            }
            EventKind::Releases { copy, name } => self.record_release(at, copy, &name),
            _ => {}
        }
    }

    fn record_request(&mut self, at: Micros, id: CallId, message: Bytes) {
        let call = &mut self.calls[id];
        if call.request.is_empty() {
            call.request = message.clone();
        }
        let (run, copy) = (call.run, self.runs[call.run].copy);
        let requested = RequestedOps::from_request(&call.method, &message);
        call.activity = Activity::of(&requested);
        self.locks.record_call(&call.method, &message);
        let single = requested.deletions.iter().filter(|range| range.is_single());
        let mut deleted = Vec::from_iter(single.map(|range| range.start.clone()));
        match call.method.as_str() {
            "Watch" => self.record_watch_request(at, id, &message),
            "LeaseKeepAlive" => {
                self.renewals.push(Renewal { at, call: id });
                let LeaseKeepAliveRequest { id } = decode(&message).unwrap_or_default();
                self.leases.entry(id).and_modify(|lease| {
                    lease.run = run;
                    lease.max_renewal_interval = lease
                        .max_renewal_interval
                        .max(lease.renewed_at.replace(at).map(|it| at - it));
                });
            }
            "LeaseRevoke" => {
                let pb::LeaseRevokeRequest { id } = decode(&message).unwrap_or_default();
                self.leases.entry(id).and_modify(|lease| _ = lease.revoked_at.get_or_insert(at));
            }
            "Unlock" => deleted.extend(decode(&message).map(|it: UnlockRequest| it.key)),
            "Resign" => {
                deleted.extend(decode(&message).and_then(|it: ResignRequest| Some(it.leader?.key)));
            }
            _ => {}
        }
        self.locks.record_operations(copy, &requested, &self.leases);
        deleted.into_iter().for_each(|key| self.deletions.entry(key).or_default().push(at));
    }

    fn record_response(&mut self, at: Micros, id: CallId, message: &Bytes, is_lost: bool) {
        let header = decode::<HeaderOnly>(message).and_then(|response| response.header);
        let revision = header.unwrap_or_default().revision;
        let call = &mut self.calls[id];
        let has_failed_comparison = call.method == "Txn"
            && decode(message).is_some_and(|it: pb::TxnResponse| !it.succeeded);
        call.response.get_or_insert(CallResponse { at, revision, is_lost, has_failed_comparison });
        match call.method.as_str() {
            "Watch" => self.record_watch_response(at, id, message),
            "LeaseGrant" => {
                let pb::LeaseGrantResponse { id, ttl, .. } = decode(message).unwrap_or_default();
                let run = call.run;
                let lease = Lease { run, ttl, granted_at: at, ..Lease::default() };
                self.leases.insert(id, lease);
            }
            "RangeStream" => {
                let part = decode::<pb::RangeStreamResponse>(message);
                let part = part.and_then(|part| part.range_response).unwrap_or_default();
                let listing = self.range_streams.entry(id).or_default();
                (listing.header, listing.more) = (part.header.or(listing.header), part.more);
                listing.kvs.extend(part.kvs);
            }
            method => {
                for operation in executed_operations(method, &call.request, message) {
                    match operation {
                        Operation::Read { .. } if is_lost => {}
                        Operation::Read { request, response } => {
                            self.record_read(at, id, revision, &request, &response);
                        }
                        Operation::Put(_) | Operation::Delete(_) => {
                            self.writers.insert(revision, id);
                        }
                    }
                }
            }
        }
    }

    /// Records a completed read. `current` is the store's revision.
    fn record_read(
        &mut self,
        at: Micros,
        call: CallId,
        current: i64,
        request: &pb::RangeRequest,
        response: &RangeResponse,
    ) {
        let revision = if request.revision > 0 { request.revision } else { current };
        let Call { run, member, .. } = self.calls[call];
        self.runs[run].observations.record_read(
            request,
            response,
            member,
            Observation {
                at,
                revision,
                call,
                has_values: !(request.keys_only || request.count_only),
            },
        );
    }

    /// The call that made `change`.
    pub(crate) fn writer_of(&self, change: &Change) -> Option<&Call> {
        self.writers.get(&change.revision).map(|call| &self.calls[*call])
    }

    /// If a lease expiry rather than a client request caused `deletion`, returns the key's last
    /// put.
    pub(crate) fn expired_put(&self, deletion: &Change) -> Option<&Change> {
        let put = self.store.last_change_at(&deletion.key, deletion.revision - 1)?;
        let lease = self.leases.get(&put.lease).filter(|_| deletion.value.is_none())?;
        let mut requests = self.deletions.get(&deletion.key).into_iter().flatten();
        let is_requested = lease.is_revoked_by(deletion.at)
            || requests.any(|at| (put.at..=deletion.at).contains(at))
            || self.writer_of(deletion).is_some();
        let is_forced = lease.forced_at.is_some_and(|at| at <= deletion.at)
            && self.writer_of(deletion).is_none();
        // A forced expiry counts even if the client revoked the lease, which it may do just before
        // the expiry once its keep-alives fail.
        (is_forced || !is_requested).then_some(put)
    }

    /// The fault injection step that was running at `time`; `None` before the first one.
    pub(crate) fn step_at(&self, time: Micros) -> Option<&FaultStep> {
        self.steps.iter().rfind(|step| step.began_at <= time)
    }

    /// When all faults that had begun by `time` were healed; `None` while any is still active.
    pub(crate) fn heal_time(&self, time: Micros) -> Option<Micros> {
        let during = self.outages.iter().filter(|outage| outage.from <= time);
        during.map(|outage| outage.until).try_fold(time, |latest, until| Some(latest.max(until?)))
    }

    /// When a run exited, or the current time if it is still running.
    pub(crate) fn run_end_time(&self, run: RunId) -> Micros {
        self.runs[run].exit.as_ref().map_or(self.now, |exit| exit.at)
    }

    fn latest_run(&self, copy: usize) -> RunId {
        self.runs.iter().rposition(|run| run.copy == copy).unwrap_or_default()
    }

    /// Whether no fault was active at `time`.
    pub(crate) fn is_fault_free(&self, time: Micros) -> bool {
        self.heal_time(time) == Some(time)
    }

    /// The longest time without a fault between `from` and `until`.
    pub(crate) fn longest_rest(&self, mut from: Micros, until: Micros) -> Micros {
        let mut longest = 0;
        for outage in self.outages.iter().filter(|outage| outage.from < until) {
            longest = outage.from.saturating_sub(from).max(longest);
            from = from.max(outage.until.unwrap_or(until));
        }
        longest.max(until.saturating_sub(from))
    }

    /// The longest TTL among the leases that the test may let expire.
    pub fn longest_ttl(&self) -> Micros {
        self.leases.values().map(Lease::duration).filter(|ttl| *ttl <= MAX_TTL).max().unwrap_or(0)
    }
}
