//! Homework: its stored formats, and the replay of right, wrong and edited answers.
//! `tests/browser/homework.test.mjs` grades a whole class.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::{env, fs};

use coracle_lessons::homework::file::{BadFile, StudentAnswer, Submission, TaskWork};
use coracle_lessons::homework::link::{BadLink, Homework};
use coracle_lessons::homework::replay::{ReplayVerdict, replay};
use coracle_lessons::homework::table::{
    AnswerCheck, Cell, Column, Grade, Outcomes, SubmittedFile, Table,
};
use coracle_lessons::homework::{csv, sanitize_name, sanitize_path, split_step_key};
use coracle_lessons::lesson::{Lesson, Task, lesson_id};
use coracle_lessons::play::check::play;
use coracle_lessons::play::{VARIANT_COUNT, challenge, run_link, with_seed};
use coracle_lessons::script::Instruction;
use futures_util::FutureExt;
use serde_json::{Value, json};

use crate::answers::{QUICK_PAUSE_MS, right_scripts};
use crate::bench::TestBench;
use crate::{for_each_step, lessons, sample};

/// Compatibility fixtures: a link and a file in format version 1, as written by the web UI. Do not
/// change them.
const LINK_V1: &str = "title=Week+3+%26+4&seed=7&task=keys/first-key&task=elections/failover\
                    &task=challenges/stale-read&task=outages/sixth&task=exercises/counter\
                    &homework=1";
const FILE_V1: &str = "tests/samples/homework-1.json";

fn task(step_key: &str) -> Task {
    let (lesson, step) = split_step_key(step_key);
    static COURSE: LazyLock<Vec<(String, Lesson)>> = LazyLock::new(lessons);
    let (_, lesson) = COURSE.iter().find(|(file, _)| lesson_id(file) == lesson).expect("a lesson");
    lesson.steps.iter().find(|it| it.id == step).expect("a step").task.clone()
}

fn record_run(task: &Task, script: &[Instruction]) -> String {
    let bench = TestBench::new();
    play(&bench, task, script, QUICK_PAUSE_MS)
        .now_or_never()
        .expect("no wait")
        .expect("it is played");
    bench.link()
}

fn replay_verdict(task: &Task, variant: Option<u64>, answer: &StudentAnswer) -> ReplayVerdict {
    replay(task, variant, answer).now_or_never().expect("nothing waits").finding
}

fn edit_run(run: &str, edit: impl FnOnce(&mut Value)) -> StudentAnswer {
    let mut run =
        serde_json::from_str(&run_link::from_fragment(run).expect("a run")).expect("JSON");
    edit(&mut run);
    StudentAnswer::Run(run_link::to_fragment(&run.to_string()))
}

/// `CORACLE_LONG` also replays the other right answers and the mistake script. For steps outside
/// the sample, `released::released_homework_is_still_graded_as_solved` replays the solutions from
/// the newest release.
#[test]
fn replay_verdict_matches_lesson_verdict_for_each_step() {
    for_each_step(|file, step| {
        if !sample::includes(&format!("replay of {file}/{}", step.id), 5) {
            return Vec::new();
        }
        let task = &step.task;
        let found = |script: &[Instruction]| match task.challenge {
            Some(_) => {
                replay_verdict(task, None, &StudentAnswer::Moves(challenge::move_names(script)))
            }
            None => replay_verdict(task, None, &StudentAnswer::Run(record_run(task, script))),
        };
        let mut right = vec![task.solution.clone()];
        let mut failures = Vec::new();
        if env::var_os("CORACLE_LONG").is_some() {
            right.extend(right_scripts(file, step));
            let mistake =
                Some(found(&task.mistake)).filter(|it| !matches!(it, ReplayVerdict::Missed(_)));
            failures.extend(mistake.map(|it| format!("the mistake: {it:?}")));
        }
        let rejected = right.iter().map(|it| found(it)).filter(|it| *it != ReplayVerdict::Solved);
        failures.extend(rejected.map(|it| format!("a right answer: {it:?}")));
        failures
    });
}

#[test]
fn the_answer_to_another_step_does_not_solve_a_challenge() {
    let easy = task("keys/first-key");
    let hard = task("challenges/elect-three");
    // Node 3 leads in this run, which is the goal of the challenge.
    let renamed = StudentAnswer::Run(record_run(&easy, &easy.solution));
    assert_eq!(replay_verdict(&hard, None, &renamed), ReplayVerdict::OtherTask);
    assert_eq!(
        replay_verdict(&hard, None, &StudentAnswer::Moves(vec!["cut-1-3".into()])),
        ReplayVerdict::OtherTask
    );
    let forbidden = edit_run(&record_run(&hard, &[]), |run| {
        let transfer = json!([run["until"], {"transfer": 3}]);
        run["actions"].as_array_mut().unwrap().push(transfer);
    });
    assert_eq!(replay_verdict(&hard, None, &forbidden), ReplayVerdict::WithoutMoves);
}

#[test]
fn a_forged_winner_earns_no_mark() {
    // Some of these mistakes would reach their goals if another node won an election.
    let steps = lessons().into_iter().flat_map(|(_, lesson)| lesson.steps);
    for step in steps.filter(|step| step.task.challenge.is_some()) {
        let moves = StudentAnswer::Moves(challenge::move_names(&step.task.mistake));
        let verdict = replay_verdict(&step.task, None, &moves);
        assert!(matches!(verdict, ReplayVerdict::Missed(_)), "{}: {verdict:?}", step.id);
    }

    let step = task("broken-rules/forgotten-votes");
    let idle = record_run(&step, &[Instruction::Run(3_000)]);
    let first_goal = ReplayVerdict::Missed("Transfer leadership to node 2.".to_owned());
    for forged in [json!({"reached": {"elected": 2}}), json!({"steer": {"transfer_to": 2}})] {
        let answer = edit_run(&idle, |run| {
            let mut note = forged.clone();
            note["at"] = run["until"].clone();
            note["after"] = run["actions"].as_array().unwrap().len().into();
            run["notes"].as_array_mut().unwrap().push(note);
            run["settings"]["leader"] = 2.into();
            run["settings"]["successors"] = json!([2]);
        });
        assert_eq!(replay_verdict(&step, None, &answer), first_goal, "{forged}");
    }
}

#[test]
fn an_edited_run_does_not_make_an_incident_easier() {
    let task = task("outages/sixth");
    let run = record_run(&with_seed(&task, 7), &task.solution);
    let after = |edit: fn(&mut Value)| replay_verdict(&task, Some(7), &edit_run(&run, edit));
    assert_eq!(after(|_| ()), ReplayVerdict::Solved);
    assert_eq!(
        replay_verdict(&task, Some(8), &StudentAnswer::Run(run.clone())),
        ReplayVerdict::OtherTask
    );
    assert_eq!(after(|run| run["settings"]["nodes"] = 1.into()), ReplayVerdict::OtherTask);
    assert_eq!(after(|run| run["actions"] = json!([])), ReplayVerdict::OtherTask);
    let heals = |run: &mut Value| run["actions"] = vec![json!([0, {"heal": true}]); 50].into();
    assert_eq!(after(heals), ReplayVerdict::OtherTask);
    assert_eq!(after(|run| run["until"] = (1_u64 << 50).into()), ReplayVerdict::TooLong);
    assert_eq!(after(|run| run["until"] = u64::MAX.into()), ReplayVerdict::Damaged);
    assert_eq!(after(|run| run["actions"] = 7.into()), ReplayVerdict::Damaged);
    let without_fault = edit_run(&record_run(&with_seed(&task, 7), &[]), |run| {
        let setup = &mut run["actions"].as_array_mut().unwrap()[1..];
        setup.iter_mut().for_each(|timed| timed[1] = json!({"heal": true}));
    });
    assert!(matches!(replay_verdict(&task, Some(7), &without_fault), ReplayVerdict::Missed(_)));
}

#[test]
fn a_version_1_link_is_parsed_and_a_truncated_one_is_rejected() {
    let homework = Homework::from_link(&format!("https://a.example/class.html#{LINK_V1}")).unwrap();
    assert_eq!((&*homework.title, homework.seed, homework.tasks.len()), ("Week 3 & 4", 7, 5));
    assert_eq!(homework.to_fragment(), LINK_V1);
    for end in 0..LINK_V1.len() {
        assert_eq!(Homework::from_link(&LINK_V1[..end]), Err(BadLink::Corrupt));
    }
    assert_eq!(Homework::from_link("homework=2"), Err(BadLink::NewerFormat));
    let own = Homework { tasks: vec!["https://b.example/a%2Fb.md?c&d#e/one".into()], ..homework };
    assert_eq!(Homework::from_link(&own.to_fragment()), Ok(own));
}

#[test]
fn student_name_determines_incident_variant() {
    let homework = Homework::from_link(LINK_V1).unwrap();
    let variant = |name: &str| homework.student_id(name).variant("outages/sixth");
    assert_eq!([variant("Ada Lovelace"), variant(" ada  LOVELACE")], [11; 2]);
    let all: BTreeSet<u64> = (0..1_000).map(|it| variant(&format!("Student {it}"))).collect();
    assert!(all.into_iter().eq(1..=VARIANT_COUNT));
}

#[test]
fn v1_file_is_parsed_and_credit_requires_a_replay() {
    let text = fs::read_to_string(FILE_V1).unwrap();
    let saved = Submission::from_json(&text).unwrap();
    assert_eq!(Submission::from_json(&saved.to_json()).as_ref(), Ok(&saved));
    assert_eq!(Submission::from_json(&text[..text.len() / 2]), Err(BadFile::Corrupt));
    assert_eq!(Submission::from_json(r#"{"coracle_homework": 2}"#), Err(BadFile::NewerFormat));
    let homework = Homework::from_link(LINK_V1).unwrap();
    let column =
        |it: &String| Column { step_key: it.clone(), title: it.clone(), task: Some(task(it)) };
    let columns: Vec<_> = homework.tasks.iter().map(column).collect();
    let release = saved.tasks["keys/first-key"].release.clone();
    let files = [SubmittedFile { name: "ada.json".into(), content: Ok(saved) }];
    let table = |release| Table::new(Some(&homework), columns.clone(), &files, release);
    let marks = |release, found: Option<ReplayVerdict>| {
        let table = table(release);
        let cells = &table.rows[0].cells;
        let outcomes: Outcomes = cells
            .iter()
            .filter_map(|it| it.check.clone().zip(Some(found.clone()?.into())))
            .collect();
        cells.iter().map(|cell| cell.grade(&outcomes)).collect::<Vec<_>>()
    };
    assert_eq!(marks(&release, None), [Grade::Claimed; 5]);
    assert_eq!(marks(&release, Some(ReplayVerdict::OtherTask)), [Grade::Failed; 5]);
    assert_eq!(marks("later", Some(ReplayVerdict::OtherTask)), [Grade::NotCheckable; 5]);
    assert_eq!(marks("later", Some(ReplayVerdict::Solved)), [Grade::Checked; 5]);
    // This step does not depend on which node the release elects first.
    let first = table("later").rows[0].cells[0].work.answer.clone().unwrap();
    assert_eq!(replay_verdict(&task("keys/first-key"), None, &first), ReplayVerdict::Solved);
}

#[test]
fn the_shortest_solution_per_release_and_the_first_prediction_are_kept() {
    let moves = |count| StudentAnswer::Moves(vec!["wait".to_owned(); count]);
    let mut work = TaskWork { prediction: Some(1), ..TaskWork::default() };
    [3, 2, 4].into_iter().for_each(|count| work.record_solution(moves(count), "a".into()));
    assert_eq!((work.prediction, &work.answer), (Some(1), &Some(moves(2))));
    work.record_solution(moves(5), "b".into());
    assert_eq!(work.answer, Some(moves(5)));
}

#[test]
fn failed_attempt_earns_no_credit_and_never_overrides_solution() {
    let moves = |count| StudentAnswer::Moves(vec!["wait".to_owned(); count]);
    let mut work = TaskWork { is_prediction_open: true, ..TaskWork::default() };
    work.record_prediction(None, false);
    work.record_prediction(Some(1), false);
    work.record_attempt(moves(1), "a".into());
    let check = AnswerCheck {
        task_checksum: 0,
        step_key: String::new(),
        variant: None,
        answer: moves(1),
        is_solved_elsewhere: false,
    };
    let cell = Cell { work: work.clone(), check: Some(check.clone()), ..Cell::default() };
    for finding in
        [ReplayVerdict::Solved, ReplayVerdict::WithoutMoves, ReplayVerdict::Missed(String::new())]
    {
        assert_eq!(cell.grade(&[(check.clone(), finding.into())].into()), Grade::Failed);
    }
    work.record_prediction(None, true);
    work.record_solution(moves(3), "a".into());
    work.record_prediction(Some(2), false);
    work.record_attempt(moves(2), "a".into());
    assert_eq!((work.solved, work.prediction, work.answer), (true, Some(1), Some(moves(3))));
}

#[test]
fn names_are_sanitized_and_never_become_csv_formulas() {
    assert_eq!(sanitize_name(" Ada\n\u{202e}Lovelace\t"), "Ada Lovelace");
    let directory = "a".repeat(200);
    assert_eq!(
        sanitize_path(&format!("{directory}/\u{202e}b\n.json")),
        format!("{directory}/ b .json")
    );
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
