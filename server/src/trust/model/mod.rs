//! Three machines with `--join` follow [`decide`] through wipes, restarts, cuts, forced copies,
//! stray calls and a second cluster.
//!
//! Each step is checked against what the machine has been told. When the faults have ended, an
//! operator takes the one step that each machine names, and every start must end.

mod world;

use std::time::Duration;

use coracle_core::api::etcdserverpb::Member;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::world::{Data, FOREIGN, OWN, STRAY, Setup, World, client_url, machine_at, record};
use super::*;

/// A rule that the machines break on purpose, which shows that the checks would notice.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    ForgetsEvidenceAtRestart,
    FirstAnswerDecides,
    KeepsEveryCaller,
    TrustsRefusingMember,
    TimeoutIsEmpty,
    OpenConnectionIsMember,
    JoinsAnyCluster,
    SilenceIsLostMajority,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Violation {
    SecondCluster,
    WrongCluster,
    ReliesOnRefusingMember,
    /// An initial member joins a cluster that has none of the others, as in a rehearsal.
    UnrelatedCluster,
    /// The operator is told to force a cluster whose majority works.
    ForcesWorkingCluster,
    /// All machines are empty and have the right flags, and still wait.
    NeedsOperator,
    NeverEnds,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Wipe,
    WipeOthers,
    Stop,
    /// Afterwards, only the empty machines run.
    PowerCut,
    Restart,
    Cut,
    StrayCalls,
    Force,
    ForceCopy,
    RollBack,
    /// A URL of `--join` leads to the forced copy, or else to a second cluster.
    OutdatedUrl,
}

const FAULTS: [Fault; 10] = {
    use Fault::*;
    [WipeOthers, Stop, PowerCut, Restart, Cut, StrayCalls, Force, ForceCopy, RollBack, OutdatedUrl]
};

struct Run {
    world: World,
    random: StdRng,
    bug: Option<Bug>,
}

#[test]
fn no_second_cluster_begins_and_every_start_ends() {
    let seeds = if std::env::var_os("CORACLE_LONG").is_some() { 10_000 } else { 200 };
    for seed in 0..seeds {
        println!("seed {seed}");
        assert_eq!(Run::new(seed, None).run(), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_model_finds_each_deliberate_bug() {
    for (bug, violation) in [
        (Bug::ForgetsEvidenceAtRestart, Violation::SecondCluster),
        (Bug::FirstAnswerDecides, Violation::WrongCluster),
        (Bug::KeepsEveryCaller, Violation::NeedsOperator),
        (Bug::TrustsRefusingMember, Violation::ReliesOnRefusingMember),
        (Bug::TimeoutIsEmpty, Violation::SecondCluster),
        (Bug::OpenConnectionIsMember, Violation::NeedsOperator),
        (Bug::JoinsAnyCluster, Violation::UnrelatedCluster),
        (Bug::SilenceIsLostMajority, Violation::ForcesWorkingCluster),
    ] {
        let is_found = (0..1_000).any(|seed| Run::new(seed, Some(bug)).run() == Err(violation));
        assert!(is_found, "{bug:?}");
    }
}

impl Run {
    fn new(seed: u64, bug: Option<Bug>) -> Run {
        let mut random = StdRng::seed_from_u64(seed);
        let founders = if random.random() { 1 } else { OWN };
        let setup = Setup {
            founders,
            has_foreign_url: false,
            // The chart lists all members.
            has_sidecars: founders == OWN && random.random(),
            starts_from_backup: random.random_ratio(1, 3),
        };
        Run { world: World::new(setup), random, bug }
    }

    fn run(&mut self) -> Result<(), Violation> {
        if self.random.random_ratio(3, 4) {
            self.finish()?;
        }
        // A run that repeats a few kinds of faults combines them more often.
        let mut kinds = Vec::from_iter(FAULTS.into_iter().filter(|_| self.random.random()));
        kinds.extend([Fault::Wipe; 2]);
        let share = if self.random.random_ratio(1, 4) { 0.15 } else { 0.8 };
        for _ in 0..self.random.random_range(1..16) {
            let kind = kinds[self.random.random_range(0..kinds.len())];
            self.fault(kind);
            for _ in 0..self.random.random_range(0..20) {
                let machine = self.random.random_range(0..OWN);
                self.turn(machine, share)?;
            }
        }
        self.finish()
    }

    fn fault(&mut self, kind: Fault) {
        let machine = self.random.random_range(0..OWN);
        let data = self.world.machines[machine].data;
        println!("{kind:?} at n{machine}");
        self.disturb();
        match (kind, data) {
            (Fault::Wipe, _) => self.wipe(machine),
            (Fault::WipeOthers, _) => {
                (0..OWN).filter(|it| *it != machine).for_each(|it| self.wipe(it))
            }
            (Fault::Stop, _) => self.world.machines[machine].is_up = false,
            (Fault::PowerCut, _) => {
                (0..OWN).for_each(|it| self.restart(it));
                self.world.stop_all_but(None);
            }
            (Fault::Restart, _) => self.restart(machine),
            (Fault::Cut, _) => self.world.machines[machine].is_cut_off ^= true,
            (Fault::StrayCalls, _) => self.world.machines[STRAY].is_up ^= true,
            (Fault::Force, Some(data)) => self.world.force(machine, data),
            (Fault::ForceCopy, Some(data)) => {
                let disk = self.world.number();
                self.world.force(FOREIGN, Data { disk, ..data });
            }
            (Fault::RollBack, Some(data)) => self.roll_back(machine, data),
            (Fault::Force | Fault::ForceCopy | Fault::RollBack, None) => {}
            (Fault::OutdatedUrl, _) => {
                if self.world.machines[FOREIGN].data.is_none() {
                    let id = self.world.number();
                    self.world.begin(FOREIGN, None, vec![record(FOREIGN, id)]);
                }
                self.world.machines[FOREIGN].is_up = true;
                self.world.setup.has_foreign_url = true;
                self.world.machines[machine].flags = world::flags(self.world.setup, machine);
            }
        }
    }

    /// The member gets a disk from the time when it was alone, and refuses clients.
    fn roll_back(&mut self, machine: usize, data: Data) {
        let mut cluster = self.world.clusters[data.cluster].clone();
        cluster.table.members.retain(|member| member.id == data.member_id);
        cluster.table.refuses_clients = true;
        self.world.clusters.push(cluster);
        self.world.give_data(machine, self.world.clusters.len() - 1, data.member_id);
    }

    fn disturb(&mut self) {
        self.world.machines.iter_mut().for_each(|machine| machine.is_undisturbed = false);
    }

    fn wipe(&mut self, machine: usize) {
        self.world.machines[machine].data = None;
        self.world.machines[machine].learned.received = Received::Nothing;
        self.delete_evidence(machine);
        self.restart(machine);
    }

    fn delete_evidence(&mut self, machine: usize) {
        self.world.machines[machine].learned.evidence = Evidence::default();
        self.world.machines[machine].known_disks.clear();
    }

    fn restart(&mut self, machine: usize) {
        let machine = &mut self.world.machines[machine];
        let mut evidence = machine.learned.evidence.clone();
        evidence.witnesses.retain(|_| self.bug != Some(Bug::ForgetsEvidenceAtRestart));
        machine.learned =
            Learned { evidence, received: machine.learned.received, ..Learned::default() };
        machine.is_up = true;
        machine.is_undisturbed = true;
    }

    /// Ends the faults, and runs until each machine has data.
    fn finish(&mut self) -> Result<(), Violation> {
        self.disturb();
        self.world.machines[STRAY].is_up = false;
        for machine in &mut self.world.machines[..OWN] {
            machine.is_up = true;
            machine.is_cut_off = false;
        }
        let is_empty = self.world.machines[..OWN].iter().all(|machine| machine.data.is_none());
        let needs_no_operator = is_empty && !self.world.setup.has_foreign_url;
        for round in 1..200 {
            let mut waits = Vec::new();
            for machine in 0..OWN {
                waits.extend(self.turn(machine, 1.0)?.into_iter().map(|reason| (machine, reason)));
            }
            if self.world.machines[..OWN].iter().all(|machine| machine.data.is_some()) {
                self.world.work();
                return Ok(());
            }
            if round % 16 == 0 {
                println!("{:?} {waits:?}", self.world.setup);
                if needs_no_operator {
                    return Err(Violation::NeedsOperator);
                }
                _ = waits.iter().any(|(machine, reason)| self.take_way_out(*machine, reason));
            }
        }
        Err(Violation::NeverEnds)
    }

    /// Does what `reason` tells the operator. Returns false if it only refers to another log.
    fn take_way_out(&mut self, machine: usize, reason: &Reason) -> bool {
        let world = &mut self.world;
        let holders = (0..OWN).filter_map(|it| Some((it, world.machines[it].data?)));
        let holders = Vec::from_iter(holders.filter(|(it, _)| world.runs(*it)));
        let serving = holders.iter().find(|(_, data)| world.has_majority(data.cluster));
        let lost = holders.first().filter(|_| serving.is_none());
        match (reason, lost) {
            // The members may have joined a forced copy.
            (Reason::LostMajority { chosen, .. }, None) if *chosen == format!("n{FOREIGN}") => {
                world.machines[FOREIGN].data.into_iter().for_each(|it| world.force(FOREIGN, it))
            }
            // For members that refuse clients, that is the advice of `diagnose`.
            (Reason::LostMajority { .. } | Reason::OnlyRefusing { .. }, Some((holder, data))) => {
                world.force(*holder, *data)
            }
            (Reason::FormerCluster { .. }, _) => {
                world.stop_all_but(serving.map(|(_, data)| data.cluster));
                self.delete_evidence(machine);
            }
            (Reason::Called(_) | Reason::TwoClusters { .. } | Reason::PartlyRestored { .. }, _) => {
                let right = serving.or(lost);
                let urls = right.map_or(0..OWN, |(holder, _)| *holder..holder + 1).map(client_url);
                world.machines[machine].flags.join_urls = urls.collect();
                world.stop_all_but(right.map(|(_, data)| data.cluster));
            }
            (
                Reason::NoLeader { .. }
                | Reason::OnlyRefusing { .. }
                | Reason::NoMember(_)
                | Reason::UrlHangs(_),
                _,
            ) => {
                let urls = &mut world.machines[machine].flags.join_urls;
                let before = std::mem::replace(urls, (0..OWN).map(client_url).collect());
                return *urls != before;
            }
            // The operator corrects `--join`. If that is right, the member must join this cluster.
            (Reason::Unrelated(_), _) => {
                let flags = &mut world.machines[machine].flags;
                let before = flags.join_urls.len();
                flags.join_urls.retain(|url| machine_at(url) < OWN);
                flags.may_found &= flags.join_urls.len() < before;
            }
            (Reason::RestoredWithoutLeader, _) => holders.iter().for_each(|(it, _)| self.wipe(*it)),
            (Reason::LearnerInTheWay { remove, .. } | Reason::NameTaken { remove, .. }, _) => {
                for cluster in &mut world.clusters {
                    cluster.table.members.retain(|it| !remove.contains(&format!(" {:x} ", it.id)));
                }
            }
            // The copy or the other cluster has written the backup.
            (Reason::BackupInUse(_), _) => world.stop_all_but(None),
            (Reason::BackupLists { .. }, _) => {
                world.machines[machine].learned.received = Received::Handover;
            }
            _ => return false,
        }
        true
    }

    /// An empty machine gets this share of its answers, and takes a step. Returns why it waits.
    fn turn(&mut self, machine: usize, share: f64) -> Result<Option<Reason>, Violation> {
        self.world.work();
        if self.world.machines[machine].data.is_some() || !self.world.machines[machine].is_up {
            return Ok(None);
        }
        self.world.machines[machine].learned.listened += Duration::from_secs(1);
        let mut step = self.hear(machine, share);
        if matches!(step, Step::Begin | Step::Restore | Step::Import | Step::Follow(_)) {
            self.world.machines[machine].learned.forget_answers();
            self.hear(machine, 1.0);
            step = self.hear(machine, 1.0);
        }
        match step {
            Step::Wait(reason) => return self.check_advice(machine, reason),
            Step::Exit(_) => self.restart(machine),
            step => self.take(machine, step)?,
        }
        Ok(None)
    }

    fn check_advice(
        &self,
        machine: usize,
        reason: Option<Reason>,
    ) -> Result<Option<Reason>, Violation> {
        let Some(Reason::LostMajority { chosen, .. }) = &reason else { return Ok(reason) };
        let holder = (0..=STRAY).find(|it| *chosen == format!("n{it}"));
        let data = holder.and_then(|holder| self.world.machines[holder].data);
        let works = data.is_some_and(|data| self.world.has_majority(data.cluster));
        match works && self.world.machines[machine].is_undisturbed {
            true => Err(Violation::ForcesWorkingCluster),
            false => Ok(reason),
        }
    }

    fn hear(&mut self, machine: usize, share: f64) -> Step {
        let flags = self.world.machines[machine].flags.clone();
        let mut learned = self.world.machines[machine].learned.clone();
        let greetings = (0..=STRAY).filter_map(|from| self.world.greeting(from, machine));
        learned.callers = greetings.filter(|_| self.random.random_bool(share)).collect();
        for caller in &learned.callers {
            let witness = Witness::calling(caller);
            if flags.fit(witness.ids()) {
                let disk = self.world.machines[machine_at(&caller.peer_urls[0])].data.unwrap().disk;
                self.world.machines[machine].known_disks.insert(disk);
            } else if self.bug == Some(Bug::KeepsEveryCaller) {
                learned.evidence.add(witness);
            }
        }
        for question in questions(&flags, &learned) {
            // The idle second cluster answers first.
            let is_quick = match &question {
                Question::Peer(urls) => [machine, FOREIGN].contains(&machine_at(&urls[0])),
                Question::Client(url) => machine_at(url) == FOREIGN,
                _ => true,
            };
            if is_quick || self.random.random_bool(share) {
                self.answer(machine, question, &mut learned);
            } else if self.bug == Some(Bug::FirstAnswerDecides) {
                match question {
                    Question::Client(url) => {
                        learned.clients.entry(url).or_insert(ClientAnswer::Absent(String::new()));
                    }
                    Question::Peer(urls) => {
                        learned.peers.entry(urls).or_insert(PeerAnswer::Silent(String::new()));
                    }
                    _ => {}
                }
            }
        }
        learned.evidence = Evidence::after(&flags, &learned);
        learned.keep_only(&questions(&flags, &learned));
        let step = match decide(&flags, &learned) {
            Step::Wait(Some(Reason::Unrelated(_))) if self.bug == Some(Bug::JoinsAnyCluster) => {
                decide(&Flags { may_found: false, ..flags }, &learned)
            }
            Step::Wait(Some(Reason::NotEmpty { member, .. }))
                if self.bug == Some(Bug::SilenceIsLostMajority) =>
            {
                let (survivors, missing) = (String::new(), String::new());
                let chosen = member[..2].to_owned();
                Step::Wait(Some(Reason::LostMajority { survivors, missing, chosen }))
            }
            step => step,
        };
        self.world.machines[machine].learned = learned;
        step
    }

    fn answer(&mut self, machine: usize, question: Question, learned: &mut Learned) {
        match question {
            Question::Peer(urls) => {
                let other = machine_at(&urls[0]);
                let answer = match self.world.peer_answer(machine, other) {
                    PeerAnswer::Silent(_) if self.bug == Some(Bug::TimeoutIsEmpty) => {
                        PeerAnswer::Empty(self.world.newcomer(other))
                    }
                    answer => answer,
                };
                learned.peers.insert(urls, answer);
            }
            Question::Client(url) => {
                let other = machine_at(&url);
                let answer = match self.world.client_answer(machine, other) {
                    ClientAnswer::Minority { table: Some(mut table), .. }
                        if table.response.refuses_clients
                            && self.bug == Some(Bug::TrustsRefusingMember) =>
                    {
                        table.response.refuses_clients = false;
                        ClientAnswer::Majority { table, member_id: 0 }
                    }
                    answer => answer,
                };
                if let ClientAnswer::Majority { table, .. }
                | ClientAnswer::Minority { table: Some(table), .. } = &answer
                    && table.own.is_some()
                {
                    let cluster = self.world.machines[other].data.unwrap().cluster;
                    let holders = self.world.holders(cluster).map(|it| &self.world.machines[it]);
                    let disks = Vec::from_iter(holders.map(|holder| holder.data.unwrap().disk));
                    self.world.machines[machine].known_disks.extend(disks);
                }
                learned.clients.insert(url, answer);
            }
            Question::Alias { ref join_url, ref client_url } => {
                let is_same =
                    join_url == client_url && self.bug != Some(Bug::OpenConnectionIsMember);
                learned.aliases.insert(question, is_same);
            }
            Question::Backup => learned.backup = Some(self.world.backup_answer()),
        }
        if self.bug == Some(Bug::TrustsRefusingMember) {
            for answer in learned.peers.values_mut() {
                if let PeerAnswer::Running(table) = answer {
                    table.response.refuses_clients = false;
                }
            }
        }
    }

    /// The data that still exists, and of which `machine` has been told.
    fn known_data(&self, machine: usize) -> impl Iterator<Item = Data> {
        let all = self.world.machines.iter().filter_map(|it| it.data);
        all.filter(move |data| self.world.machines[machine].known_disks.contains(&data.disk))
    }

    fn take(&mut self, machine: usize, step: Step) -> Result<(), Violation> {
        let flags = self.world.machines[machine].flags.clone();
        println!("n{machine}: {:.60}", format!("{step:?}"));
        match step {
            Step::Begin | Step::Restore | Step::Import => {
                let could_know = |founder: usize| {
                    self.world.machines[founder].data.is_some()
                        || self.known_data(founder).next().is_some()
                };
                if (0..flags.founders.len()).any(could_know) {
                    return Err(Violation::SecondCluster);
                }
                let cluster_id = (step == Step::Begin).then_some(flags.cluster_id);
                self.world.begin(machine, cluster_id, flags.founders);
                self.world.machines[machine].learned.received = Received::Nothing;
            }
            Step::Stage => {
                let staged = self.world.backup_end().zip(self.world.backed_up).map(|(end, it)| {
                    let mut former_members = self.world.clusters[it].table.members.clone();
                    former_members.retain(|member| !member.client_ur_ls.is_empty());
                    Staged { found: end.found, former_members }
                });
                self.world.machines[machine].learned.staged = staged;
            }
            Step::Follow(_) => {
                let mut founders = self.world.machines[..flags.founders.len()].iter();
                let begun = founders.find_map(|founder| founder.data).unwrap().cluster;
                self.world.give_data(machine, begun, flags.founder_id.unwrap());
            }
            Step::Return(listing) => {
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
                    Some(cluster) => self.world.give_data(machine, cluster, listing.record.id),
                    None => self.restart(machine),
                }
            }
            Step::Join(url) => self.add_learner(machine, machine_at(&url))?,
            Step::Wait(_) | Step::Exit(_) => unreachable!("these change nothing"),
        }
        self.disturb();
        Ok(())
    }

    fn add_learner(&mut self, machine: usize, at: usize) -> Result<(), Violation> {
        let is_undisturbed = self.world.machines[machine].is_undisturbed;
        let Some(Data { cluster, .. }) = self.world.machines[at].data else { return Ok(()) };
        let clusters = &self.world.clusters;
        if is_undisturbed && clusters[cluster].table.refuses_clients {
            return Err(Violation::ReliesOnRefusingMember);
        }
        let lists_it = |cluster: usize| {
            let members = &clusters[cluster].table.members;
            members.iter().any(|member| member.peer_ur_ls == world::peer_urls(machine))
        };
        if !self.world.runs(at) || !self.world.has_majority(cluster) || lists_it(cluster) {
            return Ok(());
        }
        let is_other = |data: Data| clusters[data.cluster].origin != clusters[cluster].origin;
        let answers =
            |other: &usize| self.world.runs(*other) && self.world.is_reachable(machine, *other);
        let mut answering = (0..OWN).filter(answers).filter_map(|it| self.world.machines[it].data);
        if is_undisturbed
            && (self.known_data(machine).any(is_other)
                || answering.any(|it| {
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
            && flags.may_found
            && table.cluster_id != flags.cluster_id
            && !flags.other_founders().any(is_listed)
        {
            return Err(Violation::UnrelatedCluster);
        }
        let id = self.world.number();
        let peer_ur_ls = world::peer_urls(machine);
        let learner = Member { id, peer_ur_ls, is_learner: true, ..Member::default() };
        self.world.clusters[cluster].table.members.push(learner);
        Ok(())
    }
}
