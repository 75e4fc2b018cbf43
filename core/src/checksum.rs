//! CRC-32C of pages and values, and SHA-256 of snapshots, with the fastest code for each target.

/// WebAssembly uses `crc32c`, because `crc-fast` has no SIMD implementation for it.
#[cfg(target_family = "wasm")]
pub(crate) use crc32c::{crc32c as checksum, crc32c_append as extend_checksum};

#[cfg(feature = "aws-lc")]
use aws_lc_rs::digest::{Context, SHA256};
#[cfg(not(feature = "aws-lc"))]
use sha2::{Digest, Sha256 as Context};

/// The CRC-32C of `bytes`.
#[cfg(not(target_family = "wasm"))]
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    if prefers_crc_fast() { crc_fast::crc32_iscsi(bytes) } else { crc32c::crc32c(bytes) }
}

/// The CRC-32C of the bytes whose checksum is `previous`, followed by `bytes`.
#[cfg(not(target_family = "wasm"))]
pub(crate) fn extend_checksum(previous: u32, bytes: &[u8]) -> u32 {
    // Creating a digest costs more than it saves on a short input.
    if bytes.len() < 2_048 || !prefers_crc_fast() {
        return crc32c::crc32c_append(previous, bytes);
    }
    let algorithm = crc_fast::CrcAlgorithm::Crc32Iscsi;
    let mut digest = crc_fast::Digest::new_with_init_state(algorithm, (!previous).into());
    digest.update(bytes);
    digest.finalize() as u32
}

/// Without AVX-512, `crc-fast` is 50% slower on inputs of a few kilobytes.
#[cfg(not(target_family = "wasm"))]
fn prefers_crc_fast() -> bool {
    cfg_select! {
        target_arch = "x86_64" => is_x86_feature_detected!("avx512vl"),
        _ => true,
    }
}

/// An incremental SHA-256 hasher.
///
/// On CPUs without SHA instructions, AWS-LC uses SIMD instructions, whereas `sha2` does not.
pub struct Sha256(Context);

impl Default for Sha256 {
    fn default() -> Sha256 {
        Sha256(cfg_select! {
            feature = "aws-lc" => Context::new(&SHA256),
            _ => Context::new(),
        })
    }
}

impl Sha256 {
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the 32-byte digest.
    pub fn finish(self) -> Vec<u8> {
        let hash = cfg_select! {
            feature = "aws-lc" => self.0.finish(),
            _ => self.0.finalize(),
        };
        <[u8]>::to_vec(hash.as_ref())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn checksum_is_crc32c() {
        assert_eq!(super::checksum(b"123456789"), 0xe306_9283);
    }

    #[test]
    fn an_extended_checksum_equals_that_of_the_whole() {
        let bytes = Vec::from_iter((0..10_000u32).map(|number| (number % 251) as u8));
        for split in [0, 17, 9_000, 10_000] {
            let (first, rest) = bytes.split_at(split);
            let extended = super::extend_checksum(super::checksum(first), rest);
            assert_eq!(extended, crc32c::crc32c(&bytes));
        }
    }
}
