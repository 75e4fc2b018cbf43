//! Checks conditions about keys, leases and watches, which only the nodes know.

use coracle_lab::looks::Condition;
use coracle_lab::looks::condition::fits;
use coracle_lab::protocol::Nanos;

use super::Laboratory;

/// The answers to conditions of `window.coracle.holds`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// The answers are from this time or a later one.
    pub time: Nanos,
    pub answers: Vec<(String, bool)>,
}

impl Facts {
    /// Asks the nodes. A question has no answer if the node that must be asked does not run.
    ///
    /// # Errors
    /// Returns a sentence if a question is invalid.
    pub async fn ask(
        laboratory: &impl Laboratory,
        time: Nanos,
        questions: Vec<String>,
    ) -> Result<Facts, String> {
        let mut answers = Vec::new();
        for question in questions {
            if let Some(answer) = holds(laboratory, &question).await? {
                answers.push((question, answer));
            }
        }
        Ok(Facts { time, answers })
    }

    /// Whether a condition held, if the nodes have answered it.
    pub fn get(&self, question: &str) -> Option<bool> {
        self.answers.iter().find(|(asked, _)| asked == question).map(|(_, answer)| *answer)
    }
}

async fn holds(laboratory: &impl Laboratory, condition: &str) -> Result<Option<bool>, String> {
    for (look, pattern) in Condition::parse(condition)?.0 {
        match laboratory.look(look).await {
            Ok(seen) if fits(&pattern, &seen.to_json()) => {}
            Ok(_) => return Ok(Some(false)),
            Err(_) => return Ok(None),
        }
    }
    Ok(Some(true))
}
