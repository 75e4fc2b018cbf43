//! Parses the values of `--backup-encrypt-to`: public keys, or files that list them.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result};
use coracle_api::text;

use super::Encoding;

/// Maximum size of a recipients file. A post-quantum key takes 2 kB.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// `age-keygen -o` prints this before the key.
const PUBLIC_KEY_LABEL: &str = "Public key:";

impl Encoding {
    /// Parses `--backup-compress` and `--backup-encrypt-to`. `given` has the keys from all sources,
    /// even those that etcd's rules would override, because a dropped key could leave the backup
    /// unreadable or unencrypted.
    pub fn from_flags(is_compressed: bool, given: &[String]) -> Result<Encoding> {
        // Resolve each word once, because a file may be a pipe, which can be read only once.
        let words = BTreeSet::from_iter(given.iter().flat_map(|value| split_words(value)));
        let keys = words.into_iter().map(resolve_keys).collect::<Result<Vec<_>>>()?.concat();
        Encoding::new(is_compressed, keys.iter().map(String::as_str))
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
    Ok(split_words(&encoding_rs::UTF_8.decode(&bytes).0).map(str::to_owned).collect())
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

    fn read(given: &[&str]) -> Result<Encoding> {
        let all = Vec::from_iter(given.iter().map(|value| value.to_string()));
        Encoding::from_flags(false, &all)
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
            assert!(read(given).unwrap() == both, "{}", given.len());
        }
    }

    #[test]
    fn an_unusable_entry_is_rejected_in_any_value() {
        let [one, other] = [new_key(), new_key()];
        let classic = "age1yudcqka49klralwygfhl93glsktzwtm57u4hzt5l79am0mjked5q4d7p87";
        for given in [
            &[&*format!("{one} # Bob {other}")][..],
            &["/no/such/file"],
            &[&format!("{one},/no/such/file"), &other],
            &[classic, &one],
            &["age1cut", ""],
        ] {
            read(given).unwrap_err();
        }
    }

    #[test]
    fn a_key_is_read_from_a_pipe() {
        use std::io::Write;
        use std::os::fd::AsRawFd;
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(new_key().as_bytes()).unwrap();
        drop(writer);
        let path = format!("/dev/fd/{}", reader.as_raw_fd());
        assert!(read(&[&path, &path]).unwrap().layers().is_encrypted);
    }

    #[test]
    fn blank_values_and_comments_yield_no_key() {
        for given in [&[""][..], &[" "], &[","], &["[]"], &["\"\""], &["# Ann"]] {
            assert!(read(given).unwrap().public_keys.is_empty(), "{given:?}");
        }
    }
}
