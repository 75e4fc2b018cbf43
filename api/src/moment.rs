//! Messages of the Coracle-specific RPC that converts between revisions and timestamps.

use crate::error::{Code, Error};

pub const PATH: &str = "/coraclepb.History/Moment";
/// Maximum clock skew between a client and the cluster, in milliseconds.
pub const MAX_CLIENT_SKEW_MS: u64 = 60_000;

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct MomentRequest {
    /// The revision whose timestamp is requested; 0 means the latest.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// If set, requests instead the revision that was current at this Unix time, in milliseconds.
    #[prost(uint64, optional, tag = "2")]
    pub unix_millis: Option<u64>,
    /// Whether to read the member's local state, which may be stale.
    #[prost(bool, tag = "3")]
    pub serializable: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Moment {
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// When the revision was written, if known.
    #[prost(uint64, optional, tag = "2")]
    pub unix_millis: Option<u64>,
}

/// Fails if `next`, the timestamp of the first write after the past time `requested`, is in the
/// future. Such a timestamp came from a clock that was ahead, so the write may really have preceded
/// `requested`.
pub fn check_next_write(requested: u64, next: u64, now: u64) -> Result<(), Error> {
    if (requested..next).contains(&now.saturating_add(MAX_CLIENT_SKEW_MS)) {
        let text = "the writes around that time have times in the future, because a clock was \
                    ahead; use a revision";
        return Err(Error::Other(Code::OutOfRange, text.to_owned()));
    }
    Ok(())
}
