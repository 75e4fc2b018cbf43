//! The faults of `coracle test --faults`, each targeted at what the program is currently doing.

use std::time::Duration;

use anyhow::Result;
use coracle_checks::history::{History, WriteFilter};
use coracle_checks::record::{EventKind, Impairment, Target};
use coracle_checks::rules::{MAX_MEMBER_WAIT, is_any_copy_waiting};
use tokio::time::{Instant, sleep, timeout};

use super::copies::ProgramCopy;
use super::races;
use crate::local_cluster::LocalCluster;
use crate::local_cluster::faults::{Fault, WaitMode};
use crate::local_cluster::recorder::{InterceptedWrite, Recorder};
use crate::local_cluster::traffic::TrafficInterceptor;

/// How long a member stays frozen or isolated for the `bad-member` check. The margin covers a
/// request that a copy sends shortly after the fault starts.
const BAD_MEMBER_DURATION: Duration =
    Duration::from_micros(MAX_MEMBER_WAIT).saturating_add(Duration::from_secs(3));
const SHORT_FAULT_DURATION: Duration = Duration::from_secs(3);
/// How long a fault waits for the program to write. `EXPECTED_WRITE_TIMEOUT` applies instead if the
/// program is known to write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(4);
const EXPECTED_WRITE_TIMEOUT: Duration = Duration::from_secs(12);
/// How many more writes without a fencing check `pause-holder` delays after the first pause. Before
/// each, the new lock holder runs for `SUCCESSOR_RUN_TIME`.
const MAX_EXTRA_PAUSES: usize = 2;
const SUCCESSOR_RUN_TIME: Duration = Duration::from_millis(500);
const LATENCY_MS: u32 = 100;
/// The longest TTL of a lease that a step lets expire. Sessions of etcd's Go client have 60 seconds
/// by default.
const MAX_TTL: Duration = Duration::from_secs(90);
const NO_LEASE_REASON: &str = "no copy has a lease of up to 90 s";
/// The maximum number of watched ranges that are rewritten before a compaction.
const MAX_COMPACTED_RANGES: usize = 200;
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How a step is named: on the command line, on the timeline, and in the help.
pub(super) struct StepNames {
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

            pub(super) fn names(self) -> StepNames {
                match self {
                    $(Step::$step => {
                        StepNames { name: $name, verb: $verb, object: $object, help: $help }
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

/// Polls until `condition` is true, and returns whether that happened within `limit`. Polling uses
/// at most a tenth of the thread's time, because the thread also relays the program's requests.
pub(super) async fn wait_until(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    loop {
        let began = Instant::now();
        match condition() {
            true => return true,
            false if began >= deadline => return false,
            false => sleep(CHECK_INTERVAL.max(began.elapsed() * 10)).await,
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct FaultInjector<'a> {
    pub(super) cluster: &'a LocalCluster,
    pub(super) traffic: &'a TrafficInterceptor,
    pub(super) recorder: &'a Recorder,
    pub(super) copies: &'a [ProgramCopy],
}

impl FaultInjector<'_> {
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
                let (index, member) = self.choose_target(true).await?;
                self.inject_briefly(
                    Fault::Crash { member },
                    [Target::Member(index)],
                    Impairment::Down,
                )
                .await?;
            }
            IsolateLeader => self.isolate_leader().await?,
            LoseResponse => return self.lose_response().await,
            LoseQuorum => {
                let groups = self.cluster.members.iter().map(|it| vec![it.name.clone()]).collect();
                self.inject_briefly(Fault::Partition { groups }, members, Impairment::Isolated)
                    .await?;
            }
            AddLatency => {
                let fault = Fault::Latency { member: None, ms: LATENCY_MS };
                self.inject_briefly(fault, members, Impairment::Slow).await?;
            }
            PauseHolder => return self.pause_holder().await,
            MoveLeader => self.inject(Fault::MoveLeader { member: None }).await?,
            FreezeFollower => self.freeze_follower().await?,
            DisconnectCopy => {
                self.record_impairment(self.all_copies(), Impairment::Disconnected);
                self.inject(Fault::Disconnect { member: None, copy: None }).await?;
            }
            CutOffCopy => {
                let fault = Fault::CutOff { member: None, copy: Some(self.lock_holder() + 1) };
                self.inject_briefly(fault, [Target::Copy(self.lock_holder())], Impairment::CutOff)
                    .await?;
            }
            ExpireLease => {
                let leases = self.short_leases(None).await?;
                if leases.is_empty() {
                    return Ok(Some(NO_LEASE_REASON));
                }
                let owners = Vec::from_iter(leases.iter().map(|it| self.traffic.lease_owner(*it)));
                let copies = (0..self.copies.len()).filter(|copy| owners.contains(&Some(*copy)));
                self.record_impairment(copies.map(Target::Copy), Impairment::RenewalsHeld);
                self.expire_leases(leases).await?;
            }
            CompactHistory => self.compact_history().await?,
        }
        self.heal().await.map(|()| None)
    }

    async fn inject(&self, fault: Fault) -> Result<()> {
        self.cluster.inject(fault, WaitMode::UntilSettled).await.map(drop)
    }

    fn record_impairment(&self, targets: impl IntoIterator<Item = Target>, impairment: Impairment) {
        for target in targets {
            self.recorder.record(EventKind::Impaired { target, impairment });
        }
    }

    fn all_copies(&self) -> impl Iterator<Item = Target> {
        (0..self.copies.len()).map(Target::Copy)
    }

    async fn heal(&self) -> Result<()> {
        // Record `Healed` before healing, because a frozen member reports its calls as soon as it
        // resumes.
        self.recorder.record(EventKind::Healed);
        self.inject(Fault::Heal { member: None }).await
    }

    /// Injects `fault`, and waits until it has lasted for [`SHORT_FAULT_DURATION`].
    async fn inject_briefly(
        &self,
        fault: Fault,
        targets: impl IntoIterator<Item = Target>,
        impairment: Impairment,
    ) -> Result<()> {
        let lasted = sleep(SHORT_FAULT_DURATION);
        self.record_impairment(targets, impairment);
        self.inject(fault).await?;
        lasted.await;
        Ok(())
    }

    fn lock_holder(&self) -> usize {
        self.recorder.with_history(History::lock_holder_copy).unwrap_or(0)
    }

    /// Returns the index and name of the member on which the lock holder depends, after making it
    /// the leader if `leads`, or else a follower. A fault must target that member, because clients
    /// would not notice one in a member that they do not use.
    async fn choose_target(&self, leads: bool) -> Result<(usize, String)> {
        let leader = self.cluster.leader().await?.index;
        let target = self.traffic.primary_member(self.lock_holder()).unwrap_or(leader);
        let name = self.cluster.members[target].name.clone();
        if leads != (target == leader) {
            self.inject(Fault::MoveLeader { member: leads.then(|| name.clone()) }).await?;
        }
        Ok((target, name))
    }

    async fn isolate_leader(&self) -> Result<()> {
        let (index, member) = self.choose_target(true).await?;
        self.record_impairment([Target::Member(index)], Impairment::Isolated);
        self.inject(Fault::Isolate { member }).await?;
        self.recorder.record(EventKind::MajorityServes);
        sleep(SHORT_FAULT_DURATION).await;
        wait_until(BAD_MEMBER_DURATION - SHORT_FAULT_DURATION, || {
            !self.recorder.with_history(is_any_copy_waiting)
        })
        .await;
        Ok(())
    }

    /// Freezes the follower on which the lock holder depends. A frozen member cannot report which
    /// copies are waiting for it, so the fault always lasts the full `BAD_MEMBER_DURATION`.
    async fn freeze_follower(&self) -> Result<()> {
        let (index, member) = self.choose_target(false).await?;
        self.record_impairment([Target::Member(index)], Impairment::Frozen);
        self.traffic.set_frozen(Some(index));
        self.inject(Fault::Freeze { member }).await?;
        self.recorder.record(EventKind::MajorityServes);
        sleep(BAD_MEMBER_DURATION).await;
        self.traffic.set_frozen(None);
        Ok(())
    }

    async fn lose_response(&self) -> Result<Option<&'static str>> {
        self.inject(Fault::LoseResponse { prefix: None, copy: None }).await?;
        let pause =
            self.recorder.with_history(History::since_last_write).map(Duration::from_micros);
        let writes = pause.is_some_and(|pause| pause < EXPECTED_WRITE_TIMEOUT);
        let limit = if writes { EXPECTED_WRITE_TIMEOUT } else { WRITE_TIMEOUT };
        wait_until(limit, || self.traffic.armed_losses().is_empty()).await;
        Ok((!self.traffic.disarm().is_empty()).then_some("no copy wrote"))
    }

    /// Modifies each watched range while its watchers are disconnected, and then compacts past that
    /// revision.
    async fn compact_history(&self) -> Result<()> {
        let ranges = self.recorder.with_history(History::watched_ranges);
        self.record_impairment(self.all_copies(), Impairment::Disconnected);
        self.inject(Fault::CutOff { member: None, copy: None }).await?;
        self.inject(Fault::Disconnect { member: None, copy: None }).await?;
        let leader = self.cluster.leader().await?;
        for range in ranges.iter().take(MAX_COMPACTED_RANGES) {
            races::rewrite_key(leader, self.recorder, range).await;
        }
        self.inject(Fault::Compact { copy: None }).await
    }

    /// Pauses the lock holder several times. The first pause reveals which keys the next lock
    /// holder also writes, and further pauses target those keys.
    async fn pause_holder(&self) -> Result<Option<&'static str>> {
        let skipped = self.pause_holder_once(self.intercept_write().await).await?;
        for _ in (0..MAX_EXTRA_PAUSES).take_while(|_| skipped.is_none()) {
            sleep(SUCCESSOR_RUN_TIME).await;
            let Some(key) = self.recorder.with_history(History::next_race_key) else { break };
            let intercepted = timeout(
                EXPECTED_WRITE_TIMEOUT,
                self.recorder.intercept_write(WriteFilter::Unguarded(key)),
            );
            let Ok(Ok(intercepted)) = intercepted.await else { break };
            self.pause_holder_once(Some(intercepted)).await?;
        }
        Ok(skipped)
    }

    /// Pauses a lock holder just as it sends a write, and delivers that write after the next lock
    /// holder's write.
    async fn pause_holder_once(
        &self,
        intercepted: Option<InterceptedWrite>,
    ) -> Result<Option<&'static str>> {
        let holder =
            &self.copies[intercepted.as_ref().map_or(self.lock_holder(), |it| it.write.copy)];
        holder.set_paused(true).await;
        let leases = self.short_leases(Some(holder.index)).await?;
        let skipped = leases.is_empty().then_some(NO_LEASE_REASON);
        if skipped.is_none() {
            self.record_impairment([Target::Copy(holder.index)], Impairment::Paused);
            intercepted
                .iter()
                .for_each(|it| self.recorder.record(EventKind::Held { call: it.write.call }));
            self.expire_leases(leases).await?;
            if let Some(intercepted) = intercepted {
                self.release_write(intercepted).await;
            }
            self.recorder.record(EventKind::Healed);
        }
        holder.set_paused(false).await;
        Ok(skipped)
    }

    async fn intercept_write(&self) -> Option<InterceptedWrite> {
        self.recorder.with_history(History::has_locks).then_some(())?;
        if let Ok(intercepted) =
            timeout(WRITE_TIMEOUT, self.recorder.intercept_write(WriteFilter::AfterRead)).await
        {
            return intercepted.ok();
        }
        self.recorder.with_history(History::has_writes_under_locks).then_some(())?;
        timeout(EXPECTED_WRITE_TIMEOUT, self.recorder.intercept_write(WriteFilter::Any))
            .await
            .ok()?
            .ok()
    }

    async fn release_write(
        &self,
        InterceptedWrite { write, member, method, request, reply }: InterceptedWrite,
    ) {
        if self.copies.len() > 1 {
            let is_overtaken =
                || self.recorder.with_history(|history| history.is_overwritten(&write));
            wait_until(EXPECTED_WRITE_TIMEOUT, is_overtaken).await;
        }
        let is_open = || self.recorder.with_history(|history| history.is_in_flight(write.call));
        self.recorder.record(EventKind::Released { call: write.call });
        if is_open() {
            drop(reply);
            wait_until(WRITE_TIMEOUT, || !is_open()).await;
        } else if let Ok(response) =
            self.cluster.members[member].call_encoded(&method, request).await
        {
            // The held call has timed out, so its write was executed directly on the member. This
            // is realistic: a client paused just before setting the deadline would still send the
            // write with its full timeout.
            self.recorder.record_response(write.call, &method, &response, false);
        }
    }

    /// The leases of `copy`, or of all copies, whose TTL is at most `MAX_TTL`.
    async fn short_leases(&self, copy: Option<usize>) -> Result<Vec<i64>> {
        let mut leases = Vec::new();
        for lease in self.cluster.leases_of(copy).await? {
            let ttl = self.cluster.granted_ttl(lease).await?;
            let is_owned = self.traffic.lease_owner(lease).is_some();
            leases.extend(ttl.filter(|ttl| is_owned && *ttl <= MAX_TTL).map(|_| lease));
        }
        Ok(leases)
    }

    async fn expire_leases(&self, leases: Vec<i64>) -> Result<()> {
        let _held = self.traffic.hold_renewals(&leases);
        self.recorder.record(EventKind::Expiring { leases: leases.clone() });
        self.cluster.await_expiry(&leases, MAX_TTL).await
    }
}
