//! Parses the values of `--backup-encrypt-to`: public keys, or files that list them.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use coracle_api::text;

use super::Encoding;

/// Maximum size of a recipients file. A post-quantum key takes 2 kB.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// `age-keygen -o` prints this before the key.
const PUBLIC_KEY_LABEL: &str = "Public key:";

/// The encoding that a member's `--backup-encrypt-to` and `--backup-compress` specify.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncodingFlags {
    /// The encoding with all keys that are configured.
    pub configured: Encoding,
    /// The encoding with only the keys that release 0.4.0 read from the same settings. A member
    /// continues a generation with this encoding, because an upgrade must not stop the backup.
    pub legacy: Encoding,
    /// Whether `--backup-encrypt-to` is set but yields no public key.
    pub is_key_list_empty: bool,
    /// The number of unusable entries in overridden values. They are tolerated because release
    /// 0.4.0 started despite them.
    pub unusable_entries: usize,
}

impl From<Encoding> for EncodingFlags {
    fn from(configured: Encoding) -> EncodingFlags {
        EncodingFlags { legacy: configured.clone(), configured, ..EncodingFlags::default() }
    }
}

impl EncodingFlags {
    /// Parses the flags. `given` has the values from all sources; `last` is the one that takes
    /// precedence under etcd's rules.
    pub fn read(is_compressed: bool, given: &[String], last: &str) -> Result<EncodingFlags> {
        let encoding = |keys: &[String]| Encoding::new(is_compressed, keys.iter().map(|it| &**it));
        // Cache each file's keys, because a file may be a pipe, which can be read only once.
        let mut entries = BTreeMap::new();
        for word in given.iter().flat_map(|value| split_words(value)).chain(split_words(last)) {
            entries.entry(word).or_insert_with(|| resolve_keys(word));
        }
        let of_last = split_words(last)
            .map(|it| entries[it].as_deref().map_err(|error| anyhow!("{error:#}")));
        let legacy = encoding(&of_last.collect::<Result<Vec<_>>>()?.concat())?;
        let mut configured = legacy.clone();
        let mut unusable_entries = entries.values().filter(|keys| keys.is_err()).count();
        for key in entries.into_values().flatten().flatten() {
            match encoding(&[configured.public_keys.clone(), vec![key]].concat()) {
                Ok(more) => configured = more,
                Err(_) => unusable_entries += 1,
            }
        }
        let is_key_list_empty = !given.is_empty() && configured.public_keys.is_empty();
        Ok(EncodingFlags { configured, legacy, is_key_list_empty, unusable_entries })
    }
}

/// Returns the keys in the file named `word`, or `word` itself if it is not a path.
fn resolve_keys(word: &str) -> Result<Vec<String>> {
    if !word.contains('/') && !Path::new(word).is_file() {
        return Ok(vec![word.to_owned()]);
    }
    let mut bytes = Vec::new();
    let read = |file: File| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes);
    File::open(word).and_then(read).with_context(|| format!("cannot read {word}"))?;
    Ok(split_words(&String::from_utf8_lossy(&text::decode(&bytes))).map(str::to_owned).collect())
}

/// Splits `lines` into words. As in age's files, only a whole line can be a comment. A `#` within a
/// line is rejected later, because a shell may have joined lines, and further keys may follow it.
fn split_words(lines: &str) -> impl Iterator<Item = &str> {
    let lines = lines.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let words = lines.flat_map(|line| {
        text::split_addresses(line.strip_prefix(PUBLIC_KEY_LABEL).unwrap_or(line))
    });
    // Trim brackets and quotes from each word, because a list enclosed in them may span several
    // lines.
    words.map(|word| word.trim_matches(['[', ']', '"', '\''])).filter(|word| !word.is_empty())
}

#[cfg(all(test, feature = "encodings"))]
mod tests {
    use super::*;

    fn new_key() -> String {
        age::pq::Identity::generate().to_public().to_string()
    }

    fn read(given: &[&str]) -> Result<EncodingFlags> {
        let all = Vec::from_iter(given.iter().map(|value| value.to_string()));
        EncodingFlags::read(false, &all, given.last().unwrap_or(&""))
    }

    #[test]
    fn all_list_syntaxes_yield_both_keys() {
        let [one, other] = [new_key(), new_key()];
        let both = Encoding::new(false, [&*one, &*other].into_iter()).unwrap();
        let recipients = format!("# Ann\r\n{one}\r\n\r\n# Bob, not {}\r\n{other}\r\n", new_key());
        let file = tempfile::NamedTempFile::new().unwrap();
        let utf16 = format!("\u{feff}{recipients}");
        std::fs::write(&file, Vec::from_iter(utf16.encode_utf16().flat_map(u16::to_le_bytes)))
            .unwrap();
        for given in [
            &[&*format!(" {one}, {other} ")][..],
            &[&format!("[{one},\n{other}]")],
            &[&recipients],
            &[file.path().to_str().unwrap()],
            &[&format!("Public key: {one}"), &other],
            &[&one, "", &other, ""],
        ] {
            let flags = read(given).unwrap();
            assert!(flags.configured == both && !flags.is_key_list_empty, "{}", given.len());
        }
        let with_invalid_entry = read(&[&format!("{one},/no/such/file"), &other]).unwrap();
        assert!(with_invalid_entry.configured == both && with_invalid_entry.unusable_entries == 1);
        let classic = "age1yudcqka49klralwygfhl93glsktzwtm57u4hzt5l79am0mjked5q4d7p87";
        let mixed = read(&[classic, &one]).unwrap();
        assert!(mixed.configured == mixed.legacy && mixed.unusable_entries == 1);
        assert_eq!(read(&[&one, &other]).unwrap().legacy.public_keys, [&*other]);
        for rejected in [format!("{one} # Bob {other}"), "/no/such/file".to_owned()] {
            read(&[&rejected]).unwrap_err();
        }
    }

    #[test]
    fn a_key_is_read_from_a_pipe() {
        use std::io::Write;
        use std::os::fd::AsRawFd;
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(new_key().as_bytes()).unwrap();
        drop(writer);
        let flags = read(&[&format!("/dev/fd/{}", reader.as_raw_fd())]).unwrap();
        assert!(flags.configured.layers().is_encrypted && flags.configured == flags.legacy);
    }

    #[test]
    fn empty_key_list_differs_from_unset_flag() {
        assert!(!read(&[]).unwrap().is_key_list_empty);
        for given in [&[""][..], &[" "], &[","], &["[]"], &["\"\""], &["# Ann"], &["age1cut", ""]] {
            assert!(read(given).unwrap().is_key_list_empty, "{given:?}");
        }
    }
}
