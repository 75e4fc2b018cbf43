//! A bidirectional message channel on the socket between a member and its supervisor.
//!
//! ```text
//! frame   header length BE32 | payload length BE32 | header as JSON | payload
//! ```
//!
//! Both ends are the same build of Coracle, so the format has no version.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use coracle_core::error::{Code, Error};
use coracle_core::sync::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};

/// An error of etcd's API.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RpcFailure {
    pub code: u32,
    pub message: String,
}

impl From<Error> for RpcFailure {
    fn from(error: Error) -> RpcFailure {
        RpcFailure { code: error.code() as u32, message: error.message().to_owned() }
    }
}

impl From<RpcFailure> for Error {
    fn from(failure: RpcFailure) -> Error {
        let known = Error::from_wire(failure.code, failure.message.clone());
        // One message can have several codes, depending on the service.
        match known.code() as u32 == failure.code {
            true => known,
            false => Error::Other(Code::from_number(failure.code), failure.message),
        }
    }
}

#[derive(Serialize, Deserialize)]
enum Header<T> {
    /// A message. If it has no ID, the sender expects no reply.
    Message {
        id: Option<u64>,
        content: T,
    },
    Reply {
        id: u64,
        outcome: ReplyKind,
    },
}

#[derive(Serialize, Deserialize)]
enum ReplyKind {
    Empty,
    Payload,
    Deferred,
    Failed(RpcFailure),
}

struct Frame {
    header: Vec<u8>,
    payload: Bytes,
}

pub enum ReplyBody {
    Empty,
    Payload(Bytes),
    /// The reply is deferred: the sender should resubmit the message asynchronously, so that
    /// waiting for it does not block later messages.
    Deferred,
}

type ReplyResult = Result<ReplyBody, Error>;

/// One end of the socket.
pub struct Channel {
    /// The outgoing frames. The queue is bounded by its callers: each call and command waits for
    /// its reply, and the other end reads continuously unless it is frozen.
    outbox: mpsc::UnboundedSender<Frame>,
    /// The callers that await a reply, by message ID. `None` once the socket has closed.
    pending_replies: Mutex<Option<HashMap<u64, oneshot::Sender<ReplyResult>>>>,
    next_id: AtomicU64,
}

/// The frames that [`Channel::run`] has to send.
pub struct Outbox(mpsc::UnboundedReceiver<Frame>);

impl Channel {
    pub fn new() -> (Arc<Channel>, Outbox) {
        let (outbox, frames) = mpsc::unbounded_channel();
        let pending_replies = Mutex::new(Some(HashMap::new()));
        (Arc::new(Channel { outbox, pending_replies, next_id: AtomicU64::new(0) }), Outbox(frames))
    }

    /// Sends a message that needs no reply.
    pub fn notify(&self, content: &impl Serialize, payload: Bytes) {
        self.send(&Header::Message { id: None, content }, payload);
    }

    /// Sends a message immediately, and returns a future for its reply.
    pub fn request<T: Serialize>(
        &self,
        content: &T,
        payload: Bytes,
    ) -> impl Future<Output = ReplyResult> + use<T> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, reply) = oneshot::channel();
        if let Some(waiting) = self.pending_replies.lock().as_mut() {
            waiting.insert(id, sender);
        }
        self.send(&Header::Message { id: Some(id), content }, payload);
        let exited = |_| Error::Other(Code::Unavailable, "the process has exited".to_owned());
        async move { reply.await.map_err(exited)? }
    }

    fn send(&self, header: &Header<impl Serialize>, payload: Bytes) {
        let header = serde_json::to_vec(header).expect("a header has no map");
        // Ignore the error: the send fails only after the socket has closed, and the pending
        // callers then get an error anyway.
        _ = self.outbox.send(Frame { header, payload });
    }

    /// Sends and receives until the socket closes. `handle` is called with the other end's
    /// messages, in order.
    pub async fn run<T: DeserializeOwned>(
        self: &Arc<Self>,
        socket: std::os::unix::net::UnixStream,
        Outbox(mut frames): Outbox,
        mut handle: impl FnMut(T, Bytes, Reply),
    ) {
        let exchange = async {
            socket.set_nonblocking(true)?;
            let (reader, writer) = UnixStream::from_std(socket)?.into_split();
            let (mut reader, mut writer) = (BufReader::new(reader), BufWriter::new(writer));
            let write = async {
                while let Some(Frame { header, payload }) = frames.recv().await {
                    for part in [&header[..], &payload] {
                        writer.write_u32(part.len().try_into().map_err(io::Error::other)?).await?;
                    }
                    writer.write_all(&header).await?;
                    writer.write_all(&payload).await?;
                    if frames.is_empty() {
                        writer.flush().await?;
                    }
                }
                io::Result::Ok(())
            };
            let read = async {
                while let Ok(frame) = read_frame(&mut reader).await {
                    self.receive(
                        serde_json::from_slice(&frame.header)?,
                        frame.payload,
                        &mut handle,
                    );
                }
                io::Result::Ok(())
            };
            // After a failed write, keep reading the other end's last messages.
            tokio::select! {
                ended = read => ended,
                Ok(()) = write => Ok(()),
            }
        };
        // Ignore the error: any I/O error means that the other process has exited.
        _ = exchange.await;
        self.pending_replies.lock().take();
    }

    fn receive<T>(
        self: &Arc<Self>,
        header: Header<T>,
        payload: Bytes,
        handle: &mut impl FnMut(T, Bytes, Reply),
    ) {
        match header {
            Header::Message { id, content } => {
                handle(content, payload, Reply { channel: self.clone(), id });
            }
            Header::Reply { id, outcome } => {
                let waiter =
                    self.pending_replies.lock().as_mut().and_then(|waiting| waiting.remove(&id));
                let replied = match outcome {
                    ReplyKind::Empty => Ok(ReplyBody::Empty),
                    ReplyKind::Payload => Ok(ReplyBody::Payload(payload)),
                    ReplyKind::Deferred => Ok(ReplyBody::Deferred),
                    ReplyKind::Failed(failure) => Err(failure.into()),
                };
                // The caller may have been cancelled.
                _ = waiter.map(|waiter| waiter.send(replied));
            }
        }
    }
}

async fn read_frame(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Frame> {
    let mut header = vec![0; reader.read_u32().await? as usize];
    let mut payload = vec![0; reader.read_u32().await? as usize];
    reader.read_exact(&mut header).await?;
    reader.read_exact(&mut payload).await?;
    Ok(Frame { header, payload: payload.into() })
}

/// A handle for replying to one message. Dropping it sends a reply without a payload.
pub struct Reply {
    channel: Arc<Channel>,
    id: Option<u64>,
}

impl Reply {
    pub fn send(mut self, result: Result<Bytes, Error>) {
        match result {
            Ok(payload) => self.finish(ReplyKind::Payload, payload),
            Err(error) => self.finish(ReplyKind::Failed(error.into()), Bytes::new()),
        }
    }

    pub fn defer(mut self) {
        self.finish(ReplyKind::Deferred, Bytes::new());
    }

    fn finish(&mut self, outcome: ReplyKind, payload: Bytes) {
        if let Some(id) = self.id.take() {
            self.channel.send(&Header::<()>::Reply { id, outcome }, payload);
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        self.finish(ReplyKind::Empty, Bytes::new());
    }
}
