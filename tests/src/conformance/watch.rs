//! The watch streams of one server: sends requests and groups the responses by watcher.
//!
//! How events are batched into responses is unspecified, so each watcher's events are collected in
//! one list. The specified guarantees are checked here for each server: the events of one revision
//! arrive in one response unless it is a fragment, and revisions never decrease.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use coracle_core::api::etcdserverpb::*;
use coracle_core::api::mvccpb::Event;
use coracle_core::api::mvccpb::event::EventType;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

use crate::grpc::WatchClient;
use crate::wait::DEADLINE;

/// The capacity of the queue of requests.
const REQUEST_QUEUE_CAPACITY: usize = 16;
/// After this time, a progress request without a response is retried, because a server may drop it
/// silently.
const PROGRESS_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// One watch stream, which buffers its responses until they are consumed.
pub struct WatchStream {
    requests: mpsc::Sender<WatchRequest>,
    responses: mpsc::UnboundedReceiver<Result<WatchResponse, Status>>,
    receive_task: JoinHandle<()>,
    created: VecDeque<WatchResponse>,
    progress: VecDeque<i64>,
    watchers: BTreeMap<i64, WatcherBuffer>,
}

/// The buffered events and cancellation of one watcher.
#[derive(Default)]
struct WatcherBuffer {
    events: Vec<Event>,
    canceled: Option<WatchResponse>,
    /// The last received revision, and whether its response was a non-final fragment.
    last_revision: Option<(i64, bool)>,
    /// Deletions at this revision are dropped (DIFF-W2 in `docs/differences.md`).
    skip_deletes_at_revision: Option<i64>,
}

impl WatchStream {
    /// Opens a stream on `channel`.
    pub fn open(channel: Channel) -> WatchStream {
        let (requests, to_send) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
        let (received, responses) = mpsc::unbounded_channel();
        // etcd sends the response headers only with its first message, which it sends only after
        // the first request. The call would block until then, so it runs in its own task.
        let receive_task = tokio::spawn(async move {
            let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
            let mut stream = match client.watch(ReceiverStream::new(to_send)).await {
                Ok(response) => response.into_inner(),
                Err(status) => {
                    let _ = received.send(Err(status));
                    return;
                }
            };
            loop {
                let item = match stream.message().await {
                    Ok(Some(response)) => Ok(response),
                    Ok(None) => return,
                    Err(status) => Err(status),
                };
                let ended = item.is_err();
                if received.send(item).is_err() || ended {
                    return;
                }
            }
        });
        WatchStream {
            requests,
            responses,
            receive_task,
            created: VecDeque::new(),
            progress: VecDeque::new(),
            watchers: BTreeMap::new(),
        }
    }

    async fn send(&self, request: watch_request::RequestUnion) -> Result<()> {
        let request = WatchRequest { request_union: Some(request) };
        self.requests.send(request).await.context("the watch stream has ended")
    }

    /// Receives one response.
    async fn receive(&mut self, deadline: Instant) -> Result<()> {
        let response = timeout_at(deadline, self.responses.recv())
            .await
            .context("no response in time")?
            .context("the watch stream has ended")?
            .context("the watch stream failed")?;
        if response.created {
            self.watchers.insert(response.watch_id, WatcherBuffer::default());
            self.created.push_back(response);
        } else if response.watch_id == -1 {
            let revision = response.header.as_ref().map_or(0, |header| header.revision);
            self.progress.push_back(revision);
        } else {
            let id = response.watch_id;
            let inbox = self.watchers.get_mut(&id).with_context(|| {
                format!("a response for the unknown watcher {id}: {response:?}")
            })?;
            inbox.push_response(response)?;
        }
        Ok(())
    }

    /// Creates a watcher and returns the `created` response.
    ///
    /// Deletions at the revision `skip_deletes_at_revision` are dropped.
    pub async fn create(
        &mut self,
        request: WatchCreateRequest,
        ignored_deletions: Option<i64>,
    ) -> Result<WatchResponse> {
        self.send(watch_request::RequestUnion::CreateRequest(request)).await?;
        let deadline = Instant::now() + DEADLINE;
        loop {
            if let Some(created) = self.created.pop_front() {
                if let Some(inbox) = self.watchers.get_mut(&created.watch_id) {
                    inbox.skip_deletes_at_revision = ignored_deletions;
                }
                return Ok(created);
            }
            self.receive(deadline).await.context("waiting for `created`")?;
        }
    }

    /// Cancels a watcher; returns the `canceled` response. Returns `None` for an unknown watcher,
    /// because etcd then sends no response.
    pub async fn cancel(&mut self, watch_id: i64) -> Result<Option<WatchResponse>> {
        let request = WatchCancelRequest { watch_id };
        self.send(watch_request::RequestUnion::CancelRequest(request)).await?;
        if !self.watchers.contains_key(&watch_id) {
            return Ok(None);
        }
        let deadline = Instant::now() + DEADLINE;
        loop {
            if let Some(inbox) = self.watchers.get_mut(&watch_id)
                && let Some(canceled) = inbox.canceled.take()
            {
                self.watchers.remove(&watch_id);
                return Ok(Some(canceled));
            }
            self.receive(deadline).await.context("waiting for `canceled`")?;
        }
    }

    /// Sends progress requests until one gets a response; returns its revision.
    pub async fn progress(&mut self) -> Result<i64> {
        let deadline = Instant::now() + DEADLINE;
        // Drains pending responses first: a retry in the previous call may have produced a
        // duplicate progress response.
        while !self.responses.is_empty() {
            self.receive(deadline).await?;
        }
        self.progress.clear();
        loop {
            self.send(watch_request::RequestUnion::ProgressRequest(WatchProgressRequest {}))
                .await?;
            let retry = Instant::now() + PROGRESS_RETRY_INTERVAL;
            while Instant::now() < retry {
                if let Some(revision) = self.progress.pop_front() {
                    return Ok(revision);
                }
                match self.receive(retry).await {
                    Ok(()) => {}
                    Err(error) if Instant::now() < retry => return Err(error),
                    Err(_) => break,
                }
            }
            ensure!(Instant::now() <= deadline, "no answer to progress requests");
        }
    }

    /// Waits until the watcher `watch_id` meets `expectation`; drains and returns its buffered
    /// events, even after a timeout.
    pub async fn take_events(
        &mut self,
        watch_id: i64,
        expectation: Expectation,
    ) -> Result<(Vec<Event>, Option<WatchResponse>)> {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let inbox = self.watchers.entry(watch_id).or_default();
            if inbox.meets(expectation) || Instant::now() > deadline {
                return Ok((std::mem::take(&mut inbox.events), inbox.canceled.take()));
            }
            if let Err(error) = self.receive(deadline).await
                && Instant::now() < deadline
            {
                return Err(error);
            }
        }
    }
}

/// What a watcher must receive.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Expectation {
    /// This many events since the last call.
    Events(usize),
    /// All events up to this revision.
    Through(i64),
    /// The response that cancels the watcher.
    Cancellation,
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.receive_task.abort();
    }
}

impl WatcherBuffer {
    fn meets(&self, expectation: Expectation) -> bool {
        match expectation {
            Expectation::Events(count) => self.events.len() >= count || self.canceled.is_some(),
            Expectation::Through(revision) => self
                .last_revision
                .is_some_and(|(last, is_fragment)| last >= revision && !is_fragment),
            Expectation::Cancellation => self.canceled.is_some(),
        }
    }

    fn push_response(&mut self, response: WatchResponse) -> Result<()> {
        if response.canceled {
            self.canceled = Some(response);
            return Ok(());
        }
        let header_revision = response.header.as_ref().map_or(0, |header| header.revision);
        for (index, event) in response.events.iter().enumerate() {
            let revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
            if revision > header_revision {
                bail!("an event of revision {revision} under header revision {header_revision}");
            }
            match self.last_revision {
                Some((last, _)) if revision < last => {
                    bail!("revision {revision} delivered after {last}");
                }
                Some((last, false)) if revision == last && index == 0 => {
                    bail!("revision {revision} is split without being a fragment");
                }
                _ => {}
            }
            self.last_revision = Some((revision, response.fragment));
        }
        let ignored = self.skip_deletes_at_revision;
        self.events.extend(response.events.into_iter().filter(|event| {
            let revision = event.kv.as_ref().map(|kv| kv.mod_revision);
            event.r#type() != EventType::Delete || ignored.is_none() || revision != ignored
        }));
        Ok(())
    }
}
