//! Machines and clusters, and what they answer. A cluster has one table, which never lags.

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_core::api::coraclepb::{FoundBackup, Hello, MembersResponse, Newcomer};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::{bootstrap_members, cluster_id};

use crate::trust::{BackupAnswer, BackupEnd, ClientAnswer, Flags, Learned, PeerAnswer, Table};

/// The machines whose starts are tested come first.
pub(super) const OWN: usize = 3;
/// A copy of one of them that was started with `--force-new-cluster`, or another cluster of one.
pub(super) const FOREIGN: usize = 3;
/// A member of a former cluster, which still lists the first machine's address.
pub(super) const STRAY: usize = 4;

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    /// How many machines are in `--initial-cluster`.
    pub(super) founders: usize,
    pub(super) has_foreign_url: bool,
    pub(super) has_sidecars: bool,
    pub(super) starts_from_backup: bool,
}

#[derive(Clone, Default)]
pub(super) struct Cluster {
    /// Equal for a cluster and the ones that were forced from it.
    pub(super) origin: usize,
    pub(super) table: MembersResponse,
}

#[derive(Clone, Copy)]
pub(super) struct Data {
    pub(super) cluster: usize,
    pub(super) member_id: u64,
    /// Changes with each wipe.
    pub(super) disk: u64,
}

#[derive(Default)]
pub(super) struct Machine {
    pub(super) flags: Flags,
    pub(super) is_up: bool,
    /// Calls to it and from it time out.
    pub(super) is_cut_off: bool,
    pub(super) data: Option<Data>,
    pub(super) learned: Learned,
    /// The disks with its cluster's data of which it has heard. Only the checks read this.
    pub(super) known_disks: BTreeSet<u64>,
    /// Whether no other machine has changed since its start, so that no answer is outdated.
    pub(super) is_undisturbed: bool,
}

pub(super) struct World {
    pub(super) setup: Setup,
    pub(super) machines: Vec<Machine>,
    pub(super) clusters: Vec<Cluster>,
    /// The cluster that has last written the backup.
    pub(super) backed_up: Option<usize>,
    numbers: u64,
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

pub(super) fn record(machine: usize, id: u64) -> Member {
    let (name, client_ur_ls) = (format!("n{machine}"), vec![client_url(machine)]);
    Member { id, name, peer_ur_ls: peer_urls(machine), client_ur_ls, is_learner: false }
}

pub(super) fn flags(setup: Setup, machine: usize) -> Flags {
    let listed = (0..setup.founders).map(|it| (format!("n{it}"), peer_urls(it).remove(0)));
    let founders = bootstrap_members(&Vec::from_iter(listed), "");
    Flags {
        name: format!("n{machine}"),
        peer_urls: peer_urls(machine),
        join_urls: (0..OWN + usize::from(setup.has_foreign_url)).map(client_url).collect(),
        cluster_id: cluster_id(&founders),
        founder_id: founders.get(machine).map(|own| own.id),
        founders,
        may_found: machine < setup.founders,
        may_begin_empty: true,
        starts_from_backup: setup.starts_from_backup,
        starts_from_snapshot: false,
        etcds_data: None,
        max_learners: 1,
        leader_calls_within: Duration::from_secs(1),
        peer_calls_within: Duration::from_secs(3),
        data_dir: "data".to_owned(),
        backup_to: "backup".to_owned(),
    }
}

impl World {
    pub(super) fn new(setup: Setup) -> World {
        let machine = |number| Machine { flags: flags(setup, number), ..Machine::default() };
        let machines = (0..=STRAY).map(machine).collect();
        let mut world = World { setup, machines, clusters: vec![], backed_up: None, numbers: 0 };
        let former_user = Member { name: "former".to_owned(), ..record(0, world.number()) };
        let id = world.number();
        world.begin(STRAY, None, vec![record(STRAY, id), former_user]);
        world
    }

    /// A number that is not in use as an ID or for a disk.
    pub(super) fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Begins a cluster of `members` on `machine`. Without an ID, it gets a new one.
    pub(super) fn begin(&mut self, machine: usize, cluster_id: Option<u64>, members: Vec<Member>) {
        let cluster_id = cluster_id.unwrap_or_else(|| self.number());
        let own = members.iter().find(|it| it.peer_ur_ls == peer_urls(machine)).unwrap().id;
        let table = MembersResponse { cluster_id, members, ..<_>::default() };
        self.clusters.push(Cluster { origin: self.clusters.len(), table });
        self.give_data(machine, self.clusters.len() - 1, own);
    }

    pub(super) fn give_data(&mut self, machine: usize, cluster: usize, member_id: u64) {
        self.machines[machine].data = Some(Data { cluster, member_id, disk: self.number() });
    }

    /// Starts `data` on `machine` with `--force-new-cluster`.
    pub(super) fn force(&mut self, machine: usize, data: Data) {
        let mut cluster = self.clusters[data.cluster].clone();
        let lost = cluster.table.members.iter().map(|it| it.id).filter(|id| *id != data.member_id);
        cluster.table.removed.extend(lost);
        cluster.table.members = vec![record(machine, data.member_id)];
        cluster.table.refuses_clients = false;
        self.clusters.push(cluster);
        self.machines[machine].data = Some(Data { cluster: self.clusters.len() - 1, ..data });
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

    /// Whether its process runs. A member stops when one that it dials says that it was removed.
    pub(super) fn runs(&self, machine: usize) -> bool {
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
    pub(super) fn holders(&self, cluster: usize) -> impl Iterator<Item = usize> {
        let is_listed = move |id| self.clusters[cluster].table.members.iter().any(|it| it.id == id);
        let holds = move |data: Data| data.cluster == cluster && is_listed(data.member_id);
        (0..=STRAY).filter(move |machine| self.machines[*machine].data.is_some_and(holds))
    }

    pub(super) fn has_majority(&self, cluster: usize) -> bool {
        let table = &self.clusters[cluster].table;
        let voters = table.members.iter().filter(|member| !member.is_learner).count();
        let working =
            self.holders(cluster).filter(|it| self.runs(*it) && !self.machines[*it].is_cut_off);
        !table.refuses_clients && working.count() > voters / 2
    }

    /// The members of each cluster with a majority publish their URLs, and write the backup.
    pub(super) fn work(&mut self) {
        for machine in 0..OWN {
            let Some(data) = self.machines[machine].data else { continue };
            if self.runs(machine) && self.has_majority(data.cluster) {
                let members = self.clusters[data.cluster].table.members.iter_mut();
                let own = members.filter(|it| it.id == data.member_id);
                own.for_each(|own| *own = record(machine, data.member_id));
                self.backed_up = Some(data.cluster);
            }
        }
    }

    pub(super) fn backup_end(&self) -> Option<BackupEnd> {
        let cluster = self.backed_up?;
        let found = FoundBackup { history: cluster as u64, index: 1 };
        Some(BackupEnd { found, cluster_id: self.clusters[cluster].table.cluster_id })
    }

    pub(super) fn backup_answer(&self) -> BackupAnswer {
        self.backup_end().map_or(BackupAnswer::Missing, BackupAnswer::End)
    }

    pub(super) fn is_reachable(&self, from: usize, to: usize) -> bool {
        from == to || !(self.machines[from].is_cut_off || self.machines[to].is_cut_off)
    }

    pub(super) fn newcomer(&self, machine: usize) -> Newcomer {
        let Machine { flags, learned, .. } = &self.machines[machine];
        let found = self.backup_end().map(|end| end.found).unwrap_or_default();
        Newcomer {
            name: flags.name.clone(),
            founders: if flags.may_found { flags.cluster_id } else { 0 },
            starts_from_backup: flags.starts_from_backup,
            backup: flags.starts_from_backup.then_some(found),
            client_urls: vec![client_url(machine)],
            awaited: learned.awaited().map(ToString::to_string).collect(),
            ..Newcomer::default()
        }
    }

    fn table(&self, from: usize, to: usize) -> Option<Table> {
        let response = self.table_of(to)?.clone();
        let own = response.members.iter().find(|it| it.peer_ur_ls == peer_urls(from)).cloned();
        Some(Table { response, own })
    }

    pub(super) fn peer_answer(&self, from: usize, to: usize) -> PeerAnswer {
        match self.table(from, to) {
            _ if from == to => PeerAnswer::Itself(self.newcomer(to)),
            _ if !self.is_reachable(from, to) => PeerAnswer::Silent("timeout".to_owned()),
            _ if !self.runs(to) => PeerAnswer::Silent("refused".to_owned()),
            Some(table) => PeerAnswer::Running(table),
            None => PeerAnswer::Empty(self.newcomer(to)),
        }
    }

    pub(super) fn client_answer(&self, from: usize, to: usize) -> ClientAnswer {
        match self.machines[to].data.filter(|_| self.runs(to)).zip(self.table(from, to)) {
            _ if !self.is_reachable(from, to) => ClientAnswer::Unclear("timeout".to_owned()),
            Some((data, table)) if self.has_majority(data.cluster) => {
                ClientAnswer::Majority { table, member_id: data.member_id }
            }
            Some((_, table)) => {
                let has_no_leader = !table.response.refuses_clients;
                ClientAnswer::Minority { table: Some(table), cause: String::new(), has_no_leader }
            }
            None if self.setup.has_sidecars => ClientAnswer::Unclear("closed".to_owned()),
            None => ClientAnswer::Absent("refused".to_owned()),
        }
    }

    /// The greeting, if the member `from` calls the address of `to`.
    pub(super) fn greeting(&self, from: usize, to: usize) -> Option<Hello> {
        let table =
            self.table(to, from).filter(|_| self.runs(from) && self.is_reachable(from, to))?;
        Some(Hello {
            cluster_id: table.response.cluster_id,
            from: self.machines[from].data?.member_id,
            to: table.own?.id,
            peer_urls: peer_urls(from),
            ..Hello::default()
        })
    }
}
