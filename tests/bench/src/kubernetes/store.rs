//! A cluster together with a model of its expected objects, against which reads and watch events
//! are verified.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_api::etcdserverpb::compare::TargetUnion;
use coracle_api::etcdserverpb::request_op::Request;
use coracle_api::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RangeResponse, RequestOp, StatusRequest, StatusResponse,
    TxnRequest, TxnResponse,
};
use coracle_api::mvccpb::KeyValue;
use futures_util::future::{try_join, try_join_all};
use futures_util::{StreamExt, TryStreamExt, stream};
use prost::Message;
use tokio::time::{Instant, sleep_until};
use tokio_rustls::TlsConnector;

use super::objects::{Generator, PODS_PREFIX, pod_key, prefix_range};
use super::watchers::{Change, Watcher};
use crate::client::{Connection, Rpc};
use crate::cluster::{Cluster, Cores, Programs, QUOTA_BYTES, Setup, System};
use crate::load::block_on;

/// The number of objects that one transaction creates.
const OBJECTS_PER_TXN: usize = 8;

/// The settings of all members. Kubernetes' installers set this snapshot count.
pub(super) fn setup() -> Setup {
    let flags = vec!["--snapshot-count=10000".into()];
    Setup { cores: Cores::All, quota: QUOTA_BYTES, tls: false, flags }
}

/// Where and how a client connects.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) endpoint: SocketAddr,
    pub(super) tls: Option<TlsConnector>,
}

impl Target {
    pub(super) fn plain(endpoint: SocketAddr) -> Target {
        Target { endpoint, tls: None }
    }

    pub(super) async fn connect(&self) -> Result<Connection> {
        match &self.tls {
            Some(tls) => Connection::open_tls(self.endpoint, tls).await,
            None => Connection::open(self.endpoint).await,
        }
    }

    /// Makes one call on a new connection.
    pub(super) fn unary<R: Message + Default>(
        &self,
        rpc: Rpc,
        request: &impl Message,
    ) -> Result<R> {
        block_on(async { self.connect().await?.unary(rpc, request).await })
    }

    pub(super) fn status(&self) -> Result<StatusResponse> {
        self.unary(Rpc::Status, &StatusRequest {})
    }
}

/// How updates are sent.
#[derive(Clone, Copy)]
pub(super) struct UpdateOptions {
    /// Bytes per value; `None` gives 2 to 20 kB.
    pub(super) size: Option<usize>,
    pub(super) concurrency: usize,
    /// The time from one request to the next, if they are sent at a fixed rate.
    pub(super) interval: Option<Duration>,
    /// The number of watchers of all objects, spread over the members.
    pub(super) watchers: usize,
}

impl UpdateOptions {
    pub(super) const FAST: UpdateOptions =
        UpdateOptions { size: None, concurrency: 32, interval: None, watchers: 0 };
    pub(super) const STEADY: UpdateOptions = UpdateOptions {
        concurrency: 1,
        interval: Some(Duration::from_millis(10)),
        ..UpdateOptions::FAST
    };
}

/// A running cluster and the objects that it is expected to contain.
pub(super) struct Store {
    pub(super) cluster: Cluster,
    /// The member that receives the requests; at first, the first one.
    pub(super) target: Target,
    pub(super) generator: Generator,
    /// The newest version of each object.
    pub(super) objects: BTreeMap<Bytes, KeyValue>,
    /// The changes made by the last call of [`Store::write`], in revision order.
    pub(super) changes: Vec<Change>,
    /// The revision of the last write of an object.
    pub(super) revision: i64,
    /// The bytes of all values that were put so far.
    pub(super) bytes_put: u64,
}

impl Store {
    pub(super) fn start(
        programs: &Programs,
        system: System,
        members: usize,
        setup: Setup,
    ) -> Result<Store> {
        let cluster = Cluster::start_with(programs, system, members, setup)?;
        Ok(Store {
            target: Target::plain(cluster.endpoints()[0]),
            cluster,
            generator: Generator::new(),
            objects: BTreeMap::new(),
            changes: Vec::new(),
            revision: 0,
            bytes_put: 0,
        })
    }

    /// The bytes of the objects' newest values.
    pub(super) fn bytes(&self) -> u64 {
        self.objects.values().map(|object| object.value.len() as u64).sum()
    }

    /// Creates the first `count` objects.
    pub(super) fn fill(&mut self, count: usize) -> Result<()> {
        let objects: Vec<(Bytes, Bytes)> =
            (0..count).map(|number| (pod_key(number), self.generator.value(None))).collect();
        let requests = objects.chunks(OBJECTS_PER_TXN).map(|batch| puts(batch.iter().cloned()));
        let revisions =
            block_on(async { transact(&self.target.connect().await?, requests, 8, None).await })?;
        for (batch, revision) in objects.chunks(OBJECTS_PER_TXN).zip(revisions) {
            for (key, value) in batch {
                self.record(key, value, revision);
            }
        }
        Ok(())
    }

    /// Updates `count` distinct objects among those that [`Store::fill`] has created.
    pub(super) fn update(&mut self, count: usize, options: UpdateOptions) -> Result<()> {
        let keys = self.generator.choose(count, self.objects.len());
        self.write(&keys, options)
    }

    /// Creates or updates each of these distinct keys as Kubernetes does, and waits until each
    /// watcher has received all changes.
    pub(super) fn write(&mut self, keys: &[Bytes], options: UpdateOptions) -> Result<()> {
        let values: Vec<Bytes> = keys.iter().map(|_| self.generator.value(options.size)).collect();
        let requests = keys.iter().zip(&values).map(|(key, value)| {
            guarded_put(key, value, self.objects.get(key).map_or(0, |known| known.mod_revision))
        });
        let members = self.cluster.endpoints();
        let (revisions, watched) = block_on(async {
            let mut watchers = Vec::new();
            for endpoint in members.iter().cycle().take(options.watchers) {
                // Watch from an explicit start revision, because a follower may not have applied
                // the last write yet.
                let connection = Connection::open(*endpoint).await?;
                let watcher = Watcher::open(&connection, PODS_PREFIX, self.revision + 1).await?;
                watchers.push(watcher.receive(keys.len()));
            }
            let connection = self.target.connect().await?;
            let writes = transact(&connection, requests, options.concurrency, options.interval);
            try_join(writes, try_join_all(watchers)).await
        })?;
        self.changes.clear();
        for ((key, value), revision) in keys.iter().zip(&values).zip(revisions) {
            let change = self.record(key, value, revision);
            self.changes.push(change);
        }
        self.changes.sort();
        ensure!(
            watched.iter().all(|received| *received == self.changes),
            "a watcher got wrong events"
        );
        Ok(())
    }

    /// Records an acknowledged put in the model.
    fn record(&mut self, key: &Bytes, value: &Bytes, revision: i64) -> Change {
        let previous = self.objects.get(key);
        let object = KeyValue {
            key: key.clone(),
            create_revision: previous.map_or(revision, |previous| previous.create_revision),
            mod_revision: revision,
            version: previous.map_or(1, |previous| previous.version + 1),
            value: value.clone(),
            lease: 0,
        };
        let change = Change::new(&object, previous);
        self.objects.insert(key.clone(), object);
        self.revision = self.revision.max(revision);
        self.bytes_put += value.len() as u64;
        change
    }

    /// Reads each of these objects.
    pub(super) fn get(&self, keys: &[Bytes], concurrency: usize) -> Result<()> {
        block_on(async { self.get_on(&self.target.connect().await?, keys, concurrency).await })
    }

    /// Like [`Store::get`], on the given connection.
    pub(super) async fn get_on(
        &self,
        connection: &Connection,
        keys: &[Bytes],
        concurrency: usize,
    ) -> Result<()> {
        let get = async |key: &Bytes| {
            let request = RangeRequest { key: key.clone(), ..Default::default() };
            let response: RangeResponse = connection.unary(Rpc::Range, &request).await?;
            ensure!(response.kvs.iter().eq(self.objects.get(key)), "a wrong object for {key:?}");
            Ok(())
        };
        stream::iter(keys).map(get).buffer_unordered(concurrency).try_collect().await
    }

    /// Counts the objects `times` times.
    pub(super) fn count(&self, times: usize) -> Result<()> {
        let request = RangeRequest { count_only: true, ..prefix_range(PODS_PREFIX) };
        block_on(async {
            let connection = self.target.connect().await?;
            for _ in 0..times {
                let RangeResponse { count, .. } = connection.unary(Rpc::Range, &request).await?;
                ensure!(count == self.objects.len() as i64, "{count} objects were counted");
            }
            Ok(())
        })
    }

    /// Lists all objects at one revision, in pages of `limit`; 0 means one page.
    pub(super) fn list(&self, limit: i64) -> Result<()> {
        self.list_at(&self.target, RangeRequest { limit, ..prefix_range(PODS_PREFIX) })
    }

    /// Lists all objects from `target`; `request` is the request for the first page.
    pub(super) fn list_at(&self, target: &Target, mut request: RangeRequest) -> Result<()> {
        let mut expected = self.objects.values();
        block_on(async {
            let connection = target.connect().await?;
            loop {
                let page: RangeResponse = connection.unary(Rpc::Range, &request).await?;
                let remaining = expected.len();
                let length =
                    if request.limit == 0 { remaining } else { remaining.min(request.limit as _) };
                let shape = (page.kvs.len(), page.count, page.more);
                let expected_shape = (length, remaining as i64, length < remaining);
                ensure!(
                    shape == expected_shape,
                    "a page has (keys, count, more) {shape:?}, not {expected_shape:?}"
                );
                for (listed, known) in page.kvs.iter().zip(&mut expected) {
                    let is_correct = match request.keys_only {
                        true => *listed == KeyValue { value: Bytes::new(), ..known.clone() },
                        false => listed == known,
                    };
                    ensure!(is_correct, "a wrong object was listed in place of {:?}", known.key);
                }
                let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(()) };
                request.key = [&last.key[..], b"\0"].concat().into();
                if request.revision == 0 {
                    request.revision = page.header.context("a page without header")?.revision;
                }
            }
        })
    }
}

/// A transaction that puts these keys and values.
pub(crate) fn puts(pairs: impl IntoIterator<Item = (Bytes, Bytes)>) -> TxnRequest {
    let put = |(key, value)| RequestOp {
        request: Some(Request::RequestPut(PutRequest { key, value, ..Default::default() })),
    };
    TxnRequest { success: pairs.into_iter().map(put).collect(), ..Default::default() }
}

/// Kubernetes' compare-and-swap: puts the value if the key's mod revision is `revision`, and
/// otherwise reads the key.
pub(crate) fn guarded_put(key: &Bytes, value: &Bytes, revision: i64) -> TxnRequest {
    let unchanged = Compare::equal(key.clone(), TargetUnion::ModRevision(revision));
    let get = Request::RequestRange(RangeRequest { key: key.clone(), ..Default::default() });
    TxnRequest {
        compare: vec![unchanged],
        failure: vec![RequestOp { request: Some(get) }],
        ..puts([(key.clone(), value.clone())])
    }
}

/// Sends transactions, each of which must succeed; returns their revisions in the same order.
pub(super) async fn transact(
    connection: &Connection,
    requests: impl Iterator<Item = TxnRequest>,
    concurrency: usize,
    interval: Option<Duration>,
) -> Result<Vec<i64>> {
    let start = Instant::now();
    let send = |(request, number): (TxnRequest, u32)| async move {
        if let Some(interval) = interval {
            sleep_until(start + interval * number).await;
        }
        let response: TxnResponse = connection.unary(Rpc::Txn, &request).await?;
        let has_succeeded = response.succeeded && response.responses.len() == request.success.len();
        ensure!(has_succeeded, "a transaction did not succeed");
        Ok(response.header.context("a response without header")?.revision)
    };
    stream::iter(requests.zip(0..)).map(send).buffered(concurrency).try_collect().await
}
