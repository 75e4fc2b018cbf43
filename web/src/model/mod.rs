//! Plain data that the state holds and the texts describe.

pub(crate) mod logs;
pub(crate) mod stores;
