//! Carries the calls of clients to members, and those of a standby across the link.
//!
//! As on a TCP connection, the messages of a call arrive in order. After a lost one, nothing else
//! arrives until the caller's keep-alive fails.

use coracle_core::error::{Code, Error};
use coracle_core::platform::CallError;
use coracle_lab::protocol::{MILLISECOND, Nanos};
use futures_util::future::{AbortHandle, Abortable};

use super::Address;
use super::faults::Direction;
use super::machines::{Arrival, Event, Machines};
use super::rpc::{CallId, Outgoing, Reply, Request, ResponseSender, Server};
use crate::fault::log_uniform;

/// Clients reach all machines, even in a partition.
const CLIENT_DELAY: Nanos = MILLISECOND;
/// The longest time until a caller notices that its connection is silent.
const KEEPALIVE_MS: u64 = 15_000;

/// A call whose caller still waits for replies.
pub(super) struct Call {
    to: Address,
    /// `None` for a client.
    standby: Option<StandbyCaller>,
    /// When the latest message in each direction arrives.
    request_at: Nanos,
    reply_at: Nanos,
    is_broken: bool,
}

struct StandbyCaller {
    at: Address,
    responses: ResponseSender,
}

fn connection_error() -> CallError {
    CallError::Failed(Error::Other(Code::Unavailable, "the connection was lost".to_owned()))
}

impl Machines<'_> {
    /// Starts a client's call.
    pub(super) fn call(&mut self, to: Address, request: Request) -> CallId {
        let id = self.call_ids.next();
        self.open(id, to, None, request);
        id
    }

    fn open(&mut self, id: CallId, to: Address, standby: Option<StandbyCaller>, request: Request) {
        let from = standby.as_ref().map(|it| it.at);
        let delay = self.call_delay(from, to, Direction::Request);
        let request_at = self.now + delay.unwrap_or(0);
        self.calls.insert(id, Call { to, standby, request_at, reply_at: 0, is_broken: false });
        match delay {
            Some(_) => self.enqueue(request_at, Event::Machine(to, Arrival::Request(id, request))),
            None if self.random.chance(50) => self.break_silently(id),
            None => self.break_call(id, 2_000, CallError::Unsent("cannot connect".to_owned())),
        }
    }

    pub(super) fn cancel(&mut self, id: CallId) {
        if let Some(Call { to, request_at, .. }) = self.calls.remove(&id) {
            let at = request_at.max(self.now + CLIENT_DELAY);
            self.enqueue(at, Event::Machine(to, Arrival::Cancel(id)));
        }
    }

    fn call_delay(&mut self, from: Option<Address>, to: Address, way: Direction) -> Option<Nanos> {
        from.map_or(Some(CLIENT_DELAY), |from| self.link_delay(from, to, way))
    }

    pub(super) fn send_outbox(&mut self, at: Address) {
        let sent = std::mem::take(&mut *self.get(at).outbox.lock());
        for outgoing in sent {
            match outgoing {
                Outgoing::Call { id, endpoint, request, responses } => {
                    let to = Address { site: at.site.other(), node: endpoint as u8 + 1 };
                    self.open(id, to, Some(StandbyCaller { at, responses }), request);
                }
                Outgoing::Cancel(id) => self.cancel(id),
                Outgoing::Reply(id, reply) => {
                    if matches!(reply, Reply::End(_)) {
                        self.get_mut(at).served.remove(&id);
                    }
                    self.send_reply(id, reply);
                }
            }
        }
    }

    fn send_reply(&mut self, id: CallId, reply: Reply) {
        let Some(call) = self.calls.get(&id).filter(|call| !call.is_broken) else { return };
        match self.call_delay(call.standby.as_ref().map(|it| it.at), call.to, Direction::Reply) {
            Some(delay) => self.enqueue_reply(id, delay, reply),
            None => self.break_silently(id),
        }
    }

    fn enqueue_reply(&mut self, id: CallId, delay: Nanos, reply: Reply) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        call.reply_at = call.reply_at.max(self.now + delay);
        let (at, event) = match &call.standby {
            Some(standby) => (call.reply_at, Event::Machine(standby.at, Arrival::Reply(id, reply))),
            None => (call.reply_at, Event::Client(id, reply)),
        };
        self.enqueue(at, event);
    }

    fn break_silently(&mut self, id: CallId) {
        let millis = log_uniform(&mut self.random, 200, KEEPALIVE_MS);
        self.break_call(id, millis, connection_error());
    }

    /// Drops all further replies, and fails the call after `millis`.
    fn break_call(&mut self, id: CallId, millis: u64, error: CallError) {
        if self.calls.get_mut(&id).is_some_and(|it| !std::mem::replace(&mut it.is_broken, true)) {
            self.enqueue_reply(id, millis * MILLISECOND, Reply::End(Err(error)));
        }
    }

    /// Fails all calls on the link at once. Their requests may still arrive.
    pub(super) fn reset_link(&mut self) {
        let on_link = self.calls.iter().filter(|(_, call)| call.standby.is_some());
        for id in Vec::from_iter(on_link.map(|(id, _)| *id)) {
            self.break_call(id, 0, connection_error());
        }
    }

    /// Ends the calls to and from a process that has stopped.
    pub(super) fn end_calls_of(&mut self, at: Address, closes_connections: bool) {
        let made =
            self.calls.iter().filter(|(_, it)| it.standby.as_ref().is_some_and(|it| it.at == at));
        for id in Vec::from_iter(made.map(|(id, _)| *id)) {
            self.cancel(id);
        }
        let received = self.calls.iter().filter(|(_, call)| call.to == at);
        for id in Vec::from_iter(received.map(|(id, _)| *id)) {
            match closes_connections {
                true => self.send_reply(id, Reply::End(Err(connection_error()))),
                false => self.break_silently(id),
            }
        }
        self.get_mut(at).served.clear();
    }

    pub(super) fn serve(&mut self, at: Address, id: CallId, request: Request) {
        if self.with_node(at, |_| ()).is_none() {
            let refusal = CallError::Unsent("cannot connect: connection refused".to_owned());
            return self.send_reply(id, Reply::End(Err(refusal)));
        }
        let etcd_version = self.sites[at.site].etcd_version;
        let machine = self.get_mut(at);
        let server = Server { id, outbox: machine.outbox.clone(), etcd_version };
        let (abort, registration) = AbortHandle::new_pair();
        machine.served.insert(id, abort);
        if let Some(process) = &machine.process {
            process.spawn_node_task(|node| async move {
                // A cancelled call gets no reply.
                _ = Abortable::new(server.serve(node, request), registration).await;
            });
        }
        self.step(at, None);
    }

    pub(super) fn stop_serving(&mut self, at: Address, id: CallId) {
        if let Some(abort) = self.get_mut(at).served.remove(&id) {
            abort.abort();
            self.step(at, None);
        }
    }

    /// Ends the call if `reply` is its last one. `None` if the call has already ended.
    pub(super) fn accept_reply(&mut self, id: CallId, reply: &Reply) -> Option<()> {
        self.calls.get(&id)?;
        if matches!(reply, Reply::End(_)) {
            self.cancel(id);
        }
        Some(())
    }

    pub(super) fn reply_to_standby(&mut self, at: Address, id: CallId, reply: Reply) {
        let Some(standby) = self.calls.get(&id).and_then(|it| it.standby.as_ref()) else { return };
        // A send fails only if the standby has just dropped the stream.
        match &reply {
            Reply::Message(message) => _ = standby.responses.unbounded_send(Ok(message.clone())),
            Reply::End(Err(error)) => _ = standby.responses.unbounded_send(Err(error.clone())),
            Reply::End(Ok(())) => {}
        }
        self.accept_reply(id, &reply);
        self.step(at, None);
    }
}
