//! Parses the `challenge` option.

use yaml_serde::Value;

use super::options::{as_json, into_list, parse_string};
use super::task::{parse_inline_text, parse_step_id};
use super::yaml::Decimals;
use super::{json, parse_script};
use crate::lesson::{Challenge, Move};
use crate::script::Instruction;

const EXAMPLE: &str = "{turn_ms: 3000, moves: {crash: {say: Crash node, for: [1, 2], do: {crash: \
                       $1}}, wait: {say: Wait}}}, and optionally `rule_off` with `rule_on`";
const MOVES_MAX: usize = 60;
/// Size limits for a move's `do` script, and for each `for` value substituted into it.
const SCRIPT_BYTES_MAX: usize = 4_096;
const FOR_VALUE_BYTES_MAX: usize = 100;
const TURN_MS_MAX: u64 = 60_000;

pub(super) fn read(value: Value) -> Result<Challenge, String> {
    let Value::Mapping(mut parts) = value else { return Err(EXAMPLE.into()) };
    let Some(Value::Mapping(groups)) = parts.remove("moves") else { return Err(EXAMPLE.into()) };
    let Some(turn_ms @ 1..=TURN_MS_MAX) = parts.remove("turn_ms").and_then(|it| it.as_u64()) else {
        return Err(format!("a `turn_ms` from 1 to {TURN_MS_MAX}"));
    };
    let mut moves = Vec::new();
    for (name, group) in groups {
        let name = parse_step_id(name)?;
        moves.extend(
            expand_move_group(&name, group)
                .map_err(|expected| format!("for the move {name}: {expected}"))?,
        );
        if moves.len() > MOVES_MAX {
            break;
        }
    }
    let rule_off = parts.remove("rule_off").map(parse_script).transpose()?.unwrap_or_default();
    let rule_on = parts.remove("rule_on").map(parse_inline_text).transpose()?.unwrap_or_default();
    match () {
        () if !(1..=MOVES_MAX).contains(&moves.len()) => Err(format!("1 to {MOVES_MAX} moves")),
        () if !parts.is_empty() || rule_off.is_empty() != rule_on.is_empty() => Err(EXAMPLE.into()),
        () => Ok(Challenge { turn_ms: turn_ms as u32, moves, rule_off, rule_on }),
    }
}

/// Creates one move for each choice in `for`, substituting its values for `$1` and `$2` in the
/// script.
fn expand_move_group(name: &str, group: Value) -> Result<Vec<Move>, String> {
    let Value::Mapping(mut parts) = group else { return Err(EXAMPLE.into()) };
    let say = parse_string(parts.remove("say").ok_or(EXAMPLE)?)?;
    let choices = parts.remove("for").map_or(vec![Value::Sequence(Vec::new())], into_list);
    let lines = parts.remove("do").map(into_list).unwrap_or_default();
    let template = as_json(lines.into(), Decimals::Numbers).map_err(|_| EXAMPLE)?;
    if !parts.is_empty() || choices.len() > MOVES_MAX {
        return Err(EXAMPLE.into());
    }
    if template.len() > SCRIPT_BYTES_MAX {
        return Err(format!("a shorter `do`, of at most {SCRIPT_BYTES_MAX} bytes"));
    }
    let one = |choice: Value| {
        let (mut filled, mut words) = (template.clone(), vec![name.to_owned()]);
        for value in into_list(choice).into_iter().take(2) {
            let (placeholder, word) = (format!("${}", words.len()), parse_step_id(value.clone())?);
            if word.len() > FOR_VALUE_BYTES_MAX {
                return Err(format!(
                    "a shorter word in `for`, of at most {FOR_VALUE_BYTES_MAX} characters"
                ));
            }
            let argument = as_json(value, Decimals::Strings)?;
            filled = filled.replace(&json(&placeholder), &argument).replace(&placeholder, &word);
            words.push(word);
        }
        let script = parse_script(yaml_serde::from_str(&filled).map_err(|it| it.to_string())?)?;
        Ok(Move { name: words.join("-"), say: say.clone(), choice: words[1..].join("–"), script })
    };
    choices.into_iter().map(one).collect()
}

/// Parses a script whose lines are names of moves.
pub(super) fn parse_move_script(
    challenge: &Challenge,
    value: Value,
) -> Result<Vec<Instruction>, String> {
    let known: Vec<&str> = challenge.moves.iter().map(|it| it.name.as_str()).collect();
    match into_list(value.clone())
        .iter()
        .all(|it| it.as_str().is_some_and(|it| known.contains(&it)))
    {
        true => parse_script(value),
        false => Err(format!("a list of these moves: {}", known.join(", "))),
    }
}
