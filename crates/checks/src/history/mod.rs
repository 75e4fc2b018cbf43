//! The decoded record of a run, which grows with each event.

mod aim;
mod knowledge;
mod locks;
mod store;
mod watches;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use coracle_api::etcdserverpb::{self as pb, LeaseKeepAliveRequest, RangeResponse};
use coracle_api::v3electionpb::ResignRequest;
use coracle_api::v3lockpb::UnlockRequest;

pub use self::aim::{Aim, HeldWrite};
use self::knowledge::Knowledge;
pub(crate) use self::knowledge::Sighting;
use self::locks::Locks;
pub(crate) use self::locks::Tenure;
pub(crate) use self::store::Change;
use self::store::Store;
pub(crate) use self::watches::{Cause, Watch};
use crate::keys::KeyRange;
use crate::operations::{Intent, Operation, decode, executed};
use crate::record::{CallId, Ending, Event, Impairment, Kind, Micros, Target};

/// The record's bound: the size of its messages, plus [`EVENT_BYTES`] for each event.
pub const MAX_BYTES: usize = 512 << 20;
const EVENT_BYTES: usize = 200;

/// An index into [`History::runs`]. Each run of a copy is judged separately.
pub(crate) type RunId = usize;

pub(crate) struct Run {
    pub(crate) copy: usize,
    pub(crate) exit: Option<Exit>,
    pub(crate) knowledge: Knowledge,
    /// The index of its latest watch of each range.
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
    pub(crate) began: Micros,
    pub(crate) timeout: Option<Micros>,
    /// See [`Kind::Begin`].
    pub(crate) sent: Option<Micros>,
    /// The first request, and the first response.
    pub(crate) request: Bytes,
    pub(crate) response: Option<Answer>,
    pub(crate) end: Option<(Micros, Ending)>,
}

pub(crate) struct Answer {
    pub(crate) at: Micros,
    pub(crate) revision: i64,
    pub(crate) is_lost: bool,
}

pub(crate) struct Lease {
    /// The run that has last granted or renewed it.
    pub(crate) run: RunId,
    pub(crate) ttl: i64,
    pub(crate) renewed: Option<Micros>,
    /// The longest time between two renewals.
    pub(crate) interval: Option<Micros>,
    /// When its client has asked to revoke it.
    revoked: Option<Micros>,
    /// Whether the supervisor has let it expire.
    is_starved: bool,
}

pub(crate) struct Renewal {
    pub(crate) at: Micros,
    pub(crate) call: CallId,
}

/// A write that the supervisor has held.
pub(crate) struct Hold {
    pub(crate) call: CallId,
    pub(crate) released: Option<Micros>,
}

pub(crate) struct Step {
    pub(crate) name: String,
    pub(crate) verb: String,
    pub(crate) object: String,
    pub(crate) began: Micros,
    pub(crate) skipped: Option<String>,
}

/// The time for which a fault has impaired a copy or a member.
pub(crate) struct Outage {
    pub(crate) target: Target,
    pub(crate) impairment: Impairment,
    pub(crate) from: Micros,
    pub(crate) majority_serves: Option<Micros>,
    pub(crate) until: Option<Micros>,
    /// When each copy has sent something to a frozen member.
    pub(crate) attempts: BTreeMap<usize, Vec<Micros>>,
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
    /// The call that has written each revision, if it got its response.
    pub(crate) authors: HashMap<i64, CallId>,
    pub(crate) rewrites: BTreeSet<i64>,
    pub(crate) holds: Vec<Hold>,
    pub(crate) steps: Vec<Step>,
    pub(crate) outages: Vec<Outage>,
    pub(crate) leaderships: Vec<Leadership>,
    pub(crate) is_stopped: bool,
    /// When a client has last asked to delete each single key.
    deletions: HashMap<Bytes, Vec<Micros>>,
    streams: HashMap<CallId, watches::Stream>,
    /// The merged responses of the open calls of `RangeStream`.
    listings: HashMap<CallId, RangeResponse>,
    bytes: usize,
}

/// Any response, as far as its header.
#[derive(prost::Message)]
struct WithHeader {
    #[prost(message, optional, tag = "1")]
    header: Option<pb::ResponseHeader>,
}

impl History {
    /// Events must be in the order of their times.
    pub fn apply(&mut self, Event { at, kind }: Event) {
        if self.is_stopped {
            return;
        }
        self.advance(at);
        let size = match &kind {
            Kind::Request { message, .. }
            | Kind::Response { message, .. }
            | Kind::Changes { message } => message.0.len(),
            Kind::Begin { .. } | Kind::End { .. } => 0,
            _ => return self.apply_to_run(at, kind),
        };
        self.bytes += size + EVENT_BYTES;
        if self.bytes <= MAX_BYTES {
            self.apply_to_calls(at, kind);
        }
    }

    /// Lets time pass without an event.
    pub fn advance(&mut self, now: Micros) {
        if !self.is_stopped {
            self.now = now;
        }
    }

    /// The latest revision that the record has.
    pub fn revision(&self) -> i64 {
        self.store.revision
    }

    /// Why the requests cannot be judged, if that is so.
    pub fn gap(&self) -> Option<String> {
        if self.bytes > MAX_BYTES {
            let limit = MAX_BYTES >> 20;
            return Some(format!("the record exceeded {limit} MiB; run fewer faults at a time"));
        }
        let text = "the record lacks revisions, which the program compacted before they were read";
        self.store.has_gap.then(|| text.to_owned())
    }

    fn apply_to_run(&mut self, at: Micros, kind: Kind) {
        let open = self.outages.iter_mut().filter(|outage| outage.until.is_none());
        match kind {
            Kind::Started { copy } => self.runs.push(Run {
                copy,
                exit: None,
                knowledge: Knowledge::default(),
                latest_watches: BTreeMap::new(),
            }),
            Kind::Exited { copy, status, output } => {
                if let Some(run) = self.runs.iter_mut().rfind(|run| run.copy == copy) {
                    run.exit = Some(Exit { at, status, output });
                }
            }
            Kind::Rewritten { revision } => _ = self.rewrites.insert(revision),
            Kind::Held { call } => self.holds.push(Hold { call, released: None }),
            Kind::Released { call } => {
                let hold = self.holds.iter_mut().find(|hold| hold.call == call);
                hold.into_iter().for_each(|hold| hold.released = Some(at));
            }
            Kind::Expiring { leases } => {
                for id in leases {
                    self.leases.entry(id).and_modify(|lease| lease.is_starved = true);
                }
            }
            Kind::StepBegan { name, verb, object } => {
                self.steps.push(Step { name, verb, object, began: at, skipped: None });
            }
            Kind::StepEnded { skipped } => {
                self.steps.last_mut().into_iter().for_each(|step| step.skipped = skipped.clone());
            }
            Kind::Impaired { target, impairment } => {
                let (majority_serves, until, attempts) = Default::default();
                self.outages.push(Outage {
                    target,
                    impairment,
                    from: at,
                    majority_serves,
                    until,
                    attempts,
                });
            }
            Kind::Sent { copy } => {
                open.for_each(|it| it.attempts.entry(copy).or_default().push(at))
            }
            Kind::MajorityServes => open.for_each(|outage| outage.majority_serves = Some(at)),
            Kind::Healed => open.for_each(|outage| outage.until = Some(at)),
            Kind::Leader { member } => self.leaderships.push(Leadership { from: at, member }),
            Kind::Stopped { revision } => {
                self.store.has_gap |= self.store.revision < revision;
                self.is_stopped = true;
            }
            _ => {}
        }
    }

    fn apply_to_calls(&mut self, at: Micros, kind: Kind) {
        match kind {
            Kind::Begin { copy, member, method, timeout, sent } => {
                let run = self.runs.iter().rposition(|run| run.copy == copy).unwrap_or_default();
                let (request, response, end) = Default::default();
                let began = at;
                let call =
                    Call { run, member, method, began, timeout, sent, request, response, end };
                self.calls.push(call);
            }
            Kind::Request { call, message } => self.request(at, call, message.0),
            Kind::Response { call, message, is_lost } => {
                self.response(at, call, &message.0, is_lost);
            }
            Kind::End { call, ending } => {
                self.end_stream(at, call, &ending);
                let listing = self.listings.remove(&call).filter(|_| ending == Ending::Finished);
                if let Some((request, response)) = decode(&self.calls[call].request).zip(listing) {
                    let revision = response.header.unwrap_or_default().revision;
                    self.read(at, call, revision, &request, &response);
                }
                self.calls[call].end = Some((at, ending));
            }
            Kind::Changes { message } => {
                let response = decode::<pb::WatchResponse>(&message.0).unwrap_or_default();
                self.store.apply(at, response.events);
            }
            _ => {}
        }
    }

    fn request(&mut self, at: Micros, id: CallId, message: Bytes) {
        let call = &mut self.calls[id];
        if call.request.is_empty() {
            call.request = message.clone();
        }
        let (run, copy) = (call.run, self.runs[call.run].copy);
        let intent = Intent::of(&call.method, &message);
        self.locks.note_call(&call.method, &message);
        self.locks.note_intent(copy, &intent, |lease| self.leases.contains_key(&lease));
        let single = intent.deletions.into_iter().filter(KeyRange::is_single);
        let mut deleted = Vec::from_iter(single.map(|range| range.start));
        match call.method.as_str() {
            "Watch" => self.watch_request(at, id, &message),
            "LeaseKeepAlive" => {
                self.renewals.push(Renewal { at, call: id });
                let LeaseKeepAliveRequest { id } = decode(&message).unwrap_or_default();
                self.leases.entry(id).and_modify(|lease| {
                    lease.run = run;
                    lease.interval =
                        lease.interval.max(lease.renewed.replace(at).map(|it| at - it));
                });
            }
            "LeaseRevoke" => {
                let pb::LeaseRevokeRequest { id } = decode(&message).unwrap_or_default();
                self.leases.entry(id).and_modify(|lease| _ = lease.revoked.get_or_insert(at));
            }
            "Unlock" => deleted.extend(decode(&message).map(|it: UnlockRequest| it.key)),
            "Resign" => {
                deleted.extend(decode(&message).and_then(|it: ResignRequest| Some(it.leader?.key)));
            }
            _ => {}
        }
        deleted.into_iter().for_each(|key| self.deletions.entry(key).or_default().push(at));
    }

    fn response(&mut self, at: Micros, id: CallId, message: &Bytes, is_lost: bool) {
        let header = decode::<WithHeader>(message).and_then(|response| response.header);
        let revision = header.unwrap_or_default().revision;
        let call = &mut self.calls[id];
        call.response.get_or_insert(Answer { at, revision, is_lost });
        match call.method.as_str() {
            "Watch" => self.watch_response(at, id, message),
            "LeaseGrant" => {
                let pb::LeaseGrantResponse { id, ttl, .. } = decode(message).unwrap_or_default();
                let run = call.run;
                let lease = Lease {
                    run,
                    ttl,
                    renewed: None,
                    interval: None,
                    revoked: None,
                    is_starved: false,
                };
                self.leases.insert(id, lease);
            }
            "RangeStream" => {
                let part = decode::<pb::RangeStreamResponse>(message);
                let part = part.and_then(|part| part.range_response).unwrap_or_default();
                let listing = self.listings.entry(id).or_default();
                (listing.header, listing.more) = (part.header.or(listing.header), part.more);
                listing.kvs.extend(part.kvs);
            }
            method => {
                for operation in executed(method, &call.request, message) {
                    match operation {
                        Operation::Read { .. } if is_lost => {}
                        Operation::Read { request, response } => {
                            self.read(at, id, revision, &request, &response);
                        }
                        Operation::Put(_) | Operation::Delete(_) => {
                            self.authors.insert(revision, id);
                        }
                    }
                }
            }
        }
    }

    /// `current` is the store's revision.
    fn read(
        &mut self,
        at: Micros,
        call: CallId,
        current: i64,
        request: &pb::RangeRequest,
        response: &RangeResponse,
    ) {
        let revision = if request.revision > 0 { request.revision } else { current };
        let Call { run, member, .. } = self.calls[call];
        self.runs[run].knowledge.read(request, response, member, Sighting { at, revision, call });
    }

    /// The call that has made `change`.
    pub(crate) fn author(&self, change: &Change) -> Option<&Call> {
        self.authors.get(&change.revision).map(|call| &self.calls[*call])
    }

    /// If `deletion` is the expiry of a lease, and not its client's wish: the key's last put.
    pub(crate) fn expired_put(&self, deletion: &Change) -> Option<&Change> {
        let put = self.store.at(&deletion.key, deletion.revision - 1)?;
        let lease = self.leases.get(&put.lease).filter(|_| deletion.value.is_none())?;
        let mut requests = self.deletions.get(&deletion.key).into_iter().flatten();
        let is_wished = lease.revoked.is_some_and(|at| at <= deletion.at)
            || requests.any(|at| (put.at..=deletion.at).contains(at))
            || self.author(deletion).is_some();
        // A client that has given up on its renewals may revoke just before the expiry.
        (lease.is_starved || !is_wished).then_some(put)
    }

    /// The step that was running at `time`; `None` before the first one.
    pub(crate) fn step_at(&self, time: Micros) -> Option<&Step> {
        self.steps.iter().rfind(|step| step.began <= time)
    }

    /// When the faults of `time` had ended; `None` while they last.
    pub(crate) fn healed_after(&self, time: Micros) -> Option<Micros> {
        let during = self.outages.iter().filter(|outage| outage.from <= time);
        during.map(|outage| outage.until).try_fold(time, |latest, until| Some(latest.max(until?)))
    }

    /// When a run has exited, or else the present.
    pub(crate) fn end_of(&self, run: RunId) -> Micros {
        self.runs[run].exit.as_ref().map_or(self.now, |exit| exit.at)
    }
}
