//! Checks that a former leader acknowledges no lease renewal.
//!
//! The new leader does not learn of such a renewal, so the lease can expire too early. The check in
//! [`leases`](crate::leases) detects that only if the client does not renew the lease again.

use std::collections::BTreeMap;

use coracle_core::trace::Event;
use coracle_lab::protocol::Nanos;

use crate::leases::Lease;
use crate::violation::{Property, Violation};

/// Tracks lease renewals and leader terms, from the events of all nodes.
#[derive(Default)]
pub struct Renewals {
    /// When an entry of each term was first applied.
    first_applied: BTreeMap<u64, Nanos>,
    /// For each lease: when a node renewed it, and the term of that node.
    by_lease: BTreeMap<i64, Vec<(Nanos, u64)>>,
}

impl Renewals {
    /// Records an event of a node that is in `node_term`.
    pub fn observe(&mut self, node_term: u64, at: Nanos, event: &Event) {
        match event {
            Event::Applied { term, .. } => _ = self.first_applied.entry(*term).or_insert(at),
            Event::LeaseKeptAlive { id, .. } => {
                self.by_lease.entry(*id).or_default().push((at, node_term));
            }
            _ => {}
        }
    }

    /// Finds a successful renewal of `lease` that only deposed leaders handled: a later leader had
    /// already committed an entry when the call began.
    pub fn check(&self, lease: &Lease) -> Option<Violation> {
        let handled = self.by_lease.get(&lease.id)?;
        lease.successful_renewals.iter().find_map(|call| {
            let term = handled
                .iter()
                .filter(|(at, _)| call.contains(at))
                .map(|handled| handled.1)
                .max()?;
            let mut later = self.first_applied.range(term + 1..);
            let (newer, _) = later.find(|(_, applied)| *applied < call.start())?;
            let detail = format!(
                "lease {:x} was renewed in term {term} by a call that began in term {newer}, at \
                 {:.3} s",
                lease.id,
                *call.start() as f64 / 1e9
            );
            Some(Violation::new(Property::LeaseRenewals, detail))
        })
    }
}

#[cfg(test)]
mod tests {
    use coracle_core::trace::Change;

    use super::*;

    #[test]
    fn deposed_leader_must_not_renew_after_its_successor_commits() {
        let mut renewals = Renewals::default();
        let change = Change::LeaseRevoke { id: 1 };
        renewals.observe(2, 100, &Event::Applied { index: 9, term: 2, revision: 1, change });
        renewals.observe(1, 120, &Event::LeaseKeptAlive { id: 7, ttl: 5 });
        let is_violated = |call| {
            let lease = Lease { successful_renewals: vec![call], ..Lease::granted(7, 5, 0, 0) };
            renewals.check(&lease).is_some()
        };
        assert!(!is_violated(90..=130));
        assert!(is_violated(110..=130));
    }
}
