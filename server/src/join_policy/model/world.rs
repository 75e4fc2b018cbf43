//! The model's machines and clusters, and their responses to probes. Each cluster has a single
//! member table, which is never stale.

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_core::api::coraclepb::{FoundBackup, Hello, JoinerStatus, MembersResponse};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::{bootstrap_members, cluster_id};

use crate::join_policy::{
    BackupEnd, BackupProbeResult, ClientProbeResult, JoinFlags, MemberTableView, PeerProbeResult,
    ProbeResults,
};

/// The number of machines whose starts are tested. They have the lowest indexes.
pub(super) const TESTED_MACHINES: usize = 3;
/// The index of the machine with either a copy of a tested member that was started with
/// `--force-new-cluster`, or an unrelated single-member cluster.
pub(super) const FOREIGN_MACHINE: usize = 3;
/// The index of a member of a former cluster, which still lists the first machine's address.
pub(super) const STRAY_MACHINE: usize = 4;

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    /// How many machines are in `--initial-cluster`.
    pub(super) initial_members: usize,
    pub(super) has_foreign_url: bool,
    pub(super) has_sidecars: bool,
    pub(super) starts_from_backup: bool,
}

#[derive(Clone, Default)]
pub(super) struct Cluster {
    /// Identifies the bootstrap. A cluster that is created with `--force-new-cluster` inherits it.
    pub(super) origin: usize,
    pub(super) table: MembersResponse,
}

#[derive(Clone, Copy)]
pub(super) struct MemberData {
    pub(super) cluster: usize,
    pub(super) member_id: u64,
    /// The disk's ID, which changes with each wipe.
    pub(super) disk: u64,
}

#[derive(Default)]
pub(super) struct Machine {
    pub(super) flags: JoinFlags,
    pub(super) is_up: bool,
    /// Whether the machine is partitioned, so that calls to and from it time out.
    pub(super) is_isolated: bool,
    pub(super) data: Option<MemberData>,
    pub(super) results: ProbeResults,
    /// The IDs of the disks that, as the machine has learned, hold its cluster's data. Only the
    /// invariant checks read this.
    pub(super) known_disks: BTreeSet<u64>,
    /// Whether no other machine has changed since this one started, so that no probe result is
    /// stale.
    pub(super) is_undisturbed: bool,
}

pub(super) struct World {
    pub(super) setup: Setup,
    pub(super) machines: Vec<Machine>,
    pub(super) clusters: Vec<Cluster>,
    /// The cluster that has last written the backup.
    pub(super) backup_writer: Option<usize>,
    last_id: u64,
}

pub(super) fn peer_urls(machine: usize) -> Vec<String> {
    vec![format!("http://{machine}:2380")]
}

pub(super) fn client_url(machine: usize) -> String {
    format!("http://{machine}:2379")
}

pub(super) fn machine_at(url: &str) -> usize {
    usize::from(url.as_bytes()["http://".len()] - b'0')
}

pub(super) fn member_record(machine: usize, id: u64) -> Member {
    let (name, client_ur_ls) = (format!("n{machine}"), vec![client_url(machine)]);
    Member { id, name, peer_ur_ls: peer_urls(machine), client_ur_ls, is_learner: false }
}

pub(super) fn flags(setup: Setup, machine: usize) -> JoinFlags {
    let listed = (0..setup.initial_members).map(|it| (format!("n{it}"), peer_urls(it).remove(0)));
    let initial_members = bootstrap_members(&Vec::from_iter(listed), "");
    JoinFlags {
        name: format!("n{machine}"),
        peer_urls: peer_urls(machine),
        join_urls: (0..TESTED_MACHINES + usize::from(setup.has_foreign_url))
            .map(client_url)
            .collect(),
        cluster_id: cluster_id(&initial_members),
        initial_member_id: initial_members.get(machine).map(|own| own.id),
        initial_members,
        may_bootstrap: machine < setup.initial_members,
        may_bootstrap_empty: true,
        starts_from_backup: setup.starts_from_backup,
        starts_from_snapshot: false,
        etcd_data_dir: None,
        force_bootstrap: false,
        max_learners: 1,
        leader_contact_timeout: Duration::from_secs(1),
        peer_contact_timeout: Duration::from_secs(3),
        data_dir: "data".to_owned(),
        backup_to: if setup.starts_from_backup { "backup" } else { "" }.to_owned(),
    }
}

impl World {
    pub(super) fn new(setup: Setup) -> World {
        let machine = |number| Machine { flags: flags(setup, number), ..Machine::default() };
        let machines = (0..=STRAY_MACHINE).map(machine).collect();
        let mut world =
            World { setup, machines, clusters: vec![], backup_writer: None, last_id: 0 };
        let former_user = Member { name: "former".to_owned(), ..member_record(0, world.next_id()) };
        let id = world.next_id();
        world.bootstrap(STRAY_MACHINE, None, vec![member_record(STRAY_MACHINE, id), former_user]);
        world
    }

    /// A fresh number, for use as a member, cluster or disk ID.
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Bootstraps a cluster of `members` on `machine`. If `cluster_id` is `None`, it gets a new ID.
    pub(super) fn bootstrap(
        &mut self,
        machine: usize,
        cluster_id: Option<u64>,
        members: Vec<Member>,
    ) {
        let cluster_id = cluster_id.unwrap_or_else(|| self.next_id());
        let own = members.iter().find(|it| it.peer_ur_ls == peer_urls(machine)).unwrap().id;
        let table = MembersResponse { cluster_id, members, ..<_>::default() };
        self.clusters.push(Cluster { origin: self.clusters.len(), table });
        self.assign_data(machine, self.clusters.len() - 1, own);
    }

    pub(super) fn assign_data(&mut self, machine: usize, cluster: usize, member_id: u64) {
        self.machines[machine].data = Some(MemberData { cluster, member_id, disk: self.next_id() });
    }

    /// Starts `data` on `machine` with `--force-new-cluster`.
    pub(super) fn force_new_cluster(&mut self, machine: usize, data: MemberData) {
        let mut cluster = self.clusters[data.cluster].clone();
        let lost = cluster.table.members.iter().map(|it| it.id).filter(|id| *id != data.member_id);
        cluster.table.removed.extend(lost);
        cluster.table.members = vec![member_record(machine, data.member_id)];
        cluster.table.refuses_clients = false;
        self.clusters.push(cluster);
        self.machines[machine].data = Some(MemberData { cluster: self.clusters.len() - 1, ..data });
        self.machines[machine].is_up = true;
    }

    /// Stops the members that have data, except those of `cluster`.
    pub(super) fn stop_all_but(&mut self, cluster: Option<usize>) {
        for machine in &mut self.machines {
            machine.is_up &= machine.data.is_none_or(|data| Some(data.cluster) == cluster);
        }
    }

    pub(super) fn table_of(&self, machine: usize) -> Option<&MembersResponse> {
        Some(&self.clusters[self.machines[machine].data?.cluster].table)
    }

    /// Whether the machine's process is running. A member stops when a peer that it dials reports
    /// that it was removed.
    pub(super) fn is_running(&self, machine: usize) -> bool {
        let Machine { is_up, data, .. } = self.machines[machine];
        let Some(data) = data else { return is_up };
        let own = &self.clusters[data.cluster].table;
        let mut dialled = own.members.iter().map(|it| machine_at(&it.peer_ur_ls[0]));
        let has_removed = |table: &MembersResponse| {
            table.cluster_id == own.cluster_id && table.removed.contains(&data.member_id)
        };
        is_up
            && !dialled
                .any(|it| self.machines[it].is_up && self.table_of(it).is_some_and(has_removed))
    }

    /// The listed members of `cluster` that have its data.
    pub(super) fn members_with_data(&self, cluster: usize) -> impl Iterator<Item = usize> {
        let is_listed = move |id| self.clusters[cluster].table.members.iter().any(|it| it.id == id);
        let holds = move |data: MemberData| data.cluster == cluster && is_listed(data.member_id);
        (0..=STRAY_MACHINE).filter(move |machine| self.machines[*machine].data.is_some_and(holds))
    }

    pub(super) fn has_majority(&self, cluster: usize) -> bool {
        let table = &self.clusters[cluster].table;
        let voters = table.members.iter().filter(|member| !member.is_learner).count();
        let working = self
            .members_with_data(cluster)
            .filter(|it| self.is_running(*it) && !self.machines[*it].is_isolated);
        !table.refuses_clients && working.count() > voters / 2
    }

    /// Lets the members of each cluster with a quorum publish their URLs and write the backup.
    pub(super) fn advance_clusters(&mut self) {
        for machine in 0..TESTED_MACHINES {
            let Some(data) = self.machines[machine].data else { continue };
            if self.is_running(machine) && self.has_majority(data.cluster) {
                let members = self.clusters[data.cluster].table.members.iter_mut();
                let own = members.filter(|it| it.id == data.member_id);
                own.for_each(|own| *own = member_record(machine, data.member_id));
                self.backup_writer = Some(data.cluster);
            }
        }
    }

    pub(super) fn backup_end(&self) -> Option<BackupEnd> {
        let cluster = self.backup_writer?;
        let found = FoundBackup { generation: cluster as u64, index: 1 };
        Some(BackupEnd { found, cluster_id: self.clusters[cluster].table.cluster_id })
    }

    pub(super) fn probe_backup(&self) -> BackupProbeResult {
        self.backup_end().map_or(BackupProbeResult::Missing, BackupProbeResult::Found)
    }

    pub(super) fn is_reachable(&self, from: usize, to: usize) -> bool {
        from == to || !(self.machines[from].is_isolated || self.machines[to].is_isolated)
    }

    pub(super) fn joiner_status(&self, machine: usize) -> JoinerStatus {
        let Machine { flags, results, .. } = &self.machines[machine];
        let found = self.backup_end().map(|end| end.found).unwrap_or_default();
        JoinerStatus {
            name: flags.name.clone(),
            founders: if flags.may_bootstrap { flags.cluster_id } else { 0 },
            starts_from_backup: flags.starts_from_backup,
            backup: flags.starts_from_backup.then_some(found),
            client_urls: vec![client_url(machine)],
            awaited: results.peers_with_data().map(ToString::to_string).collect(),
            ..JoinerStatus::default()
        }
    }

    fn table(&self, from: usize, to: usize) -> Option<MemberTableView> {
        let response = self.table_of(to)?.clone();
        let own_record =
            response.members.iter().find(|it| it.peer_ur_ls == peer_urls(from)).cloned();
        Some(MemberTableView { response, own_record })
    }

    pub(super) fn probe_peer(&self, from: usize, to: usize) -> PeerProbeResult {
        match self.table(from, to) {
            _ if from == to => PeerProbeResult::Itself(self.joiner_status(to)),
            _ if !self.is_reachable(from, to) => PeerProbeResult::Unreachable("timeout".to_owned()),
            _ if !self.is_running(to) => PeerProbeResult::Unreachable("refused".to_owned()),
            Some(table) => PeerProbeResult::Running(table),
            None => PeerProbeResult::Empty(self.joiner_status(to)),
        }
    }

    pub(super) fn probe_client(&self, from: usize, to: usize) -> ClientProbeResult {
        match self.machines[to].data.filter(|_| self.is_running(to)).zip(self.table(from, to)) {
            _ if !self.is_reachable(from, to) => {
                ClientProbeResult::Inconclusive("timeout".to_owned())
            }
            Some((data, table)) if self.has_majority(data.cluster) => {
                ClientProbeResult::Quorum { table, member_id: data.member_id }
            }
            Some((_, table)) => {
                let has_no_leader = !table.response.refuses_clients;
                ClientProbeResult::NoQuorum {
                    table: Some(table),
                    cause: String::new(),
                    has_no_leader,
                }
            }
            None if self.setup.has_sidecars => ClientProbeResult::Inconclusive("closed".to_owned()),
            None => ClientProbeResult::NoListener("refused".to_owned()),
        }
    }

    /// The `Hello` that the member `from` sends, if it dials the address of `to`.
    pub(super) fn hello(&self, from: usize, to: usize) -> Option<Hello> {
        let table = self
            .table(to, from)
            .filter(|_| self.is_running(from) && self.is_reachable(from, to))?;
        Some(Hello {
            cluster_id: table.response.cluster_id,
            from: self.machines[from].data?.member_id,
            to: table.own_record?.id,
            peer_urls: peer_urls(from),
            ..Hello::default()
        })
    }
}
