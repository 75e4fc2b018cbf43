//! The units of charts, and the ticks on their value axis.

use crate::strings::activity::{format_bytes, format_number};
use crate::strings::format_millis;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Count,
    PerSecond,
    Millis,
    Bytes,
    BytesPerSecond,
    Percent,
}

impl Unit {
    pub(crate) fn format(self, value: f64) -> String {
        match self {
            Unit::Count => format_number(value),
            Unit::PerSecond => format!("{}/s", format_number(value)),
            Unit::Millis => format_millis(value),
            Unit::Bytes => format_bytes(value),
            Unit::BytesPerSecond => format!("{}/s", format_bytes(value)),
            Unit::Percent => format!("{} %", format_number(value)),
        }
    }

    /// Formats a tick's label. Omits the unit if the label at the `top` of the axis has the same
    /// one.
    pub(super) fn label(self, tick: f64, top: f64) -> String {
        let compact = |value: f64| self.format(value).replace(".0 ", " ");
        let unit = compact(top);
        let unit = unit.trim_start_matches(|it: char| it.is_ascii_digit() || ".,".contains(it));
        let label = compact(tick);
        match label.strip_suffix(unit) {
            _ if tick == 0.0 => "0".to_owned(),
            Some(number) if tick < top => number.to_owned(),
            _ => label,
        }
    }

    /// The smallest step between ticks. Smaller steps would produce duplicate labels.
    fn min_step(self) -> f64 {
        match self {
            Unit::Count | Unit::Bytes | Unit::BytesPerSecond => 1.0,
            Unit::PerSecond | Unit::Millis | Unit::Percent => 0.1,
        }
    }
}

/// A limit line, such as the quota, is hidden if it exceeds this multiple of the largest value,
/// because it would flatten the data series to nearly zero.
const LIMIT_FACTOR_MAX: f64 = 20.0;

/// A value axis that starts at zero.
pub(super) struct Scale {
    pub(super) top: f64,
    /// The tick values, from zero to `top`.
    pub(super) ticks: Vec<f64>,
}

impl Scale {
    /// Creates a scale that fits `max_value` in at most `intervals` steps.
    pub(super) fn new(unit: Unit, max_value: f64, limit: Option<f64>, intervals: u32) -> Scale {
        let multiples = |step: f64| (0..=intervals).map(move |count| f64::from(count) * step);
        if let Some(top) =
            limit.filter(|limit| *limit > max_value).filter(|it| is_limit_shown(*it, max_value))
        {
            let step = round_step(unit, top / (f64::from(intervals) + 0.5));
            let step = step.min(top / 2.0);
            // Leave room for the limit's label.
            let below =
                multiples(step).filter(|tick| *tick <= top - top / f64::from(intervals + 1));
            return Scale { top, ticks: below.chain([top]).collect() };
        }
        let max_value = if max_value > 0.0 { max_value } else { 1.0 };
        let step = round_step(unit, max_value / f64::from(intervals));
        let top = (max_value / step).ceil() * step;
        Scale { top, ticks: multiples(step).filter(|tick| *tick <= top).collect() }
    }

    /// Like [`Scale::new`], but all ticks are evenly spaced, and the limit gets no tick of its own.
    pub(super) fn uniform(unit: Unit, max_value: f64, limit: Option<f64>, intervals: u32) -> Scale {
        let limit = limit.filter(|limit| is_limit_shown(*limit, max_value));
        Scale::new(unit, max_value.max(limit.unwrap_or(0.0)), None, intervals)
    }

    /// The distance of a value from the top edge, in percent.
    pub(super) fn y_percent(&self, value: f64) -> f64 {
        100.0 - value / self.top * 100.0
    }
}

fn is_limit_shown(limit: f64, max_value: f64) -> bool {
    max_value == 0.0 || limit <= max_value * LIMIT_FACTOR_MAX
}

/// The smallest step of at least `min` that is 1, 2 or 5 times a power of ten.
fn round_step(unit: Unit, min: f64) -> f64 {
    let min = min.max(unit.min_step());
    let power = 10_f64.powf(min.log10().floor());
    let mut steps = [1.0, 2.0, 5.0].into_iter().map(|factor| factor * power);
    steps.find(|step| *step >= min).unwrap_or(10.0 * power)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(unit: Unit, max_value: f64, limit: Option<f64>, intervals: u32) -> String {
        let Scale { top, ticks } = Scale::new(unit, max_value, limit, intervals);
        ticks.into_iter().map(|tick| unit.label(tick, top)).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn ticks_are_round_numbers_and_only_the_top_label_has_a_unit() {
        assert_eq!(labels(Unit::Millis, 176.0, None, 4), "0, 50, 100, 150, 200 ms");
        assert_eq!(labels(Unit::Millis, 1_400.0, None, 4), "0, 500 ms, 1, 1.5 s");
        assert_eq!(labels(Unit::PerSecond, 1_284.0, None, 2), "0, 1,000, 2,000/s");
        assert_eq!(labels(Unit::Count, 2.0, None, 4), "0, 1, 2");
        assert_eq!(labels(Unit::Count, 0.0, None, 4), "0, 1");
    }

    #[test]
    fn the_limit_is_the_top_tick_unless_it_is_exceeded_or_far_above_the_data() {
        let quota = Some(2_147e6);
        assert_eq!(labels(Unit::Bytes, 860e6, quota, 2), "0, 1, 2.1 GB");
        assert_eq!(labels(Unit::Bytes, 17e6, Some(60e6), 2), "0, 30, 60 MB");
        assert_eq!(labels(Unit::Bytes, 3e6, quota, 2), "0, 2, 4 MB");
        assert_eq!(labels(Unit::Millis, 51.0, Some(25.0), 4), "0, 20, 40, 60 ms");
        assert_eq!(Scale::uniform(Unit::Millis, 6.0, Some(25.0), 4).ticks, [0.0, 10.0, 20.0, 30.0]);
    }
}
