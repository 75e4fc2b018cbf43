//! The operator of a standby run: it advances time, calls members, and sets up both sites.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_core::api::etcdserverpb as pb;
use coracle_core::platform::{MemoryDisk, SplitMix64};
use coracle_lab::protocol::{MILLISECOND, Nanos};

use super::clients::{Clients, Traffic};
use super::machines::Machines;
use super::rpc::{CallId, ROOT, ROOT_PASSWORD, Reply, Request, decode};
use super::snapshots::Snapshot;
use super::{Address, BySite, Site, StandbyOutcome, StandbyPlan};
use crate::check::{self, Outcome};
use crate::violation::{Property, Violation};

/// How often a client may start a call.
const TICK: Nanos = 15 * MILLISECOND;
/// The mean number of ticks between two random faults.
const TICKS_PER_FAULT: u64 = 60;
/// How long the operator retries once the faults have ended.
const RECOVERY_MS: u64 = 90_000;
const RETRY_MS: u64 = 250;
pub(super) const CALL_TIMEOUT_MS: u64 = 10_000;

/// A step of a run, which ends at the first violation.
pub(super) type Checked<T = ()> = Result<T, Violation>;
/// The result of something that may be retried, or why it has failed.
pub(super) type Attempt<T = ()> = Result<T, String>;

#[derive(Default)]
pub(super) struct Replies {
    messages: Vec<Bytes>,
    pub end: Option<Attempt>,
}

pub(super) struct Operator<'a> {
    pub plan: &'a StandbyPlan,
    pub machines: Machines<'a>,
    pub clients: Clients,
    pub random: SplitMix64,
    /// The primary when the sites last converged.
    pub primary: Site,
    pub replies: BTreeMap<CallId, Replies>,
    /// Random faults start until then.
    pub faults_until: Nanos,
    counts: BTreeMap<&'static str, u64>,
    next_tick: Nanos,
}

impl<'a> Operator<'a> {
    pub(super) fn new(plan: &'a StandbyPlan) -> Operator<'a> {
        Operator {
            plan,
            machines: Machines::new(plan),
            clients: Clients::new(plan.seed),
            random: SplitMix64(plan.seed ^ 0x09e4),
            primary: Site::East,
            replies: BTreeMap::new(),
            faults_until: 0,
            counts: BTreeMap::new(),
            next_tick: 0,
        }
    }

    pub(super) fn run(mut self) -> StandbyOutcome {
        let violation = self.run_episodes().err();
        StandbyOutcome { violation, counts: self.counts, trace: self.machines.trace }
    }

    fn run_episodes(&mut self) -> Checked {
        self.bootstrap()?;
        for episode in &self.plan.episodes {
            self.machines.note(format_args!("EPISODE {}", episode.kind));
            self.random = SplitMix64(episode.seed);
            self.run_episode(episode.kind)?;
        }
        let report = self.clients.records.check(self.machines.ledger.main())?;
        self.counts.insert("acknowledged writes", report.acknowledged_writes as u64);
        self.counts.insert("linearizable reads", report.linearizable_reads as u64);
        Ok(())
    }

    pub(super) fn count(&mut self, what: &'static str) {
        self.machines.note(format_args!("COUNT {what}"));
        *self.counts.entry(what).or_default() += 1;
    }

    /// Gives the primary some data, and then seeds the standby.
    fn bootstrap(&mut self) -> Checked {
        self.start_site(Site::East)?;
        let (name, password) = (ROOT.to_owned(), ROOT_PASSWORD.to_owned());
        let user = pb::AuthUserAddRequest { name: name.clone(), password, ..<_>::default() };
        let grant = pb::AuthUserGrantRoleRequest { user: name.clone(), role: name.clone() };
        let setup = [
            Request::new("RoleAdd", &pb::AuthRoleAddRequest { name }),
            Request::new("UserAdd", &user),
            Request::new("UserGrantRole", &grant),
            Request::new("AuthEnable", &pb::AuthEnableRequest {}),
        ];
        for request in setup.into_iter().filter(|_| self.plan.has_auth) {
            let called = self.call(self.machines.leader(Site::East), request)?;
            called.map_err(|error| Violation::new(Property::Recovery, error))?;
        }
        self.clients.trust(Site::East, 1);
        self.clients.traffic[Site::East] = Traffic::All;
        let millis = self.random.next_below(3_000);
        self.pass(millis)?;
        self.build_standby(Site::West)
    }

    /// Processes one event.
    fn step(&mut self) -> Checked {
        if self.machines.now >= self.next_tick {
            self.next_tick = self.machines.now + TICK;
            if self.machines.now < self.faults_until && self.random.next_below(TICKS_PER_FAULT) == 0
            {
                self.machines.start_random_fault(&mut self.random);
            }
            self.machines.supervise();
            self.clients.tick(&mut self.machines);
        } else if let Some((id, reply)) = self.machines.advance(self.next_tick) {
            match (self.replies.get_mut(&id), reply) {
                (Some(replies), Reply::Message(message)) => replies.messages.push(message),
                (Some(replies), Reply::End(end)) => {
                    replies.end = Some(end.map_err(|error| format!("{error:?}")));
                }
                (None, reply) => self.clients.receive(id, reply, &mut self.machines),
            }
        }
        if let Some(takeover) = self.machines.ledger.takeover.take() {
            self.clients.on_takeover(takeover, &mut self.machines);
        }
        self.machines.violation.take().map_or(Ok(()), Err)
    }

    /// Returns whether `condition` holds within `nanos`. It is evaluated after every event.
    pub(super) fn wait(
        &mut self,
        nanos: Nanos,
        condition: impl Fn(&Self) -> bool,
    ) -> Checked<bool> {
        let end = self.machines.now + nanos;
        while !condition(self) {
            if self.machines.now >= end {
                return Ok(false);
            }
            self.step()?;
        }
        Ok(true)
    }

    pub(super) fn pass(&mut self, millis: u64) -> Checked {
        self.wait(millis * MILLISECOND, |_| false).map(drop)
    }

    /// Injects random faults for a few seconds from now on.
    pub(super) fn start_faults(&mut self) {
        self.faults_until =
            self.machines.now + (2_000 + self.random.next_below(5_000)) * MILLISECOND;
    }

    /// Lets a few seconds with random faults pass. The last ones outlast them.
    pub(super) fn disturb(&mut self) -> Checked {
        self.start_faults();
        self.pass((self.faults_until - self.machines.now) / MILLISECOND)
    }

    pub(super) fn heal(&mut self) {
        self.faults_until = 0;
        self.machines.heal();
    }

    /// Retries `attempt` until it succeeds. If it never does, that violates `property`.
    pub(super) fn expect<T>(
        &mut self,
        property: Property,
        mut attempt: impl FnMut(&mut Self) -> Checked<Attempt<T>>,
    ) -> Checked<T> {
        let end = self.machines.now + RECOVERY_MS * MILLISECOND;
        loop {
            match attempt(self)? {
                Ok(output) => return Ok(output),
                Err(why) if self.machines.now >= end => return Err(Violation::new(property, why)),
                Err(_) => self.pass(RETRY_MS)?,
            }
        }
    }

    pub(super) fn start_call(&mut self, to: Address, request: Request) -> CallId {
        let id = self.machines.call(to, request);
        self.replies.insert(id, Replies::default());
        id
    }

    /// The responses to a call, which is cancelled after `millis`.
    pub(super) fn finish_call(&mut self, id: CallId, millis: u64) -> Checked<Attempt<Vec<Bytes>>> {
        self.wait(millis * MILLISECOND, |it| it.replies[&id].end.is_some())?;
        self.machines.cancel(id);
        let Replies { messages, end } = self.replies.remove(&id).unwrap_or_default();
        Ok(end.unwrap_or_else(|| Err("the call timed out".to_owned())).map(|()| messages))
    }

    pub(super) fn call(&mut self, to: Address, request: Request) -> Checked<Attempt<Vec<Bytes>>> {
        let (path, id) = (request.path, self.start_call(to, request));
        let responses = self.finish_call(id, CALL_TIMEOUT_MS)?;
        Ok(responses.map_err(|error| format!("{path} at {to}: {error}")))
    }

    pub(super) fn random_member(&mut self, site: Site) -> Address {
        self.machines.random_member(site, &mut self.random)
    }

    /// Writes `key` through `site` until that is acknowledged, and returns the revision.
    pub(super) fn put(&mut self, site: Site, key: &'static str) -> Checked<i64> {
        self.expect(Property::Recovery, |it| {
            let (to, writes) = (it.random_member(site), vec![it.clients.workload.put(key.into())]);
            let request = check::Request::Write { guard: None, writes };
            let index = it.clients.start_recorded(to, request, 0, &mut it.machines);
            let revision = |it: &Self| match it.clients.records.operations[index].1.outcome {
                Outcome::Completed { revision, .. } => Some(revision),
                _ => None,
            };
            it.wait(2_000 * MILLISECOND, |it| revision(it).is_some())?;
            let status = it.machines.standby_status(to);
            Ok(revision(it).ok_or_else(|| format!("{to} accepts no write: {status:?}")))
        })
    }

    /// Compacts `site`, unless a client has already compacted `revision`.
    pub(super) fn compact(&mut self, site: Site, revision: i64) -> Checked {
        let request = Request::new("Compact", &pb::CompactionRequest { revision, physical: false });
        self.call(self.machines.leader(site), request).map(drop)
    }

    pub(super) fn snapshot(&mut self, at: Address) -> Checked<Attempt<Snapshot>> {
        let parts = self.call(at, Request::new("Snapshot", &pb::SnapshotRequest {}))?;
        Ok(parts.and_then(|parts| {
            let blobs =
                parts.into_iter().flat_map(|part| decode::<pb::SnapshotResponse>(part).blob);
            Snapshot::parse(blobs.collect()).map_err(|it| it.to_string())
        }))
    }

    pub(super) fn stop_site(&mut self, site: Site) {
        self.machines.sites[site].is_supervised = false;
        let closes_connections = self.random.chance(50);
        self.machines.members(site).for_each(|at| self.machines.kill(at, closes_connections));
    }

    /// Starts all members of `site`, and waits until each has joined the cluster.
    pub(super) fn start_site(&mut self, site: Site) -> Checked {
        self.machines.sites[site].is_supervised = true;
        self.expect(Property::Recovery, |it| {
            let has_joined = |at| {
                let machine = it.machines.get(at);
                let is_waiting = it.machines.with_node(at, |it| it.reporter().startup_wait());
                machine.status.leader.is_some() && is_waiting == Some(None)
            };
            let waiting = it.machines.members(site).find(|at| !has_joined(*at));
            Ok(waiting.map_or(Ok(()), |at| Err(format!("{at} does not start"))))
        })?;
        self.pass(500)
    }

    /// Makes `site` a standby with empty disks, which is seeded under faults.
    pub(super) fn build_standby(&mut self, site: Site) -> Checked {
        self.heal();
        self.clients.distrust(site, &mut self.machines);
        self.clients.traffic[site] = Traffic::None;
        self.stop_site(site);
        // Messages of the former members must not outlive their connections.
        self.pass(1_000)?;
        self.machines.note(format_args!("ACTION build a standby in the {site:?}"));
        self.machines.sites[site].etcd_version = None;
        for machine in &mut self.machines.sites[site].machines {
            (machine.disk, machine.has_primary) = (MemoryDisk::default(), true);
        }
        self.machines.ledger.demote(site);
        self.machines.ledger.highest[site] = 1;
        self.machines.cut_link();
        self.start_site(site)?;
        self.heal();
        self.clients.trust(site, 1);
        self.clients.traffic = BySite([Traffic::All; 2]);
        self.disturb()?;
        self.converge()
    }
}
