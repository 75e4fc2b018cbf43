//! What a mean hides: calls that fail, and the longest syncs, commits and requests.

use coracle_api::console::{FailedCalls, Member, Recent, Report, Share};

use super::observation::Observation;
use super::warnings::{Details, Warning, warning};
use super::words::{count, millis, name};

/// Fewer failures in a minute are not named.
const FAILURES_MIN: u64 = 5;
/// Fewer long syncs or commits in a minute are only a note.
const LONG_MIN: u64 = 3;
/// etcd's alert takes a higher 99th percentile for slow.
const SLOW_P99_MS: f64 = 150.0;

pub(super) fn all(seen: &Observation) -> Vec<Warning> {
    let each = |(member, recent)| {
        [
            failed_calls(member, recent),
            failed_proposals(member, recent),
            long_commits(member, recent),
        ]
    };
    seen.recents().flat_map(each).flatten().collect()
}

fn part(share: Share) -> String {
    format!("{} of {}", count(share.count), count(share.of))
}

/// The method with most failures.
fn failed_calls(member: &Member, recent: &Recent) -> Option<Warning> {
    let matters = |it: &&FailedCalls| it.share.count >= FAILURES_MIN && it.share.exceeds(1);
    let all = recent.minute.failed_calls.iter().filter(matters);
    let FailedCalls { method, code, share } = all.max_by_key(|it| it.share.count)?;
    let title =
        format!("{} {method} requests on {} failed in the last minute", part(*share), name(member));
    let is_join =
        code == "Unavailable" && ["MemberAdd", "MemberPromote"].contains(&method.as_str());
    let cause = match code.as_str() {
        _ if is_join => {
            "Membership changes are rejected without a leader, and until the members have been \
             connected for a few seconds. A member with --join retries automatically."
        }
        "ResourceExhausted" => {
            "The quota is exhausted, a message is too large, or a limit rejected them."
        }
        "Unavailable" => "The member had no leader, or a write was not committed in time.",
        "DeadlineExceeded" => "They exceeded their clients' deadlines.",
        "FailedPrecondition" => {
            "They conflict with the current state, for example because a lease or user already \
             exists."
        }
        _ => "See the member's and the client's logs for the error.",
    };
    let found =
        warning("failed-requests", title, format!("Most failed with the code {code}. {cause}"));
    // A healthy cluster also rejects joining members' first attempts, and scripts that create what
    // may exist already.
    let is_harmless = recent.sample.failed == 0 || code == "FailedPrecondition" || is_join;
    Some(found.note_if(is_harmless).see(Details::Clients))
}

fn failed_proposals(member: &Member, recent: &Recent) -> Option<Warning> {
    let failed = Some(recent.minute.failed_proposals).filter(|it| *it >= FAILURES_MIN)?;
    let title =
        format!("{} proposals on {} failed in the last minute", count(failed), name(member));
    let advice = "These writes timed out but may still take effect. Check for a lost leader, a \
                  slow disk or a slow link at that time.";
    let found = warning("failed-proposals", title, advice);
    Some(found.note_if(recent.sample.failed == 0).see(Details::Charts))
}

pub(super) fn long_syncs(member: &Member, report: &Report) -> Option<Warning> {
    let long = Some(report.recent.as_ref()?.minute.long_syncs).filter(|it| it.exceeds(1))?;
    let title = format!(
        "The disk of {} took more than 0.5 s for {} syncs in the last minute",
        name(member),
        part(long)
    );
    let advice = "Writes wait for these syncs. Move other programs off this disk, or put the WAL \
                  on a faster one with --wal-dir.";
    Some(warning("slow-disk", title, advice).note_if(long.count < LONG_MIN).see(Details::Charts))
}

/// Writes do not wait for each commit, and a large one takes long on a good disk too.
fn long_commits(member: &Member, recent: &Recent) -> Option<Warning> {
    let long = Some(recent.minute.long_commits).filter(|it| it.count > 1 && it.exceeds(1))?;
    let title = format!(
        "The database of {} took more than 0.25 s for {} commits in the last minute",
        name(member),
        part(long)
    );
    let advice = "Writes slow down if commits cannot keep up. Check the --data-dir disk with \
                  iostat -x, and move other programs off it.";
    let are_few = long.count < LONG_MIN || !long.exceeds(50);
    Some(warning("slow-commits", title, advice).note_if(are_few))
}

/// Requests that are slow, but stay below `--warning-unary-request-duration`.
pub(super) fn slow_percentile(seen: &Observation) -> Option<Warning> {
    let all = seen.recents().filter_map(|(member, it)| Some((member, it.sample.p99_ms()?)));
    let (member, p99_ms) = all.max_by(|(_, one), (_, other)| one.total_cmp(other))?;
    let title = format!("Slow requests on {}: p99 latency is {}", name(member), millis(p99_ms));
    let advice = "This covers reads and writes in the last ten seconds. If it persists, compare it \
                  with the disk, network and CPU charts.";
    let found = warning("slow-requests", title, advice).note_if(true).see(Details::Charts);
    (p99_ms > SLOW_P99_MS).then_some(found)
}
