//! Repeats the [dry runs](DryRun) of a running member, and publishes their failures.

use std::time::{Duration, Instant};

use coracle_api::console::{BootstrapFlags, DryRuns};
use coracle_core::api::coraclepb::MembersResponse;
use coracle_core::api::etcdserverpb::MemberListRequest;
use coracle_core::auth::Caller;
use coracle_core::node::Node;
use coracle_net::urls::Url;
use coracle_tools::utl::dry_run_start;
use tokio::time::sleep;

use super::cluster_client::ClusterClient;
use super::from_backup::on_thread;
use super::join_flags;
use super::neighbours::find_own;
use crate::config::{Config, JoinConfig};
use crate::console::Reporter;
use crate::server::forced;
use crate::trust::{ClientAnswer, DryRun, Flags};

/// A dry run is repeated after a tenth of the time since the start, within these limits. That of
/// the backup lists all files of the destination, which S3 charges for.
const SHORTEST_PAUSE: Duration = Duration::from_secs(5);
const LONGEST_JOIN_PAUSE: Duration = Duration::from_secs(600);
const LONGEST_BACKUP_PAUSE: Duration = Duration::from_secs(3_600);
/// The longest pause after a failure, so that a warning ends soon after the repair.
const LONGEST_RETRY_PAUSE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
enum Check {
    Join,
    Backup,
}

struct Context<'a> {
    config: &'a Config,
    join: &'a JoinConfig,
    member: &'a Node,
    reporter: &'a Reporter,
}

pub(super) async fn repeat(config: &Config, join: &JoinConfig, member: &Node, reporter: &Reporter) {
    reporter.dry_runs.lock().bootstrap = join.is_founder.then(|| BootstrapFlags {
        initial_cluster: super::member_flags(config).cluster_id as u32,
        starts_from_backup: join.starts_from_backup,
        starts_from_snapshot: join.starts_from_snapshot,
    });
    let context = Context { config, join, member, reporter };
    tokio::join!(context.repeat(Check::Join), context.repeat(Check::Backup));
}

impl Check {
    fn failure(self, all: &mut DryRuns) -> &mut Option<String> {
        match self {
            Check::Join => &mut all.join,
            Check::Backup => &mut all.backup,
        }
    }
}

impl Context<'_> {
    async fn repeat(&self, check: Check) {
        let (is_wanted, longest_pause, consequence) = match check {
            Check::Join => (
                !self.join.connection.endpoints.is_empty(),
                LONGEST_JOIN_PAUSE,
                "this member could not rejoin the cluster after losing its disk",
            ),
            Check::Backup => (
                self.join.starts_from_backup,
                LONGEST_BACKUP_PAUSE,
                "--start-from-backup could not restore this cluster",
            ),
        };
        if !is_wanted {
            return;
        }
        let began = Instant::now();
        let (mut pause, mut has_failed) = (SHORTEST_PAUSE, false);
        loop {
            sleep(pause).await;
            // Without a majority, every member fails, and other findings say why.
            let Some(table) = self.table().await else { continue };
            let attempted = Instant::now();
            let failure = self.attempt(check, table).await.err();
            let limit = if failure.is_some() { LONGEST_RETRY_PAUSE } else { longest_pause };
            pause = (began.elapsed() / 10).clamp(SHORTEST_PAUSE, limit).max(attempted.elapsed());
            // One failure may be a peer that is restarting, or a backup that is just beginning.
            let is_confirmed = std::mem::replace(&mut has_failed, failure.is_some());
            let failure = failure.filter(|_| is_confirmed);
            let former = std::mem::replace(
                check.failure(&mut self.reporter.dry_runs.lock()),
                failure.clone(),
            );
            if let Some(reason) = failure.filter(|_| former.is_none()) {
                tracing::warn!(reason, "dry run failed: {consequence}");
            }
        }
    }

    async fn table(&self) -> Option<MembersResponse> {
        let request = MemberListRequest { linearizable: true };
        let members = self.member.member_list(&Caller::Internal, request).await.ok()?.members;
        let cluster_id = self.member.cluster_id();
        let table = MembersResponse { cluster_id, members, ..MembersResponse::default() };
        self.member.refusal().is_none().then_some(table)
    }

    async fn attempt(&self, check: Check, table: MembersResponse) -> Result<(), String> {
        if let Some(fault) = &self.config.initial_cluster_fault {
            return Err(format!("--initial-cluster is invalid: {fault}"));
        }
        let flags: Flags = join_flags(self.config, self.join).await?;
        let is_alone = table.members.len() == 1;
        let listed = find_own(&table.members, &flags.peer_urls).await;
        let mut run = DryRun::new(&flags, self.member.member_id(), table, listed);
        match check {
            Check::Join if is_alone => Ok(()),
            Check::Join if forced::is_still_set(self.config) => {
                Err("it would exit because of --force-new-cluster; restart it without that flag"
                    .to_owned())
            }
            Check::Join => {
                // A new client also tests today's certificates and password.
                let cluster = ClusterClient::new(&self.join.connection, &flags.peer_urls);
                while let Some(url) = run.next_url() {
                    let answer = self.ask(&cluster, &url).await;
                    run.note(url, answer);
                }
                run.join_failure().map_or(Ok(()), Err)
            }
            Check::Backup => {
                run.bootstrap_failure().map_or(Ok(()), Err)?;
                let Some(address) = self.config.backup_to.clone() else { return Ok(()) };
                let (cluster_id, key) =
                    (self.member.cluster_id(), self.join.backup_identity.clone());
                let checked = on_thread(move || dry_run_start(&address, cluster_id, &key)).await;
                checked.map_err(|error| format!("{error:#}"))
            }
        }
    }

    /// What `url` would answer if this member were empty.
    async fn ask(&self, cluster: &ClusterClient, url: &str) -> ClientAnswer {
        let itself = || ClientAnswer::Absent(format!("{url} is this member"));
        if self.config.node.advertise_client_urls.iter().any(|own| own == url) {
            return itself();
        }
        match cluster.ask(url).await {
            ClientAnswer::Majority { table, member_id } if member_id == self.member.member_id() => {
                // Any other URL may be a load balancer, which would then choose another member.
                let is_local = |url: Url| {
                    url.host() == "localhost"
                        || self.config.listen_client_urls.iter().any(|it| it.address == url.address)
                };
                match Url::parse(url).is_ok_and(is_local) {
                    true => itself(),
                    false => ClientAnswer::Majority { table, member_id: 0 },
                }
            }
            answer => answer,
        }
    }
}
