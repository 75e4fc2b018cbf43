//! `make-mirror`: copies a range of keys to another cluster, then its changes as they happen.
//!
//! The keys are read in pages at one revision. Then every revision of the source becomes one
//! transaction at the destination, so that readers of both clusters see the same states (unless one
//! revision has more operations than `--max-txn-ops`). Leases are not mirrored.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use coracle_api::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
    WatchResponse, request_op,
};
use coracle_api::mvccpb::Event;
use coracle_api::mvccpb::event::EventType;
use coracle_api::text;
use futures_util::future::{Either, select};

use super::failover::{FailoverClient, attempt};
use super::watches::Watches;
use super::{Command, Context, Failure};
use crate::args::{Flag, FlagKind};
use crate::client::Client;
use crate::environment::{ConnectionConfig, Tls};
use crate::key_range::prefix_range;

pub(super) const COMMAND: Command =
    Command::new("make-mirror", "Makes a mirror at the destination etcd cluster")
        .usage("[options] <destination>")
        .flags(&FLAGS)
        .run(|context| Box::pin(make_mirror(context)));

static FLAGS: [Flag; 11] = [
    Flag::text(
        "dest-cacert",
        "Verify certificates of TLS enabled secure servers using this CA bundle",
    ),
    Flag::text(
        "dest-cert",
        "Identify secure client using this TLS certificate file for the destination cluster",
    ),
    Flag::new(
        "dest-insecure-transport",
        FlagKind::Bool,
        "true",
        "Disable transport security for client connections",
    ),
    Flag::text("dest-key", "Identify secure client using this TLS key file"),
    Flag::text("dest-password", "Destination password for authentication"),
    Flag::text(
        "dest-prefix",
        "destination prefix to mirror a prefix to a different prefix in the destination cluster",
    ),
    Flag::text(
        "dest-user",
        "Destination username[:password] for authentication (prompt if password is not supplied)",
    ),
    Flag::new(
        "max-txn-ops",
        FlagKind::Int64,
        "128",
        "Maximum number of operations per transaction",
    ),
    Flag::switch("no-dest-prefix", "mirror key-values to the root of the destination cluster"),
    Flag::text("prefix", "Key-value prefix to mirror"),
    Flag::int64("rev", "Specify the kv revision to start to mirror"),
];

/// The number of keys read per page.
const PAGE_KEYS: i64 = 1_000;
/// How often the number of copied changes is printed.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

async fn make_mirror(context: &Context<'_>) -> Result<(), Failure> {
    let parsed = &context.parsed;
    let destination = context.only_argument("make-mirror takes one destination argument")?;
    if parsed.is_set("dest-prefix") && parsed.is_enabled("no-dest-prefix") {
        return Err(Failure::arguments(
            "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
        ));
    }
    let source = context.connection().await?;
    let target = destination_connection(context, &source, destination).await?;
    let source =
        FailoverClient::new(context, source.clone(), context.wait_for_client(source).await?);
    let target = context.wait_for_client(target).await?;
    let prefix = parsed.text("prefix").as_bytes().to_vec();
    let target_prefix = match parsed.text("dest-prefix") {
        _ if parsed.is_enabled("no-dest-prefix") => Vec::new(),
        "" => prefix.clone(),
        other => other.as_bytes().to_vec(),
    };
    let mirror = Mirror {
        source: &source,
        target: &*target,
        prefix,
        target_prefix,
        max_txn_ops: usize::try_from(parsed.int64("max-txn-ops")).unwrap_or(1).max(1),
        copied_count: Cell::new(0),
    };
    let progress = async {
        loop {
            context.environment.sleep(PROGRESS_INTERVAL).await;
            context.print(&mirror.copied_count.get().to_string());
        }
    };
    match select(Box::pin(mirror.run(parsed.int64("rev"))), Box::pin(progress)).await {
        Either::Left((outcome, _)) => outcome,
        Either::Right((never, _)) => never,
    }
}

/// The connection to the destination cluster.
async fn destination_connection(
    context: &Context<'_>,
    source: &ConnectionConfig,
    endpoint: String,
) -> Result<ConnectionConfig, Failure> {
    let parsed = &context.parsed;
    let path = |name| Some(parsed.text(name)).filter(|path| !path.is_empty()).map(str::to_owned);
    Ok(ConnectionConfig {
        endpoints: text::split_addresses(&endpoint).map(str::to_owned).collect(),
        tls: Tls {
            certificate: path("dest-cert"),
            key: path("dest-key"),
            trusted_ca: path("dest-cacert"),
            skip_verify: false,
            insecure_transport: parsed.is_enabled("dest-insecure-transport"),
            server_name: None,
        },
        credentials: context.credentials("dest-user", "dest-password").await?,
        ..source.clone()
    })
}

struct Mirror<'a> {
    source: &'a FailoverClient<'a>,
    target: &'a dyn Client,
    prefix: Vec<u8>,
    target_prefix: Vec<u8>,
    /// The largest number of operations in one transaction.
    max_txn_ops: usize,
    /// Changes written to the destination.
    copied_count: Cell<u64>,
}

impl Mirror<'_> {
    /// Copies all keys, unless a start revision is given, and then mirrors changes indefinitely.
    /// Writes to the destination have no timeout: the mirror waits until it is reachable again.
    async fn run(&self, revision: i64) -> Result<(), Failure> {
        let start = if revision > 1 { revision } else { self.copy_initial_keys().await? + 1 };
        let mut watches = Watches::open_without_leader(self.source);
        let (key, range_end) = self.range();
        watches.add(WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            start_revision: start,
            ..WatchCreateRequest::default()
        });
        while !watches.is_empty() {
            let reply = watches.next().await?;
            watches.advance(&reply);
            self.copy_changes(&reply).await?;
            if reply.compact_revision != 0 {
                let message = "etcdserver: mvcc: required revision has been compacted";
                return Err(Failure::new(super::ExitStatus::Error, message));
            }
        }
        let message = "the source watch was canceled by the server";
        Err(Failure::new(super::ExitStatus::Interrupted, message))
    }

    fn range(&self) -> (Vec<u8>, Vec<u8>) {
        prefix_range(&self.prefix)
    }

    /// Copies all keys; returns the revision at which they were read.
    async fn copy_initial_keys(&self) -> Result<i64, Failure> {
        let (mut key, range_end) = self.range();
        let mut revision = 0;
        loop {
            let request = RangeRequest {
                key: key.into(),
                range_end: range_end.clone().into(),
                limit: PAGE_KEYS,
                revision,
                ..RangeRequest::default()
            };
            let page = self.source.call(attempt!(range, request)).await?;
            if revision == 0 {
                revision = page.header.unwrap_or_default().revision;
            }
            let Some(last) = page.kvs.last().map(|kv| kv.key.to_vec()) else { return Ok(revision) };
            for kv in page.kvs {
                let key = self.destination_key(&kv.key);
                let request = PutRequest { key, value: kv.value, ..PutRequest::default() };
                self.target.put(request).await?;
                self.copied_count.update(|copied| copied + 1);
            }
            if !page.more {
                return Ok(revision);
            }
            key = last;
            key.push(0);
        }
    }

    /// Writes a batch of events, one transaction for each revision.
    async fn copy_changes(&self, reply: &WatchResponse) -> Result<(), Failure> {
        let revision = |event: &Event| event.kv.as_ref().map(|kv| kv.mod_revision);
        for events in reply.events.chunk_by(|one, other| revision(one) == revision(other)) {
            for part in events.chunks(self.max_txn_ops) {
                let success: Vec<_> = part.iter().map(|event| self.event_to_op(event)).collect();
                let request = TxnRequest { success, ..TxnRequest::default() };
                self.target.txn(request).await?;
                self.copied_count.update(|copied| copied + part.len() as u64);
            }
        }
        Ok(())
    }

    fn event_to_op(&self, event: &Event) -> RequestOp {
        let kv = event.kv.clone().unwrap_or_default();
        let key = self.destination_key(&kv.key);
        let request = match event.r#type() {
            EventType::Put => request_op::Request::RequestPut(PutRequest {
                key,
                value: kv.value,
                ..PutRequest::default()
            }),
            EventType::Delete => request_op::Request::RequestDeleteRange(DeleteRangeRequest {
                key,
                ..DeleteRangeRequest::default()
            }),
        };
        RequestOp { request: Some(request) }
    }

    /// Maps a source key to its key at the destination.
    fn destination_key(&self, key: &[u8]) -> Bytes {
        let rest = key.strip_prefix(self.prefix.as_slice()).unwrap_or(key);
        [self.target_prefix.as_slice(), rest].concat().into()
    }
}
