//! `--force-new-cluster`: after quorum loss, one member continues alone with its data. FS-04.

use std::collections::BTreeSet;
use std::io;

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::{EntryPayload, RaftLogReader};

use super::log::{LogStore, RaftLog};
use super::snapshot::load_applied;
use crate::backend::Backend;
use crate::error::Fatal;
use crate::raft::types::{
    AsyncRuntime, CommittedLeaderId, Entry, LogId, Membership, TypeConfig, Vote,
};

/// Whether a member other than `own_id` is a voter in the applied membership of `backend`, or in a
/// later one in `log`. Such a member may have committed entries that this one lacks.
pub fn has_other_voters(log: &LogStore, backend: &Backend, own_id: u64) -> Result<bool, Fatal> {
    let (applied, stored) = load_applied(backend)?;
    let has_other = |membership: &Membership| membership.voter_ids().any(|id| id != own_id);
    let mut found = has_other(stored.membership());
    log.reader().visit_from(applied.map_or(0, |id| id.index + 1), &mut |entry| {
        found |= matches!(&entry.payload, EntryPayload::Membership(it) if has_other(it));
    })?;
    Ok(found)
}

/// Appends a membership with only `own_id` to the log, in a term above all earlier ones. openraft
/// uses the last membership in the log, committed or not, so the member can then elect itself and
/// commit the log. This also commits entries that were not known to be committed, which etcd
/// drops, although their clients may have been told that they succeeded.
///
/// The log may end before `applied` if the state came from a snapshot, either sent by a leader or
/// restored with `utl snapshot restore`. The log then continues after `applied`.
///
/// Returns false if the member has neither a log nor a state.
pub async fn force_single_voter<R: AsyncRuntime>(
    log: &LogStore,
    own_id: u64,
    applied: Option<LogId>,
) -> io::Result<bool> {
    let mut log = RaftLog::<R>::new(log.clone());
    let logged = log.get_log_state().await?.last_log_id;
    let last = match (logged, applied) {
        (None, None) => return Ok(false),
        (Some(logged), None) => logged,
        (Some(logged), Some(applied)) if logged.index >= applied.index => logged,
        (_, Some(applied)) => {
            log.purge(applied).await?;
            applied
        }
    };
    let voted = log.read_vote().await?.map_or(0, |vote| vote.leader_id.term);
    let term = voted.max(last.leader_id.term) + 1;
    log.save_vote(&Vote::new(term, own_id)).await?;
    let alone = Membership::new_with_defaults(vec![BTreeSet::from([own_id])], []);
    let log_id = LogId { leader_id: CommittedLeaderId::new(term), index: last.index + 1 };
    let entry = Entry { log_id, payload: EntryPayload::Membership(alone) };
    let (done, durable) = TypeConfig::<R>::oneshot();
    log.append([entry], IOFlushed::signal(done)).await?;
    durable.await.map_err(|_| io::Error::other("the log's worker is gone"))??;
    Ok(true)
}
