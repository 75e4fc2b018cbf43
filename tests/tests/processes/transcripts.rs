//! Replays recorded `etcdctl` sessions against Coracle; see [`coracle_tests::transcript`].
//!
//! | variable | effect |
//! |---|---|
//! | `CORACLE_LONG=1` | replays them with etcdctl 3.4 too |
//! | `CORACLE_BLESS=1` | replays the sessions against etcd and rewrites the files |
//! | `CORACLE_SUBJECT=etcd` | replays them against etcd, to check that they are repeatable |
//! | `TRANSCRIPT=name` | replays only this one |

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use anyhow::{Context, Result, ensure};
use coracle_core::sync::Mutex;
use coracle_tests::cluster::ServerKind;
use coracle_tests::programs::{EtcdctlRelease, has_etcd34};
use coracle_tests::scale::is_long;
use coracle_tests::transcript::{expected_for_ctl, line_diff, play};

/// Number of transcripts that are replayed concurrently; they mostly wait for processes.
const CONCURRENT_REPLAYS: usize = 3;

#[test]
#[ignore = "needs etcd's tools"]
fn transcripts_are_etcds() {
    let paths = transcript_paths().expect("a readable transcript directory");
    assert!(!paths.is_empty(), "no transcript found");
    let queue = Mutex::new(paths.into_iter());
    let failures = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..CONCURRENT_REPLAYS {
            scope.spawn(|| {
                loop {
                    let next = queue.lock().next();
                    let Some(path) = next else { return };
                    if let Err(error) = check_transcript(&path) {
                        let failure = format!("{}: {error:#}", path.display());
                        failures.lock().push(failure);
                    }
                }
            });
        }
    });
    let failures = failures.into_inner();
    assert!(failures.is_empty(), "{} differ:\n{}", failures.len(), failures.join("\n"));
}

/// All transcripts, sorted by name.
fn transcript_paths() -> Result<Vec<PathBuf>> {
    let only = env::var("TRANSCRIPT").ok();
    let mut paths = Vec::new();
    for entry in fs::read_dir("data/transcripts")? {
        let path = entry?.path();
        let wanted = only.as_ref().is_none_or(|name| {
            path.file_stem().is_some_and(|stem| stem.to_string_lossy() == name.as_str())
        });
        if wanted && path.extension().is_some_and(|extension| extension == "txt") {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths)
}

fn check_transcript(path: &Path) -> Result<()> {
    let expected = fs::read_to_string(path).context("reading a transcript")?;
    if env::var_os("CORACLE_BLESS").is_some() {
        let recorded = play(ServerKind::Etcd, &EtcdctlRelease::ALL, &expected)?;
        return fs::write(path, recorded).context("writing a transcript");
    }
    let kind = match env::var("CORACLE_SUBJECT").as_deref() {
        Ok("etcd") => ServerKind::Etcd,
        _ => ServerKind::Coracle,
    };
    let (actual, expected) = if is_long() && has_etcd34() {
        (play(kind, &EtcdctlRelease::ALL, &expected)?, expected)
    } else {
        let actual = play(kind, &[EtcdctlRelease::V35], &expected)?;
        (expected_for_ctl(&actual), expected_for_ctl(&expected))
    };
    ensure!(actual == expected, "- recorded, + now\n{}", line_diff(&expected, &actual));
    Ok(())
}
