//! The end of a run: the faults have ended, the cluster has to recover, and everything that was
//! recorded is checked.

use std::collections::BTreeMap;

use coracle_core::api::etcdserverpb::RangeResponse;
use coracle_core::api::mvccpb::Event;
use coracle_lab::protocol::{Condition, LabResponse, MILLISECOND, Nanos, NodeNumber, Request};

use super::Run;
use crate::check::{self, Final, History, Report, Write, check};
use crate::commands::{Command, Line};
use crate::fault::Kind;
use crate::laboratory::leader_of;
use crate::leases::{self, Conditions, Lease};
use crate::users::Users;
use crate::violation::{Property, Violation};
use crate::watchers::Watchers;

/// The TTL in seconds of the lease that is renewed after the faults have ended.
const LAST_TTL: u64 = 3;
/// The timeout of the commands that read the final state.
const ANSWER_TIME: &str = "--command-timeout=20s";

impl<'a> Run<'a> {
    /// Ends the faults, waits for the cluster to recover, and checks everything that was recorded.
    pub(super) fn judge(&mut self) -> Result<Report, Vec<Violation>> {
        let fail = |property, detail: String| Err(vec![Violation::new(property, detail)]);
        self.is_loaded = false;
        self.cluster.mend();
        if self.plan.settings.tuning.quota_bytes > 0 {
            // The last write may have exhausted the quota without a later write that would have
            // reported it.
            self.space.make();
        }
        let patience = self.patience();
        let recovers = |run: &mut Run<'a>| {
            let are_idle = run.load.is_idle()
                && run.space.is_idle()
                && run.users.as_ref().is_none_or(Users::is_idle);
            are_idle && run.cluster.is_well()
        };
        if !self.wait(patience, recovers) {
            let nodes = self.cluster.state().nodes;
            return match self.has_failed() {
                true => Err(Vec::new()),
                false => fail(Property::Recovery, format!("{nodes:#?}")),
            };
        }
        let calm = self.now();
        let ttl = self.renew_a_lease();
        // Longer than the lease can live if a new leader extends it by its whole TTL.
        self.wait((2 * ttl + 2) * 1_000 * MILLISECOND, |_| false);
        self.check_leases(calm)?;
        self.end_leases();
        let finals = self.finals()?;
        let last = finals.iter().map(|last| last.revision).max().unwrap_or(0);
        self.wait(patience, |run| run.watchers.have_reached(last));
        let pending = self.check_pending();
        self.compare_states()?;
        self.check_attached(&finals)?;
        let watchers = std::mem::replace(&mut self.watchers, Watchers::new(0, 0));
        let (watches, events) = watchers.finish(last, self.load.compacted);
        let finals = finals.into_iter().map(|last| Final { events: events.clone(), ..last });
        let operations = std::mem::take(&mut self.load.operations);
        let history = History { operations, watches, finals: finals.collect() };
        let report = check(&history)
            .map_err(|found| found.into_iter().map(Violation::from).collect::<Vec<_>>())?;
        pending.map(|()| report)
    }

    /// Checks that no member counts a pending proposal once all calls have ended. The members' own
    /// proposals get some time.
    fn check_pending(&mut self) -> Result<(), Vec<Violation>> {
        let limit = 5_000 * MILLISECOND + 20 * self.plan.round_trip_us() * 1_000;
        if self.wait(limit, |run| run.cluster.lab.pending_proposals().is_empty()) {
            return Ok(());
        }
        let pending = self.cluster.lab.pending_proposals();
        let detail = format!("these nodes still count pending proposals: {pending:?}");
        Err(vec![Violation::new(Property::CancelledCalls, detail)])
    }

    pub(super) fn patience(&self) -> Nanos {
        let entries = self.cluster.state().nodes.iter().map(|node| node.last_index).max();
        self.plan.patience(entries.unwrap_or_default()) * MILLISECOND
    }

    fn check_leases(&mut self, calm: Nanos) -> Result<(), Vec<Violation>> {
        let rate = |kind, amount: u32| match kind {
            Kind::JumpingClock => 10.0,
            Kind::WrongClock => f64::from(amount) / 1000.0,
            _ => 1.0,
        };
        let rates = self.plan.faults.iter().map(|fault| rate(fault.kind, fault.amount));
        let checks = self.cluster.checks.borrow();
        let conditions = Conditions {
            ended: &checks.revoked,
            fastest: rates.fold(1.0, f64::max),
            calm,
            hand_over: checks.hand_overs.iter().copied().find(|at| *at > calm),
            extension: u64::from(self.plan.settings.election_ms) * MILLISECOND,
            round_trip: self.plan.round_trip_us() * 1_000,
            now: self.cluster.lab.conductor.now(),
        };
        let mut found = leases::check(&self.load.leases, &conditions);
        found.extend(self.load.leases.iter().filter_map(|lease| checks.renewals.check(lease)));
        if found.is_empty() { Ok(()) } else { Err(found) }
    }

    /// Grants a lease and renews it once. Returns its TTL in seconds.
    fn renew_a_lease(&mut self) -> u64 {
        let node = self.cluster.state().nodes.first().map_or(1, |view| view.id);
        let grant = format!("lease grant {LAST_TTL} {ANSWER_TIME}");
        let granted = self.ask(&[(node, grant)]);
        let now = self.now();
        let Some(place) = self.load.note_grant(&granted[0], now) else { return LAST_TTL };
        let Lease { id, ttl, .. } = self.load.leases[place];
        let renewed = self.ask(&[(node, format!("lease keep-alive --once {id:x} {ANSWER_TIME}"))]);
        let now = self.now();
        self.load.note_renewal(place, &renewed[0], now);
        ttl
    }

    /// Revokes all leases, so that no expiry changes the store any more.
    fn end_leases(&mut self) {
        let ended = self.cluster.checks.borrow().revoked.clone();
        let open: Vec<i64> = self.load.leases.iter().map(|lease| lease.id).collect();
        let node = self.cluster.state().nodes.first().map_or(1, |view| view.id);
        for id in open.into_iter().filter(|id| !ended.contains_key(id)) {
            self.ask(&[(node, format!("lease revoke {id:x} {ANSWER_TIME}"))]);
        }
    }

    /// Starts all commands at the same time, waits for them, and returns them in the same order.
    fn ask(&mut self, questions: &[(NodeNumber, String)]) -> Vec<Command> {
        let ids: Vec<u64> = questions
            .iter()
            .map(|(node, line)| {
                self.commands.begin(&mut self.cluster.lab, *node, Line::new(line.clone()))
            })
            .collect();
        self.wait(Nanos::MAX / 2, |run| ids.iter().all(|id| run.answers.contains_key(id)));
        ids.iter().map(|id| self.answers.remove(id).unwrap_or_default()).collect()
    }

    /// Writes until the cluster confirms a write, at `node` if there is no leader. Every earlier
    /// write has then been applied or never will be, so all members read the same state afterwards.
    ///
    /// On a slow network, the first write can time out while the log still has many entries about
    /// expired leases to replicate.
    fn confirm_a_write(&mut self, node: NodeNumber) -> Result<(), Vec<Violation>> {
        let end = self.now() + self.patience();
        for attempt in 1.. {
            let value = format!("last{attempt}");
            let put = format!("put k0 {value} -w protobuf --prev-kv {ANSWER_TIME}");
            let leader = leader_of(&self.cluster.state()).unwrap_or(node);
            let answer = self.ask(&[(leader, put)]).remove(0);
            let write = Write::Put { key: "k0".into(), value: value.into() };
            let request = check::Request::Write { guard: None, writes: vec![write] };
            let now = self.now();
            self.load.record("the run".to_owned(), request, &answer, now, false);
            if answer.exit == Some(0) {
                break;
            }
            if now >= end {
                let detail = format!("the last write is not confirmed: {}", answer.complaint);
                return Err(vec![Violation::new(Property::Recovery, detail)]);
            }
        }
        Ok(())
    }

    /// The final state of each member.
    fn finals(&mut self) -> Result<Vec<Final>, Vec<Violation>> {
        let nodes: Vec<NodeNumber> = self.cluster.state().nodes.iter().map(|n| n.id).collect();
        self.confirm_a_write(nodes[0])?;
        let line = format!("get '' --prefix -w protobuf {ANSWER_TIME}");
        let questions: Vec<_> = nodes.iter().map(|node| (*node, line.clone())).collect();
        let mut finals = Vec::new();
        for answer in self.ask(&questions) {
            let member = format!("node {}", answer.node);
            let Some(reply) = answer.reply::<RangeResponse>() else {
                // A removed member may not know yet that it was removed.
                if self.cluster.is_leaving(answer.node) {
                    continue;
                }
                let detail = format!("{member} does not answer: {}", answer.complaint);
                return Err(vec![Violation::new(Property::Recovery, detail)]);
            };
            let revision = reply.header.map_or(0, |header| header.revision);
            let events: Vec<Event> = Vec::new();
            finals.push(Final { member, revision, events, kvs: reply.kvs });
        }
        Ok(finals)
    }

    /// Checks that no key outlived its lease.
    fn check_attached(&self, finals: &[Final]) -> Result<(), Vec<Violation>> {
        let ended = &self.cluster.checks.borrow().revoked;
        let keys = finals.iter().flat_map(|last| &last.kvs);
        match keys.into_iter().find(|kv| ended.contains_key(&kv.lease)) {
            Some(kv) => {
                let detail = format!("the lease has ended, and the key is there: {kv:?}");
                Err(vec![Violation::new(Property::LeasesNotEndless, detail)])
            }
            None => Ok(()),
        }
    }

    /// Compares the state hashes of all members that have applied the same index.
    fn compare_states(&mut self) -> Result<(), Vec<Violation>> {
        let fail = |detail: String| Err(vec![Violation::new(Property::EqualStates, detail)]);
        let state = match self.cluster.lab.ask(|id| Request::State { id }) {
            Ok(LabResponse::State(state)) => state,
            other => return fail(format!("the state cannot be read: {other:?}")),
        };
        let mut hashes = BTreeMap::new();
        for node in &state.nodes {
            let runs = node.condition == Condition::Up && !self.cluster.is_leaving(node.id);
            if runs && node.store_hash.is_none() {
                return fail(format!("a running member has no hash: {node:#?}"));
            }
            let first = hashes.entry(node.applied).or_insert(node);
            if first.store_hash != node.store_hash || first.revision != node.revision {
                return fail(format!("of one applied index: {first:#?}\n{node:#?}"));
            }
        }
        Ok(())
    }
}
