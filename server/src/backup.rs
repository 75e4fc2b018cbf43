//! Connects the writer of the continuous backup to the member.

use std::ops::Range;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use coracle_api::console::{Backup, Report};
use coracle_backup::destination::Destination;
use coracle_backup::format::{EndMarker, KvHash, Position};
use coracle_backup::writer::{
    BackupCounters, BackupMonitor, BackupSource, Export, PeerRetention, Writer, WriterThreads,
};
use coracle_core::api::coraclepb::BackupMark;
use coracle_core::api::etcdserverpb::HashKvRequest;
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::node::Node;
use coracle_core::platform::journal::{self, Action};
use coracle_core::recovery::RevisionRaise;
use coracle_gateway::metrics::MetricsPage;
use coracle_native::directory::Directory;
use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::config::Config;

/// How long a stopping member waits for the upload of its last writes.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a member without `--backup-to` polls the state of the cluster's backup.
const MONITOR_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for querying another member's backup retention.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Reports the status of the backup, once it has started.
#[derive(Clone, Default)]
pub(crate) struct BackupStatus(Arc<OnceLock<StatusSource>>);

/// The source of the backup's status. The references are weak because both kinds own the node, and
/// a `BackupStatus` that outlives them must not keep the node's files locked.
enum StatusSource {
    Writer(Weak<Writer>),
    Monitor(Weak<BackupMonitor>),
}

pub(crate) fn destination(config: &Config) -> Result<Option<Arc<dyn Destination>>> {
    let own = [&*config.data_dir, config.wal_dir.as_deref().unwrap_or(&config.data_dir)];
    config.backup_to.as_ref().map(|address| address.open(&own)).transpose()
}

/// Starts the backup writer. Without a destination, the member only monitors whether other members
/// keep the backup up to date.
pub(crate) fn start(
    config: &Config,
    dir: Arc<Directory>,
    destination: Option<Arc<dyn Destination>>,
    member: &Arc<Node>,
    runtime: &Handle,
    BackupStatus(status_source): &BackupStatus,
) -> Result<Option<WriterThreads>> {
    let source = Box::new(MemberSource {
        member: member.clone(),
        runtime: runtime.clone(),
        name: config.node.name.clone(),
    });
    let Some(destination) = destination else {
        let monitor = Arc::new(BackupMonitor::new(source));
        status_source.get_or_init(|| StatusSource::Monitor(Arc::downgrade(&monitor)));
        runtime.spawn(async move {
            loop {
                monitor.observe();
                tokio::time::sleep(MONITOR_INTERVAL).await;
            }
        });
        return Ok(None);
    };
    let encoding = config.backup_encoding.clone();
    let threads =
        WriterThreads::start(Writer::new(source, destination, config.backup, encoding, dir))?;
    status_source.get_or_init(|| StatusSource::Writer(Arc::downgrade(threads.writer())));
    Ok(Some(threads))
}

/// Stops the writer's threads. A thread that is stuck in I/O to the destination is abandoned.
pub(crate) async fn stop(threads: WriterThreads) {
    let began = Instant::now();
    while !threads.stop() && began.elapsed() < STOP_TIMEOUT {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    threads.abandon();
}

impl BackupStatus {
    /// The backup's status and counters. `None` if the member has no `--backup-to` and its cluster
    /// has no backup.
    pub(crate) fn get(&self) -> Option<(Backup, BackupCounters)> {
        match self.0.get()? {
            StatusSource::Writer(writer) => Some(writer.upgrade()?.status()),
            StatusSource::Monitor(monitor) => {
                Some((monitor.upgrade()?.observe()?, BackupCounters::default()))
            }
        }
    }

    pub(crate) fn metrics(&self, page: &mut MetricsPage) {
        let Some((backup, counts)) = self.get() else { return };
        let lag = backup.lag_ms as f64 / 1e3;
        page.gauge("coracle_backup_lag_seconds", lag, "Age of the oldest write not yet backed up.");
        page.gauge("coracle_backup_revision", backup.revision, "Latest revision in the backup.");
        page.gauge(
            "coracle_backup_is_writer",
            u8::from(backup.is_writer),
            "Whether this member writes the backup.",
        );
        page.gauge(
            "coracle_backup_lost_files",
            backup.lost_files,
            "On the writer: files missing within the retention period.",
        );
        page.gauge(
            "coracle_backup_unrestored_generations",
            (backup.orphans.len() + backup.rivals.len()) as u64,
            "On the writer: generations in the destination with data that this cluster lacks.",
        );
        for (name, count, help) in [
            ("failures", counts.failures, "Failed backup attempts."),
            ("gaps", counts.gaps, "Times the log was truncated before its writes were backed up."),
            ("snapshots", counts.snapshots, "Snapshots backed up by this member."),
            ("written_bytes", counts.bytes, "Bytes backed up by this member."),
        ] {
            page.counter(&format!("coracle_backup_{name}_total"), count, help);
        }
    }
}

async fn query_peer_retention(member: &Node, other: u64) -> PeerRetention {
    let json = member.inspector().fetch_report(other, REPORT_TIMEOUT).await.ok().flatten();
    let report = json.and_then(|json| serde_json::from_slice::<Report>(&json).ok());
    // A member that is still starting does not report on the backup yet.
    match report.and_then(|report| report.backup) {
        None => PeerRetention::Unreachable,
        Some(backup) => {
            backup.retention_ms.map_or(PeerRetention::NoDestination, PeerRetention::Millis)
        }
    }
}

struct MemberSource {
    member: Arc<Node>,
    /// The runtime of the node's thread.
    runtime: Handle,
    name: String,
}

impl MemberSource {
    fn call<T: Send + 'static, F>(&self, call: impl FnOnce(Arc<Node>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        self.runtime.spawn(call(self.member.clone()).map(|result| _ = sender.send(result)).boxed());
        Ok(result.blocking_recv().unwrap_or(Err(Error::Stopped))?)
    }
}

impl BackupSource for MemberSource {
    fn member_id(&self) -> u64 {
        self.member.member_id()
    }

    fn is_leader(&self) -> bool {
        self.member.progress().leader == Some(self.member_id())
    }

    fn has_peers(&self) -> bool {
        !self.member.peer_ids().is_empty()
    }

    fn may_have_diverged(&self) -> bool {
        self.member.client_rejection().is_some()
    }

    fn is_recovering(&self) -> bool {
        self.member.reporter().startup_wait().is_some()
    }

    fn last_recovery(&self) -> Option<RevisionRaise> {
        self.member.reporter().recovery_status().last
    }

    fn monotonic_now(&self) -> Duration {
        self.member.platform().monotonic()
    }

    fn trusted_time(&self) -> Option<u64> {
        self.member.cluster_clock().trusted_time()
    }

    fn lag_from_revision_times(&self) -> Duration {
        let revision = self.position().map_or(0, |position| position.revision);
        let saved = self.mark().and_then(|mark| mark.saved).filter(|it| it.revision < revision);
        let made = saved.map(|it| {
            self.member.cluster_clock().revision_time(it.revision + 1).unwrap_or(it.unix_millis)
        });
        let age = made
            .filter(|made| *made != 0)
            .map(|it| self.member.cluster_clock().cluster_time().saturating_sub(it));
        Duration::from_millis(age.unwrap_or(0))
    }

    fn position(&self) -> Option<Position> {
        self.member.backup().position().map(Into::into)
    }

    fn mark(&self) -> Option<BackupMark> {
        self.member.backup().backup_mark()
    }

    fn propose(&self, mark: BackupMark) -> Result<()> {
        self.call(|member| async move { member.backup().propose_backup_mark(mark).await })
    }

    fn write_no_op(&self) -> Result<()> {
        self.call(|member| async move { member.backup().write_no_op().await })
    }

    fn commands(&self, range: Range<u64>) -> Vec<Bytes> {
        self.member.backup().applied_commands(range)
    }

    fn snapshot(&self) -> Result<(Position, Export)> {
        let (position, mut export) =
            self.call(|member| async move { member.backup().backup_snapshot().await })?;
        Ok((position.into(), Box::new(move || Ok(export.step()?))))
    }

    fn hash(&self, revision: i64) -> Result<KvHash> {
        let request = HashKvRequest { revision };
        let hash =
            self.call(|member| async move { member.hash_kv(&Caller::Internal, request).await })?;
        Ok(KvHash { value: hash.hash, revision, compact_revision: hash.compact_revision })
    }

    fn peer_retentions(&self) -> Vec<PeerRetention> {
        let all = self.call(|member| async move {
            Ok(join_all(member.peer_ids().into_iter().map(|id| query_peer_retention(&member, id)))
                .await)
        });
        all.unwrap_or_else(|_| vec![PeerRetention::Unreachable])
    }

    fn fill_end_marker(&self, end: &mut EndMarker) {
        (end.cluster_id, end.member) = (self.member.cluster_id(), self.name.clone());
        (end.protocol, end.term) = (self.member.reporter().protocol(), self.member.progress().term);
    }

    fn record_in_journal(&self, text: String) {
        journal::record(self.member.platform(), Action::Backup, text);
    }
}
