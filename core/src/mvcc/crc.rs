//! Combines two CRC-32C checksums into that of the concatenation, without rereading the data.
//!
//! `crc32c::crc32c_combine` does the same, but builds its matrices in every call, which takes
//! longer than reading a value.

/// The CRC's polynomial. In all numbers here, the highest bit is the coefficient of x^0.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// `FACTORS[byte][n]` is x^(8 * n * 256^byte) modulo the polynomial: the factor that appends n *
/// 256^byte zero bytes.
static FACTORS: [[u32; 256]; 4] = {
    let (mut factors, mut step) = ([[1 << 31; 256]; 4], 1 << (31 - 8));
    let mut place = 0;
    while place < factors.len() {
        let mut n = 1;
        while n < 256 {
            factors[place][n] = multiply(factors[place][n - 1], step);
            n += 1;
        }
        step = multiply(factors[place][255], step);
        place += 1;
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

/// The checksum of a concatenation: bytes with checksum `first`, followed by `length` bytes with
/// checksum `second`.
pub(super) fn combine(first: u32, second: u32, length: u32) -> u32 {
    let digits = length.to_le_bytes().into_iter().zip(&FACTORS).filter(|(digit, _)| *digit != 0);
    digits.fold(first, |shifted, (digit, factors)| multiply(shifted, factors[usize::from(digit)]))
        ^ second
}

#[cfg(test)]
mod tests {
    use crc32c::crc32c;

    #[test]
    fn combined_checksum_matches_checksum_of_concatenation() {
        let bytes: Vec<u8> = (0..1_600_000_u32).map(|n| (n.wrapping_mul(n) >> 7) as u8).collect();
        for (cut, end) in [(0, 0), (0, 9), (17, 17), (17, 1_517), (3, 65_539), (5, bytes.len())] {
            let (first, second) = (crc32c(&bytes[..cut]), crc32c(&bytes[cut..end]));
            assert_eq!(super::combine(first, second, (end - cut) as u32), crc32c(&bytes[..end]));
        }
    }
}
