//! Header blocks: the examples of RFC 7541, limits and invalid blocks.

use super::*;

fn to_string_pairs(fields: &HeaderFields) -> Vec<(String, String)> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    fields.iter().map(|(name, value)| (text(name), text(value))).collect()
}

fn decode_to_pairs(decoder: &mut Decoder, block: &[u8]) -> Vec<(String, String)> {
    match decoder.decode(block) {
        Some(DecodedBlock::HeaderFields(fields)) => to_string_pairs(&fields),
        other => panic!("{other:?}"),
    }
}

fn pairs(expected: &[(&str, &str)]) -> Vec<(String, String)> {
    expected.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

/// RFC 7541, C.4: three requests on one connection, with the Huffman code.
#[test]
fn the_requests_of_the_rfc_are_decoded() {
    let mut decoder = Decoder::new(16 * 1024);
    let first = b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
    let second = b"\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf";
    let third = b"\x82\x87\x85\xbf\x40\x88\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f\x89\x25\xa8\x49\
        \xe9\x5b\xb8\xe8\xb4\xbf";
    let host = (":authority", "www.example.com");
    let start = [(":method", "GET"), (":scheme", "http"), (":path", "/"), host];
    assert_eq!(decode_to_pairs(&mut decoder, first), pairs(&start));
    let mut expected = start.to_vec();
    expected.push(("cache-control", "no-cache"));
    assert_eq!(decode_to_pairs(&mut decoder, second), pairs(&expected));
    let expected = [
        (":method", "GET"),
        (":scheme", "https"),
        (":path", "/index.html"),
        host,
        ("custom-key", "custom-value"),
    ];
    assert_eq!(decode_to_pairs(&mut decoder, third), pairs(&expected));
}

#[test]
fn server_header_blocks_round_trip() {
    let long = "x".repeat(300);
    let mut block = HeaderBlock::with_status(200);
    let fields = [("content-type", "application/grpc"), ("grpc-status", "0"), ("own", &*long)];
    for (name, value) in fields {
        block.put(name, value.as_bytes());
    }
    let mut expected = vec![(":status", "200")];
    expected.extend(fields);
    assert_eq!(decode_to_pairs(&mut Decoder::new(16 * 1024), block.bytes()), pairs(&expected));
    assert_eq!(block.bytes()[0], 0x88, "the status is one byte");
}

#[test]
fn invalid_blocks_are_rejected() {
    for block in [
        &b"\x80"[..],                // index 0
        b"\xbe",                     // an entry that does not exist
        b"\xff",                     // a truncated integer
        b"\xff\xff\xff\xff\xff\x0f", // an integer that is too large
        b"\x00\x05abc",              // a truncated string
        b"\x00\x01a",                // a field without a value
        b"\x3f\xe2\x1f",             // a table larger than allowed
        b"\x82\x20",                 // a table size update after the first field
        b"\x00\x81\x00\x00",         // an invalid Huffman code
    ] {
        assert_eq!(Decoder::new(1024).decode(block), None, "{block:x?}");
    }
}

#[test]
fn an_oversized_list_is_dropped_but_updates_the_dynamic_table() {
    let mut decoder = Decoder::new(1024);
    // A 600-byte field, which later blocks reference with one byte.
    let mut block = b"\x40\x01a\x7f\xd9\x03".to_vec();
    block.extend([b'x'; 600]);
    assert!(matches!(decoder.decode(&block), Some(DecodedBlock::HeaderFields(_))));
    assert_eq!(decoder.decode(&[0xbe; 10_000]), Some(DecodedBlock::TooLarge));
    // An oversized list still adds its fields to the dynamic table, so later blocks can reference
    // them.
    let mut block = vec![0xbe; 2];
    block.extend(b"\x40\x01b\x01c");
    assert_eq!(decoder.decode(&block), Some(DecodedBlock::TooLarge));
    assert_eq!(decode_to_pairs(&mut decoder, &[0xbe]), pairs(&[("b", "c")]));
}
