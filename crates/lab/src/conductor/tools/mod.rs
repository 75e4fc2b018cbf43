//! The terminal's commands besides etcdctl: what an operator does on the machines themselves.
//!
//! They are part of the action that runs the command line, so a repeated run repeats them.
//!
//! | module | holds |
//! |---|---|
//! | this file | the commands that only look, and the firewall |
//! | [`line`] | the words of a command line, and the help |
//! | [`processes`] | starts and stops nodes and clients, and deletes data |
//! | [`restore`] | restores a snapshot |

mod line;
mod processes;
mod restore;

use self::line::{Line, Tool, node_named};
pub use self::line::{TOOLS, TOOLS_HELP};
use super::Conductor;
use crate::node::node_name;
use crate::protocol::{Condition, NodeNumber};

/// What a command prints, or the sentence with which it fails.
type Printed = Result<String, String>;

/// Whether a command line is for one of the tools, and not for etcdctl.
pub fn is_tool(line: &str) -> bool {
    Line::parse(line).is_some()
}

impl Conductor {
    /// Runs a command line if it is one of the tools. Returns whether it is.
    pub(super) fn use_tool(&mut self, id: u64, line: &str) -> bool {
        let Some(line) = Line::parse(line) else { return false };
        let printed = line.and_then(|line| match line.tool {
            Tool::Help => Ok(Some(TOOLS_HELP.to_owned())),
            Tool::Ps => Ok(Some(self.processes())),
            Tool::Ls => Ok(Some(self.client.files().list())),
            Tool::Logs => self.logs_of(&line).map(Some),
            Tool::Metrics => {
                let node = self.machine(line.first()?)?;
                self.client.metrics(id, node, line.words.get(1).cloned().unwrap_or_default());
                Ok(None)
            }
            Tool::Firewall => self.firewall(&line).map(Some),
            Tool::Start | Tool::Stop | Tool::Restart | Tool::Wipe => self.manage(&line).map(Some),
            Tool::Restore => self.restore(&line).map(Some),
        });
        if let Some(printed) = printed.transpose() {
            self.client.print(id, printed);
        }
        true
    }

    /// The existing node with this name.
    fn machine(&self, name: &str) -> Result<NodeNumber, String> {
        let node = node_named(name).filter(|node| self.nodes.contains_key(node));
        node.ok_or_else(|| format!("there is no node {name}: `ps` lists the names"))
    }

    fn processes(&self) -> String {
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

    fn logs_of(&self, line: &Line) -> Printed {
        let name = line.first()?;
        if let Some(client) = self.clients.views().iter().find(|client| client.name == name) {
            return Ok(client.lines.iter().map(|line| format!("{line}\n")).collect());
        }
        // The log of a removed node remains.
        let text = node_named(name).map(|node| self.journal.text(node)).unwrap_or_default();
        if text.is_empty() {
            self.machine(name)?;
        }
        Ok(text)
    }

    /// Lists or removes the cuts of the directions that lead to a node.
    fn firewall(&mut self, line: &Line) -> Printed {
        let node = self.machine(line.first()?)?;
        if let Some(word) = line.words.get(1) {
            return Err(format!("firewall does not take {word}: --flush removes the rules"));
        }
        let (is_flush, mut text) = (line.flag("flush").is_some(), String::new());
        for link in self.links.views().iter().filter(|link| link.cut && link.to == node) {
            let client = self.clients.views().into_iter().find(|client| client.id == link.from);
            let from = client.map_or_else(|| node_name(link.from), |client| client.name);
            if is_flush {
                self.links.uncut(link.from, node);
                text += "removed: ";
            }
            text += &format!("drop all packets from {from}\n");
        }
        Ok(if text.is_empty() { "no rules\n".to_owned() } else { text })
    }
}
