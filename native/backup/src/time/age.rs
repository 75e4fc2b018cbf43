//! Parses durations and relative times, such as `10m`, `1d12h` and `2 hours 5 minutes ago`.

use std::time::Duration;

use anyhow::{Result, bail};

/// The names of each unit, and its length in seconds.
const UNITS: [(&str, f64); 8] = [
    ("ns", 1e-9),
    ("us µs μs", 1e-6),
    ("ms msec", 1e-3),
    ("s sec secs second seconds", 1.0),
    ("m min mins minute minutes", 60.0),
    ("h hr hrs hour hours", 3_600.0),
    ("d day days", 86_400.0),
    ("w wk week weeks", 604_800.0),
];
/// Units without a fixed length. Some programs read `M` as months, and others as minutes.
const AMBIGUOUS_UNITS: &str = "M mo month months y yr year years";

/// Parses a relative time into its age. Returns `None` if `text` is not a relative time.
pub(super) fn parse(text: &str) -> Result<Option<Duration>> {
    let lower = text.to_ascii_lowercase();
    if ["now", "just now", "0", "-0"].contains(&&*lower) {
        return Ok(Some(Duration::ZERO));
    }
    // ISO 8601 writes minutes as `M` after a `T`.
    if let Some(clock) = lower.trim_start_matches('-').strip_prefix("pt") {
        return sum_units(clock);
    }
    let start = if lower.starts_with("now") { "now".len() } else { 0 };
    let end = lower.strip_suffix("ago").unwrap_or(&lower).len();
    sum_units(text.get(start..end).unwrap_or_default().trim_matches(['-', ' ']))
}

/// Parses a duration. Unlike Go's syntax, this accepts days and weeks.
pub fn parse_duration(text: &str) -> Option<Duration> {
    sum_units(text).ok().flatten()
}

/// Parses a sequence of numbers with units, and returns their sum.
fn sum_units(text: &str) -> Result<Option<Duration>> {
    let is_separator = |letter: char| letter == ' ' || letter == ',';
    let mut rest = text.trim_start_matches('+');
    let mut total = None;
    while !rest.is_empty() {
        let one = ["a ", "an ", "one "].iter().find_map(|word| rest.strip_prefix(word));
        let after =
            one.unwrap_or(rest.trim_start_matches(|it: char| it.is_ascii_digit() || it == '.'));
        let number = if one.is_some() { "1" } else { &rest[..rest.len() - after.len()] };
        let Ok(number) = number.parse::<f64>() else { return Ok(None) };
        let after = after.trim_start();
        let (unit, after) =
            after.split_at(after.find(|it: char| !it.is_alphabetic()).unwrap_or(after.len()));
        if AMBIGUOUS_UNITS.split(' ').any(|it| it == unit) {
            bail!("write minutes as m, and months or years in days, such as 30d");
        }
        let is_named = |names: &str| names.split(' ').any(|it| it.eq_ignore_ascii_case(unit));
        let Some((_, seconds)) = UNITS.iter().find(|(names, _)| is_named(names)) else {
            return Ok(None);
        };
        *total.get_or_insert(0.0) += number * seconds;
        rest = after.trim_start_matches(is_separator).trim_start_matches("and ");
    }
    Ok(total.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()))
}
