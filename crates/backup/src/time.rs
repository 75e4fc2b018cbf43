//! Times as operators type and read them. They are milliseconds since 1970 everywhere else.

use chrono::{DateTime, FixedOffset, Local, NaiveDateTime, NaiveTime, SecondsFormat};
use coracle_api::go::parse_duration;

pub fn now() -> u64 {
    Local::now().timestamp_millis() as u64
}

/// Reads a time with its zone, a local time with or without its date, or an age.
pub fn parse(text: &str) -> Result<u64, String> {
    let (text, now) = (text.trim(), Local::now());
    if let Some(age) = age_millis(text.trim_end_matches(" ago").trim_start_matches('-')) {
        return Ok((now.timestamp_millis() as u64).saturating_sub(age));
    }
    let local = ["%H:%M", "%H:%M:%S%.f"].iter().find_map(|clock| {
        let today = NaiveTime::parse_from_str(text, clock).map(|it| now.date_naive().and_time(it));
        let dated =
            |_| NaiveDateTime::parse_from_str(&text.replace('T', " "), &format!("%F {clock}"));
        today.or_else(dated).ok()
    });
    let millis = match local {
        Some(local) => {
            let unclear = || format!("the clocks change at {text:?}; add the zone, such as +02:00");
            local.and_local_timezone(Local).single().ok_or_else(unclear)?.timestamp_millis()
        }
        None => {
            // `date -Ins` writes a comma.
            let zoned = text.replace(',', ".").parse::<DateTime<FixedOffset>>();
            let examples =
                "2027-01-31T14:05:00Z, a local time such as 14:05, or an age such as 10m";
            zoned.map_err(|_| format!("{text:?} is no time; use {examples}"))?.timestamp_millis()
        }
    };
    Ok(millis.try_into().unwrap_or(0))
}

/// Go's durations have no days.
fn age_millis(text: &str) -> Option<u64> {
    let (days, rest) = match text.split_once('d') {
        Some((days, "")) => (days, "0s"),
        _ if text == "now" => ("0", "0s"),
        parts => parts.unwrap_or(("0", text)),
    };
    Some(
        u64::from(days.parse::<u16>().ok()?) * 86_400_000
            + parse_duration(rest).ok()?.as_millis() as u64,
    )
}

/// The time in UTC, as [`parse`] reads it.
pub fn show(unix_millis: u64) -> String {
    let time = i64::try_from(unix_millis).ok().filter(|millis| *millis != 0);
    match time.and_then(DateTime::from_timestamp_millis) {
        Some(time) => time.to_rfc3339_opts(SecondsFormat::Millis, true),
        None => "time unknown".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_the_usual_forms() {
        for text in [
            "2027-01-31T14:05:00.25Z",
            "2027-01-31 16:05:00,250+02:00",
            "2027-01-31T09:05:00.250-0500",
        ] {
            assert_eq!(parse(text).map(show).as_deref(), Ok("2027-01-31T14:05:00.250Z"), "{text}");
        }
        assert_eq!(
            parse("2027-01-31 14:05").unwrap() + 1_000,
            parse("2027-01-31T14:05:01").unwrap()
        );
        assert!(parse("72h ago").unwrap() < parse("14:05").unwrap());
        assert_eq!(["2d", "1d1h", "now"].map(age_millis), ["48h", "25h", "0s"].map(age_millis));
        assert!(parse("yesterday").unwrap_err().contains("an age such as 10m"));
    }
}
