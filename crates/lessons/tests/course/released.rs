//! Lesson files, homework, links and seeds of released versions keep their results. They name nodes
//! by number, so each seed must keep its leaders.
//!
//! `tests/data/released/README.md` describes the stored files. With `CORACLE_KEEP_DATA`, the test
//! in the module `long` stores those of this version in that folder.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::{env, fs};

use coracle_core::trace::Role;
use coracle_lab::protocol::{Action, Condition, NodeNumber, Request};
use coracle_lessons::homework::file::{Evidence, HandIn, Work};
use coracle_lessons::homework::lesson_and_step;
use coracle_lessons::homework::link::Homework;
use coracle_lessons::homework::replay::replay;
use coracle_lessons::homework::table::{Column, File, Mark, Outcomes, Table};
use coracle_lessons::lesson::{Step, Task, id};
use coracle_lessons::play::check::{check, play};
use coracle_lessons::play::{challenge, moment, story, with_seed};
use coracle_lessons::{Lesson, read};
use coracle_sim::laboratory::{Laboratory, settings};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use futures_util::FutureExt;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::answers::QUICK_MS;
use crate::bench::Bench;
use crate::{LESSONS, MINUTE_MS, lessons, sample};

/// The newest one comes last.
const RELEASES: [&str; 3] = [
    "../../tests/data/released/57013dc0",
    "../../tests/data/released/eca9a973",
    "../../tests/data/released/69dfca8d",
];
const OLDEST_AND_NEWEST: &[&str] = &[RELEASES[0], RELEASES[RELEASES.len() - 1]];

/// A student who solves every task, and pauses for this long before each action.
struct Student {
    name: &'static str,
    pause_ms: u32,
}

const QUICK: Student = Student { name: "quick", pause_ms: QUICK_MS };
const SLOW: Student = Student { name: "slow", pause_ms: 7_000 };

/// The leaders of a new cluster.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Leaders {
    seed: u64,
    nodes: NodeNumber,
    first: NodeNumber,
}

/// A link, and the cluster at its end.
#[derive(Serialize, Deserialize)]
struct Link {
    name: String,
    fragment: String,
    end: End,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct End {
    /// The leader of the newest term.
    leader: NodeNumber,
    running: Vec<NodeNumber>,
    /// What `get` prints there.
    keys: String,
}

/// All links and homework of the newest release are played, and a sample of the others'.
fn plays(release: &str, case: &str) -> bool {
    RELEASES.last() == Some(&release) || sample::has(case, 4)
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

fn leaders(seed: u64, nodes: NodeNumber) -> Leaders {
    Leaders { seed, nodes, first: Laboratory::new(settings(nodes, seed)).leader() }
}

fn newest_leader(lab: &mut Laboratory) -> NodeNumber {
    let nodes = lab.state().nodes.into_iter();
    let leaders = nodes.filter(|it| it.condition == Condition::Up && it.role == Role::Leader);
    leaders.max_by_key(|it| it.term).map_or(0, |it| it.id)
}

fn end_of(lab: &mut Laboratory) -> End {
    let leader = newest_leader(lab);
    let nodes = lab.state().nodes.into_iter();
    let running = nodes.filter(|it| it.condition == Condition::Up).map(|it| it.id).collect();
    End { leader, running, keys: lab.exec("get '' --prefix", Some(leader)).stdout }
}

/// The tasks of `file` that today's course does not mark as checked.
fn unchecked(course: &[(String, Lesson)], file: &str) -> Vec<String> {
    let saved = HandIn::read(file).expect("homework");
    let homework = Homework::read(saved.homework.as_deref().expect("its link")).expect("a link");
    let task = |place: &str| {
        let (lesson, step) = lesson_and_step(place);
        let (_, lesson) = course.iter().find(|(file, _)| id(file) == lesson)?;
        lesson.steps.iter().find(|it| it.id == step).map(|it| it.task.clone())
    };
    let column = |it: &String| Column { place: it.clone(), title: it.clone(), task: task(it) };
    let columns: Vec<Column> = homework.tasks.iter().map(column).collect();
    let files = [File { name: "homework.json".into(), content: Ok(saved) }];
    let table = Table::new(Some(&homework), columns, &files, "a later release");
    let mut faults = Vec::new();
    for (column, cell) in table.columns.iter().zip(&table.rows[0].cells) {
        let mut outcomes = Outcomes::new();
        if let (Some(task), Some(check)) = (&column.task, &cell.check) {
            let outcome = replay(task, check.variant, &check.answer).now_or_never();
            outcomes.insert(check.clone(), outcome.expect("nothing waits"));
        }
        if cell.mark(&outcomes) != Mark::Checked {
            let finding = cell.outcome(&outcomes).map(|outcome| &outcome.finding);
            faults.push(format!("{}: {finding:?}", column.place));
        }
    }
    faults
}

fn expect_checked(releases: &[&str], student: &Student) {
    let course = lessons();
    for &release in releases {
        let files: Vec<String> = read_json(release, &format!("homework-{}.json", student.name));
        assert!(files.len() > 10, "a file for each lesson with goals");
        let played = files.iter().filter(|file| plays(release, file));
        let faults: Vec<String> = played.flat_map(|file| unchecked(&course, file)).collect();
        assert!(faults.is_empty(), "{release}: {faults:#?}");
    }
}

#[test]
fn seeds_keep_their_first_leaders() {
    expect_first_leaders(OLDEST_AND_NEWEST);
}

fn expect_first_leaders(releases: &[&str]) {
    for &release in releases {
        let stored: Vec<Leaders> = read_json(release, "leaders.json");
        assert_eq!(stored.len(), 100);
        let found: Vec<Leaders> = stored.iter().map(|it| leaders(it.seed, it.nodes)).collect();
        let changed: Vec<_> = stored.iter().zip(&found).filter(|(old, new)| old != new).collect();
        assert!(changed.is_empty(), "{release}: {changed:?}");
    }
}

#[test]
fn links_that_crash_or_cut_off_the_leader_keep_their_leaders_and_keys() {
    expect_ends_of_links(OLDEST_AND_NEWEST);
}

fn expect_ends_of_links(releases: &[&str]) {
    for &release in releases {
        let links: Vec<Link> = read_json(release, "links.json");
        assert!(!links.is_empty());
        let mut faults = Vec::new();
        for Link { name, fragment, end } in links.into_iter().filter(|it| plays(release, &it.name))
        {
            let experiment = moment::from_fragment(&fragment).expect("a link");
            let mut lab = Laboratory::new(settings(1, 1));
            lab.ask(|id| Request::Load { id, experiment }).expect("it opens");
            let found = end_of(&mut lab);
            if found != end {
                faults.push(format!("{name}: {found:?} instead of {end:?}"));
            }
        }
        assert!(faults.is_empty(), "{release}: {faults:#?}");
    }
}

#[test]
fn solved_homework_is_still_checked() {
    expect_checked(OLDEST_AND_NEWEST, &QUICK);
}

/// A task without the texts that only a reader sees.
fn played(task: &Task) -> Task {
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
fn lesson_files_are_read_and_solved_without_edits() {
    expect_lessons_solved(OLDEST_AND_NEWEST);
}

/// Other tests play today's course, so this plays the tasks that have changed since.
fn expect_lessons_solved(releases: &[&str]) {
    let course = lessons();
    let mut faults = Vec::new();
    for &release in releases {
        let files: BTreeMap<String, String> = read_json(release, "lessons.json");
        assert!(files.len() > 20, "the whole course");
        for (file, text) in files {
            let lesson = read::read(&text).unwrap_or_else(|it| panic!("{file}: {it:?}"));
            let today = course.iter().find(|(name, _)| id(name) == id(&file));
            let today = today.map_or(&[][..], |(_, lesson)| &lesson.steps);
            let mut has_story_changed = false;
            for (index, step) in lesson.steps.iter().enumerate() {
                // A story's stops build on each other, so they must also keep their places.
                let same = today.iter().enumerate().find(|(place, it)| {
                    it.id == step.id && (step.task.stop.is_none() || *place == index)
                });
                let has_changed = same.is_none_or(|(_, it)| played(&it.task) != played(&step.task));
                has_story_changed |= has_changed;
                let bench = Bench::new();
                let mut found = Vec::new();
                if has_story_changed && step.task.stop.is_some() {
                    let played = story::check(&bench, &lesson.steps[..=index]).now_or_never();
                    found.extend(played.expect("nothing waits").err());
                }
                if has_changed && !step.task.goals.is_empty() {
                    let played = check(&bench, &step.task, MINUTE_MS).now_or_never();
                    found.extend(played.expect("nothing waits"));
                }
                faults.extend(found.into_iter().map(|it| format!("{file}/{}: {it}", step.id)));
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

/// `cargo xtask test` leaves this to `--rest`.
mod intermediate_releases {
    use super::*;

    #[test]
    fn their_seeds_links_homework_and_lessons_keep_their_results() {
        let releases = &RELEASES[1..RELEASES.len() - 1];
        expect_first_leaders(releases);
        expect_ends_of_links(releases);
        expect_checked(releases, &QUICK);
        expect_lessons_solved(releases);
    }
}

mod long {
    use super::*;

    #[test]
    fn homework_that_was_solved_slowly_is_still_checked() {
        expect_checked(&RELEASES, &SLOW);
    }

    /// Tests the code that makes the stored data of the next release.
    #[test]
    fn the_course_of_this_version_is_stored() {
        let folder = env::var_os("CORACLE_KEEP_DATA").map(PathBuf::from);
        let store = |name: &str, json: serde_json::Value| {
            let Some(folder) = folder.as_ref().map(|it| it.join("course")) else { return };
            fs::create_dir_all(&folder).unwrap();
            let file = fs::File::create_new(folder.join(format!("{name}.gz"))).unwrap();
            let mut encoder = GzEncoder::new(file, Compression::best());
            write!(encoder, "{json:#}").and_then(|()| encoder.finish()).unwrap();
        };
        let course = lessons();
        let text = |file: &String| fs::read_to_string(format!("{LESSONS}/{file}.md")).unwrap();
        let texts: BTreeMap<_, _> = course.iter().map(|(file, _)| (file, text(file))).collect();
        store("lessons.json", serde_json::json!(texts));
        let all: Vec<_> = (1..=50).flat_map(|seed| [3, 5].map(|it| leaders(seed, it))).collect();
        store("leaders.json", serde_json::json!(all));
        let faults = [Fault::Crash, Fault::CrashAndRestart, Fault::CutOff, Fault::CutOffAndHeal];
        let links: Vec<_> = (1..=10).flat_map(|seed| faults.map(|it| link(seed, it))).collect();
        store("links.json", serde_json::json!(links));
        for student in [QUICK, SLOW] {
            let files = course.iter().filter_map(|(file, lesson)| solve(&student, file, lesson));
            let files: Vec<String> = files.collect();
            let faults: Vec<_> = files.iter().flat_map(|it| unchecked(&course, it)).collect();
            assert!(faults.is_empty(), "{faults:#?}");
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

    /// A run with a put before, during and after a fault of the leader.
    fn link(seed: u64, fault: Fault) -> Link {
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
        let fragment = moment::to_fragment(&lab.text(|id| Request::Link { id, until: None }));
        Link { name: format!("seed {seed}, {fault:?}"), fragment, end: end_of(&mut lab) }
    }

    /// The file with the student's solutions of all steps of a lesson, if any of them has goals.
    fn solve(student: &Student, file: &str, lesson: &Lesson) -> Option<String> {
        let steps: Vec<&Step> =
            lesson.steps.iter().filter(|it| !it.task.goals.is_empty()).collect();
        let tasks: Vec<String> = steps.iter().map(|it| format!("{}/{}", id(file), it.id)).collect();
        let homework = Homework { title: lesson.title.clone(), seed: 7, tasks };
        let mut saved = HandIn { name: student.name.to_owned(), ..HandIn::default() };
        saved.homework = Some(homework.write());
        for (step, place) in steps.iter().zip(&homework.tasks) {
            let task = match step.task.incident {
                Some(_) => with_seed(&step.task, homework.student(student.name).variant(place)),
                None => step.task.clone(),
            };
            let answer = if task.challenge.is_some() {
                Evidence::Moves(challenge::names(&task.solution))
            } else {
                let bench = Bench::new();
                let played = play(&bench, &task, &task.solution, student.pause_ms).now_or_never();
                played.expect("nothing waits").expect("it is played");
                Evidence::Run(bench.link())
            };
            let mut work = Work::default();
            work.solve(answer, "this release".to_owned());
            saved.tasks.insert(place.clone(), work);
        }
        (!steps.is_empty()).then(|| saved.write())
    }
}
