//! Parses conditions, after expanding shorthands such as a single key instead of a list.

use yaml_serde::value::{Tag, TaggedValue};
use yaml_serde::{Mapping, Value};

use super::options::{as_json, deserialize, into_list, parse_literal, parse_string};
use super::text::{is_node, valid_node_names};
use super::yaml::Decimals;
use crate::condition::Condition;

const EXAMPLE: &str = "a condition, for example {leader: new} or {read: {key: /a, value: 1}}";
const NODE_FIELDS: [&str; 7] =
    ["node", "leader", "down", "stopped", "cut", "follows", "uncommitted"];
const LEADER_KEYWORDS: [&str; 4] = ["any", "none", "new", "changed"];

pub(super) fn parse_condition(value: Value) -> Result<Condition, String> {
    let condition = deserialize(expand_shorthands(value)?)?;
    validate_modifiers(&condition)?;
    Ok(condition)
}

/// Rejects modifiers such as `fails` or `stdout` in a condition that does not select a command.
fn validate_modifiers(condition: &Condition) -> Result<(), String> {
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
    condition.subconditions().try_for_each(validate_modifiers)
}

fn expand_shorthands(value: Value) -> Result<Value, String> {
    let Value::Mapping(mut parts) = value else { return Err(EXAMPLE.to_owned()) };
    if parts.is_empty() {
        return Err("a condition as well as `say`, for example {say: …, leader: new}".to_owned());
    }
    for (name, part) in &mut parts {
        let value = take_value(name, part)?;
        *part = match name.as_str().unwrap_or_default() {
            "any" | "all" => {
                into_list(value).into_iter().map(expand_shorthands).collect::<Result<_, _>>()?
            }
            "not" => expand_shorthands(value)?,
            "during" => Value::Sequence(into_list(value)),
            "delete" => string_list(value)?,
            "prints" => literal_list(value)?,
            "exec" | "error" | "request" => parse_string(value)?.into(),
            "stdout" => parse_literal(value)?.into(),
            "took_ms" | "delay_ms" | "revision" => expand_bounds(value),
            "holds" => Value::String(holds_to_json(value)?),
            "read" | "write" | "txn" | "watch" => expand_request(value)?,
            name if NODE_FIELDS.contains(&name) => parse_node_name(name, value)?,
            _ => value,
        };
    }
    Ok(Value::Mapping(parts))
}

/// Expands a request condition. `true` matches any request of that kind, and a string is short for
/// its key.
fn expand_request(value: Value) -> Result<Value, String> {
    let mut parts = match value {
        any if any.as_bool() == Some(true) => Mapping::new(),
        Value::Mapping(parts) => parts,
        key => Mapping::from_iter([("key".into(), key)]),
    };
    for (name, part) in &mut parts {
        let value = take_value(name, part)?;
        *part = match name.as_str().unwrap_or_default() {
            "key" | "events" => string_list(value)?,
            "value" | "not_value" => literal_list(value)?,
            "absent" | "prefix" | "compares" if !value.is_bool() => parse_literal(value)?.into(),
            "count" | "from" | "progress" => expand_bounds(value),
            "create_revision" | "mod_revision" | "version" => expand_bounds(value),
            "writes" => expand_per_key(value, literal_list)?,
            "guards" => expand_per_key(value, |guard| Ok(expand_token(guard)))?,
            _ => value,
        };
    }
    Ok(Value::Mapping(parts))
}

fn expand_per_key(
    value: Value,
    expand: fn(Value) -> Result<Value, String>,
) -> Result<Value, String> {
    let Value::Mapping(keys) = value else {
        return Err("{writes: {/a: 1}, guards: {/a: unchanged}} for a transaction".to_owned());
    };
    let keys = keys.into_iter().map(|(key, value)| Ok((key, expand(value)?)));
    keys.collect::<Result<_, _>>().map(Value::Mapping)
}

/// Expands the shorthand for a transaction guard: a bare number means a fencing token.
fn expand_token(value: Value) -> Value {
    match value.is_number() {
        true => Value::Tagged(TaggedValue { tag: Tag::new("token"), value }.into()),
        false => value,
    }
}

fn string_list(value: Value) -> Result<Value, String> {
    into_list(value).into_iter().map(parse_string).collect()
}

fn literal_list(value: Value) -> Result<Value, String> {
    into_list(value).into_iter().map(parse_literal).collect()
}

/// Takes a field's value. Null is an error, because it would drop the field from the condition.
fn take_value(name: &Value, part: &mut Value) -> Result<Value, String> {
    let name = name.as_str().unwrap_or_default();
    match std::mem::take(part) {
        Value::Null => Err(format!(
            "a value after `{name}`; quote `null`, `~`, and a string that contains a comma"
        )),
        value => Ok(value),
    }
}

fn expand_bounds(value: Value) -> Value {
    match value.is_number() {
        true => Mapping::from_iter([("min".into(), value.clone()), ("max".into(), value)]).into(),
        false => value,
    }
}

fn parse_node_name(part: &str, value: Value) -> Result<Value, String> {
    let name = parse_string(value)?;
    match is_node(&name) || part == "leader" && LEADER_KEYWORDS.contains(&name.as_str()) {
        true => Ok(Value::String(name)),
        false => Err(format!("for {part} one of {}", valid_node_names())),
    }
}

/// Converts a condition of `window.coracle.holds` to JSON.
fn holds_to_json(value: Value) -> Result<String, String> {
    let is_known = |(name, query): (&Value, &Value)| match name.as_str() {
        Some("clients" | "messages") => query.is_sequence(),
        Some("keys" | "leases" | "watches" | "log" | "state" | "events") => query.is_mapping(),
        _ => false,
    };
    match value.as_mapping() {
        Some(queries) if !queries.is_empty() && queries.iter().all(is_known) => {
            as_json(value, Decimals::Strings)
        }
        _ => Err("for holds {keys: {prefix: /a, count: 2}}, or the same with leases, watches, \
                  log, state or events, or {clients: [{id: 11, status: holding}]}"
            .to_owned()),
    }
}
