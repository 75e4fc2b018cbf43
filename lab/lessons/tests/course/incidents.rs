//! Plays incidents with non-default seeds.

use std::env;

use coracle_lessons::play::check::play;
use coracle_lessons::play::goals::StuckReason;
use coracle_lessons::play::{VARIANT_COUNT, with_seed};
use futures_util::FutureExt;

use crate::answers::{QUICK_PAUSE_MS, right_scripts};
use crate::bench::TestBench;
use crate::{for_each_step, sample};

/// By default, each incident is played with one of these seeds. `CORACLE_LONG` selects all
/// variants.
const SEEDS: [u64; 2] = [2, 3];

#[test]
fn incident_variants_accept_solutions_and_explain_the_mistake() {
    let is_long = env::var_os("CORACLE_LONG").is_some();
    let seeds: Vec<u64> = if is_long { (1..=VARIANT_COUNT).collect() } else { SEEDS.into() };
    for_each_step(|file, step| {
        let mut failures = Vec::new();
        let case = format!("variants of {file}/{}", step.id);
        for (index, seed) in seeds.iter().enumerate() {
            if step.task.incident.is_none() || !sample::includes_variant(&case, index, seeds.len())
            {
                continue;
            }
            let task = with_seed(&step.task, *seed);
            let verdict = |script| {
                play(&TestBench::new(), &task, script, QUICK_PAUSE_MS)
                    .now_or_never()
                    .expect("nothing waits")
            };
            let answers = right_scripts(file, step);
            for (number, script) in [&task.solution].into_iter().chain(&answers).enumerate() {
                let failure = match verdict(script) {
                    Ok(verdict) if verdict.is_done => verdict.violations.first().cloned(),
                    Ok(verdict) => {
                        Some(format!("is refused: {:?}", verdict.progress.mismatch_reason))
                    }
                    Err(reason) => Some(reason),
                };
                failures
                    .extend(failure.map(|it| format!("seed {seed}, right answer {number}: {it}")));
            }
            let is_explained = verdict(&task.mistake).is_ok_and(|it| {
                matches!(it.progress.stuck, Some(StuckReason::Condition(_)))
                    || it.progress.advice.is_some()
            });
            if !is_explained {
                failures.push(format!("seed {seed}: the mistake gets no explanation"));
            }
        }
        failures
    });
}
