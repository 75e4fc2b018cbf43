//! Declarative conditions on the state of the laboratory, written as JSON patterns.

use serde_json::{Map, Value};

use super::Query;

/// Queries, each with a pattern that its result must match. All must match at the same time.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition(pub Vec<(Query, Value)>);

impl Condition {
    /// Parses an object with one property per query. Each value contains the query's options and
    /// the pattern for its result.
    ///
    /// # Errors
    /// Fails if the condition is invalid.
    pub fn parse(text: &str) -> Result<Condition, String> {
        const EXAMPLE: &str = "a condition is an object such as \
                               {state: {nodes: [{id: 2, role: \"leader\"}]}}";
        let queries: Map<String, Value> =
            serde_json::from_str(text).map_err(|error| format!("{EXAMPLE}: {error}"))?;
        if queries.is_empty() {
            return Err(EXAMPLE.to_owned());
        }
        let clause = |(name, mut pattern): (String, Value)| {
            let query = match &mut pattern {
                Value::Object(fields) => Query::from_options(&name, fields)?,
                // An array contains no query options; all of it is the pattern for the result.
                _ => Query::from_options(&name, &mut Map::new())?,
            };
            Ok((query, pattern))
        };
        queries.into_iter().map(clause).collect::<Result<_, String>>().map(Condition)
    }
}

/// Returns whether `value` matches `pattern`. An object matches if it has at least the properties
/// of the pattern. A list matches if each element of the pattern matches a different element.
/// `{not: …}`, `{has: …}`, `{min: …}` and `{max: …}` match values of any type.
pub fn matches_pattern(pattern: &Value, value: &Value) -> bool {
    match (pattern, value) {
        (Value::Object(expected), value) => match parse_operators(expected) {
            Some(bounds) => bounds.iter().all(|operator| operator.accepts(value)),
            None => expected.iter().all(|(name, pattern)| {
                value.get(name).is_some_and(|value| matches_pattern(pattern, value))
            }),
        },
        (Value::Array(expected), Value::Array(found)) => has_complete_matching(expected, found),
        (Value::Number(_), Value::Number(_)) => pattern.as_f64() == value.as_f64(),
        // A pattern may contain a number where the value is a decimal string.
        (Value::Number(number), Value::String(text)) => number.to_string() == *text,
        _ => pattern == value,
    }
}

/// An operator in a pattern: `not`, `has`, `min` or `max`.
enum PatternOperator<'a> {
    Not(&'a Value),
    /// Matches a string that contains this substring.
    Has(&'a str),
    Min(f64),
    Max(f64),
}

impl PatternOperator<'_> {
    fn accepts(&self, value: &Value) -> bool {
        let number = || match value {
            Value::String(text) => text.parse().ok(),
            value => value.as_f64(),
        };
        match self {
            PatternOperator::Not(pattern) => !matches_pattern(pattern, value),
            PatternOperator::Has(part) => value.as_str().is_some_and(|text| text.contains(part)),
            PatternOperator::Min(least) => number().is_some_and(|number| number >= *least),
            PatternOperator::Max(most) => number().is_some_and(|number| number <= *most),
        }
    }
}

/// Parses an object as pattern operators. Returns `None` if it has any other property.
fn parse_operators(object: &Map<String, Value>) -> Option<Vec<PatternOperator<'_>>> {
    let operator = |(name, value): (&String, &'_ Value)| match name.as_str() {
        "min" => value.as_f64().map(PatternOperator::Min),
        "max" => value.as_f64().map(PatternOperator::Max),
        _ => None,
    };
    if let (Some(pattern), 1) = (object.get("not"), object.len()) {
        return Some(vec![PatternOperator::Not(pattern)]);
    }
    if let (Some(Value::String(part)), 1) = (object.get("has"), object.len()) {
        return Some(vec![PatternOperator::Has(part)]);
    }
    let operators: Option<Vec<_>> = object.iter().map(operator).collect();
    operators.filter(|operators| !operators.is_empty())
}

/// Returns whether each pattern matches a different element.
fn has_complete_matching(patterns: &[Value], found: &[Value]) -> bool {
    let mut taken_by: Vec<Option<usize>> = vec![None; found.len()];
    (0..patterns.len()).all(|pattern| {
        let mut tried = vec![false; found.len()];
        augment_matching(pattern, patterns, found, &mut taken_by, &mut tried)
    })
}

/// Finds an element for a pattern along an augmenting path, which may reassign earlier patterns
/// (Kuhn's algorithm for bipartite matching).
fn augment_matching(
    pattern: usize,
    patterns: &[Value],
    found: &[Value],
    taken_by: &mut [Option<usize>],
    tried: &mut [bool],
) -> bool {
    for element in 0..found.len() {
        if tried[element] || !matches_pattern(&patterns[pattern], &found[element]) {
            continue;
        }
        tried[element] = true;
        let is_free = match taken_by[element] {
            None => true,
            Some(other) => augment_matching(other, patterns, found, taken_by, tried),
        };
        if is_free {
            taken_by[element] = Some(pattern);
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::protocol::queries::KeysQuery;

    #[test]
    fn patterns_match_subsets_of_objects_and_lists() {
        let state = json!({"paused": true, "nodes": [
            {"id": 1, "role": "follower", "term": "2"},
            {"id": 2, "role": "leader", "term": "2"},
        ]});
        let is = |pattern: Value| matches_pattern(&pattern, &state);
        assert!(is(json!({"nodes": [{"role": "leader"}]})));
        assert!(is(json!({"nodes": [{"term": 2}, {"role": "leader", "id": 2}]})));
        assert!(!is(json!({"nodes": [{"role": "leader"}, {"role": "leader"}]})), "there is one");
        assert!(!is(json!({"nodes": [{"id": 3}]})));
        assert!(!is(json!({"paused": false})));
        assert!(!is(json!({"absent": {"not": 1}})), "what is not there is like nothing");
    }

    #[test]
    fn list_matching_does_not_depend_on_the_order_of_patterns() {
        let found = json!([{"a": 1, "b": 1}, {"a": 1}]);
        assert!(matches_pattern(&json!([{"a": 1}, {"b": 1}]), &found));
        assert!(matches_pattern(&json!([{"b": 1}, {"a": 1}]), &found));
    }

    #[test]
    fn patterns_can_limit_numbers_and_exclude_values() {
        for (value, is_in) in [(json!(3), true), (json!("4"), true), (json!(6), false)] {
            assert_eq!(matches_pattern(&json!({"min": 3, "max": 5}), &value), is_in, "{value}");
        }
        assert!(!matches_pattern(&json!({"min": 3}), &json!("x")));
        assert!(matches_pattern(&json!({"not": "leader"}), &json!("follower")));
        assert!(!matches_pattern(&json!({"not": "leader"}), &json!("leader")));
        assert!(matches_pattern(&json!({"has": "lead"}), &json!("a leader")));
        assert!(!matches_pattern(&json!({"has": "lead"}), &json!("a follower")));
        assert!(
            matches_pattern(&json!({"min": {"a": 1}}), &json!({"min": {"a": 1}})),
            "an object like others"
        );
    }

    #[test]
    fn options_are_separated_from_the_expected_result() {
        let text = r#"{"keys": {"node": 3, "prefix": "/a", "count": 1}}"#;
        let of = KeysQuery { node: Some(3), prefix: Some("/a".into()), ..KeysQuery::default() };
        let condition = Condition::parse(text).unwrap();
        assert_eq!(condition.0, [(Query::Keys(of), json!({"count": 1}))]);
        assert!(Condition::parse("{}").unwrap_err().starts_with("a condition is"));
        assert!(Condition::parse(r#"{"kees": {}}"#).unwrap_err().starts_with("`kees` is not"));
        let wrong = Condition::parse(r#"{"keys": {"node": "x"}}"#).unwrap_err();
        assert!(wrong.starts_with("keys does not take this"), "{wrong}");
    }
}
