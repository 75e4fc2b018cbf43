//! Sends requests and responses on a connection, and matches responses to their requests.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use coracle_core::api::coraclepb::PeerResponse;
use coracle_core::platform::TransportError;
use tokio::sync::oneshot;

use super::MAX_IN_FLIGHT;
use super::frame::{self, FrameKind};
use super::traffic::PeerTraffic;
use crate::system::socket::Socket;

pub(super) type CallResult = Result<PeerResponse, TransportError>;

/// A request that has not been sent yet.
pub(super) struct OutgoingRequest {
    pub(super) id: u64,
    pub(super) frame: Bytes,
    pub(super) result_tx: oneshot::Sender<CallResult>,
}

/// The in-flight requests of a connection, by request ID.
#[derive(Default)]
pub(super) struct InFlightCalls(BTreeMap<u64, oneshot::Sender<CallResult>>);

impl InFlightCalls {
    pub(super) fn send(
        &mut self,
        socket: &Socket,
        traffic: &PeerTraffic,
        request: OutgoingRequest,
    ) {
        if request.result_tx.is_closed() {
            return;
        }
        if self.0.len() >= MAX_IN_FLIGHT {
            self.0.retain(|_, response| !response.is_closed());
        }
        if self.0.len() >= MAX_IN_FLIGHT {
            let text = "too many requests are in flight".to_owned();
            _ = request.result_tx.send(Err(TransportError::Unreachable(text)));
            return;
        }
        traffic.record_sent(request.frame.len());
        socket.push_owned(request.frame);
        self.0.insert(request.id, request.result_tx);
    }

    /// Delivers a response to the caller that is waiting for it.
    pub(super) fn complete(&mut self, id: u64, response: PeerResponse) {
        if let Some(answer) = self.0.remove(&id) {
            // Ignore the error: the receiver is dropped if the caller has timed out.
            _ = answer.send(Ok(response));
        }
    }

    /// Fails all in-flight requests with the error that ended the connection.
    pub(super) fn fail_all(self, error: &io::Error) {
        for response in self.0.into_values() {
            _ = response.send(Err(TransportError::Broken(error.to_string())));
        }
    }
}

/// Sends the response to the peer's request `id`. The caller must first wait for space in the
/// socket's buffer.
pub(super) fn send_response(
    socket: &Socket,
    traffic: &PeerTraffic,
    id: u64,
    response: &PeerResponse,
) -> io::Result<()> {
    let Some(frame) = frame::encode(id, FrameKind::Response, response) else {
        return Err(frame::invalid_data_error("a response is too large".to_owned()));
    };
    traffic.record_sent(frame.len());
    socket.push_owned(frame);
    Ok(())
}
