//! Findings about the fence between a promoted standby and its former primary, on either side.

use coracle_api::standby::{Fencing, Promotion, StandbyStatus};

use super::display::{format_seconds, plural};
use super::kind::FindingKind;
use super::observation::Observation;
use super::recovery::RECOVERY_NOTICE_MS;
use super::standby::with_ctl;
use super::warnings::{Warning, warning};

pub(super) fn findings(observation: &Observation) -> Vec<Warning> {
    let mut all = vec![check_fenced(observation)];
    if let Some(status) = observation.standby().map(|it| &it.status)
        && let Some(promotion) = status.current_promotion()
    {
        let age_ms = observation.cluster.now_ms.saturating_sub(promotion.unix_millis);
        let is_relevant = status.is_fencing() || age_ms < RECOVERY_NOTICE_MS;
        all.extend([
            check_reads(observation, status, promotion),
            check_pending(observation, status, promotion, age_ms),
            check_lost_writes(observation, status, promotion).filter(|_| is_relevant),
        ]);
    }
    all.into_iter().flatten().collect()
}

fn check_fenced(observation: &Observation) -> Option<Warning> {
    let title = "A standby has fenced this cluster: clients are rejected".to_owned();
    let next = match observation.is_standby() {
        true => "With --standby-of, this cluster follows that one once it has taken over.",
        false => "To make this cluster its standby, restart the members with --standby-of.",
    };
    let advice = format!(
        "The data is intact; the alarm only stops writes here after a switchover or a failover. \
         Point the clients at the standby that has taken over. {next} Do not disarm the alarm, or \
         both clusters would accept writes."
    );
    observation.is_fenced().then(|| warning(FindingKind::Fenced, title, advice).critical())
}

fn check_reads(
    observation: &Observation,
    status: &StandbyStatus,
    promotion: &Promotion,
) -> Option<Warning> {
    let title = "The former primary still answers reads".to_owned();
    let advice = format!(
        "A fenced etcd serves stale data and renews leases, so a client that is left there may \
         believe that it holds an expired lock. Stop and disable etcd at {}, and then run the \
         command.",
        status.endpoints.join(", ")
    );
    let finding = warning(FindingKind::FormerPrimary, title, advice).critical();
    promotion.answers_reads.then(|| with_ctl(observation, finding, "standby stop-fencing"))
}

fn check_pending(
    observation: &Observation,
    status: &StandbyStatus,
    promotion: &Promotion,
    age_ms: u64,
) -> Option<Warning> {
    let title = format!(
        "The former primary is not fenced, {} after the failover",
        format_seconds(age_ms / 1_000)
    );
    let probe = match status.problem.trim_end_matches('.') {
        "" => String::new(),
        problem => format!(" The last probe: {problem}."),
    };
    let advice = format!(
        "If it runs, it accepts writes until this cluster reaches it. Keep clients away from it, \
         and run the command once it is gone for good.{probe}"
    );
    let finding = warning(FindingKind::FencePending, title, advice);
    (status.is_fencing() && promotion.fencing() == Fencing::Pending)
        .then(|| with_ctl(observation, finding, "standby stop-fencing"))
}

/// Reports a lifted fence and lost revisions. `stop-fencing` turns both into a note.
fn check_lost_writes(
    observation: &Observation,
    status: &StandbyStatus,
    promotion: &Promotion,
) -> Option<Warning> {
    let lost = plural(promotion.lost_revisions(), "revision");
    let mut advice = match promotion.lost_revisions() {
        0 => "No write is known to be lost.".to_owned(),
        _ => format!(
            "It reached revision {}, and this cluster has its writes only up to {}. Compare \
             snapshots of both by `coracle utl diff`, and reapply the writes that you need.",
            promotion.former_revision, promotion.revision
        ),
    };
    let finding = match (promotion.lifts, promotion.lost_revisions()) {
        (0, 0) => return None,
        (0, _) => {
            let title = format!("This cluster lacks {lost} of the former primary");
            warning(FindingKind::LostRevisions, title, advice)
        }
        (lifts, _) => {
            advice += " The fence has been renewed. `alarm disarm` lifts it, so stop the former \
                       primary, or whatever disarms its alarms.";
            let times = plural(lifts.into(), "time");
            let title = format!("The former primary's fence was lifted {times}");
            warning(FindingKind::FenceLifted, title, advice)
        }
    };
    if !status.is_fencing() {
        return Some(finding.downgrade_to_note_if(true));
    }
    let advice = finding.advice.clone() + " Run the command once it is gone for good.";
    Some(with_ctl(observation, Warning { advice, ..finding }, "standby stop-fencing"))
}
