//! Converts a moment of a run to the part of an address that begins with `#`, and back. It is
//! compressed and encoded in base64.

use std::io::{Read, Write};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;

const PREFIX: &str = "#run=";
/// The maximum size of a run. A short compressed text could otherwise expand to gigabytes.
const TEXT_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Converts a run, which is the answer to [`Request::Link`](coracle_lab::protocol::Request).
pub fn to_fragment(run: &str) -> String {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::best());
    // Writing to a vector cannot fail.
    let _ = encoder.write_all(run.as_bytes());
    format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(encoder.finish().unwrap_or_default()))
}

/// The run in an address, or `None` if there is none or it is damaged. Further parts of the
/// address, from the first `&` on, are ignored.
pub fn from_fragment(fragment: &str) -> Option<String> {
    let encoded = fragment.strip_prefix(PREFIX)?.split('&').next()?;
    let bytes = URL_SAFE_NO_PAD.decode(encoded).ok()?;
    let mut run = String::new();
    let mut decoder = DeflateDecoder::new(bytes.as_slice()).take(TEXT_BYTES_MAX);
    decoder.read_to_string(&mut run).ok()?;
    Some(run).filter(|run| !run.is_empty() && (run.len() as u64) < TEXT_BYTES_MAX)
}

/// Whether an address contains a run, which may be damaged.
pub fn is_run(fragment: &str) -> bool {
    fragment.starts_with(PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_fits_into_an_address_and_damaged_ones_are_rejected() {
        let run = r#"{"version":1,"actions":[[5,{"crash":2}]]}"#;
        let fragment = to_fragment(run);
        assert_eq!(from_fragment(&fragment).as_deref(), Some(run));
        assert!(
            fragment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"#=-_".contains(&byte))
        );
        let in_lesson = format!("{fragment}&lesson=keys&step=first-key");
        assert_eq!(from_fragment(&in_lesson).as_deref(), Some(run));
        assert_eq!(from_fragment("#run="), None);
        assert_eq!(from_fragment("#run=&lesson=keys"), None);
        assert_eq!(from_fragment("#run=%%"), None);
        assert_eq!(from_fragment("#terminal-input"), None);
        assert!(is_run("#run=x") && !is_run("#terminal-input"));
        let bomb = to_fragment(&" ".repeat(5 * 1024 * 1024));
        assert_eq!(from_fragment(&bomb), None);
    }
}
