//! Members whose data differs: which of them agree, since when, and what the operator can do.

use std::collections::BTreeMap;

use coracle_api::console::{Difference, Member};

use super::observation::Observation;
use super::warnings::{Warning, warning};
use super::words::{duration, list, name};

/// One warning for each member that refuses clients, or that a majority has outvoted.
pub(super) fn all(seen: &Observation) -> Vec<Warning> {
    let mut found = BTreeMap::new();
    for (member, report) in seen.reports() {
        // The outvoted member may be down, or unable to report.
        for it in report.differences.iter().filter(|it| it.is_outvoted || is_learner(seen, it)) {
            found.entry(it.member).or_insert_with(|| outvoted(seen, member, it));
        }
    }
    for (member, report) in seen.reports().filter(|(_, report)| report.refuses_clients) {
        let open: Vec<_> = report.differences.iter().filter(|it| !it.is_outvoted).collect();
        if let Some(first) = open.first() {
            found.entry(member.id).or_insert_with(|| refusing(seen, member, first, &open));
        }
    }
    found.into_values().collect()
}

/// Whether this explains why `member` lags or has no leader.
pub(super) fn concerns(seen: &Observation, member: &Member) -> bool {
    let is_named = |it: &Difference| it.member == member.id && it.is_outvoted;
    member.report.as_ref().is_some_and(|report| report.refuses_clients)
        || seen.reports().any(|(_, report)| report.differences.iter().any(is_named))
}

fn outvoted(seen: &Observation, reporter: &Member, found: &Difference) -> Warning {
    let other = name_of(seen, found);
    let title = format!("{other} has diverged from {}", side(seen, reporter, found));
    let unlisted = match seen.member(found.member) {
        Some(_) => "",
        None => " It is not a member of this cluster, so this warning clears once it is stopped.",
    };
    let advice = format!(
        "{} {other} rejects reads and writes and keeps its files, which may contain writes that \
         the others lack. Stop it and compare its directory with a snapshot of the cluster. If the \
         cluster has the right data, the last command makes {other} set its files aside and fetch \
         that data.{unlisted}",
        evidence(seen, found)
    );
    let mut found = warning("differs", title, advice).critical();
    found = found.command(&[reporter], "snapshot save cluster.db");
    found.commands.push("etcdutl diff DATA_DIR cluster.db".to_owned());
    found.commands.push("etcdutl replace-data --data-dir=DATA_DIR".to_owned());
    found
}

fn refusing(
    seen: &Observation,
    member: &Member,
    first: &Difference,
    open: &[&Difference],
) -> Warning {
    let others: Vec<String> = open.iter().map(|it| name_of(seen, it)).collect();
    let title = format!(
        "{} is rejecting clients: its data has diverged from {}",
        name(member),
        list(&others)
    );
    let advice = format!(
        "{} Only {} can confirm its data, which is not a majority. Also run diagnose on the other \
         members, and start those that are down. If the others are serving clients and have the \
         right data, the last command makes this member fetch it. If no side has a majority, stop \
         the members, compare their directories, and continue from the right one with \
         --force-new-cluster.",
        evidence(seen, first),
        side(seen, member, first)
    );
    let mut found = warning("differs", title, advice).critical();
    found.commands.push("etcdutl inspect DATA_DIR".to_owned());
    found.commands.push("etcdutl diff DATA_DIR OTHER_DATA_DIR".to_owned());
    found.commands.push("etcdutl replace-data --data-dir=DATA_DIR".to_owned());
    found
}

fn evidence(seen: &Observation, found: &Difference) -> String {
    let age = duration(seen.cluster.now_ms.saturating_sub(found.since_ms) / 1_000);
    format!("Found {age} ago: {}.", found.evidence)
}

/// `member`, and those that agree with it.
fn side(seen: &Observation, member: &Member, found: &Difference) -> String {
    let agreeing = found.agreeing.iter().filter_map(|id| seen.member(*id));
    let mut names: Vec<String> = agreeing.chain([member]).map(name).collect();
    names.sort();
    list(&names)
}

fn is_learner(seen: &Observation, found: &Difference) -> bool {
    seen.member(found.member).is_some_and(|member| member.is_learner)
}

fn name_of(seen: &Observation, found: &Difference) -> String {
    let unlisted = Member { id: found.member, name: found.name.clone(), ..Member::default() };
    name(seen.member(found.member).unwrap_or(&unlisted))
}

#[cfg(test)]
mod tests {
    use coracle_api::console::{Cluster, Report};

    use super::super::observation::Observer;
    use super::*;

    /// The titles for `a` and `c`, which differ. `b` is down, and has agreed with `a` or not.
    fn titles(has_agreed: bool) -> Vec<String> {
        let member =
            |id, name: &str, report| Member { id, name: name.into(), report, ..<_>::default() };
        let report = |member, is_outvoted: bool| {
            let agreeing = Vec::from_iter(is_outvoted.then_some(2));
            let differences = vec![Difference { member, agreeing, is_outvoted, ..<_>::default() }];
            Some(Report { differences, refuses_clients: !is_outvoted, ..Report::default() })
        };
        let members = vec![
            member(1, "a", report(3, has_agreed)),
            member(2, "b", None),
            member(3, "c", report(1, false)),
        ];
        let cluster = Cluster { viewpoint: 1, members, ..Cluster::default() };
        all(&Observer::default().observe(cluster, 0.0)).into_iter().map(|it| it.title).collect()
    }

    #[test]
    fn only_a_majority_decides_which_member_is_named() {
        assert_eq!(titles(true), ["c has diverged from a and b"]);
        let both = [
            "a is rejecting clients: its data has diverged from c",
            "c is rejecting clients: its data has diverged from a",
        ];
        assert_eq!(titles(false), both);
    }
}
