//! gRPC clients that tonic has generated. They work with any etcd server, and share only the
//! messages with Coracle.
//!
//! The file for reflection in `generated` is a link to that of the server, because `cargo package`
//! copies only what is in a crate's folder.

#[allow(unreachable_pub, unused_qualifications, dead_code, clippy::all)]
pub mod etcdserverpb {
    include!("generated/etcdserverpb.rs");
}

#[allow(unreachable_pub, unused_qualifications, dead_code, clippy::all)]
pub mod v3lockpb {
    include!("generated/v3lockpb.rs");
}
#[allow(unreachable_pub, unused_qualifications, dead_code, clippy::all)]
pub mod v3electionpb {
    include!("generated/v3electionpb.rs");
}

/// The messages of server reflection, which are equal in both versions of that API.
#[allow(unreachable_pub, unused_qualifications, dead_code, clippy::all)]
pub mod reflection {
    include!("generated/grpc.reflection.v1.rs");
}

pub use etcdserverpb::auth_client::AuthClient;
pub use etcdserverpb::cluster_client::ClusterClient;
pub use etcdserverpb::kv_client::KvClient;
pub use etcdserverpb::lease_client::LeaseClient;
pub use etcdserverpb::maintenance_client::MaintenanceClient;
pub use etcdserverpb::watch_client::WatchClient;
pub use v3electionpb::election_client::ElectionClient;
pub use v3lockpb::lock_client::LockClient;
