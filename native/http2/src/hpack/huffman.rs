//! The Huffman code of header strings (RFC 7541, 5.2 and Appendix B).
//!
//! The code is canonical: codes of one length are consecutive numbers, in the order of their
//! symbols. So the lengths alone define it, and the tables for decoding are computed from them at
//! compile time.

/// The length of each symbol's code, in bits.
#[rustfmt::skip]
const CODE_LENGTHS: [u8; SYMBOLS] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30,
    28, 28, 28, 28, 28, 28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6,
    5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
    7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6, 6, 6, 5,
    7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22,
    22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23,
    22, 23, 23, 24, 22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22,
    21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26, 26,
    26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20,
    24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27,
    27, 28, 27, 27, 27, 27, 27, 26, 30,
];
/// Number of symbols: all bytes, plus EOS (end of string).
const SYMBOLS: usize = 257;
/// The EOS symbol. A prefix of its code pads the last byte of a string; the full code must not
/// occur.
const EOS: u16 = 256;
const MAX_CODE_BITS: usize = 30;
/// Codes up to this length, which include all letters and digits, are decoded by one table lookup.
const LOOKUP_BITS: usize = 9;

/// Decoding parameters for the codes of one length.
#[derive(Clone, Copy)]
struct CodeRange {
    /// The first code of this length, left-aligned in 32 bits.
    first: u64,
    /// The exclusive upper bound of the codes of this length and all shorter ones, left-aligned in
    /// 32 bits.
    limit: u64,
    /// The position of the first code's symbol in `SYMBOLS_BY_CODE`.
    position: usize,
}

/// The symbols, ordered by their codes.
const SYMBOLS_BY_CODE: [u16; SYMBOLS] = build_symbols_by_code();
const RANGES_BY_LENGTH: [CodeRange; MAX_CODE_BITS + 1] = build_ranges_by_length();
/// Lookup table indexed by the next `LOOKUP_BITS` bits: the symbol times 16, plus the length of its
/// code; 0 for longer codes.
static LOOKUP_TABLE: [u16; 1 << LOOKUP_BITS] = build_lookup_table();

const fn build_symbols_by_code() -> [u16; SYMBOLS] {
    let mut sorted = [0; SYMBOLS];
    let (mut next, mut length) = (0, 1);
    while length <= MAX_CODE_BITS {
        let mut symbol = 0;
        while symbol < SYMBOLS {
            if CODE_LENGTHS[symbol] as usize == length {
                sorted[next] = symbol as u16;
                next += 1;
            }
            symbol += 1;
        }
        length += 1;
    }
    sorted
}

const fn build_ranges_by_length() -> [CodeRange; MAX_CODE_BITS + 1] {
    let mut table = [CodeRange { first: 0, limit: 0, position: 0 }; MAX_CODE_BITS + 1];
    let (mut code, mut position, mut length) = (0, 0, 1);
    while length <= MAX_CODE_BITS {
        code <<= 1;
        let (first, start) = (code, position);
        while position < SYMBOLS
            && CODE_LENGTHS[SYMBOLS_BY_CODE[position] as usize] as usize == length
        {
            code += 1;
            position += 1;
        }
        let shift = 32 - length;
        table[length] = CodeRange { first: first << shift, limit: code << shift, position: start };
        length += 1;
    }
    table
}

const fn build_lookup_table() -> [u16; 1 << LOOKUP_BITS] {
    let mut table = [0; 1 << LOOKUP_BITS];
    let mut prefix = 0;
    while prefix < table.len() {
        let (symbol, length) = find_symbol((prefix as u64) << (32 - LOOKUP_BITS), 1);
        if length <= LOOKUP_BITS {
            table[prefix] = symbol << 4 | length as u16;
        }
        prefix += 1;
    }
    table
}

/// Finds the symbol and length of the code at the start of 32 `bits`, given that the code has at
/// least `length` bits.
const fn find_symbol(bits: u64, mut length: usize) -> (u16, usize) {
    while length < MAX_CODE_BITS && bits >= RANGES_BY_LENGTH[length].limit {
        length += 1;
    }
    let CodeRange { first, position, .. } = RANGES_BY_LENGTH[length];
    (SYMBOLS_BY_CODE[position + ((bits - first) >> (32 - length)) as usize], length)
}

/// Appends the decoded string to `output`; returns `None` if the code is invalid.
pub(super) fn decode(input: &[u8], output: &mut Vec<u8>) -> Option<()> {
    let mut input = input.iter();
    // A buffer of the next `count` input bits, left-aligned.
    let (mut bits, mut count) = (0_u64, 0);
    loop {
        while count <= 56
            && let Some(byte) = input.next()
        {
            bits |= u64::from(*byte) << (56 - count);
            count += 8;
        }
        let (symbol, length) = match LOOKUP_TABLE[(bits >> (64 - LOOKUP_BITS)) as usize] {
            0 => find_symbol(bits >> 32, LOOKUP_BITS + 1),
            found => (found >> 4, usize::from(found & 0xf)),
        };
        if length > count {
            // The remaining bits must be padding: fewer than eight, and all ones (a prefix of
            // `EOS`).
            return (count < 8 && bits.leading_ones() as usize == count).then_some(());
        }
        if symbol == EOS {
            return None;
        }
        output.push(symbol as u8);
        bits <<= length;
        count -= length;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode_to_string(input: &[u8]) -> Option<String> {
        let mut output = Vec::new();
        decode(input, &mut output)?;
        Some(String::from_utf8(output).unwrap())
    }

    #[test]
    fn the_examples_of_the_rfc_are_decoded() {
        let host = [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
        assert_eq!(decode_to_string(&host).unwrap(), "www.example.com");
        assert_eq!(decode_to_string(&[0xa8, 0xeb, 0x10, 0x64, 0x9c, 0xbf]).unwrap(), "no-cache");
        assert_eq!(decode_to_string(&[0x64, 0x02]).unwrap(), "302");
        assert_eq!(decode_to_string(&[]).unwrap(), "");
    }

    #[test]
    fn every_symbol_decodes_from_its_canonical_code() {
        let mut codes = std::collections::HashSet::new();
        for (position, symbol) in SYMBOLS_BY_CODE.iter().enumerate() {
            let length = usize::from(CODE_LENGTHS[usize::from(*symbol)]);
            let CodeRange { first, position: start, .. } = RANGES_BY_LENGTH[length];
            let bits = first + (((position - start) as u64) << (32 - length));
            assert_eq!(find_symbol(bits, 1), (*symbol, length));
            assert!(codes.insert(bits));
        }
        // The last code is all ones, so the prefix code is complete: no bit pattern is unassigned.
        assert_eq!(RANGES_BY_LENGTH[MAX_CODE_BITS].limit, 1 << 32);
    }

    #[test]
    fn padding_must_be_fewer_than_eight_one_bits() {
        // The character `0` is encoded as five zero bits.
        assert_eq!(decode_to_string(&[0x07]).unwrap(), "0");
        assert_eq!(decode_to_string(&[0x06]), None, "padding with a zero");
        assert_eq!(decode_to_string(&[0x07, 0xff]), None, "a whole byte of padding");
        assert_eq!(decode_to_string(&[0xff, 0xff, 0xff, 0xff]), None, "the end as a symbol");
    }
}
