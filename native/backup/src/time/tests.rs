//! Tests parsing of the time formats of many programs, with a fixed current time in Berlin.

use super::*;

/// The current time in these tests, a Thursday.
const NOW: &str = "2026-12-31T09:06:00Z";

fn parse_in_zone(zone: Result<TimeZone, String>, text: &str) -> Result<String, String> {
    let time = parse_relative_to(text, NOW.parse().unwrap(), &zone)
        .map_err(|error| format!("{error:#}"))?;
    Ok(format_millis(time.as_millisecond() as u64))
}

fn parse_in_berlin(text: &str) -> Result<String, String> {
    parse_in_zone(Ok(TimeZone::get("Europe/Berlin").unwrap()), text)
}

#[test]
fn each_format_of_the_same_instant_is_parsed() {
    let spellings = "\
        2026-12-31T07:06:00Z | 2026-12-31T07:06Z | 2026-12-31t07:06:00z | 2026-12-31T08:06+01:00
        2026-12-31 07:06:00+00 | 2026-12-31T02:06:00-0500 | 2026-12-31 12:36:00 +05:30
        2026-12-31T08:06:00,000000000+01:00 | 2026-12-31 08:06:00,000 | 2026-12-31_08:06
        2026-12-31T08:06:00+01:00[Europe/Berlin] | 2026-12-31 02:06 America/New_York
        20261231T070600Z | 20261231080600 | 202612310806 | 2026/12/31 08:06:00 | 31.12.2026 08:06
        12/31/2026, 8:06:00\u{202f}AM | 31/12/2026 08:06 | [31/Dec/2026:07:06:00 +0000]
        Thu Dec 31 07:06:00 UTC 2026 | Thu Dec 31 08:06:00 AM CET 2026 | Thu Dec 31 08:06:00 2026
        Thu 31 Dec 2026 02:06:00 AM EST | Thu, 31 Dec 2026 07:06:00 GMT
        Thu 2026-12-31 08:06:00 CET
        Thu Dec 31 10:06:00 +03 2026 | Thu Dec 31 08:06:00 2026 +0100 | Dec 31 08:06:00
        Thu Dec 31 2026 08:06:00 GMT+0100 (Central European Standard Time)
        31 Dec 2026 08:06:00.000 | 31-Dec-2026 08:06
        December 31st, 2026 at 8:06 am | Dec 31, 2026 @ 08:06:00.000 | I1231 08:06:00.000000
        2026-12-31 07:06:00.000 +0000 UTC m=+0.012 | 2026-12-31 10:06:00 +0300 +03
        08:06 | 8:06am | 07:06Z | 07:06 UTC | 09:06 UTC+2 | today 08:06 | Thursday 08:06 | \"08:06\"
        yesterday 11:06 PM PST | 1798700760 | @1798700760 | 1798700760.000 | 1798700760000
        1798700760000000 | 1798700760000000000 | 2h | -2h | 120m | 1h60m | 2h ago | 2 hours ago
        1 hour and 60 minutes ago | an hour, 3600 seconds ago | 1.5h30min | now-2h | PT120M";
    for text in spellings.split(['|', '\n']) {
        assert_eq!(parse_in_berlin(text).as_deref(), Ok("2026-12-31T07:06:00.000Z"), "{text}");
    }
}

#[test]
fn fractions_days_and_dst_transitions_are_parsed() {
    for (text, time) in [
        ("2026-12-31 16:05:00,25+02:00", "2026-12-31T14:05:00.250Z"),
        ("1798700760.25", "2026-12-31T07:06:00.250Z"),
        ("now", "2026-12-31T09:06:00.000Z"),
        ("0s", "2026-12-31T09:06:00.000Z"),
        ("1d1h", "2026-12-30T08:06:00.000Z"),
        ("1w", "2026-12-24T09:06:00.000Z"),
        ("2026-12-30", "2026-12-29T23:00:00.000Z"),
        ("12:30 am", "2026-12-30T23:30:00.000Z"),
        ("Mon 2 pm", "2026-12-28T13:00:00.000Z"),
        ("01.02.2026 01:00", "2026-02-01T00:00:00.000Z"),
        ("2025-10-26 02:30+02:00", "2025-10-26T00:30:00.000Z"),
        ("2025-10-26 02:30 CET", "2025-10-26T01:30:00.000Z"),
    ] {
        assert_eq!(parse_in_berlin(text).as_deref(), Ok(time), "{text}");
    }
    let january = "2027-01-01T00:10:00Z".parse().unwrap();
    let last_year = parse_relative_to("Dec 31 23:50:00", january, &Ok(TimeZone::UTC)).unwrap();
    assert_eq!(last_year.to_string(), "2026-12-31T23:50:00Z");
}

#[test]
fn invalid_and_ambiguous_times_are_explained() {
    for (text, advice) in [
        (
            "2025-10-26 02:30",
            "2025-10-26T02:30:00+02:00 for the first time, or 2025-10-26T02:30:00+01",
        ),
        ("2026-03-29 02:30", "never occurred"),
        ("01/02/2026 10:00", "write 2026-01-02 or 2026-02-01"),
        ("31/12/26 10:00", "four digits"),
        ("2026-12-31_08-06-00", "with colons, as in 08:06:00"),
        ("2026-12-31T08.06", "with colons, as in 08:06"),
        ("2026-12-31-08-06-00", "with colons, as in 2026-12-31 08:06:00"),
        ("Thu Dec 31 07:06:00 IST 2026", "ambiguous time zone"),
        ("Fri Dec 31 07:06:00 UTC 2026", "is a Thursday"),
        ("2026-02-30 10:00", "no such day"),
        ("yesterday", "add a time"),
        ("10", "10s or 10m"),
        ("10M", "minutes as m"),
        ("3 months ago", "in days"),
        ("14:05 PM", "1 to 12"),
        ("25:00", "is not a valid time"),
        ("14:05 15:05", "is not a valid time"),
        ("in 10 minutes", "is not a valid time"),
        ("1é345678 ñ", "is not a valid time"),
        ("", "is not a valid time"),
    ] {
        let error = parse_in_berlin(text).unwrap_err();
        assert!(error.contains(advice), "{text}: {error}");
    }
}

#[test]
fn ambiguous_abbreviation_resolves_to_the_local_zone() {
    let in_zone = |name| parse_in_zone(Ok(TimeZone::get(name).unwrap()), "2026-12-31 07:06 CST");
    assert_eq!(in_zone("Asia/Shanghai").unwrap(), "2026-12-30T23:06:00.000Z");
    assert_eq!(in_zone("America/Chicago").unwrap(), "2026-12-31T13:06:00.000Z");
}

#[test]
fn unknown_local_zone_fails_only_local_times() {
    let unknown = |text| parse_in_zone(Err("no known zone".to_owned()), text);
    assert!(unknown("14:05").unwrap_err().contains("no known zone"));
    assert!(["14:05Z", "10m", "1798700760"].into_iter().all(|text| unknown(text).is_ok()));
}
