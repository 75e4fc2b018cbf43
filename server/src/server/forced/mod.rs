//! Makes `--force-new-cluster` take effect only once, until the member is started without it.
//!
//! If left in the configuration, the flag would remove all other members at each restart, healthy
//! or not. Probing them first does not help after a power failure, when all are down. So a marker
//! file records that the flag has been applied.
//!
//! Two-node cluster managers pass the flag at every failure, and never start the member without it
//! in between. So if there are two voters, a clean stop without a leader re-arms the flag, and the
//! next start applies it unless the other voter responds. A crash never re-arms it: the other voter
//! may have forced its own cluster meanwhile, and both would accept writes (split brain).

mod other_voter;

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_core::api::etcdserverpb::MemberListRequest;
use coracle_core::auth::Caller;
use coracle_core::node::{Node, NodeConfig};
use coracle_native::directory::Directory;
use coracle_tools::utl::FORCED_FILE;

use super::ServeError;
use super::wait_status::{WaitReporter, WaitStatus};
use crate::config::Config;
use crate::console::MemberReporter;

/// The file that re-arms the flag for one start. It has a format line, and the other voter's peer
/// URLs.
const REARM_FILE: &str = "force-again";
const REARM_FORMAT: &str = "1\n";
/// The number of election timeouts without a leader after which an ignored flag is reported.
const LEADERLESS_ELECTION_TIMEOUTS: u32 = 3;
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How `--force-new-cluster` is handled at this start.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ForceDecision {
    Unset,
    Applied,
    Ignored,
}

fn marker_content(node: &NodeConfig) -> Vec<u8> {
    format!("{}\n", node.advertise_peer_urls.join(",")).into_bytes()
}

/// Clears `--force-new-cluster` in `config` if it must not be applied again. If the flag is not
/// set, removes the marker file.
pub(super) async fn limit_to_once(
    config: &mut Config,
    directory: &Directory,
) -> Result<ForceDecision, ServeError> {
    if !config.node.force_new_cluster {
        for name in [REARM_FILE, FORCED_FILE] {
            if let Err(error) = remove_file(directory, name) {
                tracing::warn!(%error, "cannot remove member/{name}");
            }
        }
        return Ok(ForceDecision::Unset);
    }
    let flag = decide(config, directory).await?;
    // Delete the re-arm file now, so that the flag is not applied again if this run ends in a
    // crash.
    remove_file(directory, REARM_FILE)
        .map_err(|cause| ServeError::DataDir { path: config.data_dir.clone(), cause })?;
    Ok(flag)
}

async fn decide(config: &mut Config, directory: &Directory) -> Result<ForceDecision, ServeError> {
    let Ok(marker) = directory.read(FORCED_FILE) else { return Ok(ForceDecision::Applied) };
    // The peer URLs have changed since the flag was applied. Either the member has a new address
    // and must not force a cluster again, or this is a copy of its directory, which must not start
    // in its place.
    if marker != marker_content(&config.node) {
        return Err(ServeError::Forced(format!(
            "--force-new-cluster has already acted on this data, at {}; remove the flag, or delete \
             {} to force a copy of the data",
            String::from_utf8_lossy(&marker).trim(),
            marker_path(config).display()
        )));
    }
    let rearmed =
        String::from_utf8(directory.read(REARM_FILE).unwrap_or_default()).unwrap_or_default();
    let mut reason = None;
    if let Some(urls) = rearmed.strip_prefix(REARM_FORMAT).map(str::trim) {
        if !other_voter::is_responding(config, urls).await? {
            tracing::warn!(
                other_voter = urls,
                "--force-new-cluster acts again, because the other voter is silent"
            );
            return Ok(ForceDecision::Applied);
        }
        reason = Some(format!("the other voter answers at {urls}"));
    }
    config.node.force_new_cluster = false;
    tracing::warn!(
        reason,
        remedy = "remove the flag; to force a new cluster again, first start once without it",
        "ignoring --force-new-cluster, because it has already acted"
    );
    Ok(ForceDecision::Ignored)
}

fn remove_file(directory: &Directory, name: &str) -> std::io::Result<()> {
    match directory.remove(name) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| directory.sync()),
    }
}

/// The peer URLs of the other voter, if the log's last membership has two, including this member.
async fn other_voter(member: &Node) -> Option<String> {
    let mut voters = member.reporter().raft_voters();
    (voters.remove(&member.member_id()) && voters.len() == 1).then_some(())?;
    let list = member.member_list(&Caller::Internal, MemberListRequest::default()).await.ok()?;
    let other = list.members.into_iter().find(|other| voters.contains(&other.id))?;
    Some(other.peer_ur_ls.join(","))
}

/// Re-arms `--force-new-cluster` if one of two voters stops without a leader. Call this at the
/// start of a clean stop, while the node is still running.
pub(super) async fn rearm_if_leaderless(member: &Node, directory: Arc<Directory>) {
    if member.has_leader() || directory.read(FORCED_FILE).is_err() {
        return;
    }
    let Some(urls) = other_voter(member).await else { return };
    let marker_content = format!("{REARM_FORMAT}{urls}\n");
    let write = move || directory.replace(REARM_FILE, marker_content.as_bytes());
    match tokio::task::spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into())) {
        Ok(()) => tracing::warn!(
            "stopping without a leader; at the next start, --force-new-cluster acts again unless \
             the other voter answers"
        ),
        Err(error) => tracing::error!(%error, "cannot write member/{REARM_FILE}"),
    }
}

/// While the member has no leader, reports that `--force-new-cluster` was ignored and what to do:
/// in the log, to systemd and in `diagnose`.
pub(super) async fn report_lack_of_quorum(
    member: Arc<Node>,
    reporter: Arc<MemberReporter>,
    election_timeout: Duration,
) {
    let (mut led_at, mut waiting) = (Instant::now(), None);
    loop {
        if member.has_leader() {
            (led_at, waiting, *reporter.ignored_force_advice.lock()) = (Instant::now(), None, None);
        } else {
            let waiting = waiting.get_or_insert_with(|| WaitReporter::new(WaitStatus::default()));
            if led_at.elapsed() >= election_timeout * LEADERLESS_ELECTION_TIMEOUTS {
                let step = operator_advice(other_voter(&member).await.is_some());
                waiting.report("no quorum, and --force-new-cluster was ignored", &step);
                *reporter.ignored_force_advice.lock() = Some(step.to_owned());
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn operator_advice(has_two_voters: bool) -> &'static str {
    match has_two_voters {
        true => {
            "The flag has already acted on this data. Start the other voter; or make sure that it \
             stays down, and restart this member cleanly with the flag, which then acts again."
        }
        false => {
            "The flag has already acted on this data. Start the other members; or, if a majority \
             is permanently lost, stop all members, delete member/forced in this member's data \
             directory, and start it with the flag."
        }
    }
}

fn marker_path(config: &Config) -> PathBuf {
    config.data_dir.join("member").join(FORCED_FILE)
}

/// Whether the running member was started with `--force-new-cluster`.
pub(super) fn is_force_flag_set(config: &Config) -> bool {
    marker_path(config).exists()
}

/// Waits until the member has published its attributes to the cluster and, if `--force-new-cluster`
/// was applied, has removed the lost members. The marker file is durable by then.
pub(super) fn wait_until_published(
    node: &NodeConfig,
    member: Arc<Node>,
    directory: Arc<Directory>,
) -> impl Future<Output = ()> + use<> {
    let marker = node.force_new_cluster.then(|| marker_content(node));
    async move {
        member.wait_until_published().await;
        let Some(marker) = marker.filter(|_| member.client_rejection().is_none()) else { return };
        let written =
            tokio::task::spawn_blocking(move || directory.replace(FORCED_FILE, &marker)).await;
        if let Ok(Err(error)) = written {
            tracing::error!(
                %error,
                "cannot record that --force-new-cluster has acted; remove it before the next start"
            );
        }
    }
}
