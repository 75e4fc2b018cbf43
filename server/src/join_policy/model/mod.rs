//! A randomized model test of [`decide`], with three machines that use `--join`. The faults are
//! disk wipes, restarts, partitions, `--force-new-cluster` on a copy of the data, stray connections
//! and a second cluster.
//!
//! Each step is checked against what the machine could have known. After the faults, a simulated
//! operator applies the remedy that each machine reports, and every start must complete.

mod world;

use std::time::Duration;

use coracle_core::api::etcdserverpb::Member;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::world::{
    FOREIGN_MACHINE, MemberData, STRAY_MACHINE, Setup, TESTED_MACHINES, World, client_url,
    machine_at, member_record,
};
use super::*;

/// A deliberate violation of the join policy, which shows that the checks would detect it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum InjectedBug {
    ForgetsEvidenceAtRestart,
    FirstResponseDecides,
    RecordsEveryIncomingPeer,
    TrustsRejectingMember,
    TimeoutIsEmpty,
    OpenConnectionIsMember,
    JoinsAnyCluster,
    SilenceIsQuorumLoss,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Violation {
    SecondCluster,
    WrongCluster,
    ReliesOnRejectingMember,
    /// An initial member joins a cluster that has none of the other initial members, as when a test
    /// cluster uses production's `--join`.
    UnrelatedCluster,
    /// The operator is advised to use `--force-new-cluster` although the cluster has a working
    /// quorum.
    ForcesWorkingCluster,
    /// All machines are empty and correctly configured, but still wait for the operator instead of
    /// bootstrapping.
    NeedsOperator,
    StartNeverCompletes,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Wipe,
    WipeOthers,
    Stop,
    /// A power failure, after which only the empty machines are running.
    PowerCut,
    Restart,
    ToggleIsolation,
    ToggleStrayPeer,
    Force,
    ForceCopy,
    RollBack,
    /// A `--join` URL points to a cluster that was started from a copy with `--force-new-cluster`,
    /// or else to an unrelated cluster.
    OutdatedUrl,
}

const FAULTS: [Fault; 10] = {
    use Fault::*;
    [
        WipeOthers,
        Stop,
        PowerCut,
        Restart,
        ToggleIsolation,
        ToggleStrayPeer,
        Force,
        ForceCopy,
        RollBack,
        OutdatedUrl,
    ]
};

struct ModelRun {
    world: World,
    random: StdRng,
    bug: Option<InjectedBug>,
}

#[test]
fn no_second_cluster_is_bootstrapped_and_every_start_completes() {
    let seeds = if std::env::var_os("CORACLE_LONG").is_some() { 10_000 } else { 200 };
    for seed in 0..seeds {
        println!("seed {seed}");
        assert_eq!(ModelRun::new(seed, None).run(), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_model_finds_each_deliberate_bug() {
    for (bug, violation) in [
        (InjectedBug::ForgetsEvidenceAtRestart, Violation::SecondCluster),
        (InjectedBug::FirstResponseDecides, Violation::WrongCluster),
        (InjectedBug::RecordsEveryIncomingPeer, Violation::NeedsOperator),
        (InjectedBug::TrustsRejectingMember, Violation::ReliesOnRejectingMember),
        (InjectedBug::TimeoutIsEmpty, Violation::SecondCluster),
        (InjectedBug::OpenConnectionIsMember, Violation::NeedsOperator),
        (InjectedBug::JoinsAnyCluster, Violation::UnrelatedCluster),
        (InjectedBug::SilenceIsQuorumLoss, Violation::ForcesWorkingCluster),
    ] {
        let is_found =
            (0..1_000).any(|seed| ModelRun::new(seed, Some(bug)).run() == Err(violation));
        assert!(is_found, "{bug:?}");
    }
}

impl ModelRun {
    fn new(seed: u64, bug: Option<InjectedBug>) -> ModelRun {
        let mut random = StdRng::seed_from_u64(seed);
        let initial_members = if random.random() { 1 } else { TESTED_MACHINES };
        let setup = Setup {
            initial_members,
            has_foreign_url: false,
            // Sidecars model the Helm chart, which lists all members in `--initial-cluster`.
            has_sidecars: initial_members == TESTED_MACHINES && random.random(),
            starts_from_backup: random.random_ratio(1, 3),
        };
        ModelRun { world: World::new(setup), random, bug }
    }

    fn run(&mut self) -> Result<(), Violation> {
        if self.random.random_ratio(3, 4) {
            self.finish()?;
        }
        // Enable a random subset of fault kinds (swarm testing), because a run with few kinds
        // combines them more often.
        let mut kinds = Vec::from_iter(FAULTS.into_iter().filter(|_| self.random.random()));
        kinds.extend([Fault::Wipe; 2]);
        let share = if self.random.random_ratio(1, 4) { 0.15 } else { 0.8 };
        for _ in 0..self.random.random_range(1..16) {
            let kind = kinds[self.random.random_range(0..kinds.len())];
            self.inject_fault(kind);
            for _ in 0..self.random.random_range(0..20) {
                let machine = self.random.random_range(0..TESTED_MACHINES);
                self.tick(machine, share)?;
            }
        }
        self.finish()
    }

    fn inject_fault(&mut self, kind: Fault) {
        let machine = self.random.random_range(0..TESTED_MACHINES);
        let data = self.world.machines[machine].data;
        println!("{kind:?} at n{machine}");
        self.mark_disturbed();
        match (kind, data) {
            (Fault::Wipe, _) => self.wipe(machine),
            (Fault::WipeOthers, _) => {
                (0..TESTED_MACHINES).filter(|it| *it != machine).for_each(|it| self.wipe(it))
            }
            (Fault::Stop, _) => self.world.machines[machine].is_up = false,
            (Fault::PowerCut, _) => {
                (0..TESTED_MACHINES).for_each(|it| self.restart(it));
                self.world.stop_all_but(None);
            }
            (Fault::Restart, _) => self.restart(machine),
            (Fault::ToggleIsolation, _) => self.world.machines[machine].is_isolated ^= true,
            (Fault::ToggleStrayPeer, _) => self.world.machines[STRAY_MACHINE].is_up ^= true,
            (Fault::Force, Some(data)) => self.world.force_new_cluster(machine, data),
            (Fault::ForceCopy, Some(data)) => {
                let disk = self.world.next_id();
                self.world.force_new_cluster(FOREIGN_MACHINE, MemberData { disk, ..data });
            }
            (Fault::RollBack, Some(data)) => self.roll_back(machine, data),
            (Fault::Force | Fault::ForceCopy | Fault::RollBack, None) => {}
            (Fault::OutdatedUrl, _) => {
                if self.world.machines[FOREIGN_MACHINE].data.is_none() {
                    let id = self.world.next_id();
                    self.world.bootstrap(
                        FOREIGN_MACHINE,
                        None,
                        vec![member_record(FOREIGN_MACHINE, id)],
                    );
                }
                self.world.machines[FOREIGN_MACHINE].is_up = true;
                self.world.setup.has_foreign_url = true;
                self.world.machines[machine].flags = world::flags(self.world.setup, machine);
            }
        }
    }

    /// Rolls the member's disk back to when it was the only member. It then rejects clients.
    fn roll_back(&mut self, machine: usize, data: MemberData) {
        let mut cluster = self.world.clusters[data.cluster].clone();
        cluster.table.members.retain(|member| member.id == data.member_id);
        cluster.table.refuses_clients = true;
        self.world.clusters.push(cluster);
        self.world.assign_data(machine, self.world.clusters.len() - 1, data.member_id);
    }

    fn mark_disturbed(&mut self) {
        self.world.machines.iter_mut().for_each(|machine| machine.is_undisturbed = false);
    }

    fn wipe(&mut self, machine: usize) {
        self.world.machines[machine].data = None;
        self.world.machines[machine].results.received = ReceivedState::Nothing;
        self.delete_evidence(machine);
        self.restart(machine);
    }

    fn delete_evidence(&mut self, machine: usize) {
        self.world.machines[machine].results.evidence = MembershipEvidence::default();
        self.world.machines[machine].known_disks.clear();
    }

    fn restart(&mut self, machine: usize) {
        let machine = &mut self.world.machines[machine];
        let mut evidence = machine.results.evidence.clone();
        evidence.witnesses.retain(|_| self.bug != Some(InjectedBug::ForgetsEvidenceAtRestart));
        machine.results = ProbeResults {
            evidence,
            received: machine.results.received,
            ..ProbeResults::default()
        };
        machine.is_up = true;
        machine.is_undisturbed = true;
    }

    /// Heals the faults, and runs until each machine has data.
    fn finish(&mut self) -> Result<(), Violation> {
        self.mark_disturbed();
        self.world.machines[STRAY_MACHINE].is_up = false;
        for machine in &mut self.world.machines[..TESTED_MACHINES] {
            machine.is_up = true;
            machine.is_isolated = false;
        }
        let is_empty =
            self.world.machines[..TESTED_MACHINES].iter().all(|machine| machine.data.is_none());
        let needs_no_operator = is_empty && !self.world.setup.has_foreign_url;
        for round in 1..200 {
            let mut waits = Vec::new();
            for machine in 0..TESTED_MACHINES {
                waits.extend(self.tick(machine, 1.0)?.into_iter().map(|reason| (machine, reason)));
            }
            if self.world.machines[..TESTED_MACHINES].iter().all(|machine| machine.data.is_some()) {
                self.world.advance_clusters();
                return Ok(());
            }
            if round % 16 == 0 {
                println!("{:?} {waits:?}", self.world.setup);
                if needs_no_operator {
                    return Err(Violation::NeedsOperator);
                }
                _ = waits.iter().any(|(machine, reason)| self.apply_remedy(*machine, reason));
            }
        }
        Err(Violation::StartNeverCompletes)
    }

    /// Applies the remedy that `reason` suggests to the operator. Returns false if `reason` has no
    /// remedy and only refers to another member's log.
    fn apply_remedy(&mut self, machine: usize, reason: &BlockedReason) -> bool {
        let world = &mut self.world;
        let holders = (0..TESTED_MACHINES).filter_map(|it| Some((it, world.machines[it].data?)));
        let holders = Vec::from_iter(holders.filter(|(it, _)| world.is_running(*it)));
        let serving = holders.iter().find(|(_, data)| world.has_majority(data.cluster));
        let lost = holders.first().filter(|_| serving.is_none());
        match (reason, lost) {
            // The members may have joined the cluster on the foreign machine, so force a new
            // cluster there.
            (BlockedReason::QuorumLost { chosen, .. }, None)
                if *chosen == format!("n{FOREIGN_MACHINE}") =>
            {
                world.machines[FOREIGN_MACHINE]
                    .data
                    .into_iter()
                    .for_each(|it| world.force_new_cluster(FOREIGN_MACHINE, it))
            }
            // For members that reject clients, `diagnose` also advises forcing a new cluster.
            (
                BlockedReason::QuorumLost { .. } | BlockedReason::OnlyRejectingMembers { .. },
                Some((holder, data)),
            ) => world.force_new_cluster(*holder, *data),
            (BlockedReason::FormerCluster { .. }, _) => {
                world.stop_all_but(serving.map(|(_, data)| data.cluster));
                self.delete_evidence(machine);
            }
            (
                BlockedReason::ContactedByPeer(_)
                | BlockedReason::TwoClusters { .. }
                | BlockedReason::PartlyRestored { .. },
                _,
            ) => {
                let right = serving.or(lost);
                let urls = right
                    .map_or(0..TESTED_MACHINES, |(holder, _)| *holder..holder + 1)
                    .map(client_url);
                world.machines[machine].flags.join_urls = urls.collect();
                world.stop_all_but(right.map(|(_, data)| data.cluster));
            }
            (
                BlockedReason::NoLeader { .. }
                | BlockedReason::OnlyRejectingMembers { .. }
                | BlockedReason::NoQuorumResponse(_)
                | BlockedReason::UrlHangs(_),
                _,
            ) => return self.reset_join_urls(machine),
            // The operator removes foreign URLs from `--join`. If there were none, the operator
            // disables bootstrapping, so that the member joins this cluster.
            (BlockedReason::UnrelatedCluster(_), _) => {
                let flags = &mut world.machines[machine].flags;
                let before = flags.join_urls.len();
                flags.join_urls.retain(|url| machine_at(url) < TESTED_MACHINES);
                flags.may_bootstrap &= flags.join_urls.len() < before;
            }
            (BlockedReason::RestoredWithoutLeader, _) => {
                holders.iter().for_each(|(it, _)| self.wipe(*it))
            }
            (
                BlockedReason::LearnerLimitReached { remove, .. }
                | BlockedReason::NameTaken { remove, .. },
                _,
            ) => {
                for cluster in &mut world.clusters {
                    cluster.table.members.retain(|it| !remove.contains(&format!(" {:x} ", it.id)));
                }
            }
            // The foreign machine's cluster has written the backup, so stop all members that have
            // data.
            (BlockedReason::BackupInUse(_), _) => world.stop_all_but(None),
            (BlockedReason::BackupMemberUnreachable { .. }, _) => {
                world.machines[machine].results.received = ReceivedState::Handover;
            }
            _ => return false,
        }
        true
    }

    /// Lists all tested machines in the `--join` of `machine`. Returns whether that changed it.
    fn reset_join_urls(&mut self, machine: usize) -> bool {
        let urls = &mut self.world.machines[machine].flags.join_urls;
        let before = std::mem::replace(urls, (0..TESTED_MACHINES).map(client_url).collect());
        *urls != before
    }

    /// Delivers the fraction `share` of an empty machine's probe results, and executes one join
    /// step. Returns the reason if the machine waits.
    fn tick(&mut self, machine: usize, share: f64) -> Result<Option<BlockedReason>, Violation> {
        self.world.advance_clusters();
        if self.world.machines[machine].data.is_some() || !self.world.machines[machine].is_up {
            return Ok(None);
        }
        self.world.machines[machine].results.listened_for += Duration::from_secs(1);
        let mut step = self.probe_and_decide(machine, share);
        if matches!(
            step,
            JoinStep::BootstrapEmpty
                | JoinStep::RestoreBackup
                | JoinStep::ImportSnapshot
                | JoinStep::JoinBootstrapped(_)
        ) {
            self.world.machines[machine].results.clear_results();
            self.probe_and_decide(machine, 1.0);
            step = self.probe_and_decide(machine, 1.0);
        }
        match step {
            JoinStep::Wait(reason) => return self.check_advice(machine, reason),
            JoinStep::Exit(_) => self.restart(machine),
            step => self.execute_step(machine, step)?,
        }
        Ok(None)
    }

    fn check_advice(
        &self,
        machine: usize,
        reason: Option<BlockedReason>,
    ) -> Result<Option<BlockedReason>, Violation> {
        let Some(BlockedReason::QuorumLost { chosen, .. }) = &reason else { return Ok(reason) };
        let holder = (0..=STRAY_MACHINE).find(|it| *chosen == format!("n{it}"));
        let data = holder.and_then(|holder| self.world.machines[holder].data);
        let works = data.is_some_and(|data| self.world.has_majority(data.cluster));
        match works && self.world.machines[machine].is_undisturbed {
            true => Err(Violation::ForcesWorkingCluster),
            false => Ok(reason),
        }
    }

    fn probe_and_decide(&mut self, machine: usize, share: f64) -> JoinStep {
        let flags = self.world.machines[machine].flags.clone();
        let mut results = self.world.machines[machine].results.clone();
        let hellos = (0..=STRAY_MACHINE).filter_map(|from| self.world.hello(from, machine));
        results.incoming_peers = hellos.filter(|_| self.random.random_bool(share)).collect();
        for caller in &results.incoming_peers {
            let peer = FormerPeer::from_hello(caller);
            if flags.matches(peer.ids()) {
                let disk = self.world.machines[machine_at(&caller.peer_urls[0])].data.unwrap().disk;
                self.world.machines[machine].known_disks.insert(disk);
            } else if self.bug == Some(InjectedBug::RecordsEveryIncomingPeer) {
                results.evidence.add(peer);
            }
        }
        for probe in required_probes(&flags, &results) {
            // Model the worst case: the foreign cluster is idle, so it always responds first.
            let is_quick = match &probe {
                Probe::Peer(urls) => [machine, FOREIGN_MACHINE].contains(&machine_at(&urls[0])),
                Probe::Client(url) => machine_at(url) == FOREIGN_MACHINE,
                _ => true,
            };
            if is_quick || self.random.random_bool(share) {
                self.run_probe(machine, probe, &mut results);
            } else if self.bug == Some(InjectedBug::FirstResponseDecides) {
                match probe {
                    Probe::Client(url) => {
                        results
                            .clients
                            .entry(url)
                            .or_insert(ClientProbeResult::NoListener(String::new()));
                    }
                    Probe::Peer(urls) => {
                        results
                            .peers
                            .entry(urls)
                            .or_insert(PeerProbeResult::Unreachable(String::new()));
                    }
                    _ => {}
                }
            }
        }
        results.evidence = MembershipEvidence::updated(&flags, &results);
        results.retain_probes(&required_probes(&flags, &results));
        let step = match decide(&flags, &results) {
            JoinStep::Wait(Some(BlockedReason::UnrelatedCluster(_)))
                if self.bug == Some(InjectedBug::JoinsAnyCluster) =>
            {
                decide(&JoinFlags { may_bootstrap: false, ..flags }, &results)
            }
            JoinStep::Wait(Some(BlockedReason::NotConfirmedEmpty { member, .. }))
                if self.bug == Some(InjectedBug::SilenceIsQuorumLoss) =>
            {
                let (survivors, missing) = (String::new(), String::new());
                let chosen = member[..2].to_owned();
                JoinStep::Wait(Some(BlockedReason::QuorumLost { survivors, missing, chosen }))
            }
            step => step,
        };
        self.world.machines[machine].results = results;
        step
    }

    fn run_probe(&mut self, machine: usize, probe: Probe, results: &mut ProbeResults) {
        match probe {
            Probe::Peer(urls) => {
                let other = machine_at(&urls[0]);
                let answer = match self.world.probe_peer(machine, other) {
                    PeerProbeResult::Unreachable(_)
                        if self.bug == Some(InjectedBug::TimeoutIsEmpty) =>
                    {
                        PeerProbeResult::Empty(self.world.joiner_status(other))
                    }
                    answer => answer,
                };
                results.peers.insert(urls, answer);
            }
            Probe::Client(url) => {
                let other = machine_at(&url);
                let answer = match self.world.probe_client(machine, other) {
                    ClientProbeResult::NoQuorum { table: Some(mut table), .. }
                        if table.response.refuses_clients
                            && self.bug == Some(InjectedBug::TrustsRejectingMember) =>
                    {
                        table.response.refuses_clients = false;
                        ClientProbeResult::Quorum { table, member_id: 0 }
                    }
                    answer => answer,
                };
                if let ClientProbeResult::Quorum { table, .. }
                | ClientProbeResult::NoQuorum { table: Some(table), .. } = &answer
                    && table.own_record.is_some()
                {
                    let cluster = self.world.machines[other].data.unwrap().cluster;
                    let holders =
                        self.world.members_with_data(cluster).map(|it| &self.world.machines[it]);
                    let disks = Vec::from_iter(holders.map(|holder| holder.data.unwrap().disk));
                    self.world.machines[machine].known_disks.extend(disks);
                }
                results.clients.insert(url, answer);
            }
            Probe::Alias { ref join_url, ref client_url } => {
                let is_same =
                    join_url == client_url && self.bug != Some(InjectedBug::OpenConnectionIsMember);
                results.aliases.insert(probe, is_same);
            }
            Probe::Backup => results.backup = Some(self.world.probe_backup()),
            Probe::Destination => unreachable!("no machine has only --backup-to"),
        }
        if self.bug == Some(InjectedBug::TrustsRejectingMember) {
            for answer in results.peers.values_mut() {
                if let PeerProbeResult::Running(table) = answer {
                    table.response.refuses_clients = false;
                }
            }
        }
    }

    /// The surviving member data that `machine` has learned about.
    fn known_data(&self, machine: usize) -> impl Iterator<Item = MemberData> {
        let all = self.world.machines.iter().filter_map(|it| it.data);
        all.filter(move |data| self.world.machines[machine].known_disks.contains(&data.disk))
    }

    fn execute_step(&mut self, machine: usize, step: JoinStep) -> Result<(), Violation> {
        let flags = self.world.machines[machine].flags.clone();
        println!("n{machine}: {:.60}", format!("{step:?}"));
        match step {
            JoinStep::BootstrapEmpty | JoinStep::RestoreBackup | JoinStep::ImportSnapshot => {
                let could_know = |initial_member: usize| {
                    self.world.machines[initial_member].data.is_some()
                        || self.known_data(initial_member).next().is_some()
                };
                if (0..flags.initial_members.len()).any(could_know) {
                    return Err(Violation::SecondCluster);
                }
                let cluster_id = (step == JoinStep::BootstrapEmpty).then_some(flags.cluster_id);
                self.world.bootstrap(machine, cluster_id, flags.initial_members);
                self.world.machines[machine].results.received = ReceivedState::Nothing;
            }
            JoinStep::StageBackup => {
                let staged =
                    self.world.backup_end().zip(self.world.backup_writer).map(|(end, it)| {
                        let mut former_members = self.world.clusters[it].table.members.clone();
                        former_members.retain(|member| !member.client_ur_ls.is_empty());
                        StagedBackup { found: end.found, former_members }
                    });
                self.world.machines[machine].results.staged = staged;
            }
            JoinStep::JoinBootstrapped(_) => {
                let mut initial_members = self.world.machines[..flags.initial_members.len()].iter();
                let bootstrapped =
                    initial_members.find_map(|initial_member| initial_member.data).unwrap().cluster;
                self.world.assign_data(machine, bootstrapped, flags.initial_member_id.unwrap());
            }
            JoinStep::Rejoin(listing) => {
                // The repair needs a majority that still lists the member, and otherwise fails.
                let is_record =
                    |it: &Member| it.id == listing.record.id && it.peer_ur_ls == flags.peer_urls;
                let lists = |cluster: &usize| {
                    let table = &self.world.clusters[*cluster].table;
                    table.cluster_id == listing.table.cluster_id
                        && table.members.iter().any(is_record)
                        && self.world.has_majority(*cluster)
                };
                match (0..self.world.clusters.len()).find(lists) {
                    Some(cluster) => self.world.assign_data(machine, cluster, listing.record.id),
                    None => self.restart(machine),
                }
            }
            JoinStep::Join(url) => self.add_learner(machine, machine_at(&url))?,
            JoinStep::Wait(_) | JoinStep::Exit(_) => unreachable!("these change nothing"),
        }
        self.mark_disturbed();
        Ok(())
    }

    fn add_learner(&mut self, machine: usize, at: usize) -> Result<(), Violation> {
        let is_undisturbed = self.world.machines[machine].is_undisturbed;
        let Some(MemberData { cluster, .. }) = self.world.machines[at].data else { return Ok(()) };
        let clusters = &self.world.clusters;
        if is_undisturbed && clusters[cluster].table.refuses_clients {
            return Err(Violation::ReliesOnRejectingMember);
        }
        let lists_it = |cluster: usize| {
            let members = &clusters[cluster].table.members;
            members.iter().any(|member| member.peer_ur_ls == world::peer_urls(machine))
        };
        if !self.world.is_running(at) || !self.world.has_majority(cluster) || lists_it(cluster) {
            return Ok(());
        }
        let is_other = |data: MemberData| clusters[data.cluster].origin != clusters[cluster].origin;
        let replies = |other: &usize| {
            self.world.is_running(*other) && self.world.is_reachable(machine, *other)
        };
        let mut responding =
            (0..TESTED_MACHINES).filter(replies).filter_map(|it| self.world.machines[it].data);
        if is_undisturbed
            && (self.known_data(machine).any(is_other)
                || responding.any(|it| {
                    lists_it(it.cluster)
                        && !clusters[it.cluster].table.refuses_clients
                        && is_other(it)
                }))
        {
            return Err(Violation::WrongCluster);
        }
        let flags = &self.world.machines[machine].flags;
        let table = &clusters[cluster].table;
        let is_listed =
            |it: &Member| table.members.iter().any(|own| own.peer_ur_ls == it.peer_ur_ls);
        if is_undisturbed
            && flags.may_bootstrap
            && table.cluster_id != flags.cluster_id
            && !flags.other_initial_members().any(is_listed)
        {
            return Err(Violation::UnrelatedCluster);
        }
        let id = self.world.next_id();
        let peer_ur_ls = world::peer_urls(machine);
        let learner = Member { id, peer_ur_ls, is_learner: true, ..Member::default() };
        self.world.clusters[cluster].table.members.push(learner);
        Ok(())
    }
}
