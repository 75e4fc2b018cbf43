//! The four figures of the first screen: requests, their time, the size, and the backup's lag.

use coracle_api::console::{Member, Sample};
use coracle_ctl::findings::observation::Observation;

use crate::activity::series::{lacks_p99, request_rate};
use crate::words::activity::number;
use crate::words::warnings::{is_nearly_full, newest_backup, percent_of_quota};
use crate::words::{self, overview as text};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Figure {
    /// `None` if it is unknown. The note then says why.
    pub(crate) value: Option<String>,
    pub(crate) note: String,
    pub(crate) is_bad: bool,
}

fn absent(reason: &str) -> Figure {
    Figure { value: None, note: reason.to_owned(), is_bad: false }
}

/// The last ten seconds of each member that reports them.
fn samples(seen: &Observation) -> impl Iterator<Item = (&Member, &Sample)> {
    seen.recent_activities().map(|(member, recent)| (member, &recent.sample))
}

/// Says that a figure is only that of `counted` members, unless these are all.
fn partial(seen: &Observation, counted: usize) -> Option<String> {
    let all = seen.members().filter(|(member, _)| !words::is_removed(member)).count();
    (counted < all).then(|| text::partial(counted, all))
}

pub(crate) fn requests(seen: &Observation) -> Figure {
    let rates: Vec<_> = samples(seen).filter_map(|(_, sample)| request_rate(sample)).collect();
    if rates.is_empty() {
        return absent(if samples(seen).count() > 0 { text::NOT_YET } else { unrecorded(seen) });
    }
    let failed = samples(seen).map(|(_, sample)| sample.failed).sum();
    Figure {
        value: Some(number(rates.iter().sum())),
        note: partial(seen, rates.len()).unwrap_or_else(|| text::failed(failed)),
        is_bad: false,
    }
}

/// Why no member reports its last ten seconds.
fn unrecorded(seen: &Observation) -> &'static str {
    if seen.reports().count() > 0 { text::NOT_RECORDED } else { text::NO_REPORTS }
}

/// The member with the longest p99, and that time.
pub(super) fn slowest(seen: &Observation) -> Option<(&Member, f64)> {
    let times = samples(seen).filter_map(|(member, sample)| Some((member, sample.p99_ms()?)));
    times.max_by(|one, other| one.1.total_cmp(&other.1))
}

pub(crate) fn request_time(seen: &Observation) -> Figure {
    let counted = samples(seen).filter(|(_, sample)| !lacks_p99(sample)).count();
    let Some((slowest, millis)) = slowest(seen) else {
        let is_idle = counted > 0 && counted == samples(seen).count();
        return absent(if is_idle { text::NO_REQUESTS } else { unrecorded(seen) });
    };
    let note = partial(seen, counted).unwrap_or_else(|| match counted {
        1 => text::LAST_SECONDS.to_owned(),
        _ => text::slowest(&words::member_name(slowest)),
    });
    Figure { value: Some(words::format_millis(millis)), note, is_bad: false }
}

/// The size at the member that is closest to its quota.
pub(crate) fn size(seen: &Observation) -> Figure {
    let reports = seen.reports().map(|(_, report)| report);
    let Some(fullest) = reports.max_by_key(|it| (percent_of_quota(it), it.disk.size)) else {
        return absent(text::NO_REPORTS);
    };
    Figure {
        value: Some(words::format_size(fullest.disk.size)),
        note: text::of_quota(percent_of_quota(fullest)),
        is_bad: is_nearly_full(fullest),
    }
}

pub(crate) fn backup(seen: &Observation) -> Figure {
    let Some(backup) = newest_backup(seen) else {
        let is_certain = partial(seen, seen.reports().count()).is_none();
        return absent(if is_certain { text::NO_BACKUP } else { text::NO_KNOWN_BACKUP });
    };
    Figure {
        value: Some(text::age(backup.lag_ms)),
        note: text::backed_up(backup.revision),
        is_bad: backup.lag_ms > backup.max_lag_ms,
    }
}
