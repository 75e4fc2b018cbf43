//! Reads what a takeover needs from etcd's write-ahead log.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::Path;

use bytes::{Buf, Bytes};
use coracle_core::api::etcdserverpb::Member;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};

use super::etcd_records::{
    ConfChange, ENTRY, HardState, LogEntry, LogRecord, LogSnapshot, METADATA, Metadata, SNAPSHOT,
    STATE,
};

/// The relevant content of etcd's log.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Log {
    /// The indexes of entries that change the store and are missing in the database.
    pub(super) unapplied: Vec<u64>,
    /// Whether there are other entries than changes of the membership, which means that the member
    /// was started.
    requests: bool,
    /// The changes of the membership with their indexes.
    pub(super) changes: Vec<(u64, ConfChange)>,
    /// The newest snapshot that records Raft's membership.
    snapshot: LogSnapshot,
    /// The index of the first entry; 0 if there is none.
    first: u64,
    /// The index of the last entry, or of a later snapshot.
    pub(super) last: u64,
    /// The highest term that the member has known.
    pub(super) term: u64,
    pub(super) owner: Option<Metadata>,
}

impl Log {
    /// Reads the log in `folder`. The database contains all entries up to `applied`.
    pub(super) fn read(folder: &Path, applied: u64) -> io::Result<Log> {
        let mut files = Vec::new();
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            if path.extension() == Some(OsStr::new("wal")) {
                files.push(path);
            }
        }
        // The names begin with a sequence number of fixed width.
        files.sort();
        let mut log = Log::default();
        for path in files {
            each_record(&path, |record| log.take_record(record, applied))?;
        }
        Ok(log)
    }

    /// Whether the log has only the entries that add the first members, as after a restore.
    pub(super) fn is_unstarted(&self) -> bool {
        !self.requests && self.first == 1
    }

    /// Returns false if this is not a valid record.
    fn take_record(&mut self, record: LogRecord, applied: u64) -> bool {
        match record.kind {
            ENTRY => {
                let entry = LogEntry::decode(record.data);
                entry.map(|entry| self.take(entry, applied)).is_ok()
            }
            SNAPSHOT => {
                let Ok(snapshot) = LogSnapshot::decode(record.data) else { return false };
                self.last = self.last.max(snapshot.index);
                if snapshot.conf_state.is_some() && snapshot.index >= self.snapshot.index {
                    self.snapshot = snapshot;
                }
                true
            }
            METADATA => Metadata::decode(record.data).map(|it| self.owner = Some(it)).is_ok(),
            STATE => HardState::decode(record.data).map(|it| self.term = it.term).is_ok(),
            _ => true,
        }
    }

    fn take(&mut self, entry: LogEntry, applied: u64) {
        if self.first == 0 {
            self.first = entry.index;
        }
        self.last = entry.index;
        // An entry replaces earlier ones with the same or a higher index.
        while self.unapplied.pop_if(|index| *index >= entry.index).is_some() {}
        while self.changes.pop_if(|(index, _)| *index >= entry.index).is_some() {}
        if entry.kind == 0 {
            self.requests = true;
            if entry.index > applied && changes_store(entry.data) {
                self.unapplied.push(entry.index);
            }
        } else if let Ok(change) = ConfChange::decode(entry.data) {
            self.changes.push((entry.index, change));
        }
    }

    /// The `members` of the database that are in Raft, as voters or learners.
    pub(super) fn correct(&self, members: Vec<Member>) -> Vec<Member> {
        // Whether a member is a learner; `None` for removed ones.
        let mut known = BTreeMap::new();
        if let Some(state) = &self.snapshot.conf_state {
            known.extend(state.voters.iter().map(|id| (*id, Some(false))));
            known.extend(state.learners.iter().map(|id| (*id, Some(true))));
        }
        let is_complete = !known.is_empty() || self.first == 1;
        let later = self.changes.iter().filter(|(index, _)| *index > self.snapshot.index);
        for (_, change) in later {
            match change.kind {
                0 => _ = known.insert(change.node_id, Some(false)),
                1 => _ = known.insert(change.node_id, None),
                3 => _ = known.insert(change.node_id, Some(true)),
                _ => {}
            }
        }
        let corrected = members.into_iter().filter_map(|member| {
            let is_learner = match known.get(&member.id) {
                Some(place) => (*place)?,
                None if is_complete => return None,
                None => member.is_learner,
            };
            Some(Member { is_learner, ..member })
        });
        corrected.collect()
    }
}

/// Whether an entry's request changes the database: puts, other operations on keys, leases, alarms,
/// and changes of users, roles and authentication.
fn changes_store(mut request: Bytes) -> bool {
    while request.has_remaining() {
        let Ok((field, wire_type)) = decode_key(&mut request) else { return true };
        // A request of API version 2, as etcd 3.4 logs for each start and each check of its health.
        if field == 2 {
            return false;
        }
        let only_reads = matches!(field, 1012 | 1013 | 1102 | 1106 | 1107 | 1202);
        if matches!(field, 4..=11 | 1000..=1299) && !only_reads {
            return true;
        }
        if skip_field(wire_type, field, &mut request, DecodeContext::default()).is_err() {
            return true;
        }
    }
    false
}

/// Calls `visit` for each record in one file of the log, until the file ends, a write was torn, or
/// `visit` returns false.
fn each_record(path: &Path, mut visit: impl FnMut(LogRecord) -> bool) -> io::Result<()> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let mut file = BufReader::new(file);
    // Each record follows a number with its length, and in the highest byte the size of the padding
    // that aligns the next record to 8 bytes. New files are filled with zeros.
    let mut frame = [0; 8];
    while read_or_end(&mut file, &mut frame)? {
        let frame = u64::from_le_bytes(frame);
        let size = frame & (u64::MAX >> 8);
        if frame == 0 || size > length {
            break;
        }
        let padding = if frame >> 63 == 1 { (frame >> 56) & 7 } else { 0 };
        let mut record = vec![0; (size + padding) as usize];
        if !read_or_end(&mut file, &mut record)? {
            break;
        }
        record.truncate(size as usize);
        let Ok(record) = LogRecord::decode(&record[..]) else { break };
        if !visit(record) {
            break;
        }
    }
    Ok(())
}

/// Fills `buffer`; returns false at the end of the file.
fn read_or_end(file: &mut impl Read, buffer: &mut [u8]) -> io::Result<bool> {
    match file.read_exact(buffer) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|()| true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::utl::etcd_records::ConfState;

    fn entry(index: u64, kind: i32, data: &'static [u8]) -> Vec<u8> {
        let data = Bytes::from_static(data);
        let entry = LogEntry { kind, term: 1, index, data }.encode_to_vec();
        LogRecord { kind: ENTRY, crc: 7, data: entry.into() }.framed()
    }

    /// A put is field 4 of the request. A member's attributes are field 1301, whose key is `aa 51`.
    const PUT: &[u8] = &[0x22, 0];
    const ATTRIBUTES: &[u8] = &[0xaa, 0x51, 0];

    #[test]
    fn fs_01_entries_that_only_etcds_log_contains_are_counted() {
        let folder = tempfile::tempdir().unwrap();
        let first = [
            LogRecord { kind: 4, crc: 0, data: Bytes::new() }.framed(),
            entry(1, 1, b"\x22\x02{}"),
            entry(2, 0, PUT),
            entry(3, 0, PUT),
            entry(4, 0, PUT),
            // Entries of another leader, which replace two.
            entry(3, 0, b""),
            entry(4, 0, ATTRIBUTES),
            entry(5, 0, PUT),
        ];
        let mut second = [entry(6, 0, PUT), entry(7, 0, PUT)].concat();
        second.truncate(second.len() - 9);
        let write = |name: &str, bytes: &[u8]| fs::write(folder.path().join(name), bytes).unwrap();
        write("0000000000000000-0000000000000000.wal", &[first.concat(), vec![0; 64]].concat());
        write("0000000000000001-0000000000000006.wal", &second);
        write("1.tmp", b"not of the log");
        let read = |applied| Log::read(folder.path(), applied).unwrap();
        let log = read(6);
        assert!(log.unapplied.is_empty() && log.requests);
        let contexts: Vec<_> = log.changes.iter().map(|(_, change)| &change.context[..]).collect();
        assert_eq!(contexts, [b"{}"]);
        assert_eq!([read(5).unapplied, read(4).unapplied], [vec![6], vec![5, 6]]);
        assert_eq!(read(1).unapplied, [2, 5, 6]);
    }

    #[test]
    fn fs_01_the_voters_are_taken_from_etcds_log() {
        let change = |index, kind, node_id| {
            let change = ConfChange { kind, node_id, context: Bytes::new() }.encode_to_vec();
            let entry = LogEntry { kind: 1, term: 1, index, data: change.into() };
            LogRecord { kind: ENTRY, crc: 0, data: entry.encode_to_vec().into() }
        };
        let snapshot = |index, voters: &[u64], learners: &[u64]| {
            let state = ConfState { voters: voters.into(), learners: learners.into() };
            let snapshot = LogSnapshot { index, term: 1, conf_state: Some(state) };
            LogRecord { kind: SNAPSHOT, crc: 0, data: snapshot.encode_to_vec().into() }
        };
        // According to the database, members 1 and 2 are voters and 3 is a learner.
        let table = [(1, false), (2, false), (3, true)];
        let table = table.map(|(id, is_learner)| Member { id, is_learner, ..<_>::default() });
        let corrected = |records: &[LogRecord]| {
            let mut log = Log::default();
            assert!(records.iter().all(|record| log.take_record(record.clone(), 100)));
            let members = log.correct(table.to_vec());
            members.iter().map(|member| (member.id, member.is_learner)).collect::<Vec<_>>()
        };
        let whole = [change(1, 0, 1), change(2, 3, 3), change(3, 0, 3), change(4, 1, 1)];
        assert_eq!(corrected(&whole), [(3, false)]);
        // Entries before a snapshot were purged.
        assert_eq!(corrected(&[snapshot(9, &[3], &[])]), [(3, false)]);
        let later = [snapshot(9, &[1, 2], &[3]), change(12, 0, 3), change(11, 1, 2)];
        assert_eq!(corrected(&later), [(1, false), (3, true)]);
        // etcd 3.4 records less; where the log has nothing, the database counts.
        assert_eq!(corrected(&[change(12, 0, 3)]), [(1, false), (2, false), (3, false)]);
    }
}
