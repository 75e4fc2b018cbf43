//! Raft's state according to the records of etcd's log.

use std::path::PathBuf;

use bytes::Bytes;
use prost::Message;

use super::requests::v2_publication;
use super::wal::each_record;
use crate::utl::etcd_records::{
    CHECKSUM, ENTRY, HardState, LogEntry, LogRecord, LogSnapshot, METADATA, Metadata, SNAPSHOT,
    STATE,
};

/// The values of [`LogEntry::kind`].
pub(super) const REQUEST: i32 = 0;
pub(super) const CHANGE: i32 = 1;

/// How much of the applied entries is kept for members that lag. The number is etcd's.
const CATCHUP_ENTRIES: u64 = 5_000;
const CATCHUP_BYTES: usize = 32 << 20;

#[derive(Default)]
pub(super) struct Log {
    /// `None` if there is no log.
    pub(super) owner: Option<Metadata>,
    pub(super) state: HardState,
    /// The committed snapshots, the newest last.
    pub(super) snapshots: Vec<LogSnapshot>,
    /// Consecutive entries.
    pub(super) entries: Vec<LogEntry>,
    /// Of so many first entries, only those about members still have their data.
    pub(super) emptied: usize,
    /// The data of the other entries that the database contains.
    applied_bytes: usize,
}

impl Log {
    /// Reads the log in the files `paths`. The database contains all entries up to `applied`.
    pub(super) fn read(paths: &[PathBuf], applied: u64) -> Result<Log, String> {
        let mut log = Log::default();
        each_record(paths, |record| log.take_record(record, applied))?;
        // etcd records a received snapshot before the commit index that makes it valid.
        log.snapshots.retain(|snapshot| snapshot.index <= log.state.commit);
        log.snapshots.sort_by_key(|snapshot| snapshot.index);
        Ok(log)
    }

    fn take_record(&mut self, record: LogRecord, applied: u64) -> Result<(), String> {
        let invalid = |_| "an invalid record".to_owned();
        // No checksum covers a record's kind, so its content must also be plausible.
        let is_plausible = match record.kind {
            ENTRY => self.take_entry(LogEntry::decode(record.data).map_err(invalid)?, applied),
            STATE => {
                let before = std::mem::replace(
                    &mut self.state,
                    HardState::decode(record.data).map_err(invalid)?,
                );
                before.term <= self.state.term
            }
            SNAPSHOT => {
                self.snapshots.push(LogSnapshot::decode(record.data).map_err(invalid)?);
                true
            }
            METADATA => {
                let owner = Metadata::decode(record.data).map_err(invalid)?;
                *self.owner.get_or_insert(owner.clone()) == owner
            }
            kind => kind == CHECKSUM,
        };
        if is_plausible { Ok(()) } else { Err("a record contradicts those before it".to_owned()) }
    }

    fn take_entry(&mut self, mut entry: LogEntry, applied: u64) -> bool {
        if entry.index <= self.state.commit
            || !(entry.kind == REQUEST || (entry.kind == CHANGE && !entry.data.is_empty()))
        {
            return false;
        }
        // An entry replaces those with the same or a higher index. After a received snapshot, it
        // replaces all.
        while self.entries.pop_if(|last| last.index >= entry.index).is_some() {}
        let is_replaced = |last: &LogEntry| {
            self.snapshots.last().is_some_and(|it| {
                it.index == last.index && it.term != last.term && it.term <= entry.term
            })
        };
        if self
            .entries
            .last()
            .is_some_and(|last| last.index + 1 != entry.index || is_replaced(last))
        {
            (self.entries, self.applied_bytes) = (Vec::new(), 0);
        }
        // A slice would keep the whole file in memory.
        entry.data = Bytes::copy_from_slice(&entry.data);
        self.applied_bytes += if entry.index <= applied { entry.data.len() } else { 0 };
        self.emptied = self.emptied.min(self.entries.len());
        self.entries.push(entry);
        self.empty_old_entries(applied);
        true
    }

    fn empty_old_entries(&mut self, applied: u64) {
        while let Some(old) = self.entries.get_mut(self.emptied).filter(|old| old.index <= applied)
            && (applied - old.index >= CATCHUP_ENTRIES || self.applied_bytes > CATCHUP_BYTES)
        {
            (self.emptied, self.applied_bytes) =
                (self.emptied + 1, self.applied_bytes - old.data.len());
            if old.kind != CHANGE && v2_publication(&old.data).is_none() {
                old.data = Bytes::new();
            }
        }
    }

    /// The entries that continue the history up to the entry `index` of `term`. Fails if some are
    /// missing in between.
    pub(super) fn after(&self, index: u64, term: u64) -> Result<&[LogEntry], String> {
        let (before, after) =
            self.entries.split_at(self.entries.partition_point(|entry| entry.index <= index));
        match (before.last(), after.first()) {
            // These are from a deposed leader.
            (Some(last), _) if last.term != term => Ok(&[]),
            (None, Some(first)) if first.index != index + 1 => Err(format!(
                "its log starts at entry {}, and its last intact *.snap file ends at entry {index}",
                first.index
            )),
            _ => Ok(after),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u64, index: u64) -> (i64, Vec<u8>) {
        (ENTRY, LogEntry { kind: REQUEST, term, index, data: vec![7; 150].into() }.encode_to_vec())
    }

    fn state(term: u64, commit: u64) -> (i64, Vec<u8>) {
        (STATE, HardState { term, vote: 9, commit }.encode_to_vec())
    }

    fn file(crc: &mut u32, records: &[(i64, Vec<u8>)]) -> Vec<u8> {
        let first = [
            (CHECKSUM, Vec::new()),
            (METADATA, Metadata { member_id: 9, cluster_id: 8 }.encode_to_vec()),
        ];
        let framed = first.iter().chain(records).flat_map(|(kind, data)| {
            *crc = crc32c::crc32c_append(*crc, data);
            LogRecord { kind: *kind, crc: *crc, data: data.clone().into() }.framed()
        });
        framed.collect()
    }

    fn read(files: &[&[u8]]) -> Result<Log, String> {
        let folder = tempfile::tempdir().unwrap();
        let paths: Vec<_> =
            (0..files.len()).map(|number| folder.path().join(number.to_string())).collect();
        paths.iter().zip(files).for_each(|(path, file)| std::fs::write(path, file).unwrap());
        Log::read(&paths, 0)
    }

    fn ids(entries: &[LogEntry]) -> Vec<(u64, u64)> {
        entries.iter().map(|entry| (entry.term, entry.index)).collect()
    }

    #[test]
    fn fs_01_later_entries_and_snapshots_replace_those_of_a_deposed_leader() {
        let snapshot =
            (SNAPSHOT, LogSnapshot { index: 2, term: 3, conf_state: None }.encode_to_vec());
        let mut records =
            vec![entry(1, 1), entry(1, 2), entry(1, 3), entry(2, 2), entry(2, 3), snapshot];
        let log = read(&[&file(&mut 0, &records)]).unwrap();
        assert_eq!((ids(&log.entries), log.snapshots.len()), (vec![(1, 1), (2, 2), (2, 3)], 0));
        assert_eq!(log.after(2, 3), Ok(&[][..]));
        records.extend([state(3, 2), entry(3, 3)]);
        let log = read(&[&file(&mut 0, &records)]).unwrap();
        assert_eq!((ids(log.after(2, 3).unwrap()), log.snapshots.len()), (vec![(3, 3)], 1));
        assert!(log.after(0, 0).is_err());
    }

    #[test]
    fn fs_01_only_the_last_file_may_be_torn() {
        let mut crc = 0;
        let [first, second, third] =
            [1, 4, 7].map(|n| file(&mut crc, &[entry(1, n), entry(1, n + 1), entry(1, n + 2)]));
        let zeroed = [&second[..512], &[0; 900]].concat();
        for torn in [&second[..second.len() - 9], &zeroed] {
            assert_eq!(read(&[&first, torn]).unwrap().entries.len(), 5);
            assert!(read(&[&first, torn, &third]).is_err());
        }
        assert_eq!(read(&[&second, &third]).unwrap().entries.len(), 6);
        assert!(read(&[&first, &third]).is_err() && read(&[&first, &[]]).is_err());
    }

    #[test]
    fn fs_01_no_flipped_bit_changes_the_log_unnoticed() {
        let mut bytes = file(&mut 0, &[state(2, 0), entry(2, 1), state(2, 1), entry(2, 2)]);
        let bits = 0..bytes.len() * 8;
        bytes.resize(8192, 0);
        let whole = read(&[&bytes]).unwrap();
        for bit in bits {
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Ok(log @ Log { owner: Some(_), .. }) = read(&[&bytes]) {
                assert!(log.entries == whole.entries && log.state == whole.state, "bit {bit}");
            }
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
