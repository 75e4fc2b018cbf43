//! Lets a host display the state of its node. These calls check no permissions, change nothing, and
//! are neither counted nor traced.

use bytes::Bytes;

use super::inspect::Inspector;
use crate::api::etcdserverpb::{RangeRequest, RangeResponse};
use crate::api::mvccpb::Event;
use crate::error::{Code, Error};
use crate::lease::LeaseView;

impl Inspector {
    /// Reads keys of this member's store. Also returns the revision of the last compaction, or 0 if
    /// there was none.
    pub fn look_at_keys(&self, request: &RangeRequest) -> Result<(RangeResponse, i64), Error> {
        let view = self.state.store.view();
        let found = view.range(request);
        // A damaged store stops the member when a client reads it, not here.
        let found = found.map_err(|fatal| Error::Other(Code::Internal, fatal.to_string()))??;
        Ok((found, view.compact_revision().max(0)))
    }

    /// Returns a change of `revision`: its last one, unless it has very many. Returns `None` if
    /// that has been compacted or cannot be read.
    pub fn look_at_change(&self, revision: i64) -> Option<Event> {
        const SEARCHED: u32 = 128;
        let mut events = self.state.store.events_of(revision, 0..SEARCHED).ok()?.ok()?;
        events.pop().map(|it| it.event)
    }

    pub fn has_user(&self, name: &str) -> bool {
        self.state.auth.user_roles(name).is_ok()
    }

    pub fn has_lease(&self, id: i64) -> bool {
        self.state.lessor.exists(id)
    }

    /// Returns one of the keys of a lease.
    pub fn look_at_key_of_lease(&self, id: i64) -> Option<Bytes> {
        self.state.lessor.first_key_from(id, &[])
    }

    /// Returns all leases. Only the leader knows how much time they have left.
    pub fn look_at_leases(&self) -> Vec<LeaseView> {
        self.state.lessor.look(self.clock.now())
    }
}
