//! Logs slow unary calls with etcd's message, including the client and the keys, and keeps the
//! latest ones for the console. At `debug` level, logs all calls. Also reports each call to the
//! activity recorder.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use coracle_api::console::{Data, SlowRequest};
use coracle_backup::time::now;
use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, RangeRequest, RangeResponse, TxnRequest,
    TxnResponse,
};
use coracle_core::api::loggable;
use coracle_core::node::Response;
use coracle_core::sync::Mutex;
use coracle_ctl::findings::warnings::SLOW_REQUEST_WINDOW_MS;
use coracle_net::socket::RemoteInfo;
use prost::Message;

use super::call::Call;
use super::credentials::{credentials, token};
use crate::activity::{FinishedRequest, MAX_DISPLAYED_KEY_BYTES, Recorder};

/// The number of latest slow calls in a report, and the maximum number of earlier, slower ones.
const MAX_SLOW_CALLS: usize = 10;

/// The slow calls that a report lists.
pub(crate) struct SlowLog {
    /// The threshold from `--warning-unary-request-duration`.
    threshold: Duration,
    calls: Mutex<SlowCalls>,
    /// The activity recorder, or `None` with `--activity-history=false`.
    pub(crate) recorder: Option<Arc<Recorder>>,
}

impl SlowLog {
    pub(crate) fn new(threshold: Duration, recorder: Option<Arc<Recorder>>) -> SlowLog {
        SlowLog { threshold, calls: Mutex::default(), recorder }
    }

    /// The latest slow calls and the slowest of the last minute, the newest first.
    pub(crate) fn latest(&self) -> Vec<SlowRequest> {
        self.calls.lock().list(now())
    }
}

#[derive(Default)]
struct SlowCalls {
    /// The newest first.
    latest: VecDeque<SlowRequest>,
    /// A monotonic queue of the calls that have left `latest`: each is slower than all newer ones,
    /// and so will be the slowest once the older ones expire. The newest first.
    peaks: VecDeque<SlowRequest>,
}

impl SlowCalls {
    fn add(&mut self, call: SlowRequest) {
        while self.peaks.pop_back_if(|peak| !is_recent(peak, call.at_ms)).is_some() {}
        self.latest.push_front(call);
        if self.latest.len() > MAX_SLOW_CALLS
            && let Some(oldest) = self.latest.pop_back()
        {
            while self.peaks.pop_front_if(|peak| peak.took_ms <= oldest.took_ms).is_some() {}
            self.peaks.push_front(oldest);
        }
    }

    fn list(&self, now_ms: u64) -> Vec<SlowRequest> {
        let longest = self.latest.iter().map(|call| call.took_ms).max().unwrap_or(0);
        let peaks = self.peaks.iter().filter(|it| it.took_ms > longest && is_recent(it, now_ms));
        let peaks = Vec::from_iter(peaks);
        let slowest = peaks[peaks.len().saturating_sub(MAX_SLOW_CALLS)..].iter().copied();
        self.latest.iter().chain(slowest).cloned().collect()
    }
}

fn is_recent(call: &SlowRequest, now_ms: u64) -> bool {
    now_ms.saturating_sub(call.at_ms) < SLOW_REQUEST_WINDOW_MS
}

/// Measures the duration of one call.
pub(super) struct CallTimer {
    log: Arc<SlowLog>,
    path: &'static str,
    started_at: Instant,
    /// The encoded request, which is decoded only if the call was slow.
    request: Bytes,
    /// How long the request body took to arrive, and how long this thread spent processing it.
    receive_time: Duration,
    processing_time: Duration,
}

/// The details of a KV request and its response that appear in the log.
#[derive(Debug, PartialEq)]
struct RequestStats {
    request_count: i64,
    response_count: i64,
    content: String,
}

impl CallTimer {
    pub(super) fn new(log: Arc<SlowLog>, path: &'static str) -> CallTimer {
        CallTimer {
            log,
            path,
            started_at: Instant::now(),
            request: Bytes::new(),
            receive_time: Duration::ZERO,
            processing_time: Duration::ZERO,
        }
    }

    pub(super) fn record_request(&mut self, request: &Bytes, has_waited: bool) {
        self.request = request.clone();
        if has_waited {
            self.receive_time = self.started_at.elapsed();
        }
    }

    /// Excludes the time that a rate limit delayed the call, which does not indicate a problem.
    pub(super) fn exclude_delay(&mut self, delay: Duration) {
        self.started_at += delay;
    }

    pub(super) fn recorder(&self) -> Option<&Arc<Recorder>> {
        self.log.recorder.as_ref()
    }

    /// Returns the start time of a poll, if polls are timed. Puts are not, because their work
    /// happens on other threads.
    pub(super) fn begin_work(&self) -> Option<Instant> {
        (self.log.recorder.is_some() && !self.path.ends_with("/Put")).then(Instant::now)
    }

    pub(super) fn end_work(&mut self, began: Instant) {
        self.processing_time += began.elapsed();
    }

    /// Records the end of `call`. `response` is `None` if it failed.
    pub(super) fn finish<A: Message + 'static>(self, call: &Call, response: Option<&Response<A>>) {
        let spent = self.started_at.elapsed();
        if spent <= self.log.threshold && self.log.recorder.is_none() && !logs_all_calls() {
            return;
        }
        let (range, deletion);
        let (size, response): (_, Option<&dyn Any>) = match response {
            None => (0, None),
            Some(Response::Whole(response)) => (response.encoded_len(), Some(response)),
            Some(Response::Long(response)) if self.path.ends_with("/DeleteRange") => {
                deletion = DeleteRangeResponse { deleted: response.count(), ..Default::default() };
                (response.encoded_len(), Some(&deletion))
            }
            Some(Response::Long(response)) => {
                range = RangeResponse { count: response.count(), ..Default::default() };
                (response.encoded_len(), Some(&range))
            }
        };
        self.report(call, spent, size, response);
    }

    /// Records the finished call in the activity history, and logs it if it was slow. Not generic,
    /// so that it is compiled once rather than for each RPC.
    fn report(self, call: &Call, spent: Duration, size: usize, response: Option<&dyn Any>) {
        let (remote, is_slow, recorder) =
            (&call.remote, spent > self.log.threshold, self.recorder());
        let finished = FinishedRequest {
            path: self.path,
            request: &self.request,
            response,
            response_bytes: size,
            duration: spent,
            is_slow,
            remote,
            token: token(call),
            credentials: &|| credentials(call),
        };
        if let Some(recorder) = recorder {
            recorder.count_request(&finished);
        }
        if !is_slow {
            if logs_all_calls() {
                self.log_stats(remote, spent, size, response);
            }
            return;
        }
        let who = recorder.map(|it| it.identify_caller(&credentials(call), remote));
        let phases = recorder.map(|it| {
            it.estimate_phases(&finished, self.started_at, self.receive_time, self.processing_time)
        });
        // These calls wait for other clients by design, so they are not added to the list of slow
        // calls.
        if !["/Lock", "/Campaign", "Standby/Control"].iter().any(|it| self.path.ends_with(it)) {
            self.log.calls.lock().add(SlowRequest {
                at_ms: now(),
                // Rounded up, so that the longest call is never below a percentile.
                took_ms: spent.as_micros().div_ceil(1_000) as u64,
                method: self.path.rsplit('.').next().unwrap_or_default().to_owned(),
                has_failed: response.is_none(),
                response_bytes: size as u64,
                key: first_key(self.path, self.request.clone()),
                client: remote.address.map(|address| address.to_string()),
                who,
                phases: phases.unwrap_or_default(),
            });
        }
        self.log_stats(remote, spent, size, response);
    }

    fn log_stats(
        &self,
        remote: &RemoteInfo,
        spent: Duration,
        size: usize,
        response: Option<&dyn Any>,
    ) {
        let remote = remote.address.map(|address| address.to_string());
        let stats = RequestStats::from_request(self.path, self.request.clone(), response);
        // A macro, because `tracing` needs a constant level.
        macro_rules! log {
            ($level:ident) => {
                tracing::$level!(
                    "start time" = coracle_backup::time::format_micros(SystemTime::now() - spent),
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
        if spent > self.log.threshold { log!(warn) } else { log!(debug) }
    }
}

fn logs_all_calls() -> bool {
    tracing::enabled!(tracing::Level::DEBUG)
}

/// The first key in a KV request, truncated for display.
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
    Some(key[..key.len().min(MAX_DISPLAYED_KEY_BYTES)].into())
}

impl RequestStats {
    fn from_request(path: &str, request: Bytes, response: Option<&dyn Any>) -> RequestStats {
        let keys = |request_count, response_count, content| RequestStats {
            request_count,
            response_count,
            content,
        };
        match path {
            "/etcdserverpb.KV/Range" => {
                let request = RangeRequest::decode(request).unwrap_or_default();
                let found = response.and_then(|response| response.downcast_ref::<RangeResponse>());
                keys(0, found.map_or(0, |found| found.count), loggable::range(&request))
            }
            "/etcdserverpb.KV/Put" => {
                keys(1, 0, loggable::put(&PutRequest::decode(request).unwrap_or_default()))
            }
            "/etcdserverpb.KV/DeleteRange" => {
                let request = DeleteRangeRequest::decode(request).unwrap_or_default();
                let deleted =
                    response.and_then(|response| response.downcast_ref::<DeleteRangeResponse>());
                let deleted = deleted.map_or(0, |deleted| deleted.deleted);
                keys(0, deleted, loggable::delete_range(&request))
            }
            "/etcdserverpb.KV/Txn" => {
                let request = TxnRequest::decode(request).unwrap_or_default();
                let done = response.and_then(|response| response.downcast_ref::<TxnResponse>());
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
    fn the_slowest_call_of_the_last_minute_outlasts_any_number_of_later_ones() {
        let mut calls = SlowCalls::default();
        for (at_ms, took_ms) in [(0, 900), (1, 200), (5_000, 700)] {
            calls.add(SlowRequest { at_ms, took_ms, ..SlowRequest::default() });
        }
        for at_ms in 6_000..7_000 {
            calls.add(SlowRequest { at_ms, took_ms: 100, ..SlowRequest::default() });
        }
        let listed = |now_ms| Vec::from_iter(calls.list(now_ms).iter().map(|it| it.took_ms));
        assert_eq!(listed(7_000), [&[100; MAX_SLOW_CALLS][..], &[700, 900]].concat());
        assert_eq!(listed(60_000)[MAX_SLOW_CALLS..], [700]);
        assert_eq!(listed(65_000), [100; MAX_SLOW_CALLS]);
    }

    #[test]
    fn log_01_slow_request_logs_include_the_keys() {
        let key = Bytes::from_static(b"/registry/pods/");
        let range_end = Bytes::from_static(b"/registry/pods0");
        let request = RangeRequest { key, range_end, ..<_>::default() }.encode_to_vec();
        let response = RangeResponse { count: 27_893, ..<_>::default() };
        let content = r#"key:"/registry/pods/" range_end:"/registry/pods0" "#.to_owned();
        let stats =
            RequestStats::from_request("/etcdserverpb.KV/Range", request.into(), Some(&response));
        assert_eq!(stats, RequestStats { request_count: 0, response_count: 27_893, content });
        let secret = PutRequest { value: Bytes::from_static(b"secret"), ..<_>::default() };
        let stats =
            RequestStats::from_request("/etcdserverpb.KV/Put", secret.encode_to_vec().into(), None);
        assert_eq!(stats.content, "value_size:6 ");
        // Calls of the Auth service may contain passwords, so their content is not logged.
        let stats = RequestStats::from_request(
            "/etcdserverpb.Auth/UserAdd",
            Bytes::from_static(b"x"),
            None,
        );
        assert_eq!((stats.request_count, &stats.content[..]), (-1, ""));
    }
}
