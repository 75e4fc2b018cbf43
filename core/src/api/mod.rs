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

impl coraclepb::PeerRequest {
    /// A request that no client has caused.
    pub fn of(request: coraclepb::peer_request::Request) -> coraclepb::PeerRequest {
        coraclepb::PeerRequest { request: Some(request), asker: None, past: None }
    }
}

impl coraclepb::PeerResponse {
    pub fn of(response: coraclepb::peer_response::Response) -> coraclepb::PeerResponse {
        coraclepb::PeerResponse { response: Some(response), past: None }
    }
}
