//! The speeds that a visitor can select.

use coracle_lab::protocol::Speed;

use crate::strings::labels::time::FULL_SPEED;

/// The selectable speeds, slowest first, each with its label and its test ID.
pub(crate) const SPEEDS: [(Speed, &str, &str); 8] = [
    (Speed::Rate(0.001), "0.001×", "0.001"),
    (Speed::Rate(0.01), "0.01×", "0.01"),
    (Speed::Rate(0.05), "0.05×", "0.05"),
    (Speed::Rate(0.25), "¼×", "0.25"),
    (Speed::Rate(1.0), "1×", "1"),
    (Speed::Rate(2.0), "2×", "2"),
    (Speed::Rate(4.0), "4×", "4"),
    (Speed::Full, FULL_SPEED, "full"),
];

/// The index of `speed` in `SPEEDS`, or that of the normal speed if it is not listed.
pub(crate) fn position(speed: Speed) -> usize {
    SPEEDS.iter().position(|(other, ..)| *other == speed).unwrap_or(4)
}

/// The label of a speed, which need not be in the list: scripts can choose any rate.
pub(crate) fn label(speed: Speed) -> String {
    match (SPEEDS[position(speed)], speed) {
        ((listed, ..), Speed::Rate(rate)) if listed != speed => format!("{rate}×"),
        ((_, label, _), _) => label.to_owned(),
    }
}

/// The next higher or lower speed.
pub(crate) fn adjacent_speed(speed: Speed, up: bool) -> Speed {
    let at = position(speed);
    let next = if up { (at + 1).min(SPEEDS.len() - 1) } else { at.saturating_sub(1) };
    SPEEDS[next].0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stepping_clamps_at_slowest_and_fastest_speed() {
        assert_eq!(adjacent_speed(Speed::Rate(1.0), true), Speed::Rate(2.0));
        assert_eq!(adjacent_speed(Speed::Full, true), Speed::Full);
        assert_eq!(adjacent_speed(Speed::Rate(0.001), false), Speed::Rate(0.001));
    }
}
