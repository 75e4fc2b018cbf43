//! The digest of a run's outcome: its leader, keys, running nodes and cut links.
//!
//! A different release replays a run with different messages, so the trace hash differs. The digest
//! shows whether the replay still ends in the same visible cluster state. It omits everything that
//! depends on message timing: times, terms, log indexes, revisions and lease IDs. The keys are read
//! from the leader, so a lagging follower does not change the digest.
//!
//! Shared links contain the digest, so its encoding must not change.

use sha2::{Digest, Sha256};

use crate::protocol::NodeNumber;
use crate::simulation::Simulation;

/// The length of the digest. It only needs to detect accidental divergence.
const DIGEST_BYTES: usize = 4;
/// Stands for the leader in the digest of a run that ends without one.
pub(super) const NO_LEADER: NodeNumber = 0;

/// The digest of the current state. `keys` is the hash of the keys, unless no node can read them.
pub(crate) fn outcome_digest(simulation: &Simulation, keys: Option<[u8; 32]>) -> String {
    digest_with_leader(simulation, simulation.cluster.nodes.leader().unwrap_or(NO_LEADER), keys)
}

/// The digest that the current state would have if `leader` led.
pub(super) fn digest_with_leader(
    simulation: &Simulation,
    leader: NodeNumber,
    keys: Option<[u8; 32]>,
) -> String {
    let running = simulation.cluster.nodes.running();
    let cuts = simulation.network.links.views().into_iter().filter(|link| link.cut);
    let mut hash = Sha256::new();
    hash.update([leader, running.len() as u8]);
    hash.update(running);
    hash.update(keys.unwrap_or_default());
    for cut in cuts {
        hash.update([cut.from, cut.to]);
    }
    base16ct::lower::encode_string(&hash.finalize()[..DIGEST_BYTES])
}
