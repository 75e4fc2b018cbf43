//! Why a member without data waits or exits: one cause, and then the next step.
//!
//! A step is a flag or a command of Coracle, because the image has no shell.

use coracle_core::api::etcdserverpb::Member;
use coracle_core::node::DEFAULT_PEER_URL;
use coracle_tools::utl::shell_word;

use super::{Flags, Witness};

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum Reason {
    #[error("no member with a majority responds ({0}). Start the cluster, or correct --join")]
    NoMember(String),
    #[error(
        "no member with a majority responds ({0}), and no cluster is bootstrapped while a --join \
         URL hangs. Make it reachable; if it has no member, remove it"
    )]
    UrlHangs(String),
    #[error("no member with a majority responds ({cause}). If this persists, run `{diagnose}`")]
    NoLeader { cause: String, diagnose: String },
    /// The only reason that names `--force-new-cluster`.
    #[error(
        "{survivors} has data, but no majority without {missing}. If that data is permanently \
         lost, restart {chosen} once with --force-new-cluster (if it still has that flag, first \
         without)"
    )]
    LostMajority { survivors: String, missing: String, chosen: String },
    #[error(
        "{one} and {other} have the data of different clusters. Stop the outdated one; after an \
         incomplete restore, also stop this member, and run the same `coracle restore` on both"
    )]
    PartlyRestored { one: String, other: String },
    #[error("only members that reject clients respond. Run `{diagnose}`")]
    OnlyRefusing { diagnose: String },
    #[error(
        "{0}; joining needs a user with the root role: specify --join-user and --join-password, \
         --root-password-file, or that user's --join-cert and --join-key"
    )]
    Refused(String),
    #[error(
        "two clusters respond: {one}, and {other}. Leave only the right one in --join, and stop \
         the other if it lists this member"
    )]
    TwoClusters { one: String, other: String },
    #[error(
        "--join points to {0}, which has no other member of --initial-cluster. Correct --join, or \
         remove --initial-cluster to join that cluster"
    )]
    Unrelated(String),
    #[error(
        "this member's former cluster may still have its data: {witnesses}. Start that member; if \
         it is gone for good, run `coracle utl forget-cluster --data-dir={data_dir}`"
    )]
    FormerCluster { witnesses: String, data_dir: String },
    #[error(
        "{0} has data and is connecting to this member, but --join reaches no majority of its \
         cluster. Add its client URL to --join, or stop it if it is from another cluster"
    )]
    Called(String),
    #[error(
        "the cluster lists {0}, but has not connected to this process. Make that URL reach this \
         member from the other members"
    )]
    NotCalled(String),
    #[error(
        "no member responds at its peer URL ({0}). Check the firewall and the peer certificates; \
         Coracle cannot join an etcd cluster"
    )]
    NoPeer(String),
    #[error(
        "this member cannot reach itself at {urls} ({cause}). Make --listen-peer-urls and the peer \
         certificate match that URL"
    )]
    CannotReachItself { urls: String, cause: String },
    #[error(
        "another process is the member at {0}; give this one its own --name and \
         --initial-advertise-peer-urls"
    )]
    Twin(String),
    #[error(
        "this member's peer URLs are those of {member}; start it with --name={name} to take that \
         member's place, or give it its own --initial-advertise-peer-urls"
    )]
    OtherName { member: String, name: String },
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
    LearnerInTheWay { member: String, remove: String },
    #[error(
        "the cluster cannot add a member while {member} is down. Start it; if it is gone for good, \
         run `{remove}`"
    )]
    VoterDown { member: String, remove: String },
    #[error("the cluster has not added this member ({cause}). If this persists, run `{diagnose}`")]
    NotAdded { cause: String, diagnose: String },

    #[error(
        "{member} has not confirmed that it is empty ({cause}). Start it; if it is gone for good, \
         remove it from --initial-cluster on all members"
    )]
    NotEmpty { member: String, cause: String },
    #[error("{member} {difference}. Set the same value on all members")]
    OtherFlags { member: String, difference: String },
    #[error("{member} is waiting for {awaited}, which may have data. Follow the step in its log")]
    FounderWaits { member: String, awaited: String },
    #[error(
        "{0} has data, but no majority of its cluster responds. Start the other members, and open \
         their client ports to this one"
    )]
    HasData(String),
    #[error("all members are empty, and {0} bootstraps the cluster. Follow the step in its log")]
    FirstBegins(String),
    #[error(
        "other members belong to a restored cluster that has no leader. Stop this member, and run \
         the same `coracle restore` here; if they have no data yet, empty their data directories"
    )]
    RestoredWithoutLeader,
    #[error(
        "all members are empty, and --initial-cluster-state=existing forbids an empty cluster. \
         Restart them with --start-from-snapshot to restore, or without that flag to start empty"
    )]
    EmptyForbidden,
    #[error(
        "{0} has the data of etcd, which an empty cluster would lack. Restart all members with \
         --start-from-snapshot, or this one with that directory as --data-dir"
    )]
    EtcdsData(String),
    #[error(
        "all members are empty, and --start-from-snapshot needs a snapshot. Run `coracle restore \
         SOURCE --data-dir={data_dir}` where this member runs; - reads a snapshot from standard \
         input"
    )]
    NeedsSnapshot { data_dir: String },
    #[error("the backup has disappeared. Put it back, or restart this member to start empty")]
    BackupDisappeared,
    #[error(
        "the backup lists another member, which may have newer data: {member} does not respond \
         ({cause}). Start it with --join; if it is gone for good, run `{restore}`"
    )]
    BackupLists { member: String, cause: String, restore: String },
    #[error(
        "the backup lists another member, which may have newer data: {0} is running. Stop it; for \
         a rehearsal, use --start-from-snapshot instead of --start-from-backup and --backup-to"
    )]
    BackupInUse(String),
    #[error("{0} cannot read its backup destination. Follow the step in its log")]
    BackupUnread(String),
    #[error(
        "{0} sees backup files that this member lacks. Give this member the same --backup-to, or a \
         copy of those files"
    )]
    SeesMoreBackup(String),
    /// The cause names the fix.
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

impl Reason {
    /// The one that the operator should act on first.
    pub(super) fn most_important(reasons: impl IntoIterator<Item = Reason>) -> Option<Reason> {
        use Reason::*;
        reasons.into_iter().min_by_key(|reason| match reason {
            // These name the member that blocks the start.
            OtherFlags { .. } | CannotReachItself { .. } | RestoredWithoutLeader => 0,
            OnlyRefusing { .. } => 1,
            FormerCluster { .. } | Called(_) => 2,
            HasData(_) => 3,
            NotEmpty { .. } => 4,
            // These follow from the others, or only refer to another member.
            NoMember(_) | UrlHangs(_) | NoLeader { .. } => 6,
            FounderWaits { .. } | FirstBegins(_) => 7,
            _ => 5,
        })
    }

    /// Whether it would end if a majority answered.
    pub(super) fn awaits_majority(&self) -> bool {
        use Reason::*;
        matches!(self, NoLeader { .. } | FormerCluster { .. } | Called(_) | HasData(_))
    }

    /// `None` without witnesses.
    pub(super) fn former_cluster<'a>(
        flags: &Flags,
        mut awaited: impl Iterator<Item = &'a Witness>,
    ) -> Option<Reason> {
        let first = awaited.next()?;
        let witnesses = match awaited.count() {
            0 => first.to_string(),
            more => format!("{first}, and {more} more"),
        };
        Some(Reason::FormerCluster { witnesses, data_dir: shell_word(&flags.data_dir) })
    }

    /// `choice` has the flags with which the operator selects a point in time.
    pub(crate) fn backup_unusable(flags: &Flags, cause: String, choice: &str) -> Reason {
        Reason::BackupUnusable { cause, restore: format!("{} {choice}", restore(flags)) }
    }

    pub(crate) fn snapshot_unusable(flags: &Flags, cause: String) -> Reason {
        Reason::SnapshotUnusable { cause, data_dir: shell_word(&flags.data_dir) }
    }
}

/// The command that hands the backup to this member.
pub(super) fn restore(flags: &Flags) -> String {
    let (source, data_dir) = (shell_word(&flags.backup_to), shell_word(&flags.data_dir));
    format!("coracle restore {source} --data-dir={data_dir}")
}

/// A command for the member at `url`. The waiting member's own client port is closed.
pub(crate) fn ctl(command: &str, url: &str) -> String {
    format!("coracle ctl {command} --endpoints={}", shell_word(url))
}

pub(super) fn removal(member: &Member, url: &str) -> String {
    ctl(&format!("member remove {:x}", member.id), url)
}

/// The member's name or ID, and its peer URLs.
pub(super) fn describe(member: &Member) -> String {
    format!("{} ({})", name(member), member.peer_ur_ls.join(","))
}

pub(super) fn name(member: &Member) -> String {
    match member.name.as_str() {
        "" => format!("{:x}", member.id),
        name => name.to_owned(),
    }
}
