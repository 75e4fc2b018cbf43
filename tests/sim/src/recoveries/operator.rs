//! The operator of a recovery run: its tools, and the checks and the repair after each episode.

use std::error::Error;
use std::sync::Arc;

use bytes::Bytes;
use coracle_bolt::Database;
use coracle_core::api::etcdserverpb::{
    MemberAddRequest, PutRequest, RangeResponse, SnapshotRequest, SnapshotResponse,
};
use coracle_core::node::Limits;
use coracle_core::platform::{MemoryDisk, SplitMix64};
use coracle_core::recovery::RecoveryMark;
use coracle_core::snapshot::{Import, NewCluster};
use coracle_lab::node::{member_url, node_name};
use coracle_lab::protocol::{ExitReason, MILLISECOND, Method, NodeNumber};
use prost::Message;

use super::clients::{Clients, range};
use super::episodes::Promise;
use super::ledger::{FIRST_KEY, Ledger, OWN_PREFIX};
use super::machines::{Flag, Machines};
use super::{RecoveryOutcome, RecoveryPlan};
use crate::laboratory::image_from_disk;
use crate::violation::Property;

/// How often a client may start a request, and the operator reads the members' reports.
const TICK_MS: u64 = 20;
/// How many election timeouts a cluster gets to serve again.
pub(super) const RECOVERY_ELECTIONS: u64 = 60;
/// How many election timeouts the operator waits for a response.
const CALL_ELECTIONS: u64 = 4;

pub(super) struct Operator<'a> {
    pub plan: &'a RecoveryPlan,
    pub machines: Machines<'a>,
    pub ledger: Ledger,
    pub random: SplitMix64,
    clients: Clients,
    /// The latest snapshot.
    snapshot: Bytes,
}

impl<'a> Operator<'a> {
    pub(super) fn new(plan: &'a RecoveryPlan) -> Operator<'a> {
        Operator {
            plan,
            machines: Machines::new(plan),
            ledger: Ledger::default(),
            random: SplitMix64(plan.seed),
            clients: Clients::new(plan.seed),
            snapshot: Bytes::new(),
        }
    }

    pub(super) fn run(mut self) -> RecoveryOutcome {
        self.bootstrap();
        for episode in &self.plan.episodes {
            if self.has_failed() || self.ledger.was_emptied {
                break;
            }
            self.machines.note(format_args!("EPISODE {}", episode.kind));
            self.random = SplitMix64(episode.seed);
            self.ledger.reports = Default::default();
            self.save_snapshot(1);
            let promise = self.run_episode(episode.kind);
            self.finish_episode(promise);
        }
        RecoveryOutcome {
            violation: self.ledger.violation,
            acknowledged_writes: self.ledger.acknowledged_count,
            trace: self.machines.trace,
        }
    }

    fn bootstrap(&mut self) {
        self.start_stopped();
        self.expect_healthy();
        let put = PutRequest { key: FIRST_KEY.into(), ..PutRequest::default() };
        self.expect("the first write", |it| it.call(1, Method::Put, &put).is_some());
        self.expect_healthy();
        self.ledger.has_first_key = true;
        self.clients.watch_after(self.machines.get(1).status.revision);
    }

    fn has_failed(&self) -> bool {
        self.ledger.violation.is_some()
    }

    /// Lets the members and the clients run, unless the run has failed.
    pub(super) fn pass(&mut self, millis: u64) {
        let end = self.machines.now + millis * MILLISECOND;
        while self.machines.now < end && !self.has_failed() {
            self.clients.tick(&mut self.machines);
            self.machines.run_to(end.min(self.machines.now + TICK_MS * MILLISECOND));
            for body in self.machines.responses.drain(..) {
                self.clients.receive(body, &mut self.ledger);
            }
            if let Some(message) = self.machines.panic.take() {
                self.ledger.fail(Property::NoPanic, message);
            }
            self.machines.numbers().into_iter().for_each(|node| self.read_reports(node));
        }
    }

    /// Returns whether `condition` holds within this many election timeouts.
    pub(super) fn wait(&mut self, elections: u64, condition: impl Fn(&mut Self) -> bool) -> bool {
        let end = self.machines.now + elections * u64::from(self.plan.election_ms) * MILLISECOND;
        while !condition(self) {
            if self.machines.now >= end || self.has_failed() {
                return false;
            }
            self.pass(TICK_MS);
        }
        true
    }

    /// Fails the run unless `condition` holds in time.
    pub(super) fn expect(&mut self, what: &str, condition: impl Fn(&mut Self) -> bool) {
        if !self.wait(RECOVERY_ELECTIONS, condition) {
            let describe = |node| {
                let machine = self.machines.get(node);
                let wait = machine.process.as_ref().map(|process| process.startup_wait());
                format!("\n    {node}: {wait:?} {:?} {:?}", machine.exit, machine.status)
            };
            let members = String::from_iter(self.machines.numbers().into_iter().map(describe));
            self.ledger.fail(Property::Recovery, format!("no end to the wait for {what}{members}"));
        }
    }

    fn read_reports(&mut self, node: NodeNumber) {
        let (machine, reports) = (self.machines.get(node), &mut self.ledger.reports);
        let has_refused = machine.exit.is_some() && machine.is_powered && !machine.has_started;
        reports.has_alarm |= has_refused || has_findings(&self.machines, node);
        let Some(status) = machine.process.as_ref().and_then(|it| it.recovery_status()) else {
            return;
        };
        for path in status.overwritten {
            reports.overwritten.entry(format!("{node}:{path}")).or_insert_with(|| {
                let mut files = image_from_disk(&machine.disk).expect("memory can be read");
                files.retain(|name, _| path.ends_with(&format!("/{name}")));
                files.values().map(|text| String::from_utf8_lossy(text)).collect()
            });
        }
        status.last.into_iter().for_each(|raise| self.ledger.record_raise(raise));
    }

    /// The responses to a request, if it succeeds in time.
    fn call(
        &mut self,
        node: NodeNumber,
        method: Method,
        request: &impl Message,
    ) -> Option<Vec<Bytes>> {
        let call = self.clients.call(&mut self.machines, node, method, request);
        self.wait(CALL_ELECTIONS, |it| {
            it.clients.replies[&call].is_ok.is_some() || !it.machines.is_running(node)
        });
        let replies = self.clients.replies.remove(&call)?;
        replies.is_ok?.then_some(replies.messages)
    }

    fn read(&mut self, node: NodeNumber, prefix: &str) -> Option<RangeResponse> {
        RangeResponse::decode(self.call(node, Method::Range, &range(prefix))?.pop()?).ok()
    }

    /// Whether `node` responds to a linearizable read.
    pub(super) fn serves(&mut self, node: NodeNumber) -> bool {
        let process = self.machines.get(node).process.as_ref();
        process.is_some_and(|it| it.startup_wait().is_none())
            && self.machines.get(node).status.leader.is_some()
            && self.read(node, FIRST_KEY).is_some()
    }

    /// Whether all machines are the voters of one cluster, serve, and report no conflict.
    fn is_healthy(&mut self) -> bool {
        let (all, first) = (self.machines.numbers(), &self.machines.get(1).status);
        let agrees = |node: &NodeNumber| {
            let status = &self.machines.get(*node).status;
            status.voters.len() == all.len()
                && (status.leader, status.term) == (first.leader, first.term)
                && !has_findings(&self.machines, *node)
        };
        all.iter().all(agrees) && all.iter().all(|node| self.serves(*node))
    }

    fn expect_healthy(&mut self) {
        self.expect("a healthy cluster", |it| {
            it.restart_damaged();
            it.is_healthy()
        });
    }

    pub(super) fn start_stopped(&mut self) {
        for node in self.machines.numbers() {
            if !self.machines.is_running(node) {
                self.machines.start(node, Flag::None);
            }
        }
    }

    /// Restarts the members that have exited in order to repair themselves.
    fn restart_damaged(&mut self) {
        for node in self.machines.numbers() {
            if self.machines.get(node).exit == Some(ExitReason::Damaged) {
                self.machines.start(node, Flag::None);
            }
        }
    }

    pub(super) fn replace_disk(&mut self, node: NodeNumber, disk: MemoryDisk, what: &str) {
        self.machines.kill(node);
        self.machines.note(format_args!("ACTION {what} {node}"));
        let machine = self.machines.get_mut(node);
        (machine.disk, machine.exit) = (disk, None);
    }

    /// Replaces the latest snapshot, if `node` sends one.
    pub(super) fn save_snapshot(&mut self, node: NodeNumber) {
        let Some(parts) = self.call(node, Method::Snapshot, &SnapshotRequest::default()) else {
            return;
        };
        self.machines.note(format_args!("ACTION save a snapshot of {node}"));
        let parts = parts.into_iter().filter_map(|part| SnapshotResponse::decode(part).ok());
        self.snapshot = parts.flat_map(|part| part.blob).collect();
    }

    /// Stops `node`, and replaces its data with the latest snapshot.
    pub(super) fn restore(&mut self, node: NodeNumber) {
        match import(self.snapshot.clone(), node, self.plan.nodes) {
            Ok(disk) => self.replace_disk(node, disk, "restore"),
            Err(error) => self.ledger.fail(Property::Recovery, format!("no restore: {error}")),
        }
        self.machines.get_mut(node).joins = None;
    }

    /// Ends all faults, checks what the episode has lost, and rebuilds the cluster if necessary.
    fn finish_episode(&mut self, promise: Promise) {
        self.machines.partition(&[]);
        self.start_stopped();
        let all = self.machines.numbers();
        let is_healthy = self.wait(12, |it| {
            it.restart_damaged();
            it.is_healthy()
        });
        if promise.serves && !is_healthy {
            self.expect("a member that serves", |it| all.iter().any(|node| it.serves(*node)));
        }
        let mut serving = self.check_losses(promise.may_lose);
        if self.plan.has_wrong_clocks || self.ledger.was_emptied {
            return;
        }
        serving.retain(|node| Some(*node) != promise.outsider);
        let source = serving.into_iter().max_by_key(|it| self.machines.get(*it).status.revision);
        if !is_healthy {
            self.rebuild(source);
            self.expect_healthy();
            self.check_losses(true);
        }
        let watched = self.clients.watched_revision();
        let revision = self.read(1, FIRST_KEY).and_then(|it| it.header).map(|it| it.revision);
        if let Some(revision) = revision.filter(|revision| *revision < watched) {
            let detail = format!("a watcher waits after {watched}, and the store is at {revision}");
            self.ledger.fail(Property::ResumedWatches, detail);
        }
    }

    /// Checks each member that serves for lost writes, and returns those members.
    fn check_losses(&mut self, may_lose: bool) -> Vec<NodeNumber> {
        let (mut serving, mut lost) = (Vec::new(), Vec::new());
        for node in self.machines.numbers() {
            let expected = self.ledger.acknowledged.clone();
            if let Some(response) = self.read(node, OWN_PREFIX) {
                self.machines.note(format_args!("CHECK the keys of {node}"));
                lost.extend(self.ledger.check_losses(&expected, &response, may_lose));
                serving.push(node);
            }
        }
        lost.iter().for_each(|write| _ = self.ledger.acknowledged.remove(write));
        serving
    }

    /// Makes all machines one cluster again, with the data of `source` or the latest snapshot.
    fn rebuild(&mut self, source: Option<NodeNumber>) {
        let all = self.machines.numbers();
        if source != Some(1) || self.random.chance(50) {
            source.into_iter().for_each(|node| self.save_snapshot(node));
            all.iter().for_each(|node| self.restore(*node));
            return self.start_stopped();
        }
        all.iter().for_each(|node| self.machines.kill(*node));
        self.machines.start(1, Flag::ForceNewCluster);
        self.expect("the forced member", |it| it.serves(1));
        for node in 2..=self.plan.nodes {
            self.replace_disk(node, MemoryDisk::default(), "wipe and add");
            let add = MemberAddRequest { peer_ur_ls: vec![member_url(node)], is_learner: false };
            self.expect("a new member", |it| {
                it.machines.get(1).status.voters.len() == usize::from(node)
                    || it.call(1, Method::MemberAdd, &add).is_some()
            });
            self.machines.get_mut(node).joins = Some(node);
            self.machines.start(node, Flag::None);
            self.expect("the new member to serve", |it| it.serves(node));
        }
        all.iter().for_each(|node| self.machines.get_mut(*node).joins = Some(self.plan.nodes));
    }
}

/// Whether `node` reports a divergence or an outsider.
fn has_findings(machines: &Machines<'_>, node: NodeNumber) -> bool {
    machines.get(node).process.as_ref().is_some_and(|process| {
        process.divergence_status().is_some_and(|it| !it.divergences.is_empty())
            || process.recovery_status().is_some_and(|it| !it.outsiders.is_empty())
    })
}

/// The disk of member `node` of `count`, as `etcdutl snapshot restore` writes it.
fn import(file: Bytes, node: NodeNumber, count: NodeNumber) -> Result<MemoryDisk, Box<dyn Error>> {
    let initial = Vec::from_iter((1..=count).map(|it| (node_name(it), member_url(it))));
    let mut cluster =
        NewCluster::new(&initial, "etcd-cluster", &node_name(node), &[member_url(node)])?;
    cluster.recovery = Some(RecoveryMark::restore(None));
    cluster.id_from_data = true;
    let (database, disk) = (Database::open(file)?, MemoryDisk::default());
    let mut import = Import::create(Arc::new(disk.clone()), Limits::DEFAULT.large_value_bytes)?;
    for bucket in database.buckets() {
        let name = String::from_utf8_lossy(bucket.name());
        let mut entries = database.entries(bucket)?;
        while let Some(entry) = entries.next()? {
            import.add_entry(&name, entry.key, entry.value)?;
        }
    }
    import.finish(&cluster)?;
    Ok(disk)
}
