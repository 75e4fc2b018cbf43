//! Findings that averages would hide: failed calls, and the slowest fsyncs, commits and requests.

use coracle_api::console::{FailedCalls, Fraction, Member, RecentActivity, Report};

use super::display::{format_count, format_millis, member_name};
use super::kind::FindingKind;
use super::observation::Observation;
use super::warnings::{DetailsView, Warning, warning};

/// Fewer failures than this in a minute are not reported.
const MIN_FAILURES_PER_MINUTE: u64 = 5;
/// With fewer slow fsyncs or commits than this per minute, the finding's severity is only `Note`.
const SLOW_IO_WARN_THRESHOLD: u64 = 3;
/// The p99 latency above which etcd's alert considers requests slow.
const SLOW_P99_MS: f64 = 150.0;

pub(super) fn findings(observation: &Observation) -> Vec<Warning> {
    let each = |(member, recent)| {
        [
            check_failed_calls(observation, member, recent),
            check_failed_proposals(member, recent),
            check_slow_commits(member, recent),
        ]
    };
    observation.recent_activities().flat_map(each).flatten().collect()
}

fn format_fraction(share: Fraction) -> String {
    format!("{} of {}", format_count(share.count), format_count(share.of))
}

/// Reports the RPC method with the most failed calls.
fn check_failed_calls(
    observation: &Observation,
    member: &Member,
    recent: &RecentActivity,
) -> Option<Warning> {
    let matters =
        |it: &&FailedCalls| it.share.count >= MIN_FAILURES_PER_MINUTE && it.share.exceeds(1);
    // The new primary probes its fence with a write, which fails with this code.
    let is_probe = |it: &FailedCalls| it.code == "DataLoss" && observation.is_fenced();
    let all = recent.minute.failed_calls.iter().filter(matters).filter(|it| !is_probe(it));
    let FailedCalls { method, code, share } = all.max_by_key(|it| it.share.count)?;
    let title = format!(
        "{} {method} requests on {} failed in the last minute",
        format_fraction(*share),
        member_name(member)
    );
    let is_join =
        code == "Unavailable" && ["MemberAdd", "MemberPromote"].contains(&method.as_str());
    let cause = match code.as_str() {
        _ if is_join => {
            "Membership changes are rejected without a leader, and until the members have been \
             connected for a few seconds. A member with --join retries automatically."
        }
        "ResourceExhausted" if observation.is_standby() => {
            "The primary's quota is exhausted, a message is too large, or a limit rejected them."
        }
        "ResourceExhausted" => {
            "The quota is exhausted, a message is too large, or a limit rejected them."
        }
        "Unavailable" if observation.is_fenced() => "A standby has fenced this cluster.",
        "Unavailable" if observation.is_standby() => {
            "The standby had no leader or no connection to its primary, or the primary failed them."
        }
        "Unavailable" => "The member had no leader, or a write was not committed in time.",
        "DeadlineExceeded" => "They exceeded their clients' deadlines.",
        "FailedPrecondition" => {
            "They conflict with the current state, for example because a lease or user already \
             exists."
        }
        _ => "See the member's and the client's logs for the error.",
    };
    let finding = warning(
        FindingKind::FailedRequests,
        title,
        format!("Most failed with the code {code}. {cause}"),
    );
    // Some failures are normal in a healthy cluster: the first attempts of a joining member, and
    // scripts that create something that may already exist.
    let is_harmless = recent.sample.failed == 0 || code == "FailedPrecondition" || is_join;
    Some(finding.downgrade_to_note_if(is_harmless).with_details(DetailsView::Clients))
}

fn check_failed_proposals(member: &Member, recent: &RecentActivity) -> Option<Warning> {
    let failed =
        Some(recent.minute.failed_proposals).filter(|it| *it >= MIN_FAILURES_PER_MINUTE)?;
    let title = format!(
        "{} proposals on {} failed in the last minute",
        format_count(failed),
        member_name(member)
    );
    let advice = "These writes timed out but may still take effect. Check for a lost leader, a \
                  slow disk or a slow link at that time.";
    let finding = warning(FindingKind::FailedProposals, title, advice);
    Some(finding.downgrade_to_note_if(recent.sample.failed == 0).with_details(DetailsView::Charts))
}

pub(super) fn check_fsync_tail_latency(member: &Member, report: &Report) -> Option<Warning> {
    let long = Some(report.recent.as_ref()?.minute.long_syncs).filter(|it| it.exceeds(1))?;
    let title = format!(
        "The disk of {} took more than 0.5 s for {} syncs in the last minute",
        member_name(member),
        format_fraction(long)
    );
    let advice = "Writes wait for these syncs. Move other programs off this disk, or put the WAL \
                  on a faster one with --wal-dir.";
    Some(
        warning(FindingKind::SlowDisk, title, advice)
            .downgrade_to_note_if(long.count < SLOW_IO_WARN_THRESHOLD)
            .with_details(DetailsView::Charts),
    )
}

/// Reports slow backend commits. This is often only a note: writes do not wait for each commit, and
/// a large commit is slow on a good disk too.
fn check_slow_commits(member: &Member, recent: &RecentActivity) -> Option<Warning> {
    let long = Some(recent.minute.long_commits).filter(|it| it.count > 1 && it.exceeds(1))?;
    let title = format!(
        "The database of {} took more than 0.25 s for {} commits in the last minute",
        member_name(member),
        format_fraction(long)
    );
    let advice = "Writes slow down if commits cannot keep up. Check the --data-dir disk with \
                  iostat -x, and move other programs off it.";
    let are_few = long.count < SLOW_IO_WARN_THRESHOLD || !long.exceeds(50);
    Some(warning(FindingKind::SlowCommits, title, advice).downgrade_to_note_if(are_few))
}

/// Reports a high p99 latency of requests that stay below `--warning-unary-request-duration`.
pub(super) fn check_p99_latency(observation: &Observation) -> Option<Warning> {
    let all = observation
        .recent_activities()
        .filter_map(|(member, it)| Some((member, it.sample.p99_ms()?)));
    let (member, p99_ms) = all.max_by(|(_, one), (_, other)| one.total_cmp(other))?;
    let title = format!(
        "Slow requests on {}: p99 latency is {}",
        member_name(member),
        format_millis(p99_ms)
    );
    let advice = "This covers reads and writes in the last ten seconds. If it persists, compare it \
                  with the disk, network and CPU charts.";
    let finding = warning(FindingKind::SlowRequests, title, advice)
        .downgrade_to_note_if(true)
        .with_details(DetailsView::Charts);
    (p99_ms > SLOW_P99_MS).then_some(finding)
}
