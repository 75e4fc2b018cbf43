//! Distinguishes member failures from broken links, using each member's view of its peers.

use coracle_api::console::{Member, PeerContact, Report};

use super::display::{format_seconds, member_name, member_names};
use super::divergence;
use super::kind::FindingKind;
use super::leadership::{LeaderStatus, cannot_reach, leader_status, no_response_title, voters};
use super::observation::Observation;
use super::warnings::{AdviceLayout, Warning, check_missing_report, usable_endpoint, warning};

/// Members probe their peers at different times, so the times at which they last heard from a
/// failed member can differ by this much.
const PROBE_SKEW_MS: u64 = 2_000;
const DAY_MS: u64 = 86_400_000;

fn contact_with<'a>(report: &'a Report, peer: &Member) -> Option<&'a PeerContact> {
    report.contacts.iter().find(|contact| contact.peer == peer.id)
}

/// The members that have received a response from `member` much more recently than the queried
/// member has. An open connection is not enough, because a hung member's connection stays open.
pub(super) fn members_in_contact<'a>(
    observation: &'a Observation,
    member: &Member,
) -> Vec<&'a Member> {
    let queried =
        observation.member(observation.cluster.viewpoint).and_then(|it| it.report.as_ref());
    let fresh_ms = match queried.and_then(|report| contact_with(report, member)) {
        Some(own) => own.quiet_ms.saturating_sub(PROBE_SKEW_MS) / 2,
        None => PROBE_SKEW_MS,
    };
    let hears = |(other, report): &(&Member, &Report)| {
        !cannot_reach(&observation.cluster, other, member)
            && contact_with(report, member)
                .is_some_and(|it| it.has_answered && it.quiet_ms < fresh_ms)
    };
    observation.reports().filter(hears).map(|(other, _)| other).collect()
}

/// Whether `member` is running although the queried member, which serves the request, cannot get
/// its report.
pub(super) fn is_partitioned_from_endpoint(observation: &Observation, member: &Member) -> bool {
    member.error.is_some()
        && !observation.is_demo()
        && !members_in_contact(observation, member).is_empty()
}

fn is_running(observation: &Observation, member: &Member) -> bool {
    let has_responded = member.error.is_none() && member.process.is_none();
    member.report.is_some() || has_responded || is_partitioned_from_endpoint(observation, member)
}

/// A sentence, with a leading space, saying how long `member` has not responded; empty if no member
/// knows.
pub(super) fn describe_downtime(observation: &Observation, member: &Member) -> String {
    let all = || observation.reports().filter_map(|(_, report)| contact_with(report, member));
    let last = all().filter(|it| it.has_answered).map(|it| it.quiet_ms).min();
    let Some(quiet_ms) = last.or(all().map(|it| it.quiet_ms).max()) else { return String::new() };
    let time = format_seconds(quiet_ms / 1_000);
    let minute = observation.cluster.now_ms.saturating_sub(quiet_ms) % DAY_MS / 60_000;
    let time = match last {
        None => format!("at least {time}"),
        Some(DAY_MS..) => time,
        Some(_) => format!("{time}, since {:02}:{:02} UTC", minute / 60, minute % 60),
    };
    format!(" {} has not responded for {time}.", member_name(member))
}

/// Reports the members that do not respond for an unknown reason.
pub(super) fn check_unresponsive_members(observation: &Observation) -> Option<Warning> {
    let is_silent = |member: &&Member| {
        member.error.is_some()
            && check_missing_report(observation, member).is_none()
            && !is_running(observation, member)
    };
    let silent: Vec<_> = observation.cluster.members.iter().filter(is_silent).collect();
    let first = silent.first()?;
    let times: String =
        silent.iter().map(|member| describe_downtime(observation, member)).collect();
    let before = format!(
        "A member may be down, overloaded or isolated by a network partition.{times} Check its \
         process, its log and the network. "
    );
    let (label, error) = (format!("The error for {}: ", member_name(first)), first.error.clone()?);
    let lost = silent.iter().find(|member| is_unreachable_by_majority(observation, member));
    let after = match (lost, &connected_members(observation, first)[..]) {
        (Some(lost), _) => {
            format!(
                "A majority cannot reach {}. Remove it only if it is permanently lost.",
                member_name(lost)
            )
        }
        (None, []) => String::new(),
        (None, others) => {
            format!(
                "It is still connected to {}, so a single link may be down.",
                member_names(others)
            )
        }
    };
    let advice = format!("{before}{label}{error}. {after}");
    let mut finding = warning(
        FindingKind::Unresponsive,
        no_response_title(observation, &silent),
        advice.trim_end(),
    )
    .with_command(&silent, "endpoint health");
    finding.layout = AdviceLayout::Quote { before, label, error, after };
    if let Some(lost) = lost {
        finding = finding.with_removal_command(&usable_endpoint(observation), lost);
    }
    Some(if silent.iter().all(|member| member.is_learner) { finding } else { finding.critical() })
}

fn connected_members<'a>(observation: &'a Observation, member: &Member) -> Vec<&'a Member> {
    let reporting = observation.reports().map(|(other, _)| other);
    reporting.filter(|other| !cannot_reach(&observation.cluster, other, member)).collect()
}

/// Whether the leader and a majority of the voters cannot reach `member`, and no report contradicts
/// them.
fn is_unreachable_by_majority(observation: &Observation, member: &Member) -> bool {
    let LeaderStatus::Confirmed(leader, _) = leader_status(observation) else { return false };
    let missing = voters(observation)
        .filter(|voter| cannot_reach(&observation.cluster, voter, member))
        .count();
    member.process.is_none()
        && cannot_reach(&observation.cluster, leader, member)
        && missing > voters(observation).count() / 2
        && connected_members(observation, member).is_empty()
}

fn is_dead_link(observation: &Observation, one: &Member, other: &Member) -> bool {
    cannot_reach(&observation.cluster, one, other) || cannot_reach(&observation.cluster, other, one)
}

/// Reports broken links between running members. Each pair is reported for the member that has more
/// broken links.
pub(super) fn check_broken_links(observation: &Observation, member: &Member) -> Option<Warning> {
    // Ignore diverged members, whose connections are rejected on purpose.
    let counts =
        |it: &&Member| is_running(observation, it) && !divergence::has_diverged(observation, it);
    let missed = |from: &Member| -> Vec<&Member> {
        let all =
            observation.cluster.members.iter().filter(|to| is_dead_link(observation, from, to));
        all.filter(counts).collect()
    };
    let rank = |member: &Member| (missed(member).len(), member.id);
    let mut others = missed(member);
    others.retain(|other| rank(other) < rank(member));
    if others.is_empty() || !counts(&member) {
        return None;
    }
    let remedy = match observation.is_demo() {
        true => "Click a cut or slow link and choose “Repair”, or use “Repair everything”.",
        false => {
            "These members are running. Check the network, the firewall, any proxy between them, \
             and the certificates of their peer URLs."
        }
    };
    let title = format!("{} has no connection to {}", member_name(member), member_names(&others));
    others.retain(|other| other.is_voter() && member.is_voter());
    Some(match critical_reason(observation, member, &others) {
        Some(danger) => {
            warning(FindingKind::Connection, title, format!("{danger} {remedy}")).critical()
        }
        None => warning(FindingKind::Connection, title, remedy),
    })
}

/// Why the broken links between the voters `member` and `others` are critical, if they are.
fn critical_reason(
    observation: &Observation,
    member: &Member,
    others: &[&Member],
) -> Option<String> {
    let LeaderStatus::Confirmed(leader, _) = leader_status(observation) else { return None };
    others.first()?;
    let ends = others.iter().copied().chain([member]);
    let leaderless: Vec<_> = ends.filter(|end| is_dead_link(observation, end, leader)).collect();
    if !leaderless.is_empty() {
        return Some(format!(
            "Requests through {} fail because they cannot reach a leader.",
            member_names(&leaderless)
        ));
    }
    let needed = voters(observation)
        .find(|voter| is_running(observation, voter) && !can_elect_without(observation, voter))?;
    Some(format!(
        "If {} fails, the others cannot elect a leader, and all writes stop.",
        member_name(needed)
    ))
}

fn can_elect_without(observation: &Observation, failed: &Member) -> bool {
    let left: Vec<_> = voters(observation)
        .filter(|it| it.id != failed.id && is_running(observation, it))
        .collect();
    let votes =
        |candidate| left.iter().filter(|it| !is_dead_link(observation, candidate, it)).count();
    left.iter().any(|candidate| votes(candidate) > voters(observation).count() / 2)
}

/// Reports the members that cannot dial `member`, and so depend on the connections that `member`
/// opens to them.
pub(super) fn check_one_way_links(observation: &Observation, member: &Member) -> Option<Warning> {
    let cannot_dial = |(other, report): &(&Member, &Report)| {
        contact_with(report, member).is_some_and(|it| it.is_one_way)
            && !is_dead_link(observation, other, member)
    };
    let others: Vec<_> =
        observation.reports().filter(cannot_dial).map(|(other, _)| other).collect();
    let title =
        format!("{} cannot open a connection to {}", member_names(&others), member_name(member));
    let advice = format!(
        "The link works only because {} connects in the other direction. Check its peer URL, its \
         firewall and its certificate.",
        member_name(member)
    );
    (!others.is_empty()).then(|| {
        warning(FindingKind::Connection, title, advice)
            .with_command(&usable_endpoint(observation), "member list")
    })
}
