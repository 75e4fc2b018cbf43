//! Finds the homework in a ZIP, such as those that Moodle and Canvas export.
//!
//! The sizes in a ZIP can be wrong, so the limits also count the bytes that are really unpacked.

use std::io::Read;

use coracle_lessons::homework::file::{BadArchive, BadFile, FILE_BYTES_MAX, HandIn, Skip};
use coracle_lessons::homework::table::File;
use coracle_lessons::homework::tidy_path;
use flate2::bufread::DeflateDecoder;
use rawzip::{CompressionMethod, ZipArchive, ZipFileHeaderRecord, ZipSliceArchive};

use crate::inputs::{Chosen, Skipped, parse};

pub(crate) const ARCHIVE_BYTES_MAX: usize = 256 * 1024 * 1024;
pub(crate) const ENTRIES_MAX: usize = 10_000;
/// The sizes that all entries state, also those that are skipped.
const STATED_BYTES_MAX: u64 = 1024 * 1024 * 1024;
/// The packed and the unpacked bytes of the entries that are read. Entries can share their bytes.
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

/// Why an entry is not unpacked.
fn skip(path: &str, entry: &ZipFileHeaderRecord) -> Option<Skip> {
    // macOS stores the attributes of `a.json` as `._a.json`.
    let is_attributes = file_name(path).starts_with("._");
    let methods = [CompressionMethod::STORE, CompressionMethod::DEFLATE];
    let is_locked = entry.flags().is_encrypted() || !methods.contains(&entry.compression_method());
    match &*extension(path) {
        _ if is_attributes => Some(Skip::NoHomework),
        "zip" => Some(Skip::Nested),
        "json" | "txt" | "" => is_locked.then_some(Skip::Locked),
        _ => Some(Skip::NoHomework),
    }
}

pub(crate) fn unpack(bytes: &[u8]) -> Result<Chosen, BadArchive> {
    let archive = ZipArchive::from_slice(bytes).map_err(|_| BadArchive::Damaged)?;
    let entries: Result<Vec<_>, _> = archive.entries().take(ENTRIES_MAX + 1).collect();
    let entries = entries.map_err(|_| BadArchive::Damaged)?;
    if entries.len() > ENTRIES_MAX {
        return Err(BadArchive::TooManyFiles);
    }
    let stated = entries.iter().map(|entry| entry.uncompressed_size_hint());
    if stated.fold(0, u64::saturating_add) > STATED_BYTES_MAX {
        return Err(BadArchive::UnpacksTooLarge);
    }
    let mut reader = Reader { archive: &archive, bytes_read: 0 };
    let mut chosen = Chosen::default();
    for entry in entries.iter().filter(|entry| !entry.is_dir()) {
        let path = tidy_path(&String::from_utf8_lossy(entry.file_path().as_bytes()));
        if let Some(reason) = skip(&path, entry) {
            chosen.skipped.push(Skipped { path, reason });
            continue;
        }
        let content = reader.read(&path, entry);
        if reader.bytes_read > READ_BYTES_MAX {
            return Err(BadArchive::UnpacksTooLarge);
        }
        // A damaged `.json` is probably a student's homework, so the teacher must see its row.
        let is_homework = match content {
            Ok(_) | Err(BadFile::Newer) => true,
            Err(BadFile::Damaged | BadFile::TooLarge) => extension(&path) == "json",
            Err(BadFile::Other) => false,
        };
        match is_homework {
            true => chosen.files.push(File { name: path, content }),
            false => chosen.skipped.push(Skipped { path, reason: Skip::NoHomework }),
        }
    }
    Ok(chosen)
}

struct Reader<'a> {
    archive: &'a ZipSliceArchive<&'a [u8]>,
    bytes_read: usize,
}

impl Reader<'_> {
    fn read(&mut self, path: &str, header: &ZipFileHeaderRecord) -> Result<HandIn, BadFile> {
        let entry = self.archive.get_entry(header.wayfinder()).map_err(|_| BadFile::Damaged)?;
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
            return Err(BadFile::Damaged);
        }
        parse(path, &String::from_utf8_lossy(&unpacked))
    }
}
