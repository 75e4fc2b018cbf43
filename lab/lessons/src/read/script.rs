//! Parses a lesson's YAML scripts into instructions.

use yaml_serde::{Mapping, Value};

use super::condition::parse_condition;
use super::options::{as_json, into_list, parse_string};
use super::text::{is_client, is_node, terminate_txn_input, valid_node_names};
use super::yaml::Decimals;
use crate::script::{Command, Instruction, NODE_PLACEHOLDERS};

/// The maximum virtual time by which one `run` instruction can advance the cluster.
const RUN_MS_MAX: u64 = 600_000;
/// How many times one instruction can repeat a command.
const REPEAT_COUNT_MAX: usize = 200;
const EXAMPLE: &str = "a list of commands, such as `put /a 1`, and of actions, such as \
                       {crash: leader}, {exec: get /a, node: follower}, {stop: watch}, {run: 1000} \
                       or {until: {leader: new}}";

/// The actions of `window.coracle.act`, each with its signature and an example. The signature has
/// one letter per argument: N a node, F a number, B a boolean, T `true`, O network changes, G
/// groups of nodes, X a fault, C a client, R a rule.
const ACTIONS: [(&str, &str, &str); 31] = [
    ("crash", "N", "leader"),
    ("kill", "N", "leader"),
    ("restart", "N", "old-leader"),
    ("pause", "N", "leader"),
    ("resume", "N", "old-leader"),
    ("isolate", "N", "leader"),
    ("lose_disk", "N", "follower"),
    ("tear_log", "N", "follower"),
    ("corrupt_log", "N", "follower"),
    ("damage_disk", "N", "follower"),
    ("fill_disk", "NB", "[leader, true]"),
    ("slow_disk", "NF", "[leader, 20]"),
    ("skew_clock", "NF", "[leader, 1.5]"),
    ("elect", "N", "follower"),
    ("transfer", "N", "follower"),
    ("cut", "NN", "[leader, follower]"),
    ("cut_one_way", "NN", "[leader, follower]"),
    ("mend", "NN", "[leader, follower]"),
    ("link", "NNO", "[leader, follower, {delay_ms: 100}]"),
    ("partition", "G", "[[leader], [follower, other-follower]]"),
    ("network", "O", "{delay_ms: 100}"),
    ("heal", "T", "true"),
    ("heal_network", "T", "true"),
    ("add_node", "T", "true"),
    ("add_learner", "T", "true"),
    ("promote", "N", "4"),
    ("remove_node", "N", "follower"),
    ("fault", "NX", "[follower, keep_copy]"),
    ("add_client", "C", "{name: web-1, does: {register: {key: /web/1, ttl: 10}}}"),
    ("remove_client", "N", "11"),
    ("rule_off", "R", "log_check"),
];

/// The programs that a simulated client can run.
const CLIENT_PROGRAMS: [&str; 9] =
    ["watch", "watch_only", "register", "lock", "elect", "copies", "mirrors", "orders", "cache"];

/// Parses a script.
///
/// # Errors
/// Returns a description of what was expected at the point of the error.
pub fn parse_script(value: Value) -> Result<Vec<Instruction>, String> {
    let mut script = Vec::new();
    for mut line in into_list(value) {
        let times = line.as_mapping_mut().and_then(|parts| parts.remove("times"));
        let times = times.map_or(Some(1), |times| times.as_u64()).unwrap_or(0) as usize;
        if !(1..=REPEAT_COUNT_MAX).contains(&times) {
            return Err(format!("`times: 10`, up to {REPEAT_COUNT_MAX}, together with `exec`"));
        }
        script.extend(std::iter::repeat_n(parse_instruction(line)?, times));
    }
    Ok(script)
}

fn parse_instruction(value: Value) -> Result<Instruction, String> {
    let mut parts = match value {
        Value::String(line) => {
            return Ok(Instruction::Exec(Command { line, ..Command::default() }));
        }
        Value::Mapping(parts) if !parts.is_empty() => parts,
        Value::Sequence(parts) => return simultaneous_actions(parts),
        _ => return Err(EXAMPLE.to_owned()),
    };
    if let Some(line) = parts.remove("exec") {
        return Ok(Instruction::Exec(parse_command(&parse_string(line)?, parts)?));
    }
    let mut parts = parts.into_iter();
    let (Some((name, value)), None) = (parts.next(), parts.next()) else {
        return Err("one action per line of a script: [{crash: 1}, {crash: 2}]".to_owned());
    };
    match name.as_str().unwrap_or_default() {
        "run" => match value.as_u64() {
            Some(millis @ 1..=RUN_MS_MAX) => Ok(Instruction::Run(millis as u32)),
            _ => Err(format!("{{run: 1000}}, in milliseconds, up to {RUN_MS_MAX}")),
        },
        "until" => Ok(Instruction::Until(parse_condition(value)?.into())),
        "stop" => Ok(Instruction::Stop(parse_string(value)?)),
        name => Ok(Instruction::Act(parse_action(name, value)?)),
    }
}

/// Parses a list of simultaneous actions.
fn simultaneous_actions(parts: Vec<Value>) -> Result<Instruction, String> {
    let action = |part: Value| match parse_instruction(part)? {
        Instruction::Act(action) => Ok(action),
        _ => Err("a list in a script has actions only: [{crash: 1}, {crash: 2}]".to_owned()),
    };
    parts.into_iter().map(action).collect::<Result<_, _>>().map(Instruction::Acts)
}

/// Parses the options of a command.
fn parse_command(line: &str, mut parts: Mapping) -> Result<Command, String> {
    let node = parts.remove("node").map(parse_node_name).transpose()?;
    let input = parts.remove("input").map(parse_string).transpose()?;
    let mut input: Vec<String> =
        input.iter().flat_map(|it| it.lines()).map(str::to_owned).collect();
    if line.starts_with("txn") {
        terminate_txn_input(&mut input);
    }
    match parts.is_empty() {
        true => Ok(Command { line: line.to_owned(), node, input }),
        false => Err("{exec: get /a, node: follower, input: …}".to_owned()),
    }
}

fn parse_node_name(value: Value) -> Result<String, String> {
    parse_string(value)
        .ok()
        .filter(|name| is_script_node(name))
        .ok_or_else(|| format!("a node: {}", valid_node_names()))
}

/// Whether a name can refer to a node in a script.
fn is_script_node(name: &str) -> bool {
    is_node(name) || NODE_PLACEHOLDERS.contains(&name)
}

/// Validates an action and converts it to JSON, leaving node names such as `leader` unresolved.
fn parse_action(name: &str, value: Value) -> Result<String, String> {
    let Some((_, signature, example)) = ACTIONS.iter().find(|(known, ..)| *known == name) else {
        let names: Vec<&str> = ACTIONS.iter().map(|(name, ..)| *name).collect();
        return Err(format!("{EXAMPLE}; there is no action {name}, only {}", names.join(", ")));
    };
    let wrong =
        || format!("for this action {{{name}: {example}}}; nodes are {}", valid_node_names());
    let parts = if signature.len() > 1 { into_list(value) } else { vec![value] };
    if parts.len() != signature.len() {
        return Err(wrong());
    }
    let parts = parts
        .into_iter()
        .zip(signature.chars())
        .map(|(part, signature)| action_argument(part, signature));
    let mut parts = parts.collect::<Option<Vec<Value>>>().ok_or_else(wrong)?;
    let value = if signature.len() > 1 { Value::Sequence(parts) } else { parts.remove(0) };
    // A client's keys and values are strings, and none of its settings is a decimal.
    let decimals = if *signature == "C" { Decimals::Strings } else { Decimals::Numbers };
    as_json(Mapping::from_iter([(name.into(), value)]).into(), decimals)
}

/// Validates one argument of an action against its signature letter. Node names are returned as
/// strings.
fn action_argument(value: Value, signature: char) -> Option<Value> {
    let all_nodes = |group: Value| {
        let Value::Sequence(names) = group else { return None };
        names.into_iter().map(|name| action_argument(name, 'N')).collect::<Option<Vec<_>>>()
    };
    match signature {
        'N' => parse_string(value)
            .ok()
            .filter(|it| is_script_node(it) || is_client(it))
            .map(Value::String),
        'R' => matches!(value.as_str(), Some("log_check" | "sync")).then_some(value),
        'F' => value.as_f64().is_some().then_some(value),
        'B' => value.is_bool().then_some(value),
        'T' => (value.as_bool() == Some(true)).then_some(value),
        'G' => {
            let Value::Sequence(groups) = value else { return None };
            let groups = groups.into_iter().map(|group| all_nodes(group).map(Value::Sequence));
            groups.collect::<Option<Vec<_>>>().map(Value::Sequence)
        }
        'O' => {
            let is_change = |(name, value): (&Value, &Value)| {
                let names = ["delay_ms", "jitter_ms", "loss", "duplicate"];
                value.as_f64().is_some() && name.as_str().is_some_and(|it| names.contains(&it))
            };
            let is_right = value.as_mapping().is_some_and(|map| map.iter().all(is_change));
            is_right.then_some(value)
        }
        'C' => {
            let does = value.get("does")?.as_mapping()?;
            let (program, _) = does.iter().next()?;
            let is_known = program.as_str().is_some_and(|name| CLIENT_PROGRAMS.contains(&name));
            (is_known && does.len() == 1).then_some(value)
        }
        _ => {
            let faults = ["keep_copy", "put_back"];
            let (name, count) = match &value {
                Value::Mapping(map) if map.len() == 1 => map.iter().next()?,
                name => (name, &Value::Null),
            };
            let name = name.as_str()?;
            let is_counted = ["power_loss", "disk_error", "flip_bit"].contains(&name);
            let is_right = if is_counted { count.is_u64() } else { faults.contains(&name) };
            is_right.then_some(value)
        }
    }
}

#[cfg(all(test, feature = "play"))]
mod tests {
    use coracle_lab::protocol::Action;

    use super::*;

    #[test]
    fn every_action_example_is_valid_in_the_laboratory() {
        for (name, _, example) in ACTIONS {
            let value: Value = yaml_serde::from_str(example).unwrap();
            let text = parse_action(name, value).unwrap();
            let text = ["leader", "old-leader", "follower", "other-follower", "4", "11"]
                .iter()
                .fold(text, |text, node| text.replace(&format!("\"{node}\""), "2"));
            let read: Result<Action, _> = serde_json::from_str(&text);
            assert!(read.is_ok(), "{name}: {text}: {read:?}");
        }
    }
}
