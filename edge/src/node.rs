//! The node that an object runs, and the tag of its tasks.

use coracle_core::platform::step::Tag;

/// The node of a member at the edge.
pub(crate) type EdgeNode = coracle_step_node::StepNode;

/// The executor tag of the node's tasks. An object has only one node.
pub(crate) const NODE_TAG: Tag = 1;
