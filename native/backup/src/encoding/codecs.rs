//! Streams a file's chunks through zstd and age.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::iter::from_fn;
use std::path::Path;
use std::rc::Rc;

use age::{Decryptor, Encryptor, IdentityFile};
use anyhow::{Result, anyhow, bail, ensure};
use bytes::Bytes;

use super::Stream;
use crate::destination::Reader;

/// Maximum size of a file of private keys.
const IDENTITY_BYTES_MAX: u64 = 1 << 20;

/// Buffers a codec's output until it is taken as the next chunk.
#[derive(Clone, Default)]
struct SharedBuffer(Rc<RefCell<Vec<u8>>>);

impl Write for SharedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes each chunk to `filter`, and yields whatever `filter` has written to `output` in the
/// meantime.
fn pipe_through<'a, W: Write + 'a>(
    mut chunks: Stream<'a>,
    filter: W,
    finish: fn(W) -> io::Result<SharedBuffer>,
    output: SharedBuffer,
) -> Stream<'a> {
    let mut filter = Some(filter);
    let mut next = move || {
        let Some(mut open) = filter.take() else { return Ok(None) };
        match chunks.next() {
            Some(chunk) => {
                open.write_all(&chunk?)?;
                filter = Some(open);
            }
            None => drop(finish(open)?),
        }
        Ok(Some(Bytes::from(output.0.take())))
    };
    Box::new(from_fn(move || next().transpose()))
}

pub(super) fn compress(chunks: Stream<'_>) -> Result<Stream<'_>> {
    let output = SharedBuffer::default();
    let mut encoder = zstd::Encoder::new(output.clone(), zstd::DEFAULT_COMPRESSION_LEVEL)?;
    encoder.include_checksum(true)?;
    Ok(pipe_through(chunks, encoder, zstd::Encoder::finish, output))
}

pub(super) fn decompress(file: Reader) -> Result<Reader> {
    Ok(Box::new(zstd::Decoder::new(file)?))
}

pub(super) fn encrypt<'a>(chunks: Stream<'a>, public_keys: &[String]) -> Result<Stream<'a>> {
    let recipients = public_keys.iter().map(|key| recipient(key)).collect::<Result<Vec<_>>>()?;
    let encryptor = Encryptor::with_recipients(recipients.iter().map(|it| &**it))?;
    let output = SharedBuffer::default();
    let writer = encryptor.wrap_output(output.clone())?;
    Ok(pipe_through(chunks, writer, age::stream::StreamWriter::finish, output))
}

#[expect(deprecated, reason = "X25519 is the kind of key that `age-keygen` makes by default")]
fn recipient(key: &str) -> Result<Box<dyn age::Recipient>> {
    if let Ok(classic) = key.parse::<age::x25519::Recipient>() {
        Ok(Box::new(classic))
    } else if let Ok(post_quantum) = key.parse::<age::pq::Recipient>() {
        Ok(Box::new(post_quantum))
    } else {
        bail!(
            "specify the whole public key that `age-keygen` prints, which starts with age1, or a \
             file of such keys"
        )
    }
}

pub(super) struct PrivateKeys {
    private: Vec<Box<dyn age::Identity + Send + Sync>>,
    public: Vec<String>,
}

impl PrivateKeys {
    pub(super) fn read(path: &Path) -> Result<PrivateKeys> {
        let mut bytes = Vec::new();
        File::open(path)?.take(IDENTITY_BYTES_MAX).read_to_end(&mut bytes)?;
        let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
        let file = IdentityFile::from_buffer(text.trim_ascii().as_bytes())
            .map_err(|error| anyhow!("{error}; specify the file written by `age-keygen -o`"))?;
        let mut public = Vec::new();
        ensure!(file.write_recipients_file(&mut public).is_ok(), "it contains no private key");
        let public = String::from_utf8(public)?.lines().map(str::to_owned).collect();
        Ok(PrivateKeys { private: file.into_identities()?, public })
    }

    pub(super) fn public(&self) -> std::slice::Iter<'_, String> {
        self.public.iter()
    }

    pub(super) fn decrypt(&self, file: Reader) -> Result<Reader> {
        let keys = self.private.iter().map(|key| &**key as &dyn age::Identity);
        Ok(Box::new(Decryptor::new_buffered(BufReader::new(file))?.decrypt(keys)?))
    }
}

#[cfg(test)]
#[expect(deprecated, reason = "these tests use the usual kind of key")]
mod tests {
    use age::secrecy::ExposeSecret;

    use super::super::{Encoding, Identity};
    use super::*;

    /// Generates a key pair. The private key is read from a file with a BOM and CRLF, as Windows
    /// saves it.
    fn generate_key_pair() -> (Identity, String) {
        let key = age::x25519::Identity::generate();
        let mut file = tempfile::NamedTempFile::new().unwrap();
        write!(file, "\u{feff}# created\r\n{}\r\n", key.to_string().expose_secret()).unwrap();
        (Identity::read(file.path().to_str().unwrap()).unwrap(), key.to_public().to_string())
    }

    #[test]
    fn each_key_decrypts_a_file_and_detects_truncation() {
        let keys = [generate_key_pair(), generate_key_pair()];
        let plain = Bytes::from("a secret ".repeat(8_000));
        for is_compressed in [false, true] {
            let encoding = Encoding::new(is_compressed, keys.iter().map(|it| &*it.1)).unwrap();
            let mut chunks = [plain.slice(..9), Bytes::new(), plain.slice(9..)].into_iter().map(Ok);
            let stored = encoding.encode(&mut chunks).unwrap().map(Result::unwrap);
            let stored = Vec::from_iter(stored).concat();
            assert!(!String::from_utf8_lossy(&stored).contains("secret"));
            assert_eq!(stored.len() < 1_000, is_compressed);
            let read = |identity: &Identity, length: usize| {
                let file = Box::new(io::Cursor::new(stored[..length].to_vec()));
                anyhow::Ok(io::read_to_string(encoding.layers().decode(file, Some(identity))?)?)
            };
            for (identity, _) in &keys {
                assert_eq!(read(identity, stored.len()).unwrap(), plain);
                read(identity, stored.len() - 1).unwrap_err();
            }
            read(&generate_key_pair().0, stored.len()).unwrap_err();
        }
    }

    #[test]
    fn an_invalid_key_is_rejected_without_being_quoted() {
        let private = age::x25519::Identity::generate().to_string();
        let public = generate_key_pair().1;
        for text in [private.expose_secret(), &public[..40], "key.txt"] {
            let error = Encoding::new(false, [text].into_iter()).unwrap_err().to_string();
            assert!(error.contains("age-keygen") && !error.contains(text), "{error}");
        }
    }
}
