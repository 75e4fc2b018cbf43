//! Logs slow unary calls with etcd's text, including the client and the keys.

use std::any::Any;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_core::api::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, RangeRequest, RangeResponse, TxnRequest,
    TxnResponse,
};
use coracle_core::api::loggable;
use coracle_core::node::Response;
use prost::Message;

use crate::net::Remote;
use crate::platform::Native;

/// A call whose duration is measured.
pub(super) struct Watched {
    /// `--warning-unary-request-duration`
    limit: Duration,
    path: &'static str,
    began: Instant,
    /// The encoded request, which is decoded only if the call was slow.
    request: Bytes,
}

/// What the log shows of a request and its reply, for calls about keys.
#[derive(Debug, PartialEq)]
struct Stats {
    request_count: i64,
    response_count: i64,
    content: String,
}

impl Watched {
    pub(super) fn new(limit: Duration, path: &'static str) -> Watched {
        Watched { limit, path, began: Instant::now(), request: Bytes::new() }
    }

    pub(super) fn asks(&mut self, request: &Bytes) {
        self.request = request.clone();
    }

    /// Called when the call from `remote` has ended; without `answer` it has failed.
    pub(super) fn ended<A: Message + 'static>(
        self,
        remote: &Remote,
        answer: Option<&Response<A, Native>>,
    ) {
        let spent = self.began.elapsed();
        if spent <= self.limit {
            return;
        }
        let remote = remote.address.map(|address| address.to_string());
        let (range, deletion);
        let (size, answer): (_, Option<&dyn Any>) = match answer {
            None => (0, None),
            Some(Response::Whole(answer)) => (answer.encoded_len(), Some(answer)),
            Some(Response::Long(answer)) if self.path.ends_with("/DeleteRange") => {
                deletion = DeleteRangeResponse { deleted: answer.count(), ..Default::default() };
                (answer.encoded_len(), Some(&deletion))
            }
            Some(Response::Long(answer)) => {
                range = RangeResponse { count: answer.count(), ..Default::default() };
                (answer.encoded_len(), Some(&range))
            }
        };
        let sizes = (self.request.len(), size);
        let stats = Stats::of(self.path, self.request, answer);
        tracing::warn!(
            "time spent" = format!("{spent:?}"),
            remote = remote.as_deref().unwrap_or("No remote client info."),
            "response type" = self.path,
            "request count" = stats.request_count,
            "request size" = sizes.0,
            "response count" = stats.response_count,
            "response size" = sizes.1,
            "request content" = stats.content,
            "request stats"
        );
    }
}

impl Stats {
    fn of(path: &str, request: Bytes, answer: Option<&dyn Any>) -> Stats {
        let keys = |request_count, response_count, content| Stats {
            request_count,
            response_count,
            content,
        };
        match path {
            "/etcdserverpb.KV/Range" => {
                let request = RangeRequest::decode(request).unwrap_or_default();
                let found = answer.and_then(|answer| answer.downcast_ref::<RangeResponse>());
                keys(0, found.map_or(0, |found| found.count), loggable::range(&request))
            }
            "/etcdserverpb.KV/Put" => {
                keys(1, 0, loggable::put(&PutRequest::decode(request).unwrap_or_default()))
            }
            "/etcdserverpb.KV/DeleteRange" => {
                let request = DeleteRangeRequest::decode(request).unwrap_or_default();
                let deleted =
                    answer.and_then(|answer| answer.downcast_ref::<DeleteRangeResponse>());
                let deleted = deleted.map_or(0, |deleted| deleted.deleted);
                keys(0, deleted, loggable::delete_range(&request))
            }
            "/etcdserverpb.KV/Txn" => {
                let request = TxnRequest::decode(request).unwrap_or_default();
                let done = answer.and_then(|answer| answer.downcast_ref::<TxnResponse>());
                let done = done.map_or(0, |done| done.responses.len() as i64);
                keys(done, 0, loggable::txn(&request))
            }
            _ => keys(-1, -1, String::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_01_slow_requests_name_their_keys() {
        let key = Bytes::from_static(b"/registry/pods/");
        let range_end = Bytes::from_static(b"/registry/pods0");
        let request = RangeRequest { key, range_end, ..<_>::default() }.encode_to_vec();
        let answer = RangeResponse { count: 27_893, ..<_>::default() };
        let content = r#"key:"/registry/pods/" range_end:"/registry/pods0" "#.to_owned();
        let stats = Stats::of("/etcdserverpb.KV/Range", request.into(), Some(&answer));
        assert_eq!(stats, Stats { request_count: 0, response_count: 27_893, content });
        let secret = PutRequest { value: Bytes::from_static(b"secret"), ..<_>::default() };
        let stats = Stats::of("/etcdserverpb.KV/Put", secret.encode_to_vec().into(), None);
        assert_eq!(stats.content, "value_size:6 ");
        // Calls of the Auth service may contain passwords, so their content is not logged.
        let stats = Stats::of("/etcdserverpb.Auth/UserAdd", Bytes::from_static(b"x"), None);
        assert_eq!((stats.request_count, &stats.content[..]), (-1, ""));
    }
}
