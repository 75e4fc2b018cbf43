//! The sentence above the cluster: whether it accepts writes, and why. It also says which nodes
//! have a wrong view of the cluster.

use coracle_core::trace::Role;
use coracle_lab::outlook::{Outlook, Trouble, Voters, outlook, voters};
use coracle_lab::protocol::{Condition, Lab, NodeNumber, NodeView, Refusal, Stall};

use super::{capital, list, nodes};

pub(crate) const STARTING: &str = "The nodes are starting.";

/// Describes the state of the whole cluster in a few short sentences.
pub fn situation(lab: &Lab) -> String {
    describe(lab, Style::Full, Naming::Numbers)
}

/// The same for a real cluster. `names` are in the order of the nodes.
pub fn of_members(lab: &Lab, names: &[String]) -> String {
    describe(lab, Style::Full, Naming::Members(names))
}

/// The same in fewer words, for the laboratory, whose picture says the rest.
pub(crate) fn brief(lab: &Lab) -> String {
    describe(lab, Style::Brief, Naming::Numbers)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    Full,
    WithoutTerms,
    Brief,
}

#[derive(Clone, Copy)]
enum Naming<'a> {
    Numbers,
    Members(&'a [String]),
}

impl Naming<'_> {
    /// Names nodes within a sentence.
    fn within(self, numbers: &[NodeNumber]) -> String {
        let Naming::Members(names) = self else { return nodes(numbers) };
        let name = |number: &NodeNumber| names.get(usize::from(*number).checked_sub(1)?).cloned();
        list(&numbers.iter().filter_map(name).collect::<Vec<_>>())
    }

    /// The same at the beginning of a sentence. A member's name keeps its spelling.
    fn first(self, numbers: &[NodeNumber]) -> String {
        match self {
            Naming::Numbers => capital(nodes(numbers)),
            Naming::Members(_) => self.within(numbers),
        }
    }

    /// The word for the nodes that count. It says "voting" only if there are others.
    fn voters(self, lab: &Lab, voters: &Voters) -> String {
        let all = lab.nodes.iter().filter(|node| node.condition != Condition::Removed);
        let noun = if matches!(self, Naming::Numbers) { "nodes" } else { "members" };
        if all.count() == voters.count { noun.to_owned() } else { format!("voting {noun}") }
    }
}

/// Splits a caption after the sentence that says whether writes work, if it begins with one.
pub fn split(caption: &str) -> (&str, &str) {
    let has_verdict = ["Writes ", "Puts "].iter().any(|start| caption.starts_with(start));
    caption.split_at(caption.find('.').filter(|_| has_verdict).map_or(0, |end| end + 1))
}

/// Like [`situation`], for a picture without terms.
pub(crate) fn without_terms(lab: &Lab) -> String {
    describe(lab, Style::WithoutTerms, Naming::Numbers)
}

/// The same for a picture without roles.
pub(crate) fn without_roles(lab: &Lab) -> String {
    let running = lab.nodes.iter().filter(|node| node.condition == Condition::Up).count();
    let result = match outlook(lab) {
        _ if is_starting(lab) => return STARTING.into(),
        Outlook::Commits { .. } => "Writes work.".into(),
        Outlook::Uncertain { trouble, .. } => uncertain(trouble),
        Outlook::Refused { refusal, .. } => refused(refusal).into(),
        Outlook::Waits => "Writes are briefly delayed.".into(),
        Outlook::Blocked { .. } => "Writes cannot succeed.".into(),
    };
    format!("{result} Running nodes: {running} of {}.", lab.nodes.len())
}

fn describe(lab: &Lab, style: Style, naming: Naming) -> String {
    if is_starting(lab) {
        return STARTING.into();
    }
    let voters = voters(lab);
    let is_brief = style == Style::Brief;
    let name_leader = |NodeView { id, term, .. }: &NodeView| {
        let name = naming.first(&[*id]);
        match style {
            Style::Full => format!("{name} is the leader of term {term}"),
            Style::WithoutTerms => format!("{name} is the leader"),
            Style::Brief => format!("{name} leads term {term}"),
        }
    };
    let named = |leader| lab.nodes.iter().find(|node| node.id == leader).map(name_leader);
    let with_leader = |leader, text: String| match named(leader) {
        Some(named) => (Some(leader), format!("{text} {named}.")),
        None => (Some(leader), text),
    };
    let (leader, truth) = match outlook(lab) {
        Outlook::Commits { leader, reached, only_through } => {
            let verdict = match only_through.or_else(|| without_cut_off(lab, reached)) {
                Some(sound) => format!("Writes work through {}.", naming.within(&sound)),
                None => "Writes work.".to_owned(),
            };
            let named = named(leader).unwrap_or_default();
            let reach = reach(reached, voters.count, &naming.voters(lab, &voters), is_brief);
            let comma = if is_brief { "" } else { "," };
            (Some(leader), format!("{verdict} {named}{comma} and {reach}."))
        }
        Outlook::Uncertain { leader, trouble } => with_leader(leader, uncertain(trouble)),
        Outlook::Refused { leader, refusal } => with_leader(leader, refused(refusal).into()),
        Outlook::Waits => (None, waits(lab, is_brief, naming)),
        Outlook::Blocked { reached } => {
            (None, blocked(&voters, reached, &naming.voters(lab, &voters)))
        }
    };
    let believes = |node: &&NodeView| {
        let leads = node.role == Role::Leader && node.condition == Condition::Up;
        leads && Some(node.id) != leader
    };
    let mistaken: Vec<_> = lab.nodes.iter().filter(believes).map(|node| node.id).collect();
    let belief = match mistaken.as_slice() {
        [] if leader.is_none() => return truth + &stepped_down(lab, naming),
        [] => return truth,
        [_] if is_brief => "still thinks it leads",
        [_] => "still thinks it leads, but it cannot commit anything",
        _ => "still think they lead, but they cannot commit anything",
    };
    format!("{truth} {} {belief}.", naming.first(&mistaken))
}

/// Explains why a former leader does not campaign, although the cluster has no leader.
fn stepped_down(lab: &Lab, naming: Naming) -> String {
    let former = lab.nodes.iter().find(|node| node.stall == Some(Stall::SteppedDown));
    former.map_or_else(String::new, |node| {
        format!(" {} has stepped down, and waits for a majority.", naming.first(&[node.id]))
    })
}

/// Whether nodes that a majority needs are starting.
pub(crate) fn is_starting(lab: &Lab) -> bool {
    let mut soon = lab.clone();
    let mut is_awaited = false;
    for node in &mut soon.nodes {
        if node.condition == Condition::Starting {
            node.condition = Condition::Up;
            is_awaited = true;
        }
    }
    let is_blocked = |lab| matches!(outlook(lab), Outlook::Blocked { .. });
    // No node has reported the voters yet.
    let is_unknown = lab.nodes.iter().all(|node| node.voters.is_empty());
    is_awaited && is_blocked(lab) && (is_unknown || !is_blocked(&soon))
}

/// The voters at which writes succeed, if a running voter is not among the `reached` ones.
fn without_cut_off(lab: &Lab, reached: usize) -> Option<Vec<NodeNumber>> {
    let mut running = voters(lab).nodes;
    running.retain(|node| node.condition == Condition::Up);
    if running.len() <= reached {
        return None;
    }
    running.into_iter().find_map(|asked| {
        // The outlook is that of a write to the first node.
        let mut lab = lab.clone();
        let place = lab.nodes.iter().position(|node| node.id == asked.id)?;
        lab.nodes[..=place].rotate_right(1);
        match outlook(&lab) {
            Outlook::Commits { only_through, .. } => only_through,
            _ => None,
        }
    })
}

fn reach(reached: usize, count: usize, nodes: &str, is_brief: bool) -> String {
    match count {
        1 => "decides alone".into(),
        _ if reached == count => format!("reaches all {count} {nodes}"),
        _ if is_brief => format!("reaches {reached} of {count} {nodes}"),
        _ => format!("reaches {reached} of {count} {nodes}, a majority"),
    }
}

fn uncertain(trouble: Trouble) -> String {
    let reason = match trouble {
        Trouble::Loss => "Messages are being lost",
        Trouble::SlowLink => "Messages are too slow for the timeouts",
        Trouble::SlowDisk => "A disk is too slow for the timeouts",
        Trouble::Clock => "Clock skew is upsetting the timeouts",
        Trouble::Heartbeat => "Heartbeats are too infrequent for the election timeout",
        Trouble::Backlog => "An earlier write is still pending",
        Trouble::Hindered => "A link is holding up messages",
    };
    format!("Writes may fail. {reason}.")
}

fn refused(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::NoSpace => "Puts are rejected. The database is out of space (NOSPACE).",
        Refusal::Corrupt => "Writes are rejected. The CORRUPT alarm is raised.",
    }
}

fn waits(lab: &Lab, is_brief: bool, naming: Naming) -> String {
    let ask = |node: &&NodeView| node.role == Role::Candidate && node.condition == Condition::Up;
    let candidates = || lab.nodes.iter().filter(ask);
    let term = candidates().map(|node| node.term).max().unwrap_or(0);
    let newest: Vec<_> = candidates().filter(|node| node.term == term).map(|it| it.id).collect();
    let next = match newest.as_slice() {
        [] if is_brief => "No leader reaches a majority.".into(),
        [] => "No leader reaches a majority. The first node to time out will campaign.".into(),
        [one] => format!("{} is asking for votes.", naming.first(&[*one])),
        several => format!(
            "{} campaign at once, which may split the vote. If none wins, they retry.",
            naming.first(several)
        ),
    };
    format!("Writes wait for an election. {next}")
}

fn blocked(voters: &Voters, reached: usize, nodes: &str) -> String {
    let (count, majority) = (voters.count, voters.majority());
    if let Some(sentence) = majority_lost(voters) {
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

/// The nodes that lost their disks, which a repair cannot restore.
pub(crate) fn lost_disks(lab: &Lab) -> Option<String> {
    let lost: Vec<_> = lab.nodes.iter().filter(|node| node.disk_lost).map(|node| node.id).collect();
    if lost.is_empty() {
        return None;
    }
    let waits = || {
        format!(
            "The data on the disk of {} is lost. A wiped node rejoins as a new member once a \
             majority accepts it.",
            nodes(&lost)
        )
    };
    Some(majority_lost(&voters(lab)).unwrap_or_else(waits))
}

fn majority_lost(voters: &Voters) -> Option<String> {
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
