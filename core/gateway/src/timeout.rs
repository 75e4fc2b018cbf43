//! Parses the `grpc-timeout` header, which carries a client's deadline (GW-04).

use std::time::Duration;

/// Parses a duration in gRPC's format: a number with a unit.
pub fn parse_timeout(text: &str) -> Option<Duration> {
    let (unit_at, unit) = text.char_indices().next_back()?;
    let amount = text[..unit_at].parse().ok()?;
    Some(match unit {
        'H' => Duration::from_secs(3600_u64.saturating_mul(amount)),
        'M' => Duration::from_secs(60_u64.saturating_mul(amount)),
        'S' => Duration::from_secs(amount),
        'm' => Duration::from_millis(amount),
        'u' => Duration::from_micros(amount),
        'n' => Duration::from_nanos(amount),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gw_04_timeouts_use_grpcs_format() {
        for (text, nanos) in [
            ("2H", 7_200_000_000_000),
            ("3M", 180_000_000_000),
            ("5S", 5_000_000_000),
            ("300m", 300_000_000),
            ("7u", 7_000),
            ("9n", 9),
        ] {
            assert_eq!(parse_timeout(text), Some(Duration::from_nanos(nanos)), "{text}");
        }
        for text in ["", "5", "S", "5s", "5ü", "-5S", "1.5S", "99999999999999999999S"] {
            assert_eq!(parse_timeout(text), None, "{text}");
        }
    }
}
