//! Decides at startup whether the member continues from an older state, and marks the state if so.
//!
//! | the member | continues |
//! |---|---|
//! | is forced beside other members | if they allow it, with a raised revision |
//! | is forced at other peer URLs | as a copy, under a new cluster ID and with a raised revision |
//! | is the only voter, on a copy | with a raised revision |
//! | is the only voter, and has lost records | only if it is forced, with a raised revision |
//! | is one of several voters, on a copy | under rule 25 of [`crate::raft`] |

use std::time::Duration;

use futures_util::future::join_all;

use crate::api::etcdserverpb::Member;
use crate::apply::ReplicatedState;
use crate::backend::Backend;
use crate::cluster::{MemberIdentity, Members};
use crate::error::Fatal;
use crate::node::bootstrap::{fetch_members, peer_url_update};
use crate::node::config::NodeConfig;
use crate::node::repair::StartError;
use crate::platform::{Platform, Runtime};
use crate::protocol;
use crate::raft::storage::log::{CheckedLog, is_copied_log};
use crate::raft::storage::snapshot::load_applied;
use crate::raft::{LogStore, has_other_voters};
use crate::recovery::{
    ForceRejection, ForcedMember, PeerAnswer, RecoveryCause, RecoveryMark, stored_marks,
};

/// How many election timeouts a forced member waits for a peer's response. It also waits that long
/// for a peer to notice that its leader is gone.
const ASK_ELECTION_TIMEOUTS: u32 = 3;

/// What a starting member's files show, before its log is opened.
pub(super) struct Evidence {
    is_copy: bool,
    /// Whether older files were copied over a single member's directory. kubeadm rolls back like
    /// this. That replaces the log, but leaves a database file that a later defragmentation
    /// created.
    is_overwritten: bool,
    is_only_member: bool,
    /// The mark of a `--force-new-cluster` that was interrupted.
    resumed: Option<RecoveryMark>,
    /// The cluster ID that the member gives up, if it continues as a copy of its cluster.
    pub former_cluster_id: Option<u64>,
}

/// How the member starts.
pub(super) struct StartPlan {
    /// The mark to store, if this start begins a recovery.
    pub mark: Option<RecoveryMark>,
    /// Whether the member must make itself the only voter in its log.
    pub continues_alone: bool,
    /// Whether rule 25 applies.
    pub awaits_witnesses: bool,
}

/// The mark of an unfinished `--force-new-cluster`, which the next start completes even without the
/// flag: the member may have removed only some of the others.
pub(super) fn interrupted_force(backend: &Backend) -> Result<Option<RecoveryMark>, Fatal> {
    Ok(stored_marks(backend)?.into_iter().find(|mark| mark.cause() == RecoveryCause::Force))
}

impl Evidence {
    /// Examines the files, and gives `identity` a new cluster ID if the member is a forced copy.
    pub(super) async fn gather(
        config: &NodeConfig,
        platform: &dyn Platform,
        state: &ReplicatedState,
        identity: &mut MemberIdentity,
    ) -> Result<Evidence, Fatal> {
        let (disk, members) = (platform.disk(), &state.members);
        let is_only_member = members.list().len() == 1;
        let resumed = interrupted_force(&state.backend)?;
        let mut evidence = Evidence {
            is_copy: !config.assumes_durability && is_copied_log(&*disk),
            is_overwritten: is_only_member
                && Backend::has_older_database(&*disk)?
                && crate::wal::exists_on(&*disk)?,
            is_only_member,
            resumed,
            former_cluster_id: resumed.map(|mark| mark.former_cluster_id).filter(|id| *id != 0),
        };
        if config.force_new_cluster
            && resumed.is_none()
            && (evidence.is_copy || !is_only_member)
            && let Some(own) = members.get(identity.member_id)
            && let Some(update) = peer_url_update(config, &own)
            && !platform.transport().are_same_urls(&own.peer_ur_ls, &update.peer_ur_ls).await
        {
            let new = platform.random().max(1);
            evidence.former_cluster_id = Some(std::mem::replace(&mut identity.cluster_id, new));
        }
        Ok(evidence)
    }

    /// Whether the member may start with a log that lacks entries, because it would recover.
    pub(super) fn tolerates_loss(&self, config: &NodeConfig) -> bool {
        config.force_new_cluster || self.is_overwritten || (self.is_copy && self.is_only_member)
    }

    /// Fails if the member must not start on the log that was `checked`. Stores nothing.
    pub(super) async fn plan(
        &self,
        config: &NodeConfig,
        host: &StartHost<'_>,
        state: &ReplicatedState,
        CheckedLog { log, loss }: CheckedLog,
    ) -> Result<StartPlan, StartError> {
        let own_id = host.identity.member_id;
        let has_others = has_other_voters(&log, &state.backend, own_id)?;
        // A copy without data is as good as an empty directory, which has its own guards.
        let is_copy = self.is_copy && !(log.is_new() && load_applied(&state.backend)?.0.is_none());
        let mark = |cause: RecoveryCause| RecoveryMark {
            id: host.platform.random(),
            cause: cause.into(),
            // An only voter's entries are the only ones at their indexes.
            committed_revision: if has_others { state.store.current_revision() } else { 0 },
            former_cluster_id: self.former_cluster_id.unwrap_or(0),
            ..RecoveryMark::default()
        };
        if config.force_new_cluster {
            if self.resumed.is_some() {
                return Ok(StartPlan {
                    mark: None,
                    continues_alone: true,
                    awaits_witnesses: false,
                });
            }
            // An outdated flag also gives a member other peer URLs, but makes it no copy.
            let is_separate = self.former_cluster_id.is_some()
                && (self.is_copy || host.is_original_running(config, &state.members).await);
            // A learner may have a newer log too.
            if (has_others || !self.is_only_member) && !is_separate {
                host.ask_other_members(config, state, &log).await?;
            }
            let is_forked = self.former_cluster_id.is_some();
            let may_be_stale = has_others || is_forked || is_copy || loss.is_some();
            let mark = may_be_stale.then(|| mark(RecoveryCause::Force));
            return Ok(StartPlan { mark, continues_alone: true, awaits_witnesses: false });
        }
        let is_alone = !has_others && (is_copy || self.is_overwritten);
        let continues_alone = is_alone && log.ends_before(&state.backend)?;
        let is_stale = match loss {
            Some(loss) if !is_alone => return Err(loss.into()),
            loss => is_alone && (is_copy || continues_alone || loss.is_some()),
        };
        if is_stale {
            crate::log!(
                warn,
                "this member's directory is a copy, which may lack acknowledged writes; as the \
                 only voter, it continues with a raised revision"
            );
        }
        let mark = is_stale.then(|| mark(RecoveryCause::Copy));
        Ok(StartPlan { mark, continues_alone, awaits_witnesses: is_copy && has_others })
    }
}

/// Durably stores `mark`, together with all earlier changes of the backend.
pub(super) fn store_mark(state: &ReplicatedState, mark: RecoveryMark) -> Result<(), Fatal> {
    state.recoveries.mark(mark);
    state.members.protocol.set(protocol::RECOVERY)?;
    state.backend.flush()
}

/// What a starting member needs to reach its peers.
pub(super) struct StartHost<'a> {
    /// The identity by which the peers know the member.
    pub identity: MemberIdentity,
    pub platform: &'a dyn Platform,
    pub runtime: Runtime,
}

impl StartHost<'_> {
    /// Whether another process of this cluster responds at the member's recorded peer URLs.
    async fn is_original_running(&self, config: &NodeConfig, members: &Members) -> bool {
        let urls = members.get(self.identity.member_id).unwrap_or_default().peer_ur_ls;
        let fetch = |url| fetch_members(self.platform, url, config.election_timeout);
        let responses = join_all(urls.into_iter().map(fetch)).await;
        responses.into_iter().flatten().any(|it| it.cluster_id == self.identity.cluster_id)
    }

    async fn ask_other_members(
        &self,
        config: &NodeConfig,
        state: &ReplicatedState,
        log: &LogStore,
    ) -> Result<(), StartError> {
        let applied = load_applied(&state.backend)?.0.map(Into::into);
        let last = log.last_entry().into_iter().chain(applied).max_by_key(|it| (it.term, it.index));
        let own = ForcedMember {
            identity: self.identity,
            is_voter: state.members.voter_ids().contains(&self.identity.member_id),
            last_log_id: last.unwrap_or_default(),
        };
        let timeout = config.election_timeout * ASK_ELECTION_TIMEOUTS;
        let mut attempts = 0;
        loop {
            match own.check(&self.ask(&state.members, timeout).await) {
                Err(ForceRejection::HasLeader(_)) if attempts < ASK_ELECTION_TIMEOUTS => {}
                checked => return checked.map_err(StartError::ForceRejected),
            }
            attempts += 1;
            self.runtime.sleep(config.election_timeout).await;
        }
    }

    async fn ask(&self, members: &Members, timeout: Duration) -> Vec<PeerAnswer> {
        let ask = async |member: Member| {
            let fetch = |url: &String| fetch_members(self.platform, url.clone(), timeout);
            let responses = join_all(member.peer_ur_ls.iter().map(fetch)).await;
            PeerAnswer { response: responses.into_iter().flatten().next(), member }
        };
        let others = members.list().into_iter().filter(|it| it.id != self.identity.member_id);
        join_all(others.map(ask)).await
    }
}
