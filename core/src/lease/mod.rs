//! Leases: keys that are deleted unless their lease is renewed in time.
//!
//! A lease is granted for a time to live (TTL), and puts attach keys to it. If it is not renewed in
//! time it is revoked, which deletes its keys. There are two parts:
//!
//! ```text
//!            replicated, by log entries               the leader's clock, in memory only
//!   grant ─► id, ttl, keys                            promote: deadline = now + extend + left
//!   attach/detach ─► keys                             renew:   deadline = now + ttl
//!   checkpoint ─► remaining ttl                       expired: deadlines passed ─► propose revoke
//!   revoke ─► gone, keys returned for deletion        due_checkpoints ─► propose checkpoint
//! ```
//!
//! Entries contain no wall-clock times. Only the leader measures time, and its decisions (revoke
//! this lease, that lease has 40 s left) become entries. So the replicated state is a function of
//! the log, and a wrong clock on one member can only cause a proposal to be made too early or too
//! late.
//!
//! A new leader does not know when its predecessor saw the last renewal. So every lease restarts
//! with its full TTL or, if there is a checkpoint, with the time left at that checkpoint, plus one
//! election timeout, during which it could not be renewed. The clock starts only when the leader
//! has applied the entries of earlier terms, because it accepts no keep-alive until then.
//! Checkpoints limit how much longer a lease can live if elections are frequent (Kubernetes
//! #65497). A host that restarts its members often can store the times of renewals instead
//! (`renewals`).
//!
//! Invariants:
//! - An expired lease is never renewed: between its deadline and its revocation it is only waiting
//!   for the revoke entry to be applied, and its holder must not be told otherwise (LEASE-05).
//! - A lease never expires earlier than its TTL after the last confirmed renewal.
//! - A lease does not expire while renewals keep reaching the leader, however late it responds.
//! - After a change of leader at most 750 leases expire in any second (LEASE-08).
//! - No call holds the lock for more than one batch of leases or keys, except the calls for the
//!   edge and the laboratory, which are single-threaded.
//!
//! Handled elsewhere: proposing, waiting for a quorum, forwarding to the leader and TTL limits (all
//! in `node`), and deleting the keys of a revoked lease (`apply`).
//!
//! Sources: etcd's `server/lease` and its documentation of leases, and Gray and Cheriton's "Leases:
//! an efficient fault-tolerant mechanism for distributed file cache consistency" (1989).

mod clock;
mod lessor;
mod promotion;
mod renewals;
mod throttle;

pub use lessor::{LeaseSortKey, LeaseView, Lessor, Renewal, TimeToLive, key_weight};
pub use renewals::RenewalRecord;
pub use throttle::{GrantAdmission, GrantThrottle};

#[cfg(test)]
mod tests;
