//! Tells members that are down from links that are dead, by what all members have heard.

use coracle_api::console::{Contact, Member, Report};

use super::differences;
use super::observation::Observation;
use super::standing::{Standing, misses, no_answer, standing, voters};
use super::warnings::{Layout, Warning, absence, contact, warning};
use super::words::{duration, name, names};

/// Members ask at different moments, so their last answers from a dead one differ by this much.
const SPREAD_MS: u64 = 2_000;
const DAY_MS: u64 = 86_400_000;

fn heard<'a>(report: &'a Report, of: &Member) -> Option<&'a Contact> {
    report.contacts.iter().find(|contact| contact.peer == of.id)
}

/// The members that have had an answer from `member` well after the asking one last had. An open
/// connection proves nothing, because that of a hung member stays open.
pub(super) fn witnesses<'a>(seen: &'a Observation, member: &Member) -> Vec<&'a Member> {
    let asker = seen.member(seen.cluster.viewpoint).and_then(|it| it.report.as_ref());
    let fresh_ms = match asker.and_then(|report| heard(report, member)) {
        Some(own) => own.quiet_ms.saturating_sub(SPREAD_MS) / 2,
        None => SPREAD_MS,
    };
    let hears = |(other, report): &(&Member, &Report)| {
        !misses(&seen.cluster, other, member)
            && heard(report, member).is_some_and(|it| it.has_answered && it.quiet_ms < fresh_ms)
    };
    seen.reports().filter(hears).map(|(other, _)| other).collect()
}

/// Whether `member` runs, although the asking member has no report of it.
pub(super) fn is_cut_from_asker(seen: &Observation, member: &Member) -> bool {
    member.error.is_some() && !seen.is_demo() && !witnesses(seen, member).is_empty()
}

fn runs(seen: &Observation, member: &Member) -> bool {
    let is_older = member.error.is_none() && member.process.is_none();
    member.report.is_some() || is_older || is_cut_from_asker(seen, member)
}

/// A sentence after a space about the last answer of `member`; empty if no member knows it.
pub(super) fn since(seen: &Observation, member: &Member) -> String {
    let all = || seen.reports().filter_map(|(_, report)| heard(report, member));
    let last = all().filter(|it| it.has_answered).map(|it| it.quiet_ms).min();
    let Some(quiet_ms) = last.or(all().map(|it| it.quiet_ms).max()) else { return String::new() };
    let time = duration(quiet_ms / 1_000);
    let minute = seen.cluster.now_ms.saturating_sub(quiet_ms) % DAY_MS / 60_000;
    let time = match last {
        None => format!("at least {time}"),
        Some(DAY_MS..) => time,
        Some(_) => format!("{time}, since {:02}:{:02} UTC", minute / 60, minute % 60),
    };
    format!(" {} has not responded for {time}.", name(member))
}

/// The members that do not answer for an unknown reason.
pub(super) fn silence(seen: &Observation) -> Option<Warning> {
    let is_silent = |member: &&Member| {
        member.error.is_some() && absence(seen, member).is_none() && !runs(seen, member)
    };
    let silent: Vec<_> = seen.cluster.members.iter().filter(is_silent).collect();
    let first = silent.first()?;
    let times: String = silent.iter().map(|member| since(seen, member)).collect();
    let before = format!(
        "A member may be down, overloaded or isolated by a network partition.{times} Check its \
         process, its log and the network. "
    );
    let (label, error) = (format!("The error for {}: ", name(first)), first.error.clone()?);
    let lost = silent.iter().find(|member| is_lost_to_majority(seen, member));
    let after = match (lost, &connected(seen, first)[..]) {
        (Some(lost), _) => {
            format!(
                "A majority cannot reach {}. Remove it only if it is permanently lost.",
                name(lost)
            )
        }
        (None, []) => String::new(),
        (None, others) => {
            format!("It is still connected to {}, so a single link may be down.", names(others))
        }
    };
    let advice = format!("{before}{label}{error}. {after}");
    let mut found = warning("silent", no_answer(seen, &silent), advice.trim_end())
        .command(&silent, "endpoint health");
    found.layout = Layout::Quote { before, label, error, after };
    if let Some(lost) = lost {
        found = found.removal(&contact(seen), lost);
    }
    Some(if silent.iter().all(|member| member.is_learner) { found } else { found.critical() })
}

fn connected<'a>(seen: &'a Observation, member: &Member) -> Vec<&'a Member> {
    let reporting = seen.reports().map(|(other, _)| other);
    reporting.filter(|other| !misses(&seen.cluster, other, member)).collect()
}

/// Whether the leader and a majority of the voters miss `member`, and no report contradicts them.
fn is_lost_to_majority(seen: &Observation, member: &Member) -> bool {
    let Standing::Led(leader, _) = standing(seen) else { return false };
    let missing = voters(seen).filter(|voter| misses(&seen.cluster, voter, member)).count();
    member.process.is_none()
        && misses(&seen.cluster, leader, member)
        && missing > voters(seen).count() / 2
        && connected(seen, member).is_empty()
}

fn is_dead_link(seen: &Observation, one: &Member, other: &Member) -> bool {
    misses(&seen.cluster, one, other) || misses(&seen.cluster, other, one)
}

/// Dead links between members that both run. A pair is reported at the member that has more of
/// them.
pub(super) fn connections(seen: &Observation, member: &Member) -> Option<Warning> {
    // Members with different data refuse each other.
    let counts = |it: &&Member| runs(seen, it) && !differences::concerns(seen, it);
    let missed = |from: &Member| -> Vec<&Member> {
        let all = seen.cluster.members.iter().filter(|to| is_dead_link(seen, from, to));
        all.filter(counts).collect()
    };
    let rank = |member: &Member| (missed(member).len(), member.id);
    let mut others = missed(member);
    others.retain(|other| rank(other) < rank(member));
    if others.is_empty() || !counts(&member) {
        return None;
    }
    let remedy = match seen.is_demo() {
        true => "Click a cut or slow link and choose “Repair”, or use “Repair everything”.",
        false => {
            "These members are running. Check the network, the firewall, any proxy between them, \
             and the certificates of their peer URLs."
        }
    };
    let title = format!("{} has no connection to {}", name(member), names(&others));
    others.retain(|other| other.is_voter() && member.is_voter());
    Some(match danger(seen, member, &others) {
        Some(danger) => warning("connection", title, format!("{danger} {remedy}")).critical(),
        None => warning("connection", title, remedy),
    })
}

/// Why the dead links between the voters `member` and `others` are critical, if they are.
fn danger(seen: &Observation, member: &Member, others: &[&Member]) -> Option<String> {
    let Standing::Led(leader, _) = standing(seen) else { return None };
    others.first()?;
    let ends = others.iter().copied().chain([member]);
    let leaderless: Vec<_> = ends.filter(|end| is_dead_link(seen, end, leader)).collect();
    if !leaderless.is_empty() {
        return Some(format!(
            "Requests through {} fail because they cannot reach a leader.",
            names(&leaderless)
        ));
    }
    let needed = voters(seen).find(|voter| runs(seen, voter) && !can_elect_without(seen, voter))?;
    Some(format!(
        "If {} fails, the others cannot elect a leader, and all writes stop.",
        name(needed)
    ))
}

fn can_elect_without(seen: &Observation, failed: &Member) -> bool {
    let left: Vec<_> = voters(seen).filter(|it| it.id != failed.id && runs(seen, it)).collect();
    let votes = |candidate| left.iter().filter(|it| !is_dead_link(seen, candidate, it)).count();
    left.iter().any(|candidate| votes(candidate) > voters(seen).count() / 2)
}

/// The members that cannot dial `member`, and use the connections that it opens.
pub(super) fn one_way(seen: &Observation, member: &Member) -> Option<Warning> {
    let cannot_dial = |(other, report): &(&Member, &Report)| {
        heard(report, member).is_some_and(|it| it.is_one_way) && !is_dead_link(seen, other, member)
    };
    let others: Vec<_> = seen.reports().filter(cannot_dial).map(|(other, _)| other).collect();
    let title = format!("{} cannot open a connection to {}", names(&others), name(member));
    let advice = format!(
        "The link works only because {} connects in the other direction. Check its peer URL, its \
         firewall and its certificate.",
        name(member)
    );
    (!others.is_empty())
        .then(|| warning("connection", title, advice).command(&contact(seen), "member list"))
}
