//! Unary RPCs with potentially long responses, which are streamed with backpressure.

use bytes::Bytes;
use coracle_core::api::etcdserverpb::range_request::SortTarget;
use coracle_core::api::etcdserverpb::{RangeRequest, RangeResponse};
use coracle_core::api::validate::check_range_stream;
use coracle_core::error::Error;
use coracle_core::node::Response;
use prost::Message;

use crate::body::Body;
use crate::budget::Reservation;
use crate::call_metrics::Call;
use crate::outbox::Responder;
use crate::request::AdmittedRequest;
use crate::rpc::decode;

pub(crate) const LONG_RESPONSE_METHODS: [&str; 3] = ["Range", "DeleteRange", "Txn"];
/// The size of the chunks of a streamed range, in bytes. The first ones are much smaller.
const CHUNK_BYTES: usize = 64 * 1024;

/// Serves one of [`LONG_RESPONSE_METHODS`]. `memory` holds the reservations of the request and of
/// the response.
pub(crate) async fn respond(
    request: &AdmittedRequest<'_>,
    call: &Call<'_>,
    message: Bytes,
    memory: (Body, Option<Reservation>),
    reply: &mut Responder,
) -> Result<(), Error> {
    let AdmittedRequest { node, caller, .. } = request;
    match call.method.name() {
        "Txn" => {
            send(node.kv().txn_chunked(caller, decode(message)?).await?, call, memory, reply).await
        }
        "DeleteRange" => {
            send(
                node.kv().delete_range_chunked(caller, decode(message)?).await?,
                call,
                memory,
                reply,
            )
            .await
        }
        _ => match decode(message)? {
            range if memory.1.is_some() && is_streamable(&range) => {
                stream_range(request, call, range, memory, reply).await
            }
            range => send(node.kv().range_chunked(caller, range).await?, call, memory, reply).await,
        },
    }
}

async fn send(
    response: Response<impl Message>,
    call: &Call<'_>,
    (body, _reservation): (Body, Option<Reservation>),
    reply: &mut Responder,
) -> Result<(), Error> {
    drop(body);
    let mut long = match response {
        Response::Whole(whole) => {
            let json = call.write_reply(into_encoded(whole), true)?;
            return reply.send_json(json, true).await;
        }
        Response::Long(long) => long,
    };
    while let Some(chunk) = long.next_piece()? {
        reply.send_json(call.write_reply(chunk, false)?, false).await?;
    }
    reply.send_json(call.write_reply(Bytes::new(), true)?, true).await
}

/// Encodes and drops the message, so that it is freed before its JSON is built.
pub(crate) fn into_encoded(message: impl Message) -> Vec<u8> {
    message.encode_to_vec()
}

/// Whether the range can be streamed chunk by chunk, without holding the other chunks in memory.
fn is_streamable(range: &RangeRequest) -> bool {
    let is_by_key = range.sort_target == SortTarget::Key as i32;
    !range.range_end.is_empty() && is_by_key && check_range_stream(range).is_ok()
}

async fn stream_range(
    request: &AdmittedRequest<'_>,
    call: &Call<'_>,
    range: RangeRequest,
    memory: (Body, Option<Reservation>),
    reply: &mut Responder,
) -> Result<(), Error> {
    let mut stream =
        request.node.kv().range_stream_with_size(&request.caller, range, CHUNK_BYTES).await?;
    let mut memory = Some(memory);
    let mut chunk = RangeResponse { header: Some(stream.header()), ..Default::default() };
    while let Some(next) = stream.next() {
        let RangeResponse { header, kvs, more, count } = next?.range_response.unwrap_or_default();
        chunk.kvs.extend(kvs);
        // Only the last message has a header.
        let is_last = header.is_some();
        if is_last || chunk.encoded_len() >= CHUNK_BYTES {
            (chunk.more, chunk.count) = (more, count);
            let json = call.write_reply(into_encoded(std::mem::take(&mut chunk)), is_last)?;
            // From here on, the responder accounts for the data that waits for the client.
            drop(memory.take());
            reply.send_json(json, is_last).await?;
        }
    }
    Ok(())
}
