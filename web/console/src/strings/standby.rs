//! The strings about a standby and its primary.

use coracle_api::standby::{Fencing, Promotion, StandbyRole, StandbyStatus};

use super::{count_with_noun, format_count, format_seconds};

pub(crate) const TITLE: &str = "Replication";
pub(crate) const ROLE: &str = "Role";
pub(crate) const STANDBY: &str = "Standby";
pub(crate) const PRIMARY: &str = "Primary";
pub(crate) const FORMER_PRIMARY: &str = "Former primary";
pub(crate) const LAG: &str = "Lag";
pub(crate) const VERIFIED: &str = "Last verified";
pub(crate) const NOT_YET: &str = "Not yet";
pub(crate) const FENCE: &str = "Fence";
pub(crate) const LOST: &str = "Lost writes";
pub(crate) const PROBLEM: &str = "Problem: ";
pub(crate) const LAST_PROBE: &str = "Last probe: ";
pub(crate) const FENCE_ALARM: &str = "of a standby's fence";
pub(crate) const MAY_BE_STALE: &str = "This standby does not follow its primary. Keys may be \
    stale, leases cannot be listed, and edits will fail.";

pub(crate) fn state(status: &StandbyStatus) -> &'static str {
    match status.role() {
        StandbyRole::Following if status.is_connected => "following",
        StandbyRole::Following => "not connected",
        StandbyRole::Switching => "switching over",
        StandbyRole::Stopped => "stopped",
        _ => "waiting for its first copy",
    }
}

/// The primary's product and cluster ID, as far as they are known.
pub(crate) fn primary_name(status: &StandbyStatus) -> String {
    match (status.primary_cluster_id, &status.primary_version[..]) {
        (0, _) => "not reached yet".into(),
        (id, "") => format!("cluster {id:x}"),
        (id, product) => format!("{product}, cluster {id:x}"),
    }
}

pub(crate) fn lag(status: &StandbyStatus) -> String {
    match status.is_connected {
        _ if !status.role().is_seeded() => "No copy yet".into(),
        true => super::overview::backup_lag(status.lag_millis),
        false => format!("Up to {}", format_seconds(status.lag_millis / 1_000)),
    }
}

pub(crate) fn lag_note(status: &StandbyStatus) -> String {
    match status.lag_revisions().unsigned_abs() {
        _ if !status.role().is_seeded() => String::new(),
        behind @ 1.. if status.is_connected => count_with_noun(behind, "revision") + " behind",
        _ => at(status.revision),
    }
}

pub(crate) fn at(revision: i64) -> String {
    format!("at revision {}", format_count(revision.unsigned_abs()))
}

pub(crate) fn taken_over_at(revision: i64) -> String {
    format!("took over {}", at(revision))
}

pub(crate) fn promoted(promotion: &Promotion, ago: &str) -> String {
    format!("since a {} {ago}", if promotion.is_failover { "failover" } else { "switchover" })
}

/// The state of the fence. The flag is true if the former primary may still serve clients.
pub(crate) fn fence(status: &StandbyStatus, promotion: &Promotion) -> (&'static str, bool) {
    match promotion.fencing() {
        _ if !status.is_fencing() => ("No longer checked", false),
        Fencing::Pending => ("Not raised yet", true),
        _ if promotion.answers_reads => ("Raised, but reads still work", true),
        _ => ("Raised", false),
    }
}

pub(crate) fn fence_note(promotion: &Promotion) -> String {
    match promotion.lifts {
        0 => String::new(),
        lifts => format!("lifted and renewed {}", count_with_noun(lifts.into(), "time")),
    }
}

pub(crate) fn lost(promotion: &Promotion) -> String {
    match promotion.lost_revisions() {
        0 if promotion.fencing() == Fencing::Fenced || !promotion.is_failover => "None".into(),
        0 => "Unknown".into(),
        revisions => count_with_noun(revisions, "revision"),
    }
}
