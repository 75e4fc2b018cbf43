//! A program that watches a range of keys, and resumes on another node after a disconnect. It
//! resumes from the first revision that it has not received.

use std::convert::Infallible;

use coracle_core::api::etcdserverpb::watch_create_request::FilterType;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use coracle_core::api::mvccpb::event::EventType;
use coracle_ctl::client::{BidiStream, Client, RpcError};
use futures_util::StreamExt;

use super::{ProgramEnv, abbreviate, sleep_before_retry};
use crate::protocol::{ClientStatus, EventFilter};

/// One key, all keys with a prefix, or all keys.
#[derive(Clone)]
pub(super) struct WatchRange {
    key: Vec<u8>,
    end: Vec<u8>,
    /// The kind of events that a watch omits.
    filter: Option<FilterType>,
}

impl WatchRange {
    pub(super) fn new(key: Option<String>, prefix: Option<String>) -> WatchRange {
        match (key, prefix) {
            (Some(key), _) => WatchRange { key: key.into(), end: Vec::new(), filter: None },
            (None, Some(prefix)) if !prefix.is_empty() => WatchRange::with_prefix(&prefix),
            _ => WatchRange { key: vec![0], end: vec![0], filter: None },
        }
    }

    /// All keys that begin with `prefix`, which must not be empty.
    pub(super) fn with_prefix(prefix: &str) -> WatchRange {
        let mut end = prefix.as_bytes().to_vec();
        // Valid UTF-8 never contains the byte 255, so incrementing the last byte cannot overflow.
        end.last_mut().into_iter().for_each(|last| *last += 1);
        WatchRange { key: prefix.into(), end, filter: None }
    }

    /// Restricts a watch of this range to these kinds of events.
    pub(super) fn with_filter(self, events: EventFilter) -> WatchRange {
        let filter = match events {
            EventFilter::Puts => FilterType::Nodelete,
            EventFilter::Deletes => FilterType::Noput,
        };
        WatchRange { filter: Some(filter), ..self }
    }

    pub(super) fn request(&self) -> RangeRequest {
        let (key, range_end) = (self.key.clone().into(), self.end.clone().into());
        RangeRequest { key, range_end, ..RangeRequest::default() }
    }
}

/// Opens a watch of `range` from `revision` on, or from now on if it is 0.
pub(super) fn open(
    host: &ProgramEnv,
    range: &WatchRange,
    revision: i64,
) -> BidiStream<WatchRequest, WatchResponse> {
    let stream = host.client().watch();
    let create = WatchCreateRequest {
        key: range.key.clone().into(),
        range_end: range.end.clone().into(),
        start_revision: revision,
        filters: range.filter.into_iter().map(i32::from).collect(),
        ..WatchCreateRequest::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    // A send error can be ignored, because the stream's first response then reports it.
    let _ = stream.requests.send(WatchRequest { request_union });
    stream
}

pub(super) async fn run<T>(host: &ProgramEnv, range: WatchRange, revision: i64) -> T {
    let mut next = revision;
    loop {
        let Err(error) = print_events(host, &range, &mut next).await;
        host.set_status(ClientStatus::Connecting);
        host.print(format!("resuming on another node: {}", error.message));
        host.fail_over();
        sleep_before_retry().await;
    }
}

/// Prints all changes until the stream ends. `next` is the first revision that is not printed yet.
async fn print_events(
    host: &ProgramEnv,
    range: &WatchRange,
    next: &mut i64,
) -> Result<Infallible, RpcError> {
    let mut stream = open(host, range, *next);
    while let Some(reply) = stream.replies.next().await {
        let reply = reply?;
        if reply.canceled && reply.compact_revision > 0 {
            host.print(format!(
                "missed changes: those before {} are compacted",
                reply.compact_revision
            ));
            *next = reply.compact_revision;
            stream = open(host, range, *next);
            continue;
        }
        if reply.canceled {
            return Err(stream_error(reply.cancel_reason));
        }
        if reply.created {
            host.set_status(ClientStatus::Watching);
            if *next == 0 {
                *next = reply.header.as_ref().map_or(0, |header| header.revision) + 1;
            }
        }
        for event in reply.events {
            let kv = event.kv.clone().unwrap_or_default();
            let (key, revision) = (abbreviate(&kv.key), kv.mod_revision);
            host.print(match event.r#type() {
                EventType::Put => format!("{revision}: put {key} {}", abbreviate(&kv.value)),
                EventType::Delete => format!("{revision}: del {key}"),
            });
            *next = revision + 1;
        }
    }
    Err(stream_error("the stream ended".to_owned()))
}

pub(super) fn stream_error(message: String) -> RpcError {
    RpcError { code: 14, message }
}
