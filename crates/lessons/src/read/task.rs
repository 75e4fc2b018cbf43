//! Parses the block `coracle`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use yaml_serde::Value;

use super::condition::condition;
use super::options::{Options, list, text, typed};
use super::script::script;
use super::text::inline;
use super::{Problem, challenge, exercise, json};
use crate::condition::Condition;
use crate::lesson::{Discovery, Goal, PICTURES_MAX, Picture, Prediction, Stop, Task, Text};
use crate::script::{Instruction, runs_on};
use crate::symbol::{Focus, Symbol};

const MARK: &str = "#|";
const KNOWN: &str = "step, setup, incident, do, show, predict, goal, advice, stuck, wait, hint, \
                     solution, mistake, play, expect, outputs, challenge, exercise, discover, \
                     symbols, focus";
/// The options that only a step with a goal can have.
const OF_GOALS: &[&str] =
    &["challenge", "predict", "goal", "advice", "stuck", "wait", "hint", "solution", "mistake"];
const ID: &str =
    "a name for links, of lowercase letters, digits and hyphens, for example stale-read";
const GOAL: &str = "what is to be reached, in words and as a condition, for example \
                    {say: Get a new leader elected, leader: new}";
const PREDICT: &str = "{question: …, choices: [one, two], right: 2}";

/// Parses a block that begins at `line` of the lesson. Returns the step's name and its task.
pub(super) fn read(line: usize, code: &str, problems: &mut Vec<Problem>) -> Option<(String, Task)> {
    let mut yaml = String::new();
    for (number, text) in code.lines().enumerate() {
        match text.strip_prefix(MARK) {
            Some(option) => yaml.push_str(option.strip_prefix(' ').unwrap_or(option)),
            None if text.trim().is_empty() => {}
            None => {
                let text = "every line of a `coracle` block must start with `#| `";
                problems.push(Problem::new(line + number, text));
            }
        }
        yaml.push('\n');
    }
    let mut options = Options::read(line, &yaml).map_err(|error| problems.push(error)).ok()?;
    let id = options.take("step", step_name, problems);
    if options.has("exercise") {
        let exercise = options.take("exercise", exercise::read, problems);
        let hints = options.take_if_there("hint", texts, problems).unwrap_or_default();
        options.end("step, exercise and hint in an exercise", problems);
        return Some((id.unwrap_or_default(), Task { exercise, hints, ..without_options() }));
    }
    if options.has("discover") {
        let task = Task {
            discovery: options.take("discover", discovery, problems),
            predict: options.take_if_there("predict", prediction, problems),
            hints: options.take_if_there("hint", texts, problems).unwrap_or_default(),
            // The page's own cluster is hidden, so the cheapest one will do.
            setup: json(&Setup { nodes: Some(1), ..Setup::default() }),
            ..Task::default()
        };
        options.end("step, discover, predict and hint in a discovery step", problems);
        return Some((id.unwrap_or_default(), task));
    }
    let setup = options.take_if_there("setup", setup, problems);
    let is_first = setup.is_some() || options.has("do");
    let mut task = Task {
        setup: setup.unwrap_or_else(|| json(&Setup::default())),
        incident: options.take_if_there("incident", incident, problems),
        scene: options.take_if_there("do", scene, problems).unwrap_or_default(),
        show: options.take_if_there("show", pictures, problems).unwrap_or_default(),
        symbols: options.take_if_there("symbols", symbols, problems),
        focus: options.take_if_there("focus", focus, problems).unwrap_or_default(),
        ..Task::default()
    };
    // A step without these options is only read.
    if OF_GOALS.iter().any(|name| options.has(name)) {
        task.predict = options.take_if_there("predict", prediction, problems);
        task.goals = options.take("goal", goals, problems).unwrap_or_default();
        task.advice = options.take_if_there("advice", goals, problems).unwrap_or_default();
        task.stuck = options.take_if_there("stuck", goals, problems).unwrap_or_default();
        task.wait = options.take_if_there("wait", conditions, problems).unwrap_or_default();
        task.hints = options.take_if_there("hint", texts, problems).unwrap_or_default();
        task.challenge = options.take_if_there("challenge", challenge::read, problems);
        let script = |value| match &task.challenge {
            Some(rules) => challenge::names(rules, value),
            None => script(value),
        };
        task.solution = options.take("solution", script, problems).unwrap_or_default();
        task.mistake = options.take("mistake", script, problems).unwrap_or_default();
        if options.take_if_there("play", Ok, problems).is_some() {
            problems.push(Problem::new(
                line,
                "a step with `play` has no goal: split it into two steps",
            ));
        }
    } else if let Some(script) = options.take_if_there("play", script, problems) {
        let expected = options.take_if_there("expect", condition, problems).unwrap_or_default();
        let outputs = options.take_if_there("outputs", typed, problems);
        task.stop = Some(Stop { is_first, script, expected, outputs });
    }
    options.end(KNOWN, problems);
    Some((id.unwrap_or_default(), task))
}

/// The task of a step that has no block.
pub(super) fn without_options() -> Task {
    Task { setup: json(&Setup::default()), ..Task::default() }
}

pub(super) fn step_name(value: Value) -> Result<String, String> {
    let is_of_name =
        |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '-';
    text(value).ok().filter(|name| name.chars().all(is_of_name)).ok_or_else(|| ID.to_owned())
}

fn discovery(value: Value) -> Result<Discovery, String> {
    typed(value).map_err(|_| "`timeouts` or `majorities`".to_owned())
}

fn incident(value: Value) -> Result<BTreeMap<String, Vec<String>>, String> {
    let wanted = || "{}, or details with their choices: {key: [/a, /b]}".to_owned();
    let Value::Mapping(details) = value else { return Err(wanted()) };
    let detail = |(name, choices)| {
        let choices: Vec<String> = list(choices).into_iter().map(text).collect::<Result<_, _>>()?;
        if choices.is_empty() { Err(wanted()) } else { Ok((text(name)?, choices)) }
    };
    details.into_iter().map(detail).collect()
}

fn pictures(value: Value) -> Result<Vec<Picture>, String> {
    let wanted = format!("1 to {PICTURES_MAX} different pictures, for example [leases, watchers]");
    let pictures: Vec<Picture> =
        typed(Value::Sequence(list(value))).map_err(|error| format!("{wanted}; {error}"))?;
    let is_repeated = |at: usize| pictures[..at].contains(&pictures[at]);
    match (1..=PICTURES_MAX).contains(&pictures.len()) && !(0..pictures.len()).any(is_repeated) {
        true => Ok(pictures),
        false => Err(wanted),
    }
}

fn symbols(value: Value) -> Result<Vec<Symbol>, String> {
    let wanted = "a list such as [you, roles, logs]";
    typed(Value::Sequence(list(value))).map_err(|error| format!("{wanted}; {error}"))
}

fn focus(value: Value) -> Result<Focus, String> {
    typed(value)
        .map_err(|error| format!("{{nodes: [1, 2], part: logs}}, or just one of the two; {error}"))
}

/// Parses a script without commands that run until they are interrupted.
fn scene(value: Value) -> Result<Vec<Instruction>, String> {
    let script = script(value)?;
    let is_endless = |instruction: &Instruction| match instruction {
        Instruction::Exec(command) => runs_on(&command.line),
        instruction => matches!(instruction, Instruction::Stop(_)),
    };
    match script.iter().any(is_endless) {
        true => Err("commands that exit on their own, not `watch` or `lock`".to_owned()),
        false => Ok(script),
    }
}

/// The settings of a step's cluster, with the names and defaults of `window.coracle.start`. Only
/// the disks are in memory by default, so that a lesson does not change the visitor's own cluster.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Setup {
    #[serde(skip_serializing_if = "Option::is_none")]
    nodes: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seed: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    heartbeat_ms: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    election_ms: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    snapshot_count: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_latency_us: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    network: Option<Network>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tuning: Option<Tuning>,
    #[serde(skip_deserializing)]
    storage: Memory,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "snake_case")]
enum Memory {
    #[default]
    Memory,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Network {
    delay_us: u32,
    #[serde(default)]
    jitter_us: u32,
    #[serde(default)]
    loss_ppm: u32,
    #[serde(default)]
    duplicate_ppm: u32,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Tuning {
    #[serde(skip_serializing_if = "Option::is_none")]
    quota_bytes: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pre_vote: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease_reads: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    loses_unsynced: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    low_limits: Option<bool>,
}

fn setup(mut value: Value) -> Result<String, String> {
    // Seeds are texts, because JavaScript's numbers are exact only up to 2^53.
    if let Some(seed) = value.get_mut("seed")
        && let Ok(text) = text(seed.clone())
    {
        *seed = Value::String(text);
    }
    let example = "{nodes: 3, seed: \"7\"}";
    let setup: Setup = typed(value).map_err(|error| format!("{example}; {error}"))?;
    let is_seed = |seed: &String| seed.parse::<u64>().is_ok();
    match setup.nodes.unwrap_or(1) {
        1..=9 if setup.seed.as_ref().is_none_or(is_seed) => Ok(json(&setup)),
        1..=9 => Err("a seed that is a number".to_owned()),
        _ => Err("1 to 9 nodes".to_owned()),
    }
}

pub(super) fn formatted(value: Value) -> Result<Vec<Text>, String> {
    inline(&text(value)?)
}

pub(super) fn texts(value: Value) -> Result<Vec<Vec<Text>>, String> {
    list(value).into_iter().map(formatted).collect()
}

fn goals(value: Value) -> Result<Vec<Goal>, String> {
    let goal = |value: Value| {
        let Value::Mapping(mut parts) = value else { return Err(GOAL.to_owned()) };
        let say = parts.remove("say").ok_or_else(|| GOAL.to_owned())?;
        let any_order = parts.remove("any_order").map_or(Ok(false), typed)?;
        Ok(Goal { say: formatted(say)?, when: condition(Value::Mapping(parts))?, any_order })
    };
    list(value).into_iter().map(goal).collect()
}

fn conditions(value: Value) -> Result<Vec<Condition>, String> {
    list(value).into_iter().map(condition).collect()
}

fn prediction(value: Value) -> Result<Prediction, String> {
    let Value::Mapping(mut parts) = value else { return Err(PREDICT.to_owned()) };
    let why = parts.remove("why").map(formatted).transpose()?.unwrap_or_default();
    let mut part = |name| parts.remove(name).ok_or_else(|| PREDICT.to_owned());
    let question = formatted(part("question")?)?;
    let choices: Vec<Vec<Text>> = texts(part("choices")?)?;
    let right = part("right")?.as_u64().unwrap_or(0) as usize;
    if choices.len() < 2 || !(1..=choices.len()).contains(&right) || !parts.is_empty() {
        return Err(format!("{PREDICT}; `right` is the number of a choice, from 1"));
    }
    Ok(Prediction { question, choices, right: right - 1, why })
}
