//! The final checks of a run: all faults are healed, the cluster must recover, and everything that
//! was recorded is verified.

use std::collections::BTreeMap;

use coracle_core::api::etcdserverpb::RangeResponse;
use coracle_core::api::mvccpb::Event;
use coracle_lab::protocol::{Condition, LabResponse, MILLISECOND, Nanos, NodeNumber, Request};

use super::Run;
use crate::check::{self, FinalState, History, Report, Write, check};
use crate::commands::{Command, CommandLine};
use crate::fault::FaultKind;
use crate::laboratory::leader_of;
use crate::leases::{self, Conditions, Lease};
use crate::users::Users;
use crate::violation::{Property, Violation};
use crate::watchers::Watchers;

/// The TTL in seconds of the lease that is renewed after the faults have ended.
const FINAL_LEASE_TTL: u64 = 3;
/// The timeout of the commands that read the final state.
const TIMEOUT_FLAG: &str = "--command-timeout=20s";

impl<'a> Run<'a> {
    /// Ends the faults, waits for the cluster to recover, and checks everything that was recorded.
    pub(super) fn verify(&mut self) -> Result<Report, Vec<Violation>> {
        let fail = |property, detail: String| Err(vec![Violation::new(property, detail)]);
        self.is_load_active = false;
        self.cluster.heal_all();
        if self.plan.settings.tuning.quota_bytes > 0 {
            // The last write may have exhausted the quota, with no later write to report the error.
            self.quota_recovery.schedule();
        }
        let recovery_timeout = self.recovery_timeout();
        let recovers = |run: &mut Run<'a>| {
            let are_idle = run.load.is_idle()
                && run.quota_recovery.is_idle()
                && run.users.as_ref().is_none_or(Users::is_idle);
            are_idle && run.cluster.is_healthy()
        };
        if !self.wait_until(recovery_timeout, recovers) {
            let nodes = self.cluster.state().nodes;
            return match self.has_failed() {
                true => Err(Vec::new()),
                false => fail(Property::Recovery, format!("{nodes:#?}")),
            };
        }
        let healthy_since = self.now();
        let ttl = self.grant_and_renew_lease();
        // Wait longer than the lease can live, even if a new leader extends it by its whole TTL.
        self.wait_until((2 * ttl + 2) * 1_000 * MILLISECOND, |_| false);
        self.check_leases(healthy_since)?;
        self.revoke_leases();
        let final_states = self.final_states()?;
        let last = final_states.iter().map(|last| last.revision).max().unwrap_or(0);
        self.wait_until(recovery_timeout, |run| run.watchers.have_reached(last));
        let pending = self.check_pending_proposals();
        self.compare_states()?;
        self.check_leased_keys(&final_states)?;
        let watchers = std::mem::replace(&mut self.watchers, Watchers::new(0, 0));
        let (watches, events) = watchers.finish(last, self.load.compacted);
        let final_states =
            final_states.into_iter().map(|last| FinalState { events: events.clone(), ..last });
        let operations = std::mem::take(&mut self.load.operations);
        let history = History { operations, watches, final_states: final_states.collect() };
        let report = check(&history)
            .map_err(|found| found.into_iter().map(Violation::from).collect::<Vec<_>>())?;
        pending.map(|()| report)
    }

    /// Checks that no member has pending proposals once all calls have finished. Allows some time
    /// for the members' internal proposals to complete.
    fn check_pending_proposals(&mut self) -> Result<(), Vec<Violation>> {
        let limit = 5_000 * MILLISECOND + 20 * self.plan.round_trip_us() * 1_000;
        if self.wait_until(limit, |run| run.cluster.lab.pending_proposals().is_empty()) {
            return Ok(());
        }
        let pending = self.cluster.lab.pending_proposals();
        let detail = format!("these nodes still count pending proposals: {pending:?}");
        Err(vec![Violation::new(Property::CancelledCalls, detail)])
    }

    pub(super) fn recovery_timeout(&self) -> Nanos {
        let entries = self.cluster.state().nodes.iter().map(|node| node.last_index).max();
        self.plan.recovery_timeout(entries.unwrap_or_default()) * MILLISECOND
    }

    fn check_leases(&mut self, healthy_since: Nanos) -> Result<(), Vec<Violation>> {
        let rate = |kind, amount: u32| match kind {
            FaultKind::JumpingClock => 10.0,
            FaultKind::WrongClock => f64::from(amount) / 1000.0,
            _ => 1.0,
        };
        let rates = self.plan.faults.iter().map(|fault| rate(fault.kind, fault.amount));
        let checks = self.cluster.checks.borrow();
        let conditions = Conditions {
            end_times: &checks.revoked,
            fastest_clock: rates.fold(1.0, f64::max),
            healthy_since,
            leader_transfer: checks.leader_transfers.iter().copied().find(|at| *at > healthy_since),
            extension: u64::from(self.plan.settings.election_ms) * MILLISECOND,
            round_trip: self.plan.round_trip_us() * 1_000,
            now: self.cluster.lab.conductor.now(),
        };
        let mut found = leases::check(&self.load.leases, &conditions);
        found.extend(self.load.leases.iter().filter_map(|lease| checks.renewals.check(lease)));
        if found.is_empty() { Ok(()) } else { Err(found) }
    }

    /// Grants a lease and renews it once. Returns its TTL in seconds.
    fn grant_and_renew_lease(&mut self) -> u64 {
        let node = self.cluster.state().nodes.first().map_or(1, |view| view.id);
        let grant = format!("lease grant {FINAL_LEASE_TTL} {TIMEOUT_FLAG}");
        let granted = self.run_commands(&[(node, grant)]);
        let now = self.now();
        let Some(index) = self.load.record_grant(&granted[0], now) else { return FINAL_LEASE_TTL };
        let Lease { id, ttl, .. } = self.load.leases[index];
        let renewed =
            self.run_commands(&[(node, format!("lease keep-alive --once {id:x} {TIMEOUT_FLAG}"))]);
        let now = self.now();
        self.load.record_renewal(index, &renewed[0], now);
        ttl
    }

    /// Revokes all leases, so that no expiry changes the store any more.
    fn revoke_leases(&mut self) {
        let ended = self.cluster.checks.borrow().revoked.clone();
        let open: Vec<i64> = self.load.leases.iter().map(|lease| lease.id).collect();
        let node = self.cluster.state().nodes.first().map_or(1, |view| view.id);
        for id in open.into_iter().filter(|id| !ended.contains_key(id)) {
            self.run_commands(&[(node, format!("lease revoke {id:x} {TIMEOUT_FLAG}"))]);
        }
    }

    /// Starts all commands at the same time, waits for them, and returns them in the same order.
    fn run_commands(&mut self, lines: &[(NodeNumber, String)]) -> Vec<Command> {
        let ids: Vec<u64> = lines
            .iter()
            .map(|(node, line)| {
                self.commands.start(&mut self.cluster.lab, *node, CommandLine::new(line.clone()))
            })
            .collect();
        self.wait_until(Nanos::MAX / 2, |run| ids.iter().all(|id| run.finished.contains_key(id)));
        ids.iter().map(|id| self.finished.remove(id).unwrap_or_default()).collect()
    }

    /// Retries a put until it is acknowledged, at the leader or else at `node`. Every earlier write
    /// has then been applied or never will be, so all members read the same state afterwards.
    ///
    /// On a slow network, the first put can time out while many revocations of expired leases are
    /// still being replicated.
    fn commit_final_write(&mut self, node: NodeNumber) -> Result<(), Vec<Violation>> {
        let end = self.now() + self.recovery_timeout();
        for attempt in 1.. {
            let value = format!("last{attempt}");
            let put = format!("put k0 {value} -w protobuf --prev-kv {TIMEOUT_FLAG}");
            let leader = leader_of(&self.cluster.state()).unwrap_or(node);
            let command = self.run_commands(&[(leader, put)]).remove(0);
            let write = Write::Put { key: "k0".into(), value: value.into() };
            let request = check::Request::Write { guard: None, writes: vec![write] };
            let now = self.now();
            self.load.record("the run".to_owned(), request, &command, now, false);
            if command.exit_code == Some(0) {
                break;
            }
            // Time stands still after a violation, so the deadline would never pass.
            if self.has_failed() {
                return Err(Vec::new());
            }
            if now >= end {
                let detail = format!("the last write is not confirmed: {}", command.stderr);
                return Err(vec![Violation::new(Property::Recovery, detail)]);
            }
        }
        Ok(())
    }

    /// The final state of each member.
    fn final_states(&mut self) -> Result<Vec<FinalState>, Vec<Violation>> {
        let nodes: Vec<NodeNumber> = self.cluster.state().nodes.iter().map(|n| n.id).collect();
        self.commit_final_write(nodes[0])?;
        let line = format!("get '' --prefix -w protobuf {TIMEOUT_FLAG}");
        let lines: Vec<_> = nodes.iter().map(|node| (*node, line.clone())).collect();
        let mut final_states = Vec::new();
        for command in self.run_commands(&lines) {
            let member = format!("node {}", command.node);
            let Some(reply) = command.reply::<RangeResponse>() else {
                // A removed member may not know yet that it was removed.
                if self.cluster.is_leaving(command.node) {
                    continue;
                }
                let detail = format!("{member} does not answer: {}", command.stderr);
                return Err(vec![Violation::new(Property::Recovery, detail)]);
            };
            let revision = reply.header.map_or(0, |header| header.revision);
            let events: Vec<Event> = Vec::new();
            final_states.push(FinalState { member, revision, events, kvs: reply.kvs });
        }
        Ok(final_states)
    }

    /// Checks that no key outlived its lease.
    fn check_leased_keys(&self, final_states: &[FinalState]) -> Result<(), Vec<Violation>> {
        let ended = &self.cluster.checks.borrow().revoked;
        let keys = final_states.iter().flat_map(|last| &last.kvs);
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
        let state = match self.cluster.lab.request(|id| Request::State { id }) {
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
