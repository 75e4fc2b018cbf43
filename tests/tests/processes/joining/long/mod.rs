//! Recoveries that wait for timeouts of real members.

mod dry_runs;
mod reasons;
mod restores;
