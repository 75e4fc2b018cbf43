//! Sends operations as JSON to the gateways of both servers.
//!
//! The response is decoded into its protobuf message and compared like any other. Re-encoding the
//! message must reproduce the received JSON, with the same field names. Both servers must therefore
//! use etcd's JSON format.

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::*;
use http::Method;
use prost::Message;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor,
    ReflectMessage, SerializeOptions,
};
use serde_json::Value;

use super::operation::{Operation, Outcome};
use crate::cluster::Cluster;
use crate::http::HttpClient;

/// An error response.
#[derive(Clone, Debug)]
pub struct ErrorResponse {
    pub code: i32,
    pub message: String,
}

impl From<tonic::Status> for ErrorResponse {
    fn from(status: tonic::Status) -> ErrorResponse {
        ErrorResponse { code: status.code() as i32, message: status.message().to_owned() }
    }
}

/// A client for one server's gateway.
pub struct JsonClient {
    client: HttpClient,
    messages: DescriptorPool,
    /// The number of requests so far. Alternate requests use camelCase field names.
    requests: usize,
}

impl JsonClient {
    /// A client for the first member of `cluster`.
    pub fn new(cluster: &Cluster) -> Result<JsonClient> {
        JsonClient::with_address(&cluster.client_address(0))
    }

    /// A client for the server at `address`.
    pub fn with_address(address: &str) -> Result<JsonClient> {
        let messages = DescriptorPool::decode(coracle_gateway::DESCRIPTORS)?;
        let client = HttpClient::new(address);
        Ok(JsonClient { client, messages, requests: 0 })
    }

    /// Executes `operation` if the gateways of both servers have a path for it, and accept it.
    pub async fn call(&mut self, operation: &Operation) -> Option<Result<Outcome>> {
        use Operation as Op;
        Some(match operation {
            Op::Range(request) => self.unary("/v3/kv/range", request, Outcome::Range).await,
            Op::Put(request) => self.unary("/v3/kv/put", request, Outcome::Put).await,
            Op::DeleteRange(request) => {
                self.unary("/v3/kv/deleterange", request, Outcome::DeleteRange).await
            }
            Op::Txn(request) if has_invalid_comparison(request) => return None,
            Op::Txn(request) => self.unary("/v3/kv/txn", request, Outcome::Txn).await,
            Op::Compact(request) => {
                self.unary("/v3/kv/compaction", request, Outcome::Compact).await
            }
            Op::LeaseGrant(request) => {
                self.unary("/v3/lease/grant", request, Outcome::LeaseGrant).await
            }
            Op::LeaseRevoke(request) => {
                self.unary("/v3/lease/revoke", request, Outcome::LeaseRevoke).await
            }
            Op::LeaseKeepAlive(request) => {
                self.unary("/v3/lease/keepalive", request, Outcome::LeaseKeepAlive).await
            }
            Op::LeaseTimeToLive(request) => {
                self.unary("/v3/lease/timetolive", request, Outcome::LeaseTimeToLive).await
            }
            Op::LeaseLeases => {
                self.unary("/v3/lease/leases", &LeaseLeasesRequest {}, Outcome::LeaseLeases).await
            }
            Op::Status => {
                self.unary("/v3/maintenance/status", &StatusRequest {}, Outcome::Status).await
            }
            Op::MemberList(request) => {
                self.unary("/v3/cluster/member/list", request, Outcome::MemberList).await
            }
            Op::MoveLeader(request) => {
                let path = "/v3/maintenance/transfer-leadership";
                self.unary(path, request, Outcome::MoveLeader).await
            }
            _ => return None,
        })
    }

    async fn unary<A: Message + Default>(
        &mut self,
        path: &str,
        request: &impl Message,
        wrap: impl FnOnce(A) -> Outcome,
    ) -> Result<Outcome> {
        let reply = match self.post(path, &request.encode_to_vec(), None).await? {
            Ok(reply) => reply,
            Err(ErrorResponse { code, message }) => return Ok(Outcome::Error { code, message }),
        };
        let message = decode_checked(self.method(path)?.output(), &reply)?;
        Ok(wrap(A::decode(&message.encode_to_vec()[..])?))
    }

    /// Sends the encoded `request` to `path` with the caller's token; returns the response as JSON
    /// after checking its format.
    pub async fn post(
        &mut self,
        path: &str,
        request: &[u8],
        token: Option<&str>,
    ) -> Result<Result<Value, ErrorResponse>> {
        let method = self.method(path)?;
        let json = self.encode_request(&method, request)?;
        let headers: Vec<_> = token.map(|token| ("authorization", token)).into_iter().collect();
        let reply = self.client.send(Method::POST, path, &headers, json.clone()).await?;
        let mut value: Value = serde_json::from_slice(&reply.body)
            .with_context(|| format!("{path} {json}: {}", reply.text()))?;
        if method.is_server_streaming() && reply.status.is_success() {
            value = value["result"].take();
        }
        if !reply.status.is_success() {
            let code = value["code"].as_u64().context("an error has a code")? as u32;
            let expected = coracle_gateway::http_status(code);
            ensure!(reply.status.as_u16() == expected, "{path}: {code} with {}", reply.status);
            let message = value["message"].as_str().unwrap_or_default().to_owned();
            return Ok(Err(ErrorResponse { code: code as i32, message }));
        }
        decode_checked(method.output(), &value).with_context(|| format!("{path}: {value}"))?;
        Ok(Ok(value))
    }

    /// Watches through the gateway, from the `created` response until `is_complete` returns true.
    pub async fn watch(
        &mut self,
        request: WatchCreateRequest,
        mut is_complete: impl FnMut(&[WatchResponse]) -> bool,
    ) -> Result<Vec<WatchResponse>> {
        const PATH: &str = "/v3/watch";
        let method = self.method(PATH)?;
        let request_union = Some(watch_request::RequestUnion::CreateRequest(request));
        let json = self.encode_request(&method, &WatchRequest { request_union }.encode_to_vec())?;
        let mut stream = self.client.post_stream(PATH).await?;
        stream.send(&json).await?;
        // Go's server sends the response only after it has read the whole request.
        stream.close_send();
        let mut responses = Vec::new();
        while !is_complete(&responses) {
            let line = stream.next_json_line().await.with_context(|| format!("watching {json}"))?;
            let mut line = line.with_context(|| format!("the stream of {json} ended"))?;
            let message = decode_checked(method.output(), &line["result"].take())?;
            responses.push(WatchResponse::decode(&message.encode_to_vec()[..])?);
        }
        Ok(responses)
    }

    /// The gRPC method that `path` maps to.
    pub fn method(&self, path: &str) -> Result<MethodDescriptor> {
        let method = coracle_gateway::find(path).context("a path of the gateway")?;
        let (service, rpc) = method.rpc()[1..].split_once('/').context("service and method")?;
        let service = self.messages.get_service_by_name(service).context("the service")?;
        service.methods().find(|method| method.name() == rpc).context("the method")
    }

    /// Converts the protobuf-encoded response for `path` to the gateway's JSON format.
    pub fn to_json(&self, path: &str, reply: &[u8]) -> Result<Value> {
        let message = DynamicMessage::decode(self.method(path)?.output(), reply)?;
        to_value(&message, &SerializeOptions::new().use_proto_field_name(true))
    }

    /// Encodes the request as JSON, alternating between the two notations that gateways accept.
    fn encode_request(&mut self, method: &MethodDescriptor, request: &[u8]) -> Result<String> {
        self.requests += 1;
        let other = self.requests.is_multiple_of(2);
        let message = DynamicMessage::decode(method.input(), request)?;
        let options = SerializeOptions::new()
            .use_proto_field_name(!other)
            .stringify_64_bit_integers(!other)
            .use_enum_numbers(other)
            .skip_default_fields(true);
        Ok(to_value(&message, &options)?.to_string())
    }
}

/// Whether a comparison has an unknown enum number, or the operand of another target. Coracle
/// treats these as etcd does over gRPC, and rejects them in JSON.
fn has_invalid_comparison(txn: &TxnRequest) -> bool {
    use compare::{CompareResult, CompareTarget, TargetUnion};
    let is_valid = |compare: &Compare| {
        let target = match compare.target_union {
            None => compare.target(),
            Some(TargetUnion::Version(_)) => CompareTarget::Version,
            Some(TargetUnion::CreateRevision(_)) => CompareTarget::Create,
            Some(TargetUnion::ModRevision(_)) => CompareTarget::Mod,
            Some(TargetUnion::Value(_)) => CompareTarget::Value,
            Some(TargetUnion::Lease(_)) => CompareTarget::Lease,
        };
        compare.target == target as i32 && CompareResult::try_from(compare.result).is_ok()
    };
    let nests_one = |operation: &RequestOp| match &operation.request {
        Some(request_op::Request::RequestTxn(nested)) => has_invalid_comparison(nested),
        _ => false,
    };
    !txn.compare.iter().all(is_valid) || txn.success.iter().chain(&txn.failure).any(nests_one)
}

/// Decodes a response and checks that encoding it again results in the same JSON.
fn decode_checked(kind: MessageDescriptor, value: &Value) -> Result<DynamicMessage> {
    let options = DeserializeOptions::new().deny_unknown_fields(true);
    let message = DynamicMessage::deserialize_with_options(kind, value, &options)?;
    let options = SerializeOptions::new().use_proto_field_name(true);
    let again = to_value(&message, &options)?;
    ensure!(again == *value, "{} should be written as {again}", message.descriptor().name());
    Ok(message)
}

fn to_value(message: &DynamicMessage, options: &SerializeOptions) -> Result<Value> {
    Ok(message.serialize_with_options(serde_json::value::Serializer, options)?)
}
