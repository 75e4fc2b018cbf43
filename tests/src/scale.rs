//! The sizes and seeds of tests, which differ between default and long (`CORACLE_LONG`) runs.

use std::env;

use anyhow::{Context, Result};

/// The seed of the default run, so that a given commit always sees the same requests.
pub const FIXED_SEED: u64 = 20_260_801;

/// Whether `CORACLE_LONG` selects the long run.
pub fn is_long() -> bool {
    env::var("CORACLE_LONG").is_ok_and(|value| value != "0")
}

/// The number in the environment variable `name`, if it is set.
pub fn env_number(name: &str) -> Result<Option<u64>> {
    let parsed = env::var(name).ok().map(|text| text.parse());
    parsed.transpose().with_context(|| format!("{name} must be a number"))
}

/// `CORACLE_SEED`, or else a new seed in the long run and [`FIXED_SEED`] in the default run.
pub fn seed() -> Result<u64> {
    let usual = if is_long() { rand::random::<u32>().into() } else { FIXED_SEED };
    let seed = env_number("CORACLE_SEED")?.unwrap_or(usual);
    println!("CORACLE_SEED={seed}");
    Ok(seed)
}
