//! A watcher that fails over between members and resumes at the revision after its last event.
//!
//! It switches to another member when a stream fails or goes idle, and sometimes at random, because
//! resuming is what is being tested. Like Kubernetes, it requests progress often. That lets it
//! detect a stalled stream, and lets the checker verify the progress notifications.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse as WireResponse,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::client::channel;
use super::recorder::Recorder;
use crate::check::{WatchLog, WatchResponse};
use crate::grpc::WatchClient;

/// The interval between two progress requests.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// A watcher switches to another member after this long without a response.
const IDLE_TIMEOUT: Duration = Duration::from_millis(1500);
/// On average, a watcher abandons a healthy stream after this many responses.
const RESPONSES_PER_SWITCH: u32 = 300;
/// The delay before reconnecting.
const BACKOFF: Duration = Duration::from_millis(50);

/// The configuration of a watcher.
#[derive(Clone, Debug)]
pub(super) struct WatchPlan {
    pub(super) name: String,
    pub(super) key: &'static [u8],
    pub(super) range_end: &'static [u8],
    pub(super) prev_kv: bool,
    /// The index of the member that the watcher connects to first.
    pub(super) member: usize,
    pub(super) request_progress: bool,
    pub(super) seed: u64,
}

/// Watches the range of a `WatchPlan` until it reaches the load's final revision or times out.
pub(super) struct Watcher {
    recorder: Arc<Recorder>,
    endpoints: Arc<Vec<String>>,
    random: StdRng,
    member: usize,
    request_progress: bool,
    log: WatchLog,
    /// The lowest revision that the next event can have.
    next_revision: i64,
    /// The revision that the watcher must reach once the load has stopped; 0 while the load runs.
    final_revision: watch::Receiver<i64>,
}

impl Watcher {
    pub(super) fn new(
        recorder: Arc<Recorder>,
        endpoints: Arc<Vec<String>>,
        plan: WatchPlan,
        final_revision: watch::Receiver<i64>,
    ) -> Watcher {
        let log = WatchLog {
            name: plan.name,
            key: plan.key.into(),
            range_end: plan.range_end.into(),
            start_revision: 1,
            prev_kv: plan.prev_kv,
            ..Default::default()
        };
        Watcher {
            recorder,
            endpoints,
            random: StdRng::seed_from_u64(plan.seed),
            member: plan.member,
            request_progress: plan.request_progress,
            log,
            next_revision: 1,
            final_revision,
        }
    }

    /// Watches the range and then hands the log to the recorder. If the final revision is not
    /// reached within `grace_period` after the load stops, the checker reports the missing events.
    pub(super) async fn run(mut self, grace_period: Duration) {
        let mut until = self.final_revision.clone();
        let followed = tokio::select! {
            () = self.watch_until_done() => true,
            // Cancels the watch `grace_period` after the load has stopped.
            () = async {
                // A closed channel means that the load was dropped.
                let _ = until.wait_for(|revision| *revision > 0).await;
                tokio::time::sleep(grace_period).await;
            } => false,
        };
        if !followed {
            eprintln!("watcher {} did not reach the end", self.log.name);
        }
        self.log.complete_through = *self.final_revision.borrow();
        self.recorder.record_watch(self.log);
    }

    async fn watch_until_done(&mut self) {
        while !self.is_done() {
            // A connection may fail for any reason; the checker detects any missed events.
            let _ = self.watch_once().await;
            self.log.reconnects += 1;
            self.member = self.random.random_range(0..self.endpoints.len());
            tokio::time::sleep(BACKOFF).await;
        }
    }

    fn is_done(&self) -> bool {
        let until = *self.final_revision.borrow();
        until > 0 && self.next_revision > until
    }

    /// Watches over one stream to one member, until the stream fails, goes idle or is abandoned.
    async fn watch_once(&mut self) -> Result<()> {
        let mut client = WatchClient::new(channel(&self.endpoints[self.member])?);
        let (requests, outgoing) = mpsc::channel(4);
        requests.send(self.create_request()).await?;
        let call = client.watch(ReceiverStream::new(outgoing));
        let mut responses = tokio::time::timeout(IDLE_TIMEOUT, call).await??.into_inner();
        let mut progress = tokio::time::interval(PROGRESS_INTERVAL);
        // Only a response extends the deadline; a progress request does not.
        let mut deadline = Instant::now() + IDLE_TIMEOUT;
        while !self.is_done() {
            tokio::select! {
                response = tokio::time::timeout_at(deadline, responses.message()) => {
                    self.handle_response(response??.context("the stream ended")?)?;
                    deadline = Instant::now() + IDLE_TIMEOUT;
                    if self.random.random_ratio(1, RESPONSES_PER_SWITCH) {
                        return Ok(());
                    }
                }
                _ = progress.tick(), if self.request_progress => {
                    // A full queue means that the member is not reading; the idle timeout then
                    // closes the stream.
                    let _ = requests.try_send(progress_request());
                }
            }
        }
        Ok(())
    }

    fn create_request(&self) -> WatchRequest {
        let create = WatchCreateRequest {
            key: self.log.key.clone(),
            range_end: self.log.range_end.clone(),
            start_revision: self.next_revision,
            prev_kv: self.log.prev_kv,
            ..Default::default()
        };
        WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    }

    fn handle_response(&mut self, response: WireResponse) -> Result<()> {
        ensure!(!response.canceled, "the watch was cancelled: {response:?}");
        if response.created {
            return Ok(());
        }
        if let Some(newest) = response.events.last().and_then(|event| event.kv.as_ref()) {
            self.next_revision = newest.mod_revision + 1;
        }
        let header = response.header.context("a watch response has a header")?;
        self.log.responses.push(WatchResponse {
            received: self.recorder.now(),
            connection: self.log.reconnects,
            header_revision: header.revision,
            events: response.events,
        });
        Ok(())
    }
}

fn progress_request() -> WatchRequest {
    WatchRequest { request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})) }
}

/// Opens a watch on all keys from `revision` onwards, with `prev_kv` set.
pub(super) async fn watch_all(
    endpoint: &str,
    revision: i64,
) -> Result<(Streaming<WireResponse>, mpsc::Sender<WatchRequest>)> {
    let mut client = WatchClient::new(channel(endpoint)?);
    let (requests, outgoing) = mpsc::channel(1);
    let create = WatchCreateRequest {
        key: b"\0".as_slice().into(),
        range_end: b"\0".as_slice().into(),
        start_revision: revision,
        prev_kv: true,
        ..Default::default()
    };
    requests
        .send(WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })
        .await?;
    let responses = client.watch(ReceiverStream::new(outgoing)).await?.into_inner();
    Ok((responses, requests))
}
