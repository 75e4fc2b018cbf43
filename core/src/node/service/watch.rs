//! The Watch service: one [`NodeWatch`] per stream, with complete headers.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::watch_access::{AccessChange, WatchAccess};
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::auth::{AuthStore, Caller, Login};
use crate::error::{Code, Error};
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::gate::ClientGate;
use crate::node::handles::Handles;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::header::HeaderBuilder;
use crate::platform::{Clock, Platform, Runtime, Sleep};
use crate::trace::{Event, Trace};
use crate::watch::{Hub, SavedStream, WatchStream};

/// A watch stream: takes requests, returns responses.
pub struct NodeWatch {
    service: Arc<WatchService>,
    stream: WatchStream,
    access: WatchAccess,
    /// Set once the client has logged out, or its password has changed.
    is_login_revoked: bool,
    /// The revision of the cluster's last recovery when the stream was opened.
    raised_revision: i64,
    /// How often a standby had replaced its history by then.
    replacements: u32,
    passes_fence: bool,
    /// The timer for the next progress notifications. WATCH-13.
    progress_timer: Sleep,
    /// When the progress timer fires, in Unix milliseconds.
    progress_at: u64,
}

/// The serializable state of a [`NodeWatch`] that has no unsent responses.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SavedWatch {
    #[prost(message, required, tag = "1")]
    stream: SavedStream,
    #[prost(uint64, tag = "2")]
    progress_at: u64,
    #[prost(message, optional, tag = "3")]
    login: Option<Login>,
}

impl SavedWatch {
    /// When the next progress notification is due, in Unix milliseconds. `None` if no watcher wants
    /// one.
    pub fn progress_deadline(&self) -> Option<u64> {
        self.stream.wants_progress().then_some(self.progress_at)
    }
}

/// Opens watch streams, and holds the state that they share.
pub(in crate::node) struct WatchService {
    headers: Arc<HeaderBuilder>,
    authenticator: Arc<Authenticator>,
    auth: Arc<AuthStore>,
    hub: Arc<Hub>,
    config: Arc<NodeConfig>,
    platform: Arc<dyn Platform>,
    runtime: Runtime,
    clock: Clock,
    failure_policy: Arc<StorageFailurePolicy>,
    gate: Arc<ClientGate>,
    trace: Trace,
}

impl WatchService {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(WatchService {
            headers: path.headers.clone(),
            authenticator: path.authenticator.clone(),
            auth: handles.state.auth.clone(),
            hub: handles.state.hub.clone(),
            config: handles.config.clone(),
            platform: handles.platform.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            failure_policy: handles.failure_policy.clone(),
            gate: handles.gate.clone(),
            trace: handles.trace.clone(),
        })
    }

    /// Opens a watch stream. WATCH-01.
    pub(in crate::node) async fn watch(self: &Arc<Self>, caller: Caller) -> NodeWatch {
        // Waits until a newly issued token is applied here. Its validity is checked for each
        // watcher.
        let _ = self.authenticator.identify(&caller).await;
        let (progress_timer, progress_at) = self.new_progress_timer();
        NodeWatch {
            service: self.clone(),
            replacements: self.gate.standby.replacements(),
            passes_fence: caller.passes_fence(),
            stream: self.hub.stream(),
            access: WatchAccess::new(&self.auth, &self.authenticator, caller),
            is_login_revoked: false,
            raised_revision: self.gate.recoveries.raised_revision(),
            progress_timer,
            progress_at,
        }
    }

    fn new_progress_timer(&self) -> (Sleep, u64) {
        let interval = self.config.watch_progress_notify_interval;
        let at = self.platform.unix_millis().saturating_add(interval.as_millis() as u64);
        (self.runtime.sleep(interval), at)
    }
}

impl NodeWatch {
    /// Accepts a create, cancel or progress request. [`NodeWatch::poll_next`] returns the
    /// responses.
    pub fn request(&mut self, request: pb::WatchRequest) {
        _ = self.checked_request(request);
    }

    /// Like [`NodeWatch::request`], but also returns the error if a watcher fails the permission
    /// check.
    pub fn checked_request(&mut self, request: pb::WatchRequest) -> Result<(), Error> {
        if let Some(RequestUnion::CreateRequest(create)) = &request.request_union {
            self.access.check_create(create).inspect_err(|error| self.reject_create(error))?;
        }
        self.stream.request(request);
        Ok(())
    }

    /// Responds with `error` to a create request that the host has rejected.
    pub fn reject_create(&mut self, error: &Error) {
        self.stream.reject_create(&go_error_string(error));
    }

    /// The number of watchers on this stream.
    pub fn watcher_count(&self) -> usize {
        self.stream.watcher_count()
    }

    /// Moves all watchers out of this stream. Dropping the result removes them, which takes a while
    /// if there are many.
    pub fn take_watchers(&mut self) -> WatchStream {
        std::mem::replace(&mut self.stream, self.service.hub.stream())
    }

    /// Whether the caller should drain responses before it passes more requests (backpressure).
    pub fn is_backlogged(&self) -> bool {
        self.stream.is_backlogged()
    }

    /// See [`WatchStream::save`].
    pub fn save(&self) -> SavedWatch {
        let login = self.access.login.clone();
        SavedWatch { stream: self.stream.save(), progress_at: self.progress_at, login }
    }

    /// See [`WatchStream::resume`]. The token may have expired since, so the permissions are
    /// checked for the saved user.
    pub fn resume(&mut self, saved: SavedWatch) {
        self.access.login = saved.login;
        self.stream.resume(saved.stream);
        let left = saved.progress_at.saturating_sub(self.service.platform.unix_millis());
        self.progress_timer = self.service.runtime.sleep(Duration::from_millis(left));
        self.progress_at = saved.progress_at;
    }

    /// See [`WatchStream::respond_in_chunks`].
    pub fn respond_in_chunks(&mut self) {
        self.stream.respond_in_chunks();
    }

    /// See [`WatchStream::has_response`].
    pub fn has_response(&self) -> bool {
        self.stream.has_response()
    }

    /// See [`WatchStream::take_identical_response`]. No trace event is emitted for the response.
    pub fn next_identical(&mut self) -> Option<i64> {
        self.stream.take_identical_response()
    }

    /// See [`WatchStream::unsent_bytes`].
    pub fn unsent_bytes(&self) -> usize {
        self.stream.unsent_bytes()
    }

    /// Records that the client is still reading, so that the stream does not count as stalled while
    /// the host sends a buffered long response.
    pub fn record_read_progress(&self) {
        self.stream.mark_reading(self.service.clock.now());
    }

    /// See [`WatchStream::next_chunk`].
    pub fn next_chunk(&mut self) -> Result<Vec<u8>, Error> {
        self.record_read_progress();
        self.service.failure_policy.or_stop(self.stream.next_chunk())?
    }

    /// The error with which the stream has ended.
    pub fn close_reason(&self) -> Error {
        if self.is_login_revoked {
            // etcd's Go client retries on this code: it logs in again, and resumes its watchers if
            // its password is still right.
            let text = "the token of this stream was revoked; log in again";
            return Error::Other(Code::Unavailable, text.to_owned());
        }
        self.service.gate.rejection().unwrap_or(Error::Stopped)
    }

    /// Ends the stream, or starts to cancel watchers, if the caller has lost access.
    fn recheck_access(&mut self) {
        match self.access.recheck() {
            AccessChange::None => {}
            AccessChange::LoginRevoked => self.is_login_revoked = true,
            AccessChange::Restricted(permissions) => {
                let reason = go_error_string(&Error::PermissionDenied);
                self.stream.restrict(Box::new(move |range| permissions.may_read(range)), reason);
            }
        }
    }

    /// The next response; `None` when the node stops or
    /// [rejects](crate::node::Node::client_rejection) its clients, or the login is revoked.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<pb::WatchResponse>> {
        if self.stream.take_access_change() {
            self.recheck_access();
        }
        let gate = &self.service.gate;
        if self.is_login_revoked
            || gate.rejection_for(self.passes_fence).is_some()
            || gate.standby.replacements() != self.replacements
            || gate.recoveries.raised_revision() != self.raised_revision
        {
            return Poll::Ready(None);
        }
        while self.progress_timer.as_mut().poll(context).is_ready() {
            self.stream.progress_tick();
            (self.progress_timer, self.progress_at) = self.service.new_progress_timer();
        }
        self.record_read_progress();
        match self.stream.poll_next(context) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(None) => Poll::Ready(None),
            Poll::Ready(Some(Ok(mut response))) => {
                let revision = response.header.as_ref().map_or(0, |header| header.revision);
                response.header = Some(self.service.headers.at_revision(revision));
                if self.service.trace.is_enabled()
                    && let Some(event) = Event::from_watch_response(&response)
                {
                    self.service.trace.emit(|| event);
                }
                Poll::Ready(Some(response))
            }
            Poll::Ready(Some(Err(fatal))) => {
                self.service.failure_policy.report(fatal);
                Poll::Ready(None)
            }
        }
    }

    /// [`NodeWatch::poll_next`] as a future.
    pub async fn next(&mut self) -> Option<pb::WatchResponse> {
        std::future::poll_fn(|context| self.poll_next(context)).await
    }
}

/// Formats an error as Go's gRPC does. etcd uses this format for the cancel reason of a rejected
/// watcher.
fn go_error_string(error: &Error) -> String {
    format!("rpc error: code = {} desc = {}", error.code().name(), error.message())
}
