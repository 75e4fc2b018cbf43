//! Which cluster a member belongs to, and whom it believes about that.
//!
//! 1. **Evidence is kept.** A member without data may hear of a cluster that lists it: from a table
//!    that its flags lead to, or from a caller whose greeting has the IDs of its flags. It stores
//!    that cluster's other members, the *witnesses* ([`evidence`]). From then on it begins no
//!    cluster, restores none, and adds itself to no other. That ends when all witnesses answer that
//!    they no longer have the data, or when the operator deletes the file. If two clusters answer,
//!    it returns to the one that has the IDs of its flags, or waits ([`admission`]).
//! 2. **A stranger has no lasting effect.** Any other caller holds a decision up only while it
//!    calls. A running member believes "you were removed" only on a connection that it has dialled,
//!    and a member with `--force-new-cluster` dials no lost member. A peer of another origin is
//!    dialled again every few seconds. An unlisted member that was outvoted is forgotten once it is
//!    silent, but silence ends no refusal. The transport and the core's comparison apply this.
//! 3. **A member that refuses clients decides nothing.** It takes no snapshot. Its table shows that
//!    it has data, but no member takes its identity from it, or waits for it beside a majority.
//!    It counts for no quorum when the voters change, and `coracle ctl` prefers other endpoints.
//! 4. **Data counts more than flags, and a contradiction is reported.** After each start, a member
//!    with data asks where `--join` leads ([`leads_elsewhere`]), and the backup's writer looks for
//!    writes that the cluster lacks. Neither delays or stops the member.
//! 5. **Each wait has one [`Reason`], which names the way out.** Only the answer "empty" shows that
//!    a member is empty. An open connection or a timeout at a URL of `--join` shows nothing, so no
//!    cluster begins meanwhile, unless the process that owns this URL has answered "empty". Only
//!    evidence of a lost majority leads to the advice to force a new cluster ([`quorum`]).
//! 6. **An initial member joins only its own cluster**: one that has the ID of its flags, or
//!    another member of `--initial-cluster`. So a rehearsal with production's `--join` waits.
//! 7. **A handover replaces the backup**, and the wait for the members that the backup lists. The
//!    operator has chosen that state. All other conditions for a new cluster still hold.
//!
//! The functions here read no clock, file or socket. `server::join` asks the [`questions`], puts
//! the answers into [`Learned`], and takes the [`Step`] that [`decide`] returns. `model` does the
//! same for machines that lose disks and messages.

mod admission;
mod dry_run;
mod evidence;
mod founding;
mod learned;
#[cfg(test)]
mod model;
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
pub(crate) use self::evidence::{Evidence, Witness};
pub(crate) use self::learned::{
    BackupAnswer, BackupEnd, ClientAnswer, Learned, PeerAnswer, Question, Received, Staged, Table,
    has_scheme_of, questions,
};
pub(crate) use self::quorum::not_added;
pub(crate) use self::reason::{Reason, ctl};

/// What the flags of a member without data say.
#[derive(Clone, Default)]
pub(crate) struct Flags {
    pub(crate) name: String,
    pub(crate) peer_urls: Vec<String>,
    pub(crate) join_urls: Vec<String>,
    /// The members of `--initial-cluster` in the order of their names, and their cluster's ID.
    pub(crate) founders: Vec<Member>,
    pub(crate) cluster_id: u64,
    /// This member's ID among the founders.
    pub(crate) founder_id: Option<u64>,
    /// Whether it takes part in beginning a cluster, and whether that may be an empty one.
    pub(crate) may_found: bool,
    pub(crate) may_begin_empty: bool,
    pub(crate) starts_from_backup: bool,
    pub(crate) starts_from_snapshot: bool,
    /// A folder within the data directory that has the data of etcd.
    pub(crate) etcds_data: Option<String>,
    pub(crate) max_learners: usize,
    /// The times within which a former peer calls: one that leads, and any.
    pub(crate) leader_calls_within: Duration,
    pub(crate) peer_calls_within: Duration,
    /// These two are for the commands in a [`Reason`].
    pub(crate) data_dir: String,
    pub(crate) backup_to: String,
}

impl Flags {
    /// Whether a cluster that has this member under these IDs has begun from these flags. A
    /// restored cluster has another ID, but the same members.
    pub(crate) fn fit(&self, ids: MemberIdentity) -> bool {
        ids.cluster_id == self.cluster_id || Some(ids.member_id) == self.founder_id
    }

    fn other_founders(&self) -> impl Iterator<Item = &Member> {
        self.founders.iter().filter(|it| Some(it.id) != self.founder_id)
    }
}

/// What a member without data does next.
#[derive(Debug, PartialEq)]
pub(crate) enum Step {
    /// Takes the record that a cluster has for it.
    Return(Box<Listing>),
    /// Has itself added as a learner, through this client URL.
    Join(String),
    /// Takes its place in the cluster that the first founder has just begun. An empty cluster needs
    /// no listing, because the flags determine its IDs.
    Follow(Option<Box<Listing>>),
    /// Begins an empty cluster.
    Begin,
    /// Reads the end of the backup into a temporary folder.
    Stage,
    /// Keeps what it has staged, and begins a cluster with that.
    Restore,
    /// Begins a cluster with the snapshot that it receives.
    Import,
    /// Without a reason, the wait is part of an ordinary start.
    Wait(Option<Reason>),
    /// The flags are wrong.
    Exit(Reason),
}

/// A cluster's table, and this member's record in it.
#[derive(Debug, PartialEq)]
pub(crate) struct Listing {
    pub(crate) table: MembersResponse,
    pub(crate) record: Member,
}

/// The next step. `learned.evidence` must be [up to date](Evidence::after).
pub(crate) fn decide(flags: &Flags, learned: &Learned) -> Step {
    match next_step(flags, learned) {
        Step::Wait(Some(reason)) if reason.awaits_majority() => {
            // The missing answer may be that of a majority.
            let is_known = learned.has_heard_all(flags);
            Step::Wait(is_known.then(|| quorum::lost_majority(flags, learned).unwrap_or(reason)))
        }
        step => step,
    }
}

fn next_step(flags: &Flags, learned: &Learned) -> Step {
    let joining = admission::decide(flags, learned);
    if !flags.may_found || matches!(joining, Step::Return(_) | Step::Exit(_)) {
        return joining;
    }
    match (joining, founding::decide(flags, learned)) {
        (Step::Wait(reason), Step::Wait(_)) if learned.majorities().next().is_some() => {
            Step::Wait(reason)
        }
        (Step::Wait(one), Step::Wait(other)) => {
            Step::Wait(Reason::most_important(one.into_iter().chain(other)))
        }
        (joining, Step::Wait(_)) => joining,
        (joining, founding) => {
            let begins = matches!(founding, Step::Begin | Step::Restore | Step::Import);
            assert!(!begins || learned.evidence.is_empty(), "no cluster begins against evidence");
            assert!(!begins || matches!(joining, Step::Wait(_)), "or beside one that answers");
            founding
        }
    }
}

/// Whether a member without `--join` begins the cluster of its flags, waits or exits.
pub(crate) fn decide_without_join(flags: &Flags, learned: &Learned) -> Step {
    let table = |witness: &Witness| learned.table_at(&witness.peer_urls);
    // Without `--join`, a wiped witness may form the cluster anew instead of answering "empty".
    let awaited = || learned.awaited().filter(|it| !table(it).is_some_and(|it| it.awaits(flags)));
    match Reason::former_cluster(flags, awaited()) {
        Some(reason) if awaited().any(|witness| table(witness).is_some()) => Step::Exit(reason),
        Some(reason) => Step::Wait(Some(reason)),
        None => Step::Begin,
    }
}

/// What a running member says about itself.
pub(crate) struct Introduction {
    pub(crate) ids: MemberIdentity,
    /// `None` if its table may be outdated.
    pub(crate) members: Option<Vec<Member>>,
    /// The entries that it had applied before and after the call to the other member.
    pub(crate) applied: RangeInclusive<u64>,
}

/// Whether the member `other`, which answers at a URL of `--join`, is outside the cluster of `own`.
/// `None` if that cannot be told yet.
pub(crate) fn leads_elsewhere(own: &Introduction, other: &Introduction) -> Option<bool> {
    if other.ids.cluster_id != own.ids.cluster_id {
        return Some(true);
    }
    // A clone has the same IDs, but it has published its own name and URLs, or has other entries.
    let published = |members: &[Member]| {
        let record = members.iter().find(|it| it.id == other.ids.member_id)?;
        Some((record.name.clone(), record.client_ur_ls.clone()))
    };
    let is_listed = published(own.members.as_ref()?) == published(other.members.as_ref()?);
    let is_twin = other.ids == own.ids && !own.applied.contains(other.applied.end());
    Some(!is_listed || is_twin)
}
