//! Makes gRPC calls by path with raw bytes as messages, for table-driven tests and for messages
//! that the generated clients cannot send.

use anyhow::{Context, Result};
use bytes::{Buf, BufMut, Bytes};
use coracle_core::api::etcdserverpb::StatusRequest;
use prost::Message;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};

use crate::grpc::MaintenanceClient;
use crate::wait::{DEADLINE, eventually_async};

/// A codec that passes bytes through unchanged.
#[derive(Clone, Copy, Default)]
pub struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = BytesCodec;
    type Decoder = BytesCodec;

    fn encoder(&mut self) -> BytesCodec {
        BytesCodec
    }

    fn decoder(&mut self) -> BytesCodec {
        BytesCodec
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// A connection to one member.
#[derive(Clone)]
pub struct RawClient {
    channel: Channel,
}

impl RawClient {
    /// Connects to the member at `endpoint`.
    pub async fn connect(endpoint: String) -> Result<RawClient> {
        let endpoint = Endpoint::from_shared(endpoint)?.timeout(DEADLINE);
        Ok(RawClient { channel: endpoint.connect().await.context("connecting to a member")? })
    }

    /// The connection, for the generated clients.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Calls `path` (`/service/method`) with one message; returns the response's first message.
    pub async fn call(&self, path: &str, message: Bytes) -> Result<Bytes, Status> {
        self.call_with(path, message, MetadataMap::new()).await
    }

    /// Like [`RawClient::call`], with metadata.
    pub async fn call_with(
        &self,
        path: &str,
        message: Bytes,
        metadata: MetadataMap,
    ) -> Result<Bytes, Status> {
        let mut responses = self.stream(path, vec![message], metadata).await?;
        let first = responses.message().await?;
        first.ok_or_else(|| Status::unknown("the response has no message"))
    }

    /// Calls `path` with `messages`. The request stream stays open until the responses are dropped.
    pub async fn stream(
        &self,
        path: &str,
        messages: Vec<Bytes>,
        metadata: MetadataMap,
    ) -> Result<Streaming<Bytes>, Status> {
        let mut client = Grpc::new(self.channel.clone());
        client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = PathAndQuery::try_from(path).map_err(|e| Status::internal(e.to_string()))?;
        let mut request = Request::new(tokio_stream::iter(messages));
        *request.metadata_mut() = metadata;
        client.streaming(request, path, BytesCodec).await.map(tonic::Response::into_inner)
    }

    /// Calls `path` with `request` and expects an error; returns its code and message.
    pub async fn expect_error(&self, path: &str, request: &impl Message) -> (Code, String) {
        let response = self.call(path, request.encode_to_vec().into()).await;
        match response {
            Err(status) => (status.code(), status.message().to_owned()),
            Ok(response) => (Code::Ok, format!("a response of {} bytes", response.len())),
        }
    }
}

/// Metadata with one entry, whose value may contain all bytes that HTTP/2 allows.
pub fn metadata(name: &'static str, value: &[u8]) -> Result<MetadataMap> {
    use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue};
    let mut headers = HeaderMap::new();
    headers.insert(HeaderName::from_static(name), HeaderValue::from_bytes(value)?);
    Ok(MetadataMap::from_headers(headers))
}

/// The index in `members` of the client that is connected to the leader.
///
/// # Errors
/// If a member does not respond, or none reports that it is the leader.
pub async fn leader_index(members: &[RawClient]) -> Result<usize> {
    eventually_async("a leader", async || {
        for (index, member) in members.iter().enumerate() {
            let mut maintenance = MaintenanceClient::new(member.channel());
            let status = maintenance.status(StatusRequest {}).await?.into_inner();
            if status.leader == status.header.context("a header")?.member_id {
                return Ok(Some(index));
            }
        }
        Ok(None)
    })
    .await
}
