//! `cargo xtask fuzz`: runs the fuzz target of the HTTP/2 server with libFuzzer.
//!
//! The stable compiler can measure coverage, so neither a nightly compiler nor cargo-fuzz is
//! needed. These would add AddressSanitizer, but `native/http2` has no unsafe code.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;

use crate::run::{cargo, run};
use crate::{paths, setup};

/// cargo-fuzz's flags for coverage instrumentation, plus debug assertions.
const FLAGS: [&str; 7] = [
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
    "-Cdebug-assertions",
    "-Ccodegen-units=1",
];
const DEFAULT_SECONDS: u32 = 60;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// How long to fuzz.
    #[arg(
        long,
        default_value_t = DEFAULT_SECONDS,
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    seconds: u32,
    /// Replay only the input in this file, saved by an earlier failure.
    #[arg(long, value_name = "FILE", conflicts_with = "seconds")]
    input: Option<PathBuf>,
}

impl Default for Options {
    fn default() -> Options {
        Options { seconds: DEFAULT_SECONDS, input: None }
    }
}

/// Builds and runs the fuzz target, starting from the corpus of earlier runs.
pub(crate) fn fuzz(options: &Options) -> Result<()> {
    setup::require(&[setup::CPP_COMPILER])?;
    let directory = paths::target().join("fuzz");
    let corpus = directory.join("corpus");
    fs::create_dir_all(&corpus)?;
    let mut command = cargo();
    command.env("RUSTFLAGS", FLAGS.join(" "));
    command.args(["run", "--release", "--locked", "--manifest-path=native/http2/fuzz/Cargo.toml"]);
    // An explicit `--target` keeps the instrumentation flags from applying to build scripts, which
    // do not link libFuzzer.
    command.args(["--target=host-tuple", "--target-dir"]).arg(&directory);
    command.env_remove("CARGO_BUILD_BUILD_DIR");
    command.args(["--", "-timeout=10", "-verbosity=0", "-print_final_stats=1"]);
    command.arg(format!("-artifact_prefix={}/", directory.display()));
    match &options.input {
        Some(input) => command.arg(std::path::absolute(input)?),
        None => command.arg(format!("-max_total_time={}", options.seconds)).arg(corpus),
    };
    run(&mut command)
}
