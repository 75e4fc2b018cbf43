//! Writes and reads a file of commands.
//!
//! Each command is followed by a checksum of the file's name and all commands so far. So a reader
//! can apply a command at once, and notices a file that was cut, reordered or renamed.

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
}

impl Encoder {
    pub(crate) fn new(span: Span) -> Encoder {
        Encoder { buffer: HEADER.into(), checksum: crc32c(span.name().as_bytes()) }
    }

    pub(crate) fn push(&mut self, index: u64, command: &[u8]) {
        let start = self.buffer.len();
        self.buffer.extend(index.to_le_bytes());
        self.buffer.extend((command.len() as u32).to_le_bytes());
        self.buffer.extend(command);
        self.checksum = crc32c_append(self.checksum, &self.buffer[start..]);
        self.buffer.extend(self.checksum.to_le_bytes());
    }

    /// The bytes since the last call.
    pub(crate) fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.buffer).into()
    }
}

pub struct Decoder {
    file: BufReader<Reader>,
    checksum: u32,
    /// The index of the last command that was read, and of the file's last one.
    index: u64,
    last: u64,
}

impl Decoder {
    pub fn new(span: Span, file: Reader) -> Result<Decoder> {
        let (file, checksum) =
            (BufReader::with_capacity(64 << 10, file), crc32c(span.name().as_bytes()));
        let mut decoder = Decoder { file, checksum, index: span.from.index, last: span.to.index };
        ensure!(
            decoder.read::<{ HEADER.len() }>()? == HEADER.as_bytes(),
            "its first line is wrong"
        );
        Ok(decoder)
    }

    /// The next command with its index.
    pub fn command(&mut self) -> Result<Option<(u64, Command)>> {
        if self.index >= self.last {
            ensure!(self.file.read(&mut [0])? == 0, "it continues after its last command");
            return Ok(None);
        }
        let (index, length) = (self.read::<8>()?, self.read::<4>()?);
        // The length is not checked yet, so memory is taken only as bytes arrive.
        let wanted = u32::from_le_bytes(length);
        ensure!(wanted as usize <= PEER_MESSAGE_BYTES, "a command is too long");
        let mut command = Vec::with_capacity(wanted.min(2 << 20) as usize);
        (&mut self.file).take(wanted.into()).read_to_end(&mut command)?;
        self.checksum =
            [&index[..], &length, &command].into_iter().fold(self.checksum, crc32c_append);
        ensure!(self.read()? == self.checksum.to_le_bytes(), "checksum mismatch");
        self.index = u64::from_le_bytes(index);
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
