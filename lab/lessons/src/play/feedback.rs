//! Generates feedback on the learner's latest attempt: a command, or a node or network change.

use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::response_op::Response as Outcome;
use coracle_core::api::etcdserverpb::{RangeRequest, RangeResponse};
use coracle_lab::protocol::{Condition, Lab, Method, NodeView};
use coracle_lab::shell::is_tool;

use super::goals::ExecutedCommand;
use super::mismatch::{abbreviate, pluralize};
use super::nodes::leader;
use super::output::{INTERRUPTED_EXIT_CODE, is_lock_or_elect};
use super::transcript::{Call, Watcher};

/// The maximum number of keys that feedback lists by name. More keys are only counted.
const LISTED_KEYS_MAX: usize = 2;

pub(super) fn describe_command(run: &dyn ExecutedCommand) -> String {
    let transcript = run.transcript();
    let command = abbreviate(run.line().as_bytes());
    if run.exit_code() == Some(INTERRUPTED_EXIT_CODE) {
        return format!("You stopped {command}.");
    }
    match (is_lock_or_elect(run), transcript.watchers.last(), transcript.calls.last()) {
        _ if is_tool(run.line()) && run.exit_code() == Some(0) => format!("You ran {command}."),
        _ if is_tool(run.line()) => "The command failed; the terminal says why.".to_owned(),
        (true, ..) if run.exit_code().is_none() => format!("{command} is running."),
        (true, ..) if run.exit_code() == Some(0) => format!("{command} has finished."),
        (true, ..) => format!("{command} has failed; the terminal says why."),
        (_, Some(watcher), _) if watcher.start_revision > 0 || watcher.is_compacted => {
            describe_watcher(watcher)
        }
        (.., Some(call)) => {
            // After several refused connections, the last attempt may report a timeout instead.
            let refused =
                transcript.calls.iter().rev().take(2).find(|it| it.is_connection_refused());
            describe_call(refused.filter(|_| !call.is_ok()).unwrap_or(call), &command)
        }
        _ if run.exit_code() == Some(0) => format!("{command} sent no request."),
        _ => "etcdctl did not accept the command; the terminal says why.".to_owned(),
    }
}

fn describe_watcher(watcher: &Watcher) -> String {
    let more = if watcher.range.end.is_empty() { "" } else { "…" };
    let keys = format!("{}{more}", abbreviate(&watcher.range.key));
    match watcher.is_compacted {
        true => {
            format!(
                "The watch on {keys} was cancelled: revision {} is compacted.",
                watcher.requested_revision
            )
        }
        false => format!(
            "The watch on {keys} from revision {} has reported {}.",
            watcher.start_revision,
            pluralize(watcher.event_count, "change")
        ),
    }
}

fn describe_call(call: &Call, command: &str) -> String {
    let node = call.node;
    match &call.error {
        Some(_) if call.is_connection_refused() => {
            return format!("Node {node} is down, so the request never arrived.");
        }
        Some(_) if call.is_outcome_unknown() => return format!("Node {node} returned no result."),
        Some((_, error)) => {
            let error = error.trim_start_matches("etcdserver: ");
            return format!("Node {node} rejected it: {}.", abbreviate(error.as_bytes()));
        }
        None => {}
    }
    if call.method == Method::Txn {
        let keys: Vec<String> = call.puts(call.succeeded).map(|put| abbreviate(&put.key)).collect();
        let result = if call.succeeded { "SUCCESS" } else { "FAILURE" };
        return format!(
            "The transaction returned {result} and wrote {}.",
            list_keys(&keys, keys.len())
        );
    }
    match call.operations().next() {
        Some((Operation::RequestPut(put), _)) => {
            format!("You wrote {} = {}.", abbreviate(&put.key), abbreviate(&put.value))
        }
        Some((Operation::RequestRange(get), Some(Outcome::ResponseRange(found)))) => {
            describe_get(get, found, call)
        }
        Some((_, Some(Outcome::ResponseDeleteRange(deleted)))) => {
            format!("You deleted {}.", pluralize(deleted.deleted as usize, "key"))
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

fn describe_get(get: &RangeRequest, found: &RangeResponse, call: &Call) -> String {
    let what = match &found.kvs[..] {
        [] if get.count_only => format!("a count of {}", found.count),
        [only] if !get.keys_only => {
            format!("{} = {}", abbreviate(&only.key), abbreviate(&only.value))
        }
        kvs => {
            let keys: Vec<String> =
                kvs.iter().take(LISTED_KEYS_MAX).map(|kv| abbreviate(&kv.key)).collect();
            list_keys(&keys, kvs.len())
        }
    };
    match get.revision {
        ..=0 => format!("Node {} found {what}.", call.node),
        revision => format!("At revision {revision}, node {} found {what}.", call.node),
    }
}

fn list_keys(keys: &[String], count: usize) -> String {
    match count {
        1..=LISTED_KEYS_MAX => keys.join(" and "),
        count => pluralize(count, "key"),
    }
}

/// Describes what the learner changed between two states of the cluster, if anything.
pub(super) fn describe_change(before: &Lab, now: &Lab) -> Option<String> {
    let describe_node = |node: &NodeView| {
        let name = format!("Node {}", node.id);
        let Some(was) = before.nodes.iter().find(|was| was.id == node.id) else {
            return Some(format!("{name} was added."));
        };
        let disk = |it: &NodeView| (it.disk_lost, it.disk_full, it.disk_latency_us);
        describe_transition(&name, &was.condition, &node.condition).or_else(|| match () {
            () if disk(was) != disk(node) => Some(format!("{name}'s disk has changed.")),
            () if was.clock_permille != node.clock_permille => {
                Some(format!("{name}'s clock speed has changed."))
            }
            () => None,
        })
    };
    let describe_client = |client: &coracle_lab::protocol::ClientView| {
        let was = before.clients.iter().find(|was| was.id == client.id)?;
        describe_transition(&abbreviate(client.name.as_bytes()), &was.condition, &client.condition)
    };
    let mut changes = now.nodes.iter().filter_map(describe_node);
    let change = changes.next().or_else(|| now.clients.iter().find_map(describe_client));
    change.or_else(|| describe_network(before, now))
}

fn describe_transition(name: &str, was: &Condition, is: &Condition) -> Option<String> {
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

fn describe_network(before: &Lab, now: &Lab) -> Option<String> {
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
            format!("The network now has {}.", pluralize(cut(now), "cut link"))
        }
        _ if before.network != now.network => {
            format!("Messages now take {} ms.", now.network.delay_us / 1_000)
        }
        _ if before.nodes.len() != now.nodes.len() || voters(before) != voters(now) => {
            "The cluster's membership has changed.".to_owned()
        }
        // Report a new leader only if no fault affected the old one. An election caused by a fault
        // is not a separate attempt by the learner.
        Some(node) if former.is_some_and(|it| it.id != node && is_undisturbed(it)) => {
            format!("Node {node} has become the leader.")
        }
        _ => return None,
    })
}
