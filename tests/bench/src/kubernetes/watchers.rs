//! Prefix watchers with `prev_kv`, as Kubernetes uses them, and workloads that resume them from an
//! old revision.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use coracle_api::mvccpb::KeyValue;
use futures_util::future::try_join_all;
use h2::SendStream;
use prost::Message;

use super::objects::{PODS_PREFIX, prefix_range};
use super::store::{Store, puts, transact};
use crate::client::{CALL_TIMEOUT, Connection, ResponseStream, Rpc, framed};
use crate::load::block_on;

/// The number of object kinds that rarely change. An API server has one watch for each.
pub(super) const QUIET_KINDS: usize = 60;

/// The fields of an event that are verified. It holds no `Bytes`, because they would keep each
/// response in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Change {
    revision: i64,
    size: usize,
    /// The revision and size of the previous value.
    previous: Option<(i64, usize)>,
}

impl Change {
    pub(super) fn new(object: &KeyValue, previous: Option<&KeyValue>) -> Change {
        let previous = previous.map(|previous| (previous.mod_revision, previous.value.len()));
        Change { revision: object.mod_revision, size: object.value.len(), previous }
    }
}

/// One watch on a dedicated stream.
pub(super) struct Watcher {
    /// The request half of the stream. Dropping it would cancel the watch.
    _requests: SendStream<Bytes>,
    responses: ResponseStream,
}

impl Watcher {
    /// Watches a prefix from this revision on; returns when the server has confirmed the watch.
    pub(super) async fn open(connection: &Connection, prefix: &str, from: i64) -> Result<Watcher> {
        let range = prefix_range(prefix);
        let create = RequestUnion::CreateRequest(WatchCreateRequest {
            key: range.key,
            range_end: range.range_end,
            start_revision: from,
            prev_kv: true,
            ..Default::default()
        });
        let request = framed(&WatchRequest { request_union: Some(create) });
        let (requests, responses) = connection.stream(Rpc::Watch, request).await?;
        let mut watcher = Watcher { _requests: requests, responses };
        ensure!(watcher.next().await?.created, "a watch was not confirmed");
        Ok(watcher)
    }

    /// Waits for at least `events` events, and cancels the watch.
    pub(super) async fn receive(mut self, events: usize) -> Result<Vec<Change>> {
        let mut changes = Vec::with_capacity(events);
        while changes.len() < events {
            for event in self.next().await?.events {
                let object = event.kv.context("an event without a key")?;
                changes.push(Change::new(&object, event.prev_kv.as_ref()));
            }
        }
        Ok(changes)
    }

    async fn next(&mut self) -> Result<WatchResponse> {
        let message = tokio::time::timeout(CALL_TIMEOUT, self.responses.next())
            .await
            .context("events are missing")??;
        let response = WatchResponse::decode(message.context("the server ended a watch")?)?;
        ensure!(!response.canceled, "a watch was cancelled: {}", response.cancel_reason);
        Ok(response)
    }
}

/// The first revision of the most recent batch of updates.
fn first_update_revision(store: &Store) -> Result<i64> {
    Ok(store.changes.first().context("nothing was updated")?.revision)
}

/// One watcher catches up on the most recent batch of updates from the history.
pub(super) fn catch_up(store: &Store) -> Result<()> {
    block_on(async {
        let connection = store.target.connect().await?;
        let watcher =
            Watcher::open(&connection, PODS_PREFIX, first_update_revision(store)?).await?;
        let received = watcher.receive(store.changes.len()).await?;
        ensure!(received == store.changes, "a watcher got wrong events");
        Ok(())
    })
}

fn quiet_kind(number: usize) -> String {
    format!("/registry/kind{number}/")
}

/// Puts one key of each rarely changing object kind. A watcher that receives this event has caught
/// up.
pub(super) fn touch_quiet_kinds(store: &Store) -> Result<()> {
    let keys = (0..QUIET_KINDS).map(|number| Bytes::from(quiet_kind(number) + "a"));
    let request = puts(keys.map(|key| (key, Bytes::new())));
    block_on(async {
        transact(&store.target.connect().await?, [request].into_iter(), 1, None).await.map(drop)
    })
}

/// Resumes one watcher per quiet kind from the start of the most recent batch of updates, none of
/// which match its prefix. [`touch_quiet_kinds`] must have been the first write after that batch.
pub(super) fn resume_quiet_kinds(store: &Store) -> Result<()> {
    let from = first_update_revision(store)?;
    let touch = [Change { revision: store.revision + 1, size: 0, previous: None }];
    block_on(async {
        let connection = store.target.connect().await?;
        let mut watchers = Vec::new();
        for number in 0..QUIET_KINDS {
            watchers.push(Watcher::open(&connection, &quiet_kind(number), from).await?.receive(1));
        }
        let watched = try_join_all(watchers).await?;
        ensure!(watched.iter().all(|received| *received == touch), "a watcher got wrong events");
        Ok(())
    })
}
