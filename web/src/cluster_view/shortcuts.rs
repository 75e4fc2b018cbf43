//! Keyboard shortcuts. `strings::labels::shortcuts::ALL` lists them for visitors.
//!
//! A letter alone always starts a command in the terminal, so that typing never changes the
//! cluster. Shortcuts with a letter need Alt, and avoid D, E and F, which open the browser's
//! address bar and menus.

use coracle_lab::protocol::{Action, Condition, NodeNumber, NodeView};

pub(crate) const PROJECTOR_KEY: &str = "Alt+x";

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

/// The shortcut for `key`, as `dom::on_key` names it, given the `node` selected with the keyboard.
pub(crate) fn shortcut(key: &str, node: Option<&NodeView>) -> Option<Shortcut> {
    Some(match key {
        " " => Shortcut::TogglePause,
        "." => Shortcut::StepEvent,
        "," => Shortcut::StepMessage,
        "[" => Shortcut::StepBack,
        "Alt+s" => Shortcut::CopyLink,
        "+" | "=" => Shortcut::Faster,
        "-" => Shortcut::Slower,
        "?" => Shortcut::Help,
        "Escape" => Shortcut::Escape,
        "Alt+b" => Shortcut::ToggleHeartbeats,
        PROJECTOR_KEY => Shortcut::ToggleProjector,
        "Alt+h" => Shortcut::Heal,
        "Alt+n" => Shortcut::AddNode,
        "Alt+m" => Shortcut::NextMessage,
        "Enter" => Shortcut::OpenActions,
        "Alt+t" => Shortcut::FocusTerminal,
        "Alt+w" => Shortcut::OpenPutForm,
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
        " " | "+" | "=" | "-" | PROJECTOR_KEY | "Escape" => shortcut(key, None),
        _ => node_shortcut(key, None).filter(|command| *command == Shortcut::StartTyping),
    }
}

fn node_shortcut(key: &str, node: Option<&NodeView>) -> Option<Shortcut> {
    let is_letter = key.len() == 1 && key.bytes().all(|byte| byte.is_ascii_alphabetic());
    let act = |make: fn(&NodeView) -> Action| {
        Some(node.map_or(Shortcut::NoNode, |node| Shortcut::Act(make(node))))
    };
    match key {
        "Alt+c" => act(|node| match node.condition {
            Condition::Down | Condition::Stopped(_) => Action::Restart(node.id),
            _ => Action::Crash(node.id),
        }),
        "Alt+k" => act(|node| Action::Kill(node.id)),
        "Alt+p" => act(|node| match node.condition {
            Condition::Paused => Action::Resume(node.id),
            _ => Action::Pause(node.id),
        }),
        "Alt+i" => act(|node| Action::Isolate(node.id)),
        "Alt+a" => act(|node| Action::Elect(node.id)),
        "Alt+l" => act(|node| Action::Transfer(node.id)),
        "Alt+z" => act(|node| Action::LoseDisk(node.id)),
        "Alt+u" => act(|node| Action::FillDisk(node.id, !node.disk_full)),
        "Alt+v" => act(|node| Action::Promote(node.id)),
        "Alt+r" => act(|node| Action::RemoveNode(node.id)),
        _ => is_letter.then_some(Shortcut::StartTyping),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortcut_depends_on_the_selected_node() {
        let mut node = NodeView { id: 2, condition: Condition::Up, ..NodeView::default() };
        assert_eq!(shortcut("Alt+c", Some(&node)), Some(Shortcut::Act(Action::Crash(2))));
        node.condition = Condition::Down;
        assert_eq!(shortcut("Alt+c", Some(&node)), Some(Shortcut::Act(Action::Restart(2))));
        for letter in ('a'..='z').chain('A'..='Z') {
            assert_eq!(shortcut(&letter.to_string(), Some(&node)), Some(Shortcut::StartTyping));
        }
        for key in ["Delete", "Alt+d", "Alt+e", "Alt+f"] {
            assert_eq!(shortcut(key, Some(&node)), None, "{key}");
        }
        assert_eq!(shortcut("Alt+r", None), Some(Shortcut::NoNode));
        assert_eq!(shortcut("7", None), Some(Shortcut::SelectNode(7)));
        assert_eq!(shortcut("F5", None), None);
    }
}
