//! The messages of gRPC's health and reflection services, generated from `server/proto` (`cargo
//! xtask codegen`). Only the native server uses them.

#[allow(unreachable_pub, unused_qualifications, clippy::all)]
pub(crate) mod health {
    include!("generated/grpc.health.v1.rs");
}
#[allow(unreachable_pub, unused_qualifications, clippy::all)]
pub(crate) mod reflection {
    include!("generated/grpc.reflection.v1.rs");
}
