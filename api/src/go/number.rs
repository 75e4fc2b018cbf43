//! Number and boolean parsing that matches Go's `strconv.ParseInt` and related functions.

use std::fmt;

use super::quote::quote;

/// Parses a signed integer; `radix` 0 means that a prefix (`0x`, `0o`, `0b`, `0`) chooses it.
///
/// The error has Go's text: `strconv.ParseInt: parsing "zz": invalid syntax`.
pub fn parse_i64(text: &str, radix: u32) -> Result<i64, NumberError> {
    let (negative, digits) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };
    let failed = |kind| error("ParseInt", text, kind);
    let magnitude = parse_magnitude(digits, radix).map_err(failed)?;
    let value = if negative { -i128::from(magnitude) } else { i128::from(magnitude) };
    i64::try_from(value).map_err(|_| failed(NumberErrorKind::Range))
}

/// Parses an unsigned integer, with the rules of [`parse_i64`].
pub fn parse_u64(text: &str, radix: u32) -> Result<u64, NumberError> {
    parse_magnitude(text, radix).map_err(|kind| error("ParseUint", text, kind))
}

/// Parses a Go boolean: `1 t T true TRUE True` and their opposites.
pub fn parse_bool(text: &str) -> Result<bool, NumberError> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(error("ParseBool", text, NumberErrorKind::Syntax)),
    }
}

/// A parse error, equivalent to Go's `strconv.NumError`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NumberError {
    function: &'static str,
    input: String,
    pub kind: NumberErrorKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NumberErrorKind {
    Syntax,
    Range,
}

impl fmt::Display for NumberError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            NumberErrorKind::Syntax => "invalid syntax",
            NumberErrorKind::Range => "value out of range",
        };
        write!(f, "strconv.{}: parsing {}: {kind}", self.function, quote(self.input.as_bytes()))
    }
}

impl std::error::Error for NumberError {}

impl From<NumberError> for String {
    fn from(error: NumberError) -> String {
        error.to_string()
    }
}

fn error(function: &'static str, input: &str, kind: NumberErrorKind) -> NumberError {
    NumberError { function, input: input.to_owned(), kind }
}

fn parse_magnitude(digits: &str, radix: u32) -> Result<u64, NumberErrorKind> {
    let is_grouped = radix == 0 && !digits.split('_').any(str::is_empty);
    let (digits, radix) = if radix == 0 { strip_radix_prefix(digits) } else { (digits, radix) };
    let digits = &if is_grouped { digits.replace('_', "") } else { digits.to_owned() };
    if digits.is_empty() || !digits.chars().all(|c| c.is_digit(radix)) {
        return Err(NumberErrorKind::Syntax);
    }
    u64::from_str_radix(digits, radix).map_err(|_| NumberErrorKind::Range)
}

fn strip_radix_prefix(digits: &str) -> (&str, u32) {
    let lower = digits.get(..2).map(str::to_ascii_lowercase);
    match lower.as_deref() {
        Some("0x") => (&digits[2..], 16),
        Some("0o") => (&digits[2..], 8),
        Some("0b") => (&digits[2..], 2),
        Some(two) if two.starts_with('0') => (&digits[1..], 8),
        _ => (digits, 10),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_parse_as_in_go() {
        assert_eq!(parse_i64("7d7ba204a96b4c4b", 16), Ok(0x7d7b_a204_a96b_4c4b));
        assert_eq!(parse_i64("-12", 0), Ok(-12));
        assert_eq!(parse_i64("0x1f", 0), Ok(31));
        assert_eq!(parse_i64("010", 0), Ok(8));
        assert_eq!(parse_i64("8_589_934_592", 0), Ok(8 << 30));
        assert!(
            [("1__0", 0), ("_1", 0), ("1_", 0), ("1_0", 10)]
                .iter()
                .all(|(text, radix)| parse_i64(text, *radix).is_err())
        );
        assert_eq!(parse_i64("0", 0), Ok(0));
        assert_eq!(parse_i64("-9223372036854775808", 10), Ok(i64::MIN));
        assert_eq!(
            parse_i64("zz", 16).map_err(String::from),
            Err(r#"strconv.ParseInt: parsing "zz": invalid syntax"#.into())
        );
        assert_eq!(
            parse_i64("9999999999999999999", 16).map_err(String::from),
            Err(r#"strconv.ParseInt: parsing "9999999999999999999": value out of range"#.into())
        );
        assert_eq!(
            parse_u64("-1", 16).map_err(String::from),
            Err(r#"strconv.ParseUint: parsing "-1": invalid syntax"#.into())
        );
        assert_eq!(parse_u64("ffffffffffffffff", 16), Ok(u64::MAX));
        assert!(parse_bool("yes").is_err());
        assert_eq!(parse_bool("T"), Ok(true));
    }
}
