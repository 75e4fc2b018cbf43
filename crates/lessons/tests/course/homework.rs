//! Homework: its stored formats, and the replay of right, wrong and edited answers.
//! `tests/browser/homework.test.mjs` grades a whole class.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::{env, fs};

use coracle_lessons::homework::file::{BadFile, Evidence, HandIn, Work};
use coracle_lessons::homework::link::{BadLink, Homework};
use coracle_lessons::homework::replay::{Finding, replay};
use coracle_lessons::homework::table::{Cell, Check, Column, File, Mark, Outcomes, Table};
use coracle_lessons::homework::{csv, lesson_and_step, tidy, tidy_path};
use coracle_lessons::lesson::{Lesson, Task, id};
use coracle_lessons::play::check::play;
use coracle_lessons::play::{VARIANTS, challenge, moment, with_seed};
use coracle_lessons::script::Instruction;
use futures_util::FutureExt;
use serde_json::{Value, json};

use crate::answers::{QUICK_MS, right_scripts};
use crate::bench::Bench;
use crate::{for_each_step, lessons, sample};

/// A link and a file of version 1, as the page has written them. They must not change.
const LINK: &str = "title=Week+3+%26+4&seed=7&task=keys/first-key&task=elections/failover\
                    &task=challenges/stale-read&task=outages/sixth&task=exercises/counter\
                    &homework=1";
const FILE: &str = "tests/samples/homework-1.json";

fn task(place: &str) -> Task {
    let (lesson, step) = lesson_and_step(place);
    static COURSE: LazyLock<Vec<(String, Lesson)>> = LazyLock::new(lessons);
    let (_, lesson) = COURSE.iter().find(|(file, _)| id(file) == lesson).expect("a lesson");
    lesson.steps.iter().find(|it| it.id == step).expect("a step").task.clone()
}

fn run_of(task: &Task, script: &[Instruction]) -> String {
    let bench = Bench::new();
    play(&bench, task, script, QUICK_MS).now_or_never().expect("no wait").expect("it is played");
    bench.link()
}

fn finding(task: &Task, variant: Option<u64>, answer: &Evidence) -> Finding {
    replay(task, variant, answer).now_or_never().expect("nothing waits").finding
}

fn edited(run: &str, edit: impl FnOnce(&mut Value)) -> Evidence {
    let mut run = serde_json::from_str(&moment::from_fragment(run).expect("a run")).expect("JSON");
    edit(&mut run);
    Evidence::Run(moment::to_fragment(&run.to_string()))
}

/// `CORACLE_LONG` adds the other right answers, and the mistake. For the steps outside the sample,
/// `released::solved_homework_is_still_checked` replays the solutions of the newest release.
#[test]
fn the_replay_of_each_step_agrees_with_the_lesson() {
    for_each_step(|file, step| {
        if !sample::has(&format!("replay of {file}/{}", step.id), 5) {
            return Vec::new();
        }
        let task = &step.task;
        let found = |script: &[Instruction]| match task.challenge {
            Some(_) => finding(task, None, &Evidence::Moves(challenge::names(script))),
            None => finding(task, None, &Evidence::Run(run_of(task, script))),
        };
        let mut right = vec![task.solution.clone()];
        let mut faults = Vec::new();
        if env::var_os("CORACLE_LONG").is_some() {
            right.extend(right_scripts(file, step));
            let mistake = Some(found(&task.mistake)).filter(|it| !matches!(it, Finding::Missed(_)));
            faults.extend(mistake.map(|it| format!("the mistake: {it:?}")));
        }
        let refused = right.iter().map(|it| found(it)).filter(|it| *it != Finding::Solved);
        faults.extend(refused.map(|it| format!("a right answer: {it:?}")));
        faults
    });
}

#[test]
fn the_answer_to_another_step_does_not_solve_a_challenge() {
    let easy = task("keys/first-key");
    let hard = task("challenges/elect-three");
    // Node 3 leads in this run, which is the goal of the challenge.
    let renamed = Evidence::Run(run_of(&easy, &easy.solution));
    assert_eq!(finding(&hard, None, &renamed), Finding::OtherTask);
    assert_eq!(finding(&hard, None, &Evidence::Moves(vec!["cut-1-3".into()])), Finding::OtherTask);
    let forbidden = edited(&run_of(&hard, &[]), |run| {
        let transfer = json!([run["until"], {"transfer": 3}]);
        run["actions"].as_array_mut().unwrap().push(transfer);
    });
    assert_eq!(finding(&hard, None, &forbidden), Finding::WithoutMoves);
}

#[test]
fn an_edited_run_does_not_make_an_incident_easier() {
    let task = task("outages/sixth");
    let run = run_of(&with_seed(&task, 7), &task.solution);
    let after = |edit: fn(&mut Value)| finding(&task, Some(7), &edited(&run, edit));
    assert_eq!(after(|_| ()), Finding::Solved);
    assert_eq!(finding(&task, Some(8), &Evidence::Run(run.clone())), Finding::OtherTask);
    assert_eq!(after(|run| run["settings"]["nodes"] = 1.into()), Finding::OtherTask);
    assert_eq!(after(|run| run["actions"] = json!([])), Finding::OtherTask);
    let heals = |run: &mut Value| run["actions"] = vec![json!([0, {"heal": true}]); 50].into();
    assert_eq!(after(heals), Finding::OtherTask);
    assert_eq!(after(|run| run["until"] = u64::MAX.into()), Finding::TooLong);
    assert_eq!(after(|run| run["actions"] = 7.into()), Finding::Damaged);
    let without_fault = edited(&run_of(&with_seed(&task, 7), &[]), |run| {
        run["actions"].as_array_mut().unwrap()[1..].fill(json!([0, {"heal": true}]));
    });
    assert!(matches!(finding(&task, Some(7), &without_fault), Finding::Missed(_)));
}

#[test]
fn a_link_of_version_1_is_read_and_one_that_is_cut_off_is_not() {
    let homework = Homework::read(&format!("https://a.example/class.html#{LINK}")).unwrap();
    assert_eq!((&*homework.title, homework.seed, homework.tasks.len()), ("Week 3 & 4", 7, 5));
    assert_eq!(homework.write(), LINK);
    for end in 0..LINK.len() {
        assert_eq!(Homework::read(&LINK[..end]), Err(BadLink::Damaged));
    }
    assert_eq!(Homework::read("homework=2"), Err(BadLink::Newer));
    let own = Homework { tasks: vec!["https://b.example/a%2Fb.md?c&d#e/one".into()], ..homework };
    assert_eq!(Homework::read(&own.write()), Ok(own));
}

#[test]
fn the_name_chooses_the_variant() {
    let homework = Homework::read(LINK).unwrap();
    let variant = |name: &str| homework.student(name).variant("outages/sixth");
    assert_eq!([variant("Ada Lovelace"), variant(" ada  LOVELACE")], [11; 2]);
    let all: BTreeSet<u64> = (0..1_000).map(|it| variant(&format!("Student {it}"))).collect();
    assert!(all.into_iter().eq(1..=VARIANTS));
}

#[test]
fn a_file_of_version_1_is_read_and_only_a_replay_gives_credit() {
    let text = fs::read_to_string(FILE).unwrap();
    let saved = HandIn::read(&text).unwrap();
    assert_eq!(HandIn::read(&saved.write()).as_ref(), Ok(&saved));
    assert_eq!(HandIn::read(&text[..text.len() / 2]), Err(BadFile::Damaged));
    assert_eq!(HandIn::read(r#"{"coracle_homework": 2}"#), Err(BadFile::Newer));
    let homework = Homework::read(LINK).unwrap();
    let column =
        |it: &String| Column { place: it.clone(), title: it.clone(), task: Some(task(it)) };
    let columns: Vec<_> = homework.tasks.iter().map(column).collect();
    let release = saved.tasks["keys/first-key"].release.clone();
    let files = [File { name: "ada.json".into(), content: Ok(saved) }];
    let table = |release| Table::new(Some(&homework), columns.clone(), &files, release);
    let marks = |release, found: Option<Finding>| {
        let table = table(release);
        let cells = &table.rows[0].cells;
        let outcomes: Outcomes = cells
            .iter()
            .filter_map(|it| it.check.clone().zip(Some(found.clone()?.into())))
            .collect();
        cells.iter().map(|cell| cell.mark(&outcomes)).collect::<Vec<_>>()
    };
    assert_eq!(marks(&release, None), [Mark::Claimed; 5]);
    assert_eq!(marks(&release, Some(Finding::OtherTask)), [Mark::Failed; 5]);
    assert_eq!(marks("later", Some(Finding::OtherTask)), [Mark::NotCheckable; 5]);
    assert_eq!(marks("later", Some(Finding::Solved)), [Mark::Checked; 5]);
    // This step does not depend on which node the release elects first.
    let first = table("later").rows[0].cells[0].work.answer.clone().unwrap();
    assert_eq!(finding(&task("keys/first-key"), None, &first), Finding::Solved);
}

#[test]
fn the_shortest_solution_of_a_release_and_the_first_prediction_stay() {
    let moves = |count| Evidence::Moves(vec!["wait".to_owned(); count]);
    let mut work = Work { prediction: Some(1), ..Work::default() };
    [3, 2, 4].into_iter().for_each(|count| work.solve(moves(count), "a".into()));
    assert_eq!((work.prediction, &work.answer), (Some(1), &Some(moves(2))));
    work.solve(moves(5), "b".into());
    assert_eq!(work.answer, Some(moves(5)));
}

#[test]
fn a_failed_attempt_earns_no_credit_and_neither_blocks_nor_replaces_a_solution() {
    let moves = |count| Evidence::Moves(vec!["wait".to_owned(); count]);
    let mut work = Work { is_prediction_open: true, ..Work::default() };
    work.predict(None, false);
    work.predict(Some(1), false);
    work.attempt(moves(1), "a".into());
    let check = Check { place: String::new(), variant: None, answer: moves(1) };
    let cell = Cell { work: work.clone(), check: Some(check.clone()), ..Cell::default() };
    for finding in [Finding::Solved, Finding::WithoutMoves, Finding::Missed(String::new())] {
        assert_eq!(cell.mark(&[(check.clone(), finding.into())].into()), Mark::Failed);
    }
    work.predict(None, true);
    work.solve(moves(3), "a".into());
    work.predict(Some(2), false);
    work.attempt(moves(2), "a".into());
    assert_eq!((work.solved, work.prediction, work.answer), (true, Some(1), Some(moves(3))));
}

#[test]
fn names_stay_text() {
    assert_eq!(tidy(" Ada\n\u{202e}Lovelace\t"), "Ada Lovelace");
    let folder = "a".repeat(200);
    assert_eq!(tidy_path(&format!("{folder}/\u{202e}b\n.json")), format!("{folder}/ b .json"));
    for (name, written) in [
        ("Zoë O'Neil-Li", "Zoë O'Neil-Li"),
        ("=1+1", "'=1+1"),
        ("\t@A1", "' @A1"),
        ("a;-1;\"+2", "a;'-1;'\"\"+2"),
        ("a\",\n=1", "a\"\", =1"),
    ] {
        assert_eq!(csv::write(&[vec![name.into()]]), format!("\u{feff}\"{written}\"\r\n"));
    }
}
