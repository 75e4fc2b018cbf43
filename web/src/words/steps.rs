//! Sentences for the steps of a command in the cluster.

use coracle_lab::looks::requests::{Passed, Request, Step};
use coracle_lab::outlook::Isolation;
use coracle_lab::protocol::NodeNumber;

use super::{list, node, node_first, nodes};

pub(crate) const FOLLOW_HINT: &str = "Follow this command through the cluster";
pub(crate) const TITLE: &str = "The life of a command";
pub(crate) const NO_REQUESTS: &str =
    "There is no record of this command: it sent no request of its own, or it is too old.";

/// The node that received the request, and the kind of request.
pub(crate) fn request(request: &Request) -> String {
    format!("{} request to {}", request.method, node(request.node))
}

/// The time since the request was sent.
pub(crate) fn since(step: &Step, request: &Request) -> String {
    format!("{:.1} ms", step.at_ms - request.begun_ms)
}

pub(crate) fn step(step: &Step) -> String {
    let Step { other, number, .. } = step;
    let who = node_first(step.node);
    let other = other.map_or_else(|| "another node".into(), node);
    match step.step {
        Passed::Sent => format!("{who} sends the request."),
        Passed::Arrived => format!("{who} receives it."),
        Passed::Forwarded => format!("{who} forwards it to the leader, {other}."),
        Passed::Appended => format!("{who} appends it to its log as entry {number}."),
        Passed::Synced => format!("{who} syncs the entry to disk."),
        Passed::Acknowledged => {
            format!("{who} receives an acknowledgement from {other}.")
        }
        Passed::Committed => {
            format!("{who} learns that the entry is committed.")
        }
        Passed::Dropped => {
            format!("{who} truncates the entry: it conflicts with the new leader's log.")
        }
        Passed::Confirmed => format!(
            "A majority confirms the leader, so {} is up to date once it has applied entry \
             {number}.",
            node(step.node)
        ),
        Passed::Applied => {
            format!("{who} applies the entry and reaches revision {number}.")
        }
        Passed::Read => format!("{who} reads its data at revision {number}."),
        Passed::Notified => format!("{who} notifies {other}, which is watching the key."),
        Passed::Heard => format!("{who} receives the change through its watch."),
        Passed::Answered => format!("{who} responds."),
        Passed::Received => format!("{who} receives the response."),
    }
}

/// The node that answered a command, and the time between its first request and its last answer.
pub(crate) fn summary(requests: &[Request]) -> Option<String> {
    let answer = |request: &Request| {
        let received = request.steps.iter().filter(|step| step.step == Passed::Received);
        received.map(|step| step.at_ms).reduce(f64::max)
    };
    let begun = requests.first()?.begun_ms;
    let end = requests.iter().filter_map(answer).reduce(f64::max)?;
    let mut asked: Vec<_> =
        requests.iter().filter(|it| answer(it).is_some()).map(|it| it.node).collect();
    asked.sort_unstable();
    asked.dedup();
    Some(format!("{} · {:.0} ms", nodes(&asked), end - begun))
}

/// The same as [`waits`] for the line in the terminal, if the reason is in the cluster.
pub(crate) fn waits_briefly(request: &Request) -> Option<String> {
    let has = |passed| request.first(passed, None).is_some();
    let awaited = match () {
        () if has(Passed::Answered) || has(Passed::Committed) => None,
        () if has(Passed::Appended) => Some("a majority"),
        () => has(Passed::Arrived).then_some("a leader"),
    }?;
    Some(format!("{} is waiting for {awaited}", nodes(&[request.node])))
}

/// Why a request to an isolated node has failed.
pub(crate) fn isolated(asked: NodeNumber, how: Isolation) -> String {
    let who = node_first(asked);
    match how {
        Isolation::Minority { reached, voters } => {
            format!("{who} had no majority: it reached only {reached} of {voters} voters.")
        }
        Isolation::FromLeader(leader) => {
            format!("{who} could not reach the leader, {}.", node(leader))
        }
    }
}

/// Why a request has no answer yet.
pub(crate) fn waits(request: &Request) -> Option<String> {
    let has = |passed| request.first(passed, None).is_some();
    if has(Passed::Received) {
        return None;
    }
    let missing: Vec<_> = request.missing.iter().map(|missing| node(*missing)).collect();
    Some(if !missing.is_empty() {
        format!("The entry is not on a majority yet. Still waiting for {}.", list(&missing))
    } else if has(Passed::Appended) || has(Passed::Answered) {
        "The response is on its way.".into()
    } else if has(Passed::Forwarded) {
        "It is waiting for the leader to accept it.".into()
    } else if has(Passed::Arrived) {
        format!("It is waiting: {} needs a leader with a majority.", node(request.node))
    } else {
        format!("It has not reached {} yet.", node(request.node))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(steps: &[(f64, Passed)], missing: &[u8]) -> Request {
        let step = |(at_ms, step): &(f64, Passed)| Step {
            at_ms: *at_ms,
            node: 2,
            step: *step,
            other: None,
            number: 7,
        };
        Request {
            node: 2,
            begun_ms: 100.0,
            steps: steps.iter().map(step).collect(),
            missing: missing.to_vec(),
            ..Request::default()
        }
    }

    #[test]
    fn a_command_names_the_answering_node_or_the_missing_voters() {
        let answered = request(&[(100.0, Passed::Sent), (134.2, Passed::Received)], &[]);
        assert_eq!(waits(&answered), None);
        assert_eq!(summary(&[answered]).unwrap(), "node 2 · 34 ms");
        let stuck = request(&[(100.0, Passed::Sent), (110.0, Passed::Appended)], &[1, 3]);
        assert!(waits(&stuck).unwrap().ends_with("Still waiting for node 1 and node 3."));
        assert_eq!(summary(&[stuck]), None);
    }
}
