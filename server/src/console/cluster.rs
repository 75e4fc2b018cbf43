//! Builds this member's status report, and collects the other members' reports for the console.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coracle_api::console::{
    self as console, Cluster, Disk, Entry, GetCluster, RecoveryDryRuns, Report,
};
use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::peer_response::Response;
use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
use coracle_core::api::etcdserverpb::{self as pb, MemberListRequest};
use coracle_core::auth::{Caller, Permissions};
use coracle_core::error::Error;
use coracle_core::key_range::KeyRange;
use coracle_core::node::{Divergence, Node};
use coracle_core::platform::journal;
use coracle_core::sync::Mutex;
use coracle_core::trace::Change;
use coracle_ctl::findings::warnings::is_nearly_full;
use coracle_native::disk::NativeDisk;
use futures_util::future::join_all;

use super::activity::{caller_user_name, redact_recent};
use super::contacts::peer_contacts;
use super::history_share::HistoryShare;
use super::site::json;
use crate::activity::{MAX_DISPLAYED_KEY_BYTES, Recorder};
use crate::audit::Audit;
use crate::backup::BackupStatus;
use crate::callers::{Callers, LimitsFile};
use crate::config::Config;
use crate::front::call::Call;
use crate::front::credentials;
use crate::front::slow_log::SlowLog;
use crate::platform::can_reach_peer;
use crate::security::expiry::CertificateExpiries;
use crate::standby::StandbyMonitor;

/// Number of entries from the tail of the Raft log that a report includes.
const LOG_TAIL_ENTRIES: u64 = 5;
/// Timeout for fetching another member's report.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_millis(900);

/// Builds this member's status report. Every member has a reporter, even without a console, because
/// another member's console may request the report.
pub(crate) struct MemberReporter {
    pub(crate) slow_log: Arc<SlowLog>,
    pub(crate) callers: Arc<Callers>,
    pub(crate) audit: Arc<Audit>,
    pub(crate) certificate_expiries: CertificateExpiries,
    pub(crate) backup: BackupStatus,
    pub(crate) standby: Arc<StandbyMonitor>,
    /// The `--join` URLs that belong to a different cluster.
    pub(crate) foreign_join_urls: Mutex<BTreeSet<String>>,
    /// Advice for the operator. Set while the member has ignored `--force-new-cluster` and has no
    /// leader.
    pub(crate) ignored_force_advice: Mutex<Option<String>>,
    pub(crate) dry_runs: Arc<Mutex<RecoveryDryRuns>>,
    history_share: HistoryShare,
    /// Held during a search for locks, so that such searches use at most one CPU.
    pub(super) lock_search: tokio::sync::Mutex<()>,
    auto_compaction: bool,
    heartbeat_ms: u32,
    election_ms: u32,
}

impl MemberReporter {
    pub(crate) fn new(
        config: &Config,
        disk: &NativeDisk,
        certificate_expiries: CertificateExpiries,
        limits: Option<Arc<LimitsFile>>,
        audit: Arc<Audit>,
    ) -> MemberReporter {
        let recorder = config.activity_history.then(|| Arc::new(Recorder::new(disk.long_syncs())));
        MemberReporter {
            slow_log: Arc::new(SlowLog::new(config.warning_unary_request_duration, recorder)),
            callers: Arc::new(Callers::new(limits, config.node.request_timeout())),
            audit,
            certificate_expiries,
            backup: BackupStatus::default(),
            standby: Arc::new(StandbyMonitor::new(config)),
            foreign_join_urls: Mutex::default(),
            ignored_force_advice: Mutex::default(),
            dry_runs: Arc::default(),
            history_share: HistoryShare::default(),
            lock_search: Default::default(),
            auto_compaction: config.node.auto_compaction.is_some(),
            heartbeat_ms: config.node.heartbeat_interval.as_millis() as u32,
            election_ms: config.node.election_timeout.as_millis() as u32,
        }
    }

    /// Handles a report request from the peer `from`. Returns `None` for other requests, which the
    /// node handles.
    pub(crate) fn handle_peer_request(
        &self,
        member: &Node,
        from: u64,
        request: &PeerRequest,
    ) -> Option<PeerResponse> {
        let Some(Request::Report(query)) = &request.request else { return None };
        let answer = || match query.question.is_empty() {
            true => json(&self.report(member)),
            false => self.handle_query(member, &query.question, None),
        };
        member.peer_ids().contains(&from).then(|| PeerResponse::new(Response::Report(answer())))
    }

    /// Builds the unredacted report, as an administrator sees it.
    fn report(&self, member: &Node) -> Report {
        let (info, progress) = (member.info(), member.progress());
        let alarm = |it: &pb::AlarmMember| (it.member_id, it.alarm().as_str_name().to_owned());
        let entry = |(index, term, change, write): (_, _, _, Option<Change>)| Entry {
            index,
            term,
            change: truncate_keys(change),
            first_write: write.map(truncate_keys),
        };
        let mut unreachable = member.peer_ids();
        unreachable.retain(|id| !can_reach_peer(member, *id));
        let divergence_status = member.reporter().divergence_status();
        Report {
            refuses_clients: divergence_status.is_rejecting,
            differences: divergence_status
                .divergences
                .into_iter()
                .map(to_console_divergence)
                .collect(),
            foreign_join_urls: self.foreign_join_urls.lock().iter().cloned().collect(),
            ignored_force: self.ignored_force_advice.lock().clone(),
            recovery: super::recovery::report(member),
            dry_runs: self.dry_runs.lock().clone(),
            audit_log: self.audit.status(),
            failing_clients: self.audit.failing_clients(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            role: progress.role,
            term: progress.term,
            leader: Some(info.leader).filter(|leader| *leader != 0),
            last_index: progress.last_log_index,
            committed: progress.committed,
            applied: progress.applied,
            revision: progress.revision,
            compact_revision: info.compact_revision.max(0),
            tail: member.inspector().log_tail(LOG_TAIL_ENTRIES).into_iter().map(entry).collect(),
            unreachable,
            contacts: peer_contacts(member),
            alarms: info.alarms.iter().map(alarm).collect(),
            keys: info.keys,
            leases: info.leases,
            watchers: info.watchers,
            slow_watchers: info.slow_watchers,
            leader_changes: info.leader_changes_seen,
            recent: self.slow_log.recorder.as_ref().map(|recorder| recorder.recent_activity()),
            callers: self.callers.list(&Default::default(), super::callers::MAX_REPORTED_CALLERS),
            disk: Disk {
                size: info.db_size,
                size_in_use: info.db_size_in_use,
                history_percent: None,
                auto_compaction: self.auto_compaction,
                quota: info.db_quota.try_into().ok(),
                free: info.disk_free_bytes,
                syncs: info.wal_fsync.count,
                sync_seconds: info.wal_fsync.sum,
                stalled_ms: member.inspector().log_stalled_for().as_millis() as u64,
            },
            slow_requests: self.slow_log.latest(),
            certificates: self.certificate_expiries.get(),
            self_healing: self_healing_events(member),
            backup: self.backup.get().map(|(backup, _)| backup),
            standby: self.standby.report(member),
        }
    }

    /// Handles [`console::CLUSTER_RPC`].
    pub(crate) async fn handle_cluster_rpc(self: Arc<Self>, node: Arc<Node>, call: Call) {
        let by = credentials(&call);
        let cluster = self.cluster(&node, &by, GetCluster::default());
        call.unary(|(): ()| async { Ok(json(&cluster.await?)) }).await;
    }

    pub(super) async fn cluster(
        &self,
        node: &Node,
        by: &Caller,
        query: GetCluster,
    ) -> Result<Cluster, Error> {
        let listed = node.member_list(by, MemberListRequest { linearizable: false }).await?;
        let described =
            listed.members.into_iter().map(|it| self.describe_member(node, it, query.is_local));
        let mut members = join_all(described).await;
        members.sort_by(|one, other| sort_key(one).cmp(&sort_key(other)));
        let rights = node.inspector().permissions(by).await?;
        let is_full = |report: &Report| is_nearly_full(report) || !report.alarms.is_empty();
        if members.iter().flat_map(|it| &it.report).any(is_full)
            && let Some(own) = members.iter_mut().find(|it| it.id == node.member_id())
            && let Some(report) = &mut own.report
        {
            report.disk.history_percent = self.history_share.percent(node).await;
        }
        if let Some(rights) = &rights {
            let user = caller_user_name(node, by)?;
            let reports = members.iter_mut().filter_map(|member| member.report.as_mut());
            reports.for_each(|report| redact(report, rights, &user));
        }
        Ok(Cluster {
            cluster_id: node.cluster_id(),
            viewpoint: node.member_id(),
            now_ms: node.platform().unix_millis(),
            heartbeat_ms: self.heartbeat_ms,
            election_ms: self.election_ms,
            members,
            links: Vec::new(),
            is_restricted: rights.is_some(),
        })
    }

    async fn describe_member(
        &self,
        node: &Node,
        member: pb::Member,
        is_local: bool,
    ) -> console::Member {
        let (report, error) = match member.id {
            own if own == node.member_id() => (Some(self.report(node)), None),
            _ if is_local => (None, None),
            other => match node.inspector().fetch_report(other, REPORT_TIMEOUT).await {
                Ok(json) => (json.and_then(|json| serde_json::from_slice(&json).ok()), None),
                Err(error) => (None, Some(error.to_string())),
            },
        };
        let pb::Member { id, name, client_ur_ls, peer_ur_ls, is_learner } = member;
        let (client_urls, peer_urls, process) = (client_ur_ls, peer_ur_ls, None);
        console::Member { id, name, client_urls, peer_urls, is_learner, report, error, process }
    }
}

/// Sort key for members. Those that have never started come last, so that adding a member does not
/// renumber the others.
fn sort_key(member: &console::Member) -> (bool, &str, u64) {
    (member.name.is_empty(), &member.name, member.id)
}

/// The journal's self-healing actions. Backup snapshots are omitted, because the charts show them.
fn self_healing_events(member: &Node) -> Vec<console::SelfHealingEvent> {
    let entries = member.platform().journal().latest().into_iter();
    entries
        .filter(|entry| entry.action != journal::Action::Backup)
        .map(to_self_healing_event)
        .collect()
}

fn to_self_healing_event(entry: journal::Entry) -> console::SelfHealingEvent {
    console::SelfHealingEvent {
        at_ms: entry.unix_millis,
        follows_damage: entry.action.is_corruption_recovery(),
        text: console::EventMessage { action: entry.description, cause: entry.cause },
    }
}

fn to_console_divergence(divergence: Divergence) -> console::Divergence {
    console::Divergence {
        member: divergence.member.id,
        name: divergence.member.name,
        since_ms: divergence.unix_millis,
        evidence: divergence.finding.describe(),
        agreeing: divergence.agreeing,
        is_outvoted: divergence.is_outvoted,
    }
}

fn truncate_keys(mut change: Change) -> Change {
    match &mut change {
        Change::Put { key, .. } => key.truncate(MAX_DISPLAYED_KEY_BYTES),
        Change::DeleteRange { key, range_end } => {
            key.truncate(MAX_DISPLAYED_KEY_BYTES);
            range_end.truncate(MAX_DISPLAYED_KEY_BYTES);
        }
        _ => {}
    }
    change
}

/// Removes everything that a user without the root role could not learn through the API.
fn redact(report: &mut Report, rights: &Permissions, user: &str) {
    report.recent.iter_mut().for_each(|recent| redact_recent(recent, user));
    super::callers::redact(&mut report.callers, user);
    report.self_healing.iter_mut().for_each(|entry| entry.text.redact());
    report.failing_clients.clear();
    let RecoveryDryRuns { join, backup, .. } = &mut report.dry_runs;
    for error in report.backup.iter_mut().flat_map(|it| &mut it.error).chain(join).chain(backup) {
        *error = "its log has the cause".to_owned();
    }
    for slow in &mut report.slow_requests {
        (slow.key, slow.client, slow.who) = (None, None, None);
    }
    // Permissions cannot be checked for a truncated key.
    let may_read =
        |key: &[u8]| key.len() < MAX_DISPLAYED_KEY_BYTES && rights.may_read(&KeyRange::Key(key));
    for entry in &mut report.tail {
        match entry.first_write.as_mut().unwrap_or(&mut entry.change) {
            Change::Put { key, lease } => {
                *lease = 0;
                if !may_read(key) {
                    key.clear();
                }
            }
            // Redact range deletions: through the API, a watcher learns only the deleted keys, not
            // the requested range.
            Change::DeleteRange { key, range_end } if !(range_end.is_empty() && may_read(key)) => {
                (*key, *range_end) = Default::default();
            }
            Change::LeaseGrant { id, .. } | Change::LeaseRevoke { id } => *id = 0,
            _ => {}
        }
    }
}
