//! Extends a CRC-32C by bytes of which only the checksum and the length are known.
//!
//! `crc32c::crc32c_combine` does the same, but builds its matrices in every call, which takes
//! longer than reading a value.

/// The CRC's polynomial. In all numbers here, the highest bit is the coefficient of x^0.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// x^(8 * 2^n) modulo the polynomial: the factor that appends 2^n zero bytes.
const FACTORS: [u32; 32] = {
    let mut factors = [1 << (31 - 8); 32];
    let mut n = 1;
    while n < factors.len() {
        factors[n] = multiply(factors[n - 1], factors[n - 1]);
        n += 1;
    }
    factors
};

const fn multiply(one: u32, mut other: u32) -> u32 {
    let (mut product, mut bit) = (0, 32);
    while bit > 0 {
        bit -= 1;
        product ^= other & ((one >> bit) & 1).wrapping_neg();
        other = (other >> 1) ^ (POLYNOMIAL & (other & 1).wrapping_neg());
    }
    product
}

/// The checksum of the bytes with checksum `first`, followed by `length` bytes with `second`.
pub(super) fn combine(first: u32, second: u32, length: u32) -> u32 {
    let factors = FACTORS.iter().enumerate().filter(|(n, _)| length >> n & 1 == 1);
    factors.fold(first, |shifted, (_, factor)| multiply(shifted, *factor)) ^ second
}

#[cfg(test)]
mod tests {
    use crc32c::crc32c;

    #[test]
    fn combined_checksums_equal_that_of_all_bytes() {
        let bytes: Vec<u8> = (0..1_600_000_u32).map(|n| (n.wrapping_mul(n) >> 7) as u8).collect();
        for (cut, end) in [(0, 0), (0, 9), (17, 17), (17, 1_517), (3, 65_539), (5, bytes.len())] {
            let (first, second) = (crc32c(&bytes[..cut]), crc32c(&bytes[cut..end]));
            assert_eq!(super::combine(first, second, (end - cut) as u32), crc32c(&bytes[..end]));
        }
    }
}
