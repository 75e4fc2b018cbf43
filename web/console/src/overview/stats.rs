//! The overview's four statistics: request rate, request latency, database size and backup lag.

use coracle_api::console::{Member, Sample};
use coracle_ctl::findings::observation::Observation;

use crate::activity::series::request_rate;
use crate::strings::activity::format_number;
use crate::strings::warnings::{is_nearly_full, newest_backup, percent_of_quota};
use crate::strings::{self, overview as text};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Stat {
    /// `None` if the value is unknown, in which case `note` gives the reason.
    pub(crate) value: Option<String>,
    pub(crate) note: String,
    pub(crate) is_warning: bool,
}

fn unavailable(reason: &str) -> Stat {
    Stat { value: None, note: reason.to_owned(), is_warning: false }
}

/// The sample of the last ten seconds from each member that reports one.
fn samples(observation: &Observation) -> impl Iterator<Item = (&Member, &Sample)> {
    observation.recent_activities().map(|(member, recent)| (member, &recent.sample))
}

/// A note that a statistic covers only `counted` members, or `None` if it covers all of them.
fn partial_note(observation: &Observation, counted: usize) -> Option<String> {
    let all = observation.members().filter(|(member, _)| !strings::is_removed(member)).count();
    (counted < all).then(|| text::partial_note(counted, all))
}

pub(crate) fn request_rate_stat(observation: &Observation) -> Stat {
    let rates: Vec<_> =
        samples(observation).filter_map(|(_, sample)| request_rate(sample)).collect();
    if rates.is_empty() {
        return unavailable(if samples(observation).count() > 0 {
            text::NOT_MEASURED_YET
        } else {
            no_sample_reason(observation)
        });
    }
    let failed = samples(observation).map(|(_, sample)| sample.failed).sum();
    Stat {
        value: Some(format_number(rates.iter().sum())),
        note: partial_note(observation, rates.len())
            .unwrap_or_else(|| text::failed_requests_note(failed)),
        is_warning: false,
    }
}

/// The reason why no member reports a sample of the last ten seconds.
fn no_sample_reason(observation: &Observation) -> &'static str {
    if observation.reports().count() > 0 { text::NOT_RECORDED } else { text::NO_REPORTS }
}

/// The member with the highest p99 latency, and that latency in milliseconds.
pub(super) fn slowest_member(observation: &Observation) -> Option<(&Member, f64)> {
    let times =
        samples(observation).filter_map(|(member, sample)| Some((member, sample.p99_ms()?)));
    times.max_by(|one, other| one.1.total_cmp(&other.1))
}

pub(crate) fn request_latency_stat(observation: &Observation) -> Stat {
    let counted = samples(observation).count();
    let Some((slowest, millis)) = slowest_member(observation) else {
        return unavailable(if counted > 0 {
            text::NO_REQUESTS
        } else {
            no_sample_reason(observation)
        });
    };
    let note = partial_note(observation, counted).unwrap_or_else(|| match counted {
        1 => text::LAST_10_SECONDS.to_owned(),
        _ => text::slowest_member_note(&strings::member_name(slowest)),
    });
    Stat { value: Some(strings::format_millis(millis)), note, is_warning: false }
}

/// The database size of the member that is closest to its quota.
pub(crate) fn db_size_stat(observation: &Observation) -> Stat {
    let reports = observation.reports().map(|(_, report)| report);
    let Some(fullest) = reports.max_by_key(|it| (percent_of_quota(it), it.disk.size)) else {
        return unavailable(text::NO_REPORTS);
    };
    Stat {
        value: Some(strings::format_size(fullest.disk.size)),
        note: text::quota_usage(percent_of_quota(fullest)),
        is_warning: is_nearly_full(fullest),
    }
}

pub(crate) fn backup_lag_stat(observation: &Observation) -> Stat {
    let Some(backup) = newest_backup(observation) else {
        let is_certain = partial_note(observation, observation.reports().count()).is_none();
        return unavailable(if is_certain { text::NO_BACKUP } else { text::NO_KNOWN_BACKUP });
    };
    Stat {
        value: Some(text::backup_lag(backup.lag_ms)),
        note: text::backup_revision_note(backup.revision),
        is_warning: backup.lag_ms > backup.max_lag_ms,
    }
}
