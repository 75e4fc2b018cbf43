//! Introspection, for a host that displays the state of its node. These calls check no permissions,
//! change nothing, and are neither counted in metrics nor traced.

use bytes::Bytes;

use super::inspect::Inspector;
use crate::api::etcdserverpb::{RangeRequest, RangeResponse};
use crate::api::mvccpb::Event;
use crate::error::{Code, Error};
use crate::lease::LeaseView;

impl Inspector {
    /// Reads keys of this member's store. Also returns the revision of the last compaction, or 0 if
    /// there was none.
    pub fn peek_keys(&self, request: &RangeRequest) -> Result<(RangeResponse, i64), Error> {
        let view = self.state.store.view();
        let found = view.range(request);
        // Return the error without stopping the member: only a client's read of a corrupt store
        // does that.
        let found = found.map_err(|fatal| Error::Other(Code::Internal, fatal.to_string()))??;
        Ok((found, view.compact_revision().max(0)))
    }

    /// Returns one change made at `revision`: the last one, unless there are very many. Returns
    /// `None` if the revision is compacted or cannot be read.
    pub fn peek_change(&self, revision: i64) -> Option<Event> {
        const MAX_EVENTS_READ: u32 = 128;
        let mut events = self.state.store.events_of(revision, 0..MAX_EVENTS_READ).ok()?.ok()?;
        events.pop().map(|it| it.event)
    }

    /// Returns all changes made at `revision`; `None` if it is compacted or cannot be read.
    pub fn peek_changes(&self, revision: i64) -> Option<Vec<Event>> {
        let (mut events, mut next) = (Vec::new(), 0);
        while let page = self.state.store.events_of(revision, next..u32::MAX).ok()?.ok()?
            && let Some(last) = page.last()
        {
            next = last.sub + 1;
            events.extend(page.into_iter().map(|it| it.event));
        }
        Some(events)
    }

    pub fn has_user(&self, name: &str) -> bool {
        self.state.auth.user_roles(name).is_ok()
    }

    pub fn has_lease(&self, id: i64) -> bool {
        self.state.lessor.exists(id)
    }

    /// Returns one of the keys of a lease.
    pub fn peek_lease_key(&self, id: i64) -> Option<Bytes> {
        self.state.lessor.first_key_from(id, &[])
    }

    /// Returns all leases. Only the leader knows how much time they have left.
    pub fn peek_leases(&self) -> Vec<LeaseView> {
        self.state.lessor.inspect(self.clock.now())
    }
}
