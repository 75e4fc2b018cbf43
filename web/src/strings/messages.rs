//! Raft messages with the field names of the paper's Figure 2, and the reasons for replies.

use coracle_lab::protocol::queries::diagram::Exchange;
use coracle_lab::protocol::{AppendResult, Flight, LogId, MessageKind, RaftMessage};

use super::{MemberNames, node_capitalized, trace};

pub(crate) const DELIVER: &str = "Deliver now";

/// The index and the term, for display.
fn log_id(id: Option<LogId>) -> [String; 2] {
    [id.map(|id| id.index), id.map(|id| id.term)]
        .map(|it| it.map_or_else(|| "none".to_owned(), |number| number.to_string()))
}

/// A message's fields, renamed for display as in the Raft paper. The message's own field names
/// cannot change, because the trace hash covers them.
pub(crate) fn fields(flight: &Flight) -> Vec<(String, String)> {
    let (mut fields, sender) = (Vec::new(), flight.from.to_string());
    let ([index, term], [commit, _]) = match flight.raft {
        Some(RaftMessage::AppendEntries { previous, commit, .. }) => {
            (log_id(previous), log_id(commit))
        }
        Some(RaftMessage::RequestVote { last, .. }) => (log_id(last), log_id(None)),
        _ => Default::default(),
    };
    let is_success = flight.raft == Some(RaftMessage::AppendResponse(AppendResult::Success));
    for (name, value) in &flight.message.fields {
        let renamed: &[(&str, &str)] = match name.as_str() {
            "previous entry" => {
                &[("leaderId", &sender), ("prevLogIndex", &index), ("prevLogTerm", &term)]
            }
            "last entry" => {
                &[("candidateId", &sender), ("lastLogIndex", &index), ("lastLogTerm", &term)]
            }
            "leader commit" => &[("leaderCommit", &commit)],
            "granted" => &[("voteGranted", value)],
            "result" => &[("success", if is_success { "true" } else { "false" })],
            "quorum silent for (ms)" => &[],
            "leadership transfer" if value == "false" => &[],
            name => &[(name, value)],
        };
        fields.extend(renamed.iter().map(|(name, value)| ((*name).into(), (*value).into())));
    }
    fields
}

/// Why the receiver accepted or rejected the request, if it has responded.
pub(crate) fn reason(exchange: &Exchange, names: &MemberNames) -> Option<String> {
    let (request, response) = (&exchange.request, exchange.answer.as_ref()?);
    if let Some(rejection) = &exchange.refusal {
        return Some(trace::describe_record(rejection, names));
    }
    let (who, is_pre_vote) =
        (node_capitalized(request.to), request.message.kind == MessageKind::PreVote);
    let (term, previous) = match request.raft? {
        RaftMessage::AppendEntries { term, previous, .. } => (term, previous),
        RaftMessage::RequestVote { term, .. } => (term, None),
        _ => return None,
    };
    let [index, of] = log_id(previous);
    Some(match response.raft? {
        RaftMessage::VoteResponse { is_granted: true } if is_pre_vote => format!(
            "{who} would vote: it has not heard from a leader, and the candidate's log is at \
             least as up to date as its own."
        ),
        RaftMessage::VoteResponse { is_granted: true } => format!(
            "{who} says yes: it has not voted for another node in term {term}, and the \
             candidate's log is at least as up to date as its own."
        ),
        RaftMessage::AppendResponse(AppendResult::Success) if previous.is_none() => {
            format!("{who} says yes: it has seen no term after {term}.")
        }
        RaftMessage::AppendResponse(AppendResult::Success) => format!(
            "{who} says yes: it has seen no term after {term}, and its log has entry {index} from \
             term {of}."
        ),
        RaftMessage::AppendResponse(AppendResult::Conflict) => format!(
            "{who} says no: its log has no entry {index} from term {of}. The leader tries an \
             earlier one."
        ),
        RaftMessage::AppendResponse(AppendResult::HigherVote { term }) => format!(
            "{who} says no: it is in term {term}, and the sender is not that term's leader."
        ),
        _ => return None,
    })
}
