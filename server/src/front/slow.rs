//! Logs slow unary calls with etcd's text, including the client and the keys, and keeps the latest
//! ones for the console. At the level `debug` it logs all. It also has each call counted.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use coracle_api::console::{Data, SlowRequest};
use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, RangeRequest, RangeResponse, TxnRequest,
    TxnResponse,
};
use coracle_core::api::loggable;
use coracle_core::node::Response;
use coracle_core::sync::Mutex;
use coracle_net::socket::Remote;
use prost::Message;

use super::call::Call;
use super::credentials::{credentials, token};
use crate::activity::{Ended, Recorder, SHOWN_KEY_BYTES};

/// The number of slow calls that are kept.
const KEPT: usize = 10;

/// The latest slow calls, the newest first.
pub(crate) struct SlowLog {
    /// `--warning-unary-request-duration`
    limit: Duration,
    latest: Mutex<VecDeque<SlowRequest>>,
    /// `None` with `--activity-history=false`.
    pub(crate) recorder: Option<Arc<Recorder>>,
}

impl SlowLog {
    pub(crate) fn new(limit: Duration, recorder: Option<Arc<Recorder>>) -> SlowLog {
        SlowLog { limit, latest: Mutex::default(), recorder }
    }

    pub(crate) fn latest(&self) -> Vec<SlowRequest> {
        self.latest.lock().clone().into()
    }

    fn add(&self, request: SlowRequest) {
        let mut latest = self.latest.lock();
        latest.truncate(KEPT - 1);
        latest.push_front(request);
    }
}

/// A call whose duration is measured.
pub(super) struct Watched {
    log: Arc<SlowLog>,
    path: &'static str,
    began: Instant,
    /// The encoded request, which is decoded only if the call was slow.
    request: Bytes,
    /// How long the request's body took to arrive, and how long its thread has worked on it.
    receiving: Duration,
    working: Duration,
}

/// What the log shows of a request and its reply, for calls about keys.
#[derive(Debug, PartialEq)]
struct Stats {
    request_count: i64,
    response_count: i64,
    content: String,
}

impl Watched {
    pub(super) fn new(log: Arc<SlowLog>, path: &'static str) -> Watched {
        Watched {
            log,
            path,
            began: Instant::now(),
            request: Bytes::new(),
            receiving: Duration::ZERO,
            working: Duration::ZERO,
        }
    }

    pub(super) fn asks(&mut self, request: &Bytes, has_waited: bool) {
        self.request = request.clone();
        if has_waited {
            self.receiving = self.began.elapsed();
        }
    }

    /// Leaves out the time for which a limit has delayed the call, which is no sign of trouble.
    pub(super) fn omit(&mut self, delay: Duration) {
        self.began += delay;
    }

    pub(super) fn recorder(&self) -> Option<&Arc<Recorder>> {
        self.log.recorder.as_ref()
    }

    /// The beginning of a step of the work, if it is timed. A put's work is on other threads.
    pub(super) fn begin_work(&self) -> Option<Instant> {
        (self.log.recorder.is_some() && !self.path.ends_with("/Put")).then(Instant::now)
    }

    pub(super) fn end_work(&mut self, began: Instant) {
        self.working += began.elapsed();
    }

    /// Called when `call` has ended; without `answer` it has failed.
    pub(super) fn ended<A: Message + 'static>(self, call: &Call, answer: Option<&Response<A>>) {
        let spent = self.began.elapsed();
        if spent <= self.log.limit && self.log.recorder.is_none() && !logs_all() {
            return;
        }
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
        self.report(call, spent, size, answer);
    }

    /// Not generic, so that it is compiled once and not for each RPC.
    fn report(self, call: &Call, spent: Duration, size: usize, answer: Option<&dyn Any>) {
        let (remote, is_slow, recorder) = (&call.remote, spent > self.log.limit, self.recorder());
        let ended = Ended {
            path: self.path,
            request: &self.request,
            answer,
            size,
            took: spent,
            is_slow,
            remote,
            token: token(call),
            by: &|| credentials(call),
        };
        if let Some(recorder) = recorder {
            recorder.count(&ended);
        }
        if !is_slow {
            if logs_all() {
                self.log_stats(remote, spent, size, answer);
            }
            return;
        }
        let who = recorder.map(|it| it.who(&credentials(call), remote));
        let phases = recorder.map(|it| it.phases(&ended, self.began, self.receiving, self.working));
        // These calls wait for other clients by design.
        if !(self.path.ends_with("/Lock") || self.path.ends_with("/Campaign")) {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            self.log.add(SlowRequest {
                at_ms: now.as_millis() as u64,
                took_ms: spent.as_millis() as u64,
                method: self.path.rsplit('.').next().unwrap_or_default().to_owned(),
                has_failed: answer.is_none(),
                response_bytes: size as u64,
                key: first_key(self.path, self.request.clone()),
                client: remote.address.map(|address| address.to_string()),
                who,
                phases: phases.unwrap_or_default(),
            });
        }
        self.log_stats(remote, spent, size, answer);
    }

    fn log_stats(&self, remote: &Remote, spent: Duration, size: usize, answer: Option<&dyn Any>) {
        let remote = remote.address.map(|address| address.to_string());
        let stats = Stats::of(self.path, self.request.clone(), answer);
        // tracing needs a constant level.
        macro_rules! log {
            ($level:ident) => {
                tracing::$level!(
                    "start time" = coracle_backup::time::show_micros(SystemTime::now() - spent),
                    "time spent" = format!("{spent:?}"),
                    remote = remote.as_deref().unwrap_or("No remote client info."),
                    "response type" = self.path,
                    "request count" = stats.request_count,
                    "request size" = self.request.len(),
                    "response count" = stats.response_count,
                    "response size" = size,
                    "request content" = stats.content,
                    "request stats"
                )
            };
        }
        if spent > self.log.limit { log!(warn) } else { log!(debug) }
    }
}

fn logs_all() -> bool {
    tracing::enabled!(tracing::Level::DEBUG)
}

/// The beginning of the first key in a request of the KV service.
fn first_key(path: &str, request: Bytes) -> Option<Data> {
    let key = match path.strip_prefix("/etcdserverpb.KV/")? {
        "Range" => RangeRequest::decode(request).ok()?.key,
        "Put" => PutRequest::decode(request).ok()?.key,
        "DeleteRange" => DeleteRangeRequest::decode(request).ok()?.key,
        "Txn" => {
            let mut txn = TxnRequest::decode(request).ok()?;
            match txn.success.into_iter().next().and_then(|first| first.request) {
                Some(Operation::RequestRange(range)) => range.key,
                Some(Operation::RequestPut(put)) => put.key,
                Some(Operation::RequestDeleteRange(delete)) => delete.key,
                _ => txn.compare.drain(..).next()?.key,
            }
        }
        _ => return None,
    };
    Some(key[..key.len().min(SHOWN_KEY_BYTES)].into())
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
