//! The results of querying the store, which the pictures show.

use std::rc::Rc;

use coracle_lab::protocol::queries::activity::Activity;
use coracle_lab::protocol::queries::history::StoreHistory;
use coracle_lab::protocol::queries::{Key, Lease};

use super::time::PastMoment;

/// The latest query results for the pictures.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StoreContents {
    pub(crate) history: Rc<StoreHistory>,
    pub(crate) activity: Activity,
    pub(crate) leases: Vec<Lease>,
    /// The keys that the latest transaction compared: each key, the revision, and its fields at
    /// that revision if it existed.
    pub(crate) compared_keys: Vec<(Vec<u8>, i64, Option<Key>)>,
    /// The keys that the step's buttons put and that have existed in the store. They are tracked
    /// separately because `history` drops a deleted key after a few revisions.
    pub(crate) written_keys: Vec<Vec<u8>>,
    /// Whether `history` is only the last known state, because no node with the latest data is
    /// running.
    pub(crate) is_stale: bool,
}

/// The query results for an earlier moment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PastContents {
    pub(crate) moment: PastMoment,
    pub(crate) contents: Rc<StoreContents>,
}
