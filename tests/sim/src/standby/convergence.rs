//! Checks that both sites have the same data once the faults have ended.

use std::fmt::Debug;

use coracle_api::standby::{Passwords, StandbyRole};
use coracle_core::api::etcdserverpb::{HashKvRequest, HashKvResponse};
use coracle_core::node::Node;
use coracle_lab::protocol::MILLISECOND;

use super::clients::Traffic;
use super::operator::{Attempt, CALL_TIMEOUT_MS, Checked, Operator};
use super::rpc::{Request, decode};
use super::{Address, BySite};
use crate::violation::{Property, Violation};

/// Fails unless all members have the same value.
fn all_equal<T: PartialEq + Debug>(values: Vec<(Address, T)>) -> Attempt {
    let (at, one) = &values[0];
    match values.iter().find(|(_, other)| other != one) {
        Some((other_at, other)) => Err(format!("{at} has {one:?}, {other_at} {other:?}")),
        None => Ok(()),
    }
}

impl Operator<'_> {
    /// Ends all faults and pauses the clients, until the standby equals the primary.
    pub(super) fn converge(&mut self) -> Checked {
        self.heal();
        self.clients.traffic = BySite([Traffic::None; 2]);
        let no_primary = || Violation::new(Property::Convergence, "no site is the primary");
        self.primary = self.machines.ledger.primary().ok_or_else(no_primary)?;
        self.wait(CALL_TIMEOUT_MS * MILLISECOND, |it| it.clients.is_idle())?;
        self.expect(Property::Convergence, |it| Ok(it.check_roles()))?;
        self.machines.ledger.demote(self.primary.other());
        let revision = self.put(self.primary, "last")?;
        self.clients.trust(self.primary.other(), revision);
        self.expect(Property::Convergence, |it| Ok(it.compare_states(revision)))?;
        self.expect(Property::Convergence, |it| it.compare_hashes(revision))?;
        self.expect(Property::Convergence, Self::compare_accounts)?;
        self.expect(Property::Convergence, |it| Ok(it.check_roles()))?;
        self.machines.ledger.highest = BySite([revision; 2]);
        self.clients.traffic = BySite([Traffic::All; 2]);
        Ok(())
    }

    fn check_roles(&self) -> Attempt {
        for at in self.machines.all() {
            let status = self.machines.standby_status(at).ok_or(format!("{at} is down"))?;
            let is_ready = match at.site == self.primary {
                true => !status.role().is_standby() && status.fenced_by == 0,
                false => {
                    status.role() == StandbyRole::Following
                        && status.is_connected
                        && status.problem.is_empty()
                        && status.passwords() == Passwords::Current
                }
            };
            if !is_ready {
                return Err(format!("{at} is not ready: {status:?}"));
            }
        }
        Ok(())
    }

    /// Compares revisions, compactions and leases. All watchers must have reached `revision`.
    fn compare_states(&self, revision: i64) -> Attempt {
        let state = |node: &Node| {
            let leases = node.inspector().peek_leases().into_iter();
            let mut leases = Vec::from_iter(leases.map(|it| (it.id, it.granted_ttl, it.keys)));
            leases.sort_unstable();
            let info = node.info();
            (info.revision, info.compact_revision, leases)
        };
        all_equal(
            self.machines.all().map(|at| (at, self.machines.with_node(at, state))).collect(),
        )?;
        match self.clients.watchers.iter().find(|it| it.next_revision <= revision) {
            Some(it) => {
                Err(format!("a watcher in the {:?} waits for {}", it.site, it.next_revision))
            }
            None => Ok(()),
        }
    }

    fn compare_hashes(&mut self, revision: i64) -> Checked<Attempt> {
        let mut hashes = Vec::new();
        for at in self.machines.all() {
            match self.call(at, Request::new("HashKV", &HashKvRequest { revision }))? {
                Ok(mut it) => hashes.push((at, decode::<HashKvResponse>(it.remove(0)).hash)),
                Err(why) => return Ok(Err(why)),
            }
        }
        Ok(all_equal(hashes))
    }

    fn compare_accounts(&mut self) -> Checked<Attempt> {
        let mut snapshots = Vec::new();
        for site in [self.primary, self.primary.other()] {
            let at = self.random_member(site);
            match self.snapshot(at)? {
                Ok(snapshot) => snapshots.push((at, snapshot)),
                Err(why) => return Ok(Err(why)),
            }
        }
        Ok(all_equal(snapshots.iter().map(|(at, it)| (*at, it.accounts())).collect()))
    }
}
