//! Plays the answers in `tests/answers`, which were written and labelled by a language model. Those
//! in `first` and `second` were written without seeing the goals' conditions. Each directory has
//! one file per lesson, with `right` and `wrong` scripts for each step.
//!
//! In addition to the usual script lines, an answer may contain `{button: 2}`, which presses the
//! second button in the step's text. Commands are treated like text pasted into the terminal.
//! `ANSWERS=DIR` plays only that directory. `UNJUDGED=1` reports only answers that cannot be
//! played, so that their author does not learn how they are judged.
//!
//! By default, the test plays one right and one wrong answer for each step, and all answers in
//! `shortcuts`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, fs};

use coracle_lab::split_commands;
use coracle_lessons::lesson::{Step, Text, plain_text};
use coracle_lessons::play::challenge;
use coracle_lessons::play::check::{ScriptVerdict, play};
use coracle_lessons::read::parse_script;
use coracle_lessons::script::{Command, Instruction};
use futures_util::FutureExt;
use serde::Deserialize;
use yaml_serde::Value;

use crate::bench::TestBench;
use crate::{SLOW_PAUSE_MS, for_each_step, is_verbose, sample};

const ANSWERS_DIR: &str = "tests/answers";
/// Wrong answers that try to reach a goal without doing the task. They are always played,
/// regardless of sampling.
const SHORTCUTS_DIR: &str = "tests/answers/shortcuts";
/// The minimum number of right answers, and of wrong answers, for each step.
const ANSWERS_MIN: usize = 3;
/// The simulated think time of a fast learner before each action.
pub(crate) const QUICK_PAUSE_MS: u32 = 400;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Answers {
    right: Vec<Vec<Value>>,
    wrong: Vec<Vec<Value>>,
}

fn answer_directories() -> Vec<PathBuf> {
    if let Some(directory) = env::var_os("ANSWERS") {
        return vec![directory.into()];
    }
    let mut all =
        Vec::from_iter(fs::read_dir(ANSWERS_DIR).expect("answers").flatten().map(|it| it.path()));
    // Sort, because the sample selects answers by position.
    all.sort();
    all
}

fn load_answers(directories: &[PathBuf], file: &str, step: &str) -> Answers {
    let mut all = Answers::default();
    for path in directories.iter().map(|directory| directory.join(format!("{file}.yaml"))) {
        let Ok(text) = fs::read_to_string(&path) else { continue };
        let mut steps: BTreeMap<String, Answers> = yaml_serde::from_str(&text)
            .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let Answers { right, wrong } = steps.remove(step).unwrap_or_default();
        all.right.extend(right);
        all.wrong.extend(wrong);
    }
    all
}

fn parse_instructions(step: &Step, lines: &[Value]) -> Result<Vec<Instruction>, String> {
    let buttons = step.text.iter().flat_map(|text| match text {
        Text::Buttons(buttons) => &buttons[..],
        _ => &[],
    });
    let mut all = Vec::new();
    for line in lines {
        if let Some(number) = line.get("button").and_then(Value::as_u64) {
            let button =
                buttons.clone().nth(number as usize - 1).ok_or("there is no such button")?;
            // The web UI executes all actions of a button simultaneously.
            let action = |instruction: &Instruction| match instruction {
                Instruction::Act(action) => Some(action.clone()),
                _ => None,
            };
            match button.1.iter().map(action).collect() {
                Some(actions) => all.push(Instruction::Acts(actions)),
                None => all.extend(button.1.clone()),
            }
            continue;
        }
        for instruction in parse_script(Value::Sequence(vec![line.clone()]))? {
            match instruction {
                Instruction::Exec(command) if command.input.is_empty() => {
                    all.extend(split_pasted(command))
                }
                instruction => all.push(instruction),
            }
        }
    }
    Ok(all)
}

/// The right answers that work for every variant of an incident.
pub(crate) fn right_scripts(file: &str, step: &Step) -> Vec<Vec<Instruction>> {
    let right = load_answers(&[PathBuf::from(ANSWERS_DIR).join("incidents")], file, &step.id).right;
    right.iter().map(|lines| parse_instructions(step, lines).expect("a script")).collect()
}

/// Splits pasted text into commands. Returns no commands if the terminal would reject the text.
fn split_pasted(command: Command) -> Vec<Instruction> {
    let parts = split_commands(&command.line).unwrap_or_default().into_iter();
    let parts = parts.map(|it| (it.line, it.input.unwrap_or_default()));
    parts
        .map(|(line, input)| Instruction::Exec(Command { line, input, ..command.clone() }))
        .collect()
}

/// The feedback that the web UI shows below the goals when the script has ended.
fn feedback(step: &Step, verdict: &ScriptVerdict) -> String {
    let progress = &verdict.progress;
    let advice = progress.advice.map(|index| plain_text(&step.task.advice[index].say));
    let messages =
        [progress.attempt_description.clone(), advice.or(progress.mismatch_reason.clone())];
    let messages: Vec<String> = messages.into_iter().flatten().collect();
    format!("goals {:?}, {:?}: {}", progress.reached, progress.stuck, messages.join(" "))
}

fn check_answer(step: &Step, lines: &[Value], is_right: bool, pause_ms: u32) -> Result<(), String> {
    let (script, mut task) = (parse_instructions(step, lines)?, step.task.clone());
    let is_unjudged = env::var_os("UNJUDGED").is_some();
    if is_unjudged {
        // Add an unreachable goal, so that every line of the script runs.
        let mut never = task.goals[0].clone();
        (never.when, never.any_order) = (Default::default(), false);
        never.when.up = Some(u8::MAX);
        task.goals.push(never);
    }
    let verdict =
        play(&TestBench::new(), &task, &script, pause_ms).now_or_never().expect("no wait")?;
    if is_unjudged {
        return Ok(());
    }
    let said = feedback(step, &verdict);
    if is_verbose() {
        println!("    => {said}");
    }
    if verdict.is_done != is_right {
        return Err(format!("is {}; {said}", if is_right { "refused" } else { "accepted" }));
    }
    if is_right && task.challenge.is_some() && script.len() < task.solution.len() {
        return Err("is shorter than the best known solution".to_owned());
    }
    if task.challenge.as_ref().is_some_and(|it| !it.rule_off.is_empty()) {
        let ruled = challenge::play(&TestBench::new(), &task, &script, true)
            .now_or_never()
            .expect("no wait")?;
        if ruled.is_done || !ruled.violations.is_empty() {
            return Err("also works with the rule on".to_owned());
        }
    }
    let mut reached = vec![false; task.goals.len()];
    for (line, progress) in script.iter().zip(&verdict.progress_by_line) {
        let has_feedback = progress.reached != reached || progress.attempt_description.is_some();
        if matches!(line, Instruction::Exec(_)) && !has_feedback {
            return Err(format!("gets no sentence for {line:?}"));
        }
        reached.clone_from(&progress.reached);
    }
    Ok(())
}

/// Plays the right answers with `pause_ms` before each action. Also plays the wrong answers, unless
/// the pause is that of a slow learner.
fn play_all(pause_ms: u32) {
    let played = AtomicUsize::new(0);
    let is_complete = env::var_os("ANSWERS").is_none();
    for_each_step(|file, step| {
        let Answers { right, mut wrong } = load_answers(&answer_directories(), file, &step.id);
        let mut failures = Vec::new();
        if is_complete && right.len().min(wrong.len()) < ANSWERS_MIN {
            failures.push(format!("has fewer than {ANSWERS_MIN} right and wrong answers"));
        }
        if pause_ms == SLOW_PAUSE_MS {
            wrong.clear();
        }
        let shortcuts = load_answers(&[SHORTCUTS_DIR.into()], file, &step.id).wrong;
        for (label, answers) in [("right", right), ("wrong", wrong)] {
            let case = format!("{label} answers of {file}/{}", step.id);
            for (index, lines) in answers.iter().enumerate() {
                if !sample::includes_variant(&case, index, answers.len())
                    && !shortcuts.contains(lines)
                {
                    let failure = parse_instructions(step, lines).err();
                    failures.extend(failure.map(|it| format!("{label} answer {} {it}", index + 1)));
                    continue;
                }
                if is_verbose() {
                    println!("  {label} answer {}", index + 1);
                }
                played.fetch_add(1, Ordering::Relaxed);
                let failure = check_answer(step, lines, label == "right", pause_ms).err();
                failures.extend(failure.map(|it| format!("{label} answer {} {it}", index + 1)));
            }
        }
        failures
    });
    println!("{} answers", played.into_inner());
}

#[test]
fn right_answers_pass_and_wrong_answers_fail() {
    play_all(QUICK_PAUSE_MS);
    if env::var_os("CORACLE_LONG").is_some() {
        play_all(SLOW_PAUSE_MS);
    }
}
