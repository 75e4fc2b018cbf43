//! Resolves time zones, and converts wall-clock times to timestamps.

use anyhow::{Result, anyhow, bail, ensure};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

/// Abbreviations that are unambiguous in practice, with their UTC offsets in minutes. Others, such
/// as CST, IST and BST, are accepted only if the local zone uses them.
const ABBREVIATIONS: [(&str, i32); 16] = [
    ("Z UT UTC GMT WET", 0),
    ("CET MEZ WEST", 60),
    ("CEST MESZ EET SAST", 120),
    ("EEST MSK", 180),
    ("HKT SGT AWST", 480),
    ("JST KST", 540),
    ("AEST", 600),
    ("AEDT", 660),
    ("NZST", 720),
    ("NZDT", 780),
    ("EDT", -240),
    ("EST CDT", -300),
    ("MDT", -360),
    ("MST PDT", -420),
    ("PST AKDT", -480),
    ("HST", -600),
];

/// The zone information found in the input. Several fields may be set.
#[derive(Default)]
pub(super) struct ZoneHints {
    pub(super) offset: Option<Offset>,
    /// A name such as `Europe/Berlin`.
    pub(super) iana_zone: Option<TimeZone>,
    pub(super) abbreviation: Option<String>,
}

/// Returns the time zone from `TZ`, falling back to the system's zone and then to UTC.
pub(super) fn local() -> Result<TimeZone, String> {
    TimeZone::try_system().or_else(|_| match std::env::var_os("TZ") {
        Some(name) => Err(format!(
            "TZ={} is not a known time zone; correct it, or add the zone, such as +02:00 or UTC",
            name.display()
        )),
        None => Ok(TimeZone::UTC),
    })
}

/// Reads `+02`, `+2`, `+0200` and `+02:00`.
pub(super) fn parse_offset(text: &str) -> Option<Offset> {
    let digits = text.strip_prefix(['+', '-'])?;
    let joined = || digits.split_at_checked(2).filter(|_| digits.len() == 4);
    let (hours, minutes) = digits.split_once(':').or_else(joined).unwrap_or((digits, "0"));
    let hours = hours.parse::<u8>().ok().filter(|it| *it < 24)?;
    let minutes = minutes.parse::<u8>().ok().filter(|it| *it < 60)?;
    let seconds = i32::from(hours) * 3_600 + i32::from(minutes) * 60;
    Offset::from_seconds(if text.starts_with('-') { -seconds } else { seconds }).ok()
}

fn zone_from_abbreviation(name: &str) -> Option<TimeZone> {
    let (_, minutes) =
        ABBREVIATIONS.iter().find(|(names, _)| names.split(' ').any(|it| it == name))?;
    Offset::from_seconds(minutes * 60).ok().map(TimeZone::fixed)
}

impl ZoneHints {
    /// The time zone used to fill in a missing day or year.
    pub(super) fn time_zone(&self, local: &Result<TimeZone, String>) -> Result<TimeZone> {
        let named = || self.abbreviation.as_deref().and_then(zone_from_abbreviation);
        match self.offset.map(TimeZone::fixed).or_else(|| self.iana_zone.clone()).or_else(named) {
            Some(zone) => Ok(zone),
            None => local.clone().map_err(|error| anyhow!(error)),
        }
    }

    pub(super) fn to_timestamp(
        &self,
        clock: DateTime,
        local: &Result<TimeZone, String>,
    ) -> Result<Timestamp> {
        if let (None, None, Some(name)) = (self.offset, &self.iana_zone, &self.abbreviation) {
            if let Some(time) =
                local.as_ref().ok().and_then(|it| timestamp_with_abbreviation(it, clock, name))
            {
                return Ok(time);
            }
            ensure!(
                zone_from_abbreviation(name).is_some(),
                "{name} is an unknown or ambiguous time zone; write an offset such as +02:00, or a \
                 name such as Europe/Berlin"
            );
        }
        let found = self.time_zone(local)?.to_ambiguous_timestamp(clock);
        let with = |offset: Offset| {
            let minutes = offset.seconds().abs() / 60;
            let sign = if offset.is_negative() { '-' } else { '+' };
            format!("{}{sign}{:02}:{:02}", clock.strftime("%FT%T"), minutes / 60, minutes % 60)
        };
        match found.offset() {
            AmbiguousOffset::Unambiguous { .. } => Ok(found.unambiguous()?),
            AmbiguousOffset::Fold { before, after } => bail!(
                "the clocks were set back, so it occurred twice; write {} for the first time, or \
                 {}",
                with(before),
                with(after)
            ),
            AmbiguousOffset::Gap { before, after } => bail!(
                "the clocks were set forward, so it never occurred; write {} or {}",
                with(before),
                with(after)
            ),
        }
    }
}

/// The timestamp of the wall-clock time `clock` in `zone`, if the zone's abbreviation was `name` at
/// that time.
fn timestamp_with_abbreviation(zone: &TimeZone, clock: DateTime, name: &str) -> Option<Timestamp> {
    let found = || zone.to_ambiguous_timestamp(clock);
    [found().earlier(), found().later()].into_iter().flatten().find(|time| {
        zone.to_datetime(*time) == clock && zone.to_offset_info(*time).abbreviation() == name
    })
}
