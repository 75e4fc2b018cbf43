//! Parses the argument of `act`, which has one property per action, and builds the error messages.

use coracle_lab::protocol::Action;
use serde_json::Value;

/// All actions that `act` accepts, each with an example of its value.
const ACTIONS: [(&str, &str); 31] = [
    ("crash", "2"),
    ("kill", "2"),
    ("restart", "2"),
    ("pause", "2"),
    ("resume", "2"),
    ("isolate", "2"),
    ("lose_disk", "2"),
    ("tear_log", "2"),
    ("corrupt_log", "2"),
    ("damage_disk", "2"),
    ("fill_disk", "[2, true]"),
    ("slow_disk", "[2, 20]"),
    ("skew_clock", "[2, 1.5]"),
    ("elect", "2"),
    ("transfer", "2"),
    ("cut", "[1, 3]"),
    ("cut_one_way", "[1, 3]"),
    ("mend", "[1, 3]"),
    ("link", r#"[1, 3, {"delay_ms": 100, "loss": 0.1}]"#),
    ("partition", "[[1, 2], [3]]"),
    ("network", r#"{"delay_ms": 10, "jitter_ms": 4, "loss": 0.1, "duplicate": 0}"#),
    ("heal", "true"),
    ("heal_network", "true"),
    ("add_node", "true"),
    ("add_learner", "true"),
    ("promote", "4"),
    ("remove_node", "4"),
    ("add_client", r#"{"name": "A", "does": {"watch": {"prefix": "/a"}}}"#),
    ("remove_client", "11"),
    ("drop_message", "\"17\""),
    ("delay_message", "[\"17\", 50]"),
];

/// The error for an argument that `act` does not accept.
pub(super) fn usage() -> String {
    let names: Vec<&str> = ACTIONS.iter().map(|(name, _)| *name).collect();
    format!("act takes an object such as {{crash: 2}}; the actions are {}", names.join(", "))
}

/// Parses the action `name` with this value.
pub(super) fn parse(name: &str, value: Value) -> Result<Action, String> {
    let Some((_, example)) = ACTIONS.iter().find(|(known, _)| *known == name) else {
        return Err(format!("there is no action {name}: {}", usage()));
    };
    let rejection = format!("{name} does not take {value}; for example: {{{name}: {example}}}");
    let action = Value::Object([(name.to_owned(), value)].into_iter().collect());
    serde_json::from_value(action).map_err(|_| rejection)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_example_parses_as_an_action() {
        for (name, example) in ACTIONS {
            let action = parse(name, serde_json::from_str(example).unwrap()).unwrap();
            let written = serde_json::to_value(&action).unwrap();
            assert!(written.get(name).is_some(), "{name} is written {written}");
        }
    }

    #[test]
    fn an_invalid_argument_is_rejected_with_an_example() {
        let unknown = parse("explode", json!(2)).unwrap_err();
        assert!(unknown.starts_with("there is no action explode: act takes"), "{unknown}");
        assert!(unknown.contains("crash, kill, restart"), "{unknown}");
        let wrong = parse("cut", json!(3)).unwrap_err();
        assert_eq!(wrong, "cut does not take 3; for example: {cut: [1, 3]}");
        // The conductor records terminal commands as actions, but `act` rejects them: scripts must
        // call `exec`.
        assert!(parse("exec", json!({})).is_err());
    }

    #[test]
    fn message_ids_are_parsed_from_decimal_strings() {
        assert_eq!(parse("drop_message", json!("17")).unwrap(), Action::DropMessage(17));
    }
}
