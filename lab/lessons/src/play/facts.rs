//! Evaluates conditions on keys, leases and watches, which requires querying the nodes.

use coracle_lab::protocol::Nanos;
use coracle_lab::protocol::queries::Condition;
use coracle_lab::protocol::queries::condition::matches_pattern;

use super::Laboratory;

/// The results of evaluating `window.coracle.holds` conditions on the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeFacts {
    /// The virtual time of the query. The results reflect the state at this time or later.
    pub time: Nanos,
    pub results: Vec<(String, bool)>,
}

impl NodeFacts {
    /// Evaluates the conditions on the nodes. A condition gets no result if the node that it needs
    /// is down.
    ///
    /// # Errors
    /// Returns an error message if a condition is invalid.
    pub async fn query(
        laboratory: &impl Laboratory,
        time: Nanos,
        queries: Vec<String>,
    ) -> Result<NodeFacts, String> {
        let mut results = Vec::new();
        for condition in queries {
            if let Some(result) = evaluate_condition(laboratory, &condition).await? {
                results.push((condition, result));
            }
        }
        Ok(NodeFacts { time, results })
    }

    /// Whether a condition held, or `None` if it has no result.
    pub fn get(&self, condition: &str) -> Option<bool> {
        self.results.iter().find(|(key, _)| key == condition).map(|(_, result)| *result)
    }
}

async fn evaluate_condition(
    laboratory: &impl Laboratory,
    condition: &str,
) -> Result<Option<bool>, String> {
    for (query, pattern) in Condition::parse(condition)?.0 {
        match laboratory.query(query).await {
            Ok(result) if matches_pattern(&pattern, &result.to_json()) => {}
            Ok(_) => return Ok(Some(false)),
            Err(_) => return Ok(None),
        }
    }
    Ok(Some(true))
}
