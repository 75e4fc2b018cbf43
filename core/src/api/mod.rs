//! The messages that the store handles: etcd's, from `coracle-api`, and Coracle's own for members
//! and the log ([`coraclepb`], generated from `core/proto`).
//!
//! The same types are used from the wire to `apply`, so there is no second set of structs to keep
//! in step.

pub use coracle_api::{authpb, etcdserverpb, mvccpb, v3electionpb, v3lockpb};

#[allow(unreachable_pub, unused_qualifications, clippy::all)]
pub mod coraclepb {
    include!("generated/coraclepb.rs");
}

pub mod loggable;
pub mod validate;
