//! Why a member without data waits or exits. Each message gives one cause, and then the remedy.
//!
//! A remedy is a Coracle flag or command, because the container image has no shell.

use coracle_core::api::etcdserverpb::Member;
use coracle_core::node::DEFAULT_PEER_URL;
use coracle_tools::utl::shell_quote;

use super::{DestinationProbeResult, FormerPeer, JoinFlags};

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum BlockedReason {
    #[error("no member with a majority responds ({0}). Start the cluster, or correct --join")]
    NoQuorumResponse(String),
    #[error(
        "no member with a majority responds ({0}), and no cluster is bootstrapped while a --join \
         URL hangs. Make it reachable; if it has no member, remove it"
    )]
    UrlHangs(String),
    #[error("no member with a majority responds ({cause}). If this persists, run `{diagnose}`")]
    NoLeader { cause: String, diagnose: String },
    /// The cluster has lost its quorum. This is the only reason that suggests
    /// `--force-new-cluster`.
    #[error(
        "{survivors} has data, but no majority without {missing}. If that data is permanently \
         lost, restart {chosen} once with --force-new-cluster (if it still has that flag, first \
         without)"
    )]
    QuorumLost { survivors: String, missing: String, chosen: String },
    #[error(
        "{one} and {other} have the data of different clusters. Stop the outdated one; after an \
         incomplete restore, also stop this member, and run the same `coracle restore` on both"
    )]
    PartlyRestored { one: String, other: String },
    #[error("only members that reject clients respond. Run `{diagnose}`")]
    OnlyRejectingMembers { diagnose: String },
    #[error(
        "{0}; joining needs a user with the root role: specify --join-user and --join-password, \
         --root-password-file, or that user's --join-cert and --join-key. To rotate root's \
         password, restart a member that has data first"
    )]
    AuthRejected(String),
    #[error(
        "two clusters respond: {one}, and {other}. Leave only the right one in --join, and stop \
         the other if it lists this member"
    )]
    TwoClusters { one: String, other: String },
    #[error(
        "--join points to {0}, which has no other member of --initial-cluster. Correct --join, or \
         remove --initial-cluster to join that cluster"
    )]
    UnrelatedCluster(String),
    #[error(
        "this member's former cluster may still have its data: {witnesses}. Start that member; if \
         it is gone for good, run `coracle utl forget-cluster --data-dir={data_dir}`"
    )]
    FormerCluster { witnesses: String, data_dir: String },
    #[error(
        "{0} has data and is connecting to this member, but --join reaches no majority of its \
         cluster. Add its client URL to --join, or stop it if it is from another cluster"
    )]
    ContactedByPeer(String),
    #[error(
        "the cluster lists {0}, but has not connected to this process. Make that URL reach this \
         member from the other members"
    )]
    NotContactedByCluster(String),
    #[error(
        "no member responds at its peer URL ({0}). Check the firewall and the peer certificates; \
         Coracle cannot join an etcd cluster"
    )]
    PeersUnreachable(String),
    #[error(
        "this member cannot reach itself at {urls} ({cause}). Make --listen-peer-urls and the peer \
         certificate match that URL"
    )]
    CannotReachItself { urls: String, cause: String },
    #[error(
        "another process is the member at {0}; give this one its own --name and \
         --initial-advertise-peer-urls"
    )]
    DuplicateMember(String),
    #[error(
        "this member's peer URLs are those of {member}; start it with --name={name} to take that \
         member's place, or give it its own --initial-advertise-peer-urls"
    )]
    NameMismatch { member: String, name: String },
    #[error(
        "other machines cannot reach this member at {DEFAULT_PEER_URL}; set \
         --initial-advertise-peer-urls and --listen-peer-urls"
    )]
    DefaultPeerUrl,
    #[error(
        "the cluster already has {member}. If this member replaces it, run `{remove}`; otherwise \
         choose another --name"
    )]
    NameTaken { member: String, remove: String },
    #[error(
        "the learner {member} must be promoted first (--max-learners). Start it; if it is gone for \
         good, run `{remove}`"
    )]
    LearnerLimitReached { member: String, remove: String },
    #[error(
        "the cluster cannot add a member while {member} is down. Start it; if it is gone for good, \
         run `{remove}`"
    )]
    VoterDown { member: String, remove: String },
    #[error("the cluster has not added this member ({cause}). If this persists, run `{diagnose}`")]
    NotAdded { cause: String, diagnose: String },

    #[error(
        "{member} has not confirmed that it is empty ({cause}). Start it; if it is gone for good, \
         remove it from --initial-cluster on all members, or restart them with --force-bootstrap"
    )]
    NotConfirmedEmpty { member: String, cause: String },
    #[error("{member} {difference}. Set the same value on all members")]
    FlagMismatch { member: String, difference: String },
    #[error("{member} is waiting for {awaited}, which may have data. Follow the step in its log")]
    InitialMemberWaiting { member: String, awaited: String },
    #[error(
        "{0} has data, but no majority of its cluster responds. Start the other members, and open \
         their client ports to this one"
    )]
    PeerHasData(String),
    #[error("all members are empty, and {0} bootstraps the cluster. Follow the step in its log")]
    AwaitingFirstMember(String),
    #[error(
        "other members belong to a restored cluster that has no leader. Stop this member, and run \
         the same `coracle restore` here; if they have no data yet, empty their data directories"
    )]
    RestoredWithoutLeader,
    #[error(
        "all members are empty, and --initial-cluster-state=existing forbids an empty cluster. \
         Restart them with --start-from-snapshot to restore, or without that flag to start empty"
    )]
    EmptyClusterForbidden,
    #[error(
        "{0} has the data of etcd, which an empty cluster would lack. Restart all members with \
         --start-from-snapshot, or this one with that directory as --data-dir"
    )]
    EtcdDataPresent(String),
    #[error(
        "all members are empty, and --start-from-snapshot needs a snapshot. Run `coracle restore \
         SOURCE --data-dir={data_dir}` where this member runs; - reads a snapshot from standard \
         input"
    )]
    NeedsSnapshot { data_dir: String },
    #[error(
        "this member is empty, but {destination} has a backup. Is a disk not mounted? If the data \
         is lost, stop the members, and run `{restore}` (without systemd, add --name and \
         --initial-cluster). To bootstrap an empty cluster instead, restart them with \
         --force-bootstrap"
    )]
    DestinationUsed { destination: String, restore: String },
    #[error(
        "this member is empty, and cannot tell whether {destination} has its backup ({cause}). \
         Make it readable; if the data is lost, then run `{restore}`. To bootstrap an empty \
         cluster regardless, restart the members with --force-bootstrap"
    )]
    DestinationUnreadable { destination: String, cause: String, restore: String },
    #[error("{0} may have a backup in its --backup-to. Follow the step in its log")]
    PeerMayHaveBackup(String),
    #[error("the backup has disappeared. Put it back, or restart this member to start empty")]
    BackupDisappeared,
    #[error(
        "the backup lists another member, which may have newer data: {member} does not respond \
         ({cause}). Start it with --join; if it is gone for good, run `{restore}`"
    )]
    BackupMemberUnreachable { member: String, cause: String, restore: String },
    #[error(
        "the backup lists another member, which may have newer data: {0} is running. Stop it; for \
         a rehearsal, use --start-from-snapshot instead of --start-from-backup and --backup-to"
    )]
    BackupInUse(String),
    #[error("{0} cannot read its backup destination. Follow the step in its log")]
    PeerCannotReadBackup(String),
    #[error(
        "{0} sees backup files that this member lacks. Give this member the same --backup-to, or a \
         copy of those files"
    )]
    PeerHasNewerBackup(String),
    /// The backup cannot be read. The cause's message includes the remedy.
    #[error("cannot start from the backup: {0}")]
    BackupUnavailable(String),
    #[error("cannot start from the backup: {cause}. Choose what to restore with `{restore}`")]
    BackupUnusable { cause: String, restore: String },
    #[error(
        "cannot start from the snapshot: {cause}. Correct that, or replace it with `coracle \
         restore SOURCE --data-dir={data_dir}`"
    )]
    SnapshotUnusable { cause: String, data_dir: String },
}

impl BlockedReason {
    /// The reason that the operator should act on first.
    pub(super) fn most_important(
        reasons: impl IntoIterator<Item = BlockedReason>,
    ) -> Option<BlockedReason> {
        use BlockedReason::*;
        reasons.into_iter().min_by_key(|reason| match reason {
            // These reasons rank first, because they name the member that blocks startup.
            FlagMismatch { .. } | CannotReachItself { .. } | RestoredWithoutLeader => 0,
            OnlyRejectingMembers { .. } => 1,
            FormerCluster { .. } | ContactedByPeer(_) => 2,
            PeerHasData(_) => 3,
            NotConfirmedEmpty { .. } => 4,
            // These reasons rank last: they follow from other reasons, or only refer to another
            // member's log.
            NoQuorumResponse(_) | UrlHangs(_) | NoLeader { .. } => 6,
            InitialMemberWaiting { .. } | AwaitingFirstMember(_) | PeerMayHaveBackup(_) => 7,
            _ => 5,
        })
    }

    /// Whether the wait would end if a majority responded.
    pub(super) fn awaits_majority(&self) -> bool {
        use BlockedReason::*;
        matches!(self, NoLeader { .. } | FormerCluster { .. } | ContactedByPeer(_) | PeerHasData(_))
    }

    /// The reason to wait for the former peers in `awaited`; `None` if there are none.
    pub(super) fn former_cluster<'a>(
        flags: &JoinFlags,
        mut awaited: impl Iterator<Item = &'a FormerPeer>,
    ) -> Option<BlockedReason> {
        let first = awaited.next()?;
        let witnesses = match awaited.count() {
            0 => first.to_string(),
            more => format!("{first}, and {more} more"),
        };
        Some(BlockedReason::FormerCluster { witnesses, data_dir: shell_quote(&flags.data_dir) })
    }

    /// The reason for a backup that cannot be restored as is. `choice` holds the `coracle restore`
    /// flags that select a point in time.
    pub(crate) fn backup_unusable(flags: &JoinFlags, cause: String, choice: &str) -> BlockedReason {
        BlockedReason::BackupUnusable {
            cause,
            restore: format!("{} {choice}", restore_command(flags)),
        }
    }

    /// The reason why the backup destination prevents an empty cluster; `None` if it is unused.
    pub(crate) fn destination(
        flags: &JoinFlags,
        result: &DestinationProbeResult,
    ) -> Option<BlockedReason> {
        let (destination, restore) = (flags.backup_to.clone(), restore_command(flags));
        match result.clone() {
            DestinationProbeResult::Unused => None,
            DestinationProbeResult::Used => {
                Some(BlockedReason::DestinationUsed { destination, restore })
            }
            DestinationProbeResult::Unreadable(cause) => {
                Some(BlockedReason::DestinationUnreadable { destination, cause, restore })
            }
        }
    }

    pub(crate) fn snapshot_unusable(flags: &JoinFlags, cause: String) -> BlockedReason {
        BlockedReason::SnapshotUnusable { cause, data_dir: shell_quote(&flags.data_dir) }
    }
}

/// The `coracle restore` command that restores the backup into this waiting member.
pub(super) fn restore_command(flags: &JoinFlags) -> String {
    let (source, data_dir) = (shell_quote(&flags.backup_to), shell_quote(&flags.data_dir));
    format!("coracle restore {source} --data-dir={data_dir}")
}

/// A `coracle ctl` command for the member at `url`, since the waiting member's own client port is
/// closed.
pub(crate) fn ctl_command(command: &str, url: &str) -> String {
    format!("coracle ctl {command} --endpoints={}", shell_quote(url))
}

pub(super) fn remove_command(member: &Member, url: &str) -> String {
    ctl_command(&format!("member remove {:x}", member.id), url)
}

/// The member's name or ID, and its peer URLs.
pub(super) fn describe_member(member: &Member) -> String {
    format!("{} ({})", name_or_id(member), member.peer_ur_ls.join(","))
}

pub(super) fn name_or_id(member: &Member) -> String {
    match member.name.as_str() {
        "" => format!("{:x}", member.id),
        name => name.to_owned(),
    }
}
