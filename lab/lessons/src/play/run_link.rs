//! Encodes a run as a URL fragment (`#run=…`), compressed and in base64, and decodes it again.

use std::io::{Read, Write};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;

const PREFIX: &str = "#run=";
/// The maximum decompressed size of a run, which guards against decompression bombs.
const DECOMPRESSED_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Encodes a run, as returned by [`Request::Link`](coracle_lab::protocol::Request).
pub fn to_fragment(run: &str) -> String {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::best());
    // Writing to a vector cannot fail.
    let _ = encoder.write_all(run.as_bytes());
    format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(encoder.finish().unwrap_or_default()))
}

/// Decodes the run in a URL fragment. Returns `None` if it is missing or corrupt. Everything from
/// the first `&` on is ignored.
pub fn from_fragment(fragment: &str) -> Option<String> {
    let encoded = fragment.strip_prefix(PREFIX)?.split('&').next()?;
    let bytes = URL_SAFE_NO_PAD.decode(encoded).ok()?;
    let mut run = String::new();
    let mut decoder = DeflateDecoder::new(bytes.as_slice()).take(DECOMPRESSED_BYTES_MAX);
    decoder.read_to_string(&mut run).ok()?;
    Some(run).filter(|run| !run.is_empty() && (run.len() as u64) < DECOMPRESSED_BYTES_MAX)
}

/// Whether a URL fragment contains a run, without checking that the run is valid.
pub fn is_run(fragment: &str) -> bool {
    fragment.starts_with(PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_round_trips_and_corrupt_fragment_is_rejected() {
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
