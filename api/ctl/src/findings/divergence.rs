//! Findings about members whose data has diverged: which members agree, since when, and what the
//! operator can do.

use std::collections::BTreeMap;

use coracle_api::console::{Divergence, Member};

use super::display::{format_seconds, join_list, member_name};
use super::kind::FindingKind;
use super::observation::Observation;
use super::warnings::{Warning, warning};

/// Returns one warning for each member that rejects clients, or whose data disagrees with that of a
/// majority.
pub(super) fn findings(observation: &Observation) -> Vec<Warning> {
    let mut found = BTreeMap::new();
    for (member, report) in observation.reports() {
        // Use the other members' reports, because the diverged member itself may be down or unable
        // to report.
        for it in
            report.differences.iter().filter(|it| it.is_outvoted || is_learner(observation, it))
        {
            found
                .entry(it.member)
                .or_insert_with(|| minority_member_warning(observation, member, it));
        }
    }
    for (member, report) in observation.reports().filter(|(_, report)| report.refuses_clients) {
        let open: Vec<_> = report.differences.iter().filter(|it| !it.is_outvoted).collect();
        if let Some(first) = open.first() {
            found
                .entry(member.id)
                .or_insert_with(|| rejecting_clients_warning(observation, member, first, &open));
        }
    }
    found.into_values().collect()
}

/// Whether `member` has diverged, which explains why it lags or has no leader.
pub(super) fn has_diverged(observation: &Observation, member: &Member) -> bool {
    let is_named = |it: &Divergence| it.member == member.id && it.is_outvoted;
    member.report.as_ref().is_some_and(|report| report.refuses_clients)
        || observation.reports().any(|(_, report)| report.differences.iter().any(is_named))
}

fn minority_member_warning(
    observation: &Observation,
    reporter: &Member,
    found: &Divergence,
) -> Warning {
    let other = diverged_member_name(observation, found);
    let title =
        format!("{other} has diverged from {}", agreeing_names(observation, reporter, found));
    let unlisted = match observation.member(found.member) {
        Some(_) => "",
        None => " It is not a member of this cluster, so this warning clears once it is stopped.",
    };
    let advice = format!(
        "{} {other} rejects reads and writes and keeps its files, which may contain writes that \
         the others lack. Stop it and compare its directory with a snapshot of the cluster. If the \
         cluster has the right data, the last command makes {other} set its files aside and fetch \
         that data.{unlisted}",
        describe_evidence(observation, found)
    );
    let mut found = warning(FindingKind::Divergence, title, advice).critical();
    found = found.with_command(&[reporter], "snapshot save cluster.db");
    found.commands.push("etcdutl diff DATA_DIR cluster.db".to_owned());
    found.commands.push("etcdutl replace-data --data-dir=DATA_DIR".to_owned());
    found
}

fn rejecting_clients_warning(
    observation: &Observation,
    member: &Member,
    first: &Divergence,
    open: &[&Divergence],
) -> Warning {
    let others: Vec<String> = open.iter().map(|it| diverged_member_name(observation, it)).collect();
    let title = format!(
        "{} is rejecting clients: its data has diverged from {}",
        member_name(member),
        join_list(&others)
    );
    let advice = format!(
        "{} Only {} can confirm its data, which is not a majority. Also run diagnose on the other \
         members, and start those that are down. If the others are serving clients and have the \
         right data, the last command makes this member fetch it. If no side has a majority, stop \
         the members, compare their directories, and continue from the right one with \
         --force-new-cluster.",
        describe_evidence(observation, first),
        agreeing_names(observation, member, first)
    );
    let mut found = warning(FindingKind::Divergence, title, advice).critical();
    found.commands.push("etcdutl inspect DATA_DIR".to_owned());
    found.commands.push("etcdutl diff DATA_DIR OTHER_DATA_DIR".to_owned());
    found.commands.push("etcdutl replace-data --data-dir=DATA_DIR".to_owned());
    found
}

fn describe_evidence(observation: &Observation, found: &Divergence) -> String {
    let age = format_seconds(observation.cluster.now_ms.saturating_sub(found.since_ms) / 1_000);
    format!("Found {age} ago: {}.", found.evidence)
}

/// Lists the names of `member` and of the members that agree with it.
fn agreeing_names(observation: &Observation, member: &Member, found: &Divergence) -> String {
    let agreeing = found.agreeing.iter().filter_map(|id| observation.member(*id));
    let mut names: Vec<String> = agreeing.chain([member]).map(member_name).collect();
    names.sort();
    join_list(&names)
}

fn is_learner(observation: &Observation, found: &Divergence) -> bool {
    observation.member(found.member).is_some_and(|member| member.is_learner)
}

fn diverged_member_name(observation: &Observation, found: &Divergence) -> String {
    let unlisted = Member { id: found.member, name: found.name.clone(), ..Member::default() };
    member_name(observation.member(found.member).unwrap_or(&unlisted))
}

#[cfg(test)]
mod tests {
    use coracle_api::console::{Cluster, Report};

    use super::super::observation::Observer;
    use super::*;

    /// The titles of the findings when `a` and `c` have diverged. `b` is down; `has_agreed` says
    /// whether it agreed with `a`.
    fn finding_titles(has_agreed: bool) -> Vec<String> {
        let member =
            |id, name: &str, report| Member { id, name: name.into(), report, ..<_>::default() };
        let report = |member, is_outvoted: bool| {
            let agreeing = Vec::from_iter(is_outvoted.then_some(2));
            let differences = vec![Divergence { member, agreeing, is_outvoted, ..<_>::default() }];
            Some(Report { differences, refuses_clients: !is_outvoted, ..Report::default() })
        };
        let members = vec![
            member(1, "a", report(3, has_agreed)),
            member(2, "b", None),
            member(3, "c", report(1, false)),
        ];
        let cluster = Cluster { viewpoint: 1, members, ..Cluster::default() };
        findings(&Observer::default().observe(cluster, 0.0))
            .into_iter()
            .map(|it| it.title)
            .collect()
    }

    #[test]
    fn a_member_is_blamed_only_if_a_majority_disagrees_with_it() {
        assert_eq!(finding_titles(true), ["c has diverged from a and b"]);
        let both = [
            "a is rejecting clients: its data has diverged from c",
            "c is rejecting clients: its data has diverged from a",
        ];
        assert_eq!(finding_titles(false), both);
    }
}
