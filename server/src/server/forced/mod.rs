//! Makes `--force-new-cluster` act once, until a start without it.
//!
//! Left in the settings, the flag would remove all other members at each restart, healthy or not.
//! Asking them first does not help after a power cut, when all are down. So a marker records that
//! the flag has acted.
//!
//! Cluster managers for two machines pass the flag at each failure, without a start in between. So
//! a clean stop without a leader re-arms it if there are two voters, and the next start then acts
//! unless the other voter answers. A crash never re-arms it: the other voter may have been forced
//! meanwhile, and both would accept writes.

mod other_voter;

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_core::api::etcdserverpb::MemberListRequest;
use coracle_core::auth::Caller;
use coracle_core::node::{Node, NodeConfig};
use coracle_native::directory::Directory;

use super::ServeError;
use super::waiting::{WaitStatus, Waiting};
use crate::config::Config;
use crate::console::Reporter;

/// Has the peer URLs at which the flag has acted.
const MARKER: &str = "forced";
/// Re-arms the flag for one start. It has a line with its format, and the other voter's peer URLs.
const REARMED: &str = "force-again";
const REARMED_FORMAT: &str = "1\n";
/// The election timeouts without a leader after which an ignored flag is reported.
const PATIENCE: u32 = 3;
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// What becomes of `--force-new-cluster` at this start.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flag {
    Unset,
    Acts,
    Ignored,
}

fn content(node: &NodeConfig) -> Vec<u8> {
    format!("{}\n", node.advertise_peer_urls.join(",")).into_bytes()
}

/// Clears the flag in `config` if it must not act again. Without the flag, removes the marker.
pub(super) async fn limit_to_once(
    config: &mut Config,
    directory: &Directory,
) -> Result<Flag, ServeError> {
    if !config.node.force_new_cluster {
        for name in [REARMED, MARKER] {
            if let Err(error) = remove(directory, name) {
                tracing::warn!(%error, "cannot remove member/{name}");
            }
        }
        return Ok(Flag::Unset);
    }
    let flag = decide(config, directory).await?;
    // It must not outlast this start, which may end in a crash.
    remove(directory, REARMED)
        .map_err(|cause| ServeError::DataDir { path: config.data_dir.clone(), cause })?;
    Ok(flag)
}

async fn decide(config: &mut Config, directory: &Directory) -> Result<Flag, ServeError> {
    let Ok(marker) = directory.read(MARKER) else { return Ok(Flag::Acts) };
    // The member may have moved, and must not be forced. Or this is a copy of its directory, which
    // must not start in its place.
    if marker != content(&config.node) {
        return Err(ServeError::Forced(format!(
            "--force-new-cluster has already acted on this data, at {}; remove the flag, or delete \
             {} to force a copy of the data",
            String::from_utf8_lossy(&marker).trim(),
            marker_path(config).display()
        )));
    }
    let rearmed =
        String::from_utf8(directory.read(REARMED).unwrap_or_default()).unwrap_or_default();
    let mut reason = None;
    if let Some(urls) = rearmed.strip_prefix(REARMED_FORMAT).map(str::trim) {
        if !other_voter::answers(config, urls).await? {
            tracing::warn!(
                other_voter = urls,
                "--force-new-cluster acts again, because the other voter is silent"
            );
            return Ok(Flag::Acts);
        }
        reason = Some(format!("the other voter answers at {urls}"));
    }
    config.node.force_new_cluster = false;
    tracing::warn!(
        reason,
        remedy = "remove the flag; to force a new cluster again, first start once without it",
        "ignoring --force-new-cluster, because it has already acted"
    );
    Ok(Flag::Ignored)
}

fn remove(directory: &Directory, name: &str) -> std::io::Result<()> {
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

/// Call this when a clean stop begins, while the node still runs.
pub(super) async fn rearm_if_leaderless(member: &Node, directory: Arc<Directory>) {
    if member.has_leader() || directory.read(MARKER).is_err() {
        return;
    }
    let Some(urls) = other_voter(member).await else { return };
    let content = format!("{REARMED_FORMAT}{urls}\n");
    let write = move || directory.replace(REARMED, content.as_bytes());
    match tokio::task::spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into())) {
        Ok(()) => tracing::warn!(
            "stopping without a leader; at the next start, --force-new-cluster acts again unless \
             the other voter answers"
        ),
        Err(error) => tracing::error!(%error, "cannot write member/{REARMED}"),
    }
}

/// While the member has no leader, says that the flag was ignored and what to do: in the log, to
/// systemd and in `diagnose`.
pub(super) async fn report_lack_of_quorum(
    member: Arc<Node>,
    reporter: Arc<Reporter>,
    election_timeout: Duration,
) {
    let (mut led_at, mut waiting) = (Instant::now(), None);
    loop {
        if member.has_leader() {
            (led_at, waiting, *reporter.ignored_force.lock()) = (Instant::now(), None, None);
        } else {
            let waiting = waiting.get_or_insert_with(|| Waiting::new(WaitStatus::default()));
            if led_at.elapsed() >= election_timeout * PATIENCE {
                let step = next_step(other_voter(&member).await.is_some());
                waiting.report("no quorum, and --force-new-cluster was ignored", &step);
                *reporter.ignored_force.lock() = Some(step.to_owned());
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn next_step(has_two_voters: bool) -> &'static str {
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
    config.data_dir.join("member").join(MARKER)
}

/// Whether a running member was started with the flag.
pub(super) fn is_still_set(config: &Config) -> bool {
    marker_path(config).exists()
}

/// Waits until the member has told the cluster about itself, and has removed the lost members if it
/// was forced. The marker is durable by then.
pub(super) fn published(
    node: &NodeConfig,
    member: Arc<Node>,
    directory: Arc<Directory>,
) -> impl Future<Output = ()> + use<> {
    let marker = node.force_new_cluster.then(|| content(node));
    async move {
        member.published().await;
        let Some(marker) = marker.filter(|_| member.refusal().is_none()) else { return };
        let written = tokio::task::spawn_blocking(move || directory.replace(MARKER, &marker)).await;
        if let Ok(Err(error)) = written {
            tracing::error!(
                %error,
                "cannot record that --force-new-cluster has acted; remove it before the next start"
            );
        }
    }
}
