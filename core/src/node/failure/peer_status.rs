//! Encodes an error for a response to a peer.

use crate::api::coraclepb::Status;
use crate::error::Error;

/// An error as members send it to each other.
pub(in crate::node) fn status(error: &Error) -> Status {
    Status { code: error.code() as u32, message: error.message().to_owned() }
}
