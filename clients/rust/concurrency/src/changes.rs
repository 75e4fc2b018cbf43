//! Waits for changes to keys, tolerating a frozen or isolated member.
//!
//! A watch on a frozen or isolated member delivers no events, and `etcd-client` does not expose
//! which member serves it. An idle watch is therefore verified with a read, and reopened.

use std::time::Duration;

use etcd_client::{Client, Event, GetOptions, ResponseHeader, WatchOptions};
use tokio::time::{sleep, timeout};

use super::hedge::{self, RETRY_PAUSE, is_transient};
use super::{Error, Result};

/// How long a watch may go without events before it is checked and reopened.
const WATCH_IDLE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) fn revision(header: Option<&ResponseHeader>) -> Result<i64> {
    header.map(ResponseHeader::revision).ok_or(Error::Incomplete("no header"))
}

/// Waits for the first events on the existing `key` after revision `seen`. Returns no events if the
/// key has changed but `retries` further watches failed to deliver the change; the caller must then
/// reread it.
pub(crate) async fn wait_for_key(
    client: &Client,
    key: &[u8],
    mut seen: i64,
    mut retries: u32,
) -> Result<Vec<Event>> {
    loop {
        let events = watch_with_timeout(client, key, WatchOptions::new(), seen).await?;
        if !events.is_empty() {
            return Ok(events);
        }
        let read = hedge::get(client, key, &GetOptions::new()).await?;
        match read.kvs().first() {
            Some(found) if found.mod_revision() <= seen => seen = revision(read.header())?,
            _ if retries == 0 => return Ok(Vec::new()),
            _ => retries -= 1,
        }
    }
}

/// Waits for the first events after revision `seen`. Returns no events after
/// [`WATCH_IDLE_TIMEOUT`], a compaction or a broken connection.
pub(crate) async fn watch_with_timeout(
    client: &Client,
    key: &[u8],
    options: WatchOptions,
    seen: i64,
) -> Result<Vec<Event>> {
    let watch = async {
        let options = options.with_start_revision(seen + 1);
        let mut stream = client.clone().watch(key, Some(options)).await?;
        while let Some(response) = stream.message().await? {
            match response.canceled() {
                true if response.compact_revision() != 0 => break,
                true => return Err(Error::WatchEnded(response.cancel_reason().to_owned())),
                false if response.events().is_empty() => {}
                false => return Ok(Some(response.events().to_vec())),
            }
        }
        Ok(None)
    };
    match timeout(WATCH_IDLE_TIMEOUT, watch).await {
        Ok(Ok(Some(events))) => return Ok(events),
        Ok(Err(error)) if !is_transient(&error) => return Err(error),
        Ok(_) => sleep(RETRY_PAUSE).await,
        Err(_) => {}
    }
    Ok(Vec::new())
}
