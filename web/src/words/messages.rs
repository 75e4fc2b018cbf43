//! Raft's messages with the names of the paper's figure 2, and the reasons for their answers.

use coracle_lab::looks::diagram::Exchange;
use coracle_lab::protocol::{Flight, Message, MessageKind};

use super::{Names, node_first, trace};

pub(crate) const DELIVER: &str = "Deliver now";

/// The index and the term in a field such as `8 (term 2)`.
fn log_id(value: &str) -> (&str, &str) {
    Message::decode_log_id(value).unwrap_or((value, value))
}

/// The fields of a message. Its own names stay as they are, because the trace's hash contains them.
pub(crate) fn fields(flight: &Flight) -> Vec<(String, String)> {
    let (mut fields, sender) = (Vec::new(), flight.from.to_string());
    for (name, value) in &flight.message.fields {
        let (index, term) = log_id(value);
        let renamed: &[(&str, &str)] = match name.as_str() {
            "previous entry" => {
                &[("leaderId", &sender), ("prevLogIndex", index), ("prevLogTerm", term)]
            }
            "last entry" => {
                &[("candidateId", &sender), ("lastLogIndex", index), ("lastLogTerm", term)]
            }
            "leader commit" => &[("leaderCommit", index)],
            "granted" => &[("voteGranted", value)],
            "result" => &[("success", if value == "success" { "true" } else { "false" })],
            "quorum silent for (ms)" => &[],
            "leadership transfer" if value == "false" => &[],
            name => &[(name, value)],
        };
        fields.extend(renamed.iter().map(|(name, value)| ((*name).into(), (*value).into())));
    }
    fields
}

/// Why the receiver said yes or no, if it has answered.
pub(crate) fn reason(exchange: &Exchange, names: &Names) -> Option<String> {
    let (asked, answer) = (&exchange.request.message, &exchange.answer.as_ref()?.message);
    if let Some(refusal) = &exchange.refusal {
        return Some(trace::sentence(refusal, names));
    }
    let (who, term) = (node_first(exchange.request.to), asked.field("term")?);
    let (index, of) = log_id(asked.field("previous entry").unwrap_or_default());
    Some(match answer.field("granted").or(answer.field("result"))? {
        "true" if asked.kind == MessageKind::PreVote => format!(
            "{who} would vote: it has not heard from a leader, and the candidate's log is at \
             least as up to date as its own."
        ),
        "true" => format!(
            "{who} says yes: it has not voted for another node in term {term}, and the \
             candidate's log is at least as up to date as its own."
        ),
        "success" if index == "none" => {
            format!("{who} says yes: it has seen no term after {term}.")
        }
        "success" => format!(
            "{who} says yes: it has seen no term after {term}, and its log has entry {index} from \
             term {of}."
        ),
        "conflict" => format!(
            "{who} says no: its log has no entry {index} from term {of}. The leader tries an \
             earlier one."
        ),
        "higher_vote" => format!(
            "{who} says no: it is in term {}, and the sender is not that term's leader.",
            answer.field("term")?
        ),
        _ => return None,
    })
}
