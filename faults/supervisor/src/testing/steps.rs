//! The faults of `coracle test --faults`, each targeted at what the program is currently doing.

use std::time::Duration;

use anyhow::Result;
use coracle_checks::history::{History, MAX_TTL};
use coracle_checks::record::{EventKind, Impairment, Target};
use coracle_checks::rules::{MAX_FROZEN_WAIT, MAX_MEMBER_WAIT, is_any_copy_waiting};
use tokio::time::{Instant, sleep};

use super::copies::ProgramCopy;
use crate::local_cluster::LocalCluster;
use crate::local_cluster::api::LATENCY_MS;
use crate::local_cluster::faults::{Fault, FaultInjector, FaultRejected, WaitMode};
use crate::local_cluster::recorder::{Recorder, wait_until};
use crate::local_cluster::traffic::{ResponseLoss, TrafficInterceptor};

/// How long a member stays frozen or isolated for the `bad-member` check, and how long a frozen one
/// may keep a copy waiting. The margins cover a request that a copy sends after the fault starts.
const BAD_MEMBER_DURATION: Duration =
    Duration::from_micros(MAX_MEMBER_WAIT).saturating_add(Duration::from_secs(3));
const MAX_FREEZE_DURATION: Duration =
    Duration::from_micros(MAX_FROZEN_WAIT).saturating_add(Duration::from_secs(1));
const SHORT_FAULT_DURATION: Duration = Duration::from_secs(3);
/// The shortest time for which a copy or a member is cut off. It exceeds the 7 s after which a
/// member fails a request.
const MIN_OUTAGE: Duration = Duration::from_secs(8);
/// How long a copy stays away after its leases have expired, so that a successor begins its work.
const SUCCESSOR_TIME: Duration = Duration::from_secs(2);
/// How long a killed process may take to close its connections.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a fault waits for the program to write. `EXPECTED_WRITE_TIMEOUT` applies instead if the
/// program is known to write.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(4);
pub(super) const EXPECTED_WRITE_TIMEOUT: Duration = Duration::from_secs(12);
/// `lose-response` loses one response for each of this many key prefixes.
const MAX_LOST_PREFIXES: usize = 4;
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(20);
const LONG_LEASE: Skip = Skip::Ineffective("a lease lasts over 90 s; shorten its TTL for the test");

/// Why a fault was not injected.
#[derive(Clone, Copy)]
pub(super) enum Skip {
    /// The program or the cluster has nothing for the fault to affect.
    NotApplicable(&'static str),
    /// The fault applies, so the run is inconclusive without it.
    Ineffective(&'static str),
}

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
    AddLatency "add-latency" "Add" "latency" "Delay all links, and one write to a shared key";
    ExpireLease "expire-lease" "Expire" "the leases" "Hold renewals until the leases have expired";
    MoveLeader "move-leader" "Move" "the leader" "Transfer the leadership";
    LoseQuorum "lose-quorum" "Lose" "the quorum" "Cut all members off from each other for a TTL";
    PauseHolder "pause-holder" "Pause" "the holder" "Stop a copy until its leases have expired";
    LoseResponse "lose-response" "Lose" "a response" "Apply a write, but fail it with a timeout";
    FreezeFollower "freeze-follower" "Freeze" "a follower" "Stop a follower with SIGSTOP";
    DisconnectCopy "disconnect-copy" "Disconnect" "the copies" "Close the copies' connections";
    CutOffCopy "cut-off-copy" "Cut off" "a copy" "Silently hold a copy's traffic for a TTL";
    KillCopy "kill-copy" "Kill" "a copy" "Kill a copy, and restart it after a TTL";
    ExpireTokens "expire-tokens" "Expire" "the tokens" "Invalidate all tokens, and reconnect";
    CompactHistory "compact-history" "Compact" "history" "Compact the history that watches need";
}

#[derive(Clone, Copy)]
pub(super) struct StepRunner<'a> {
    pub(super) cluster: &'a LocalCluster,
    pub(super) faults: &'a FaultInjector,
    pub(super) traffic: &'a TrafficInterceptor,
    pub(super) recorder: &'a Recorder,
    pub(super) copies: &'a [ProgramCopy],
}

impl StepRunner<'_> {
    /// Injects and heals a fault. Returns why it was skipped, if it was.
    pub(super) async fn run(&self, step: Step) -> Result<Option<Skip>> {
        use Step::*;
        let members = (0..self.cluster.members.len()).map(Target::Member);
        let needs_peers = matches!(step, MoveLeader | IsolateLeader | LoseQuorum | FreezeFollower);
        if needs_peers && self.cluster.members.len() == 1 {
            return Ok(Some(Skip::NotApplicable("it needs --members=3")));
        }
        match step {
            CrashLeader => {
                let (index, member) = self.choose_target(true).await?;
                let (fault, target) = (Fault::Crash { member }, Target::Member(index));
                self.inject_for(SHORT_FAULT_DURATION, fault, [target], Impairment::Down).await?;
            }
            IsolateLeader => self.isolate_leader().await?,
            LoseResponse => return self.lose_response().await,
            LoseQuorum => {
                let duration = MIN_OUTAGE.max(self.longest_ttl(None).await? + SUCCESSOR_TIME);
                self.inject_for(duration, Fault::LoseQuorum {}, members, Impairment::Isolated)
                    .await?;
            }
            AddLatency => {
                let fault = Fault::Latency { member: None, ms: LATENCY_MS };
                let slow = self.inject_for(SHORT_FAULT_DURATION, fault, members, Impairment::Slow);
                tokio::join!(slow, self.delay_shared_write()).0?;
            }
            PauseHolder => return self.pause_holder().await,
            MoveLeader => self.inject(Fault::MoveLeader { member: None }).await?,
            FreezeFollower => self.freeze_follower().await?,
            DisconnectCopy => {
                self.record_impairment(self.all_copies(), Impairment::Disconnected);
                self.inject(Fault::Disconnect { member: None, copy: None }).await?;
            }
            CutOffCopy => self.cut_off_holder().await?,
            KillCopy => self.kill_holder().await?,
            ExpireTokens => return self.expire_tokens().await,
            ExpireLease => return self.expire_all_leases().await,
            CompactHistory => {
                self.record_impairment(self.all_copies(), Impairment::Disconnected);
                self.inject(Fault::Compact { copy: None }).await?;
            }
        }
        self.heal().await.map(|()| None)
    }

    async fn inject(&self, fault: Fault) -> Result<()> {
        self.faults.inject(fault, WaitMode::UntilSettled).await.map(drop)
    }

    pub(super) fn record_impairment(
        &self,
        targets: impl IntoIterator<Item = Target>,
        impairment: Impairment,
    ) {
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

    /// Injects `fault`, and waits until it has lasted for `duration`.
    async fn inject_for(
        &self,
        duration: Duration,
        fault: Fault,
        targets: impl IntoIterator<Item = Target>,
        impairment: Impairment,
    ) -> Result<()> {
        let lasted = sleep(duration);
        self.record_impairment(targets, impairment);
        self.inject(fault).await?;
        lasted.await;
        Ok(())
    }

    pub(super) fn lock_holder(&self) -> usize {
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
        sleep(MIN_OUTAGE).await;
        wait_until(BAD_MEMBER_DURATION - MIN_OUTAGE, || {
            !self.recorder.with_history(is_any_copy_waiting)
        })
        .await;
        Ok(())
    }

    /// Freezes the follower on which the lock holder depends. A frozen member cannot report new
    /// calls, so the fault lasts at least `BAD_MEMBER_DURATION`.
    async fn freeze_follower(&self) -> Result<()> {
        let (index, member) = self.choose_target(false).await?;
        self.record_impairment([Target::Member(index)], Impairment::Frozen);
        self.traffic.set_frozen(Some(index));
        self.inject(Fault::Freeze { member }).await?;
        self.recorder.record(EventKind::MajorityServes);
        sleep(BAD_MEMBER_DURATION).await;
        wait_until(MAX_FREEZE_DURATION - BAD_MEMBER_DURATION, || {
            !self.recorder.with_history(is_any_copy_waiting)
        })
        .await;
        self.traffic.set_frozen(None);
        Ok(())
    }

    async fn expire_all_leases(&self) -> Result<Option<Skip>> {
        // A program that takes a lease for each job has none between two jobs.
        let has_granted = self.recorder.with_history(History::longest_ttl) > 0;
        let deadline = Instant::now() + if has_granted { WRITE_TIMEOUT } else { Duration::ZERO };
        let mut leases = self.short_leases(None).await?;
        while leases.is_empty() && Instant::now() < deadline {
            sleep(LEASE_POLL_INTERVAL).await;
            leases = self.short_leases(None).await?;
        }
        if leases.is_empty() {
            return Ok(Some(self.without_leases()));
        }
        let owners = Vec::from_iter(leases.iter().map(|it| self.traffic.lease_owner(*it)));
        let copies = (0..self.copies.len()).filter(|copy| owners.contains(&Some(*copy)));
        self.record_impairment(copies.map(Target::Copy), Impairment::RenewalsHeld);
        self.expire_leases(leases).await?;
        self.heal().await?;
        Ok(self.recorder.with_history(History::renews_long_lease).then_some(LONG_LEASE))
    }

    async fn cut_off_holder(&self) -> Result<()> {
        let copy = self.lock_holder();
        let duration = MIN_OUTAGE.max(self.longest_ttl(Some(copy)).await? + SUCCESSOR_TIME);
        let fault = Fault::CutOff { member: None, copy: Some(copy + 1) };
        self.inject_for(duration, fault, [Target::Copy(copy)], Impairment::CutOff).await
    }

    /// Kills the process that talks to the cluster. Any work that it has started keeps running
    /// until a successor has had time to take over.
    async fn kill_holder(&self) -> Result<()> {
        let holder = &self.copies[self.lock_holder()];
        let (leases, clients) =
            (self.short_leases(Some(holder.index)).await?, self.cluster.clients()?);
        self.record_impairment([Target::Copy(holder.index)], Impairment::Killed);
        holder.kill().await;
        let calls = self.traffic.call_count(holder.index);
        sleep(CLOSE_TIMEOUT).await;
        // The main process was only a wrapper.
        if clients.connection_counts()[holder.index] > 0
            || self.traffic.call_count(holder.index) > calls
        {
            holder.kill_children();
        }
        if !leases.is_empty() {
            self.expire_leases(leases).await?;
            sleep(SUCCESSOR_TIME).await;
        }
        holder.allow_restart();
        Ok(())
    }

    /// Also closes the connections, because open streams outlive their token.
    async fn expire_tokens(&self) -> Result<Option<Skip>> {
        if !self.recorder.with_history(History::has_authenticated) {
            return Ok(Some(Skip::NotApplicable(
                "no copy logged in; enable authentication with --setup",
            )));
        }
        match self.inject(Fault::ExpireTokens {}).await {
            Err(error) if error.is::<FaultRejected>() => {
                return Ok(Some(Skip::NotApplicable("a JWT expires only with its ttl")));
            }
            expired => expired?,
        }
        self.record_impairment(self.all_copies(), Impairment::TokensExpired);
        self.inject(Fault::Disconnect { member: None, copy: None }).await?;
        self.heal().await.map(|()| None)
    }

    /// Loses a response for each key prefix under which the program writes regularly, or else that
    /// of its next write.
    async fn lose_response(&self) -> Result<Option<Skip>> {
        let period = EXPECTED_WRITE_TIMEOUT.as_micros() as u64;
        let busy = self.recorder.with_history(|it| it.busy_prefixes(period, MAX_LOST_PREFIXES));
        let count = busy.len().max(1);
        for prefix in busy.iter().cloned().chain([Default::default()]).take(count) {
            self.traffic.arm(ResponseLoss { copy: None, prefix });
        }
        let pause = self.recorder.with_history(History::since_last_write);
        let limit = if pause.is_some_and(|it| it < period) {
            EXPECTED_WRITE_TIMEOUT
        } else {
            WRITE_TIMEOUT
        };
        wait_until(limit, || self.traffic.armed_losses().len() < count).await;
        wait_until(WRITE_TIMEOUT, || self.traffic.armed_losses().is_empty()).await;
        let has_fired = self.traffic.disarm().len() < count;
        Ok((!has_fired)
            .then_some(Skip::NotApplicable("no write succeeded; keep the program writing")))
    }

    pub(super) fn without_leases(&self) -> Skip {
        match self.recorder.with_history(History::renews_long_lease) {
            true => LONG_LEASE,
            false => Skip::NotApplicable("no copy has a lease of up to 90 s"),
        }
    }

    async fn longest_ttl(&self, copy: Option<usize>) -> Result<Duration> {
        let mut longest = Duration::ZERO;
        for lease in self.short_leases(copy).await? {
            longest = longest.max(self.cluster.granted_ttl(lease).await?.unwrap_or_default());
        }
        Ok(longest)
    }

    /// The leases of `copy`, or of all copies, whose TTL is at most `MAX_TTL`.
    pub(super) async fn short_leases(&self, copy: Option<usize>) -> Result<Vec<i64>> {
        let mut leases = Vec::new();
        for lease in self.cluster.leases_of(copy).await? {
            let ttl = self.cluster.granted_ttl(lease).await?;
            let is_owned = self.traffic.lease_owner(lease).is_some();
            leases.extend(
                ttl.filter(|ttl| is_owned && *ttl <= Duration::from_micros(MAX_TTL)).map(|_| lease),
            );
        }
        Ok(leases)
    }

    pub(super) async fn expire_leases(&self, leases: Vec<i64>) -> Result<()> {
        let _held = self.traffic.hold_renewals(&leases);
        self.recorder.record(EventKind::Expiring { leases: leases.clone() });
        self.cluster.await_expiry(&leases, Duration::from_micros(MAX_TTL)).await
    }
}
