//! Reads each member's whole history and all its keys after the load, to compare the members with
//! each other and with the recorded operations.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;

use super::client::channel;
use super::messages::range_request;
use super::watcher::watch_all;
use crate::check::FinalState;
use crate::grpc::KvClient;
use crate::wait::DEADLINE;

/// These responses may exceed tonic's default limit of 4 MiB.
const MAX_RESPONSE_BYTES: usize = 1 << 30;

/// Reads the history and the keys of the member at `endpoint`.
///
/// # Errors
/// Fails if the member cannot be reached, or does not send its whole history.
pub(super) async fn read_final_state(name: String, endpoint: &str) -> Result<FinalState> {
    tokio::time::timeout(DEADLINE, read(&name, endpoint))
        .await
        .map_err(anyhow::Error::from)
        .flatten()
        .with_context(|| format!("the final history of {name}"))
}

async fn read(name: &str, endpoint: &str) -> Result<FinalState> {
    let mut kv = KvClient::new(channel(endpoint)?).max_decoding_message_size(MAX_RESPONSE_BYTES);
    let everything = Bytes::from_static(b"\0");
    let range = kv.range(range_request(&everything, &everything, 0, false)).await?.into_inner();
    let revision = range.header.context("a range has a header")?.revision;
    let mut last =
        FinalState { member: name.to_owned(), revision, events: Vec::new(), kvs: range.kvs };
    // The request stream must stay open, or the server may close the response stream.
    let (mut responses, _requests) = watch_all(endpoint, 1).await?;
    let mut reached = 1;
    while reached < revision {
        let response = responses.message().await?.context("the stream ended")?;
        ensure!(!response.canceled, "the watch was cancelled: {response:?}");
        for event in response.events {
            reached = event.kv.as_ref().map_or(reached, |kv| kv.mod_revision);
            last.events.push(event);
        }
    }
    Ok(last)
}
