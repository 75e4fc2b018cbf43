//! The join policy: decides which cluster a member belongs to, and what evidence it trusts.
//!
//! 1. **Evidence is persisted.** A member without data may learn of a cluster that lists it: from a
//!    member table that its flags point to, or from an incoming peer whose `Hello` has the IDs that
//!    its flags imply. It stores that cluster's other members, its *former peers* ([`evidence`]).
//!    From then on it does not bootstrap or restore a cluster, or join a different one. That ends
//!    when all former peers report that they no longer have the data, or when the operator deletes
//!    the file. If two clusters respond, it rejoins the one with the IDs that its flags imply, or
//!    waits ([`admission`]).
//! 2. **An unknown peer has no lasting effect.** Any other incoming peer delays a decision only
//!    while it keeps connecting. A running member trusts a removal notice only on a connection that
//!    it has dialled, and a member with `--force-new-cluster` does not dial the lost members. A
//!    peer with a different cluster origin is redialled every few seconds. An unlisted member that
//!    was outvoted is forgotten once it stops responding, but a peer's silence never makes a member
//!    resume serving clients. The transport and the core's divergence detection apply this rule.
//! 3. **A member that rejects clients is not authoritative.** It takes no snapshot. Its member
//!    table shows that it has data, but no member takes its identity from that table, or waits for
//!    this member if a majority responds. It does not count toward the quorum in membership
//!    changes, and `coracle ctl` prefers other endpoints.
//! 4. **Data overrides flags, and a contradiction is reported.** After each start, a member with
//!    data checks where `--join` points ([`is_foreign_member`]), and the backup writer looks for
//!    writes that the cluster lacks. Neither delays or stops the member.
//! 5. **Each wait has one [`BlockedReason`], which names the remedy.** Only an explicit "empty"
//!    response shows that a member is empty. An open connection or a timeout at a `--join` URL is
//!    inconclusive, so no cluster is bootstrapped meanwhile, unless the process that owns this URL
//!    has responded "empty". Forcing a new cluster is advised only on evidence of quorum loss
//!    ([`quorum`]).
//! 6. **An initial member joins only its own cluster**: one that has the ID that its flags imply,
//!    or that contains another member of `--initial-cluster`. So a test cluster that is started
//!    with production's `--join` URLs waits instead of joining production.
//! 7. **A state handed over by `coracle restore` takes precedence over the backup.** The member
//!    then does not wait for the members that the backup lists, because the operator has chosen
//!    that state. All other conditions for a new cluster still apply.
//! 8. **No empty cluster replaces one that has a backup.** Each initial member first reads its
//!    `--backup-to`, which must have no generation. `--force-bootstrap` overrides this, and the
//!    wait for silent initial members, but no evidence of a member with data.
//!
//! The functions here read no clock, file or socket. `server::join` runs the [`required_probes`],
//! collects their results in [`ProbeResults`], and executes the [`JoinStep`] that [`decide`]
//! returns. `model` does the same for simulated machines that lose disks and messages.

mod admission;
mod bootstrap;
mod dry_run;
mod evidence;
#[cfg(test)]
mod model;
mod probes;
mod quorum;
mod reason;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;
use std::time::Duration;

use coracle_core::api::coraclepb::MembersResponse;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::MemberIdentity;

pub(crate) use self::dry_run::DryRun;
pub(crate) use self::evidence::{FormerPeer, MembershipEvidence};
pub(crate) use self::probes::{
    BackupEnd, BackupProbeResult, ClientProbeResult, DestinationProbeResult, MemberTableView,
    PeerProbeResult, Probe, ProbeResults, ReceivedState, StagedBackup, has_scheme_of,
    required_probes,
};
pub(crate) use self::quorum::add_failure_reason;
pub(crate) use self::reason::{BlockedReason, ctl_command};

/// The flags of a member without data, as inputs to the join policy.
#[derive(Clone, Default)]
pub(crate) struct JoinFlags {
    pub(crate) name: String,
    pub(crate) peer_urls: Vec<String>,
    pub(crate) join_urls: Vec<String>,
    /// The members of `--initial-cluster` in the order of their names, and their cluster's ID.
    pub(crate) initial_members: Vec<Member>,
    pub(crate) cluster_id: u64,
    /// This member's ID, if it is one of the initial members.
    pub(crate) initial_member_id: Option<u64>,
    /// Whether this member takes part in bootstrapping a cluster, and whether that cluster may be
    /// empty.
    pub(crate) may_bootstrap: bool,
    pub(crate) may_bootstrap_empty: bool,
    pub(crate) starts_from_backup: bool,
    pub(crate) starts_from_snapshot: bool,
    pub(crate) force_bootstrap: bool,
    /// A subdirectory of the data directory that contains etcd data, if any.
    pub(crate) etcd_data_dir: Option<String>,
    pub(crate) max_learners: usize,
    /// How long to listen before assuming that no former peer will connect to this member: the
    /// first timeout covers a leader, the second a peer in any role.
    pub(crate) leader_contact_timeout: Duration,
    pub(crate) peer_contact_timeout: Duration,
    /// The data directory and the backup destination, for the commands that a [`BlockedReason`]
    /// suggests.
    pub(crate) data_dir: String,
    pub(crate) backup_to: String,
}

impl JoinFlags {
    /// Whether a cluster that lists this member under `ids` was bootstrapped from these flags. A
    /// restored cluster has a new cluster ID, but the same member IDs.
    pub(crate) fn matches(&self, ids: MemberIdentity) -> bool {
        ids.cluster_id == self.cluster_id || Some(ids.member_id) == self.initial_member_id
    }

    /// Whether this member must find its backup destination unused before it takes part in an
    /// empty cluster. With `--start-from-…`, other rules prevent that cluster.
    pub(crate) fn checks_destination(&self) -> bool {
        let is_exempt =
            self.force_bootstrap || self.starts_from_backup || self.starts_from_snapshot;
        self.may_bootstrap && self.may_bootstrap_empty && !self.backup_to.is_empty() && !is_exempt
    }

    pub(crate) fn other_initial_members(&self) -> impl Iterator<Item = &Member> {
        self.initial_members.iter().filter(|it| Some(it.id) != self.initial_member_id)
    }
}

/// What a member without data does next.
#[derive(Debug, PartialEq)]
pub(crate) enum JoinStep {
    /// Rejoin a cluster that already lists this member, adopting that record.
    Rejoin(Box<MemberListing>),
    /// Ask the cluster to add this member as a learner, through this client URL.
    Join(String),
    /// Join the cluster that the first initial member has just bootstrapped. The listing is `None`
    /// for an empty cluster, because the flags determine its IDs.
    JoinBootstrapped(Option<Box<MemberListing>>),
    /// Bootstrap an empty cluster.
    BootstrapEmpty,
    /// Restore the backup's latest state into a temporary directory.
    StageBackup,
    /// Commit the staged backup, and bootstrap a cluster from it.
    RestoreBackup,
    /// Bootstrap a cluster from the received snapshot.
    ImportSnapshot,
    /// Wait and probe again. Without a reason, the wait is part of a normal start.
    Wait(Option<BlockedReason>),
    /// Exit, because the flags are wrong.
    Exit(BlockedReason),
}

/// A cluster's member table, and this member's record in it.
#[derive(Debug, PartialEq)]
pub(crate) struct MemberListing {
    pub(crate) table: MembersResponse,
    pub(crate) record: Member,
}

/// Decides the next step. `results.evidence` must be [up to date](MembershipEvidence::updated).
pub(crate) fn decide(flags: &JoinFlags, results: &ProbeResults) -> JoinStep {
    match next_step(flags, results) {
        JoinStep::Wait(Some(reason)) if reason.awaits_majority() => {
            // Give no reason while a probe is outstanding: it may yet find a majority.
            let is_known = results.is_complete(flags);
            JoinStep::Wait(
                is_known.then(|| quorum::quorum_loss_advice(flags, results).unwrap_or(reason)),
            )
        }
        step => step,
    }
}

fn next_step(flags: &JoinFlags, results: &ProbeResults) -> JoinStep {
    let joining = admission::decide(flags, results);
    if !flags.may_bootstrap || matches!(joining, JoinStep::Rejoin(_) | JoinStep::Exit(_)) {
        return joining;
    }
    match (joining, bootstrap::decide(flags, results)) {
        (JoinStep::Wait(reason), JoinStep::Wait(_)) if results.quorum_tables().next().is_some() => {
            JoinStep::Wait(reason)
        }
        (JoinStep::Wait(one), JoinStep::Wait(other)) => {
            JoinStep::Wait(BlockedReason::most_important(one.into_iter().chain(other)))
        }
        (joining, JoinStep::Wait(_)) => joining,
        (joining, bootstrapping) => {
            let bootstraps = matches!(
                bootstrapping,
                JoinStep::BootstrapEmpty | JoinStep::RestoreBackup | JoinStep::ImportSnapshot
            );
            assert!(
                !bootstraps || results.evidence.is_empty(),
                "no cluster begins against evidence"
            );
            assert!(
                !bootstraps || matches!(joining, JoinStep::Wait(_)),
                "or beside one that answers"
            );
            bootstrapping
        }
    }
}

/// Decides whether a member without `--join` bootstraps the cluster that its flags describe, waits
/// or exits.
pub(crate) fn decide_without_join(flags: &JoinFlags, results: &ProbeResults) -> JoinStep {
    let table = |peer: &FormerPeer| results.table_at(&peer.peer_urls);
    // Do not wait for a former peer whose new cluster awaits this member's first start: without
    // `--join`, a wiped peer may bootstrap again instead of responding "empty".
    let awaited = || {
        results
            .peers_with_data()
            .filter(|it| !table(it).is_some_and(|it| it.awaits_first_start(flags)))
    };
    match BlockedReason::former_cluster(flags, awaited()) {
        Some(reason) if awaited().any(|peer| table(peer).is_some()) => JoinStep::Exit(reason),
        Some(reason) => JoinStep::Wait(Some(reason)),
        None => JoinStep::BootstrapEmpty,
    }
}

/// The IDs, member table and applied index that a running member reports.
pub(crate) struct MemberSelfReport {
    pub(crate) ids: MemberIdentity,
    /// The member table as this member sees it; `None` if it may be stale.
    pub(crate) members: Option<Vec<Member>>,
    /// The member's applied index, before and after the call to the other member.
    pub(crate) applied: RangeInclusive<u64>,
}

/// Whether the member `other`, which responds at a `--join` URL, is outside the cluster of `own`.
/// `None` if that cannot be determined yet.
pub(crate) fn is_foreign_member(own: &MemberSelfReport, other: &MemberSelfReport) -> Option<bool> {
    if other.ids.cluster_id != own.ids.cluster_id {
        return Some(true);
    }
    // A member started from a copy of the data has the same IDs. Detect it by a different published
    // name or client URLs, or by a different applied index.
    let published = |members: &[Member]| {
        let record = members.iter().find(|it| it.id == other.ids.member_id)?;
        Some((record.name.clone(), record.client_ur_ls.clone()))
    };
    let is_listed = published(own.members.as_ref()?) == published(other.members.as_ref()?);
    let is_duplicate = other.ids == own.ids && !own.applied.contains(other.applied.end());
    Some(!is_listed || is_duplicate)
}
