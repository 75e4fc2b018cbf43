//! Packs the disks of a cluster into a short string, for shareable links.
//!
//! The files are sorted by name, so that the similar files of different nodes follow each other,
//! and encoded with postcard. Most of their bytes are zeros, which are run-length encoded, so that
//! the previous node's file stays within deflate's window of 32 kB. The result is compressed with
//! deflate and encoded in base64.

use std::collections::BTreeMap;
use std::io::{Read, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;

use crate::protocol::{DiskImage, NodeNumber};

/// The maximum length of the packed string. Some browsers and programs truncate longer URLs.
const PACKED_BYTES_MAX: usize = 64_000;
/// The maximum total size of the files. A short string could otherwise expand to gigabytes.
const FILES_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The maximum number of files. An empty file takes only three bytes when encoded, but many more in
/// memory.
const FILES_MAX: usize = 10_000;
/// The marker that starts a run of zeros. It is followed by the number of additional zeros.
const ZERO_RUN_MARKER: [u8; 8] = [0; 8];

type Disks = BTreeMap<NodeNumber, DiskImage>;

/// Packs the disks into a string, or returns `None` if they contain too much data.
pub(super) fn pack(disks: &Disks) -> Option<String> {
    let mut files = Vec::new();
    for (node, image) in disks {
        files.extend(image.iter().map(|(name, bytes)| (name, node, bytes)));
    }
    if files.len() > FILES_MAX {
        return None;
    }
    files.sort();
    let bytes = postcard::to_vec(&files).ok().filter(|bytes| bytes.len() <= FILES_BYTES_MAX)?;
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(&run_length_encode(&bytes)?).ok()?;
    Some(STANDARD_NO_PAD.encode(encoder.finish().ok()?))
        .filter(|text| text.len() <= PACKED_BYTES_MAX)
}

/// Unpacks a string from [`pack`], or returns `None` if it is corrupt.
pub(super) fn unpack(text: &str) -> Option<Disks> {
    let compressed = STANDARD_NO_PAD.decode(text).ok()?;
    let mut encoded = Vec::new();
    let decoder = DeflateDecoder::new(compressed.as_slice());
    decoder.take(FILES_BYTES_MAX as u64).read_to_end(&mut encoded).ok()?;
    let bytes = run_length_decode(&encoded)?;
    // postcard prefixes a list with its length, so check that before allocating.
    postcard::from_bytes::<usize>(&bytes).ok().filter(|count| *count <= FILES_MAX)?;
    let files: Vec<(String, NodeNumber, Vec<u8>)> = postcard::from_bytes(&bytes).ok()?;
    let mut disks = Disks::new();
    for (name, node, bytes) in files {
        disks.entry(node).or_default().insert(name, bytes);
    }
    Some(disks)
}

/// Splits the bytes after the first [`ZERO_RUN_MARKER`].
fn split_after_zeros(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let start =
        bytes.windows(ZERO_RUN_MARKER.len()).position(|window| window == ZERO_RUN_MARKER)?;
    Some(bytes.split_at(start + ZERO_RUN_MARKER.len()))
}

fn run_length_encode(mut bytes: &[u8]) -> Option<Vec<u8>> {
    let mut encoded = Vec::new();
    while let Some((head, rest)) = split_after_zeros(bytes) {
        let further = rest.iter().take_while(|byte| **byte == 0).count();
        encoded.extend_from_slice(head);
        encoded.extend(postcard::to_vec(&further).ok()?);
        bytes = &rest[further..];
    }
    encoded.extend_from_slice(bytes);
    Some(encoded)
}

fn run_length_decode(mut encoded: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some((head, rest)) = split_after_zeros(encoded) {
        let (further, rest) = postcard::take_from_bytes::<usize>(rest).ok()?;
        bytes.extend_from_slice(head);
        let length = bytes.len().checked_add(further).filter(|it| *it <= FILES_BYTES_MAX)?;
        bytes.resize(length, 0);
        encoded = rest;
    }
    bytes.extend_from_slice(encoded);
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disks_with_content(bytes: Vec<u8>) -> Disks {
        let image = DiskImage::from([("db".to_owned(), bytes), ("empty".to_owned(), Vec::new())]);
        Disks::from([(1, image.clone()), (3, image)])
    }

    #[test]
    fn zero_runs_of_any_length_and_position_round_trip() {
        for length in (0..20).chain([135, 136, 70_000]) {
            let zeros = vec![0; length];
            let disks = disks_with_content([&zeros[..], &[7], &zeros, &[1, 0, 2], &zeros].concat());
            assert_eq!(unpack(&pack(&disks).unwrap()), Some(disks), "{length} zeros");
        }
    }

    /// Links that users have already shared contain this format.
    #[test]
    fn the_format_does_not_change() {
        let expected = disks_with_content([&[5][..], &[0; 300], &[6]].concat());
        assert_eq!(unpack("Y2FKSWJcx8TKAAVLmNiAIsyoIqypuQUllYwMEJqZAQA"), Some(expected));
    }

    #[test]
    fn corrupt_and_oversized_input_is_rejected() {
        let text = pack(&disks_with_content((0..=255).collect())).unwrap();
        assert_eq!(unpack(&text[..text.len() / 8 * 4]), None);
        assert_eq!(unpack("%"), None);
        let endless = [&ZERO_RUN_MARKER[..], &postcard::to_vec(&u32::MAX).unwrap()].concat();
        assert_eq!(run_length_decode(&endless), None);
    }
}
