//! The messages of Coracle's own RPC that converts between revisions and times.

use crate::error::{Code, Error};

pub const PATH: &str = "/coraclepb.History/Moment";
/// How far a client's clock may differ from the cluster's, in milliseconds.
pub const CLIENT_TOLERANCE: u64 = 60_000;

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct MomentRequest {
    /// Asks for the time of this revision; 0 is the newest one.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// Asks instead for the revision that was current then, in milliseconds since 1970.
    #[prost(uint64, optional, tag = "2")]
    pub unix_millis: Option<u64>,
    /// Answers from the member's own state, which may be behind.
    #[prost(bool, tag = "3")]
    pub serializable: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Moment {
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// When the revision was made, if that is known.
    #[prost(uint64, optional, tag = "2")]
    pub unix_millis: Option<u64>,
}

/// Fails if `next`, the time of the first write after the past time `asked`, is in the future. That
/// write may really have been made before `asked`.
pub fn check_next_write(asked: u64, next: u64, now: u64) -> Result<(), Error> {
    if (asked..next).contains(&now.saturating_add(CLIENT_TOLERANCE)) {
        let text = "the writes around that time have times in the future, because a clock was \
                    ahead; use a revision";
        return Err(Error::Other(Code::OutOfRange, text.to_owned()));
    }
    Ok(())
}
