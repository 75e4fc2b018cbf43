//! Connects the writer of the continuous backup to the member.

use std::ops::Range;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use coracle_api::console::{Backup, Report};
use coracle_backup::destination::Destination;
use coracle_backup::format::{End, Hash, Position};
use coracle_backup::writer::{Counts, Export, Onlooker, OtherRetention, Source, Threads, Writer};
use coracle_core::api::coraclepb::BackupMark;
use coracle_core::api::etcdserverpb::HashKvRequest;
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::journal::{self, Action};
use coracle_core::node::Node;
use coracle_gateway::metrics::Page;
use coracle_native::directory::Directory;
use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::config::Config;

/// How long a member that stops waits for the upload of its last writes.
const STOP_LIMIT: Duration = Duration::from_secs(3);
/// How often a member without `--backup-to` looks at the cluster's backup.
const LOOK_PAUSE: Duration = Duration::from_secs(1);
/// How long another member may take to tell its retention.
const REPORT_LIMIT: Duration = Duration::from_secs(2);

/// Tells how the backup is doing, once it has started.
#[derive(Clone, Default)]
pub(crate) struct BackupStatus(Arc<OnceLock<Observer>>);

/// Both kinds own the node. A status that outlives them must not keep its files locked.
enum Observer {
    Writer(Weak<Writer>),
    Onlooker(Weak<Onlooker>),
}

pub(crate) fn destination(config: &Config) -> Result<Option<Arc<dyn Destination>>> {
    let own = [&*config.data_dir, config.wal_dir.as_deref().unwrap_or(&config.data_dir)];
    config.backup_to.as_ref().map(|address| address.open(&own)).transpose()
}

/// Without a destination, the member only watches whether others continue the backup.
pub(crate) fn start(
    config: &Config,
    folder: Arc<Directory>,
    destination: Option<Arc<dyn Destination>>,
    member: &Arc<Node>,
    runtime: &Handle,
    BackupStatus(observer): &BackupStatus,
) -> Result<Option<Threads>> {
    let source = Box::new(MemberSource {
        member: member.clone(),
        runtime: runtime.clone(),
        name: config.node.name.clone(),
    });
    let Some(destination) = destination else {
        let onlooker = Arc::new(Onlooker::new(source));
        observer.get_or_init(|| Observer::Onlooker(Arc::downgrade(&onlooker)));
        runtime.spawn(async move {
            loop {
                onlooker.observe();
                tokio::time::sleep(LOOK_PAUSE).await;
            }
        });
        return Ok(None);
    };
    let encoding = config.backup_encoding.clone();
    let threads =
        Threads::start(Writer::new(source, destination, config.backup, encoding, folder))?;
    observer.get_or_init(|| Observer::Writer(Arc::downgrade(threads.writer())));
    Ok(Some(threads))
}

/// A thread that hangs in its destination is left behind.
pub(crate) async fn stop(threads: Threads) {
    let began = Instant::now();
    while !threads.stop() && began.elapsed() < STOP_LIMIT {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    threads.abandon();
}

impl BackupStatus {
    /// `None` if the member has no `--backup-to`, and its cluster no backup.
    pub(crate) fn get(&self) -> Option<(Backup, Counts)> {
        match self.0.get()? {
            Observer::Writer(writer) => Some(writer.upgrade()?.status()),
            Observer::Onlooker(onlooker) => {
                Some((onlooker.upgrade()?.observe()?, Counts::default()))
            }
        }
    }

    pub(crate) fn metrics(&self, page: &mut Page) {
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

async fn retention_of(member: &Node, other: u64) -> OtherRetention {
    let json = member.inspector().report_of(other, REPORT_LIMIT).await.ok().flatten();
    let report = json.and_then(|json| serde_json::from_slice::<Report>(&json).ok());
    // A member that is starting has no report of the backup yet.
    match report.and_then(|report| report.backup) {
        None => OtherRetention::Silent,
        Some(backup) if backup.lacks_flag => OtherRetention::NoDestination,
        Some(backup) => backup.retention_ms.map_or(OtherRetention::Untold, OtherRetention::Millis),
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

impl Source for MemberSource {
    fn member_id(&self) -> u64 {
        self.member.member_id()
    }

    fn is_leader(&self) -> bool {
        self.member.progress().leader == Some(self.member_id())
    }

    fn has_peers(&self) -> bool {
        !self.member.others().is_empty()
    }

    fn may_have_diverged(&self) -> bool {
        self.member.refusal().is_some()
    }

    fn monotonic(&self) -> Duration {
        self.member.platform().monotonic()
    }

    fn trusted_time(&self) -> Option<u64> {
        self.member.cluster_clock().trusted_time()
    }

    fn lag_by_times(&self) -> Duration {
        let revision = self.position().map_or(0, |position| position.revision);
        let saved = self.mark().and_then(|mark| mark.saved).filter(|it| it.revision < revision);
        let made = saved.map(|it| {
            self.member.cluster_clock().time_of(it.revision + 1).unwrap_or(it.unix_millis)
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

    fn commands(&self, range: Range<u64>) -> Vec<Bytes> {
        self.member.backup().applied_commands(range)
    }

    fn snapshot(&self) -> Result<(Position, Export)> {
        let (position, mut export) =
            self.call(|member| async move { member.backup().backup_snapshot().await })?;
        Ok((position.into(), Box::new(move || Ok(export.step()?))))
    }

    fn hash(&self, revision: i64) -> Result<Hash> {
        let request = HashKvRequest { revision };
        let hash =
            self.call(|member| async move { member.hash_kv(&Caller::Internal, request).await })?;
        Ok(Hash { value: hash.hash, revision, compact_revision: hash.compact_revision })
    }

    fn retentions(&self) -> Vec<OtherRetention> {
        let all = self.call(|member| async move {
            Ok(join_all(member.others().into_iter().map(|id| retention_of(&member, id))).await)
        });
        all.unwrap_or_else(|_| vec![OtherRetention::Silent])
    }

    fn describe(&self, end: &mut End) {
        (end.cluster_id, end.member) = (self.member.cluster_id(), self.name.clone());
        (end.protocol, end.term) = (self.member.reporter().protocol(), self.member.progress().term);
    }

    fn record(&self, text: String) {
        journal::record(self.member.platform(), Action::Backup, text);
    }
}
