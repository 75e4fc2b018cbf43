//! The strings that describe each step of a command's path through the cluster.

use coracle_lab::availability::Isolation;
use coracle_lab::protocol::NodeNumber;
use coracle_lab::protocol::queries::requests::{RequestStep, RequestStepKind, RequestTrace};

use super::{join_list, node, node_capitalized, nodes};

pub(crate) const FOLLOW_HINT: &str = "Follow this command through the cluster";
pub(crate) const TITLE: &str = "The life of a command";
pub(crate) const NO_REQUESTS: &str =
    "There is no record of this command: it sent no request of its own, or it is too old.";

pub(crate) const NOT_IN_TERMINAL: &str = "This command is not in the terminal at this moment.";

/// The node that received the request, and the kind of request.
pub(crate) fn request(request: &RequestTrace) -> String {
    format!("{} request to {}", request.method, node(request.node))
}

/// The time since the request was sent.
pub(crate) fn elapsed(step: &RequestStep, request: &RequestTrace) -> String {
    format!("{:.1} ms", step.at_ms - request.begun_ms)
}

pub(crate) fn describe_step(step: &RequestStep) -> String {
    let RequestStep { other, number, .. } = step;
    let who = node_capitalized(step.node);
    let other = other.map_or_else(|| "another node".into(), node);
    match step.step {
        RequestStepKind::Sent => format!("{who} sends the request."),
        RequestStepKind::Arrived => format!("{who} receives it."),
        RequestStepKind::Forwarded => format!("{who} forwards it to the leader, {other}."),
        RequestStepKind::Appended => format!("{who} appends it to its log as entry {number}."),
        RequestStepKind::Synced => format!("{who} syncs the entry to disk."),
        RequestStepKind::Acknowledged => {
            format!("{who} receives an acknowledgement from {other}.")
        }
        RequestStepKind::Committed => {
            format!("{who} learns that the entry is committed.")
        }
        RequestStepKind::Dropped => {
            format!("{who} truncates the entry: it conflicts with the new leader's log.")
        }
        RequestStepKind::Confirmed => format!(
            "A majority confirms the leader, so {} is up to date once it has applied entry \
             {number}.",
            node(step.node)
        ),
        RequestStepKind::Applied => {
            format!("{who} applies the entry and reaches revision {number}.")
        }
        RequestStepKind::Read => format!("{who} reads its data at revision {number}."),
        RequestStepKind::Notified => format!("{who} notifies {other}, which is watching the key."),
        RequestStepKind::Heard => format!("{who} receives the change through its watch."),
        RequestStepKind::Answered => format!("{who} responds."),
        RequestStepKind::Received => format!("{who} receives the response."),
    }
}

/// The nodes that responded to a command, and the time from its first request to its last response.
pub(crate) fn summary(requests: &[RequestTrace]) -> Option<String> {
    let response_time = |request: &RequestTrace| {
        let received = request.steps.iter().filter(|step| step.step == RequestStepKind::Received);
        received.map(|step| step.at_ms).reduce(f64::max)
    };
    let begun = requests.first()?.begun_ms;
    let end = requests.iter().filter_map(response_time).reduce(f64::max)?;
    let mut target: Vec<_> =
        requests.iter().filter(|it| response_time(it).is_some()).map(|it| it.node).collect();
    target.sort_unstable();
    target.dedup();
    Some(format!("{} · {:.0} ms", nodes(&target), end - begun))
}

/// A short form of [`wait_reason`] for the terminal, if the request is waiting inside the cluster.
pub(crate) fn brief_wait_reason(request: &RequestTrace) -> Option<String> {
    let has = |passed| request.first_step(passed, None).is_some();
    let receiver = node(request.node);
    let forwarded = request.first_step(RequestStepKind::Forwarded, None).and_then(|it| it.other);
    let is_read = request.method == "Range";
    Some(match forwarded {
        _ if has(RequestStepKind::Answered) || has(RequestStepKind::Committed) => return None,
        _ if has(RequestStepKind::Confirmed) || !has(RequestStepKind::Arrived) => return None,
        _ if has(RequestStepKind::Appended) => format!("{receiver} is waiting for a majority"),
        Some(leader) => format!("on its way to the leader, {}", node(leader)),
        None if is_read => format!("{receiver} is waiting for a leader's confirmation"),
        None => format!("{receiver} is waiting for a leader"),
    })
}

/// Why a request to an isolated node has failed.
pub(crate) fn isolation_reason(target: NodeNumber, how: Isolation) -> String {
    let who = node_capitalized(target);
    match how {
        Isolation::Minority { reachable, voters } => {
            format!("{who} had no majority: it reached only {reachable} of {voters} voters.")
        }
        Isolation::FromLeader(leader) => {
            format!("{who} could not reach the leader, {}.", node(leader))
        }
    }
}

/// Why a request has no response yet.
pub(crate) fn wait_reason(request: &RequestTrace) -> Option<String> {
    let has = |passed| request.first_step(passed, None).is_some();
    if has(RequestStepKind::Received) {
        return None;
    }
    let missing: Vec<_> = request.missing.iter().map(|missing| node(*missing)).collect();
    Some(if !missing.is_empty() {
        format!("The entry is not on a majority yet. Still waiting for {}.", join_list(&missing))
    } else if has(RequestStepKind::Appended) || has(RequestStepKind::Answered) {
        "The response is on its way.".into()
    } else if has(RequestStepKind::Forwarded) {
        "It is waiting for the leader to accept it.".into()
    } else if has(RequestStepKind::Arrived) {
        format!("It is waiting: {} needs a leader with a majority.", node(request.node))
    } else {
        format!("It has not reached {} yet.", node(request.node))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(steps: &[(f64, RequestStepKind)], missing: &[u8]) -> RequestTrace {
        let step = |(at_ms, step): &(f64, RequestStepKind)| RequestStep {
            at_ms: *at_ms,
            node: 2,
            step: *step,
            other: None,
            number: 7,
        };
        RequestTrace {
            node: 2,
            begun_ms: 100.0,
            steps: steps.iter().map(step).collect(),
            missing: missing.to_vec(),
            ..RequestTrace::default()
        }
    }

    #[test]
    fn command_status_names_responder_or_missing_voters() {
        let completed =
            request(&[(100.0, RequestStepKind::Sent), (134.2, RequestStepKind::Received)], &[]);
        assert_eq!(wait_reason(&completed), None);
        assert_eq!(summary(&[completed]).unwrap(), "node 2 · 34 ms");
        let stuck =
            request(&[(100.0, RequestStepKind::Sent), (110.0, RequestStepKind::Appended)], &[1, 3]);
        assert!(wait_reason(&stuck).unwrap().ends_with("Still waiting for node 1 and node 3."));
        assert_eq!(summary(&[stuck]), None);
    }
}
