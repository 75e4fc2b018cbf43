//! Sends requests and answers on a connection, and matches answers with their requests.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use coracle_core::api::coraclepb::PeerResponse;
use coracle_core::platform::TransportError;
use tokio::sync::oneshot;

use super::MAX_IN_FLIGHT;
use super::frame::{self, Kind};
use super::traffic::PeerTraffic;
use crate::system::socket::Socket;

pub(super) type Answer = Result<PeerResponse, TransportError>;

/// A request that has not been sent yet.
pub(super) struct Outgoing {
    pub(super) id: u64,
    pub(super) frame: Bytes,
    pub(super) answer: oneshot::Sender<Answer>,
}

/// The requests that wait for an answer, by their ID.
#[derive(Default)]
pub(super) struct Calls(BTreeMap<u64, oneshot::Sender<Answer>>);

impl Calls {
    pub(super) fn send(&mut self, socket: &Socket, traffic: &PeerTraffic, request: Outgoing) {
        if request.answer.is_closed() {
            return;
        }
        if self.0.len() >= MAX_IN_FLIGHT {
            self.0.retain(|_, answer| !answer.is_closed());
        }
        if self.0.len() >= MAX_IN_FLIGHT {
            let text = "too many requests are in flight".to_owned();
            _ = request.answer.send(Err(TransportError::Unreachable(text)));
            return;
        }
        traffic.sent(request.frame.len());
        socket.push_owned(request.frame);
        self.0.insert(request.id, request.answer);
    }

    /// Passes a response on to its caller.
    pub(super) fn answer(&mut self, id: u64, response: PeerResponse) {
        if let Some(answer) = self.0.remove(&id) {
            // Fails if the caller has timed out.
            _ = answer.send(Ok(response));
        }
    }

    /// Tells all callers why the connection has ended.
    pub(super) fn fail(self, error: &io::Error) {
        for answer in self.0.into_values() {
            _ = answer.send(Err(TransportError::Broken(error.to_string())));
        }
    }
}

/// Sends the answer to the peer's request `id`. The caller waits for room in the socket.
pub(super) fn reply(
    socket: &Socket,
    traffic: &PeerTraffic,
    id: u64,
    answer: &PeerResponse,
) -> io::Result<()> {
    let Some(frame) = frame::encode(id, Kind::Response, answer) else {
        return Err(frame::invalid("a response is too large".to_owned()));
    };
    traffic.sent(frame.len());
    socket.push_owned(frame);
    Ok(())
}
