//! The messages of Coracle's own RPC that converts between revisions and times.

pub const PATH: &str = "/coraclepb.History/Moment";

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
