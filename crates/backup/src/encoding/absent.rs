//! Stub for `codecs` in a binary built without zstd and age. Every operation fails.

use std::path::Path;

use anyhow::{Result, bail};

use super::Stream;
use crate::destination::Reader;

const ABSENT: &str = "this binary was built without compression and encryption of backups; use a \
                      package or `cargo build --release`";

pub(super) fn compress(_: Stream<'_>) -> Result<Stream<'_>> {
    bail!(ABSENT)
}

pub(super) fn decompress(_: Reader) -> Result<Reader> {
    bail!(ABSENT)
}

pub(super) fn encrypt<'a>(_: Stream<'a>, _: &[String]) -> Result<Stream<'a>> {
    bail!(ABSENT)
}

pub(super) enum PrivateKeys {}

impl PrivateKeys {
    pub(super) fn read(_: &Path) -> Result<PrivateKeys> {
        bail!(ABSENT)
    }

    pub(super) fn public(&self) -> std::slice::Iter<'_, String> {
        match *self {}
    }

    pub(super) fn decrypt(&self, _: Reader) -> Result<Reader> {
        match *self {}
    }
}
