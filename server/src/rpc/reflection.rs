//! `grpc.reflection.v1` and `v1alpha`, which have the same messages: the server describes its own
//! services, so that `grpcurl` and similar tools need no `.proto` files. Enabled by
//! `--enable-grpc-reflection`, which etcd does not have. W-09.
//!
//! The descriptors are those of `api/proto` and `server/proto`, as the code generator wrote
//! them. They are not secret, so callers need no permissions.

use std::collections::{HashSet, VecDeque};
use std::sync::LazyLock;

use bytes::Bytes;
use coracle_core::auth::Caller;
use coracle_core::error::Code;
use prost_reflect::{DescriptorPool, FileDescriptor};

use super::{CallContext, Method, method};
use crate::front::call::{RequestReceiver, ResponseSender, Status, StreamAbort};
use crate::proto::reflection::server_reflection_request::MessageRequest;
use crate::proto::reflection::server_reflection_response::MessageResponse;
use crate::proto::reflection::{
    ErrorResponse, ExtensionNumberResponse, FileDescriptorResponse, ListServiceResponse,
    ServerReflectionRequest, ServerReflectionResponse, ServiceResponse,
};

pub(super) const V1_METHODS: [Method; 1] = [method!(
    "grpc.reflection.v1.ServerReflection"
    "ServerReflectionInfo" bidi_stream reflect
    { effect: Read, audit: Read, cost: Other, learners: true }
)];
pub(super) const V1_ALPHA_METHODS: [Method; 1] = [method!(
    "grpc.reflection.v1alpha.ServerReflection"
    "ServerReflectionInfo" bidi_stream reflect
    { effect: Read, audit: Read, cost: Other, learners: true }
)];

/// The descriptors of gRPC's own services, a `FileDescriptorSet`.
const GRPC_DESCRIPTORS: &[u8] = include_bytes!("../generated/grpc.bin");

static DESCRIPTOR_POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut pool = DescriptorPool::new();
    for set in [coracle_gateway::DESCRIPTORS, GRPC_DESCRIPTORS] {
        pool.decode_file_descriptor_set(set).expect("the generated descriptors are sound");
    }
    pool
});

/// Responds to each request of the stream. Files that were already sent are not sent again as
/// imports.
async fn reflect(
    _: &CallContext,
    _: Caller,
    mut requests: RequestReceiver<ServerReflectionRequest>,
    responses: &mut ResponseSender,
) -> Result<(), StreamAbort> {
    let mut sent = HashSet::new();
    while let Some(request) = requests.next().await {
        responses.send_when_ready(&respond(request?, &mut sent)?).await?;
    }
    Ok(())
}

fn respond(
    request: ServerReflectionRequest,
    sent: &mut HashSet<String>,
) -> Result<ServerReflectionResponse, Status> {
    let response = match &request.message_request {
        Some(MessageRequest::FileByFilename(name)) => {
            file_with_imports(DESCRIPTOR_POOL.get_file_by_name(name), "File", name, sent)
        }
        Some(MessageRequest::FileContainingSymbol(symbol)) => {
            file_with_imports(file_containing_symbol(symbol), "Symbol", symbol, sent)
        }
        // The messages here are proto3, which has no extensions.
        Some(MessageRequest::FileContainingExtension(extension)) => {
            let number = extension.extension_number.to_string();
            file_with_imports(
                None,
                "Extension",
                &format!("{}:{number}", extension.containing_type),
                sent,
            )
        }
        Some(MessageRequest::AllExtensionNumbersOfType(name)) => {
            match DESCRIPTOR_POOL.get_message_by_name(name) {
                Some(_) => MessageResponse::AllExtensionNumbersResponse(ExtensionNumberResponse {
                    base_type_name: name.clone(),
                    extension_number: Vec::new(),
                }),
                None => not_found("Type", name),
            }
        }
        Some(MessageRequest::ListServices(_)) => {
            let mut names: Vec<_> =
                DESCRIPTOR_POOL.services().map(|service| service.full_name().to_owned()).collect();
            names.sort_unstable();
            let service = names.into_iter().map(|name| ServiceResponse { name }).collect();
            MessageResponse::ListServicesResponse(ListServiceResponse { service })
        }
        None => return Err(Status::new(Code::InvalidArgument, "invalid MessageRequest: <nil>")),
    };
    Ok(ServerReflectionResponse {
        valid_host: request.host.clone(),
        original_request: Some(request),
        message_response: Some(response),
    })
}

/// The file and all its direct and indirect imports, except those sent before.
fn file_with_imports(
    file: Option<FileDescriptor>,
    what: &str,
    name: &str,
    sent: &mut HashSet<String>,
) -> MessageResponse {
    let Some(file) = file else { return not_found(what, name) };
    let mut found: Vec<Bytes> = Vec::new();
    let mut queue = VecDeque::from([file]);
    while let Some(file) = queue.pop_front() {
        let is_new = sent.insert(file.name().to_owned());
        if is_new || found.is_empty() {
            found.push(file.encode_to_vec().into());
            queue.extend(file.dependencies());
        }
    }
    let response = FileDescriptorResponse { file_descriptor_proto: found };
    MessageResponse::FileDescriptorResponse(response)
}

fn not_found(what: &str, name: &str) -> MessageResponse {
    MessageResponse::ErrorResponse(ErrorResponse {
        error_code: Code::NotFound as i32,
        error_message: format!("{what} not found: {name}"),
    })
}

/// The file that declares `symbol`.
fn file_containing_symbol(symbol: &str) -> Option<FileDescriptor> {
    let declared = |name: &str| {
        let message =
            || DESCRIPTOR_POOL.get_message_by_name(name).map(|message| message.parent_file());
        let service =
            || DESCRIPTOR_POOL.get_service_by_name(name).map(|service| service.parent_file());
        let of_enum =
            || DESCRIPTOR_POOL.get_enum_by_name(name).map(|of_enum| of_enum.parent_file());
        message().or_else(service).or_else(of_enum)
    };
    declared(symbol).or_else(|| {
        let (parent, member) = symbol.rsplit_once('.')?;
        let of_message = || {
            let message = DESCRIPTOR_POOL.get_message_by_name(parent)?;
            let is_oneof = message.oneofs().any(|oneof| oneof.name() == member);
            let is_member = is_oneof || message.get_field_by_name(member).is_some();
            is_member.then(|| message.parent_file())
        };
        let of_service = || {
            let service = DESCRIPTOR_POOL.get_service_by_name(parent)?;
            let is_member = service.methods().any(|method| method.name() == member);
            is_member.then(|| service.parent_file())
        };
        // An enum value is scoped as a sibling of its enum, not inside it.
        let of_enum = || {
            let mut all = DESCRIPTOR_POOL.all_enums();
            let found = all.find(|of_enum| {
                let scope = of_enum.full_name().strip_suffix(of_enum.name());
                scope.and_then(|scope| scope.strip_suffix('.')) == Some(parent)
                    && of_enum.get_value_by_name(member).is_some()
            });
            found.map(|of_enum| of_enum.parent_file())
        };
        of_message().or_else(of_service).or_else(of_enum)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn w_09_symbols_of_every_kind_lead_to_their_files() {
        for (symbol, file) in [
            ("etcdserverpb.KV", Some("rpc.proto")),
            ("etcdserverpb.KV.RangeStream", Some("rpc.proto")),
            ("etcdserverpb.RangeRequest", Some("rpc.proto")),
            ("etcdserverpb.RangeRequest.range_end", Some("rpc.proto")),
            ("etcdserverpb.RequestOp.request", Some("rpc.proto")),
            ("etcdserverpb.AlarmType", Some("rpc.proto")),
            ("etcdserverpb.NOSPACE", Some("rpc.proto")),
            ("etcdserverpb.RangeRequest.SortOrder", Some("rpc.proto")),
            ("etcdserverpb.RangeRequest.ASCEND", Some("rpc.proto")),
            ("mvccpb.KeyValue", Some("kv.proto")),
            ("v3lockpb.Lock", Some("v3lock.proto")),
            ("grpc.health.v1.Health.Watch", Some("grpc/health/v1/health.proto")),
            ("etcdserverpb.KV.Nothing", None),
            ("etcdserverpb", None),
            ("", None),
        ] {
            let found = file_containing_symbol(symbol).map(|file| file.name().to_owned());
            assert_eq!(found.as_deref(), file, "{symbol}");
        }
    }

    #[test]
    fn w_09_every_listed_service_is_served() {
        let sent: HashSet<_> =
            DESCRIPTOR_POOL.services().map(|service| service.full_name().to_owned()).collect();
        let served: HashSet<_> =
            super::super::SERVICES.into_iter().flatten().map(|it| it.service.to_owned()).collect();
        assert_eq!(sent, served);
    }
}
