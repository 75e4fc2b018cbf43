//! CRC-32C of pages and values, and SHA-256 of snapshots, with the fastest code for each target.

/// WebAssembly uses `crc32c`, because `crc-fast` has no SIMD implementation for it.
#[cfg(target_family = "wasm")]
pub(crate) use crc32c::crc32c as checksum;

#[cfg(feature = "aws-lc")]
use aws_lc_rs::digest::{Context, SHA256};
#[cfg(not(feature = "aws-lc"))]
use sha2::{Digest, Sha256 as Context};

/// The CRC-32C of `bytes`.
#[cfg(not(target_family = "wasm"))]
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    // Without AVX-512, `crc-fast` is 50% slower on inputs of a few kilobytes.
    #[cfg(target_arch = "x86_64")]
    if !is_x86_feature_detected!("avx512vl") {
        return crc32c::crc32c(bytes);
    }
    crc_fast::crc32_iscsi(bytes)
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
}
