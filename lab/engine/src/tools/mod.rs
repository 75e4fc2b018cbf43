//! The operator tools: terminal commands other than etcdctl, such as `ps`, `logs` and `restart`. A
//! real operator would run them on the members' machines.
//!
//! A tool runs as part of the recorded action that executes its command line, so a replay runs it
//! again. `shell/tools.rs` parses the command lines.
//!
//! | module | holds |
//! |---|---|
//! | this file | the read-only commands, and the firewall |
//! | `processes` | starts and stops nodes, and deletes their data |
//! | `restore` | restores a snapshot |

mod processes;
mod restore;

pub(crate) use self::processes::{joins_if_empty, manage_node};
pub(crate) use self::restore::restore;
use crate::clients::SimulatedClients;
use crate::cluster::{Cluster, Nodes};
use crate::network::Links;
use crate::node::node_name;
use crate::protocol::{Condition, NodeNumber};
use crate::shell::{ToolCommand, parse_node};

/// A tool's output, or its error message.
pub(crate) type ToolOutput = Result<String, String>;

/// The existing node with this name.
pub(crate) fn existing_node(nodes: &Nodes, name: &str) -> Result<NodeNumber, String> {
    let node = parse_node(name).filter(|node| nodes.contains(*node));
    node.ok_or_else(|| format!("there is no node {name}: `ps` lists the names"))
}

pub(crate) fn list_processes(nodes: &Nodes, clients: &SimulatedClients) -> String {
    let state = |condition: &Condition| match condition {
        Condition::Up | Condition::Starting => "running",
        Condition::Paused => "paused",
        Condition::Stopped(_) => "failed",
        Condition::Down | Condition::Removed => "stopped",
    };
    let nodes = nodes.iter();
    let nodes =
        nodes.map(|it| format!("{:12} {}\n", node_name(it.number()), state(it.condition())));
    let clients = clients.views().into_iter().map(|it| {
        let endpoints: Vec<_> = clients.endpoints(it.id).map(node_name).collect();
        format!("{:12} {}, uses {}\n", it.name, state(&it.condition), endpoints.join(","))
    });
    nodes.chain(clients).collect()
}

pub(crate) fn show_logs(
    line: &ToolCommand,
    cluster: &Cluster,
    clients: &SimulatedClients,
) -> ToolOutput {
    let name = line.first_argument()?;
    if let Some(client) = clients.views().iter().find(|client| client.name == name) {
        return Ok(client.lines.iter().map(|line| format!("{line}\n")).collect());
    }
    // A removed node's log is still available.
    let text = parse_node(name).map(|node| cluster.process_logs.contents(node)).unwrap_or_default();
    if text.is_empty() {
        existing_node(&cluster.nodes, name)?;
    }
    Ok(text)
}

/// Lists a node's cut inbound links, or restores them with `--flush`.
pub(crate) fn firewall(
    line: &ToolCommand,
    links: &mut Links,
    nodes: &Nodes,
    clients: &SimulatedClients,
) -> ToolOutput {
    let node = existing_node(nodes, line.first_argument()?)?;
    if let Some(word) = line.arguments.get(1) {
        return Err(format!("firewall does not take {word}: --flush removes the rules"));
    }
    let (is_flush, mut text) = (line.flag("flush").is_some(), String::new());
    for link in links.views().iter().filter(|link| link.cut && link.to == node) {
        let client = clients.views().into_iter().find(|client| client.id == link.from);
        let from = client.map_or_else(|| node_name(link.from), |client| client.name);
        if is_flush {
            links.reconnect(link.from, node);
            text += "removed: ";
        }
        text += &format!("drop all packets from {from}\n");
    }
    Ok(if text.is_empty() { "no rules\n".to_owned() } else { text })
}
