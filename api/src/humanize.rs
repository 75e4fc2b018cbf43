//! Formats values for people; sizes and durations as etcd's tables and logs do.

use std::time::Duration;

/// Formats a size in powers of 1000: `0 B`, `25 kB`, `2.1 GB`.
pub fn humanize_bytes(size: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if size < 10 {
        return format!("{size} B");
    }
    let exponent = (size.ilog10() / 3) as usize;
    let unit = 1000_f64.powi(exponent as i32);
    let value = (size as f64 / unit * 10.0 + 0.5).floor() / 10.0;
    let decimals = if value < 10.0 { 1 } else { 0 };
    format!("{value:.decimals$} {}", UNITS[exponent])
}

/// A duration as Go prints it: `1.5ms`.
pub fn humanize_duration(duration: Duration) -> String {
    format!("{duration:?}")
}

/// The first `max_chars` characters of `text`, and an ellipsis if it has more.
pub fn truncated(text: &str, max_chars: usize) -> String {
    match text.char_indices().nth(max_chars) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_humanised_in_powers_of_a_thousand() {
        for (size, text) in [
            (0, "0 B"),
            (999, "999 B"),
            (1_000, "1.0 kB"),
            (20_480, "20 kB"),
            (24_576, "25 kB"),
            (2_147_483_648, "2.1 GB"),
            (999_999, "1000 kB"),
        ] {
            assert_eq!(humanize_bytes(size), text);
        }
    }
}
