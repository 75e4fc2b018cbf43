//! Watches a range of keys. If the connection to a node is lost, it continues at another node from
//! the first revision that it has not received.

use std::convert::Infallible;

use coracle_core::api::etcdserverpb::watch_create_request::FilterType;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use coracle_core::api::mvccpb::event::EventType;
use coracle_ctl::client::{Client, Duplex, RpcError};
use futures_util::StreamExt;

use super::{Host, pause, text};
use crate::protocol::{ClientStatus, EventFilter};

/// One key, all keys with a prefix, or all keys.
#[derive(Clone)]
pub(super) struct Range {
    key: Vec<u8>,
    end: Vec<u8>,
    /// The kind of events that a watch omits.
    filter: Option<FilterType>,
}

impl Range {
    pub(super) fn new(key: Option<String>, prefix: Option<String>) -> Range {
        match (key, prefix) {
            (Some(key), _) => Range { key: key.into(), end: Vec::new(), filter: None },
            (None, Some(prefix)) if !prefix.is_empty() => Range::below(&prefix),
            _ => Range { key: vec![0], end: vec![0], filter: None },
        }
    }

    /// All keys that begin with `prefix`, which must not be empty.
    pub(super) fn below(prefix: &str) -> Range {
        let mut end = prefix.as_bytes().to_vec();
        // UTF-8 contains no byte 255, so this cannot overflow.
        end.last_mut().into_iter().for_each(|last| *last += 1);
        Range { key: prefix.into(), end, filter: None }
    }

    /// The same keys, for a watch that wants only these events.
    pub(super) fn only(self, events: EventFilter) -> Range {
        let filter = match events {
            EventFilter::Puts => FilterType::Nodelete,
            EventFilter::Deletes => FilterType::Noput,
        };
        Range { filter: Some(filter), ..self }
    }

    pub(super) fn request(&self) -> RangeRequest {
        let (key, range_end) = (self.key.clone().into(), self.end.clone().into());
        RangeRequest { key, range_end, ..RangeRequest::default() }
    }
}

/// Opens a watch of `range` from `revision` on, or from now on if it is 0.
pub(super) fn open(
    host: &Host,
    range: &Range,
    revision: i64,
) -> Duplex<WatchRequest, WatchResponse> {
    let stream = host.client().watch();
    let create = WatchCreateRequest {
        key: range.key.clone().into(),
        range_end: range.end.clone().into(),
        start_revision: revision,
        filters: range.filter.into_iter().map(i32::from).collect(),
        ..WatchCreateRequest::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    // If this fails, the first response is an error.
    let _ = stream.requests.send(WatchRequest { request_union });
    stream
}

pub(super) async fn run<T>(host: &Host, range: Range, revision: i64) -> T {
    let mut next = revision;
    loop {
        let Err(error) = follow(host, &range, &mut next).await;
        host.is(ClientStatus::Connecting);
        host.say(format!("resuming on another node: {}", error.message));
        host.turn_away();
        pause().await;
    }
}

/// Prints all changes until the stream ends. `next` is the first revision that is not printed yet.
async fn follow(host: &Host, range: &Range, next: &mut i64) -> Result<Infallible, RpcError> {
    let mut stream = open(host, range, *next);
    while let Some(reply) = stream.replies.next().await {
        let reply = reply?;
        if reply.canceled && reply.compact_revision > 0 {
            host.say(format!(
                "missed changes: those before {} are compacted",
                reply.compact_revision
            ));
            *next = reply.compact_revision;
            stream = open(host, range, *next);
            continue;
        }
        if reply.canceled {
            return Err(ended(reply.cancel_reason));
        }
        if reply.created {
            host.is(ClientStatus::Watching);
            if *next == 0 {
                *next = reply.header.as_ref().map_or(0, |header| header.revision) + 1;
            }
        }
        for event in reply.events {
            let kv = event.kv.clone().unwrap_or_default();
            let (key, revision) = (text(&kv.key), kv.mod_revision);
            host.say(match event.r#type() {
                EventType::Put => format!("{revision}: put {key} {}", text(&kv.value)),
                EventType::Delete => format!("{revision}: del {key}"),
            });
            *next = revision + 1;
        }
    }
    Err(ended("the stream ended".to_owned()))
}

pub(super) fn ended(message: String) -> RpcError {
    RpcError { code: 14, message }
}
