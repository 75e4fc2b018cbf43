//! The engine's answers about the store, which the pictures show.

use std::rc::Rc;

use coracle_lab::looks::activity::Activity;
use coracle_lab::looks::history::History;
use coracle_lab::looks::{Key, Lease};

/// The answers of the engine.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Contents {
    pub(crate) history: Rc<History>,
    pub(crate) activity: Activity,
    pub(crate) leases: Vec<Lease>,
    /// What the comparisons of the latest transaction saw: a key, a revision, and the key's fields
    /// then, unless it did not exist.
    pub(crate) compared: Vec<(Vec<u8>, i64, Option<Key>)>,
    /// The keys of the step's buttons that the store has had. `history` forgets a deleted key after
    /// a few revisions.
    pub(crate) written: Vec<Vec<u8>>,
    /// Whether no node with the latest data runs, so that `history` is the last known state.
    pub(crate) is_outdated: bool,
}
