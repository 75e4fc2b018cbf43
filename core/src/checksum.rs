//! CRC-32C of large values, with the fastest code for each target.

#[cfg(not(target_family = "wasm"))]
pub(crate) use crc_fast::crc32_iscsi as checksum;
/// `crc-fast` has no vector code for WebAssembly.
#[cfg(target_family = "wasm")]
pub(crate) use crc32c::crc32c as checksum;

#[cfg(test)]
mod tests {
    #[test]
    fn it_is_castagnolis_crc() {
        assert_eq!(super::checksum(b"123456789"), 0xe306_9283);
    }
}
