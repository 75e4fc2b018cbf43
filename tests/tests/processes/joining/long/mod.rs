//! Recovery tests that are slow because they wait for the timeouts of real members.

mod dry_runs;
mod restores;
mod wait_reasons;
