//! The caption above the cluster: whether it accepts writes, and why. It also says which nodes have
//! a stale view of the cluster.

use coracle_core::trace::Role;
use coracle_lab::availability::{Voters, WritePrediction, WriteRisk, predict_write, voters};
use coracle_lab::protocol::{Condition, ElectionStall, Lab, NodeNumber, NodeView, PutRejection};

use super::{capitalize, join_list, nodes};

pub(crate) const STARTING: &str = "The nodes are starting.";

/// Describes the state of the whole cluster in a few short sentences.
pub fn status_caption(lab: &Lab) -> String {
    describe(lab, CaptionStyle::Full, NodeNaming::Numbers)
}

/// The caption for a real cluster. `names` are the members' names, in the order of the nodes.
pub fn members_caption(lab: &Lab, names: &[String]) -> String {
    describe(lab, CaptionStyle::Full, NodeNaming::Members(names))
}

/// A shorter caption for the laboratory, whose picture shows the rest.
pub(crate) fn brief_caption(lab: &Lab) -> String {
    describe(lab, CaptionStyle::Brief, NodeNaming::Numbers)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CaptionStyle {
    Full,
    WithoutTerms,
    Brief,
}

#[derive(Clone, Copy)]
enum NodeNaming<'a> {
    Numbers,
    Members(&'a [String]),
}

impl NodeNaming<'_> {
    /// Names nodes within a sentence.
    fn mid_sentence(self, numbers: &[NodeNumber]) -> String {
        let NodeNaming::Members(names) = self else { return nodes(numbers) };
        let name = |number: &NodeNumber| names.get(usize::from(*number).checked_sub(1)?).cloned();
        join_list(&numbers.iter().filter_map(name).collect::<Vec<_>>())
    }

    /// Names nodes at the start of a sentence. A member's name is not capitalized.
    fn sentence_start(self, numbers: &[NodeNumber]) -> String {
        match self {
            NodeNaming::Numbers => capitalize(nodes(numbers)),
            NodeNaming::Members(_) => self.mid_sentence(numbers),
        }
    }

    /// The noun for the voters: "nodes" or "members", with "voting" only if there are also
    /// non-voters.
    fn voters(self, lab: &Lab, voters: &Voters) -> String {
        let all = lab.nodes.iter().filter(|node| node.condition != Condition::Removed);
        let noun = if matches!(self, NodeNaming::Numbers) { "nodes" } else { "members" };
        if all.count() == voters.count { noun.to_owned() } else { format!("voting {noun}") }
    }
}

/// Splits a caption after its first sentence, if that sentence states whether the cluster accepts
/// writes.
pub fn split_verdict(caption: &str) -> (&str, &str) {
    let has_verdict = ["Writes ", "Puts "].iter().any(|start| caption.starts_with(start));
    caption.split_at(caption.find('.').filter(|_| has_verdict).map_or(0, |end| end + 1))
}

/// Like [`status_caption`], for a picture that does not show Raft terms.
pub(crate) fn caption_without_terms(lab: &Lab) -> String {
    describe(lab, CaptionStyle::WithoutTerms, NodeNaming::Numbers)
}

/// The caption for a picture that does not show the nodes' Raft roles.
pub(crate) fn caption_without_roles(lab: &Lab) -> String {
    let running = lab.nodes.iter().filter(|node| node.condition == Condition::Up).count();
    let result = match predict_write(lab) {
        _ if is_starting(lab) => return STARTING.into(),
        WritePrediction::Commits { .. } => "Writes work.".into(),
        WritePrediction::Uncertain { risk, .. } => write_risk_caption(risk),
        WritePrediction::Rejected { rejection, .. } => rejection_caption(rejection).into(),
        WritePrediction::AwaitsElection => "Writes are briefly delayed.".into(),
        WritePrediction::NoQuorum { .. } => "Writes cannot succeed.".into(),
    };
    format!("{result} Running nodes: {running} of {}.", lab.nodes.len())
}

fn describe(lab: &Lab, style: CaptionStyle, naming: NodeNaming) -> String {
    if is_starting(lab) {
        return STARTING.into();
    }
    let voters = voters(lab);
    let is_brief = style == CaptionStyle::Brief;
    let name_leader = |NodeView { id, term, .. }: &NodeView| {
        let name = naming.sentence_start(&[*id]);
        match style {
            CaptionStyle::Full => format!("{name} is the leader of term {term}"),
            CaptionStyle::WithoutTerms => format!("{name} is the leader"),
            CaptionStyle::Brief => format!("{name} leads term {term}"),
        }
    };
    let named = |leader| lab.nodes.iter().find(|node| node.id == leader).map(name_leader);
    let with_leader = |leader, text: String| match named(leader) {
        Some(named) => (Some(leader), format!("{text} {named}.")),
        None => (Some(leader), text),
    };
    let (leader, truth) = match predict_write(lab) {
        WritePrediction::Commits { leader, reachable, only_through } => {
            let verdict = match only_through.or_else(|| reachable_voters(lab, reachable)) {
                Some(usable) => format!("Writes work through {}.", naming.mid_sentence(&usable)),
                None => "Writes work.".to_owned(),
            };
            let named = named(leader).unwrap_or_default();
            let reach = describe_reachability(
                reachable,
                voters.count,
                &naming.voters(lab, &voters),
                is_brief,
            );
            let comma = if is_brief { "" } else { "," };
            (Some(leader), format!("{verdict} {named}{comma} and {reach}."))
        }
        WritePrediction::Uncertain { leader, risk } => {
            with_leader(leader, write_risk_caption(risk))
        }
        WritePrediction::Rejected { leader, rejection } => {
            with_leader(leader, rejection_caption(rejection).into())
        }
        WritePrediction::AwaitsElection => (None, election_caption(lab, is_brief, naming)),
        WritePrediction::NoQuorum { reachable } => {
            (None, blocked_caption(&voters, reachable, &naming.voters(lab, &voters)))
        }
    };
    let believes = |node: &&NodeView| {
        let leads = node.role == Role::Leader && node.condition == Condition::Up;
        leads && Some(node.id) != leader
    };
    let mistaken: Vec<_> = lab.nodes.iter().filter(believes).map(|node| node.id).collect();
    let belief = match mistaken.as_slice() {
        [] if leader.is_none() => return truth + &stepped_down_caption(lab, naming),
        [] => return truth,
        [_] if is_brief => "still thinks it leads",
        [_] => "still thinks it leads, but it cannot commit anything",
        _ => "still think they lead, but they cannot commit anything",
    };
    format!("{truth} {} {belief}.", naming.sentence_start(&mistaken))
}

/// Explains why a former leader does not campaign, although the cluster has no leader.
fn stepped_down_caption(lab: &Lab, naming: NodeNaming) -> String {
    let former = lab.nodes.iter().find(|node| node.stall == Some(ElectionStall::SteppedDown));
    former.map_or_else(String::new, |node| {
        format!(
            " {} has stepped down, and waits for a majority.",
            naming.sentence_start(&[node.id])
        )
    })
}

/// Whether a quorum is missing only because nodes are still starting.
pub(crate) fn is_starting(lab: &Lab) -> bool {
    let mut soon = lab.clone();
    let mut is_awaited = false;
    for node in &mut soon.nodes {
        if node.condition == Condition::Starting {
            node.condition = Condition::Up;
            is_awaited = true;
        }
    }
    let is_blocked = |lab| matches!(predict_write(lab), WritePrediction::NoQuorum { .. });
    // No node has reported the voters yet.
    let is_unknown = lab.nodes.iter().all(|node| node.voters.is_empty());
    is_awaited && is_blocked(lab) && (is_unknown || !is_blocked(&soon))
}

/// The voters through which writes succeed, or `None` if all running voters are reachable.
/// `reached` is the number of reachable voters.
fn reachable_voters(lab: &Lab, reached: usize) -> Option<Vec<NodeNumber>> {
    let mut running = voters(lab).nodes;
    running.retain(|node| node.condition == Condition::Up);
    if running.len() <= reached {
        return None;
    }
    running.into_iter().find_map(|target| {
        // `predict_write` predicts the outcome of a write to the first node, so move `target` to
        // the front.
        let mut lab = lab.clone();
        let place = lab.nodes.iter().position(|node| node.id == target.id)?;
        lab.nodes[..=place].rotate_right(1);
        match predict_write(&lab) {
            WritePrediction::Commits { only_through, .. } => only_through,
            _ => None,
        }
    })
}

fn describe_reachability(reached: usize, count: usize, nodes: &str, is_brief: bool) -> String {
    match count {
        1 => "decides alone".into(),
        _ if reached == count => format!("reaches all {count} {nodes}"),
        _ if is_brief => format!("reaches {reached} of {count} {nodes}"),
        _ => format!("reaches {reached} of {count} {nodes}, a majority"),
    }
}

fn write_risk_caption(trouble: WriteRisk) -> String {
    let reason = match trouble {
        WriteRisk::PacketLoss => "Messages are being lost",
        WriteRisk::SlowLink => "Messages are too slow for the timeouts",
        WriteRisk::SlowDisk => "A disk is too slow for the timeouts",
        WriteRisk::ClockSkew => "Clock skew is upsetting the timeouts",
        WriteRisk::SlowHeartbeat => "Heartbeats are too infrequent for the election timeout",
        WriteRisk::Backlog => "An earlier write is still pending",
        WriteRisk::RestrictedLink => "A link is holding up messages",
    };
    format!("Writes may fail. {reason}.")
}

fn rejection_caption(rejection: PutRejection) -> &'static str {
    match rejection {
        PutRejection::NoSpace => "Puts are rejected. The database is out of space (NOSPACE).",
        PutRejection::Corrupt => "Writes are rejected. The CORRUPT alarm is raised.",
    }
}

fn election_caption(lab: &Lab, is_brief: bool, naming: NodeNaming) -> String {
    let ask = |node: &&NodeView| node.role == Role::Candidate && node.condition == Condition::Up;
    let candidates = || lab.nodes.iter().filter(ask);
    let term = candidates().map(|node| node.term).max().unwrap_or(0);
    let newest: Vec<_> = candidates().filter(|node| node.term == term).map(|it| it.id).collect();
    let next = match newest.as_slice() {
        [] if is_brief => "No leader reaches a majority.".into(),
        [] => "No leader reaches a majority. The first node to time out will campaign.".into(),
        [one] => format!("{} is asking for votes.", naming.sentence_start(&[*one])),
        several => format!(
            "{} campaign at once, which may split the vote. If none wins, they retry.",
            naming.sentence_start(several)
        ),
    };
    format!("Writes wait for an election. {next}")
}

fn blocked_caption(voters: &Voters, reached: usize, nodes: &str) -> String {
    let (count, majority) = (voters.count, voters.majority());
    if let Some(sentence) = quorum_loss_warning(voters) {
        return format!("Writes cannot succeed. {sentence}");
    }
    let crashed = voters.nodes.iter().filter(|node| node.condition == Condition::Down).count();
    if reached > 0 && reached + crashed == count {
        let run = if reached == 1 { "is up" } else { "are up" };
        return format!("Writes cannot succeed. Only {reached} of {count} {nodes} {run}.");
    }
    let most = match reached {
        0 => "none is running".into(),
        1 => "each is isolated".into(),
        _ => format!("at most {reached} do"),
    };
    format!(
        "Writes cannot succeed. {majority} of {count} {nodes} have to reach each other, \
         and {most}."
    )
}

/// A warning about nodes that have lost their disks, which a repair cannot restore.
pub(crate) fn lost_disks_warning(lab: &Lab) -> Option<String> {
    let lost: Vec<_> = lab.nodes.iter().filter(|node| node.disk_lost).map(|node| node.id).collect();
    if lost.is_empty() {
        return None;
    }
    let lost_disk_warning = || {
        format!(
            "The data on the disk of {} is lost. A wiped node rejoins as a new member once a \
             majority accepts it.",
            nodes(&lost)
        )
    };
    Some(quorum_loss_warning(&voters(lab)).unwrap_or_else(lost_disk_warning))
}

fn quorum_loss_warning(voters: &Voters) -> Option<String> {
    let lost = voters.nodes.iter().filter(|node| node.disk_lost).count();
    (lost >= voters.majority()).then(|| {
        format!(
            "The disks of {lost} of {} voting nodes are lost. Without a quorum, the cluster \
             cannot accept new members either, so it has to start over.",
            voters.count
        )
    })
}

#[cfg(test)]
#[path = "situation_tests.rs"]
mod tests;
