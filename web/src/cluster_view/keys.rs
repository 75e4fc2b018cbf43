//! The functions of keys. `words::labels::keys::ALL` is the list for visitors.

use coracle_lab::protocol::{Action, Condition, NodeNumber, NodeView};

/// The function of a key.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Command {
    TogglePause,
    StepEvent,
    StepMessage,
    StepBack,
    Link,
    Faster,
    Slower,
    Help,
    Escape,
    Heartbeats,
    Projector,
    Heal,
    AddNode,
    NextMessage,
    Panel,
    Terminal,
    Client,
    SelectNode(NodeNumber),
    Act(Action),
    /// The key's function needs a node, but none is selected.
    NoNode,
    /// The key is the first letter of a command for the terminal.
    Type,
}

/// The function of a key while `node` is selected with the keyboard. A node that was clicked does
/// not count: a visitor who then types `del /a` wants the terminal, and not to delete a disk.
pub(crate) fn command(key: &str, node: Option<&NodeView>) -> Option<Command> {
    Some(match key {
        " " => Command::TogglePause,
        "." => Command::StepEvent,
        "," => Command::StepMessage,
        "[" => Command::StepBack,
        "s" => Command::Link,
        "+" | "=" => Command::Faster,
        "-" => Command::Slower,
        "?" => Command::Help,
        "Escape" => Command::Escape,
        "b" => Command::Heartbeats,
        "x" => Command::Projector,
        "h" => Command::Heal,
        "n" => Command::AddNode,
        "m" => Command::NextMessage,
        "Enter" => Command::Panel,
        "t" => Command::Terminal,
        "w" => Command::Client,
        "1" | "2" | "3" | "4" | "5" | "6" | "7" | "8" | "9" => {
            Command::SelectNode(key.parse().ok()?)
        }
        _ => return on_node(key, node),
    })
}

/// The same while the cluster is hidden: no key shows or changes it.
pub(crate) fn concealed(key: &str) -> Option<Command> {
    match key {
        " " | "+" | "=" | "-" | "x" | "Escape" => command(key, None),
        _ => on_node(key, None).filter(|command| *command == Command::Type),
    }
}

fn on_node(key: &str, node: Option<&NodeView>) -> Option<Command> {
    let is_letter = key.len() == 1 && key.bytes().all(|byte| byte.is_ascii_alphabetic());
    let act = |make: fn(&NodeView) -> Action| match node {
        Some(node) => Some(Command::Act(make(node))),
        None if is_letter => Some(Command::Type),
        None => Some(Command::NoNode),
    };
    match key {
        "c" => act(|node| match node.condition {
            Condition::Down | Condition::Stopped(_) => Action::Restart(node.id),
            _ => Action::Crash(node.id),
        }),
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
        _ => is_letter.then_some(Command::Type),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_function_of_a_key_depends_on_the_node() {
        let mut node = NodeView { id: 2, condition: Condition::Up, ..NodeView::default() };
        assert_eq!(command("c", Some(&node)), Some(Command::Act(Action::Crash(2))));
        node.condition = Condition::Down;
        assert_eq!(command("c", Some(&node)), Some(Command::Act(Action::Restart(2))));
        assert_eq!(command("d", None), Some(Command::Type));
        assert_eq!(command("g", Some(&node)), Some(Command::Type));
        assert_eq!(command("Delete", None), Some(Command::NoNode));
        assert_eq!(command("7", None), Some(Command::SelectNode(7)));
        assert_eq!(command("F5", None), None);
    }
}
