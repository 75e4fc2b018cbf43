//! `inspect`: describes a stopped member, to help an operator choose which to recover from.

use std::fmt;
use std::path::Path;

use coracle_api::go::quote;
use coracle_backup::time;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::node::Divergence;
use coracle_ctl::args::ParsedArgs;
use serde::Serialize;

use super::source::{StoppedMember, count_keys};
use super::{DataDir, Failure, single_argument, wants_json};

/// The output of `inspect`: the member's state after applying all entries that it knows to be
/// committed. IDs are hexadecimal, as in logs.
#[derive(Serialize)]
struct MemberReport {
    /// The member's name, or empty if it is not in the member table.
    name: String,
    member_id: String,
    cluster_id: String,
    /// The random ID of the cluster's bootstrap, which distinguishes separately bootstrapped
    /// clusters with equal IDs. Data written before 0.4.0 has none.
    origin: Option<String>,
    is_removed: bool,
    members: Vec<ListedMember>,
    term: u64,
    last_log_index: u64,
    last_log_term: u64,
    committed_index: u64,
    /// The last log index applied to the database. Later committed entries are only in the WAL.
    applied_index: u64,
    /// The number of entries after the committed index. They may have been acknowledged to clients.
    uncommitted_entries: usize,
    revision: i64,
    /// The compact revision, or 0 if the store was never compacted.
    compact_revision: i64,
    keys: u64,
    /// When `revision` was written. Data written before 0.3.0 has no time.
    last_write: Option<String>,
    differences: Vec<DivergedMember>,
    /// Whether the state was recovered, and its revision has yet to be raised.
    is_recovery_pending: bool,
}

/// A peer whose data this member has found to diverge from its own.
#[derive(Serialize)]
struct DivergedMember {
    id: String,
    name: String,
    since: String,
    evidence: String,
    /// Whether the peer is outvoted, because a majority agrees with the inspected member.
    is_outvoted: bool,
}

#[derive(Serialize)]
struct ListedMember {
    id: String,
    name: String,
    peer_urls: Vec<String>,
    is_learner: bool,
}

pub(super) fn inspect(parsed: &ParsedArgs) -> Result<String, Failure> {
    let root = single_argument(parsed, "inspect requires exactly one argument: a data directory")?;
    let is_json = wants_json(parsed)?;
    let wal_dir = Some(parsed.text("wal-dir")).filter(|path| !path.is_empty());
    let dir = DataDir::new(Path::new(&root), wal_dir.map(Path::new));
    let report = MemberReport::from_stopped_member(&StoppedMember::open(&dir, parsed)?)?;
    match is_json {
        true => Ok(serde_json::to_string(&report).map_err(Failure::error)? + "\n"),
        false => Ok(report.to_string()),
    }
}

impl MemberReport {
    fn from_stopped_member(member: &StoppedMember) -> Result<MemberReport, Failure> {
        let StoppedMember { identity, replayed, divergences } = member;
        let raft = &replayed.raft;
        let store = &replayed.state.store;
        let record = raft.members.iter().find(|member| member.id == identity.member_id);
        let revision = store.current_revision();
        Ok(MemberReport {
            name: record.map(|member| member.name.clone()).unwrap_or_default(),
            member_id: format!("{:x}", identity.member_id),
            cluster_id: format!("{:x}", identity.cluster_id),
            origin: replayed.state.lineage.origin().map(|origin| format!("{origin:016x}")),
            differences: divergences.iter().map(DivergedMember::from_divergence).collect(),
            is_recovery_pending: replayed.state.recoveries.is_pending(),
            is_removed: raft.removed.contains(&identity.member_id),
            members: raft.members.iter().map(ListedMember::from_member).collect(),
            term: raft.term,
            last_log_index: replayed.last_index(),
            last_log_term: replayed.last_term(),
            committed_index: raft.applied_index,
            applied_index: replayed.stored_index,
            uncommitted_entries: replayed.uncommitted_count(),
            revision,
            compact_revision: store.compact_revision().max(0),
            keys: count_keys(store),
            last_write: replayed.state.timeline.time_of(revision)?.ok().map(time::format_millis),
        })
    }
}

impl DivergedMember {
    fn from_divergence(divergence: &Divergence) -> DivergedMember {
        DivergedMember {
            id: format!("{:x}", divergence.member.id),
            name: divergence.member.name.clone(),
            since: time::format_millis(divergence.unix_millis),
            evidence: divergence.finding.describe(),
            is_outvoted: divergence.is_outvoted,
        }
    }
}

impl ListedMember {
    fn from_member(member: &Member) -> ListedMember {
        ListedMember {
            id: format!("{:x}", member.id),
            name: member.name.clone(),
            peer_urls: member.peer_ur_ls.clone(),
            is_learner: member.is_learner,
        }
    }
}

impl fmt::Display for MemberReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut row = |label: &str, text: String| writeln!(out, "{label:18}{text}");
        let removed = if self.is_removed { ", removed from the cluster" } else { "" };
        row("member:", format!("{} {}{removed}", self.member_id, quote(self.name.as_bytes())))?;
        row("cluster:", self.cluster_id.clone())?;
        row("origin:", self.origin.clone().unwrap_or_else(|| "not recorded".to_owned()))?;
        for DivergedMember { id, name, since, evidence, is_outvoted } in &self.differences {
            let name = quote(name.as_bytes());
            let majority = if *is_outvoted { "a majority" } else { "no majority" };
            let text = format!(
                "{id} {name} since {since}: {evidence}; {majority} agrees with this member"
            );
            row("differs from:", text)?;
        }
        for member in &self.members {
            let name = quote(member.name.as_bytes());
            let urls = member.peer_urls.join(",");
            let label = if member.is_learner { "learner:" } else { "voter:" };
            row(label, format!("{} {name} {}", member.id, urls.escape_debug()))?;
        }
        row("term:", self.term.to_string())?;
        row("last log index:", format!("{} (term {})", self.last_log_index, self.last_log_term))?;
        row("committed index:", self.committed_index.to_string())?;
        let in_log = match self.applied_index < self.committed_index {
            true => " (the later committed entries were read from the log)",
            false => "",
        };
        row("applied index:", format!("{}{in_log}", self.applied_index))?;
        let skipped = match self.uncommitted_entries {
            0 => "",
            _ => " (not known to be committed, and not counted below; they may be acknowledged)",
        };
        row("further entries:", format!("{}{skipped}", self.uncommitted_entries))?;
        let pending = match self.is_recovery_pending {
            true => " (recovered; no leader has raised it yet)",
            false => "",
        };
        row("revision:", format!("{}{pending}", self.revision))?;
        row("compact revision:", self.compact_revision.to_string())?;
        row("keys:", self.keys.to_string())?;
        row("last write:", self.last_write.clone().unwrap_or_else(|| "not recorded".to_owned()))
    }
}
