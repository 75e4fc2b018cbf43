//! Says what an attempt of the learner did: a command, or a change of the nodes and the network.

use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::response_op::Response as Outcome;
use coracle_core::api::etcdserverpb::{RangeRequest, RangeResponse};
use coracle_lab::conductor::is_tool;
use coracle_lab::protocol::{Condition, Lab, Method, NodeView};

use super::goals::Ran;
use super::miss::{counted, shown};
use super::nodes::leader;
use super::output::{INTERRUPTED, is_queued};
use super::transcript::{Call, Watcher};

/// So many keys of an answer are named.
const NAMED_KEYS: usize = 2;

pub(super) fn of_command(run: &dyn Ran) -> String {
    let transcript = run.transcript();
    let command = shown(run.line().as_bytes());
    if run.code() == Some(INTERRUPTED) {
        return format!("You stopped {command}.");
    }
    match (is_queued(run), transcript.watchers.last(), transcript.calls.last()) {
        _ if is_tool(run.line()) && run.code() == Some(0) => format!("You ran {command}."),
        _ if is_tool(run.line()) => "The command failed; the terminal says why.".to_owned(),
        (true, ..) if run.code().is_none() => format!("{command} is running."),
        (true, ..) if run.code() == Some(0) => format!("{command} has finished."),
        (true, ..) => format!("{command} has failed; the terminal says why."),
        (_, Some(watcher), _) if watcher.start > 0 || watcher.is_compacted => of_watcher(watcher),
        (.., Some(call)) => {
            // A timeout can cut the last of several refused connections short.
            let refused = transcript.calls.iter().rev().take(2).find(|it| it.is_refused());
            of_call(refused.filter(|_| !call.is_ok()).unwrap_or(call), &command)
        }
        _ if run.code() == Some(0) => format!("{command} sent no request."),
        _ => "etcdctl did not accept the command; the terminal says why.".to_owned(),
    }
}

fn of_watcher(watcher: &Watcher) -> String {
    let more = if watcher.range.end.is_empty() { "" } else { "…" };
    let keys = format!("{}{more}", shown(&watcher.range.key));
    match watcher.is_compacted {
        true => {
            format!("The watch on {keys} was cancelled: revision {} is compacted.", watcher.asked)
        }
        false => format!(
            "The watch on {keys} from revision {} has reported {}.",
            watcher.start,
            counted(watcher.count, "change")
        ),
    }
}

fn of_call(call: &Call, command: &str) -> String {
    let node = call.node;
    match &call.error {
        Some(_) if call.is_refused() => {
            return format!("Node {node} is down, so the request never arrived.");
        }
        Some(_) if call.is_undecided() => return format!("Node {node} returned no result."),
        Some((_, error)) => {
            let error = error.trim_start_matches("etcdserver: ");
            return format!("Node {node} rejected it: {}.", shown(error.as_bytes()));
        }
        None => {}
    }
    if call.method == Method::Txn {
        let keys: Vec<String> = call.puts(call.succeeded).map(|put| shown(&put.key)).collect();
        let result = if call.succeeded { "SUCCESS" } else { "FAILURE" };
        return format!(
            "The transaction returned {result} and wrote {}.",
            listed(&keys, keys.len())
        );
    }
    match call.operations().next() {
        Some((Operation::RequestPut(put), _)) => {
            format!("You wrote {} = {}.", shown(&put.key), shown(&put.value))
        }
        Some((Operation::RequestRange(get), Some(Outcome::ResponseRange(found)))) => {
            of_get(get, found, call)
        }
        Some((_, Some(Outcome::ResponseDeleteRange(deleted)))) => {
            format!("You deleted {}.", counted(deleted.deleted as usize, "key"))
        }
        _ => match call.method {
            Method::LeaseGrant => "You were granted a lease.".to_owned(),
            Method::LeaseKeepAlive => "You renewed a lease.".to_owned(),
            Method::LeaseRevoke => "You revoked a lease.".to_owned(),
            Method::Compact => "You compacted the store.".to_owned(),
            _ => format!("Node {node} answered {command}."),
        },
    }
}

fn of_get(get: &RangeRequest, found: &RangeResponse, call: &Call) -> String {
    let what = match &found.kvs[..] {
        [] if get.count_only => format!("a count of {}", found.count),
        [only] if !get.keys_only => format!("{} = {}", shown(&only.key), shown(&only.value)),
        kvs => {
            let keys: Vec<String> = kvs.iter().take(NAMED_KEYS).map(|kv| shown(&kv.key)).collect();
            listed(&keys, kvs.len())
        }
    };
    match get.revision {
        ..=0 => format!("Node {} found {what}.", call.node),
        revision => format!("At revision {revision}, node {} found {what}.", call.node),
    }
}

fn listed(keys: &[String], count: usize) -> String {
    match count {
        1..=NAMED_KEYS => keys.join(" and "),
        count => counted(count, "key"),
    }
}

/// What the learner has changed between two moments, if anything.
pub(super) fn of_change(before: &Lab, now: &Lab) -> Option<String> {
    let of_node = |node: &NodeView| {
        let name = format!("Node {}", node.id);
        let Some(was) = before.nodes.iter().find(|was| was.id == node.id) else {
            return Some(format!("{name} was added."));
        };
        let disk = |it: &NodeView| (it.disk_lost, it.disk_full, it.disk_latency_us);
        of_condition(&name, &was.condition, &node.condition).or_else(|| match () {
            () if disk(was) != disk(node) => Some(format!("{name}'s disk has changed.")),
            () if was.clock_permille != node.clock_permille => {
                Some(format!("{name}'s clock speed has changed."))
            }
            () => None,
        })
    };
    let of_client = |client: &coracle_lab::protocol::ClientView| {
        let was = before.clients.iter().find(|was| was.id == client.id)?;
        of_condition(&shown(client.name.as_bytes()), &was.condition, &client.condition)
    };
    let mut changes = now.nodes.iter().filter_map(of_node);
    let change = changes.next().or_else(|| now.clients.iter().find_map(of_client));
    change.or_else(|| of_network(before, now))
}

fn of_condition(name: &str, was: &Condition, is: &Condition) -> Option<String> {
    let what = match (was, is) {
        (Condition::Starting, Condition::Up) => return None,
        (was, is) if was == is => return None,
        (_, Condition::Starting | Condition::Up) => "is running again",
        (_, Condition::Paused) => "is paused",
        (_, Condition::Down) => "has crashed",
        (_, Condition::Stopped(_)) => "has shut itself down",
        (_, Condition::Removed) => "was removed",
    };
    Some(format!("{name} {what}."))
}

fn of_network(before: &Lab, now: &Lab) -> Option<String> {
    let cut = |lab: &Lab| {
        let cut = lab.links.iter().filter(|link| link.cut);
        let pairs = cut.map(|link| (link.from.min(link.to), link.from.max(link.to)));
        pairs.collect::<std::collections::BTreeSet<_>>().len()
    };
    let is_undisturbed = |node: &NodeView| {
        node.condition == Condition::Up && !now.links.iter().any(|link| link.from == node.id)
    };
    let former = now.nodes.iter().find(|node| Some(node.id) == leader(before));
    let voters = |lab: &Lab| lab.nodes.iter().map(|node| node.voters.len()).max();
    Some(match leader(now) {
        _ if before.links != now.links => {
            format!("The network now has {}.", counted(cut(now), "cut link"))
        }
        _ if before.network != now.network => {
            format!("Messages now take {} ms.", now.network.delay_us / 1_000)
        }
        _ if before.nodes.len() != now.nodes.len() || voters(before) != voters(now) => {
            "The cluster's membership has changed.".to_owned()
        }
        // An election after a fault is its consequence, and no attempt of its own.
        Some(node) if former.is_some_and(|it| it.id != node && is_undisturbed(it)) => {
            format!("Node {node} has become the leader.")
        }
        _ => return None,
    })
}
