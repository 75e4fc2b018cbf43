//! Keyboard shortcuts. `strings::labels::shortcuts::ALL` lists them for visitors.

use coracle_lab::protocol::{Action, Condition, NodeNumber, NodeView};

/// What a keyboard shortcut does.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Shortcut {
    TogglePause,
    StepEvent,
    StepMessage,
    StepBack,
    CopyLink,
    Faster,
    Slower,
    Help,
    Escape,
    ToggleHeartbeats,
    ToggleProjector,
    Heal,
    AddNode,
    NextMessage,
    OpenActions,
    FocusTerminal,
    OpenPutForm,
    SelectNode(NodeNumber),
    Act(Action),
    /// The shortcut needs a node, but none is selected.
    NoNode,
    /// The key is the first letter of a command for the terminal.
    StartTyping,
}

/// The shortcut for `key`, given the `node` selected with the keyboard. A node selected by mouse is
/// ignored, so that typing `del /a` after a click goes to the terminal instead of wiping the node's
/// disk.
pub(crate) fn shortcut(key: &str, node: Option<&NodeView>) -> Option<Shortcut> {
    Some(match key {
        " " => Shortcut::TogglePause,
        "." => Shortcut::StepEvent,
        "," => Shortcut::StepMessage,
        "[" => Shortcut::StepBack,
        "s" => Shortcut::CopyLink,
        "+" | "=" => Shortcut::Faster,
        "-" => Shortcut::Slower,
        "?" => Shortcut::Help,
        "Escape" => Shortcut::Escape,
        "b" => Shortcut::ToggleHeartbeats,
        "x" => Shortcut::ToggleProjector,
        "h" => Shortcut::Heal,
        "n" => Shortcut::AddNode,
        "m" => Shortcut::NextMessage,
        "Enter" => Shortcut::OpenActions,
        "t" => Shortcut::FocusTerminal,
        "w" => Shortcut::OpenPutForm,
        "1" | "2" | "3" | "4" | "5" | "6" | "7" | "8" | "9" => {
            Shortcut::SelectNode(key.parse().ok()?)
        }
        _ => return node_shortcut(key, node),
    })
}

/// The shortcut for `key` while an incident hides the cluster. No shortcut may reveal or change the
/// cluster.
pub(crate) fn incident_shortcut(key: &str) -> Option<Shortcut> {
    match key {
        " " | "+" | "=" | "-" | "x" | "Escape" => shortcut(key, None),
        _ => node_shortcut(key, None).filter(|command| *command == Shortcut::StartTyping),
    }
}

fn node_shortcut(key: &str, node: Option<&NodeView>) -> Option<Shortcut> {
    let is_letter = key.len() == 1 && key.bytes().all(|byte| byte.is_ascii_alphabetic());
    let act = |make: fn(&NodeView) -> Action| match node {
        Some(node) => Some(Shortcut::Act(make(node))),
        None if is_letter => Some(Shortcut::StartTyping),
        None => Some(Shortcut::NoNode),
    };
    match key {
        "c" => act(|node| match node.condition {
            Condition::Down | Condition::Stopped(_) => Action::Restart(node.id),
            _ => Action::Crash(node.id),
        }),
        "k" => act(|node| Action::Kill(node.id)),
        "p" => act(|node| match node.condition {
            Condition::Paused => Action::Resume(node.id),
            _ => Action::Pause(node.id),
        }),
        "i" => act(|node| Action::Isolate(node.id)),
        "e" => act(|node| Action::Elect(node.id)),
        "l" => act(|node| Action::Transfer(node.id)),
        "d" => act(|node| Action::LoseDisk(node.id)),
        "f" => act(|node| Action::FillDisk(node.id, !node.disk_full)),
        "v" => act(|node| Action::Promote(node.id)),
        "Delete" => act(|node| Action::RemoveNode(node.id)),
        _ => is_letter.then_some(Shortcut::StartTyping),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortcut_depends_on_the_selected_node() {
        let mut node = NodeView { id: 2, condition: Condition::Up, ..NodeView::default() };
        assert_eq!(shortcut("c", Some(&node)), Some(Shortcut::Act(Action::Crash(2))));
        node.condition = Condition::Down;
        assert_eq!(shortcut("c", Some(&node)), Some(Shortcut::Act(Action::Restart(2))));
        assert_eq!(shortcut("d", None), Some(Shortcut::StartTyping));
        assert_eq!(shortcut("g", Some(&node)), Some(Shortcut::StartTyping));
        assert_eq!(shortcut("Delete", None), Some(Shortcut::NoNode));
        assert_eq!(shortcut("7", None), Some(Shortcut::SelectNode(7)));
        assert_eq!(shortcut("F5", None), None);
    }
}
