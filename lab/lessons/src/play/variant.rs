//! The values of an incident's placeholders, which are derived from the cluster's seed.

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{Lab, NodeNumber};

use super::nodes::leader;
use crate::lesson::Task;
use crate::script::NODE_PLACEHOLDERS;

/// The number of variants of an incident. Seeds run from 1 to this number, so that an author can
/// check them all.
pub const VARIANT_COUNT: u64 = 50;
/// The size of `{filler}`.
const FILLER_BYTES: usize = 4_000;

/// Returns a copy of the task with a different seed.
pub fn with_seed(task: &Task, seed: u64) -> Task {
    with_setting(task, "seed", seed.to_string().into())
}

/// Returns a copy of the task in which the nodes' election timeouts expire in this order.
pub fn with_successors(task: &Task, successors: &[NodeNumber]) -> Task {
    with_setting(task, "successors", successors.into())
}

fn with_setting(task: &Task, name: &str, value: serde_json::Value) -> Task {
    let mut setup: serde_json::Value = serde_json::from_str(&task.setup).unwrap_or_default();
    if let Some(settings) = setup.as_object_mut() {
        settings.insert(name.to_owned(), value);
    }
    Task { setup: setup.to_string(), ..task.clone() }
}

/// Placeholders such as `{a}`, each with the string that it expands to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placeholders(Vec<(String, String)>);

impl Placeholders {
    /// Chooses the placeholders' values for a cluster that has just elected its first leader.
    pub(super) fn choose(task: &Task, lab: &Lab) -> Placeholders {
        let Some(choices) = &task.incident else { return Placeholders::default() };
        let mut random = SplitMix64(lab.seed);
        let mut nodes: Vec<(NodeNumber, u64)> =
            lab.nodes.iter().map(|node| (node.id, node.member)).collect();
        nodes.sort_by_cached_key(|(node, _)| (Some(*node) != leader(lab), random.next_u64()));
        let mut placeholders = vec![("{filler}".to_owned(), "x".repeat(FILLER_BYTES))];
        for (name, (node, member)) in NODE_PLACEHOLDERS.into_iter().zip(nodes) {
            placeholders.push((name.to_owned(), node.to_string()));
            placeholders.push((name.replace('{', "{id-"), format!("{member:x}")));
        }
        for (name, texts) in choices {
            let index = random.next_u64().checked_rem(texts.len() as u64);
            let text = index.map(|index| texts[index as usize].clone());
            placeholders.extend(text.map(|text| (format!("{{{name}}}"), text)));
        }
        Placeholders(placeholders)
    }

    /// Expands the placeholders in `text`.
    pub fn expand(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value))
    }
}
