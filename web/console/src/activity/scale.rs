//! The units of charts, and the marks on their axis of values.

use crate::words::activity::{bytes, number};
use crate::words::format_millis;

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
            Unit::Count => number(value),
            Unit::PerSecond => format!("{}/s", number(value)),
            Unit::Millis => format_millis(value),
            Unit::Bytes => bytes(value),
            Unit::BytesPerSecond => format!("{}/s", bytes(value)),
            Unit::Percent => format!("{} %", number(value)),
        }
    }

    /// The label of a tick. It omits the unit if the `top` of the axis has the same one.
    pub(super) fn label(self, tick: f64, top: f64) -> String {
        let whole = |value: f64| self.format(value).replace(".0 ", " ");
        let unit = whole(top);
        let unit = unit.trim_start_matches(|it: char| it.is_ascii_digit() || ".,".contains(it));
        let label = whole(tick);
        match label.strip_suffix(unit) {
            _ if tick == 0.0 => "0".to_owned(),
            Some(number) if tick < top => number.to_owned(),
            _ => label,
        }
    }

    /// Smaller steps would get equal labels.
    fn least_step(self) -> f64 {
        match self {
            Unit::Count | Unit::Bytes | Unit::BytesPerSecond => 1.0,
            Unit::PerSecond | Unit::Millis | Unit::Percent => 0.1,
        }
    }
}

/// A limit above this multiple of the largest value is left out, because the lines would look like
/// zero below it.
const LIMIT_FACTOR_MAX: f64 = 20.0;

/// An axis of values that begins at zero.
pub(super) struct Scale {
    pub(super) top: f64,
    /// From zero to `top`.
    pub(super) ticks: Vec<f64>,
}

impl Scale {
    /// Has room for the value `most`, in no more than `gaps` steps.
    pub(super) fn new(unit: Unit, most: f64, limit: Option<f64>, gaps: u32) -> Scale {
        let multiples = |step: f64| (0..=gaps).map(move |count| f64::from(count) * step);
        if let Some(top) = limit.filter(|limit| *limit > most).filter(|it| is_near(*it, most)) {
            let step = round_step(unit, top / (f64::from(gaps) + 0.5));
            let step = step.min(top / 2.0);
            // The label of the limit needs room.
            let below = multiples(step).filter(|tick| *tick <= top - top / f64::from(gaps + 1));
            return Scale { top, ticks: below.chain([top]).collect() };
        }
        let most = if most > 0.0 { most } else { 1.0 };
        let step = round_step(unit, most / f64::from(gaps));
        let top = (most / step).ceil() * step;
        Scale { top, ticks: multiples(step).filter(|tick| *tick <= top).collect() }
    }

    /// Like [`Scale::new`], but its steps are even, and a limit lies between them.
    pub(super) fn even(unit: Unit, most: f64, limit: Option<f64>, gaps: u32) -> Scale {
        let limit = limit.filter(|limit| is_near(*limit, most));
        Scale::new(unit, most.max(limit.unwrap_or(0.0)), None, gaps)
    }

    /// The distance of a value from the upper edge, in percent.
    pub(super) fn percent(&self, value: f64) -> f64 {
        100.0 - value / self.top * 100.0
    }
}

fn is_near(limit: f64, most: f64) -> bool {
    most == 0.0 || limit <= most * LIMIT_FACTOR_MAX
}

/// The smallest step from `least` on that is 1, 2 or 5 times a power of ten.
fn round_step(unit: Unit, least: f64) -> f64 {
    let least = least.max(unit.least_step());
    let power = 10_f64.powf(least.log10().floor());
    let mut steps = [1.0, 2.0, 5.0].into_iter().map(|factor| factor * power);
    steps.find(|step| *step >= least).unwrap_or(10.0 * power)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(unit: Unit, most: f64, limit: Option<f64>, gaps: u32) -> String {
        let Scale { top, ticks } = Scale::new(unit, most, limit, gaps);
        ticks.into_iter().map(|tick| unit.label(tick, top)).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn an_axis_has_round_steps_from_zero_with_their_unit() {
        assert_eq!(labels(Unit::Millis, 176.0, None, 4), "0, 50, 100, 150, 200 ms");
        assert_eq!(labels(Unit::Millis, 1_400.0, None, 4), "0, 500 ms, 1, 1.5 s");
        assert_eq!(labels(Unit::PerSecond, 1_284.0, None, 2), "0, 1,000, 2,000/s");
        assert_eq!(labels(Unit::Count, 2.0, None, 4), "0, 1, 2");
        assert_eq!(labels(Unit::Count, 0.0, None, 4), "0, 1");
    }

    #[test]
    fn a_limit_is_the_top_unless_it_is_exceeded_or_far_away() {
        let quota = Some(2_147e6);
        assert_eq!(labels(Unit::Bytes, 860e6, quota, 2), "0, 1, 2.1 GB");
        assert_eq!(labels(Unit::Bytes, 17e6, Some(60e6), 2), "0, 30, 60 MB");
        assert_eq!(labels(Unit::Bytes, 3e6, quota, 2), "0, 2, 4 MB");
        assert_eq!(labels(Unit::Millis, 51.0, Some(25.0), 4), "0, 20, 40, 60 ms");
        assert_eq!(Scale::even(Unit::Millis, 6.0, Some(25.0), 4).ticks, [0.0, 10.0, 20.0, 30.0]);
    }
}
