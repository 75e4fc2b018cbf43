//! Parses and formats times for operators. Everywhere else, times are Unix milliseconds.
//!
//! Operators paste times from many programs. Any unambiguous format is accepted; otherwise the
//! error says how to write the intended time.
//!
//! `jiff` provides the calendar and the zones. Parsers of free-form dates guess at `01/02/2027`,
//! and a restore must not guess.

mod age;
mod fields;
#[cfg(test)]
mod tests;
mod zone;

use std::time::Duration;

use anyhow::{Context, Result, bail};
use jiff::Timestamp;
use jiff::tz::TimeZone;

pub use self::age::parse_duration;
use self::fields::DateTimeFields;

const FORMAT_EXAMPLES: &str =
    "use 2027-01-31T14:05:00Z, a local time such as 14:05, or an age such as 10m";

/// A time that a user has typed.
pub struct ParsedTime {
    pub unix_millis: u64,
    /// A sentence that tells the user how the time was interpreted.
    pub explanation: String,
}

pub fn now() -> u64 {
    Timestamp::now().as_millisecond() as u64
}

pub fn parse(text: &str) -> Result<ParsedTime, String> {
    let local = zone::local();
    let time =
        parse_relative_to(text, Timestamp::now(), &local).map_err(|error| format!("{error:#}"))?;
    let unix_millis = time.as_millisecond().try_into().unwrap_or(0);
    let shown = time.to_zoned_datetime(local.unwrap_or(TimeZone::UTC));
    let shown = shown.strftime("%a %F %T%.3f %Z (%:z)");
    Ok(ParsedTime { unix_millis, explanation: format!("The time {text:?} is read as {shown}.") })
}

/// Parses `text` relative to `now`. `local` is needed only for a time without a zone.
fn parse_relative_to(
    text: &str,
    now: Timestamp,
    local: &Result<TimeZone, String>,
) -> Result<Timestamp> {
    let is_wrapping = |letter: char| letter.is_whitespace() || "\"'`“”‘’".contains(letter);
    let bare = text.trim_matches(is_wrapping);
    let no_time = || format!("{text:?} is not a valid time; {FORMAT_EXAMPLES}");
    if let Some(age) = age::parse(bare).with_context(|| format!("{text:?} is ambiguous"))? {
        let oldest = Duration::from_millis(now.as_millisecond() as u64);
        return Ok(now.checked_sub(age.min(oldest))?);
    }
    if let Some(time) = parse_unix_time(bare)? {
        return Ok(time);
    }
    let fields = DateTimeFields::parse(bare).with_context(|| format!("{text:?} is ambiguous"))?;
    let time = fields.with_context(no_time)?.resolve(now, local);
    time.with_context(|| format!("cannot use the time {text:?}"))
}

/// Parses a Unix time in seconds, milliseconds, microseconds or nanoseconds. From 2001 to 2286, the
/// number of digits determines the unit.
fn parse_unix_time(text: &str) -> Result<Option<Timestamp>> {
    let marked = text.strip_prefix('@');
    let number = marked.unwrap_or(text);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() || !whole.bytes().chain(fraction.bytes()).all(|it| it.is_ascii_digit()) {
        return Ok(None);
    }
    let missing_digits = match whole.len() {
        10 | 13 | 16 | 19 => 19 - whole.len(),
        ..10 if marked.is_some() => 9,
        // This is a date without separators, such as `20261231`, not a Unix time.
        8 | 12 | 14 if whole.starts_with("20") => return Ok(None),
        _ => bail!(
            "{text:?} is ambiguous: add a unit for an age, such as {whole}s or {whole}m; for a \
             revision, use --rev"
        ),
    };
    let nanos = format!("{whole}{fraction:0<missing_digits$.missing_digits$}");
    Ok(Some(Timestamp::from_nanosecond(nanos.parse()?)?))
}

/// Formats the time in UTC, in a form that [`parse`] accepts.
pub fn format_millis(unix_millis: u64) -> String {
    let millis = i64::try_from(unix_millis).ok().filter(|millis| *millis != 0);
    match millis.and_then(|millis| Timestamp::from_millisecond(millis).ok()) {
        Some(time) => format!("{time:.3}"),
        None => "time unknown".to_owned(),
    }
}

/// Formats the time as RFC 3339 in UTC with microseconds, as in the server's log.
pub fn format_micros(time: std::time::SystemTime) -> String {
    format!("{:.6}", Timestamp::try_from(time).unwrap_or_default())
}
