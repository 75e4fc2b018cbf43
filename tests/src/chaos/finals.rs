//! Reads each member's whole history and all its keys after the load, to compare the members with
//! each other and with the recorded operations.

use anyhow::{Context, Result, bail};
use bytes::Bytes;

use super::client::channel;
use super::messages::range_request;
use super::watcher::whole_history;
use crate::check::Final;
use crate::grpc::KvClient;
use crate::wait::DEADLINE;

/// These responses may exceed tonic's default limit of 4 MiB.
const MAX_ANSWER_BYTES: usize = 1 << 30;

/// Reads the history and the keys of the member at `endpoint`.
///
/// # Errors
/// If the member cannot be reached, or does not send everything.
pub(super) async fn final_of(name: String, endpoint: &str) -> Result<Final> {
    tokio::time::timeout(DEADLINE, read(&name, endpoint))
        .await
        .map_err(anyhow::Error::from)
        .flatten()
        .with_context(|| format!("the final history of {name}"))
}

async fn read(name: &str, endpoint: &str) -> Result<Final> {
    let mut kv = KvClient::new(channel(endpoint)?).max_decoding_message_size(MAX_ANSWER_BYTES);
    let everything = Bytes::from_static(b"\0");
    let range = kv.range(range_request(&everything, &everything, 0, false)).await?.into_inner();
    let revision = range.header.context("a range has a header")?.revision;
    let mut last = Final { member: name.to_owned(), revision, events: Vec::new(), kvs: range.kvs };
    // The stream of requests must stay open, or the server may end the stream of responses.
    let (mut responses, _requests) = whole_history(endpoint, 1).await?;
    let mut reached = 1;
    while reached < revision {
        let response = responses.message().await?.context("the stream ended")?;
        if response.canceled {
            bail!("the watch was cancelled: {response:?}");
        }
        for event in response.events {
            reached = event.kv.as_ref().map_or(reached, |kv| kv.mod_revision);
            last.events.push(event);
        }
    }
    Ok(last)
}
