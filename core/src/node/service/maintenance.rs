//! The Maintenance service: alarms, status, hashes, snapshots, defragmentation, leadership.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_channel::mpsc;
use futures_util::{SinkExt, StreamExt};

use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::AlarmType;
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::etcdserverpb::downgrade_request::DowngradeAction;
use crate::api::identity::Identity;
use crate::api::reply::Reply;
use crate::apply::ReplicatedState;
use crate::auth::Caller;
use crate::cluster::{MemberIdentity, Version};
use crate::error::{Code, Error};
use crate::humanize::{humanize_bytes, humanize_duration};
use crate::limits;
use crate::metrics::NodeMetrics;
use crate::mvcc::HashSteps;
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::gate::ClientGate;
use crate::node::handles::Handles;
use crate::node::host::report::Reporter;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::leader::transfer::LeaderTransfer;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::header::HeaderBuilder;
use crate::node::request_path::propose::{Proposer, unexpected_reply};
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::node::space::{Defragmenter, PinnedHistory};
use crate::node::task::corruption::CorruptionChecker;
use crate::node::task::version::VersionMonitor;
use crate::node::version::{ETCD_VERSION, STORAGE_VERSION};
use crate::platform::{Clock, Runtime, Worker, run_in_steps, run_on_worker};
use crate::raft::RaftGroup;
use crate::snapshot::{Export, ExportStep};

/// The Maintenance service. Most of its requests concern only this member, and do not go through
/// the log.
pub(in crate::node) struct MaintenanceService {
    headers: Arc<HeaderBuilder>,
    leader: Arc<LeaderTracker>,
    read_index: Arc<ReadIndexBatcher>,
    proposer: Arc<Proposer>,
    authenticator: Arc<Authenticator>,
    reporter: Arc<Reporter>,
    version_monitor: Arc<VersionMonitor>,
    corruption_checker: Arc<CorruptionChecker>,
    worker: Arc<dyn Worker>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    clock: Clock,
    state: Arc<ReplicatedState>,
    consensus: Arc<dyn RaftGroup>,
    leader_transfer: Arc<LeaderTransfer>,
    failure_policy: Arc<StorageFailurePolicy>,
    gate: Arc<ClientGate>,
    metrics: Arc<NodeMetrics>,
    defragmenter: Defragmenter,
}

impl MaintenanceService {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        reporter: &Arc<Reporter>,
        versions: &Arc<VersionMonitor>,
        corruption_checker: &Arc<CorruptionChecker>,
    ) -> Arc<Self> {
        Arc::new(MaintenanceService {
            headers: path.headers.clone(),
            leader: path.leader.clone(),
            read_index: path.read_index.clone(),
            proposer: path.proposer.clone(),
            authenticator: path.authenticator.clone(),
            reporter: reporter.clone(),
            version_monitor: versions.clone(),
            corruption_checker: corruption_checker.clone(),
            worker: handles.shared.worker.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            state: handles.state.clone(),
            consensus: handles.consensus.clone(),
            leader_transfer: handles.leader_transfer.clone(),
            failure_policy: handles.failure_policy.clone(),
            gate: handles.gate.clone(),
            metrics: handles.metrics.clone(),
            defragmenter: handles.space.defragmenter.clone(),
        })
    }

    /// Maintenance.Alarm. MNT-01.
    pub(in crate::node) async fn alarm(
        &self,
        by: &Caller,
        request: pb::AlarmRequest,
    ) -> Result<pb::AlarmResponse, Error> {
        // A member that rejects clients cannot use the log, but must still report the CORRUPT
        // alarm.
        let is_local = request.action() == AlarmAction::Get
            && self.gate.rejection_for(true).is_some()
            && self.state.alarms.is_raised(AlarmType::Corrupt);
        let alarms = if is_local {
            self.authenticator.require_user_for_status(by).await?;
            self.state.alarms.list(request.alarm())
        } else {
            let who = self.authenticator.identify(&by.passing_fence()).await?;
            match self.proposer.propose_for(by, &who, CommandRequest::Alarm(request)).await? {
                Reply::Alarm(response) => response.alarms,
                other => return Err(unexpected_reply(other)),
            }
        };
        Ok(pb::AlarmResponse {
            header: Some(self.headers.at_revision(self.state.store.current_revision())),
            alarms,
        })
    }

    /// Maintenance.Status. MNT-04.
    pub(in crate::node) async fn status(
        &self,
        by: &Caller,
        _request: pb::StatusRequest,
    ) -> Result<pb::StatusResponse, Error> {
        self.authenticator.require_user_for_status(by).await?;
        let info = self.reporter.info();
        let mut errors = Vec::new();
        if info.leader == 0 {
            errors.push(Error::NoLeader.message().to_owned());
        }
        errors.extend(self.gate.rejection().map(|rejection| rejection.message().to_owned()));
        errors.extend(info.alarms.iter().map(|alarm| {
            // Format the alarm as Go prints a protobuf message, omitting fields with default
            // values.
            let member = match alarm.member_id {
                0 => String::new(),
                id => format!("memberID:{id} "),
            };
            format!("{member}alarm:{} ", alarm.alarm().as_str_name())
        }));
        Ok(pb::StatusResponse {
            header: Some(self.headers.at_revision(info.revision)),
            version: ETCD_VERSION.to_owned(),
            db_size: info.db_size as i64,
            leader: info.leader,
            raft_index: info.committed,
            raft_term: info.term,
            raft_applied_index: info.applied,
            errors,
            db_size_in_use: info.db_size_in_use as i64,
            is_learner: info.is_learner,
            storage_version: self.reporter.storage_version(),
            db_size_quota: info.db_quota,
            downgrade_info: Some(self.state.version.downgrade()),
        })
    }

    /// Maintenance.Defragment: frees unused space without stopping reads or writes for long. etcd
    /// responds without a header. MNT-05.
    pub(in crate::node) async fn defragment(
        &self,
        by: &Caller,
        _request: pb::DefragmentRequest,
    ) -> Result<pb::DefragmentResponse, Error> {
        self.authenticator.require_admin(by).await?;
        self.defragmenter.run(self.state.backend.options(), PinnedHistory::Await).await?;
        Ok(pb::DefragmentResponse { header: None })
    }

    /// Maintenance.Hash: a hash of the whole backend. MNT-06.
    pub(in crate::node) async fn hash(
        &self,
        by: &Caller,
        _request: pb::HashRequest,
    ) -> Result<pb::HashResponse, Error> {
        self.authenticator.require_admin(by).await?;
        let backend = self.state.backend.clone();
        let start = self.clock.now();
        let hash = async {
            let view = run_on_worker(&self.worker, move || backend.view()).await?;
            let mut steps = HashSteps::new(view);
            run_in_steps(&self.worker, move || steps.step()).await
        };
        let hash = hash.await;
        self.metrics.hash.observe_duration(self.clock.since(start));
        let hash = self.failure_policy.or_stop(hash)?;
        Ok(pb::HashResponse {
            header: Some(self.headers.at_revision(self.state.store.current_revision())),
            hash,
        })
    }

    /// Maintenance.HashKV: equal on all members at the same revision. MNT-06.
    pub(in crate::node) async fn hash_kv(
        &self,
        by: &Caller,
        request: pb::HashKvRequest,
    ) -> Result<pb::HashKvResponse, Error> {
        self.authenticator.require_admin_for_status(by).await?;
        let start = self.clock.now();
        let hash = self.corruption_checker.hash_for_client(request.revision).await;
        self.metrics.hash_kv.observe_duration(self.clock.since(start));
        hash.map(|hash| self.corruption_checker.hash_kv_response(hash))
    }

    /// Maintenance.MoveLeader: only the leader serves it. MNT-08.
    pub(in crate::node) async fn move_leader(
        &self,
        by: &Caller,
        request: pb::MoveLeaderRequest,
    ) -> Result<pb::MoveLeaderResponse, Error> {
        self.authenticator.require_admin(by).await?;
        if self.leader.live_leader() != Some(self.identity.member_id) {
            return Err(Error::NotLeader);
        }
        if !self.consensus.status().voters.contains(&request.target_id) {
            return Err(Error::BadLeaderTransferee);
        }
        if request.target_id != self.identity.member_id {
            self.leader_transfer
                .transfer_to_one_of(&[request.target_id], self.config.request_timeout())
                .await?;
        }
        Ok(pb::MoveLeaderResponse { header: None })
    }

    /// Maintenance.Snapshot: a consistent copy of the state as an etcd database file, then its
    /// SHA-256. MNT-07.
    pub(in crate::node) async fn snapshot(
        &self,
        by: &Caller,
    ) -> Result<MaintenanceSnapshot, Error> {
        self.authenticator.require_admin(&by.passing_fence()).await?;
        let backend = self.state.backend.clone();
        let begin = move || backend.flush().and_then(|()| Export::new(backend.client_view()));
        let export = self.failure_policy.or_stop(run_on_worker(&self.worker, begin).await)?;
        let (sender, blobs) = mpsc::channel(1);
        self.runtime.spawn(send_export(
            export,
            self.worker.clone(),
            self.failure_policy.clone(),
            sender,
        ));

        Ok(MaintenanceSnapshot {
            blobs,
            total_bytes: 0,
            metrics: self.metrics.clone(),
            clock: self.clock.clone(),
            started_at: Some(self.clock.now()),
        })
    }

    /// Maintenance.Downgrade: validates, enables or cancels a downgrade by one minor version. The
    /// change is replicated and survives restarts; the response has the current cluster version.
    pub(in crate::node) async fn downgrade(
        &self,
        by: &Caller,
        request: pb::DowngradeRequest,
    ) -> Result<pb::DowngradeResponse, Error> {
        let who = self.authenticator.require_admin(by).await?;
        match DowngradeAction::try_from(request.action) {
            Ok(DowngradeAction::Validate) => {
                self.check_downgrade(&request.version).await?;
            }
            Ok(DowngradeAction::Enable) => {
                let target = self.check_downgrade(&request.version).await?;
                self.version_monitor.set_downgrade(&who, true, target.to_semver()).await?;
            }
            Ok(DowngradeAction::Cancel) => self.cancel_downgrade(&who).await?,
            Err(_) => return Err(unknown_method()),
        }
        let version = self.state.version.get().ok_or(Error::ClusterVersionUnavailable)?;
        Ok(pb::DowngradeResponse {
            header: Some(self.headers.at_revision(self.state.store.current_revision())),
            version: version.to_string(),
        })
    }

    /// Parses the target version of a downgrade. Fails if the cluster cannot downgrade to it now.
    async fn check_downgrade(&self, text: &str) -> Result<Version, Error> {
        let target: Version = text.parse().map_err(|_| Error::WrongDowngradeVersionFormat)?;
        self.read_index.linearize().await?;
        let version = self.state.version.get().ok_or(Error::ClusterVersionUnavailable)?;
        if version.previous_minor() != Some(target) {
            return Err(Error::InvalidDowngradeTargetVersion);
        }
        if self.state.version.downgrade().enabled {
            return Err(Error::DowngradeInProcess);
        }
        Ok(target)
    }

    /// As in etcd, cancelling a downgrade that never began succeeds, with a warning in the log.
    async fn cancel_downgrade(&self, who: &Identity) -> Result<(), Error> {
        self.read_index.linearize().await?;
        if !self.state.version.downgrade().enabled {
            crate::log!(warn, error = %Error::NoInflightDowngrade, "failed to cancel downgrade");
            return Ok(());
        }
        self.version_monitor.set_downgrade(who, false, String::new()).await
    }
}

/// etcd's error for an unknown action.
fn unknown_method() -> Error {
    Error::Other(Code::Unknown, "etcdserver: unknown method".to_owned())
}

/// A maintenance snapshot that is being streamed. It is produced only as fast as the client reads
/// it.
pub struct MaintenanceSnapshot {
    blobs: mpsc::Receiver<Result<pb::SnapshotResponse, Error>>,
    /// The size of the file in bytes; 0 until the first message is ready.
    total_bytes: u64,
    metrics: Arc<NodeMetrics>,
    clock: Clock,
    /// When the snapshot started. `None` after a failure, and once the duration is recorded.
    started_at: Option<Duration>,
}

impl MaintenanceSnapshot {
    /// The next message of the stream; `None` after the checksum.
    pub async fn next(&mut self) -> Option<Result<pb::SnapshotResponse, Error>> {
        let blob = self.blobs.next().await;
        match &blob {
            Some(Ok(first)) if self.total_bytes == 0 => {
                self.total_bytes = first.remaining_bytes + first.blob.len() as u64;
                let (total_bytes, size) = (self.total_bytes, humanize_bytes(self.total_bytes));
                crate::log!(info, total_bytes, size, "sending database snapshot to client");
            }
            Some(Ok(_)) => {}
            Some(Err(_)) => self.started_at = None,
            None => self.record_completion(),
        }
        blob
    }

    fn record_completion(&mut self) {
        let Some(started) = self.started_at.take() else { return };
        let took = self.clock.since(started);
        self.metrics.backend_snapshot.observe_duration(took);
        crate::log!(
            info,
            total_bytes = self.total_bytes,
            size = humanize_bytes(self.total_bytes),
            took = humanize_duration(took),
            "successfully sent database snapshot to client"
        );
    }
}

type BlobSender = mpsc::Sender<Result<pb::SnapshotResponse, Error>>;

/// Sends the snapshot in blobs as fast as the client reads them. Each step is a separate job on the
/// worker, which can flush in between.
async fn send_export(
    mut export: Export,
    worker: Arc<dyn Worker>,
    failure_policy: Arc<StorageFailurePolicy>,
    mut sender: BlobSender,
) {
    let view = export.view().clone();
    loop {
        // The client may disconnect before the first blob, while the export is still computing its
        // size.
        if sender.is_closed() {
            return;
        }
        let step = move || {
            let piece = export.step()?;
            Ok((export, piece))
        };
        let piece = match run_on_worker(&worker, step).await {
            Ok((rest, piece)) => {
                export = rest;
                piece
            }
            Err(fatal) => {
                let error = match view.is_revoked() {
                    true => Error::client_too_slow(),
                    false if fatal.corruption().is_some() => failure_policy.report(fatal),
                    false => Error::Other(Code::Internal, fatal.to_string()),
                };
                // The send fails only if the client has disconnected.
                let _ = sender.send(Err(error)).await;
                return;
            }
        };
        match piece {
            ExportStep::Measuring => {}
            ExportStep::Bytes { mut bytes, remaining } => {
                while !bytes.is_empty() {
                    let blob = bytes.split_to(bytes.len().min(limits::SNAPSHOT_CHUNK_BYTES));
                    let message = blob_message(blob, remaining + bytes.len() as u64);
                    if sender.send(Ok(message)).await.is_err() {
                        return;
                    }
                }
            }
            ExportStep::Checksum(checksum) => {
                let _ = sender.send(Ok(blob_message(checksum, 0))).await;
                return;
            }
        }
    }
}

fn blob_message(blob: Bytes, remaining_bytes: u64) -> pb::SnapshotResponse {
    pb::SnapshotResponse {
        header: None,
        remaining_bytes,
        blob,
        version: STORAGE_VERSION.to_owned(),
    }
}
