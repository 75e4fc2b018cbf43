//! Clients of a cluster, over gRPC or over the JSON gateway. `coracle ctl` and discovery use them.

mod channels;
pub(crate) mod codec;
mod dial;
mod fetch;
mod grpc;
mod json;

/// gRPC clients of etcd's services, generated from `crates/api/proto` (`cargo xtask codegen`).
#[allow(unreachable_pub, unused_qualifications, clippy::all)]
pub mod etcdserverpb {
    include!("generated/etcdserverpb.rs");
}

pub use self::channels::NO_GRPC;
pub use self::dial::{Dialers, is_hosted};
pub use self::fetch::get;
pub use self::grpc::{GrpcClient, rpc_error};
pub use self::json::JsonClient;
