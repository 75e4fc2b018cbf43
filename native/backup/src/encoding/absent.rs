//! Stub for `codecs` in a binary built without zstd and age. Every operation fails.

use std::path::Path;

use anyhow::{Result, bail};

use super::Stream;
use crate::destination::Reader;

const NO_CODECS_ERROR: &str = "this binary was built without compression and encryption of \
    backups; use a package or `cargo build --release`";

pub(super) fn compress(_: Stream<'_>) -> Result<Stream<'_>> {
    bail!(NO_CODECS_ERROR)
}

pub(super) fn decompress(_: Reader) -> Result<Reader> {
    bail!(NO_CODECS_ERROR)
}

pub(super) fn encrypt<'a>(_: Stream<'a>, _: &[String]) -> Result<Stream<'a>> {
    bail!(NO_CODECS_ERROR)
}

pub(super) enum PrivateKeys {}

impl PrivateKeys {
    pub(super) fn read(_: &Path) -> Result<PrivateKeys> {
        bail!(NO_CODECS_ERROR)
    }

    pub(super) fn public(&self) -> std::slice::Iter<'_, String> {
        match *self {}
    }

    pub(super) fn decrypt(&self, _: Reader) -> Result<Reader> {
        match *self {}
    }
}
