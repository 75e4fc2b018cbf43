//! A text notation for DER that can also express malformed certificates.
//!
//! | text | encodes |
//! |---|---|
//! | `0aff` | these bytes |
//! | `'text'` | the bytes of the text |
//! | `1.2.3` | an object identifier, with tag and length |
//! | `82(…)` | an element with this tag and content |
//! | `(…)` | a sequence |

use std::sync::LazyLock;

use anyhow::{Context, Result, ensure};
use regex::Regex;

pub(super) const SEQUENCE: u8 = 0x30;
const OBJECT_IDENTIFIER: u8 = 6;

static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"'[^']*'|(?:[0-9a-f]{2})?\(|[0-9]+\.[0-9.]+|[0-9a-f]{2}|[^ ]").expect("it is valid")
});

pub(super) fn encode(text: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    // A stack of the open elements: each tag, and the offset at which its content starts.
    let mut open = Vec::new();
    for token in TOKEN.find_iter(text).map(|token| token.as_str()) {
        if token.starts_with('\'') {
            bytes.extend(token.trim_matches('\'').bytes());
        } else if let Some(tag) = token.strip_suffix('(') {
            open.push((u8::from_str_radix(tag, 16).unwrap_or(SEQUENCE), bytes.len()));
        } else if token == ")" {
            let (tag, start) = open.pop().with_context(|| format!("no `(` in {text}"))?;
            let content = bytes.split_off(start);
            bytes.extend(element(tag, &content));
        } else if token.contains('.') {
            bytes.extend(encode_oid(token)?);
        } else {
            bytes.push(u8::from_str_radix(token, 16).with_context(|| text.to_owned())?);
        }
    }
    ensure!(open.is_empty(), "no `)` in {text}");
    Ok(bytes)
}

/// Encodes a DER element with less than 64 KiB of content.
pub(super) fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    match content.len().to_be_bytes() {
        [.., 0, low @ ..0x80] => [&[tag, low], content].concat(),
        [.., 0, low] => [&[tag, 0x81, low], content].concat(),
        [.., high, low] => [&[tag, 0x82, high, low], content].concat(),
    }
}

fn encode_oid(text: &str) -> Result<Vec<u8>> {
    let mut arcs = text.split('.').map(str::parse).collect::<Result<Vec<u64>, _>>()?;
    arcs[1] += 40 * arcs[0];
    let mut content = Vec::new();
    for arc in &arcs[1..] {
        let leading = (1..10).rev().map(|place| arc >> (7 * place)).filter(|rest| *rest > 0);
        content.extend(leading.map(|rest| rest as u8 | 0x80));
        content.push(*arc as u8 & 0x7f);
    }
    Ok(element(OBJECT_IDENTIFIER, &content))
}
