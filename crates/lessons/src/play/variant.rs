//! The details of an incident, which follow from the seed of its cluster.

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{Lab, NodeNumber};

use super::nodes::leader;
use crate::lesson::Task;
use crate::script::VARIED_NODES;

/// The seeds of incidents are 1 to this number, so that an author can check all of them.
pub const VARIANTS: u64 = 50;
/// The size of `{filler}`.
const FILLER_BYTES: usize = 4_000;

/// The step with another seed.
pub fn with_seed(task: &Task, seed: u64) -> Task {
    let mut setup: serde_json::Value = serde_json::from_str(&task.setup).unwrap_or_default();
    if let Some(settings) = setup.as_object_mut() {
        settings.insert("seed".to_owned(), seed.to_string().into());
    }
    Task { setup: setup.to_string(), ..task.clone() }
}

/// Names in braces, each with the text that replaces it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Details(Vec<(String, String)>);

impl Details {
    /// Chooses them for a cluster that has just elected its first leader.
    pub(super) fn of(task: &Task, lab: &Lab) -> Details {
        let Some(choices) = &task.incident else { return Details::default() };
        let mut random = SplitMix64(lab.seed);
        let mut nodes: Vec<(NodeNumber, u64)> =
            lab.nodes.iter().map(|node| (node.id, node.member)).collect();
        nodes.sort_by_cached_key(|(node, _)| (Some(*node) != leader(lab), random.next_u64()));
        let mut details = vec![("{filler}".to_owned(), "x".repeat(FILLER_BYTES))];
        for (name, (node, member)) in VARIED_NODES.into_iter().zip(nodes) {
            details.push((name.to_owned(), node.to_string()));
            details.push((name.replace('{', "{id-"), format!("{member:x}")));
        }
        for (name, texts) in choices {
            let place = random.next_u64().checked_rem(texts.len() as u64);
            let text = place.map(|place| texts[place as usize].clone());
            details.extend(text.map(|text| (format!("{{{name}}}"), text)));
        }
        Details(details)
    }

    /// Replaces the names in a text.
    pub fn fill(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value))
    }
}
