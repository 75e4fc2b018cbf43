//! What the members' reports say about a cluster, for the console's page and for `diagnose`.

mod audit;
mod backup;
mod callers;
mod causes;
mod clocks;
mod differences;
mod dry_runs;
mod failures;
pub mod observation;
mod private_folders;
mod reach;
mod space;
pub mod standing;
#[cfg(test)]
mod tests;
pub mod warnings;
pub mod words;

/// A member whose node's thread waits for a core for this share of the time also answers its peers
/// late.
pub const STARVED_PERCENT: u64 = 80;
