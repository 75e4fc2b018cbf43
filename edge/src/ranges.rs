//! The unary RPCs whose responses can be long, and are sent as fast as the client reads.

use bytes::Bytes;
use coracle_core::api::etcdserverpb::range_request::SortTarget;
use coracle_core::api::etcdserverpb::{RangeRequest, RangeResponse};
use coracle_core::api::validate::check_range_stream;
use coracle_core::error::Error;
use coracle_core::node::Response;
use prost::Message;

use crate::body::Body;
use crate::budget::Hold;
use crate::calls::Call;
use crate::http::Request;
use crate::outbox::Reply;
use crate::rpc::decode;

pub(crate) const METHODS: [&str; 3] = ["Range", "DeleteRange", "Txn"];
/// The size of the pieces of a list, in bytes. The first ones are much smaller.
const PIECE_BYTES: usize = 64 * 1024;

/// Answers one of [`METHODS`]. `memory` is that of the request and of the response.
pub(crate) async fn answer(
    request: &Request<'_>,
    call: &Call<'_>,
    message: Bytes,
    memory: (Body, Option<Hold>),
    reply: &mut Reply,
) -> Result<(), Error> {
    let Request { node, by, .. } = request;
    match call.method.name() {
        "Txn" => {
            send(node.kv().txn_in_pieces(by, decode(message)?).await?, call, memory, reply).await
        }
        "DeleteRange" => {
            send(node.kv().delete_range_in_pieces(by, decode(message)?).await?, call, memory, reply)
                .await
        }
        _ => match decode(message)? {
            range if memory.1.is_some() && is_list(&range) => {
                list(request, call, range, memory, reply).await
            }
            range => send(node.kv().range_in_pieces(by, range).await?, call, memory, reply).await,
        },
    }
}

async fn send(
    response: Response<impl Message>,
    call: &Call<'_>,
    (body, _hold): (Body, Option<Hold>),
    reply: &mut Reply,
) -> Result<(), Error> {
    drop(body);
    let mut long = match response {
        Response::Whole(whole) => {
            let json = call.write(encoded(whole), true)?;
            return reply.json(json, true).await;
        }
        Response::Long(long) => long,
    };
    while let Some(piece) = long.next_piece()? {
        reply.json(call.write(piece, false)?, false).await?;
    }
    reply.json(call.write(Bytes::new(), true)?, true).await
}

/// Frees the message before its JSON is made.
pub(crate) fn encoded(message: impl Message) -> Vec<u8> {
    message.encode_to_vec()
}

/// Whether the range can be read piece by piece, with no memory for the others.
fn is_list(range: &RangeRequest) -> bool {
    let is_by_key = range.sort_target == SortTarget::Key as i32;
    !range.range_end.is_empty() && is_by_key && check_range_stream(range).is_ok()
}

async fn list(
    request: &Request<'_>,
    call: &Call<'_>,
    range: RangeRequest,
    memory: (Body, Option<Hold>),
    reply: &mut Reply,
) -> Result<(), Error> {
    let mut stream = request.node.kv().range_stream_of(&request.by, range, PIECE_BYTES).await?;
    let mut memory = Some(memory);
    let mut piece = RangeResponse { header: Some(stream.header()), ..Default::default() };
    while let Some(next) = stream.next() {
        let RangeResponse { header, kvs, more, count } = next?.range_response.unwrap_or_default();
        piece.kvs.extend(kvs);
        // Only the last message has a header.
        let is_last = header.is_some();
        if is_last || piece.encoded_len() >= PIECE_BYTES {
            (piece.more, piece.count) = (more, count);
            let json = call.write(encoded(std::mem::take(&mut piece)), is_last)?;
            // From here on the reply counts what waits for the client.
            drop(memory.take());
            reply.json(json, is_last).await?;
        }
    }
    Ok(())
}
