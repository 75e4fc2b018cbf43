//! The clients of both sites, which call random members and record the responses.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::etcdserverpb as pb;
use coracle_core::error::Error;
use coracle_core::platform::CallError;
use coracle_lab::protocol::{MILLISECOND, Nanos};

use super::ledger::{Takeover, last_revision};
use super::machines::Machines;
use super::records::Records;
use super::rpc::{CallId, Reply, Request, decode};
use super::watchers::Watcher;
use super::workload::{self, Workload};
use super::{Address, BySite, Site, pick};
use crate::check::{self, Operation, Outcome};
use crate::violation::{Property, Violation};

const WATCHERS_PER_SITE: usize = 2;
const MAX_CALLS_PER_MEMBER: usize = 4;
const MAX_LEASES: usize = 6;
const TIMEOUT: Nanos = 5_000 * MILLISECOND;

/// What clients send to a site.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Traffic {
    #[default]
    None,
    Reads,
    /// Everything but changes of users and roles, which delay a switchover.
    Data,
    All,
}

pub(super) struct Clients {
    pub traffic: BySite<Traffic>,
    pub records: Records,
    pub workload: Workload,
    pub watchers: Vec<Watcher>,
    /// The first failed request or closed stream at each site, since this was reset.
    pub failures: BySite<Option<String>>,
    /// Whether the site's responses are checked. Those of a lost primary are not, nor those of a
    /// fenced etcd.
    is_trusted: BySite<bool>,
    calls: BTreeMap<CallId, Call>,
    leases: BTreeMap<i64, Lease>,
    last_lease: i64,
}

struct Call {
    to: Address,
    path: &'static str,
    purpose: Purpose,
    started_at: Nanos,
    timeout: Nanos,
}

#[derive(Clone, Copy)]
enum Purpose {
    /// The operation with this index in the records.
    Recorded(usize),
    Grant,
    KeepAlive,
    Unchecked,
}

struct Lease {
    granted_by: Site,
    /// The lease must exist until then.
    safe_until: Nanos,
}

impl Clients {
    pub(super) fn new(seed: u64) -> Clients {
        Clients {
            traffic: BySite::default(),
            records: Records::default(),
            workload: Workload::new(seed),
            watchers: Vec::new(),
            failures: BySite::default(),
            is_trusted: BySite::default(),
            calls: BTreeMap::new(),
            leases: BTreeMap::new(),
            last_lease: 0,
        }
    }

    /// Checks the responses of `site` from now on, and watches it from `revision`.
    pub(super) fn trust(&mut self, site: Site, revision: i64) {
        if !std::mem::replace(&mut self.is_trusted[site], true) {
            let watcher = |_| Watcher::new(site, revision, &mut self.records);
            self.watchers.extend((0..WATCHERS_PER_SITE).map(watcher));
        }
    }

    pub(super) fn distrust(&mut self, site: Site, machines: &mut Machines<'_>) {
        self.is_trusted[site] = false;
        self.watchers
            .extract_if(.., |it| it.site == site)
            .for_each(|mut it| it.disconnect(machines));
        let calls = self.calls.values_mut().filter(|call| call.to.site == site);
        calls.for_each(|call| call.purpose = Purpose::Unchecked);
    }

    /// Checks the records, and then drops those that a failover has lost.
    pub(super) fn on_takeover(&mut self, takeover: Takeover, machines: &mut Machines<'_>) {
        let Takeover { from, promotion, former } = takeover;
        machines.note(format_args!("PROMOTED {:?}: {promotion:?}", from.other()));
        if promotion.is_failover {
            self.records.check(&former).err().into_iter().for_each(|it| machines.fail(it));
            self.records.forget_after(from, promotion.revision);
            self.leases.retain(|_, lease| lease.granted_by != from);
        }
        if promotion.is_failover || machines.sites[from].etcd_version.is_some() {
            self.distrust(from, machines);
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.calls.is_empty()
    }

    /// Cancels the calls that have timed out, reconnects watchers, and may start a call.
    pub(super) fn tick(&mut self, machines: &mut Machines<'_>) {
        let now = machines.now;
        for (id, call) in self.calls.extract_if(.., |_, it| now >= it.started_at + it.timeout) {
            machines.cancel(id);
            if call.timeout == TIMEOUT {
                self.failures[call.to.site].get_or_insert(format!("{} timed out", call.path));
            }
        }
        let random = &mut self.workload.random;
        for watcher in &mut self.watchers {
            if random.next_below(if watcher.call.is_some() { 300 } else { 10 }) == 0 {
                watcher.connect(machines, random);
            }
        }
        let to = machines.random_member(pick(random, &Site::ALL), random);
        if self.calls.values().filter(|call| call.to == to).count() < MAX_CALLS_PER_MEMBER {
            self.start_random(to, machines);
        }
    }

    fn start_random(&mut self, to: Address, machines: &mut Machines<'_>) {
        let (traffic, revision) = (self.traffic[to.site], machines.ledger.highest[to.site]);
        let random = &mut self.workload.random;
        let (request, purpose) = match random.next_below(100) {
            _ if traffic == Traffic::None => return,
            0..40 => {
                let read = self.workload.read(revision);
                self.start_recorded(to, read, 0, machines);
                return;
            }
            _ if traffic == Traffic::Reads => return,
            40..78 => {
                let main = machines.ledger.main();
                let write = self.workload.write(&main[&last_revision(main)].kvs);
                self.start_recorded(to, write, 0, machines);
                return;
            }
            78..94 => return self.use_lease(to, machines),
            94 => {
                let revision = (revision - pick(random, &[0, 0, 1, 5, 50])).max(1);
                let compaction = pb::CompactionRequest { revision, physical: false };
                (Request::new("Compact", &compaction), Purpose::Unchecked)
            }
            _ if traffic == Traffic::All => (self.workload.account_change(), Purpose::Unchecked),
            _ => return,
        };
        self.start(to, request, purpose, machines);
    }

    fn use_lease(&mut self, to: Address, machines: &mut Machines<'_>) {
        let random = &mut self.workload.random;
        let known = self.leases.keys().nth(random.next_below(MAX_LEASES as u64) as usize).copied();
        let (request, purpose) = match (known, random.next_below(10)) {
            (None, _) => {
                self.last_lease += 1;
                let (id, ttl) = (self.last_lease, pick(random, &[2, 3, 5, 8, 600]));
                (Request::new("LeaseGrant", &pb::LeaseGrantRequest { id, ttl }), Purpose::Grant)
            }
            (Some(id), 0) => {
                self.leases.remove(&id);
                (Request::new("LeaseRevoke", &pb::LeaseRevokeRequest { id }), Purpose::Unchecked)
            }
            (Some(id), 1..5) => {
                let key = format!("l{}", random.next_below(8)).into();
                let write =
                    check::Request::Write { guard: None, writes: vec![self.workload.put(key)] };
                self.start_recorded(to, write, id, machines);
                return;
            }
            (Some(id), _) => {
                let request = Request::new("LeaseKeepAlive", &pb::LeaseKeepAliveRequest { id });
                (request, Purpose::KeepAlive)
            }
        };
        self.start(to, request, purpose, machines);
    }

    /// Starts an operation, and returns its index in the records.
    pub(super) fn start_recorded(
        &mut self,
        to: Address,
        request: check::Request,
        lease: i64,
        machines: &mut Machines<'_>,
    ) -> usize {
        let (encoded, index) = (workload::encode(&request, lease), self.records.operations.len());
        // A call fails if its process stops.
        let process = u64::from(machines.get(to).incarnation) << 16
            | (to.site as u64) << 8
            | u64::from(to.node);
        let now = Duration::from_nanos(machines.now);
        let operation = Operation {
            client: format!("a client of {to}"),
            process: machines.get(to).process.as_ref().map(|_| process),
            request,
            started_at: now,
            completed_at: now,
            outcome: Outcome::Unknown,
        };
        self.records.operations.push((to.site, operation));
        self.start(to, encoded, Purpose::Recorded(index), machines);
        index
    }

    fn start(&mut self, to: Address, request: Request, purpose: Purpose, all: &mut Machines<'_>) {
        let random = &mut self.workload.random;
        let timeout = if random.chance(5) { random.next_below(100) * MILLISECOND } else { TIMEOUT };
        let purpose = if self.is_trusted[to.site] { purpose } else { Purpose::Unchecked };
        let call = Call { to, path: request.path, purpose, started_at: all.now, timeout };
        self.calls.insert(all.call(to, request), call);
    }

    pub(super) fn receive(&mut self, id: CallId, reply: Reply, machines: &mut Machines<'_>) {
        if let Some(watcher) = self.watchers.iter_mut().find(|it| it.call == Some(id)) {
            match reply {
                Reply::Message(it) => watcher.receive(decode(it), machines, &mut self.records),
                Reply::End(result) => {
                    watcher.call = None;
                    self.failures[watcher.site].get_or_insert(format!("a watch ended: {result:?}"));
                }
            }
            return;
        }
        let Some(call) = self.calls.remove(&id) else { return };
        match reply {
            Reply::Message(message) => self.on_response(&call, message, machines),
            Reply::End(Err(CallError::Failed(
                Error::Compacted | Error::FutureRev | Error::LeaseNotFound,
            ))) => {}
            Reply::End(result) => {
                let failure = format!("{} at {} failed: {result:?}", call.path, call.to);
                self.failures[call.to.site].get_or_insert(failure);
            }
        }
    }

    fn on_response(&mut self, call: &Call, message: Bytes, machines: &mut Machines<'_>) {
        // A wrong clock runs at most twice as fast.
        let safe_until = |ttl: i64| call.started_at + ttl.unsigned_abs() * 500 * MILLISECOND;
        // What a replaced primary says of leases is not binding.
        let has_primary = machines.ledger.primary().is_some();
        match call.purpose {
            Purpose::Recorded(index) => {
                let operation = &mut self.records.operations[index].1;
                operation.completed_at = Duration::from_nanos(machines.now);
                operation.outcome = workload::outcome(call.path, message);
            }
            Purpose::Grant => {
                let pb::LeaseGrantResponse { id, ttl, .. } = decode(message);
                let lease = Lease { granted_by: call.to.site, safe_until: safe_until(ttl) };
                self.leases.insert(id, lease);
            }
            Purpose::KeepAlive => {
                let pb::LeaseKeepAliveResponse { id, ttl, .. } = decode(message);
                let Some(lease) = self.leases.get_mut(&id) else { return };
                if ttl > 0 {
                    lease.safe_until = lease.safe_until.max(safe_until(ttl));
                } else if machines.now < lease.safe_until && has_primary {
                    let detail = format!("{} does not find the lease {id}", call.to);
                    machines.fail(Violation::new(Property::LeasesNotEarly, detail));
                } else {
                    self.leases.remove(&id);
                }
            }
            Purpose::Unchecked => {}
        }
    }
}
