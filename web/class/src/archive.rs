//! Extracts homework submissions from a ZIP, such as those that Moodle and Canvas export.
//!
//! The sizes that a ZIP declares can be wrong, so the limits also apply to the bytes actually
//! unpacked.

use std::io::Read;

use coracle_lessons::homework::file::{
    BadArchive, BadFile, FILE_BYTES_MAX, SkipReason, Submission,
};
use coracle_lessons::homework::sanitize_path;
use coracle_lessons::homework::table::SubmittedFile;
use flate2::bufread::DeflateDecoder;
use rawzip::{CompressionMethod, ZipArchive, ZipFileHeaderRecord, ZipSliceArchive};

use crate::inputs::{ChosenFiles, SkippedFile, parse};

pub(crate) const ARCHIVE_BYTES_MAX: usize = 256 * 1024 * 1024;
pub(crate) const ENTRIES_MAX: usize = 10_000;
/// The limit on the declared uncompressed size of all entries, including skipped ones.
const DECLARED_BYTES_MAX: u64 = 1024 * 1024 * 1024;
/// The limit on the compressed plus uncompressed bytes of the entries that are read. Compressed
/// bytes count because entries can overlap.
const READ_BYTES_MAX: usize = 64 * 1024 * 1024;

pub(crate) fn is_archive(path: &str) -> bool {
    extension(path) == "zip"
}

fn file_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or(path)
}

fn extension(path: &str) -> String {
    file_name(path).rsplit_once('.').map_or(String::new(), |(_, end)| end.to_lowercase())
}

/// Returns the reason to skip an entry, if any.
fn skip_reason(path: &str, entry: &ZipFileHeaderRecord) -> Option<SkipReason> {
    // macOS stores the attributes of `a.json` as `._a.json`.
    let is_attributes = file_name(path).starts_with("._");
    let methods = [CompressionMethod::STORE, CompressionMethod::DEFLATE];
    let is_unreadable =
        entry.flags().is_encrypted() || !methods.contains(&entry.compression_method());
    match &*extension(path) {
        _ if is_attributes => Some(SkipReason::NotHomework),
        "zip" => Some(SkipReason::NestedArchive),
        "json" | "txt" | "" => is_unreadable.then_some(SkipReason::Unreadable),
        _ => Some(SkipReason::NotHomework),
    }
}

pub(crate) fn unpack(bytes: &[u8]) -> Result<ChosenFiles, BadArchive> {
    let archive = ZipArchive::from_slice(bytes).map_err(|_| BadArchive::Corrupt)?;
    let entries: Result<Vec<_>, _> = archive.entries().take(ENTRIES_MAX + 1).collect();
    let entries = entries.map_err(|_| BadArchive::Corrupt)?;
    if entries.len() > ENTRIES_MAX {
        return Err(BadArchive::TooManyFiles);
    }
    let declared = entries.iter().map(|entry| entry.uncompressed_size_hint());
    if declared.fold(0, u64::saturating_add) > DECLARED_BYTES_MAX {
        return Err(BadArchive::UnpacksTooLarge);
    }
    let mut reader = EntryReader { archive: &archive, bytes_read: 0 };
    let mut chosen = ChosenFiles::default();
    for entry in entries.iter().filter(|entry| !entry.is_dir()) {
        let path = sanitize_path(&String::from_utf8_lossy(entry.file_path().as_bytes()));
        if let Some(reason) = skip_reason(&path, entry) {
            chosen.skipped.push(SkippedFile { path, reason });
            continue;
        }
        let content = reader.read(&path, entry);
        if reader.bytes_read > READ_BYTES_MAX {
            return Err(BadArchive::UnpacksTooLarge);
        }
        // A corrupt `.json` file is probably a student's homework, so it must get a row in the
        // grading table.
        let is_homework = match content {
            Ok(_) | Err(BadFile::NewerFormat) => true,
            Err(BadFile::Corrupt | BadFile::TooLarge) => extension(&path) == "json",
            Err(BadFile::NotHomework) => false,
        };
        match is_homework {
            true => chosen.files.push(SubmittedFile { name: path, content }),
            false => chosen.skipped.push(SkippedFile { path, reason: SkipReason::NotHomework }),
        }
    }
    Ok(chosen)
}

struct EntryReader<'a> {
    archive: &'a ZipSliceArchive<&'a [u8]>,
    bytes_read: usize,
}

impl EntryReader<'_> {
    fn read(&mut self, path: &str, header: &ZipFileHeaderRecord) -> Result<Submission, BadFile> {
        let entry = self.archive.get_entry(header.wayfinder()).map_err(|_| BadFile::Corrupt)?;
        let packed = entry.data();
        let limit = FILE_BYTES_MAX as u64;
        if header.uncompressed_size_hint().max(packed.len() as u64) > limit {
            return Err(BadFile::TooLarge);
        }
        let source: Box<dyn Read> = match header.compression_method() {
            CompressionMethod::DEFLATE => Box::new(DeflateDecoder::new(packed)),
            _ => Box::new(packed),
        };
        let mut unpacked = Vec::new();
        let result = source.take(limit + 1).read_to_end(&mut unpacked);
        self.bytes_read += packed.len() + unpacked.len();
        if unpacked.len() > FILE_BYTES_MAX {
            return Err(BadFile::TooLarge);
        }
        if result.is_err() || rawzip::crc32(&unpacked) != header.crc32() {
            return Err(BadFile::Corrupt);
        }
        parse(path, &String::from_utf8_lossy(&unpacked))
    }
}
