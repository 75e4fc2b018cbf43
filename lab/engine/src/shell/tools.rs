//! Parses the command lines of the operator tools, such as `ps`, `logs` and `restart`.

use super::split_words;
use crate::protocol::{MAX_NODES, NodeNumber};

/// The program names of the operator tools.
pub const TOOL_NAMES: [&str; 10] =
    ["etcdutl", "firewall", "logs", "ls", "metrics", "ps", "restart", "start", "stop", "wipe"];

pub const TOOLS_HELP: &str = "\
TOOLS OF THIS PAGE, for the machines node1 to node9 (`help tools`):
  ps                   Lists the nodes and the applications
  logs NAME            Prints the log of a node or an application
  metrics NODE [WORD]  Prints a node's metrics, or those with this word
  stop NAME...         Stops nodes or applications
  start NAME...        Starts them, including a node after `member add`
  restart NAME...      Restarts them; start and restart take these flags:
    --force-new-cluster      the node continues as the only member
    --force-bootstrap        a wiped node does not wait for all others
    --quota-backend-bytes=N  the node's quota
    --endpoints=NODE,...     the nodes that an application uses
  wipe NODE...         Deletes all data of stopped nodes
  firewall NODE        Lists the node's rules; --flush removes them
  ls                   Lists the files saved by `snapshot save`
  etcdutl snapshot restore FILE
                       Writes the data of a new cluster to wiped nodes
    --initial-cluster=NODE,...  its members (default: the first ones)
    --name=NODE                 writes only the data of this member
    --bump-revision=0           keeps the revision (default: raises it)
    --bump-revision=N --mark-compacted  raises it by exactly N
";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tool {
    Help,
    Ps,
    Ls,
    Logs,
    Metrics,
    Firewall,
    Start,
    Stop,
    Restart,
    Wipe,
    Restore,
}

impl Tool {
    /// The names of the tool's flags. Those that take a value end with `=`.
    fn flags(self) -> &'static [&'static str] {
        match self {
            Tool::Firewall => &["flush"],
            Tool::Start | Tool::Restart => &[
                "force-new-cluster",
                "force-bootstrap",
                "quota-backend-bytes=",
                "initial-cluster-state=",
                "endpoints=",
            ],
            // A node has a fixed data directory and peer URL, so the last two flags are ignored.
            Tool::Restore => &[
                "name=",
                "initial-cluster=",
                "initial-cluster-token=",
                "bump-revision=",
                "mark-compacted",
                "data-dir=",
                "initial-advertise-peer-urls=",
            ],
            _ => &[],
        }
    }
}

pub(crate) struct ToolCommand {
    pub(crate) tool: Tool,
    /// The arguments that are not flags.
    pub(crate) arguments: Vec<String>,
    flags: Vec<(String, String)>,
}

impl ToolCommand {
    /// Parses a tool's command line. Returns `None` if the line is for etcdctl, and an error if it
    /// is invalid.
    pub(crate) fn parse(line: &str) -> Option<Result<ToolCommand, String>> {
        let words = split_words(line).ok()?;
        let mut words: Vec<&str> = words.iter().map(String::as_str).collect();
        move_restore_before_flags(&mut words);
        let (tool, rest) = match words.strip_prefix(&["etcdctl"]).unwrap_or(&words) {
            ["help", "tools"] => (Tool::Help, &[][..]),
            ["help", name, ..] if TOOL_NAMES.contains(name) => (Tool::Help, &[][..]),
            ["etcdutl", "snapshot", "restore", rest @ ..] | ["snapshot", "restore", rest @ ..] => {
                (Tool::Restore, rest)
            }
            ["etcdutl", ..] => {
                return Some(Err("etcdutl here supports only `snapshot restore FILE`".to_owned()));
            }
            ["ps", rest @ ..] => (Tool::Ps, rest),
            ["ls", rest @ ..] => (Tool::Ls, rest),
            ["logs", rest @ ..] => (Tool::Logs, rest),
            ["metrics", rest @ ..] => (Tool::Metrics, rest),
            ["firewall", rest @ ..] => (Tool::Firewall, rest),
            ["start", rest @ ..] => (Tool::Start, rest),
            ["stop", rest @ ..] => (Tool::Stop, rest),
            ["restart", rest @ ..] => (Tool::Restart, rest),
            ["wipe", rest @ ..] => (Tool::Wipe, rest),
            _ => return None,
        };
        let wants_help = rest.iter().any(|word| ["--help", "-h"].contains(word));
        Some(if wants_help {
            ToolCommand::parse_arguments(Tool::Help, &[])
        } else {
            ToolCommand::parse_arguments(tool, rest)
        })
    }

    fn parse_arguments(tool: Tool, words: &[&str]) -> Result<ToolCommand, String> {
        let mut line = ToolCommand { tool, arguments: Vec::new(), flags: Vec::new() };
        let mut words = words.iter().copied();
        while let Some(word) = words.next() {
            if !word.starts_with('-') {
                line.arguments.push(word.to_owned());
                continue;
            }
            let flag = word.trim_start_matches('-');
            let (name, value) = flag.split_once('=').map_or((flag, None), |(a, b)| (a, Some(b)));
            let known = tool.flags().iter().find(|known| known.trim_end_matches('=') == name);
            let value = match (known.map(|known| known.ends_with('=')), value) {
                (Some(true), _) => value.or_else(|| words.next()),
                (Some(false), None | Some("true")) => Some(""),
                _ => return Err(format!("unknown flag {word}: `help tools` lists the flags")),
            };
            let value = value.ok_or_else(|| format!("{word} needs a value"))?;
            line.flags.push((name.to_owned(), value.to_owned()));
        }
        if tool == Tool::Ls && !line.arguments.is_empty() {
            return Err("ls lists saved snapshots; `get / --prefix --keys-only` lists keys".into());
        }
        Ok(line)
    }

    pub(crate) fn first_argument(&self) -> Result<&str, String> {
        let kind = if self.tool == Tool::Restore { "a file: `ls`" } else { "a name: `ps`" };
        let first = self.arguments.first().map(String::as_str);
        first.ok_or_else(|| format!("this command needs {kind} lists them"))
    }

    /// The value of a flag, which is an empty string for a boolean flag.
    pub(crate) fn flag(&self, name: &str) -> Option<&str> {
        self.flags.iter().rfind(|(flag, _)| flag == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn number_flag(&self, name: &str) -> Result<Option<i64>, String> {
        let parse = |value: &str| {
            let number = value.parse().ok().filter(|number| *number > 0);
            number.ok_or_else(|| format!("--{name} needs a positive number, not {value}"))
        };
        self.flag(name).map(parse).transpose()
    }

    /// The nodes in a flag's comma-separated list, sorted and deduplicated.
    pub(crate) fn node_list_flag(&self, name: &str) -> Result<Option<Vec<NodeNumber>>, String> {
        let Some(list) = self.flag(name) else { return Ok(None) };
        let mut nodes = Vec::new();
        for word in list.split(',') {
            let unknown = || format!("--{name} needs names from node1 to node9, not {word}");
            nodes.push(parse_node(word).ok_or_else(unknown)?);
        }
        nodes.sort_unstable();
        nodes.dedup();
        Ok(Some(nodes))
    }
}

/// Whether a command line is for one of the tools, and not for etcdctl.
pub fn is_tool(line: &str) -> bool {
    ToolCommand::parse(line).is_some()
}

/// Reorders `etcdutl --data-dir DIR snapshot restore FILE`, the form in Kubernetes' manual, so that
/// the subcommand directly follows the program name.
fn move_restore_before_flags(words: &mut [&str]) {
    let ["etcdutl", words @ ..] = words else { return };
    for (index, name) in ["snapshot", "restore"].into_iter().enumerate() {
        let rest = &mut words[index..];
        let Some(at) = rest.iter().position(|word| *word == name) else { return };
        if at > 0 && !rest[0].starts_with('-') {
            return;
        }
        rest[..=at].rotate_right(1);
    }
}

/// Parses a node from `node2`, `2`, `node2:2379`, `http://node2:2379` or `node2=http://node2:2380`.
pub(crate) fn parse_node(word: &str) -> Option<NodeNumber> {
    let host = word.strip_prefix("http://").unwrap_or(word).split([':', '=']).next()?;
    let number = host.strip_prefix("node").unwrap_or(host).parse().ok()?;
    (1..=MAX_NODES).contains(&number).then_some(number)
}
