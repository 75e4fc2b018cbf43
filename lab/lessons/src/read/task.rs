//! Parses a step's `coracle` block.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use yaml_serde::Value;

use super::condition::parse_condition;
use super::options::{Options, deserialize, into_list, parse_literal, parse_string};
use super::script::parse_script;
use super::text::parse_inline;
use super::{Problem, challenge, exercise, json};
use crate::condition::Condition;
use crate::lesson::{Discovery, Goal, PICTURES_MAX, Picture, Prediction, Stop, Task, Text};
use crate::script::{Instruction, runs_until_interrupted};
use crate::symbol::{Focus, Symbol};

const OPTION_PREFIX: &str = "#|";
const KNOWN_OPTIONS: &str = "step, setup, incident, do, show, predict, goal, advice, stuck, wait, \
                     hint, solution, mistake, play, expect, outputs, challenge, exercise, \
                     discover, symbols, focus";
/// The options that only a step with a goal can have.
const GOAL_OPTIONS: &[&str] =
    &["challenge", "predict", "goal", "advice", "stuck", "wait", "hint", "solution", "mistake"];
/// The size of a cluster whose `setup` has no `nodes`.
pub(super) const DEFAULT_NODES: u8 = 3;
const STEP_ID_USAGE: &str =
    "a name for links, of lowercase letters, digits and hyphens, for example stale-read";
const GOAL_USAGE: &str = "what is to be reached, in words and as a condition, for example \
                    {say: Get a new leader elected, leader: new}";
const PREDICT_USAGE: &str = "{question: …, choices: [one, two], right: 2}";

/// Parses a block that starts at `line` of the lesson. Returns the step's ID and its task.
pub(super) fn read(line: usize, code: &str, problems: &mut Vec<Problem>) -> Option<(String, Task)> {
    let mut yaml = String::new();
    for (number, text) in code.lines().enumerate() {
        match text.strip_prefix(OPTION_PREFIX) {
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
    let id = options.take("step", parse_step_id, problems);
    if options.has("exercise") {
        let exercise = options.take("exercise", exercise::read, problems);
        let hints = options.take_optional("hint", parse_inline_texts, problems).unwrap_or_default();
        options.reject_unknown("step, exercise and hint in an exercise", problems);
        return Some((id.unwrap_or_default(), Task { exercise, hints, ..default_task() }));
    }
    if options.has("discover") {
        let task = Task {
            discovery: options.take("discover", parse_discovery, problems),
            predict: options.take_optional("predict", parse_prediction, problems),
            hints: options.take_optional("hint", parse_inline_texts, problems).unwrap_or_default(),
            // A discovery step does not display the web UI's cluster, so use a single node, which
            // is cheapest.
            setup: json(&Setup { nodes: Some(1), ..Setup::default() }),
            ..Task::default()
        };
        options.reject_unknown("step, discover, predict and hint in a discovery step", problems);
        return Some((id.unwrap_or_default(), task));
    }
    let setup = options.take_optional("setup", parse_setup, problems);
    let is_first = setup.is_some() || options.has("do");
    let mut task = Task {
        setup: setup.unwrap_or_else(|| json(&Setup::default())),
        incident: options.take_optional("incident", parse_incident, problems),
        scene: options.take_optional("do", parse_setup_script, problems).unwrap_or_default(),
        show: options.take_optional("show", parse_pictures, problems).unwrap_or_default(),
        symbols: options.take_optional("symbols", parse_symbols, problems),
        focus: options.take_optional("focus", parse_focus, problems).unwrap_or_default(),
        ..Task::default()
    };
    // Without any of these options, the step has no goals: it is a reading step or a story step.
    if GOAL_OPTIONS.iter().any(|name| options.has(name)) {
        task.predict = options.take_optional("predict", parse_prediction, problems);
        task.goals = options.take("goal", parse_goals, problems).unwrap_or_default();
        task.advice = options.take_optional("advice", parse_goals, problems).unwrap_or_default();
        task.stuck = options.take_optional("stuck", parse_goals, problems).unwrap_or_default();
        task.wait = options.take_optional("wait", parse_conditions, problems).unwrap_or_default();
        task.hints =
            options.take_optional("hint", parse_inline_texts, problems).unwrap_or_default();
        task.challenge = options.take_optional("challenge", challenge::read, problems);
        let script = |value| match &task.challenge {
            Some(rules) => challenge::parse_move_script(rules, value),
            None => parse_script(value),
        };
        task.solution = options.take("solution", script, problems).unwrap_or_default();
        task.mistake = options.take("mistake", script, problems).unwrap_or_default();
        if options.take_optional("play", Ok, problems).is_some() {
            problems.push(Problem::new(
                line,
                "a step with `play` has no goal: split it into two steps",
            ));
        }
    } else if let Some(script) = options.take_optional("play", parse_script, problems) {
        let expected =
            options.take_optional("expect", parse_condition, problems).unwrap_or_default();
        let outputs = options.take_optional("outputs", deserialize, problems);
        task.stop = Some(Stop { is_first, script, expected, outputs });
    }
    options.reject_unknown(KNOWN_OPTIONS, problems);
    Some((id.unwrap_or_default(), task))
}

/// The task of a step that has no `coracle` block.
pub(super) fn default_task() -> Task {
    Task { setup: json(&Setup::default()), ..Task::default() }
}

pub(super) fn parse_step_id(value: Value) -> Result<String, String> {
    let is_name_char =
        |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '-';
    parse_string(value)
        .ok()
        .filter(|name| name.chars().all(is_name_char))
        .ok_or_else(|| STEP_ID_USAGE.to_owned())
}

fn parse_discovery(value: Value) -> Result<Discovery, String> {
    deserialize(value).map_err(|_| "`timeouts` or `majorities`".to_owned())
}

fn parse_incident(value: Value) -> Result<BTreeMap<String, Vec<String>>, String> {
    let usage = || "{}, or details with their choices: {key: [/a, /b]}".to_owned();
    let Value::Mapping(details) = value else { return Err(usage()) };
    let detail = |(name, choices)| {
        let choices: Vec<String> =
            into_list(choices).into_iter().map(parse_literal).collect::<Result<_, _>>()?;
        if choices.is_empty() { Err(usage()) } else { Ok((parse_string(name)?, choices)) }
    };
    details.into_iter().map(detail).collect()
}

fn parse_pictures(value: Value) -> Result<Vec<Picture>, String> {
    let usage = format!("1 to {PICTURES_MAX} different pictures, for example [leases, watchers]");
    let pictures: Vec<Picture> = deserialize(Value::Sequence(into_list(value)))
        .map_err(|error| format!("{usage}; {error}"))?;
    let is_repeated = |at: usize| pictures[..at].contains(&pictures[at]);
    match (1..=PICTURES_MAX).contains(&pictures.len()) && !(0..pictures.len()).any(is_repeated) {
        true => Ok(pictures),
        false => Err(usage),
    }
}

fn parse_symbols(value: Value) -> Result<Vec<Symbol>, String> {
    let usage = "a list such as [you, roles, logs]";
    deserialize(Value::Sequence(into_list(value))).map_err(|error| format!("{usage}; {error}"))
}

fn parse_focus(value: Value) -> Result<Focus, String> {
    deserialize(value)
        .map_err(|error| format!("{{nodes: [1, 2], part: logs}}, or just one of the two; {error}"))
}

/// Parses the setup script in `do`, which must not contain commands that run until interrupted.
fn parse_setup_script(value: Value) -> Result<Vec<Instruction>, String> {
    let script = parse_script(value)?;
    let is_endless = |instruction: &Instruction| match instruction {
        Instruction::Exec(command) => runs_until_interrupted(&command.line),
        instruction => matches!(instruction, Instruction::Stop(_)),
    };
    match script.iter().any(is_endless) {
        true => Err("commands that exit on their own, not `watch` or `lock`".to_owned()),
        false => Ok(script),
    }
}

/// The settings of a step's cluster, with the names and defaults of `window.coracle.start`. The one
/// exception is that disks are in memory, so that a lesson does not modify the cluster saved in the
/// user's browser.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Setup {
    #[serde(skip_serializing_if = "Option::is_none")]
    nodes: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seed: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    successors: Option<Vec<u8>>,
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
    storage: MemoryStorage,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "snake_case")]
enum MemoryStorage {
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

fn parse_setup(mut value: Value) -> Result<String, String> {
    // Seeds are passed as strings, because JavaScript numbers are exact only up to 2^53.
    if let Some(seed) = value.get_mut("seed")
        && let Some(number) = seed.as_u64()
    {
        *seed = Value::String(number.to_string());
    }
    let example = "{nodes: 3, seed: \"7\"}";
    let setup: Setup = deserialize(value).map_err(|error| format!("{example}; {error}"))?;
    let is_seed = |seed: &String| seed.parse::<u64>().is_ok();
    let nodes = setup.nodes.unwrap_or(DEFAULT_NODES);
    let mut named = setup.leader.iter().chain(setup.successors.iter().flatten());
    match nodes {
        1..=9 if !named.all(|node| (1..=nodes).contains(node)) => {
            Err(format!("a `leader` and `successors` among the nodes 1 to {nodes}"))
        }
        1..=9 if setup.seed.as_ref().is_none_or(is_seed) => Ok(json(&setup)),
        1..=9 => Err("a seed that is a number".to_owned()),
        _ => Err("1 to 9 nodes".to_owned()),
    }
}

pub(super) fn parse_inline_text(value: Value) -> Result<Vec<Text>, String> {
    parse_inline(&parse_string(value)?)
}

pub(super) fn parse_inline_texts(value: Value) -> Result<Vec<Vec<Text>>, String> {
    into_list(value).into_iter().map(parse_inline_text).collect()
}

fn parse_goals(value: Value) -> Result<Vec<Goal>, String> {
    let goal = |value: Value| {
        let Value::Mapping(mut parts) = value else { return Err(GOAL_USAGE.to_owned()) };
        let say = parts.remove("say").ok_or_else(|| GOAL_USAGE.to_owned())?;
        let any_order = parts.remove("any_order").map_or(Ok(false), deserialize)?;
        Ok(Goal {
            say: parse_inline_text(say)?,
            when: parse_condition(Value::Mapping(parts))?,
            any_order,
        })
    };
    into_list(value).into_iter().map(goal).collect()
}

fn parse_conditions(value: Value) -> Result<Vec<Condition>, String> {
    into_list(value).into_iter().map(parse_condition).collect()
}

fn parse_prediction(value: Value) -> Result<Prediction, String> {
    let Value::Mapping(mut parts) = value else { return Err(PREDICT_USAGE.to_owned()) };
    let why = parts.remove("why").map(parse_inline_text).transpose()?.unwrap_or_default();
    let mut part = |name| parts.remove(name).ok_or_else(|| PREDICT_USAGE.to_owned());
    let question = parse_inline_text(part("question")?)?;
    let choice = |value| parse_inline_text(parse_literal(value)?.into());
    let choices: Vec<Vec<Text>> =
        into_list(part("choices")?).into_iter().map(choice).collect::<Result<_, _>>()?;
    let expected = part("right")?.as_u64().unwrap_or(0) as usize;
    if choices.len() < 2 || !(1..=choices.len()).contains(&expected) || !parts.is_empty() {
        return Err(format!("{PREDICT_USAGE}; `right` is the number of a choice, from 1"));
    }
    Ok(Prediction { question, choices, right: expected - 1, why })
}
