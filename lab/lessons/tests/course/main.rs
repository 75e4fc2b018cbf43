//! Plays every step of every lesson on a real cluster in virtual time.
//!
//! `LESSON=leases cargo test -p coracle-lessons --test course -- --nocapture` plays the steps whose
//! `FILE/STEP` contains that string, and prints the terminal output and the feedback that the
//! learner would see. Without `LESSON` or `CORACLE_LONG`, the tests play each step's solution and
//! mistake, and a [`sample`] of the other cases.

mod answers;
mod bench;
mod decide;
mod discover;
mod homework;
mod incidents;
mod questions;
mod recordings;
mod released;
mod sample;
mod scenarios;
mod texts;

use std::path::PathBuf;
use std::{env, fs, thread};

use coracle_core::sync::Mutex;
use coracle_lessons::lesson::Step;
use coracle_lessons::play::check::check;
use coracle_lessons::play::story;
use coracle_lessons::{Lesson, read};
use futures_util::FutureExt;

use self::answers::QUICK_PAUSE_MS;
use self::bench::TestBench;

const LESSONS: &str = "../../www/lessons/en";
/// The simulated think time of a slow learner before each action.
const SLOW_PAUSE_MS: u32 = 60_000;

/// All lessons in the order of the course, each with the name of its file.
fn lessons() -> Vec<(String, Lesson)> {
    lessons_in(LESSONS)
}

fn lessons_in(directory: &str) -> Vec<(String, Lesson)> {
    let files = fs::read_dir(directory).expect("the lessons are there");
    let mut files: Vec<PathBuf> =
        files.map(|file| file.expect("a readable folder").path()).collect();
    files.sort();
    let read = |path: PathBuf| {
        let name = path.file_stem().expect("a file has a name").to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).expect("UTF-8");
        let lesson = read::read(&text).unwrap_or_else(|problems| {
            let messages: Vec<String> =
                problems.iter().map(|it| format!("{}:{it}", path.display())).collect();
            panic!("{}", messages.join("\n"))
        });
        (name, lesson)
    };
    files.into_iter().map(read).collect()
}

fn is_verbose() -> bool {
    env::var_os("LESSON").is_some()
}

/// Runs `check` on each selected step that has goals, in parallel on all cores. `check` receives
/// the lesson's file name, and returns the step's failures.
fn for_each_step(check: impl Fn(&str, &Step) -> Vec<String> + Sync) {
    let (lessons, only) = (lessons(), env::var("LESSON").unwrap_or_default());
    let steps = lessons.iter().flat_map(|(file, it)| it.steps.iter().map(move |step| (file, step)));
    let is_selected = |(file, step): &(&String, &Step)| {
        !step.task.goals.is_empty() && format!("{file}/{}", step.id).contains(&only)
    };
    let steps: Vec<_> = steps.filter(is_selected).collect();
    assert!(!steps.is_empty(), "no step of this name");
    let (steps, failures) = (Mutex::new(steps.into_iter()), Mutex::new(Vec::new()));
    let threads =
        if is_verbose() { 1 } else { thread::available_parallelism().map_or(1, usize::from) };
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let Some((file, step)) = steps.lock().next() else { break };
                    if is_verbose() {
                        println!("{file}/{}", step.id);
                    }
                    let found = check(file, step).into_iter();
                    failures.lock().extend(found.map(|it| format!("{file}/{}: {it}", step.id)));
                }
            });
        }
    });
    let failures = failures.into_inner();
    assert!(failures.is_empty(), "{} faults:\n{}", failures.len(), failures.join("\n"));
}

/// Plays every step, with a slow learner for the sampled steps and a quick one for the rest.
#[test]
fn solutions_pass_despite_long_pauses_and_mistakes_fail() {
    for_each_step(|file, step| {
        let is_slow = sample::includes(&format!("pauses in {file}/{}", step.id), 8);
        let pause_ms = if is_slow { SLOW_PAUSE_MS } else { QUICK_PAUSE_MS };
        check(&TestBench::new(), &step.task, pause_ms).now_or_never().expect("nothing here waits")
    });
}

#[test]
fn each_story_step_meets_its_expect_condition() {
    let mut failures = Vec::new();
    for (file, lesson) in lessons().into_iter().chain(scenarios::scenarios()) {
        for (index, step) in lesson.steps.iter().enumerate().filter(|it| it.1.task.stop.is_some()) {
            let bench = TestBench::new();
            let result =
                story::check(&bench, &lesson.steps[..=index]).now_or_never().expect("no wait");
            bench.log(&format!("end of {}", step.id));
            failures.extend(result.err().map(|it| format!("{file}/{}: {it}", step.id)));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
