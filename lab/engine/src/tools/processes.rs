//! Starts and stops the processes of nodes, and deletes their data.

use super::existing_node;
use crate::clients::Clients;
use crate::cluster::{Cluster, Nodes, StartFlags};
use crate::membership::Membership;
use crate::node::log::sigterm_line;
use crate::node::node_name;
use crate::protocol::{Condition, Nanos, NodeNumber};
use crate::shell::{Tool, ToolCommand, parse_node};

/// Applies `start`, `stop`, `restart` or `wipe` to the node `name`. Returns what has become of it.
pub(crate) fn manage_node(
    name: &str,
    line: &ToolCommand,
    now: Nanos,
    membership: &Membership,
    cluster: &mut Cluster,
    clients: &mut Clients,
) -> Result<&'static str, String> {
    let node = match (line.tool, parse_node(name)) {
        (Tool::Start | Tool::Restart | Tool::Wipe, Some(node)) => node,
        _ => existing_node(&cluster.nodes, name)?,
    };
    let runs = cluster.nodes.has_process(node);
    match line.tool {
        Tool::Stop => {
            stop_node(node, now, cluster, clients);
            Ok("stopped")
        }
        Tool::Wipe if runs => Err(format!("{name} is running: stop it first")),
        Tool::Wipe => {
            cluster.wipe(node);
            Ok("is wiped")
        }
        Tool::Start if runs => Err(format!("{name} is already running: use `restart`")),
        _ => {
            let flags = start_flags(node, line, &cluster.nodes, membership)?;
            cluster.nodes.add_empty(node);
            stop_node(node, now, cluster, clients);
            cluster.nodes.entry(node).set_flags(flags);
            cluster.spawn(node, None, now);
            Ok("is starting; `ps` and `logs` show the result")
        }
    }
}

fn stop_node(node: NodeNumber, now: Nanos, cluster: &mut Cluster, clients: &mut Clients) {
    if cluster.nodes.has_process(node) {
        cluster.process_logs.write(node, vec![sigterm_line(now)]);
        cluster.crash(node, Condition::Down, clients);
    }
}

/// The flags with which `line` starts the node, or the reason why it cannot.
fn start_flags(
    node: NodeNumber,
    line: &ToolCommand,
    nodes: &Nodes,
    membership: &Membership,
) -> Result<StartFlags, String> {
    let (name, quota) = (node_name(node), line.number_flag("quota-backend-bytes")?);
    if nodes.get(node).is_some_and(|state| state.has_lost_disk()) || membership.is_changing(node) {
        return Err(format!(
            "a membership change for {name} is in progress: use the laboratory's buttons"
        ));
    }
    let (is_empty, joins) = (nodes.has_empty_disk(node), joins_if_empty(node, line, nodes)?);
    let is_forced = line.flag("force-new-cluster").is_some();
    if is_forced && is_empty {
        return Err(format!("{name} has no data to start a cluster from"));
    }
    Ok(StartFlags {
        force_new_cluster: is_forced,
        force_bootstrap: line.flag("force-bootstrap").is_some(),
        quota_bytes: quota,
        joins_existing: is_empty.then_some(joins),
    })
}

/// Whether `line` makes a node without data join a cluster, rather than bootstrap one.
pub(crate) fn joins_if_empty(
    node: NodeNumber,
    line: &ToolCommand,
    nodes: &Nodes,
) -> Result<bool, String> {
    match line.flag("initial-cluster-state") {
        None if line.flag("force-bootstrap").is_some() => Ok(false),
        None => Ok(nodes.joins_by_default(node)),
        Some("existing") => Ok(true),
        Some("new") => Ok(false),
        Some(other) => Err(format!("the state must be new or existing, not {other}")),
    }
}
