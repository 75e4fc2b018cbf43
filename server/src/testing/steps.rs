//! The faults of `coracle test --faults`, each aimed at what the program is doing.

use std::time::Duration;

use anyhow::Result;
use coracle_checks::history::{Aim, History};
use coracle_checks::record::{Impairment, Kind, Target};
use coracle_checks::rules::{PATIENCE, is_any_copy_waiting};
use tokio::time::{Instant, sleep, timeout};

use super::copies::Copy;
use super::races;
use crate::local_cluster::LocalCluster;
use crate::local_cluster::faults::{Fault, Wait};
use crate::local_cluster::recorder::{Caught, Recorder};
use crate::local_cluster::traffic::Traffic;

/// Also covers a request that a copy sends shortly after a member has gone bad.
const BAD_MEMBER: Duration = Duration::from_micros(PATIENCE).saturating_add(Duration::from_secs(3));
const SHORT_FAULT: Duration = Duration::from_secs(3);
/// How long a fault waits for a write, and for one of a program that is known to make it.
const WRITE_LIMIT: Duration = Duration::from_secs(4);
const KNOWN_WRITE_LIMIT: Duration = Duration::from_secs(12);
/// How many more unguarded writes `pause-holder` delays, and how long it first lets a holder work.
const FURTHER_PAUSES: usize = 2;
const SUCCESSOR_WORKS: Duration = Duration::from_millis(500);
const LATENCY_MS: u32 = 100;
/// Leases with a longer TTL are left alone. Go's sessions have 60 seconds by default.
const LONGEST_TTL: Duration = Duration::from_secs(90);
const NO_LEASE: &str = "no copy has a lease of up to 90 s";
/// The watched ranges that change before a compaction.
const MAX_COMPACTED_RANGES: usize = 200;
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// How a step is named: on the command line, on the timeline, and in the help.
pub(super) struct Names {
    pub(super) name: &'static str,
    pub(super) verb: &'static str,
    pub(super) object: &'static str,
    pub(super) help: &'static str,
}

macro_rules! steps {
    ($($step:ident $name:literal $verb:literal $object:literal $help:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Step { $($step,)* }

        impl Step {
            pub(super) const ALL: [Step; [$($name),*].len()] = [$(Step::$step),*];

            pub(super) fn names(self) -> Names {
                match self {
                    $(Step::$step => {
                        Names { name: $name, verb: $verb, object: $object, help: $help }
                    })*
                }
            }
        }
    };
}

steps! {
    CrashLeader "crash-leader" "Crash" "the leader" "Kill the leader, and restart it";
    IsolateLeader "isolate-leader" "Isolate" "the leader" "Cut the leader off from its peers";
    AddLatency "add-latency" "Add" "latency" "Delay all links";
    ExpireLease "expire-lease" "Expire" "the leases" "Hold renewals until the leases have expired";
    MoveLeader "move-leader" "Move" "the leader" "Transfer the leadership";
    LoseQuorum "lose-quorum" "Lose" "the quorum" "Cut all members off from each other";
    PauseHolder "pause-holder" "Pause" "the holder" "Stop a copy until its leases have expired";
    LoseResponse "lose-response" "Lose" "a response" "Apply a write, but fail it with a timeout";
    FreezeFollower "freeze-follower" "Freeze" "a follower" "Stop a follower with SIGSTOP";
    DisconnectCopy "disconnect-copy" "Disconnect" "the copies" "Close the copies' connections";
    CutOffCopy "cut-off-copy" "Cut off" "a copy" "Silently hold a copy's traffic";
    CompactHistory "compact-history" "Compact" "history" "Compact the history that watches need";
}

/// Returns whether `condition` has become true within `limit`. It takes at most a tenth of the
/// thread that also relays the program's requests.
pub(super) async fn wait_until(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    loop {
        let began = Instant::now();
        match condition() {
            true => return true,
            false if began >= deadline => return false,
            false => sleep(CHECK_EVERY.max(began.elapsed() * 10)).await,
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Injector<'a> {
    pub(super) cluster: &'a LocalCluster,
    pub(super) traffic: &'a Traffic,
    pub(super) recorder: &'a Recorder,
    pub(super) copies: &'a [Copy],
}

impl Injector<'_> {
    /// Injects and heals a fault. Returns why it was skipped, if it was.
    pub(super) async fn run(&self, step: Step) -> Result<Option<&'static str>> {
        use Step::*;
        let members = (0..self.cluster.members.len()).map(Target::Member);
        let needs_peers = matches!(step, MoveLeader | IsolateLeader | LoseQuorum | FreezeFollower);
        if needs_peers && self.cluster.members.len() == 1 {
            return Ok(Some("it needs --members=3"));
        }
        match step {
            CrashLeader => {
                let (index, member) = self.aim(true).await?;
                self.briefly(Fault::Crash { member }, [Target::Member(index)], Impairment::Down)
                    .await?;
            }
            IsolateLeader => self.isolate_leader().await?,
            LoseResponse => return self.lose_response().await,
            LoseQuorum => {
                let groups = self.cluster.members.iter().map(|it| vec![it.name.clone()]).collect();
                self.briefly(Fault::Partition { groups }, members, Impairment::Isolated).await?;
            }
            AddLatency => {
                let fault = Fault::Latency { member: None, ms: LATENCY_MS };
                self.briefly(fault, members, Impairment::Slow).await?;
            }
            PauseHolder => return self.pause_holder().await,
            MoveLeader => self.inject(Fault::MoveLeader { member: None }).await?,
            FreezeFollower => self.freeze_follower().await?,
            DisconnectCopy => {
                self.impair(self.all_copies(), Impairment::Disconnected);
                self.inject(Fault::Disconnect { member: None, copy: None }).await?;
            }
            CutOffCopy => {
                let fault = Fault::CutOff { member: None, copy: Some(self.holder() + 1) };
                self.briefly(fault, [Target::Copy(self.holder())], Impairment::CutOff).await?;
            }
            ExpireLease => {
                let leases = self.short_leases(None).await?;
                if leases.is_empty() {
                    return Ok(Some(NO_LEASE));
                }
                let owners = Vec::from_iter(leases.iter().map(|it| self.traffic.lease_owner(*it)));
                let copies = (0..self.copies.len()).filter(|copy| owners.contains(&Some(*copy)));
                self.impair(copies.map(Target::Copy), Impairment::RenewalsHeld);
                self.expire(leases).await?;
            }
            CompactHistory => self.compact_history().await?,
        }
        self.heal().await.map(|()| None)
    }

    async fn inject(&self, fault: Fault) -> Result<()> {
        self.cluster.inject(fault, Wait::UntilSettled).await.map(drop)
    }

    fn impair(&self, targets: impl IntoIterator<Item = Target>, impairment: Impairment) {
        for target in targets {
            self.recorder.record(Kind::Impaired { target, impairment });
        }
    }

    fn all_copies(&self) -> impl Iterator<Item = Target> {
        (0..self.copies.len()).map(Target::Copy)
    }

    async fn heal(&self) -> Result<()> {
        // Recorded first, because a frozen member reports its calls as soon as it continues.
        self.recorder.record(Kind::Healed);
        self.inject(Fault::Heal { member: None }).await
    }

    /// Injects `fault`, and waits until it has lasted for [`SHORT_FAULT`].
    async fn briefly(
        &self,
        fault: Fault,
        targets: impl IntoIterator<Item = Target>,
        impairment: Impairment,
    ) -> Result<()> {
        let lasted = sleep(SHORT_FAULT);
        self.impair(targets, impairment);
        self.inject(fault).await?;
        lasted.await;
        Ok(())
    }

    fn holder(&self) -> usize {
        self.recorder.ask(History::holder).unwrap_or(0)
    }

    /// The index and name of the member on which the holder depends, after making that the leader
    /// or a follower. Clients choose their members, and would not notice a fault of another one.
    async fn aim(&self, leads: bool) -> Result<(usize, String)> {
        let leader = self.cluster.leader().await?.index;
        let target = self.traffic.member_of(self.holder()).unwrap_or(leader);
        let name = self.cluster.members[target].name.clone();
        if leads != (target == leader) {
            self.inject(Fault::MoveLeader { member: leads.then(|| name.clone()) }).await?;
        }
        Ok((target, name))
    }

    async fn isolate_leader(&self) -> Result<()> {
        let (index, member) = self.aim(true).await?;
        self.impair([Target::Member(index)], Impairment::Isolated);
        self.inject(Fault::Isolate { member }).await?;
        self.recorder.record(Kind::MajorityServes);
        sleep(SHORT_FAULT).await;
        wait_until(BAD_MEMBER - SHORT_FAULT, || !self.recorder.ask(is_any_copy_waiting)).await;
        Ok(())
    }

    /// A frozen member does not report who waits for it, so this always takes the whole time.
    async fn freeze_follower(&self) -> Result<()> {
        let (index, member) = self.aim(false).await?;
        self.impair([Target::Member(index)], Impairment::Frozen);
        self.traffic.set_frozen(Some(index));
        self.inject(Fault::Freeze { member }).await?;
        self.recorder.record(Kind::MajorityServes);
        sleep(BAD_MEMBER).await;
        self.traffic.set_frozen(None);
        Ok(())
    }

    async fn lose_response(&self) -> Result<Option<&'static str>> {
        self.inject(Fault::LoseResponse { prefix: None, copy: None }).await?;
        let pause = self.recorder.ask(History::since_last_write).map(Duration::from_micros);
        let writes = pause.is_some_and(|pause| pause < KNOWN_WRITE_LIMIT);
        let limit = if writes { KNOWN_WRITE_LIMIT } else { WRITE_LIMIT };
        wait_until(limit, || self.traffic.armed().is_empty()).await;
        Ok((!self.traffic.disarm().is_empty()).then_some("no copy wrote"))
    }

    /// Changes each watched range while its watchers are away, and compacts that change.
    async fn compact_history(&self) -> Result<()> {
        let ranges = self.recorder.ask(History::watched_ranges);
        self.impair(self.all_copies(), Impairment::Disconnected);
        self.inject(Fault::CutOff { member: None, copy: None }).await?;
        self.inject(Fault::Disconnect { member: None, copy: None }).await?;
        let leader = self.cluster.leader().await?;
        for range in ranges.iter().take(MAX_COMPACTED_RANGES) {
            races::rewrite(leader, self.recorder, range).await;
        }
        self.inject(Fault::Compact { copy: None }).await
    }

    /// The first pause shows which keys a second holder writes too. Further pauses are for those.
    async fn pause_holder(&self) -> Result<Option<&'static str>> {
        let skipped = self.pause(self.catch_write().await).await?;
        for _ in (0..FURTHER_PAUSES).take_while(|_| skipped.is_none()) {
            sleep(SUCCESSOR_WORKS).await;
            let Some(key) = self.recorder.ask(History::unraced_key) else { break };
            let caught = timeout(KNOWN_WRITE_LIMIT, self.recorder.catch_write(Aim::Unguarded(key)));
            let Ok(Ok(caught)) = caught.await else { break };
            self.pause(Some(caught)).await?;
        }
        Ok(skipped)
    }

    /// Pauses a holder just as it sends a write, and lets that arrive after its successor's.
    async fn pause(&self, caught: Option<Caught>) -> Result<Option<&'static str>> {
        let holder = &self.copies[caught.as_ref().map_or(self.holder(), |it| it.write.copy)];
        holder.set_paused(true).await;
        let leases = self.short_leases(Some(holder.index)).await?;
        let skipped = leases.is_empty().then_some(NO_LEASE);
        if skipped.is_none() {
            self.impair([Target::Copy(holder.index)], Impairment::Paused);
            caught.iter().for_each(|it| self.recorder.record(Kind::Held { call: it.write.call }));
            self.expire(leases).await?;
            if let Some(caught) = caught {
                self.release(caught).await;
            }
            self.recorder.record(Kind::Healed);
        }
        holder.set_paused(false).await;
        Ok(skipped)
    }

    async fn catch_write(&self) -> Option<Caught> {
        self.recorder.ask(History::has_locks).then_some(())?;
        if let Ok(caught) = timeout(WRITE_LIMIT, self.recorder.catch_write(Aim::AfterRead)).await {
            return caught.ok();
        }
        self.recorder.ask(History::has_writes_under_locks).then_some(())?;
        timeout(KNOWN_WRITE_LIMIT, self.recorder.catch_write(Aim::Any)).await.ok()?.ok()
    }

    async fn release(&self, Caught { write, member, method, request, reply }: Caught) {
        if self.copies.len() > 1 {
            let is_overtaken = || self.recorder.ask(|history| history.is_overtaken(&write));
            wait_until(KNOWN_WRITE_LIMIT, is_overtaken).await;
        }
        let is_open = || self.recorder.ask(|history| history.is_open(write.call));
        self.recorder.record(Kind::Released { call: write.call });
        if is_open() {
            drop(reply);
            wait_until(WRITE_LIMIT, || !is_open()).await;
        } else if let Ok(response) =
            self.cluster.members[member].call_encoded(&method, request).await
        {
            // Its deadline has passed. A pause just before the client set that would have left it
            // the whole time.
            self.recorder.response(write.call, &method, &response, false);
        }
    }

    /// The leases of one copy, or of all, that expire soon enough.
    async fn short_leases(&self, copy: Option<usize>) -> Result<Vec<i64>> {
        let mut leases = Vec::new();
        for lease in self.cluster.leases_of(copy).await? {
            let ttl = self.cluster.ttl_of(lease).await?;
            let is_owned = self.traffic.lease_owner(lease).is_some();
            leases.extend(ttl.filter(|ttl| is_owned && *ttl <= LONGEST_TTL).map(|_| lease));
        }
        Ok(leases)
    }

    async fn expire(&self, leases: Vec<i64>) -> Result<()> {
        let _held = self.traffic.hold_renewals(&leases);
        self.recorder.record(Kind::Expiring { leases: leases.clone() });
        self.cluster.await_expiry(&leases, LONGEST_TTL).await
    }
}
