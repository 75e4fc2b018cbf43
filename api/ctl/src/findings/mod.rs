//! Derives findings about a cluster from its members' reports, for the console and for `diagnose`.

mod audit;
mod backup;
mod callers;
mod causes;
mod clocks;
pub mod display;
mod divergence;
mod dry_runs;
mod failures;
mod fence;
pub mod kind;
pub mod leadership;
pub mod observation;
mod reachability;
mod recovery;
mod space;
pub mod standby;
#[cfg(test)]
mod tests;
pub mod warnings;

/// A member is CPU-starved if its node thread waits for a CPU for this percentage of the time. It
/// then also responds late to its peers.
pub const STARVED_PERCENT: u64 = 80;
