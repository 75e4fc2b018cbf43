//! Rebuilds Raft's state from the records of etcd's WAL.

use std::path::PathBuf;

use bytes::Bytes;
use prost::Message;

use super::requests::parse_v2_publish;
use super::wal::for_each_record;
use crate::utl::etcd_records::{
    HardState, LogEntry, LogRecord, LogSnapshot, Metadata, RECORD_CHECKSUM, RECORD_ENTRY,
    RECORD_METADATA, RECORD_SNAPSHOT, RECORD_STATE,
};

/// The values of [`LogEntry::kind`].
pub(super) const ENTRY_NORMAL: i32 = 0;
pub(super) const ENTRY_CONF_CHANGE: i32 = 1;

/// Limits on the applied entries that are kept so that lagging members can catch up. The entry
/// count matches etcd's.
const CATCHUP_ENTRIES: u64 = 5_000;
const CATCHUP_BYTES: usize = 32 << 20;

#[derive(Default)]
pub(super) struct EtcdWal {
    /// The member and cluster that the WAL belongs to, or `None` if there is no WAL.
    pub(super) owner: Option<Metadata>,
    pub(super) state: HardState,
    /// The committed snapshots, the newest last.
    pub(super) snapshots: Vec<LogSnapshot>,
    /// The log's entries, with consecutive indexes.
    pub(super) entries: Vec<LogEntry>,
    /// The number of leading entries whose data was dropped to save memory. Membership entries keep
    /// their data.
    pub(super) stripped_count: usize,
    /// The total data size of the applied entries that have not been stripped.
    applied_bytes: usize,
}

impl EtcdWal {
    /// Reads the log in the files `paths`. The database contains all entries up to `applied`.
    pub(super) fn read(paths: &[PathBuf], applied: u64) -> Result<EtcdWal, String> {
        let mut log = EtcdWal::default();
        for_each_record(paths, |record| log.apply_record(record, applied))?;
        // etcd records a received snapshot before the commit index that makes it valid.
        log.snapshots.retain(|snapshot| snapshot.index <= log.state.commit);
        log.snapshots.sort_by_key(|snapshot| snapshot.index);
        Ok(log)
    }

    fn apply_record(&mut self, record: LogRecord, applied: u64) -> Result<(), String> {
        let invalid = |_| "an invalid record".to_owned();
        // No checksum covers a record's kind, so its content must also be plausible.
        let is_plausible = match record.kind {
            RECORD_ENTRY => {
                self.append_entry(LogEntry::decode(record.data).map_err(invalid)?, applied)
            }
            RECORD_STATE => {
                let before = std::mem::replace(
                    &mut self.state,
                    HardState::decode(record.data).map_err(invalid)?,
                );
                before.term <= self.state.term
            }
            RECORD_SNAPSHOT => {
                self.snapshots.push(LogSnapshot::decode(record.data).map_err(invalid)?);
                true
            }
            RECORD_METADATA => {
                let owner = Metadata::decode(record.data).map_err(invalid)?;
                *self.owner.get_or_insert(owner.clone()) == owner
            }
            kind => kind == RECORD_CHECKSUM,
        };
        if is_plausible { Ok(()) } else { Err("a record contradicts those before it".to_owned()) }
    }

    fn append_entry(&mut self, mut entry: LogEntry, applied: u64) -> bool {
        if entry.index <= self.state.commit
            || !(entry.kind == ENTRY_NORMAL
                || (entry.kind == ENTRY_CONF_CHANGE && !entry.data.is_empty()))
        {
            return false;
        }
        // An entry replaces those with the same or a higher index. After a received snapshot, it
        // replaces the whole log.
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
        // Copy the data, because a slice would keep the whole file in memory.
        entry.data = Bytes::copy_from_slice(&entry.data);
        self.applied_bytes += if entry.index <= applied { entry.data.len() } else { 0 };
        self.stripped_count = self.stripped_count.min(self.entries.len());
        self.entries.push(entry);
        self.strip_old_entries(applied);
        true
    }

    fn strip_old_entries(&mut self, applied: u64) {
        while let Some(old) =
            self.entries.get_mut(self.stripped_count).filter(|old| old.index <= applied)
            && (applied - old.index >= CATCHUP_ENTRIES || self.applied_bytes > CATCHUP_BYTES)
        {
            (self.stripped_count, self.applied_bytes) =
                (self.stripped_count + 1, self.applied_bytes - old.data.len());
            if old.kind != ENTRY_CONF_CHANGE && parse_v2_publish(&old.data).is_none() {
                old.data = Bytes::new();
            }
        }
    }

    /// The entries that follow the entry `index` of `term`. Fails if there is a gap.
    pub(super) fn entries_after(&self, index: u64, term: u64) -> Result<&[LogEntry], String> {
        let (before, after) =
            self.entries.split_at(self.entries.partition_point(|entry| entry.index <= index));
        match (before.last(), after.first()) {
            // The later entries are from a deposed leader.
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

    fn entry_record(term: u64, index: u64) -> (i64, Vec<u8>) {
        (
            RECORD_ENTRY,
            LogEntry { kind: ENTRY_NORMAL, term, index, data: vec![7; 150].into() }.encode_to_vec(),
        )
    }

    fn hard_state_record(term: u64, commit: u64) -> (i64, Vec<u8>) {
        (RECORD_STATE, HardState { term, vote: 9, commit }.encode_to_vec())
    }

    fn encode_wal_file(crc: &mut u32, records: &[(i64, Vec<u8>)]) -> Vec<u8> {
        let first = [
            (RECORD_CHECKSUM, Vec::new()),
            (RECORD_METADATA, Metadata { member_id: 9, cluster_id: 8 }.encode_to_vec()),
        ];
        let framed = first.iter().chain(records).flat_map(|(kind, data)| {
            *crc = crc32c::crc32c_append(*crc, data);
            LogRecord { kind: *kind, crc: *crc, data: data.clone().into() }.encode_frame()
        });
        framed.collect()
    }

    fn read(files: &[&[u8]]) -> Result<EtcdWal, String> {
        let dir = tempfile::tempdir().unwrap();
        let paths: Vec<_> =
            (0..files.len()).map(|number| dir.path().join(number.to_string())).collect();
        paths.iter().zip(files).for_each(|(path, file)| std::fs::write(path, file).unwrap());
        EtcdWal::read(&paths, 0)
    }

    fn ids(entries: &[LogEntry]) -> Vec<(u64, u64)> {
        entries.iter().map(|entry| (entry.term, entry.index)).collect()
    }

    #[test]
    fn fs_01_later_entries_and_snapshots_replace_those_of_a_deposed_leader() {
        let snapshot =
            (RECORD_SNAPSHOT, LogSnapshot { index: 2, term: 3, conf_state: None }.encode_to_vec());
        let mut records = vec![
            entry_record(1, 1),
            entry_record(1, 2),
            entry_record(1, 3),
            entry_record(2, 2),
            entry_record(2, 3),
            snapshot,
        ];
        let log = read(&[&encode_wal_file(&mut 0, &records)]).unwrap();
        assert_eq!((ids(&log.entries), log.snapshots.len()), (vec![(1, 1), (2, 2), (2, 3)], 0));
        assert_eq!(log.entries_after(2, 3), Ok(&[][..]));
        records.extend([hard_state_record(3, 2), entry_record(3, 3)]);
        let log = read(&[&encode_wal_file(&mut 0, &records)]).unwrap();
        assert_eq!((ids(log.entries_after(2, 3).unwrap()), log.snapshots.len()), (vec![(3, 3)], 1));
        assert!(log.entries_after(0, 0).is_err());
    }

    #[test]
    fn fs_01_only_the_last_file_may_be_torn() {
        let mut crc = 0;
        let [first, second, third] = [1, 4, 7].map(|n| {
            encode_wal_file(
                &mut crc,
                &[entry_record(1, n), entry_record(1, n + 1), entry_record(1, n + 2)],
            )
        });
        let zeroed = [&second[..512], &[0; 900]].concat();
        for torn in [&second[..second.len() - 9], &zeroed] {
            assert_eq!(read(&[&first, torn]).unwrap().entries.len(), 5);
            assert!(read(&[&first, torn, &third]).is_err());
        }
        assert_eq!(read(&[&second, &third]).unwrap().entries.len(), 6);
        assert!(read(&[&first, &third]).is_err() && read(&[&first, &[]]).is_err());
    }

    #[test]
    fn fs_01_every_bit_flip_is_detected_or_harmless() {
        let mut bytes = encode_wal_file(
            &mut 0,
            &[
                hard_state_record(2, 0),
                entry_record(2, 1),
                hard_state_record(2, 1),
                entry_record(2, 2),
            ],
        );
        let bits = 0..bytes.len() * 8;
        bytes.resize(8192, 0);
        let whole = read(&[&bytes]).unwrap();
        for bit in bits {
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Ok(log @ EtcdWal { owner: Some(_), .. }) = read(&[&bytes]) {
                assert!(log.entries == whole.entries && log.state == whole.state, "bit {bit}");
            }
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
