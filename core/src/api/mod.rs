//! The messages that the store handles: etcd's, from `coracle-api`, and Coracle's own for members
//! and the log ([`coraclepb`], generated from `core/proto`).
//!
//! The same types are used from the wire to `apply`, so there is no second set of structs to keep
//! in sync.

pub use coracle_api::{authpb, etcdserverpb, messages, mvccpb, v3electionpb, v3lockpb};

#[allow(unreachable_pub, unused_qualifications, clippy::all)]
pub mod coraclepb {
    include!("generated/coraclepb.rs");
}

pub mod identity;
pub mod loggable;
pub mod reply;
pub mod validate;

impl coraclepb::PeerRequest {
    /// Wraps an internal request, which has no client identity.
    pub fn new(request: coraclepb::peer_request::Request) -> coraclepb::PeerRequest {
        coraclepb::PeerRequest { request: Some(request), requester: None, summary: None }
    }
}

impl coraclepb::PeerResponse {
    pub fn new(response: coraclepb::peer_response::Response) -> coraclepb::PeerResponse {
        coraclepb::PeerResponse { response: Some(response), summary: None }
    }
}

impl From<coraclepb::standby_command::Step> for coraclepb::command::Request {
    fn from(step: coraclepb::standby_command::Step) -> coraclepb::command::Request {
        Self::Standby(Box::new(coraclepb::StandbyCommand { step: Some(step) }))
    }
}
