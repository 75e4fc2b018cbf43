//! Parses conditions. It first expands their short forms, such as one key in place of a list.

use yaml_serde::value::{Tag, TaggedValue};
use yaml_serde::{Mapping, Value};

use super::options::{as_json, list, text, typed};
use super::text::{is_node, nodes};
use crate::condition::Condition;

const EXAMPLE: &str = "a condition, for example {leader: new} or {read: {key: /a, value: 1}}";
const NODE_PARTS: [&str; 7] =
    ["node", "leader", "down", "stopped", "cut", "follows", "uncommitted"];
const LEADERS: [&str; 4] = ["any", "none", "new", "changed"];

pub(super) fn condition(value: Value) -> Result<Condition, String> {
    let condition = typed(expand(value)?)?;
    check(&condition)?;
    Ok(condition)
}

/// Rejects parts about a command in a condition that selects no command.
fn check(condition: &Condition) -> Result<(), String> {
    let Condition { node, stdout, lines, prints, error, took_ms, .. } = condition;
    let is_about_text = stdout.is_some() || lines.is_some() || !prints.is_empty();
    let is_about_call = error.is_some() || took_ms.is_some();
    let is_about_command = node.is_some() || condition.fails || condition.runs || condition.ended;
    if is_about_text && condition.exec.is_none() {
        return Err("`exec` together with stdout, prints and lines".to_owned());
    }
    let is_selected = condition.has_request() || condition.exec.is_some() && !is_about_call;
    if (is_about_call || is_about_command) && !is_selected {
        return Err(
            "`read`, `write` or another request together with node, fails, error and runs".into()
        );
    }
    condition.parts().try_for_each(check)
}

fn expand(value: Value) -> Result<Value, String> {
    let Value::Mapping(mut parts) = value else { return Err(EXAMPLE.to_owned()) };
    if parts.is_empty() {
        return Err("a condition as well as `say`, for example {say: …, leader: new}".to_owned());
    }
    for (name, part) in &mut parts {
        let value = std::mem::take(part);
        *part = match name.as_str().unwrap_or_default() {
            "any" | "all" => list(value).into_iter().map(expand).collect::<Result<_, _>>()?,
            "not" => expand(value)?,
            "during" => Value::Sequence(list(value)),
            "prints" | "delete" => texts(value)?,
            "took_ms" | "delay_ms" | "revision" => bounds(value),
            "holds" => Value::String(looks(&value)?),
            "read" | "write" | "txn" | "watch" => request(value)?,
            name if NODE_PARTS.contains(&name) => node(name, value)?,
            _ => value,
        };
    }
    Ok(Value::Mapping(parts))
}

/// Expands a request. `true` stands for any request of the kind, and a text for its key.
fn request(value: Value) -> Result<Value, String> {
    let mut parts = match value {
        Value::Bool(true) => Mapping::new(),
        Value::Mapping(parts) => parts,
        key => Mapping::from_iter([("key".into(), key)]),
    };
    for (name, part) in &mut parts {
        let value = std::mem::take(part);
        *part = match name.as_str().unwrap_or_default() {
            "key" | "value" | "not_value" | "events" => texts(value)?,
            "count" | "from" | "progress" => bounds(value),
            "create_revision" | "mod_revision" | "version" => bounds(value),
            "writes" => by_key(value, texts)?,
            "guards" => by_key(value, |guard| Ok(token(guard)))?,
            _ => value,
        };
    }
    Ok(Value::Mapping(parts))
}

fn by_key(value: Value, expand: fn(Value) -> Result<Value, String>) -> Result<Value, String> {
    let Value::Mapping(keys) = value else {
        return Err("{writes: {/a: 1}, guards: {/a: unchanged}} for a transaction".to_owned());
    };
    let keys = keys.into_iter().map(|(key, value)| Ok((key, expand(value)?)));
    keys.collect::<Result<_, _>>().map(Value::Mapping)
}

/// A number in place of a guard is a fencing token.
fn token(value: Value) -> Value {
    match value {
        Value::Number(_) => Value::Tagged(TaggedValue { tag: Tag::new("token"), value }.into()),
        name => name,
    }
}

fn texts(value: Value) -> Result<Value, String> {
    list(value).into_iter().map(text).collect()
}

fn bounds(value: Value) -> Value {
    match value {
        Value::Number(_) => {
            Mapping::from_iter([("min".into(), value.clone()), ("max".into(), value)]).into()
        }
        bounds => bounds,
    }
}

fn node(part: &str, value: Value) -> Result<Value, String> {
    let name = text(value)?;
    match is_node(&name) || part == "leader" && LEADERS.contains(&name.as_str()) {
        true => Ok(Value::String(name)),
        false => Err(format!("for {part} one of {}", nodes())),
    }
}

/// Converts a condition of `window.coracle.holds` to JSON.
fn looks(value: &Value) -> Result<String, String> {
    let is_known = |(name, look): (&Value, &Value)| match name.as_str() {
        Some("clients" | "messages") => look.is_sequence(),
        Some("keys" | "leases" | "watches" | "log" | "state" | "events") => look.is_mapping(),
        _ => false,
    };
    match value.as_mapping() {
        Some(looks) if !looks.is_empty() && looks.iter().all(is_known) => as_json(value),
        _ => Err("for holds {keys: {prefix: /a, count: 2}}, or the same with leases, watches, \
                  log, state or events, or {clients: [{id: 11, status: holding}]}"
            .to_owned()),
    }
}
