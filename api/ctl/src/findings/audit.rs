//! Findings about the audit log, and about clients whose calls are repeatedly denied.

use coracle_api::console::{FailingClient, Member, Report};
use coracle_api::error::{Error, from_auth_message};

use super::display::{format_seconds, member_name};
use super::kind::FindingKind;
use super::observation::Observation;
use super::warnings::{Warning, warning};

/// A warning is downgraded to a note once its last occurrence is older than this.
const RECENT_DROP_MS: u64 = 3_600_000;
const RECENT_DENIAL_MS: u64 = 60_000;

pub(super) fn check_dropped_lines(member: &Member, report: &Report) -> Option<Warning> {
    let log = report.audit_log.as_ref().filter(|log| log.dropped_lines > 0)?;
    let title =
        format!("The audit log on {} has dropped {} lines", member_name(member), log.dropped_lines);
    let advice = format!(
        "The last line was dropped {} ago: {}. Check the destination of --audit-log. Once it \
         recovers, a gap event marks the missing lines.",
        format_seconds(log.dropped_ago_ms / 1_000),
        log.cause
    );
    Some(
        warning(FindingKind::AuditLog, title, advice)
            .downgrade_to_note_if(log.dropped_ago_ms > RECENT_DROP_MS),
    )
}

/// Returns one finding per repeatedly denied client, based on the member that has denied it most
/// often.
pub(super) fn check_denied_clients(observation: &Observation) -> Vec<Warning> {
    let mut all = Vec::new();
    for (member, report) in observation.reports() {
        all.extend(report.failing_clients.iter().map(|client| (member, client)));
    }
    all.sort_by_key(|(_, it)| (&it.address, &it.user, &it.error, std::cmp::Reverse(it.count)));
    all.dedup_by_key(|(_, it)| (&it.address, &it.user, &it.error));
    let describe = |(member, client): (&Member, &FailingClient)| {
        let user =
            client.user.as_ref().map_or("A client".to_owned(), |it| format!("The user {it}"));
        let address = client.address.as_deref().unwrap_or("a unix socket");
        let (fault, remedy) = match from_auth_message(&client.error) {
            Some(Error::AuthFailed) => {
                ("keeps failing to log in", "Correct its user name or password.")
            }
            Some(Error::PermissionDenied) => {
                ("keeps being denied", "Grant the permission, or fix the client.")
            }
            Some(Error::UserEmpty) => (
                "keeps sending requests without credentials",
                "Configure it with a user name and password.",
            ),
            _ => ("keeps using an invalid auth token", "Restart it so that it logs in again."),
        };
        let advice = format!(
            "{} has rejected {} of its calls in {}, the last one {} ago. {remedy}",
            member_name(member),
            client.count,
            format_seconds(client.first_ago_ms / 1_000),
            format_seconds(client.last_ago_ms / 1_000)
        );
        let finding =
            warning(FindingKind::DeniedClient, format!("{user} at {address} {fault}"), advice);
        finding.downgrade_to_note_if(client.last_ago_ms > RECENT_DENIAL_MS)
    };
    all.into_iter().map(describe).collect()
}
