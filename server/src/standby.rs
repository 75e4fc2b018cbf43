//! Shows a standby to its operator: in the member's report, its metrics and its systemd status.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_api::console::Standby;
use coracle_api::hidden::escape_hidden;
use coracle_api::standby::{Fencing, Passwords, Promotion, StandbyRole, StandbyStatus};
use coracle_core::node::Node;
use coracle_core::sync::Mutex;
use coracle_gateway::metrics::MetricsPage;

use crate::config::Config;
use crate::system::sd_notify::notify_status;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Adds the member's settings to the node's [`StandbyStatus`], and the age of its conditions.
pub(crate) struct StandbyMonitor {
    name: String,
    has_root_password: bool,
    verification_interval: Duration,
    unverified: Condition,
    stale_passwords: Condition,
    /// The path of this member's saved copy, if the operator has deleted it.
    deleted_copy: Mutex<Option<String>>,
}

/// Since when a condition has held at every poll.
#[derive(Default)]
struct Condition(Mutex<Option<Instant>>);

impl Condition {
    fn record(&self, holds: bool) {
        let mut since = self.0.lock();
        *since = holds.then(|| since.unwrap_or_else(Instant::now));
    }

    fn millis(&self) -> u64 {
        self.0.lock().map_or(0, |since| since.elapsed().as_millis() as u64)
    }
}

impl StandbyMonitor {
    pub(crate) fn new(config: &Config) -> StandbyMonitor {
        StandbyMonitor {
            name: config.node.name.clone(),
            has_root_password: config.root_password.is_some(),
            verification_interval: config.node.compare_interval,
            unverified: Condition::default(),
            stale_passwords: Condition::default(),
            deleted_copy: Mutex::default(),
        }
    }

    /// Polls a member with `--standby-of` until it stops.
    pub(crate) async fn run(self: Arc<Self>, member: Arc<Node>) {
        let poll = async {
            let mut shown = String::new();
            loop {
                // Sleep first, to skip the short wait for the first connection.
                tokio::time::sleep(POLL_INTERVAL).await;
                let status = member.standby();
                self.unverified.record(status.role().is_seeded() && status.verified.is_none());
                self.stale_passwords.record(status.passwords() != Passwords::Current);
                self.check_saved_copy(&status).await;
                // A startup wait has the systemd status to itself.
                let line = status_line(&status);
                if line != shown && member.reporter().startup_wait().is_none() {
                    notify_status(&escape_hidden(&line));
                    shown = line;
                }
            }
        };
        tokio::select! {
            () = poll => {}
            _ = member.stopped() => {}
        }
    }

    async fn check_saved_copy(&self, status: &StandbyStatus) {
        let Some(copy) = status.saved_copy.as_ref().filter(|it| it.member == self.name) else {
            return;
        };
        let path = copy.path.clone();
        let exists = tokio::task::spawn_blocking(move || std::fs::exists(path)).await;
        *self.deleted_copy.lock() = matches!(exists, Ok(Ok(false))).then(|| copy.path.clone());
    }

    pub(crate) fn report(&self, member: &Node) -> Option<Standby> {
        let mut status = Some(member.standby()).filter(|it| it.role() != StandbyRole::None)?;
        status.saved_copy.take_if(|copy| self.deleted_copy.lock().as_ref() == Some(&copy.path));
        let has_users = status.role().is_seeded() || status.role() == StandbyRole::Promoted;
        Some(Standby {
            verification_interval_ms: self.verification_interval.as_millis() as u64,
            unverified_ms: self.unverified.millis(),
            stale_passwords_ms: self.stale_passwords.millis(),
            has_unused_root_password: self.has_root_password
                && has_users
                && !member.authenticator().auth_enabled(),
            status,
        })
    }

    pub(crate) fn metrics(&self, page: &mut MetricsPage, member: &Node) {
        let status = member.standby();
        if status.fenced_by != 0 {
            page.gauge("coracle_fenced", 1, "Present while a standby has fenced this cluster.");
        }
        if status.role() == StandbyRole::None {
            return;
        }
        let name = "coracle_standby_role";
        page.family(name, "gauge", "Whether the cluster has this role.");
        for role in StandbyRole::ALL.into_iter().filter(|role| *role != StandbyRole::None) {
            page.sample(name, &[("role", role.name())], u8::from(role == status.role()));
        }
        match status.current_promotion() {
            Some(promotion) => write_fence(page, &status, promotion),
            None => write_replication(page, &status, self.verification_interval),
        }
    }
}

/// The text for `systemctl status`; empty unless the member is a standby's.
fn status_line(status: &StandbyStatus) -> String {
    let state = match status.role() {
        role if !role.is_standby() => return String::new(),
        StandbyRole::Following if !status.is_connected => "not connected",
        role => role.name(),
    };
    match &status.problem[..] {
        "" => format!("standby, {state}"),
        problem => format!("standby, {state}: {problem}"),
    }
}

fn write_replication(page: &mut MetricsPage, status: &StandbyStatus, interval: Duration) {
    let verified = status.verified.clone().unwrap_or_default();
    page.gauge(
        "coracle_standby_connected",
        u8::from(!status.is_failing()),
        "Whether the standby follows its primary without a problem.",
    );
    page.gauge(
        "coracle_standby_lag_seconds",
        status.lag_millis as f64 / 1e3,
        "Age of the oldest revision of the primary that may be missing here.",
    );
    page.gauge(
        "coracle_standby_lag_revisions",
        status.lag_revisions(),
        "Revisions of the primary that are known to be missing here.",
    );
    page.gauge(
        "coracle_standby_primary_revision",
        status.primary_revision,
        "Highest revision that the primary is known to have reached.",
    );
    page.gauge(
        "coracle_standby_verified_revision",
        verified.revision,
        "Last revision at which the standby had the primary's hash, or 0.",
    );
    page.gauge(
        "coracle_standby_verified_timestamp_seconds",
        verified.unix_millis / 1_000,
        "Time of the last verification, in Unix seconds, or 0.",
    );
    page.gauge(
        "coracle_standby_verification_interval_seconds",
        interval.as_secs(),
        "The value of --compare-interval; 0 verifies only after a seed.",
    );
}

fn write_fence(page: &mut MetricsPage, status: &StandbyStatus, promotion: &Promotion) {
    let name = "coracle_standby_fencing";
    page.family(name, "gauge", "After a promotion: whether the fencing has this state.");
    let current = if status.is_fencing() { promotion.fencing() } else { Fencing::Ended };
    for (state, label) in
        [(Fencing::Pending, "pending"), (Fencing::Fenced, "fenced"), (Fencing::Ended, "ended")]
    {
        page.sample(name, &[("state", label)], u8::from(state == current));
    }
    page.counter(
        "coracle_standby_fence_lifts_total",
        promotion.lifts,
        "After a promotion: times the former primary's fence was lifted.",
    );
    page.gauge(
        "coracle_standby_former_primary_answers_reads",
        u8::from(promotion.answers_reads),
        "After a promotion: whether the former primary still answers reads.",
    );
    page.gauge(
        "coracle_standby_lost_revisions",
        promotion.lost_revisions(),
        "After a promotion: revisions of the former primary that are known to be missing here.",
    );
}
