//! Kubernetes-style controllers that reconcile actual keys with desired keys after each change.

use bytes::Bytes;
use coracle_core::api::etcdserverpb::DeleteRangeRequest;
use coracle_ctl::client::{Client, RpcError};
use futures_util::StreamExt;
use futures_util::future::select;

use super::watch::{self, WatchRange};
use super::{ProgramEnv, put_request, sleep_before_retry};
use crate::protocol::ClientStatus;

/// The maximum number of keys that a controller creates.
const REPLICAS_MAX: usize = 20;

/// Creates and deletes keys with the prefix `target` and the suffixes 1, 2, … so that their number
/// equals the value of the key `source`.
pub(super) async fn run<T>(host: &ProgramEnv, source: &str, target: &str) -> T {
    reconcile_loop(host, async || reconcile_count(host, source, target).await).await
}

/// Keeps the key `target` equal to the key `source`.
pub(super) async fn mirror<T>(host: &ProgramEnv, source: &str, target: &str) -> T {
    reconcile_loop(host, async || reconcile_value(host, source, target).await).await
}

/// Calls `reconcile` forever. Each call returns after the next change.
async fn reconcile_loop<T>(
    host: &ProgramEnv,
    reconcile: impl AsyncFn() -> Result<(), RpcError>,
) -> T {
    loop {
        if let Err(error) = reconcile().await {
            host.set_status(ClientStatus::Connecting);
            host.print(format!("retrying on another node: {}", error.message));
            host.fail_over();
            sleep_before_retry().await;
        }
    }
}

/// The number of replicas in a value such as `3` or `replicas=3 image=v1`.
pub fn parse_replicas(value: &[u8]) -> Option<usize> {
    let value = str::from_utf8(value).ok()?;
    let named = value.split_whitespace().find_map(|word| word.strip_prefix("replicas="));
    named.unwrap_or(value).trim().parse().ok()
}

/// Reconciles the number of keys, and waits for the next change.
async fn reconcile_count(host: &ProgramEnv, source: &str, target: &str) -> Result<(), RpcError> {
    let (desired, copies) =
        (WatchRange::new(Some(source.to_owned()), None), WatchRange::with_prefix(target));
    let found = host.with_timeout(host.client().range(desired.request())).await?;
    // The watches begin at this revision, so they miss no change after the read.
    let next = found.header.map_or(0, |header| header.revision) + 1;
    let value = found.kvs.first().map_or(&b"0"[..], |kv| &kv.value);
    let Some(count) = parse_replicas(value).map(|count| count.min(REPLICAS_MAX)) else {
        host.print(format!(
            "nothing to do: \"{}\" is not a replica count",
            super::abbreviate(value)
        ));
        return wait_for_change(host, [desired, copies], next).await;
    };
    let existing = host.with_timeout(host.client().range(copies.request())).await?;
    let names: Vec<String> = (1..=count).map(|number| format!("{target}{number}")).collect();
    for name in &names {
        if !existing.kvs.iter().any(|kv| kv.key == name.as_bytes()) {
            host.with_timeout(host.client().put(put_request(name, &host.name, 0))).await?;
            host.print(format!("created {name}"));
        }
    }
    for kv in &existing.kvs {
        if !names.iter().any(|name| kv.key == name.as_bytes()) {
            delete(host, &kv.key).await?;
        }
    }
    wait_for_change(host, [desired, copies], next).await
}

/// Reconciles the value of `target`, and waits for the next change.
async fn reconcile_value(host: &ProgramEnv, source: &str, target: &str) -> Result<(), RpcError> {
    let [desired, copy] = [source, target].map(|key| WatchRange::new(Some(key.to_owned()), None));
    let found = host.with_timeout(host.client().range(desired.request())).await?;
    let next = found.header.map_or(0, |header| header.revision) + 1;
    let existing = host.with_timeout(host.client().range(copy.request())).await?;
    match (found.kvs.first(), existing.kvs.first()) {
        (Some(desired), existing)
            if existing.is_none_or(|existing| existing.value != desired.value) =>
        {
            let value = String::from_utf8_lossy(&desired.value);
            host.with_timeout(host.client().put(put_request(target, &value, 0))).await?;
            host.print(format!("wrote {}: {}", target, super::abbreviate(&desired.value)));
        }
        (None, Some(existing)) => delete(host, &existing.key).await?,
        _ => {}
    }
    wait_for_change(host, [desired, copy], next).await
}

async fn delete(host: &ProgramEnv, key: &Bytes) -> Result<(), RpcError> {
    let request = DeleteRangeRequest { key: key.clone(), ..Default::default() };
    host.with_timeout(host.client().delete_range(request)).await?;
    host.print(format!("removed {}", super::abbreviate(key)));
    Ok(())
}

/// Waits for a change in either range at revision `next` or later.
async fn wait_for_change(
    host: &ProgramEnv,
    ranges: [WatchRange; 2],
    next: i64,
) -> Result<(), RpcError> {
    host.set_status(ClientStatus::Copying);
    let mut streams = ranges.map(|range| watch::open(host, &range, next).replies);
    let [one, other] = &mut streams;
    loop {
        let (reply, _) = select(one.next(), other.next()).await.factor_first();
        let reply = reply.ok_or_else(|| watch::stream_error("the stream ended".to_owned()))??;
        // The first events may be the controller's own writes. The next reconciliation is then a
        // no-op.
        if reply.canceled || !reply.events.is_empty() {
            return Ok(());
        }
    }
}
