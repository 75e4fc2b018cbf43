//! Parses booleans, numbers and sizes in the formats that Coracle-specific settings accept.
//!
//! Ambiguous values are rejected, such as `5Mb` (bits or bytes) and `1,000`.

pub(crate) const BOOL_SYNTAX: &str = "true or false (also yes, no, on, off, 1 or 0)";

pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Some(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Parses a non-negative number, such as `2.5`, `10_000`, `1e+06` or `10k`.
pub(crate) fn number(text: &str) -> Option<f64> {
    let text = text.trim();
    match text.strip_suffix(['k', 'K']) {
        Some(thousands) => Some(plain_number(thousands)? * 1e3),
        None => plain_number(text),
    }
}

/// Like [`number`], but accepts only integers.
pub(crate) fn whole_number(text: &str) -> Option<u64> {
    // Reject `1.000`, because many locales use the dot as a thousands separator.
    let is_grouped = text.trim().ends_with(".000");
    let whole = || number(text).filter(|it| it.fract() == 0.0 && *it < 1e19 && !is_grouped);
    text.trim().parse().ok().or_else(|| Some(whole()? as u64))
}

/// A number of bytes, such as `500000`, `2 MB`, `2MiB` or Kubernetes' `2Mi`.
pub(crate) fn bytes(text: &str) -> Option<f64> {
    let text = text.trim();
    let amount = text.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let unit = &text[amount.len()..];
    if unit.starts_with(char::is_uppercase) && unit.ends_with('b') {
        return None;
    }
    let unit = unit.to_ascii_lowercase();
    let factor: u64 = match unit.strip_suffix('b').unwrap_or(&unit) {
        "" => 1,
        "k" => 1_000,
        "m" => 1_000_000,
        "g" => 1_000_000_000,
        "t" => 1_000_000_000_000,
        "ki" => 1 << 10,
        "mi" => 1 << 20,
        "gi" => 1 << 30,
        "ti" => 1 << 40,
        _ => return None,
    };
    Some(plain_number(amount)? * factor as f64)
}

fn plain_number(text: &str) -> Option<f64> {
    text.trim().replace('_', "").parse().ok().filter(|it: &f64| it.is_finite() && *it >= 0.0)
}
