//! Seeded mutations of bytes, text, JSON, protobuf and DER.
//!
//! A mutation of a structured format usually keeps the structure valid and corrects the enclosing
//! lengths, so that the decoder reaches the mutated value.

use std::ops::Range;

use coracle_core::platform::SplitMix64;
use prost::encoding::{decode_varint, encode_varint};
use serde_json::Value;

/// Boundary values, at which lengths, indexes and sums tend to overflow.
const BOUNDARY_VALUES: [u64; 12] =
    [0, 1, 2, 9, 255, 65_535, (1 << 31) - 1, (1 << 32) - 1, 1 << 32, (1 << 63) - 1, 1 << 63, !0];
/// Tokens that are syntactically significant in JSON, YAML, Markdown or quoted keys.
const TOKENS: [&str; 24] = [
    "[", "]", "{", "}", "\"", "'", "\\", "\\x", "\\u", ": ", ", ", "- ", "> ", "\n", "\n## a\n",
    "\n```\n", "*a ", "&a ", "!a ", "$1", "-", "null", "é", "\0",
];

pub(super) struct Mutator {
    random: SplitMix64,
    is_disabled: bool,
}

impl Mutator {
    pub(super) fn new(seed: u64, case: u64) -> Mutator {
        Mutator { random: SplitMix64(SplitMix64(seed).next_u64() ^ case), is_disabled: false }
    }

    /// A mutator for which [`Mutator::mutation_rounds`] is empty and [`Mutator::one_in`] is false.
    pub(super) fn disabled() -> Mutator {
        Mutator { is_disabled: true, ..Mutator::new(0, 0) }
    }

    /// A random number in `0..end`; 0 if `end` is 0.
    pub(super) fn below(&mut self, end: usize) -> usize {
        (self.random.next_u64() % end.max(1) as u64) as usize
    }

    pub(super) fn one_in(&mut self, count: usize) -> bool {
        !self.is_disabled && self.below(count) == 0
    }

    /// A range with one element for each mutation to apply to an input: between 1 and `max`.
    pub(super) fn mutation_rounds(&mut self, max: usize) -> Range<usize> {
        if self.is_disabled { 0..0 } else { 0..1 + self.below(max) }
    }

    pub(super) fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len())]
    }

    pub(super) fn pick_mut<'a, T>(&mut self, items: &'a mut [T]) -> Option<&'a mut T> {
        items.get_mut(self.below(items.len()))
    }

    /// A number near `old`, or one of the [`BOUNDARY_VALUES`].
    pub(super) fn mutate_number(&mut self, old: u64) -> u64 {
        match self.below(5) {
            0 => old.wrapping_add(1 + self.below(3) as u64),
            1 => old.wrapping_sub(1 + self.below(3) as u64),
            2 => self.random.next_u64() >> self.below(64),
            _ => *self.pick(&BOUNDARY_VALUES),
        }
    }

    /// Removes, duplicates or swaps elements, or truncates the list.
    pub(super) fn mutate_list<T: Clone>(&mut self, items: &mut Vec<T>) {
        let one = self.below(items.len());
        let other = self.below(items.len());
        match self.below(4) {
            _ if items.is_empty() => {}
            0 => drop(items.remove(one)),
            1 => items.insert(other, items[one].clone()),
            2 => items.swap(one, other),
            _ => items.truncate(one),
        }
    }

    pub(super) fn mutate_bytes(&mut self, bytes: &mut Vec<u8>) {
        let at = self.below(bytes.len());
        let end = bytes.len().min(at + 1 + self.below(16));
        match self.below(7) {
            _ if bytes.is_empty() => bytes.push(self.mutate_number(0) as u8),
            0 | 1 => bytes[at] ^= 1 << self.below(8),
            2 | 3 => {
                let mut number = self.mutate_number(bytes[at].into()).to_le_bytes().to_vec();
                number.truncate(1 << self.below(4));
                if self.one_in(2) {
                    number.reverse();
                }
                bytes[at..].iter_mut().zip(number).for_each(|(byte, new)| *byte = new);
            }
            4 => drop(bytes.drain(at..end)),
            5 => drop(bytes.splice(at..at, bytes[at..end].repeat(self.repetitions()))),
            _ => bytes.truncate(at),
        }
    }

    /// How many times to repeat an inserted token: usually once, and sometimes enough for deep
    /// nesting.
    fn repetitions(&mut self) -> usize {
        if self.one_in(6) { 1 << self.below(12) } else { 1 }
    }

    pub(super) fn mutate_string(&mut self, text: &mut String) {
        let at = text.floor_char_boundary(self.below(text.len()));
        match self.below(6) {
            0 | 1 => {
                let digits = find_run(text, at, |character| character.is_ascii_digit());
                let number = self.mutate_number(text[digits.clone()].parse().unwrap_or(0));
                text.replace_range(digits, &number.to_string());
            }
            2 => {
                let from = text.floor_char_boundary(self.below(text.len()));
                let word = text[find_run(text, from, char::is_alphanumeric)].to_owned();
                text.replace_range(find_run(text, at, char::is_alphanumeric), &word);
            }
            3 => text.insert_str(at, &self.pick(&TOKENS).repeat(self.repetitions())),
            4 => {
                let mut lines = Vec::from_iter(text.split_inclusive('\n'));
                self.mutate_list(&mut lines);
                *text = lines.concat();
            }
            _ => {
                let mut bytes = std::mem::take(text).into_bytes();
                self.mutate_bytes(&mut bytes);
                *text = String::from_utf8_lossy(&bytes).into_owned();
            }
        }
    }

    pub(super) fn mutate_json(&mut self, value: &mut Value) {
        match value {
            Value::Array(items) if self.one_in(6) => self.mutate_list(items),
            Value::Array(items) => {
                self.pick_mut(items).into_iter().for_each(|it| self.mutate_json(it))
            }
            Value::Object(fields) => {
                let Some(name) = fields.keys().nth(self.below(fields.len())).cloned() else {
                    return;
                };
                match self.one_in(10) {
                    true => drop(fields.remove(&name)),
                    false => self.mutate_json(&mut fields[&name]),
                }
            }
            Value::String(text) => self.mutate_string(text),
            Value::Bool(flag) => *flag = !*flag,
            _ if self.one_in(10) => *value = (*self.pick(&[-1.0, 0.5, 1e-300, 1e300])).into(),
            _ => *value = self.mutate_number(value.as_u64().unwrap_or(0)).into(),
        }
    }

    pub(super) fn mutate_protobuf(&mut self, bytes: &mut Vec<u8>) {
        let Some(mut fields) = Field::parse_all(bytes).filter(|_| !self.one_in(20)) else {
            return self.mutate_bytes(bytes);
        };
        let index = self.below(fields.len());
        match self.below(10) {
            // Protobuf omits fields whose value is 0, so they can be mutated only by adding a
            // field.
            _ if fields.is_empty() || self.one_in(8) => {
                let key = (1 + self.below(8) as u64) << 3;
                fields.push(Field { key, number: self.mutate_number(0), content: Vec::new() });
            }
            0 => self.mutate_list(&mut fields),
            1 => fields[index].key = fields[index].key & 7 | (1 + self.below(20) as u64) << 3,
            _ => match &mut fields[index] {
                Field { key, number, .. } if *key & 7 == VARINT => {
                    *number = self.mutate_number(*number)
                }
                Field { key, content, .. } if *key & 7 == LENGTH_DELIMITED => {
                    self.mutate_protobuf(content)
                }
                Field { content, .. } => content[0] ^= 1 << self.below(8),
            },
        }
        bytes.clear();
        fields.iter().for_each(|field| field.encode(bytes));
    }

    pub(super) fn mutate_der(&mut self, bytes: &mut Vec<u8>) {
        let Some(mut elements) = Element::parse_all(bytes).filter(|_| !self.one_in(30)) else {
            return self.mutate_bytes(bytes);
        };
        // Larger elements are chosen more often, because they contain more values.
        let mut offset = self.below(elements.iter().map(|it| it.content.len() + 8).sum());
        let is_chosen = |it: &Element| {
            let rest = offset.checked_sub(it.content.len() + 8);
            rest.map(|rest| offset = rest).is_none()
        };
        let index = elements.iter().position(is_chosen).unwrap_or(0);
        match self.below(16) {
            0 => self.mutate_list(&mut elements),
            1 => elements[index].tag = elements[index].tag & 0xe0 | self.below(31) as u8,
            _ => self.mutate_der(&mut elements[index].content),
        }
        *bytes = elements.iter().flat_map(Element::encode).collect();
    }
}

/// The first run of characters at or after `at` that satisfy `predicate`; empty if there is none.
fn find_run(text: &str, at: usize, predicate: fn(char) -> bool) -> Range<usize> {
    let start = text[at..].find(predicate).map_or(text.len(), |found| at + found);
    let length = text[start..].find(|character| !predicate(character));
    start..length.map_or(text.len(), |length| start + length)
}

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const LENGTH_DELIMITED: u64 = 2;
const FIXED_32: u64 = 5;

/// A protobuf field. The lowest three bits of `key` are the wire type, which determines whether
/// `number` or `content` holds the value.
#[derive(Clone)]
struct Field {
    key: u64,
    number: u64,
    content: Vec<u8>,
}

impl Field {
    /// Returns `None` if the bytes are not a valid message.
    fn parse_all(mut bytes: &[u8]) -> Option<Vec<Field>> {
        let mut fields = Vec::new();
        while !bytes.is_empty() {
            let key = decode_varint(&mut bytes).ok()?;
            let number = match key & 7 {
                VARINT | LENGTH_DELIMITED => decode_varint(&mut bytes).ok()?,
                FIXED_64 => 8,
                FIXED_32 => 4,
                _ => return None,
            };
            let length = if key & 7 == VARINT { 0 } else { number as usize };
            fields.push(Field { key, number, content: bytes.split_off(..length)?.to_vec() });
        }
        Some(fields)
    }

    fn encode(&self, bytes: &mut Vec<u8>) {
        encode_varint(self.key, bytes);
        match self.key & 7 {
            VARINT => encode_varint(self.number, bytes),
            LENGTH_DELIMITED => encode_varint(self.content.len() as u64, bytes),
            _ => {}
        }
        bytes.extend(&self.content);
    }
}

/// A DER element (tag, length, value).
#[derive(Clone)]
pub(super) struct Element {
    pub(super) tag: u8,
    pub(super) content: Vec<u8>,
}

impl Element {
    /// Parses consecutive DER elements; `None` unless the bytes consist of one or more valid
    /// elements.
    pub(super) fn parse_all(mut bytes: &[u8]) -> Option<Vec<Element>> {
        let mut elements = Vec::new();
        while elements.is_empty() || !bytes.is_empty() {
            let tag = *bytes.split_off_first()?;
            let length = match *bytes.split_off_first()? {
                short @ 0..=0x7f => short.into(),
                long @ 0x81..=0x83 => {
                    let digits = bytes.split_off(..usize::from(long & 3))?;
                    digits.iter().fold(0, |sum, digit| sum << 8 | usize::from(*digit))
                }
                _ => return None,
            };
            elements.push(Element { tag, content: bytes.split_off(..length)?.to_vec() });
        }
        Some(elements)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let digits = self.content.len().to_be_bytes().into_iter().skip_while(|digit| *digit == 0);
        let length = match Vec::from_iter(digits) {
            _ if self.content.len() < 0x80 => vec![self.content.len() as u8],
            digits => [vec![0x80 | digits.len() as u8], digits].concat(),
        };
        [&[self.tag], &length[..], &self.content].concat()
    }
}
