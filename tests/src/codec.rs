//! The codec that the generated clients in [`crate::grpc`] use as `crate::codec::Codec`.
//!
//! The tests use tonic's standard protobuf codec. With the server's own codec, the same bug could
//! affect both sides and go unnoticed.

pub use tonic_prost::ProstCodec as Codec;
