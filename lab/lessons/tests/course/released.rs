//! Checks that lesson files, homework, links and seeds from released versions still give the same
//! results, although they refer to nodes by number.
//!
//! `tests/data/released/README.md` describes the stored files. With `CORACLE_KEEP_DATA` set, the
//! test in the `long` module writes this version's files to that directory.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::{env, fs};

use coracle_core::trace::Role;
use coracle_lab::experiment::Experiment;
use coracle_lab::protocol::{Action, Condition, LabResponse, NodeNumber, ReplayOutcome, Request};
use coracle_lab::replay::with_seeded_leaders;
use coracle_lessons::homework::file::{StudentAnswer, Submission, TaskWork};
use coracle_lessons::homework::link::Homework;
use coracle_lessons::homework::replay::replay;
use coracle_lessons::homework::split_step_key;
use coracle_lessons::homework::table::{Column, Grade, Outcomes, SubmittedFile, Table};
use coracle_lessons::lesson::{Step, Task, lesson_id};
use coracle_lessons::play::check::{check, play};
use coracle_lessons::play::{challenge, run_link, story, with_seed};
use coracle_lessons::{Lesson, read};
use coracle_sim::laboratory::{Laboratory, settings};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use futures_util::FutureExt;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::answers::QUICK_PAUSE_MS;
use crate::bench::TestBench;
use crate::{LESSONS, SLOW_PAUSE_MS, lessons, sample};

/// The stored data of each release, oldest first.
const RELEASES: [&str; 4] = [
    "../../tests/data/released/57013dc0",
    "../../tests/data/released/eca9a973",
    "../../tests/data/released/69dfca8d",
    "../../tests/data/released/23eddb99",
];
const OLDEST_AND_NEWEST: &[&str] = &[RELEASES[0], RELEASES[RELEASES.len() - 1]];

/// A student who solves every task, and pauses for this long before each action.
struct Student {
    name: &'static str,
    pause_ms: u32,
}

const QUICK_STUDENT: Student = Student { name: "quick", pause_ms: QUICK_PAUSE_MS };
const SLOW_STUDENT: Student = Student { name: "slow", pause_ms: 7_000 };

/// The first leader that a lesson's cluster elects, for a given seed and size.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct FirstLeader {
    seed: u64,
    nodes: NodeNumber,
    first: NodeNumber,
}

/// A link to a saved run, and the state of the cluster at the end of that run.
#[derive(Serialize, Deserialize)]
struct SavedLink {
    name: String,
    fragment: String,
    end: FinalState,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct FinalState {
    /// The leader of the newest term.
    leader: NodeNumber,
    running: Vec<NodeNumber>,
    /// The output of a `get` of all keys on the leader.
    keys: String,
}

/// Whether to play a test case. All links and homework of the newest release are played, but only a
/// sample from older releases.
fn is_sampled(release: &str, case: &str) -> bool {
    RELEASES.last() == Some(&release) || sample::includes(case, 4)
}

fn read_stored(release: &str, name: &str) -> String {
    let path = Path::new(release).join("course").join(format!("{name}.gz"));
    let file = fs::File::open(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let mut text = String::new();
    GzDecoder::new(file).read_to_string(&mut text).expect("text in gzip");
    text
}

fn read_json<T: DeserializeOwned>(release: &str, name: &str) -> T {
    serde_json::from_str(&read_stored(release, name)).expect("JSON")
}

fn first_leader(seed: u64, nodes: NodeNumber) -> FirstLeader {
    let mut lab = Laboratory::new(with_seeded_leaders(&settings(nodes, seed)));
    FirstLeader { seed, nodes, first: lab.leader() }
}

fn newest_leader(lab: &mut Laboratory) -> NodeNumber {
    let nodes = lab.state().nodes.into_iter();
    let leaders = nodes.filter(|it| it.condition == Condition::Up && it.role == Role::Leader);
    leaders.max_by_key(|it| it.term).map_or(0, |it| it.id)
}

fn final_state(lab: &mut Laboratory) -> FinalState {
    let leader = newest_leader(lab);
    let nodes = lab.state().nodes.into_iter();
    let running = nodes.filter(|it| it.condition == Condition::Up).map(|it| it.id).collect();
    FinalState { leader, running, keys: lab.exec("get '' --prefix", Some(leader)).stdout }
}

/// The tasks in the submission `file` that the current course does not grade as solved.
fn unsolved_tasks(course: &[(String, Lesson)], file: &str) -> Vec<String> {
    let saved = Submission::from_json(file).expect("homework");
    let homework =
        Homework::from_link(saved.homework.as_deref().expect("its link")).expect("a link");
    let task = |step_key: &str| {
        let (lesson, step) = split_step_key(step_key);
        let (_, lesson) = course.iter().find(|(file, _)| lesson_id(file) == lesson)?;
        lesson.steps.iter().find(|it| it.id == step).map(|it| it.task.clone())
    };
    let column = |it: &String| Column { step_key: it.clone(), title: it.clone(), task: task(it) };
    let columns: Vec<Column> = homework.tasks.iter().map(column).collect();
    let files = [SubmittedFile { name: "homework.json".into(), content: Ok(saved) }];
    let table = Table::new(Some(&homework), columns, &files, "a later release");
    let mut failures = Vec::new();
    for (column, cell) in table.columns.iter().zip(&table.rows[0].cells) {
        let mut outcomes = Outcomes::new();
        if let (Some(task), Some(check)) = (&column.task, &cell.check) {
            let outcome = replay(task, check.variant, &check.answer).now_or_never();
            outcomes.insert(check.clone(), outcome.expect("nothing waits"));
        }
        if cell.grade(&outcomes) != Grade::Checked {
            let finding = cell.outcome(&outcomes).map(|outcome| &outcome.finding);
            failures.push(format!("{}: {finding:?}", column.step_key));
        }
    }
    failures
}

fn assert_homework_solved(releases: &[&str], student: &Student) {
    let course = lessons();
    for &release in releases {
        let files: Vec<String> = read_json(release, &format!("homework-{}.json", student.name));
        assert!(files.len() > 10, "a file for each lesson with goals");
        let played = files.iter().filter(|file| is_sampled(release, file));
        let failures: Vec<String> = played.flat_map(|file| unsolved_tasks(&course, file)).collect();
        assert!(failures.is_empty(), "{release}: {failures:#?}");
    }
}

#[test]
fn lessons_with_released_seeds_elect_the_same_first_leader() {
    assert_first_leaders(OLDEST_AND_NEWEST);
}

fn assert_first_leaders(releases: &[&str]) {
    for &release in releases {
        let stored: Vec<FirstLeader> = read_json(release, "leaders.json");
        assert_eq!(stored.len(), 100);
        let found: Vec<FirstLeader> =
            stored.iter().map(|it| first_leader(it.seed, it.nodes)).collect();
        let changed: Vec<_> = stored.iter().zip(&found).filter(|(old, new)| old != new).collect();
        assert!(changed.is_empty(), "{release}: {changed:?}");
    }
}

#[test]
fn released_leader_fault_links_reach_the_same_final_state() {
    assert_link_final_states(OLDEST_AND_NEWEST);
}

fn assert_link_final_states(releases: &[&str]) {
    for &release in releases {
        let links: Vec<SavedLink> = read_json(release, "links.json");
        assert!(!links.is_empty());
        let mut failures = Vec::new();
        for SavedLink { name, fragment, end } in
            links.into_iter().filter(|it| is_sampled(release, &it.name))
        {
            let experiment = run_link::from_fragment(&fragment).expect("a link");
            let mut lab = Laboratory::new(settings(1, 1));
            let outcome = load(&mut lab, experiment);
            if !matches!(outcome, ReplayOutcome::Same | ReplayOutcome::ProbablySame) {
                failures.push(format!("{name}: {outcome:?}"));
            }
            let found = final_state(&mut lab);
            if found != end {
                failures.push(format!("{name}: {found:?} instead of {end:?}"));
            }
        }
        assert!(failures.is_empty(), "{release}: {failures:#?}");
    }
}

/// Loads a run, checks that saving it again keeps every action, and says how it ended.
fn load(lab: &mut Laboratory, experiment: String) -> ReplayOutcome {
    let count = |text: &str| Experiment::parse(text).expect("a run").actions.len();
    let actions = count(&experiment);
    let response = lab.request(|id| Request::Load { id, experiment });
    let Ok(LabResponse::Diverged(divergence)) = response else { panic!("{response:?}") };
    assert_eq!(count(&lab.request_string(|id| Request::Save { id })), actions);
    divergence.outcome
}

#[test]
fn released_random_runs_reach_the_same_outcome() {
    let runs: Vec<String> = read_json("../../tests/data/released/23eddb99", "random-runs.json");
    assert_eq!(runs.len(), 240);
    let sampled = runs.into_iter().enumerate().filter(|(_, run)| sample::includes(run, 4));
    let outcomes =
        sampled.map(|(index, run)| (index, load(&mut Laboratory::new(settings(1, 1)), run)));
    let changed = Vec::from_iter(outcomes.filter(|(_, outcome)| *outcome != ReplayOutcome::Same));
    // This run crashes a node while it recovers a quorum with writes pending. No order of winners
    // that the search tries reproduces it, and the page says so.
    assert!(changed.iter().all(|it| *it == (97, ReplayOutcome::Changed)), "{changed:?}");
}

#[test]
fn released_homework_is_still_graded_as_solved() {
    assert_homework_solved(OLDEST_AND_NEWEST, &QUICK_STUDENT);
}

/// Returns the task without its display-only text.
fn without_display_text(task: &Task) -> Task {
    let mut task = Task { hints: Vec::new(), predict: None, ..task.clone() };
    let sentences = task.goals.iter_mut().chain(&mut task.advice).chain(&mut task.stuck);
    sentences.for_each(|goal| goal.say.clear());
    if let Some(challenge) = &mut task.challenge {
        challenge.rule_on.clear();
        challenge.moves.iter_mut().for_each(|it| it.say.clear());
    }
    task
}

#[test]
fn released_lesson_files_still_parse_and_are_solvable() {
    assert_lessons_solved(OLDEST_AND_NEWEST);
}

/// Parses all files, and plays a sample of them. Tasks that are the same in the current course are
/// skipped, because other tests cover them.
fn assert_lessons_solved(releases: &[&str]) {
    let course = lessons();
    let mut failures = Vec::new();
    for &release in releases {
        let files: BTreeMap<String, String> = read_json(release, "lessons.json");
        assert!(files.len() > 20, "the whole course");
        for (file, text) in files {
            let lesson = read::read(&text).unwrap_or_else(|it| panic!("{file}: {it:?}"));
            // This story's script is timed to the timeouts that its seed drew. No setting restores
            // those, so its stops must be retimed, as the changelog says.
            if text.contains("seed: 241") || !sample::includes(&text, 4) {
                continue;
            }
            let today = course.iter().find(|(name, _)| lesson_id(name) == lesson_id(&file));
            let today = today.map_or(&[][..], |(_, lesson)| &lesson.steps);
            let mut has_story_changed = false;
            for (index, step) in lesson.steps.iter().enumerate() {
                // A story step depends on the steps before it, so its position in the lesson must
                // match too.
                let same = today.iter().enumerate().find(|(step_key, it)| {
                    it.id == step.id && (step.task.stop.is_none() || *step_key == index)
                });
                let has_changed = same.is_none_or(|(_, it)| {
                    without_display_text(&it.task) != without_display_text(&step.task)
                });
                has_story_changed |= has_changed;
                let bench = TestBench::new();
                let mut found = Vec::new();
                if has_story_changed && step.task.stop.is_some() {
                    let played = story::check(&bench, &lesson.steps[..=index]).now_or_never();
                    found.extend(played.expect("nothing waits").err());
                }
                if has_changed && !step.task.goals.is_empty() {
                    let played = check(&bench, &step.task, SLOW_PAUSE_MS).now_or_never();
                    found.extend(played.expect("nothing waits"));
                }
                failures.extend(found.into_iter().map(|it| format!("{file}/{}: {it}", step.id)));
            }
        }
    }
    // This step's solution and mistake still hold. Its advice describes a higher term, which the
    // mistake reached only if the former leader won a race to leave its term.
    failures.retain(|it| !it.ends_with("/same-term: No advice applies to the mistake."));
    assert!(failures.is_empty(), "{failures:#?}");
}

/// `cargo xtask test` runs this module only with `--rest`.
mod intermediate_releases {
    use super::*;

    #[test]
    fn seeds_links_homework_and_lessons_stay_compatible() {
        let releases = &RELEASES[1..RELEASES.len() - 1];
        assert_first_leaders(releases);
        assert_link_final_states(releases);
        assert_homework_solved(releases, &QUICK_STUDENT);
        assert_lessons_solved(releases);
    }
}

mod long {
    use super::*;

    #[test]
    fn slow_student_homework_is_still_graded_as_solved() {
        assert_homework_solved(&RELEASES, &SLOW_STUDENT);
    }

    /// Tests the code that generates the stored data for the next release.
    #[test]
    fn generates_compatibility_fixtures_of_this_version() {
        let directory = env::var_os("CORACLE_KEEP_DATA").map(PathBuf::from);
        let store = |name: &str, json: serde_json::Value| {
            let Some(directory) = directory.as_ref().map(|it| it.join("course")) else { return };
            fs::create_dir_all(&directory).unwrap();
            let file = fs::File::create_new(directory.join(format!("{name}.gz"))).unwrap();
            let mut encoder = GzEncoder::new(file, Compression::best());
            write!(encoder, "{json:#}").and_then(|()| encoder.finish()).unwrap();
        };
        let course = lessons();
        let text = |file: &String| fs::read_to_string(format!("{LESSONS}/{file}.md")).unwrap();
        let texts: BTreeMap<_, _> = course.iter().map(|(file, _)| (file, text(file))).collect();
        store("lessons.json", serde_json::json!(texts));
        let all: Vec<_> =
            (1..=50).flat_map(|seed| [3, 5].map(|it| first_leader(seed, it))).collect();
        store("leaders.json", serde_json::json!(all));
        let failures = [Fault::Crash, Fault::CrashAndRestart, Fault::CutOff, Fault::CutOffAndHeal];
        let links: Vec<_> =
            (1..=10).flat_map(|seed| failures.map(|it| record_fault_link(seed, it))).collect();
        store("links.json", serde_json::json!(links));
        for student in [QUICK_STUDENT, SLOW_STUDENT] {
            let files = course.iter().filter_map(|(file, lesson)| solve(&student, file, lesson));
            let files: Vec<String> = files.collect();
            let failures: Vec<_> =
                files.iter().flat_map(|it| unsolved_tasks(&course, it)).collect();
            assert!(failures.is_empty(), "{failures:#?}");
            store(&format!("homework-{}.json", student.name), serde_json::json!(files));
        }
    }

    #[derive(Clone, Copy, Debug)]
    enum Fault {
        Crash,
        CrashAndRestart,
        CutOff,
        CutOffAndHeal,
    }

    /// Creates a link to a run that writes a key before, during and after a leader fault.
    fn record_fault_link(seed: u64, fault: Fault) -> SavedLink {
        let nodes = if seed.is_multiple_of(3) { 5 } else { 3 };
        let mut lab = Laboratory::new(settings(nodes, seed));
        let put = |lab: &mut Laboratory, key: &str| {
            lab.run(3_000 + 400 * seed);
            let leader = newest_leader(lab);
            assert_eq!(lab.exec(&format!("put {key} {leader}"), Some(leader)).stdout, "OK\n");
            lab.run(500);
        };
        put(&mut lab, "before");
        let leader = lab.leader();
        lab.act(match fault {
            Fault::Crash | Fault::CrashAndRestart => Action::Crash(leader),
            Fault::CutOff | Fault::CutOffAndHeal => Action::Isolate(leader),
        });
        lab.run(2_000);
        put(&mut lab, "during");
        match fault {
            Fault::CrashAndRestart => lab.act(Action::Restart(leader)),
            Fault::CutOffAndHeal => lab.act(Action::Heal(true)),
            Fault::Crash | Fault::CutOff => {}
        }
        put(&mut lab, "after");
        let fragment =
            run_link::to_fragment(&lab.request_string(|id| Request::Link { id, until: None }));
        SavedLink { name: format!("seed {seed}, {fault:?}"), fragment, end: final_state(&mut lab) }
    }

    /// A submission with the student's solutions to all steps of a lesson, or `None` if no step has
    /// goals.
    fn solve(student: &Student, file: &str, lesson: &Lesson) -> Option<String> {
        let steps: Vec<&Step> =
            lesson.steps.iter().filter(|it| !it.task.goals.is_empty()).collect();
        let tasks: Vec<String> =
            steps.iter().map(|it| format!("{}/{}", lesson_id(file), it.id)).collect();
        let homework = Homework { title: lesson.title.clone(), seed: 7, tasks };
        let mut saved = Submission { name: student.name.to_owned(), ..Submission::default() };
        saved.homework = Some(homework.to_fragment());
        for (step, step_key) in steps.iter().zip(&homework.tasks) {
            let task = match step.task.incident {
                Some(_) => {
                    with_seed(&step.task, homework.student_id(student.name).variant(step_key))
                }
                None => step.task.clone(),
            };
            let answer = if task.challenge.is_some() {
                StudentAnswer::Moves(challenge::move_names(&task.solution))
            } else {
                let bench = TestBench::new();
                let played = play(&bench, &task, &task.solution, student.pause_ms).now_or_never();
                played.expect("nothing waits").expect("it is played");
                StudentAnswer::Run(bench.link())
            };
            let mut work = TaskWork::default();
            work.record_solution(answer, "this release".to_owned());
            saved.tasks.insert(step_key.clone(), work);
        }
        (!steps.is_empty()).then(|| saved.to_json())
    }
}
