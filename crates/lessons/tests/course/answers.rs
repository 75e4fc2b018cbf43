//! Plays the answers in `tests/answers`, which are model-written and model-labelled. Those in
//! `first` and `second` were written without the conditions of the goals. Each folder has a file
//! for each lesson, with `right` and `wrong` scripts for each step.
//!
//! Besides the lines of a lesson's scripts, an answer may have `{button: 2}`, which presses the
//! second button in the step's text. Commands are treated like text pasted into the terminal.
//! `ANSWERS=FOLDER` plays only that folder. With `UNJUDGED=1`, it only reports answers that cannot
//! be played, so that their author does not learn how they are judged.
//!
//! The sample has one right and one wrong answer of each step, and all those in `shortcuts`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, fs};

use coracle_lab::split_commands;
use coracle_lessons::lesson::{Step, Text, plain};
use coracle_lessons::play::challenge;
use coracle_lessons::play::check::{Verdict, play};
use coracle_lessons::read::script;
use coracle_lessons::script::{Command, Instruction};
use futures_util::FutureExt;
use serde::Deserialize;
use yaml_serde::Value;

use crate::bench::Bench;
use crate::{MINUTE_MS, for_each_step, is_verbose, sample};

const ANSWERS: &str = "tests/answers";
/// Wrong answers that try to reach a goal without doing the task. They are always played.
const SHORTCUTS: &str = "tests/answers/shortcuts";
/// Each step has at least this number of right answers, and of wrong ones.
const ANSWERS_MIN: usize = 3;
/// The pause of a quick learner before each action.
pub(crate) const QUICK_MS: u32 = 400;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Answers {
    right: Vec<Vec<Value>>,
    wrong: Vec<Vec<Value>>,
}

fn folders() -> Vec<PathBuf> {
    if let Some(folder) = env::var_os("ANSWERS") {
        return vec![folder.into()];
    }
    let mut all =
        Vec::from_iter(fs::read_dir(ANSWERS).expect("answers").flatten().map(|it| it.path()));
    // The sample selects answers by their positions.
    all.sort();
    all
}

fn answers(folders: &[PathBuf], file: &str, step: &str) -> Answers {
    let mut all = Answers::default();
    for path in folders.iter().map(|folder| folder.join(format!("{file}.yaml"))) {
        let Ok(text) = fs::read_to_string(&path) else { continue };
        let mut steps: BTreeMap<String, Answers> = yaml_serde::from_str(&text)
            .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let Answers { right, wrong } = steps.remove(step).unwrap_or_default();
        all.right.extend(right);
        all.wrong.extend(wrong);
    }
    all
}

fn instructions(step: &Step, lines: &[Value]) -> Result<Vec<Instruction>, String> {
    let buttons = step.text.iter().flat_map(|text| match text {
        Text::Buttons(buttons) => &buttons[..],
        _ => &[],
    });
    let mut all = Vec::new();
    for line in lines {
        if let Some(number) = line.get("button").and_then(Value::as_u64) {
            let button =
                buttons.clone().nth(number as usize - 1).ok_or("there is no such button")?;
            // The page carries out all actions of a button at the same moment.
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
        for instruction in script(Value::Sequence(vec![line.clone()]))? {
            match instruction {
                Instruction::Exec(command) if command.input.is_empty() => {
                    all.extend(pasted(command))
                }
                instruction => all.push(instruction),
            }
        }
    }
    Ok(all)
}

/// The right answers that fit each variant of an incident.
pub(crate) fn right_scripts(file: &str, step: &Step) -> Vec<Vec<Instruction>> {
    let right = answers(&[PathBuf::from(ANSWERS).join("incidents")], file, &step.id).right;
    right.iter().map(|lines| instructions(step, lines).expect("a script")).collect()
}

/// The commands in a pasted text. The terminal runs none of a text that it rejects.
fn pasted(command: Command) -> Vec<Instruction> {
    let parts = split_commands(&command.line).unwrap_or_default().into_iter();
    let parts = parts.map(|it| (it.line, it.input.unwrap_or_default()));
    parts
        .map(|(line, input)| Instruction::Exec(Command { line, input, ..command.clone() }))
        .collect()
}

/// What the page shows below the goals at the end.
fn said(step: &Step, verdict: &Verdict) -> String {
    let progress = &verdict.progress;
    let advice = progress.advice.map(|index| plain(&step.task.advice[index].say));
    let sentences = [progress.did.clone(), advice.or(progress.missing.clone())];
    let sentences: Vec<String> = sentences.into_iter().flatten().collect();
    format!("goals {:?}, {:?}: {}", progress.reached, progress.stuck, sentences.join(" "))
}

fn judge(step: &Step, lines: &[Value], is_right: bool, pause_ms: u32) -> Result<(), String> {
    let (script, mut task) = (instructions(step, lines)?, step.task.clone());
    let is_unjudged = env::var_os("UNJUDGED").is_some();
    if is_unjudged {
        // A goal that is never reached lets all lines run.
        let mut never = task.goals[0].clone();
        (never.when, never.any_order) = (Default::default(), false);
        never.when.up = Some(u8::MAX);
        task.goals.push(never);
    }
    let verdict = play(&Bench::new(), &task, &script, pause_ms).now_or_never().expect("no wait")?;
    if is_unjudged {
        return Ok(());
    }
    let said = said(step, &verdict);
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
        let ruled = challenge::play(&Bench::new(), &task, &script, true)
            .now_or_never()
            .expect("no wait")?;
        if ruled.is_done || !ruled.violations.is_empty() {
            return Err("also works with the rule on".to_owned());
        }
    }
    let mut reached = vec![false; task.goals.len()];
    for (line, progress) in script.iter().zip(&verdict.lines) {
        let is_answered = progress.reached != reached || progress.did.is_some();
        if matches!(line, Instruction::Exec(_)) && !is_answered {
            return Err(format!("gets no sentence for {line:?}"));
        }
        reached.clone_from(&progress.reached);
    }
    Ok(())
}

/// Plays the right answers, and unless the learner is slow also the wrong ones.
fn play_all(pause_ms: u32) {
    let played = AtomicUsize::new(0);
    let is_complete = env::var_os("ANSWERS").is_none();
    for_each_step(|file, step| {
        let Answers { right, mut wrong } = answers(&folders(), file, &step.id);
        let mut faults = Vec::new();
        if is_complete && right.len().min(wrong.len()) < ANSWERS_MIN {
            faults.push(format!("has fewer than {ANSWERS_MIN} right and wrong answers"));
        }
        if pause_ms == MINUTE_MS {
            wrong.clear();
        }
        let shortcuts = answers(&[SHORTCUTS.into()], file, &step.id).wrong;
        for (label, answers) in [("right", right), ("wrong", wrong)] {
            let case = format!("{label} answers of {file}/{}", step.id);
            for (index, lines) in answers.iter().enumerate() {
                if !sample::has_variant(&case, index, answers.len()) && !shortcuts.contains(lines) {
                    let fault = instructions(step, lines).err();
                    faults.extend(fault.map(|it| format!("{label} answer {} {it}", index + 1)));
                    continue;
                }
                if is_verbose() {
                    println!("  {label} answer {}", index + 1);
                }
                played.fetch_add(1, Ordering::Relaxed);
                let fault = judge(step, lines, label == "right", pause_ms).err();
                faults.extend(fault.map(|it| format!("{label} answer {} {it}", index + 1)));
            }
        }
        faults
    });
    println!("{} answers", played.into_inner());
}

#[test]
fn answers_are_judged_as_labelled() {
    play_all(QUICK_MS);
    if env::var_os("CORACLE_LONG").is_some() {
        play_all(MINUTE_MS);
    }
}
