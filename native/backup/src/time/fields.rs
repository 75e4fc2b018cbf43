//! Parses a date and time word by word, in whichever order a program printed them.

use anyhow::{Context, Result, bail, ensure};
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};

use super::zone::{self, ZoneHints};

const MONTHS: &str =
    "january february march april may june july august september october november december";
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday";

#[derive(Default)]
pub(super) struct DateTimeFields {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    /// Monday is 1.
    weekday: Option<i8>,
    /// The day relative to now: 0 for `today`, 1 for `yesterday`.
    days_ago: Option<i8>,
    time_of_day: Option<Time>,
    is_afternoon: Option<bool>,
    zone: ZoneHints,
}

/// Sets a field. Returns `None` if an earlier word has already set it.
fn set_once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}

fn parse_number<T: std::str::FromStr>(text: &str) -> Option<T> {
    text.bytes().all(|it| it.is_ascii_digit()).then(|| text.parse().ok())?
}

/// The 1-based position of the name in `names` that `word` abbreviates.
fn position_of_name(names: &str, word: &str) -> Option<i8> {
    let word = word.trim_end_matches('.').to_ascii_lowercase();
    let position = names.split(' ').position(|name| word.len() >= 3 && name.starts_with(&word))?;
    Some(position as i8 + 1)
}

/// Inserts spaces between the date, the time and the zone in formats that join them.
fn normalize_separators(text: &str) -> String {
    // Strip the zone's long name that JavaScript appends, and the monotonic clock reading that Go
    // appends.
    let text = text.split_once(" m=").map_or(text, |(time, _)| time);
    let text = text.split_once(" (").filter(|(_, name)| name.contains(' ')).map_or(text, |it| it.0);
    let letters = Vec::from_iter(text.chars());
    let mut spaced = String::new();
    for (at, &letter) in letters.iter().enumerate() {
        let is_digit = |at: usize| letters.get(at).is_some_and(char::is_ascii_digit);
        let is_between_digits = at > 0 && is_digit(at - 1) && is_digit(at + 1);
        let word = spaced.rsplit(' ').next().unwrap_or_default();
        spaced.push(match letter {
            'T' | 't' | '_' if is_between_digits => ' ',
            // A colon after the date separates it from the time, as in `31/Dec/2026:07:06:00`.
            ':' if word.matches('/').count() == 2 => ' ',
            ',' if is_between_digits && word.contains(':') => '.',
            ',' | '[' | ']' | '(' | ')' => ' ',
            '−' => '-',
            _ if letter.is_whitespace() => ' ',
            _ => letter,
        });
    }
    spaced
}

impl DateTimeFields {
    /// Returns `None` if `text` is not a time. Fails if it is ambiguous.
    pub(super) fn parse(text: &str) -> Result<Option<DateTimeFields>> {
        let mut fields = DateTimeFields::default();
        let spaced = normalize_separators(text);
        let mut words = spaced.split_whitespace().peekable();
        while let Some(word) = words.next() {
            let half_follows = words.peek().is_some_and(|next| parse_is_pm(next).is_some());
            let read = match word.starts_with(|it: char| it.is_ascii_digit()) {
                true if half_follows || fields.is_time_of_day(word) => {
                    fields.read_time_of_day(word)
                }
                true => fields.read_date(word)?,
                false => fields.read_name(word),
            };
            if read.is_none() {
                return Ok(None);
            }
        }
        ensure!(
            fields.days_ago.is_none() || fields.time_of_day.is_some(),
            "add a time, as in `yesterday 14:05`, or give an age such as 10m or 1d"
        );
        let has_date = fields.month.is_some() && fields.day.is_some() && fields.days_ago.is_none();
        let has_part = fields.year.is_some() || fields.month.is_some() || fields.day.is_some();
        Ok((has_date || (!has_part && fields.time_of_day.is_some())).then_some(fields))
    }

    fn is_time_of_day(&self, word: &str) -> bool {
        let rest = word.trim_start_matches(|it: char| it.is_ascii_digit());
        let is_joined = matches!(word.len() - rest.len(), 4 | 6) && self.year.is_some();
        rest.starts_with(':') || parse_is_pm(rest).is_some() || is_joined
    }

    /// Reads a time of day, and the zone that may follow it without a space.
    fn read_time_of_day(&mut self, word: &str) -> Option<()> {
        let rest = word.trim_start_matches(|it: char| it.is_ascii_digit() || ":.".contains(it));
        let clock = &word[..word.len() - rest.len()];
        let (whole, fraction) = clock.split_once('.').unwrap_or((clock, ""));
        let parts = match whole.contains(':') {
            true => Vec::from_iter(whole.split(':')),
            false if whole.len() <= 2 => vec![whole],
            false => {
                Vec::from_iter((0..whole.len()).step_by(2).filter_map(|at| whole.get(at..at + 2)))
            }
        };
        let part = |position: usize| parts.get(position).map_or(Some(0), |it| parse_number(it));
        let nanos = parse_number(&format!("{fraction:0<9.9}"))?;
        if parts.len() > 3 || (parts.len() < 3 && !fraction.is_empty()) {
            return None;
        }
        // Clamp a leap second (60) to 59.
        let second = part(2).filter(|it| *it <= 60)?.min(59);
        set_once(&mut self.time_of_day, Time::new(part(0)?, part(1)?, second, nanos).ok()?)?;
        if rest.is_empty() { Some(()) } else { self.read_name(rest) }
    }

    /// Reads a word that begins with a digit, and is a date or a part of one.
    fn read_date(&mut self, word: &str) -> Result<Option<()>> {
        let ordinal = ["st", "nd", "rd", "th", "."].iter().find_map(|it| word.strip_suffix(it));
        let word = ordinal.unwrap_or(word);
        let parts = Vec::from_iter(word.split(['-', '/', '.']));
        Ok(match parts[..] {
            [day] if day.len() <= 2 => {
                parse_number(day).and_then(|day| set_once(&mut self.day, day))
            }
            [year] if year.len() == 4 => {
                parse_number(year).and_then(|year| set_once(&mut self.year, year))
            }
            [joined] if joined.len() >= 8 && joined.is_ascii() => {
                let date = self.set_date(&joined[..4], &joined[4..6], &joined[6..8]);
                date.and_then(|()| {
                    if joined.len() > 8 { self.read_time_of_day(&joined[8..]) } else { date }
                })
            }
            [year, month, day] if year.len() == 4 => self.set_date(year, month, day),
            [first, second, year] if year.len() == 4 => {
                let is_month = |text| parse_number::<u8>(text).is_some_and(|it| it <= 12);
                let is_dotted = word.contains('.');
                if !is_dotted && is_month(first) && is_month(second) && first != second {
                    bail!(
                        "write {year}-{first:0>2}-{second:0>2} or {year}-{second:0>2}-{first:0>2}"
                    );
                }
                match !is_dotted && is_month(first) && parse_number::<u8>(second).is_some() {
                    true => self.set_date(year, first, second),
                    false => self.set_date(year, second, first),
                }
            }
            // Reject a date and time joined by the same separator, as in a file name.
            [year, month, day, _, _, ..] if year.len() == 4 => bail!(
                "write the time of day with colons, as in {year}-{month}-{day} {}",
                parts[3..].join(":")
            ),
            [_, _] | [_, _, _] if self.day.is_some() && self.month.is_some() => {
                bail!("write the time of day with colons, as in {}", parts.join(":"))
            }
            [_, _, _] => bail!("write the year with four digits, as in 2027-01-31"),
            _ => None,
        })
    }

    fn set_date(&mut self, year: &str, month: &str, day: &str) -> Option<()> {
        set_once(&mut self.year, parse_number(year)?)?;
        set_once(
            &mut self.month,
            parse_number(month).or_else(|| position_of_name(MONTHS, month))?,
        )?;
        set_once(&mut self.day, parse_number(day)?)
    }

    /// Reads a word that does not begin with a digit.
    fn read_name(&mut self, word: &str) -> Option<()> {
        let upper = word.to_ascii_uppercase();
        let offset = zone::parse_offset(upper.trim_start_matches("UTC").trim_start_matches("GMT"));
        // Kubernetes' logs begin with the level, the month and the day.
        let logged = word.strip_prefix(['I', 'W', 'E', 'F']).filter(|it| it.len() == 4);
        if let Some(month_and_day) = logged.and_then(parse_number::<u16>) {
            set_once(&mut self.month, (month_and_day / 100) as i8)?;
            set_once(&mut self.day, (month_and_day % 100) as i8)
        } else if let Some(offset) = offset {
            // Go prints the offset twice for a zone without a name.
            self.zone.offset.replace(offset).is_none_or(|former| former == offset).then_some(())
        } else if let Some(is_afternoon) = parse_is_pm(word) {
            set_once(&mut self.is_afternoon, is_afternoon)
        } else if let Some(month) = position_of_name(MONTHS, word) {
            set_once(&mut self.month, month)
        } else if let Some(weekday) = position_of_name(WEEKDAYS, word) {
            set_once(&mut self.weekday, weekday)
        } else if let Some(days) = ["TODAY", "YESTERDAY"].iter().position(|it| *it == upper) {
            set_once(&mut self.days_ago, days as i8)
        } else if word.contains('/') {
            set_once(&mut self.zone.iana_zone, TimeZone::get(word).ok()?)
        } else if upper == "AT" || upper == "@" {
            Some(())
        } else if word.len() <= 5 && word.bytes().all(|it| it.is_ascii_alphabetic()) {
            set_once(&mut self.zone.abbreviation, upper)
        } else {
            None
        }
    }

    pub(super) fn resolve(
        self,
        now: Timestamp,
        local: &Result<TimeZone, String>,
    ) -> Result<Timestamp> {
        let today = || anyhow::Ok(self.zone.time_zone(local)?.to_datetime(now).date());
        let date = match (self.year, self.month.zip(self.day)) {
            (Some(year), Some((month, day))) => Date::new(year, month, day).ok(),
            // Logs omit the year, so assume the most recent such date.
            (None, Some((month, day))) => {
                let today = today()?;
                let dates = (0..2).flat_map(|ago| Date::new(today.year() - ago, month, day));
                dates.into_iter().find(|date| *date <= today)
            }
            (_, None) => {
                let today = today()?;
                let since = |weekday| (today.weekday().to_monday_one_offset() + 7 - weekday) % 7;
                let days = self.days_ago.or(self.weekday.map(since)).unwrap_or(0);
                today.checked_sub(i32::from(days).days()).ok()
            }
        };
        let date = date.context("there is no such day")?;
        ensure!(
            self.weekday.is_none_or(|it| it == date.weekday().to_monday_one_offset()),
            "{date} is a {}",
            date.strftime("%A")
        );
        let mut clock = self.time_of_day.unwrap_or(Time::midnight());
        if let Some(is_afternoon) = self.is_afternoon {
            ensure!((1..=12).contains(&clock.hour()), "with AM or PM, the hour is 1 to 12");
            clock = clock.with().hour(clock.hour() % 12 + 12 * i8::from(is_afternoon)).build()?;
        }
        self.zone.to_timestamp(date.to_datetime(clock), local)
    }
}

/// Returns `true` for PM, `false` for AM, and `None` for any other word.
fn parse_is_pm(word: &str) -> Option<bool> {
    match &*word.replace('.', "").to_ascii_lowercase() {
        "am" => Some(false),
        "pm" => Some(true),
        _ => None,
    }
}
