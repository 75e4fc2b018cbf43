//! The operator tools: terminal commands other than etcdctl, such as `ps`, `logs` and `restart`. A
//! real operator would run them on the members' machines.
//!
//! A tool runs as part of the recorded action that executes its command line, so a replay runs it
//! again.
//!
//! | module | holds |
//! |---|---|
//! | this file | the read-only commands, and the firewall |
//! | [`command_line`] | command-line parsing, and the help text |
//! | [`processes`] | starts and stops nodes and clients, and deletes data |
//! | [`restore`] | restores a snapshot |

mod command_line;
mod processes;
mod restore;

pub use self::command_line::{TOOL_NAMES, TOOLS_HELP};
pub(super) use self::command_line::{Tool, ToolCommand, parse_node};
use super::Conductor;
use crate::node::node_name;
use crate::protocol::{Condition, NodeNumber};

/// A tool's output, or its error message.
type ToolOutput = Result<String, String>;

/// Whether a command line is for one of the tools, and not for etcdctl.
pub fn is_tool(line: &str) -> bool {
    ToolCommand::parse(line).is_some()
}

impl Conductor {
    /// Runs a command line if it invokes an operator tool. Returns whether it did.
    pub(super) fn run_tool(&mut self, id: u64, line: &str) -> bool {
        let Some(line) = ToolCommand::parse(line) else { return false };
        let output = line.and_then(|line| match line.tool {
            Tool::Help => Ok(Some(TOOLS_HELP.to_owned())),
            Tool::Ps => Ok(Some(self.list_processes())),
            Tool::Ls => Ok(Some(self.client.files().list())),
            Tool::Logs => self.show_logs(&line).map(Some),
            Tool::Metrics => {
                let node = self.existing_node(line.first_argument()?)?;
                self.client.start_metrics(
                    id,
                    node,
                    line.arguments.get(1).cloned().unwrap_or_default(),
                );
                Ok(None)
            }
            Tool::Firewall => self.firewall(&line).map(Some),
            Tool::Start | Tool::Stop | Tool::Restart | Tool::Wipe => {
                self.manage_processes(&line).map(Some)
            }
            Tool::Restore => self.restore(&line).map(Some),
        });
        if let Some(output) = output.transpose() {
            self.client.finish_with_output(id, output);
        }
        true
    }

    /// The existing node with this name.
    fn existing_node(&self, name: &str) -> Result<NodeNumber, String> {
        let node = parse_node(name).filter(|node| self.nodes.contains_key(node));
        node.ok_or_else(|| format!("there is no node {name}: `ps` lists the names"))
    }

    fn list_processes(&self) -> String {
        let state = |condition: &Condition| match condition {
            Condition::Up | Condition::Starting => "running",
            Condition::Paused => "paused",
            Condition::Stopped(_) => "failed",
            Condition::Down | Condition::Removed => "stopped",
        };
        let nodes = self.nodes.values();
        let nodes =
            nodes.map(|it| format!("{:12} {}\n", node_name(it.number), state(&it.condition)));
        let clients = self.clients.views().into_iter().map(|it| {
            let endpoints: Vec<_> = self.clients.endpoints(it.id).map(node_name).collect();
            format!("{:12} {}, uses {}\n", it.name, state(&it.condition), endpoints.join(","))
        });
        nodes.chain(clients).collect()
    }

    fn show_logs(&self, line: &ToolCommand) -> ToolOutput {
        let name = line.first_argument()?;
        if let Some(client) = self.clients.views().iter().find(|client| client.name == name) {
            return Ok(client.lines.iter().map(|line| format!("{line}\n")).collect());
        }
        // A removed node's log is still available.
        let text =
            parse_node(name).map(|node| self.process_logs.contents(node)).unwrap_or_default();
        if text.is_empty() {
            self.existing_node(name)?;
        }
        Ok(text)
    }

    /// Lists a node's cut inbound links, or restores them with `--flush`.
    fn firewall(&mut self, line: &ToolCommand) -> ToolOutput {
        let node = self.existing_node(line.first_argument()?)?;
        if let Some(word) = line.arguments.get(1) {
            return Err(format!("firewall does not take {word}: --flush removes the rules"));
        }
        let (is_flush, mut text) = (line.flag("flush").is_some(), String::new());
        for link in self.links.views().iter().filter(|link| link.cut && link.to == node) {
            let client = self.clients.views().into_iter().find(|client| client.id == link.from);
            let from = client.map_or_else(|| node_name(link.from), |client| client.name);
            if is_flush {
                self.links.reconnect(link.from, node);
                text += "removed: ";
            }
            text += &format!("drop all packets from {from}\n");
        }
        Ok(if text.is_empty() { "no rules\n".to_owned() } else { text })
    }
}
