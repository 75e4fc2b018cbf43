//! The decoded history of a fault test, built incrementally from the recorded events.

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

pub(crate) use self::locks::LockTenure;
use self::locks::Locks;
pub(crate) use self::observations::Observation;
use self::observations::Observations;
pub(crate) use self::store::Change;
use self::store::Store;
pub use self::targeting::{ProtectedWrite, WriteFilter};
pub(crate) use self::watches::{EndCause, Watch};
use crate::keys::KeyRange;
use crate::operations::{Operation, RequestedOps, decode, executed_operations};
use crate::record::{CallId, CallOutcome, Event, EventKind, Impairment, Micros, Target};

/// Maximum size of the record, counted as the size of its messages plus [`EVENT_BYTES`] per event.
pub const MAX_BYTES: usize = 512 << 20;
const EVENT_BYTES: usize = 200;

/// An index into [`History::runs`]. A run is one process of a program copy, from its start to its
/// exit, and is checked separately.
pub(crate) type RunId = usize;

pub(crate) struct Run {
    pub(crate) copy: usize,
    pub(crate) exit: Option<Exit>,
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
}

pub(crate) struct CallResponse {
    pub(crate) at: Micros,
    pub(crate) revision: i64,
    pub(crate) is_lost: bool,
}

#[derive(Default)]
pub(crate) struct Lease {
    /// The run that last granted or renewed the lease.
    pub(crate) run: RunId,
    pub(crate) ttl: i64,
    pub(crate) renewed_at: Option<Micros>,
    /// The longest time between two renewals.
    pub(crate) max_renewal_interval: Option<Micros>,
    /// When the client requested the lease's revocation.
    revoked_at: Option<Micros>,
    /// Whether the supervisor has deliberately let the lease expire.
    is_expiry_forced: bool,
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
    pub(crate) is_stopped: bool,
    /// For each key, the times at which clients requested its deletion as a single key.
    deletions: HashMap<Bytes, Vec<Micros>>,
    streams: HashMap<CallId, watches::WatchStream>,
    /// The merged responses of each `RangeStream` call in progress.
    range_streams: HashMap<CallId, RangeResponse>,
    bytes: usize,
}

impl History {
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
            _ => return self.apply_run_event(at, kind),
        };
        self.bytes += size + EVENT_BYTES;
        if self.bytes <= MAX_BYTES {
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
        if self.bytes > MAX_BYTES {
            let limit = MAX_BYTES >> 20;
            return Some(format!("the record exceeded {limit} MiB; run fewer faults at a time"));
        }
        let text = "the record lacks revisions, which the program compacted before they were read";
        self.store.has_gap.then(|| text.to_owned())
    }

    fn apply_run_event(&mut self, at: Micros, kind: EventKind) {
        let open = self.outages.iter_mut().filter(|outage| outage.until.is_none());
        match kind {
            EventKind::Started { copy } => self.runs.push(Run {
                copy,
                exit: None,
                observations: Observations::default(),
                latest_watches: BTreeMap::new(),
            }),
            EventKind::Exited { copy, status, output } => {
                if let Some(run) = self.runs.iter_mut().rfind(|run| run.copy == copy) {
                    run.exit = Some(Exit { at, status, output });
                }
            }
            EventKind::Rewritten { revision } => _ = self.rewrites.insert(revision),
            EventKind::Held { call } => self.delays.push(WriteDelay { call, released_at: None }),
            EventKind::Released { call } => {
                let delay = self.delays.iter_mut().find(|delay| delay.call == call);
                delay.into_iter().for_each(|delay| delay.released_at = Some(at));
            }
            EventKind::Expiring { leases } => {
                for id in leases {
                    self.leases.entry(id).and_modify(|lease| lease.is_expiry_forced = true);
                }
            }
            EventKind::StepBegan { name, verb, object } => {
                self.steps.push(FaultStep { name, verb, object, began_at: at, skip_reason: None });
            }
            EventKind::StepEnded { skipped } => {
                self.steps
                    .last_mut()
                    .into_iter()
                    .for_each(|step| step.skip_reason = skipped.clone());
            }
            EventKind::Impaired { target, impairment } => {
                let (majority_available_at, until, send_times) = Default::default();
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
            EventKind::Stopped { revision } => {
                self.store.has_gap |= self.store.revision < revision;
                self.is_stopped = true;
            }
            _ => {}
        }
    }

    fn apply_call_event(&mut self, at: Micros, kind: EventKind) {
        match kind {
            EventKind::Begin { copy, member, method, timeout, sent: first_sent_at } => {
                let run = self.runs.iter().rposition(|run| run.copy == copy).unwrap_or_default();
                let (request, response, end) = Default::default();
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
        self.locks.record_call(&call.method, &message);
        self.locks.record_operations(copy, &requested, |lease| self.leases.contains_key(&lease));
        let single = requested.deletions.into_iter().filter(KeyRange::is_single);
        let mut deleted = Vec::from_iter(single.map(|range| range.start));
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
        deleted.into_iter().for_each(|key| self.deletions.entry(key).or_default().push(at));
    }

    fn record_response(&mut self, at: Micros, id: CallId, message: &Bytes, is_lost: bool) {
        let header = decode::<HeaderOnly>(message).and_then(|response| response.header);
        let revision = header.unwrap_or_default().revision;
        let call = &mut self.calls[id];
        call.response.get_or_insert(CallResponse { at, revision, is_lost });
        match call.method.as_str() {
            "Watch" => self.record_watch_response(at, id, message),
            "LeaseGrant" => {
                let pb::LeaseGrantResponse { id, ttl, .. } = decode(message).unwrap_or_default();
                let run = call.run;
                let lease = Lease { run, ttl, ..Lease::default() };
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
            Observation { at, revision, call },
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
        let is_requested = lease.revoked_at.is_some_and(|at| at <= deletion.at)
            || requests.any(|at| (put.at..=deletion.at).contains(at))
            || self.writer_of(deletion).is_some();
        // A forced expiry counts even if the client revoked the lease, which it may do just before
        // the expiry once its keep-alives fail.
        (lease.is_expiry_forced || !is_requested).then_some(put)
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
}
