//! Runs a command line of the terminal: an operator tool at once, and etcdctl in the terminal's
//! process.

use super::Simulation;
use crate::protocol::{Action, NodeNumber};
use crate::shell::{TOOLS_HELP, Tool, ToolCommand};
use crate::tools::{self, ToolOutput};

impl Simulation {
    pub(super) fn run_command(
        &mut self,
        id: u64,
        line: &str,
        node: Option<NodeNumber>,
        input: Option<Vec<String>>,
    ) {
        let Some(command) = ToolCommand::parse(line) else {
            let endpoints = self.cluster.nodes.endpoints_for(node);
            return self.clients.terminal.process.exec(id, line, endpoints, input);
        };
        if let Some(output) = command.and_then(|it| self.run_tool(id, &it)).transpose() {
            self.clients.terminal.process.finish_with_output(id, output);
        }
    }

    /// Returns the tool's output, or `None` if the terminal's process will print it.
    fn run_tool(&mut self, id: u64, line: &ToolCommand) -> Result<Option<String>, String> {
        let Simulation { cluster, clients, network, .. } = self;
        let output = match line.tool {
            Tool::Help => TOOLS_HELP.to_owned(),
            Tool::Ps => tools::list_processes(&cluster.nodes, &clients.simulated),
            Tool::Ls => clients.terminal.process.files().list(),
            Tool::Logs => tools::show_logs(line, cluster, &clients.simulated)?,
            Tool::Metrics => {
                let node = tools::existing_node(&cluster.nodes, line.first_argument()?)?;
                let word = line.arguments.get(1).cloned().unwrap_or_default();
                clients.terminal.process.start_metrics(id, node, word);
                return Ok(None);
            }
            Tool::Firewall => {
                tools::firewall(line, &mut network.links, &cluster.nodes, &clients.simulated)?
            }
            Tool::Start | Tool::Stop | Tool::Restart | Tool::Wipe => self.manage_processes(line)?,
            Tool::Restore => tools::restore(line, cluster, clients)?,
        };
        Ok(Some(output))
    }

    /// Applies `start`, `stop`, `restart` or `wipe` to each named node or client, stopping at the
    /// first error.
    fn manage_processes(&mut self, line: &ToolCommand) -> ToolOutput {
        line.first_argument()?;
        let mut output = String::new();
        for name in &line.arguments {
            let client =
                self.clients.simulated.views().into_iter().find(|client| client.name == *name);
            let done = match client {
                Some(client) => self.manage_client(client.id, line),
                None => tools::manage_node(
                    name,
                    line,
                    self.now,
                    &self.membership,
                    &mut self.cluster,
                    &mut self.clients,
                ),
            };
            match done {
                Ok(done) => output += &format!("{name} {done}\n"),
                Err(reason) if output.is_empty() => return Err(reason),
                Err(reason) => {
                    return Err(format!("{reason}\nBefore that: {}", output.trim_end()));
                }
            }
        }
        Ok(output)
    }

    fn manage_client(
        &mut self,
        number: NodeNumber,
        line: &ToolCommand,
    ) -> Result<&'static str, String> {
        let endpoints = line.node_list_flag("endpoints")?;
        match line.tool {
            Tool::Wipe => return Err("an application has no data directory".to_owned()),
            Tool::Start if self.clients.simulated.incarnation(number).is_some() => {
                return Err("it is already running: use `restart`".to_owned());
            }
            _ => {}
        }
        self.act_on_client(number, &Action::Crash(number));
        if line.tool == Tool::Stop {
            return Ok("stopped");
        }
        if let Some(endpoints) = endpoints {
            self.clients.simulated.set_endpoints(number, endpoints);
        }
        self.act_on_client(number, &Action::Restart(number));
        Ok("started")
    }
}
