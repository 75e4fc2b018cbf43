//! Repeats the join policy's [probes](join_policy::required_probes), and executes the steps that it
//! decides on.
//!
//! Each probe repeats independently, so that a URL that hangs does not delay the other probes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use coracle_core::api::coraclepb::FoundBackup;
use coracle_core::api::etcdserverpb::MemberAddRequest;
use coracle_core::error::Error;
use coracle_ctl::client::Client;
use coracle_native::disk::NativeDisk;
use coracle_net::dial::are_same_urls;
use coracle_tools::utl::{StagedRestore, StagedSnapshot};
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::{sleep, timeout};

use super::cluster_client::{ClusterClient, is_auth_rejection, with_timeout};
use super::evidence_file::EvidenceFile;
use super::peer_prober::PeerProber;
use super::{BOOTSTRAP_WAIT_MESSAGE, JoinOutcome, destination, from_backup, from_snapshot};
use crate::config::{Config, JoinConfig};
use crate::join_policy::{
    self, BackupProbeResult, BlockedReason, ClientProbeResult, DestinationProbeResult, JoinFlags,
    JoinStep, MembershipEvidence, PeerProbeResult, Probe, ProbeResults, StagedBackup,
};
use crate::server::ServeError;
use crate::server::wait_status::{WaitReporter, WaitStatus};

/// The minimum delay before the backup is read again. After a slower read, the delay is as long as
/// that read took.
pub(super) const MIN_BACKUP_DELAY: Duration = Duration::from_secs(3);
/// Timeout for resolving the host names of two URLs.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);
const JOIN_WAIT_MESSAGE: &str = "waiting to join the cluster";
const BACKUP_WAIT_MESSAGE: &str = "waiting for the backup's destination";

pub(super) struct ClusterSearch<'a> {
    config: &'a Config,
    join: &'a JoinConfig,
    flags: JoinFlags,
    disk: &'a NativeDisk,
    prober: &'a PeerProber,
    cluster: ClusterClient,
    results: ProbeResults,
    evidence_file: EvidenceFile,
    staged_backup: Option<StagedRestore>,
    staged_snapshot: Option<StagedSnapshot>,
    started_at: Instant,
    /// The probes that are in flight, and the futures of their results.
    in_flight: BTreeSet<Probe>,
    replies: FuturesUnordered<LocalBoxFuture<'a, (Probe, Duration, ProbeReply)>>,
    /// Whether the probes are being repeated to confirm a decision to bootstrap. All current
    /// results are then newer than that decision.
    is_confirming: bool,
    /// Whether the last attempt to stage a restore failed. Its reason then stays visible during the
    /// next attempt.
    has_staging_failed: bool,
    wait_reporter: WaitReporter,
}

enum ProbeReply {
    Peer(PeerProbeResult),
    Client(ClientProbeResult),
    IsAlias(bool),
    Backup(BackupProbeResult),
    Destination(DestinationProbeResult),
}

impl<'a> ClusterSearch<'a> {
    pub(super) fn new(
        config: &'a Config,
        join: &'a JoinConfig,
        flags: JoinFlags,
        disk: &'a NativeDisk,
        prober: &'a PeerProber,
        status: WaitStatus,
    ) -> Result<ClusterSearch<'a>, ServeError> {
        let mut evidence_file = EvidenceFile::new(disk);
        let mut search = ClusterSearch {
            config,
            join,
            cluster: ClusterClient::new(&join.connection, &flags.peer_urls),
            flags,
            disk,
            prober,
            results: ProbeResults { evidence: evidence_file.load()?, ..ProbeResults::default() },
            evidence_file,
            staged_backup: None,
            staged_snapshot: None,
            started_at: Instant::now(),
            in_flight: BTreeSet::new(),
            replies: FuturesUnordered::new(),
            is_confirming: false,
            has_staging_failed: false,
            wait_reporter: WaitReporter::new(status),
        };
        // Refresh now, so that even the first response to another member's probe lists the former
        // peers.
        search.refresh();
        Ok(search)
    }

    pub(super) async fn run(mut self) -> Result<JoinOutcome, String> {
        loop {
            // Staging and committing a restore access the directories by path, so they must not
            // have moved.
            self.disk.check_not_moved().map_err(|error| error.to_string())?;
            if let Some(outcome) =
                self.execute_step(join_policy::decide(&self.flags, &self.results)).await?
            {
                return Ok(outcome);
            }
            for probe in join_policy::required_probes(&self.flags, &self.results) {
                self.start_probe(probe, Duration::ZERO);
            }
            let (probe, took, reply) = self.replies.next().await.expect("it asks its own URL");
            self.in_flight.remove(&probe);
            let pause = match reply {
                ProbeReply::Backup(_) | ProbeReply::Destination(_) => took.max(MIN_BACKUP_DELAY),
                _ => self.wait_reporter.retry_delay(),
            };
            self.record_reply(probe.clone(), reply);
            if self.refresh().contains(&probe) {
                self.start_probe(probe, pause);
            }
        }
    }

    /// Starts `probe` after `pause`, unless it is already in flight.
    fn start_probe(&mut self, probe: Probe, pause: Duration) {
        if !self.in_flight.insert(probe.clone()) {
            return;
        }
        let (config, prober, cluster) = (self.config, self.prober, self.cluster.clone());
        let probing = async move {
            sleep(pause).await;
            let began = Instant::now();
            let reply = match &probe {
                Probe::Peer(urls) => ProbeReply::Peer(prober.probe(urls).await),
                Probe::Client(url) => ProbeReply::Client(cluster.probe(url).await),
                Probe::Alias { join_url, client_url } => {
                    let (this, that) = ([join_url.clone()], [client_url.clone()]);
                    ProbeReply::IsAlias(
                        timeout(RESOLVE_TIMEOUT, are_same_urls(&this, &that)).await == Ok(true),
                    )
                }
                Probe::Backup => ProbeReply::Backup(from_backup::probe_backup(config).await),
                Probe::Destination => ProbeReply::Destination(destination::probe(config).await),
            };
            (probe, began.elapsed(), reply)
        };
        self.replies.push(probing.boxed_local());
    }

    fn record_reply(&mut self, probe: Probe, reply: ProbeReply) {
        match (probe, reply) {
            (Probe::Peer(urls), ProbeReply::Peer(it)) => _ = self.results.peers.insert(urls, it),
            (Probe::Client(url), ProbeReply::Client(it)) => {
                _ = self.results.clients.insert(url, it)
            }
            (alias, ProbeReply::IsAlias(is_same)) => {
                _ = self.results.aliases.insert(alias, is_same)
            }
            (_, ProbeReply::Backup(reply)) => {
                self.prober.own_response.lock().backup = match &reply {
                    BackupProbeResult::Missing => Some(FoundBackup::default()),
                    BackupProbeResult::Found(end) => Some(end.found),
                    BackupProbeResult::Ambiguous { .. } | BackupProbeResult::Unavailable(_) => None,
                };
                self.results.backup = Some(reply);
            }
            (_, ProbeReply::Destination(reply)) => {
                self.prober.own_response.lock().may_have_backup =
                    reply != DestinationProbeResult::Unused;
                self.results.destination = Some(reply);
            }
            _ => unreachable!("an answer is of its question's kind"),
        }
    }

    /// Updates the results with the incoming connections and the elapsed time, and stores the
    /// evidence. Returns the probes that are now required.
    fn refresh(&mut self) -> BTreeSet<Probe> {
        let results = &mut self.results;
        results.incoming_peers = self.prober.callers.list();
        results.listened_for = self.started_at.elapsed();
        results.received = from_snapshot::received_state(self.config, &self.flags);
        if self.evidence_file.was_deleted() {
            results.evidence = MembershipEvidence::default();
        }
        results.evidence = MembershipEvidence::updated(&self.flags, results);
        self.evidence_file.store(&results.evidence);
        let probes = join_policy::required_probes(&self.flags, results);
        results.retain_probes(&probes);
        self.prober.own_response.lock().awaited =
            results.peers_with_data().map(ToString::to_string).collect();
        probes
    }

    /// Executes `step`. Returns the outcome if the step ends the search.
    async fn execute_step(&mut self, step: JoinStep) -> Result<Option<JoinOutcome>, String> {
        match step {
            JoinStep::Wait(None) => {}
            JoinStep::Wait(Some(reason)) => self.enter_wait(&reason),
            JoinStep::Exit(reason) => return Err(reason.to_string()),
            JoinStep::Rejoin(listing) => {
                let local_member_id = format!("{:x}", listing.record.id);
                let is_learner = listing.record.is_learner;
                tracing::info!(
                    local_member_id,
                    is_learner,
                    "found this member in the cluster's list"
                );
                return Ok(Some(JoinOutcome::ExistingMember(listing)));
            }
            JoinStep::Join(url) => self.add_learner(&url).await?,
            JoinStep::StageBackup => self.stage_backup().await,
            JoinStep::ImportSnapshot if self.staged_snapshot.is_none() => {
                self.stage_snapshot().await
            }
            // Some probe results may be stale: the backup may have been read before the last member
            // was wiped. Repeat all probes before acting.
            JoinStep::JoinBootstrapped(_)
            | JoinStep::BootstrapEmpty
            | JoinStep::RestoreBackup
            | JoinStep::ImportSnapshot
                if !self.is_confirming =>
            {
                self.restart_probes()
            }
            JoinStep::JoinBootstrapped(listing) => {
                tracing::info!("following the member that has begun the cluster");
                return Ok(Some(
                    listing.map_or(JoinOutcome::Bootstrap, JoinOutcome::ExistingMember),
                ));
            }
            JoinStep::BootstrapEmpty => {
                tracing::info!("all members are empty; beginning an empty cluster");
                return Ok(Some(JoinOutcome::Bootstrap));
            }
            JoinStep::RestoreBackup => {
                let staged = self.staged_backup.take().expect("a restore follows its staging");
                return restore_outcome(staged.commit());
            }
            JoinStep::ImportSnapshot => {
                let staged = self.staged_snapshot.take().expect("an import follows its staging");
                return restore_outcome(staged.commit());
            }
        }
        Ok(None)
    }

    fn enter_wait(&mut self, reason: &BlockedReason) {
        self.is_confirming = false;
        // Discard the staged snapshot: the operator may send another one during the wait.
        self.staged_snapshot = None;
        self.report_blocked(reason);
    }

    fn report_blocked(&mut self, reason: &BlockedReason) {
        let has_majority = |it: &ClientProbeResult| matches!(it, ClientProbeResult::Quorum { .. });
        let message = match reason {
            BlockedReason::BackupUnavailable(_) | BlockedReason::BackupUnusable { .. } => {
                BACKUP_WAIT_MESSAGE
            }
            _ if !self.flags.may_bootstrap || self.results.clients.values().any(has_majority) => {
                JOIN_WAIT_MESSAGE
            }
            _ => BOOTSTRAP_WAIT_MESSAGE,
        };
        self.wait_reporter.report(message, reason);
    }

    /// Discards all results, so that every probe is repeated.
    fn restart_probes(&mut self) {
        self.is_confirming = true;
        self.in_flight.clear();
        self.replies.clear();
        self.results.clear_results();
    }

    async fn add_learner(&mut self, url: &str) -> Result<(), String> {
        let request =
            MemberAddRequest { peer_ur_ls: self.flags.peer_urls.clone(), is_learner: true };
        let added =
            async { with_timeout(self.cluster.client(url).await?.member_add(request)).await };
        match added.await {
            Ok(_) => tracing::info!("the cluster has added this member as a learner"),
            // Already added: a member list request that was in flight missed the new record.
            Err(error) if error.is(Error::PeerURLExist) => {}
            Err(error) if is_auth_rejection(&error) => {
                return Err(BlockedReason::AuthRejected(format!("member add: {error}")).to_string());
            }
            Err(error) => {
                let is_unhealthy = error.is(Error::Unhealthy);
                self.report_blocked(&join_policy::add_failure_reason(
                    &self.results,
                    url,
                    error.to_string(),
                    is_unhealthy,
                ));
            }
        }
        // Discard the member lists, so that they are fetched again with the new member record.
        // Recovery from a crash at this point works the same way.
        self.results.clients.retain(|_, reply| !matches!(reply, ClientProbeResult::Quorum { .. }));
        Ok(())
    }

    async fn stage_backup(&mut self) {
        // Drop the previous staged restore first; two would need twice the disk space.
        self.staged_backup = None;
        let (config, join, flags) = (self.config, self.join, self.flags.clone());
        self.staged_backup = self
            .try_staging("reading the backup", from_backup::stage_backup(config, join, &flags))
            .await;
        let staged = self.staged_backup.as_ref();
        self.results.staged = staged.map(|it| StagedBackup {
            found: it.end_position(),
            former_members: it.former_members(),
        });
    }

    async fn stage_snapshot(&mut self) {
        (self.staged_backup, self.results.staged) = (None, None);
        let (config, flags) = (self.config, self.flags.clone());
        self.staged_snapshot = self
            .try_staging("reading the snapshot", from_snapshot::stage_snapshot(config, &flags))
            .await;
    }

    /// Stages a restore. The probe results are stale afterwards, so they are discarded.
    async fn try_staging<T>(
        &mut self,
        step: &str,
        staging: impl Future<Output = Result<T, BlockedReason>>,
    ) -> Option<T> {
        if !self.has_staging_failed {
            self.wait_reporter.report_progress(step);
        }
        let began = Instant::now();
        let staged = staging.await;
        self.has_staging_failed = staged.is_err();
        if let Err(reason) = &staged {
            self.report_blocked(reason);
            sleep(began.elapsed().max(MIN_BACKUP_DELAY)).await;
        }
        self.restart_probes();
        self.refresh();
        staged.ok()
    }
}

fn restore_outcome(commit: std::io::Result<()>) -> Result<Option<JoinOutcome>, String> {
    commit.map_err(|error| format!("cannot keep the restored data: {error}"))?;
    Ok(Some(JoinOutcome::Restored))
}
