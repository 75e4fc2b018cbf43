//! Checks that only zeroes follow the last record of a log that was just opened.
//!
//! A power loss can leave a valid record after a torn one. If it remains, and a new record happens
//! to end where it begins, the next start reads it as part of the log. That coincidence is too rare
//! to occur in a run, so this checks its precondition.

use std::sync::Arc;

use coracle_core::platform::{Disk, MemoryDisk};
use coracle_core::wal::{Wal, WalOptions};
use coracle_lab::protocol::NodeNumber;

use crate::violation::{Property, Violation};

/// The size of a record's header, which precedes its payload.
const HEADER_BYTES: usize = 20;

pub(crate) fn check(node: NodeNumber, disk: &MemoryDisk) -> Option<Violation> {
    let offset = first_stale_byte(disk)?;
    let detail = format!("node {node} has opened its log and left old bytes at offset {offset}");
    Some(Violation::new(Property::Durability, detail))
}

fn first_stale_byte(disk: &MemoryDisk) -> Option<usize> {
    const INFALLIBLE_DISK_MESSAGE: &str = "a disk in memory does not fail";
    let newest = disk
        .list()
        .expect(INFALLIBLE_DISK_MESSAGE)
        .into_iter()
        .rfind(|it| it.starts_with("wal-"))?;
    let file = disk.open(&newest, false).expect(INFALLIBLE_DISK_MESSAGE);
    let mut bytes = vec![0; file.len().expect(INFALLIBLE_DISK_MESSAGE) as usize];
    file.read_exact_at(0, &mut bytes).expect(INFALLIBLE_DISK_MESSAGE);
    // Opening a log changes it, so the records are read from a copy.
    let copy = MemoryDisk::default();
    copy.open(&newest, true)
        .and_then(|file| file.write_at(0, &bytes))
        .expect(INFALLIBLE_DISK_MESSAGE);
    let mut end = 0;
    let opened = Wal::open(Arc::new(copy), WalOptions::default(), &[], &mut |record| {
        end = record.position.offset as usize + HEADER_BYTES + record.position.length as usize;
        Ok(())
    });
    opened.expect("the node has just opened this segment");
    (end..bytes.len()).find(|at| bytes[*at] != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_byte_after_the_last_record_is_detected() {
        let disk = MemoryDisk::default();
        Wal::open(Arc::new(disk.clone()), WalOptions::default(), b"state", &mut |_| Ok(()))
            .unwrap();
        assert_eq!(first_stale_byte(&disk), None);
        disk.open(&disk.list().unwrap()[0], false).unwrap().write_at(40, &[1]).unwrap();
        assert_eq!(first_stale_byte(&disk), Some(40));
    }
}
