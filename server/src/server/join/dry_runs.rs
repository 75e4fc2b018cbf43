//! Repeats the [dry runs](DryRun) of a running member, and publishes their failures.

use std::time::{Duration, Instant};

use coracle_api::console::{BootstrapFlags, RecoveryDryRuns};
use coracle_core::api::coraclepb::MembersResponse;
use coracle_core::api::etcdserverpb::MemberListRequest;
use coracle_core::auth::Caller;
use coracle_core::node::Node;
use coracle_net::urls::Url;
use coracle_tools::utl::dry_run_start;
use tokio::time::sleep;

use super::cluster_client::ClusterClient;
use super::from_backup::run_on_detached_thread;
use super::join_flags;
use super::peer_prober::find_own_record;
use crate::config::{Config, JoinConfig};
use crate::console::MemberReporter;
use crate::join_policy::{ClientProbeResult, DryRun, JoinFlags};
use crate::server::forced;

/// A dry run is repeated after a tenth of the member's uptime, within these limits. The backup's
/// dry run lists all files in the destination, which S3 charges for.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(5);
const MAX_JOIN_INTERVAL: Duration = Duration::from_mins(10);
const MAX_BACKUP_INTERVAL: Duration = Duration::from_hours(1);
/// The longest delay after a failure, so that a warning clears soon after the problem is fixed.
const MAX_FAILURE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
enum DryRunKind {
    Join,
    Backup,
}

struct DryRunContext<'a> {
    config: &'a Config,
    join: &'a JoinConfig,
    member: &'a Node,
    reporter: &'a MemberReporter,
}

pub(super) async fn run_periodically(
    config: &Config,
    join: &JoinConfig,
    member: &Node,
    reporter: &MemberReporter,
) {
    reporter.dry_runs.lock().bootstrap = join.is_initial_member.then(|| BootstrapFlags {
        initial_cluster: super::member_flags(config).cluster_id as u32,
        starts_from_backup: join.starts_from_backup,
        starts_from_snapshot: join.starts_from_snapshot,
    });
    let context = DryRunContext { config, join, member, reporter };
    tokio::join!(
        context.run_periodically(DryRunKind::Join),
        context.run_periodically(DryRunKind::Backup)
    );
}

impl DryRunKind {
    fn failure_mut(self, all: &mut RecoveryDryRuns) -> &mut Option<String> {
        match self {
            DryRunKind::Join => &mut all.join,
            DryRunKind::Backup => &mut all.backup,
        }
    }
}

impl DryRunContext<'_> {
    async fn run_periodically(&self, check: DryRunKind) {
        let (is_enabled, longest_pause, consequence) = match check {
            DryRunKind::Join => (
                !self.join.connection.endpoints.is_empty(),
                MAX_JOIN_INTERVAL,
                "this member could not rejoin the cluster after losing its disk",
            ),
            DryRunKind::Backup => (
                self.join.starts_from_backup,
                MAX_BACKUP_INTERVAL,
                "--start-from-backup could not restore this cluster",
            ),
        };
        if !is_enabled {
            return;
        }
        let began = Instant::now();
        let (mut pause, mut has_failed) = (MIN_RETRY_DELAY, false);
        loop {
            sleep(pause).await;
            // Skip the dry run without a quorum: it would fail on every member, and other findings
            // already report the cause.
            let Some(table) = self.member_table().await else { continue };
            let attempted = Instant::now();
            let failure = self.run_once(check, table).await.err();
            let limit = if failure.is_some() { MAX_FAILURE_INTERVAL } else { longest_pause };
            pause = (began.elapsed() / 10).clamp(MIN_RETRY_DELAY, limit).max(attempted.elapsed());
            // Report only repeated failures: a single one may be a peer that is restarting, or a
            // backup that has just started.
            let is_confirmed = std::mem::replace(&mut has_failed, failure.is_some());
            let failure = failure.filter(|_| is_confirmed);
            let former = std::mem::replace(
                check.failure_mut(&mut self.reporter.dry_runs.lock()),
                failure.clone(),
            );
            if let Some(reason) = failure.filter(|_| former.is_none()) {
                tracing::warn!(reason, "dry run failed: {consequence}");
            }
        }
    }

    async fn member_table(&self) -> Option<MembersResponse> {
        let request = MemberListRequest { linearizable: true };
        let members = self.member.member_list(&Caller::Internal, request).await.ok()?.members;
        let cluster_id = self.member.cluster_id();
        let table = MembersResponse { cluster_id, members, ..MembersResponse::default() };
        self.member.client_rejection().is_none().then_some(table)
    }

    async fn run_once(&self, check: DryRunKind, table: MembersResponse) -> Result<(), String> {
        if let Some(fault) = &self.config.initial_cluster_error {
            return Err(format!("--initial-cluster is invalid: {fault}"));
        }
        let flags: JoinFlags = join_flags(self.config, self.join).await?;
        let is_alone = table.members.len() == 1;
        let listed = find_own_record(&table.members, &flags.peer_urls).await;
        let mut run = DryRun::new(&flags, self.member.member_id(), table, listed);
        match check {
            DryRunKind::Join if is_alone => Ok(()),
            DryRunKind::Join if forced::is_force_flag_set(self.config) => {
                Err("it would exit because of --force-new-cluster; restart it without that flag"
                    .to_owned())
            }
            DryRunKind::Join => {
                // Use a new client, so that the current certificates and password are tested too.
                let cluster = ClusterClient::new(&self.join.connection, &flags.peer_urls);
                while let Some(url) = run.next_url() {
                    let reply = self.probe(&cluster, &url).await;
                    run.record(url, reply);
                }
                run.join_failure().map_or(Ok(()), Err)
            }
            DryRunKind::Backup => {
                run.bootstrap_failure().map_or(Ok(()), Err)?;
                let Some(address) = self.config.backup_to.clone() else { return Ok(()) };
                let (cluster_id, key) =
                    (self.member.cluster_id(), self.join.backup_identity.clone());
                let checked =
                    run_on_detached_thread(move || dry_run_start(&address, cluster_id, &key)).await;
                checked.map_err(|error| format!("{error:#}"))
            }
        }
    }

    /// The result that probing `url` would have if this member were empty.
    async fn probe(&self, cluster: &ClusterClient, url: &str) -> ClientProbeResult {
        let itself = || ClientProbeResult::NoListener(format!("{url} is this member"));
        if self.config.node.advertise_client_urls.iter().any(|own| own == url) {
            return itself();
        }
        match cluster.probe(url).await {
            ClientProbeResult::Quorum { table, member_id }
                if member_id == self.member.member_id() =>
            {
                // Only a local URL certainly reaches this member. Any other may be a load balancer,
                // which would choose another member if this one were empty.
                let is_local = |url: Url| {
                    url.host() == "localhost"
                        || self.config.listen_client_urls.iter().any(|it| it.address == url.address)
                };
                match Url::parse(url).is_ok_and(is_local) {
                    true => itself(),
                    false => ClientProbeResult::Quorum { table, member_id: 0 },
                }
            }
            reply => reply,
        }
    }
}
