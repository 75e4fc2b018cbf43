//! The `coracle` program: `main.rs` chooses the command, and [`commands`] implements the few that
//! belong to no library.
//!
//! The commands of `ctl` are in `api/ctl`, those of `utl` in `native/tools`, and `demo`, `test` and
//! `fault` in `faults`.

pub mod commands;
