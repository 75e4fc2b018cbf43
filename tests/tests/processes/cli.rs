//! Compares `coracle ctl` with `etcdctl`, each against both etcd and Coracle; see
//! [`coracle_tests::cli`].
//!
//! | variable | effect |
//! |---|---|
//! | `CORACLE_LONG=1` | more random command lines, and each program with each server |
//! | `CORACLE_SEED=n` | the random command lines of this seed |

use coracle_tests::cli::{compare, generate, matrix};
use coracle_tests::scale::FIXED_SEED;
use coracle_tests::scale::{env_number, is_long};

const COMMAND_COUNT: usize = 60;
const LONG_RUN_COMMAND_COUNT: usize = 3_000;

#[test]
#[ignore = "needs etcd"]
fn ctl_03_every_command_in_every_format() {
    if let Err(error) = compare(&matrix::lines()) {
        panic!("{error:#}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn ctl_05_random_command_lines() {
    let seed = env_number("CORACLE_SEED").expect("a valid seed").unwrap_or(FIXED_SEED);
    println!("seed {seed}");
    if let Err(error) = compare(&generate::lines(
        seed,
        if is_long() { LONG_RUN_COMMAND_COUNT } else { COMMAND_COUNT },
    )) {
        panic!("seed {seed}: {error:#}");
    }
}
