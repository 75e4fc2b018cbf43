//! Encodes an error for a response to a peer.

use crate::api::coraclepb::Status;
use crate::error::Error;

/// Converts an error to the wire format used between members.
pub(in crate::node) fn to_wire_status(error: &Error) -> Status {
    Status { code: error.code() as u32, message: error.message().to_owned() }
}
