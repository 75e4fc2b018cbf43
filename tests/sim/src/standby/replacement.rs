//! The episodes in which another cluster takes the primary's address. The standby must stop, keep
//! its data, and leave that cluster alone after the failover.

use coracle_api::standby::{StandbyAction, StandbyControlRequest, StandbyRole};
use coracle_core::api::etcdserverpb::{DeleteRangeRequest, PutRequest};
use coracle_core::platform::MemoryDisk;
use coracle_core::recovery::RecoveryMark;
use coracle_lab::protocol::NodeStatus;

use super::clients::Traffic;
use super::operator::{Checked, Operator};
use super::pick;
use super::rpc::Request;
use super::snapshots::Snapshot;
use crate::violation::{Property, Violation};

/// A key that no client deletes. It changes after the snapshot, so the standby has a write that a
/// restore loses.
const MARKER: &str = "marker";
/// How many writes are in flight while a new cluster is made to look old.
const PADDING_BATCH: i64 = 20;

/// Only `OtherCluster` changes the cluster's ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Replacement {
    Wiped,
    Restored,
    RestoredAndRaised,
    OtherCluster,
}

impl Operator<'_> {
    /// The primary is replaced while the standby and its clients use it.
    pub(super) fn replaced_primary(&mut self) -> Checked {
        use Replacement::*;
        let how = pick(&mut self.random, &[Wiped, Restored, RestoredAndRaised, OtherCluster]);
        let snapshot = self.prepare_replacement()?;
        self.replace(how, &snapshot)?;
        self.recover_from_replacement()
    }

    /// The primary is replaced during a partition. By its end, the new cluster has passed the old
    /// one's revision and Raft index, so that only its data gives it away.
    pub(super) fn disguised_primary(&mut self) -> Checked {
        let (site, standby) = (self.primary, self.primary.other());
        let how = pick(&mut self.random, &[Replacement::Wiped, Replacement::Restored]);
        let snapshot = self.prepare_replacement()?;
        self.machines.cut_link();
        self.pass(500)?;
        let old = self.machines.get(self.machines.leader(site)).status.clone();
        // After a failover, no cluster can write enough to reach the raised revision.
        if old.revision > old.last_index as i64 + 10_000 {
            return self.converge();
        }
        self.clients.traffic[site] = Traffic::None;
        self.replace(how, &snapshot)?;
        let own = self.machines.ledger.highest[standby];
        self.pad(&old, own)?;
        let newest = self.machines.ledger.highest[site];
        if let Some(revision) =
            pick(&mut self.random, &[None, None, Some(own), Some(newest), Some(newest)])
        {
            self.compact(site, revision)?;
        }
        self.count("disguised primaries");
        self.recover_from_replacement()
    }

    /// Writes to the new cluster until it could be the `old` one. `own` is the standby's revision.
    fn pad(&mut self, old: &NodeStatus, own: i64) -> Checked {
        for batch in 0.. {
            let leader = self.machines.leader(self.primary);
            let NodeStatus { revision, last_index, .. } = self.machines.get(leader).status;
            let revisions = revision - old.revision;
            if revisions > 0 && last_index as i64 - old.last_index as i64 > revisions {
                break;
            }
            let request = |number| {
                // The revision after the standby's creates a key, which any history could do.
                let is_new = revision + PADDING_BATCH > own;
                let key = if is_new { format!("pad{batch}-{number}") } else { "pad".into() }.into();
                match revisions > 0 {
                    // This takes an entry, but no revision.
                    true => {
                        Request::new("DeleteRange", &DeleteRangeRequest { key, ..<_>::default() })
                    }
                    false => Request::new("Put", &PutRequest { key, ..<_>::default() }),
                }
            };
            (1..PADDING_BATCH).for_each(|number| _ = self.machines.call(leader, request(number)));
            self.expect(Property::Recovery, |it| it.call(leader, request(0)))?;
        }
        Ok(())
    }

    /// Returns a snapshot of the primary that is older than the standby.
    fn prepare_replacement(&mut self) -> Checked<Snapshot> {
        self.put(self.primary, MARKER)?;
        let leader = self.machines.leader(self.primary);
        let snapshot = self.expect(Property::Recovery, |it| it.snapshot(leader))?;
        if self.random.chance(50) {
            self.disturb()?;
            self.heal();
        }
        self.put(self.primary.other(), MARKER)?;
        let millis = self.random.next_below(500);
        self.pass(millis).map(|()| snapshot)
    }

    fn replace(&mut self, how: Replacement, snapshot: &Snapshot) -> Checked {
        let site = self.primary;
        self.stop_site(site);
        self.machines.note(format_args!("ACTION replace the primary: {how:?}"));
        self.clients.records.check(self.machines.ledger.main())?;
        self.clients.distrust(site, &mut self.machines);
        self.clients.records.forget_after(site, self.machines.ledger.highest[site.other()]);
        let (count, cluster) = (self.plan.nodes[site], &mut self.machines.sites[site]);
        if how == Replacement::OtherCluster {
            cluster.token.push('+');
        }
        let is_restored = matches!(how, Replacement::Restored | Replacement::RestoredAndRaised);
        let raise = (how == Replacement::RestoredAndRaised).then(|| RecoveryMark::restore(None));
        for (machine, node) in cluster.machines.iter_mut().zip(1..) {
            let disk = match is_restored {
                true => snapshot.restore(node, count, &cluster.token, raise),
                false => Ok(MemoryDisk::default()),
            };
            let no_restore = |error| Violation::new(Property::Recovery, format!("{error}"));
            (machine.disk, machine.has_primary) = (disk.map_err(no_restore)?, false);
        }
        self.machines.ledger.branch(site, if is_restored { snapshot.revision() } else { 1 });
        self.start_site(site)
    }

    fn recover_from_replacement(&mut self) -> Checked {
        let (site, standby) = (self.primary, self.primary.other());
        self.heal();
        self.disturb()?;
        self.heal();
        self.expect(Property::GoodCopy, |it| {
            for at in it.machines.members(standby) {
                let status = it.machines.standby_status(at).unwrap_or_default();
                let has_stopped =
                    status.role() == StandbyRole::Stopped && !status.problem.is_empty();
                if !has_stopped || status.revision < it.machines.ledger.highest[standby] {
                    return Ok(Err(format!("{at} has not stopped with its data: {status:?}")));
                }
            }
            Ok(Ok(()))
        })?;
        self.count("replaced primaries");
        let failover = StandbyControlRequest::new(StandbyAction::Failover);
        self.expect(Property::Recovery, |it| it.command(failover))?;
        self.pass(3_000)?;
        let status = self.machines.standby_status(self.machines.leader(site)).unwrap_or_default();
        if status.fenced_by != 0 {
            return Err(Violation::new(
                Property::Fencing,
                "a cluster with another history is fenced",
            ));
        }
        self.build_standby(site)
    }
}
