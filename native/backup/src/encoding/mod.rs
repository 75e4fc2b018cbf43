//! How the snapshots and logs of a generation are stored: plain in format 1, and compressed with
//! zstd, encrypted with age, or both in format 2. Names and end markers are always plain, because
//! members have no private key and must read them.

#[cfg(feature = "encodings")]
mod codecs;
#[cfg(not(feature = "encodings"))]
#[path = "absent.rs"]
mod codecs;
mod flags;

use std::fmt;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use self::codecs::PrivateKeys;
use crate::destination::{Chunks, Reader};

/// A stream of a file's chunks during encoding.
type Stream<'a> = Box<dyn Iterator<Item = Result<Bytes>> + 'a>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encoding {
    pub is_compressed: bool,
    /// The age public keys, sorted. Any one of the matching private keys decrypts all files.
    pub public_keys: Vec<String>,
}

/// The compression and encryption that a file name's suffix indicates. Encrypted sorts above
/// unencrypted, and then compressed above uncompressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EncodingLayers {
    pub is_encrypted: bool,
    pub is_compressed: bool,
}

impl Encoding {
    /// Validates the keys. Errors do not quote a key, which may be a private one.
    pub fn new<'a>(is_compressed: bool, keys: impl Iterator<Item = &'a str>) -> Result<Encoding> {
        let mut public_keys = Vec::new();
        for key in keys {
            ensure!(
                !key.to_ascii_uppercase().contains("AGE-SECRET-KEY"),
                "this is a private key, which members must not have; `age-keygen -y FILE` prints \
                 the public one"
            );
            public_keys.push(key.to_ascii_lowercase());
        }
        public_keys.sort();
        public_keys.dedup();
        let encoding = Encoding { is_compressed, public_keys };
        // Encoding an empty file validates the keys, and that this binary includes the codecs.
        encoding.encode(&mut std::iter::empty()).map(drop)?;
        Ok(encoding)
    }

    pub fn layers(&self) -> EncodingLayers {
        EncodingLayers {
            is_encrypted: !self.public_keys.is_empty(),
            is_compressed: self.is_compressed,
        }
    }

    pub fn is_plain(&self) -> bool {
        *self == Encoding::default()
    }

    /// The fingerprint of the public keys, for the backup mark's `keys` field.
    pub(crate) fn keys_checksum(&self) -> u64 {
        let count = self.public_keys.len() as u64;
        count << 32 | u64::from(crc32c::crc32c(self.public_keys.concat().as_bytes()))
    }

    pub(crate) fn encode<'a>(&self, chunks: Chunks<'a>) -> Result<Stream<'a>> {
        let mut stream: Stream<'a> = Box::new(chunks);
        if self.is_compressed {
            stream = codecs::compress(stream)?;
        }
        if !self.public_keys.is_empty() {
            stream = codecs::encrypt(stream, &self.public_keys)?;
        }
        Ok(stream)
    }
}

impl EncodingLayers {
    /// The suffix that follows `.db` or `.log` in a file name.
    pub(crate) fn suffix(self) -> &'static str {
        match (self.is_compressed, self.is_encrypted) {
            (false, false) => "",
            (true, false) => ".zst",
            (false, true) => ".age",
            (true, true) => ".zst.age",
        }
    }

    /// Splits the suffix off the name of a file.
    pub(crate) fn split_file_name(name: &str) -> (&str, EncodingLayers) {
        let decrypted = name.strip_suffix(".age");
        let plain = decrypted.unwrap_or(name).strip_suffix(".zst");
        let layers =
            EncodingLayers { is_encrypted: decrypted.is_some(), is_compressed: plain.is_some() };
        (plain.or(decrypted).unwrap_or(name), layers)
    }

    /// Returns the plain content of `file`.
    pub fn decode(self, mut file: Reader, identity: Option<&Identity>) -> Result<Reader> {
        if self.is_encrypted {
            file = identity.context("it is encrypted")?.keys.decrypt(file)?;
        }
        if self.is_compressed { codecs::decompress(file) } else { Ok(file) }
    }

    /// Fails unless this binary can decode the files with `identity`. `public_keys` are those of
    /// the end marker, or none if that is lost.
    pub fn check(self, identity: Option<&Identity>, public_keys: &[String]) -> Result<()> {
        Encoding::new(self != EncodingLayers::default(), std::iter::empty())?;
        let named = match public_keys {
            [] => String::new(),
            keys => format!(" to {}", keys.join(", ")),
        };
        let fits = |identity: &Identity| {
            public_keys.is_empty() || identity.keys.public().any(|key| public_keys.contains(key))
        };
        match identity {
            _ if !self.is_encrypted => Ok(()),
            None => bail!("it is encrypted{named}; pass the private key with --identity=FILE"),
            Some(identity) if fits(identity) => Ok(()),
            Some(_) => bail!("it is encrypted{named}, and --identity has a different key"),
        }
    }
}

impl fmt::Display for EncodingLayers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.is_compressed, self.is_encrypted) {
            (false, false) => "plain",
            (true, false) => "compressed",
            (false, true) => "encrypted",
            (true, true) => "compressed and encrypted",
        })
    }
}

/// The private keys from an identity file, as `age-keygen` writes it.
pub struct Identity {
    keys: PrivateKeys,
}

impl Identity {
    pub fn read(path: &str) -> Result<Identity> {
        ensure!(
            !path.contains("AGE-SECRET-KEY"),
            "--identity takes a file name, because other users can see a command line"
        );
        let keys = PrivateKeys::read(Path::new(path));
        Ok(Identity { keys: keys.with_context(|| format!("cannot use --identity={path}"))? })
    }
}
