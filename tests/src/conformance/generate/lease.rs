//! Lease requests. TTLs are long, so that no lease expires during a sequence; a lease with a short
//! TTL is revoked by the next operation.

use super::super::leases::FIRST_ALIAS;
use super::*;

/// Ids that the generator chooses itself; negative ones are valid.
const EXPLICIT_IDS: [i64; 11] = [1, 2, 3, 4, 5, 6, -1, -7, -8, 0x7fff_ffff, i64::MIN];
/// Ids for which no lease is ever granted.
const MISSING_IDS: [i64; 3] = [99, -99, 0x00ff_ffff_ffff_ffff];
/// With more leases than this, the generator prefers revoking to granting.
const SOFT_LEASE_LIMIT: usize = 12;
/// The longest TTL, in seconds.
const MAX_TTL: i64 = 9_000_000_000;

impl Generator {
    /// An existing lease; 0 if there is none.
    pub(super) fn lease_id(&mut self, model: &Model) -> i64 {
        if model.leases.is_empty() {
            return 0;
        }
        let index = self.rng.below(model.leases.len());
        let id = model.leases.iter().nth(index).copied().unwrap_or_default();
        if id >= FIRST_ALIAS && !self.attach_server_lease_ids { 0 } else { id }
    }

    pub(super) fn missing_lease_id(&mut self) -> i64 {
        *self.rng.pick(&MISSING_IDS)
    }

    /// A lease id that usually exists, and is otherwise unknown.
    fn likely_existing_lease_id(&mut self, model: &Model) -> i64 {
        match self.rng.percent(20) || model.leases.is_empty() {
            true => self.missing_lease_id(),
            false => self.lease_id(model),
        }
    }

    pub(super) fn lease_grant(&mut self, model: &Model) -> LeaseGrantRequest {
        let mut id = if self.rng.percent(45) { 0 } else { *self.rng.pick(&EXPLICIT_IDS) };
        let taken = model.leases.first().copied();
        match taken {
            Some(taken) if self.rng.percent(46) => id = taken,
            // A new id, so that few grants fail because the id exists.
            _ if self.rng.percent(35) && model.leases.contains(&id) => {
                id = -self.rng.between(10, 10_000);
            }
            _ => {}
        }
        let ttl = match self.rng.weighted(&[62, 33, 5]) {
            0 => self.rng.between(600, 100_000),
            1 => MAX_TTL + self.rng.between(1, 5),
            _ => MAX_TTL,
        };
        LeaseGrantRequest { ttl, id }
    }

    pub(super) fn lease(&mut self, model: &Model) -> Operation {
        let revoke = if model.leases.len() > SOFT_LEASE_LIMIT { 50 } else { 12 };
        match self.rng.weighted(&[40, revoke, 13, 18, 2, 17]) {
            0 => Operation::LeaseGrant(self.lease_grant(model)),
            1 => Operation::LeaseRevoke(LeaseRevokeRequest {
                id: self.likely_existing_lease_id(model),
            }),
            2 => Operation::LeaseKeepAlive(LeaseKeepAliveRequest {
                id: self.likely_existing_lease_id(model),
            }),
            3 => Operation::LeaseTimeToLive(LeaseTimeToLiveRequest {
                id: self.likely_existing_lease_id(model),
                keys: self.rng.percent(80),
            }),
            4 => Operation::LeaseLeases,
            _ => self.short_lease(),
        }
    }

    /// A lease with a TTL below the minimum, which the server raises. It is revoked before it can
    /// expire.
    fn short_lease(&mut self) -> Operation {
        let id = 1_000 + self.rng.between(0, 1_000_000);
        let ttl = self.rng.between(-2, 3);
        self.queue.push_back(Operation::LeaseRevoke(LeaseRevokeRequest { id }));
        Operation::LeaseGrant(LeaseGrantRequest { ttl, id })
    }
}
