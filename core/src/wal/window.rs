//! Reads a segment in chunks, so that recovery needs little memory.

use std::ops::Range;
use std::sync::Arc;

use super::segment::{io_error, segment_name};
use crate::error::Fatal;
use crate::platform::{Disk, File};

/// The minimum size of a read. Tests use a small size, so that records cross the chunk boundaries.
pub(super) const MIN_READ_BYTES: u64 = if cfg!(test) { 100 } else { 256 * 1024 };

/// A segment's file, with one range of it in memory.
pub(super) struct ReadWindow {
    pub(super) segment: u64,
    pub(super) file: Arc<dyn File>,
    /// The file's length.
    pub(super) length: u64,
    /// The offset of `bytes` in the file.
    start: u64,
    bytes: Vec<u8>,
}

impl ReadWindow {
    pub(super) fn open(disk: &dyn Disk, segment: u64) -> Result<ReadWindow, Fatal> {
        let failed = |error| io_error("read", segment, error);
        let file = disk.open(&segment_name(segment), false).map_err(failed)?;
        let length = file.len().map_err(failed)?;
        Ok(ReadWindow { segment, file, length, start: 0, bytes: Vec::new() })
    }

    /// The bytes of `range`, or fewer at the end of the file. Earlier bytes may be discarded. While
    /// the ranges' starts do not decrease, no byte is read twice.
    pub(super) fn read(&mut self, range: Range<u64>) -> Result<&[u8], Fatal> {
        let end = range.end.min(self.length);
        let start = range.start.min(end);
        let buffered = self.start..self.start + self.bytes.len() as u64;
        if start < buffered.start || end > buffered.end {
            let kept = if buffered.contains(&start) { buffered.end - start } else { 0 };
            let read_to = end.max(start + kept + MIN_READ_BYTES).min(self.length);
            self.bytes.drain(..self.bytes.len() - kept as usize);
            self.bytes.resize((read_to - start) as usize, 0);
            self.start = start;
            let read = self.file.read_exact_at(start + kept, &mut self.bytes[kept as usize..]);
            read.map_err(|error| io_error("read", self.segment, error))?;
        }
        Ok(&self.bytes[(start - self.start) as usize..(end - self.start) as usize])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::MemoryDisk;

    #[test]
    fn window_bounds_memory_and_reads_each_byte_once() {
        let (disk, content) =
            (MemoryDisk::default(), Vec::from_iter((0..5_000).map(|at| at as u8)));
        let file = disk.open(&segment_name(1), true).unwrap();
        file.write_at(0, &content).unwrap();
        let mut window = ReadWindow::open(&disk, 1).unwrap();
        for start in (0..5_000).step_by(70) {
            let end = content.len().min(start + 330);
            assert_eq!(
                window.read(start as u64..start as u64 + 330).unwrap(),
                &content[start..end]
            );
            assert!(window.bytes.len() <= 330 + MIN_READ_BYTES as usize);
            // Overwrite the range, so that a second read of the file would return different bytes.
            file.write_at(start as u64, &vec![0xff; end - start]).unwrap();
        }
        assert!(window.read(6_000..6_010).unwrap().is_empty());
        assert_eq!(window.read(0..2).unwrap(), [0xff; 2]);
    }
}
