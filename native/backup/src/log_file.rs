//! Encodes and decodes a backup's log file, which holds a sequence of commands.
//!
//! Each command is followed by a checksum of the file's name and all commands so far. So a reader
//! can apply a command at once, and detects a file that was truncated, reordered or renamed.

use std::io::{BufReader, ErrorKind, Read};

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use coracle_core::api::coraclepb::Command;
use coracle_core::apply::decode;
use coracle_core::limits::PEER_MESSAGE_BYTES;
use crc32c::{crc32c, crc32c_append};

use crate::destination::Reader;
use crate::format::{HEADER, Span};

pub(crate) struct Encoder {
    buffer: Vec<u8>,
    checksum: u32,
    /// The log index of the last command written. `last_index` is that of the file's final command.
    index: u64,
    last_index: u64,
}

impl Encoder {
    pub(crate) fn new(span: Span) -> Encoder {
        let (index, last) = (span.from.index, span.to.index);
        assert!(index < last, "a log must advance the backup");
        Encoder {
            buffer: HEADER.into(),
            checksum: crc32c(span.name().as_bytes()),
            index,
            last_index: last,
        }
    }

    pub(crate) fn push(&mut self, index: u64, command: &[u8]) {
        assert!(index > self.index, "the indexes in a log must ascend");
        assert!(index <= self.last_index, "a command is beyond its log's span");
        assert!(command.len() <= PEER_MESSAGE_BYTES, "a command is too long to be read back");
        self.index = index;
        let start = self.buffer.len();
        self.buffer.extend(index.to_le_bytes());
        self.buffer.extend((command.len() as u32).to_le_bytes());
        self.buffer.extend(command);
        self.checksum = crc32c_append(self.checksum, &self.buffer[start..]);
        self.buffer.extend(self.checksum.to_le_bytes());
    }

    /// Takes the bytes encoded since the last call.
    pub(crate) fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.buffer).into()
    }
}

pub struct Decoder {
    file: BufReader<Reader>,
    checksum: u32,
    /// The log index of the last command read. `last_index` is that of the file's final command.
    index: u64,
    last_index: u64,
}

impl Decoder {
    pub fn new(span: Span, file: Reader) -> Result<Decoder> {
        let (file, checksum) =
            (BufReader::with_capacity(64 << 10, file), crc32c(span.name().as_bytes()));
        let mut decoder =
            Decoder { file, checksum, index: span.from.index, last_index: span.to.index };
        ensure!(
            decoder.read::<{ HEADER.len() }>()? == HEADER.as_bytes(),
            "its first line is wrong"
        );
        Ok(decoder)
    }

    /// Reads the next command and its log index. Returns `None` at the end of the file.
    pub fn next_command(&mut self) -> Result<Option<(u64, Command)>> {
        if self.index >= self.last_index {
            ensure!(self.file.read(&mut [0])? == 0, "it continues after its last command");
            return Ok(None);
        }
        let (index, length) = (self.read::<8>()?, self.read::<4>()?);
        // The length has not been verified yet, so allocate memory only as bytes arrive.
        let wanted = u32::from_le_bytes(length);
        ensure!(wanted as usize <= PEER_MESSAGE_BYTES, "a command is too long");
        let mut command = Vec::with_capacity(wanted.min(2 << 20) as usize);
        (&mut self.file).take(wanted.into()).read_to_end(&mut command)?;
        self.checksum =
            [&index[..], &length, &command].into_iter().fold(self.checksum, crc32c_append);
        ensure!(self.read()? == self.checksum.to_le_bytes(), "checksum mismatch");
        let index = u64::from_le_bytes(index);
        ensure!(index > self.index, "entry {index} follows entry {}", self.index);
        ensure!(index <= self.last_index, "entry {index} is beyond the last one in its name");
        self.index = index;
        Ok(Some((self.index, decode(command.into())?)))
    }

    fn read<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        match self.file.read_exact(&mut bytes) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                Err(anyhow!("it is truncated"))
            }
            read => Ok(read.map(|()| bytes)?),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;
    use crate::format::{EndMarker, Position};

    fn span(from: u64, to: u64) -> Span {
        let at = |index| Position { index, ..Position::default() };
        Span { from: at(from), to: at(to) }
    }

    /// Builds a log file for entries 11 to 14 that has valid checksums but arbitrary `indexes`.
    fn forge_log(indexes: &[u64]) -> Vec<u8> {
        let mut encoder = Encoder::new(span(10, 14));
        for index in indexes {
            (encoder.index, encoder.last_index) = (0, u64::MAX);
            encoder.push(*index, &[]);
        }
        encoder.take().into()
    }

    fn decode_indexes(file: Vec<u8>) -> Result<Vec<u64>> {
        let mut decoder = Decoder::new(span(10, 14), Box::new(Cursor::new(file)))?;
        std::iter::from_fn(|| decoder.next_command().transpose()).map(|it| Ok(it?.0)).collect()
    }

    /// Every truncation of `file`, and every flip of one bit.
    fn corruptions(file: &[u8]) -> impl Iterator<Item = Vec<u8>> {
        let flipped = (0..file.len() * 8).map(|bit| {
            let mut file = file.to_vec();
            file[bit / 8] ^= 1 << (bit % 8);
            file
        });
        flipped.chain((0..file.len()).map(|length| file[..length].to_vec()))
    }

    #[test]
    fn truncations_and_bit_flips_are_detected() {
        let log = forge_log(&[11, 13, 14]);
        assert_eq!(decode_indexes(log.clone()).unwrap(), [11, 13, 14]);
        assert!(corruptions(&log).all(|file| decode_indexes(file).is_err()));
        let marker = EndMarker::default().encode().unwrap();
        assert!(corruptions(&marker).all(|file| EndMarker::decode(&file).unwrap().is_none()));
    }

    #[test]
    fn indexes_out_of_order_or_outside_the_span_are_errors() {
        for indexes in [&[10, 14][..], &[12, 12, 14], &[13, 12, 14], &[11, 15], &[u64::MAX], &[11]]
        {
            assert!(decode_indexes(forge_log(indexes)).is_err(), "{indexes:?}");
        }
    }

    #[test]
    #[should_panic(expected = "the indexes in a log must ascend")]
    fn writing_an_entry_twice_panics() {
        let mut encoder = Encoder::new(span(10, 14));
        encoder.push(11, &[]);
        encoder.push(11, &[]);
    }

    #[test]
    #[should_panic(expected = "a log must advance the backup")]
    fn writing_an_empty_span_panics() {
        Encoder::new(span(10, 10));
    }
}
