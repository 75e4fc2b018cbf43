//! Derives the seeds of an experiment's components from its own seed.

use coracle_core::platform::SplitMix64;

use crate::protocol::NodeNumber;

/// The seed of one process of a node or a simulated client.
pub(crate) fn process_seed(seed: u64, number: NodeNumber, incarnation: u32) -> u64 {
    derive_seed(seed, (u64::from(number) << 32) + u64::from(incarnation))
}

/// Derives an independent seed for one component of the experiment, identified by `part`.
pub(crate) fn derive_seed(seed: u64, part: u64) -> u64 {
    SplitMix64(seed ^ part.wrapping_mul(0x9e37_79b9_7f4a_7c15)).next_u64()
}
