//! The episodes in which the primary keeps its data. Each ends when the sites have converged.

use coracle_api::standby::{
    STANDBY_CONTROL_PATH, SavedCopy, StandbyAction, StandbyControlRequest, StandbyControlResponse,
};
use coracle_lab::node::node_name;
use coracle_lab::protocol::MILLISECOND;

use super::clients::Traffic;
use super::faults::{Kind, LinkFault};
use super::operator::{Attempt, Checked, Operator};
use super::rpc::{CallId, Request, decode};
use super::snapshots::Snapshot;
use super::{EpisodeKind, Site, pick};
use crate::fault::{FaultKind, log_uniform};
use crate::laboratory::image_from_disk;
use crate::violation::{Property, Violation};

const COMMAND_TIMEOUT_MS: u64 = 60_000;

/// The faults that interrupt a switchover.
const INTERRUPTIONS: &[Kind] = {
    use FaultKind::*;
    use LinkFault::*;
    &[
        Kind::Site(Crash),
        Kind::Site(Exit),
        Kind::Site(Blackout),
        Kind::Site(Pause),
        Kind::Site(Isolate),
        Kind::Site(Isolate),
        Kind::Site(Isolate),
        Kind::Site(Mute),
        Kind::Site(Deaf),
        Kind::Link(Cut),
        Kind::Link(Slow),
        Kind::Link(LostReplies),
        Kind::Link(Reset),
    ]
};

/// Why the operator fails over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    /// The primary stops just after the sites have converged.
    IdleOutage,
    Outage,
    /// The primary keeps serving its own clients.
    Partition,
    /// The link fails during a switchover, whose fence may remain.
    DuringSwitchover,
    /// Nothing is lost, and the operator passes `--force`.
    Mistaken,
}

impl Operator<'_> {
    pub(super) fn run_episode(&mut self, kind: EpisodeKind) -> Checked {
        match kind {
            EpisodeKind::PassingCompaction => self.passing_compaction(),
            EpisodeKind::Drill => self.switchover().and_then(|()| self.switchover()),
            EpisodeKind::InterruptedSwitchover => self.interrupted_switchover(),
            EpisodeKind::Failover => self.failover(),
            EpisodeKind::ReplacedPrimary => self.replaced_primary(),
            EpisodeKind::DisguisedPrimary => self.disguised_primary(),
        }
    }

    /// The primary compacts revisions that the standby lacks, so that it must be reseeded.
    fn passing_compaction(&mut self) -> Checked {
        self.machines.cut_link();
        let millis = log_uniform(&mut self.random, 10, 3_000);
        self.pass(millis)?;
        let revision = self.put(self.primary, "last")?;
        self.compact(self.primary, revision)?;
        let kept = self.machines.ledger.highest[self.primary.other()];
        self.heal();
        self.disturb()?;
        self.converge()?;
        self.count("reseeds");
        match self.saved_copy(self.primary.other()) {
            Some(copy) if copy.revision >= kept => self.check_copy(self.primary.other(), &copy),
            copy => Err(Violation::new(Property::GoodCopy, format!("{kept} is not in {copy:?}"))),
        }
    }

    fn start_command(&mut self, request: StandbyControlRequest) -> CallId {
        let to = self.random_member(self.primary.other());
        self.machines.note(format_args!("ACTION {request:?} at {to}"));
        self.start_call(to, Request::new(STANDBY_CONTROL_PATH, &request))
    }

    fn finish_command(&mut self, id: CallId) -> Checked<Attempt<StandbyControlResponse>> {
        let responses = self.finish_call(id, COMMAND_TIMEOUT_MS)?;
        let response = responses.map(|mut it| decode::<StandbyControlResponse>(it.remove(0)));
        self.machines.note(format_args!("RESULT {:?}", response.as_ref().map(|it| &it.obstacles)));
        Ok(response)
    }

    /// Executes a command at the standby. An obstacle counts as a failure.
    pub(super) fn command(&mut self, request: StandbyControlRequest) -> Checked<Attempt> {
        let id = self.start_command(request);
        let obstacles = self.finish_command(id)?.map(|response| response.obstacles.join("; "));
        Ok(obstacles.and_then(|it| if it.is_empty() { Ok(()) } else { Err(it) }))
    }

    fn switchover_request(&mut self) -> StandbyControlRequest {
        let observe_millis = log_uniform(&mut self.random, 1, 2_000);
        StandbyControlRequest {
            observe_millis,
            ..StandbyControlRequest::new(StandbyAction::Switchover)
        }
    }

    fn is_promoted(&self) -> bool {
        self.machines.ledger.primary() == Some(self.primary.other())
    }

    /// A switchover without faults, which the standby's clients must not notice.
    fn switchover(&mut self) -> Checked {
        let (old, new) = (self.primary, self.primary.other());
        (self.clients.traffic[old], self.clients.traffic[new]) = (Traffic::Reads, Traffic::Data);
        self.pass(1_000)?;
        self.clients.failures[new] = None;
        self.expect(Property::SeamlessSwitchover, |it| {
            let request = it.switchover_request();
            it.command(request)
        })?;
        self.pass(1_500)?;
        let failure = self.clients.failures[new].take();
        if let Some(failure) = failure.or((!self.is_promoted()).then(|| "no promotion".to_owned()))
        {
            return Err(Violation::new(Property::SeamlessSwitchover, failure));
        }
        self.count("seamless switchovers");
        self.rejoin(old)
    }

    /// Switchovers with a fault at a random step, until one is done. Sometimes clients still write
    /// to the primary, which a short observation can miss.
    fn interrupted_switchover(&mut self) -> Checked {
        let (old, new) = (self.primary, self.primary.other());
        for _ in 0..3 {
            let traffic = [Traffic::Reads, Traffic::Reads, Traffic::Reads, Traffic::Data];
            self.clients.traffic[old] = pick(&mut self.random, &traffic);
            self.clients.traffic[new] = pick(&mut self.random, &[Traffic::Data, Traffic::All]);
            self.pass(300)?;
            self.machines.ledger.has_seen_switching = false;
            let request = self.switchover_request();
            let id = self.start_command(request);
            self.interrupt(id)?;
            let result = self.finish_command(id)?;
            self.pass(3_000)?;
            self.heal();
            self.wait_for_commands()?;
            if self.is_promoted() {
                self.count("done despite a fault");
                return self.rejoin(old);
            }
            if result.is_ok_and(|response| response.obstacles.is_empty()) {
                let detail = "a switchover reports success without a promotion";
                return Err(Violation::new(Property::SinglePrimary, detail));
            }
            if self.machines.ledger.has_seen_switching {
                self.count("undone switchovers");
            }
            self.converge()?;
        }
        Ok(())
    }

    /// Injects faults between the intent of the switchover `id` and its promotion.
    fn interrupt(&mut self, id: CallId) -> Checked {
        self.wait(COMMAND_TIMEOUT_MS * MILLISECOND, |it| {
            it.machines.ledger.has_seen_switching || it.replies[&id].end.is_some()
        })?;
        let plan = self.plan;
        let step_us = 2 * (plan.link_delay_us + plan.delay_us) + u64::from(plan.disk_latency_us);
        let faults = 1 + self.random.next_below(2);
        for _ in 0..faults {
            let delay = self.random.next_below(8_000 * step_us / faults);
            let until = self.machines.now + delay;
            self.wait(delay, |it| it.is_promoted() || it.machines.now >= until)?;
            let (old, new) = (self.primary, self.primary.other());
            let (leader, any) = (self.machines.leader(new), self.random_member(new));
            let victims =
                [leader, leader, any, any, self.machines.leader(old), self.random_member(old)];
            let (kind, victim) =
                (pick(&mut self.random, INTERRUPTIONS), pick(&mut self.random, &victims));
            self.machines.start_fault(kind, victim, log_uniform(&mut self.random, 300, 8_000));
        }
        Ok(())
    }

    /// Waits until the standby executes no command, whose caller may have lost its connection.
    fn wait_for_commands(&mut self) -> Checked {
        let failover = StandbyControlRequest::new(StandbyAction::Failover);
        let request = StandbyControlRequest { dry_run: true, force: true, ..failover };
        self.expect(Property::Convergence, |it| it.command(request))
    }

    /// Cuts the link once a switchover has fenced the primary, or has been refused.
    fn abandon_switchover(&mut self) -> Checked {
        let old = self.primary;
        (self.clients.traffic[old], self.clients.traffic[old.other()]) =
            (Traffic::Reads, Traffic::Data);
        self.pass(300)?;
        let request = self.switchover_request();
        let (id, leader) = (self.start_command(request), self.machines.leader(old));
        self.wait(COMMAND_TIMEOUT_MS * MILLISECOND, |it| {
            it.machines.standby_status(leader).is_some_and(|status| status.fenced_by != 0)
                || it.replies[&id].end.is_some()
        })?;
        self.machines.cut_link();
        self.finish_command(id).map(drop)
    }

    fn failover(&mut self) -> Checked {
        use Loss::*;
        let (old, request) = (self.primary, StandbyControlRequest::new(StandbyAction::Failover));
        if self.command(request)?.is_ok() {
            let detail = "a failover is accepted although the primary works";
            return Err(Violation::new(Property::SinglePrimary, detail));
        }
        let losses = [IdleOutage, Outage, Partition, DuringSwitchover, Mistaken];
        let (loss, earlier_copy) = (pick(&mut self.random, &losses), self.saved_copy(old));
        if !matches!(loss, IdleOutage | DuringSwitchover) {
            self.disturb()?;
        }
        self.machines.note(format_args!("ACTION {loss:?}"));
        match loss {
            IdleOutage | Outage => self.stop_site(old),
            Partition => self.machines.cut_link(),
            DuringSwitchover => self.abandon_switchover()?,
            Mistaken => {}
        }
        self.start_faults();
        let request = StandbyControlRequest { force: loss == Mistaken, ..request };
        self.expect(Property::Recovery, |it| it.command(request))?;
        let kept = self.machines.ledger.promoted_at;
        self.pass(1_000)?;
        self.heal();
        self.machines.sites[old].is_supervised = true;
        // A former standby that is fenced follows again without a restart, and lifts the fence.
        self.expect(Property::Fencing, |it| {
            let mut all = it.machines.members(old).filter_map(|at| it.machines.standby_status(at));
            let is_fenced = all.any(|it| it.fenced_by != 0 || it.role().is_standby());
            Ok(is_fenced.then_some(()).ok_or("the former primary is not fenced".to_owned()))
        })?;
        let (last, is_etcd) = (self.machines.ledger.last_written(old), self.is_etcd(old));
        self.rejoin(old)?;
        match (self.saved_copy(old), last.filter(|last| *last > kept)) {
            _ if is_etcd => self.count("failovers from etcd"),
            (copy, None)
                if copy == earlier_copy || copy.as_ref().is_none_or(|it| !it.has_lost_writes) =>
            {
                self.count("rejoins without a loss");
            }
            (Some(copy), Some(last)) if copy.revision >= last => {
                self.check_copy(old, &copy)?;
                self.count("rejoins with lost writes");
            }
            (copy, _) => {
                let detail =
                    format!("{kept} of {last:?} revisions are kept, and the copy is {copy:?}");
                return Err(Violation::new(Property::GoodCopy, detail));
            }
        }
        Ok(())
    }

    fn is_etcd(&self, site: Site) -> bool {
        self.machines.sites[site].etcd_version.is_some()
    }

    /// Makes the former primary the standby. Only Coracle can keep its data for that.
    fn rejoin(&mut self, old: Site) -> Checked {
        self.clients.traffic[old.other()] = Traffic::All;
        if self.is_etcd(old) {
            return self.build_standby(old);
        }
        self.clients.traffic[old] = Traffic::All;
        self.start_faults();
        for at in self.machines.members(old) {
            if !std::mem::replace(&mut self.machines.get_mut(at).has_primary, true) {
                self.machines.kill(at, true);
                let millis = self.random.next_below(1_000);
                self.pass(millis)?;
            }
        }
        self.pass(2_000)?;
        self.converge()
    }

    fn saved_copy(&self, site: Site) -> Option<SavedCopy> {
        self.machines.standby_status(self.machines.leader(site))?.saved_copy
    }

    /// Checks that the file of `copy` exists, and has its revision.
    fn check_copy(&self, site: Site, copy: &SavedCopy) -> Checked {
        let holder = self.machines.members(site).find(|at| node_name(at.node) == copy.member);
        let files = holder.and_then(|at| image_from_disk(&self.machines.get(at).disk).ok());
        let file =
            files.into_iter().flatten().find(|(it, _)| copy.path.ends_with(&format!("/{it}")));
        let snapshot = file.and_then(|(_, content)| Snapshot::parse(content.to_vec().into()).ok());
        match snapshot.map(|snapshot| snapshot.revision()) {
            Some(revision) if revision >= copy.revision => Ok(()),
            found => Err(Violation::new(Property::GoodCopy, format!("{copy:?} has {found:?}"))),
        }
    }
}
