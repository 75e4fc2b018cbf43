//! Controllers as in Kubernetes. They compare the desired keys with the existing keys, correct the
//! difference, and repeat this after each change.

use bytes::Bytes;
use coracle_core::api::etcdserverpb::DeleteRangeRequest;
use coracle_ctl::client::{Client, RpcError};
use futures_util::StreamExt;
use futures_util::future::select;

use super::watch::{self, Range};
use super::{Host, pause, put};
use crate::protocol::ClientStatus;

/// The maximum number of keys.
const COPIES_MAX: usize = 20;

/// Creates and deletes keys `into1`, `into2`, … so that their number is the value of the key `of`.
pub(super) async fn run<T>(host: &Host, of: &str, into: &str) -> T {
    control(host, async || count(host, of, into).await).await
}

/// Keeps the key `into` equal to the key `of`.
pub(super) async fn mirror<T>(host: &Host, of: &str, into: &str) -> T {
    control(host, async || equal(host, of, into).await).await
}

/// Repeats a correction, which returns after the next change.
async fn control<T>(host: &Host, correct: impl AsyncFn() -> Result<(), RpcError>) -> T {
    loop {
        if let Err(error) = correct().await {
            host.is(ClientStatus::Connecting);
            host.say(format!("retrying on another node: {}", error.message));
            host.turn_away();
            pause().await;
        }
    }
}

/// The number of replicas in a value such as `3` or `replicas=3 image=v1`.
pub fn replicas(value: &[u8]) -> Option<usize> {
    let value = str::from_utf8(value).ok()?;
    let named = value.split_whitespace().find_map(|word| word.strip_prefix("replicas="));
    named.unwrap_or(value).trim().parse().ok()
}

/// Corrects the number of keys.
async fn count(host: &Host, of: &str, into: &str) -> Result<(), RpcError> {
    let (wanted, copies) = (Range::new(Some(of.to_owned()), None), Range::below(into));
    let found = host.within(host.client().range(wanted.request())).await?;
    // The watches begin at this revision, so they miss no change after the read.
    let next = found.header.map_or(0, |header| header.revision) + 1;
    let value = found.kvs.first().map_or(&b"0"[..], |kv| &kv.value);
    let Some(count) = replicas(value).map(|count| count.min(COPIES_MAX)) else {
        host.say(format!("nothing to do: \"{}\" is not a replica count", super::text(value)));
        return changed(host, [wanted, copies], next).await;
    };
    let there = host.within(host.client().range(copies.request())).await?;
    let names: Vec<String> = (1..=count).map(|number| format!("{into}{number}")).collect();
    for name in &names {
        if !there.kvs.iter().any(|kv| kv.key == name.as_bytes()) {
            host.within(host.client().put(put(name, &host.name, 0))).await?;
            host.say(format!("created {name}"));
        }
    }
    for kv in &there.kvs {
        if !names.iter().any(|name| kv.key == name.as_bytes()) {
            delete(host, &kv.key).await?;
        }
    }
    changed(host, [wanted, copies], next).await
}

/// Corrects the value of `into`.
async fn equal(host: &Host, of: &str, into: &str) -> Result<(), RpcError> {
    let [wanted, copy] = [of, into].map(|key| Range::new(Some(key.to_owned()), None));
    let found = host.within(host.client().range(wanted.request())).await?;
    let next = found.header.map_or(0, |header| header.revision) + 1;
    let there = host.within(host.client().range(copy.request())).await?;
    match (found.kvs.first(), there.kvs.first()) {
        (Some(wanted), there) if there.is_none_or(|there| there.value != wanted.value) => {
            let value = String::from_utf8_lossy(&wanted.value);
            host.within(host.client().put(put(into, &value, 0))).await?;
            host.say(format!("wrote {}: {}", into, super::text(&wanted.value)));
        }
        (None, Some(there)) => delete(host, &there.key).await?,
        _ => {}
    }
    changed(host, [wanted, copy], next).await
}

async fn delete(host: &Host, key: &Bytes) -> Result<(), RpcError> {
    let request = DeleteRangeRequest { key: key.clone(), ..Default::default() };
    host.within(host.client().delete_range(request)).await?;
    host.say(format!("removed {}", super::text(key)));
    Ok(())
}

/// Waits for a change of one of the ranges since the revision `next`.
async fn changed(host: &Host, ranges: [Range; 2], next: i64) -> Result<(), RpcError> {
    host.is(ClientStatus::Copying);
    let mut streams = ranges.map(|range| watch::open(host, &range, next).replies);
    let [one, other] = &mut streams;
    loop {
        let (reply, _) = select(one.next(), other.next()).await.factor_first();
        let reply = reply.ok_or_else(|| watch::ended("the stream ended".to_owned()))??;
        // The first events may be its own changes. The next comparison finds no difference then.
        if reply.canceled || !reply.events.is_empty() {
            return Ok(());
        }
    }
}
