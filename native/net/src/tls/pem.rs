//! Reads PEM files as Go does: surrounding text and malformed blocks are skipped, and a block may
//! have header lines. Indentation and UTF-16 are accepted too.

use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(base64::engine::DecodePaddingMode::Indifferent),
);

/// One PEM block.
pub struct Block {
    /// The label that follows `BEGIN`.
    pub label: String,
    pub is_encrypted: bool,
    pub der: Vec<u8>,
}

/// The complete blocks of `file`.
pub fn blocks(file: &[u8]) -> Vec<Block> {
    let (file, ..) = encoding_rs::UTF_8.decode(file);
    let markers = file.match_indices("-----BEGIN ");
    let begins = markers.filter(|(at, _)| {
        file[..*at].rsplit(['\n', '\r']).next().is_some_and(|line| line.trim().is_empty())
    });
    begins.filter_map(|(at, marker)| parse_block(&file[at + marker.len()..])).collect()
}

fn parse_block(text: &str) -> Option<Block> {
    let (label, text) = text.split_once("-----")?;
    let (body, end) = text.split_once("-----")?;
    end.strip_prefix("END ")?.strip_prefix(label)?.strip_prefix("-----")?;
    let (headers, lines): (Vec<_>, Vec<_>) =
        body.split(['\n', '\r']).partition(|line| line.contains(':'));
    let der = BASE64
        .decode(String::from_iter(lines.iter().flat_map(|line| line.split_whitespace())))
        .ok()?;
    let is_encrypted = label.starts_with("ENCRYPTED")
        || headers.iter().any(|line| line.trim_start().starts_with("DEK-Info"));
    Some(Block { label: label.to_owned(), is_encrypted, der })
}
