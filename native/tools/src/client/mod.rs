//! Clients of a cluster, over gRPC or over the JSON gateway. `coracle ctl` and discovery use them.

mod channels;
mod codec;
mod dial;
mod fetch;
mod grpc;
mod json;
mod overload;
pub(crate) mod plain_port;
mod read_only_txn;
mod upload;
mod upstream;

pub(crate) use self::channels::no_grpc_error;
pub use self::dial::{Dialers, is_hosted};
pub use self::fetch::get;
pub use self::grpc::{GrpcClient, rpc_error};
pub use self::json::JsonClient;
pub(crate) use self::upload::upload;
pub use self::upstream::{CallFailure, Metadata, PROXY_STREAM_WINDOW, ResponseStream, Upstream};
