//! The first start on a data directory that etcd wrote: takes over etcd's state.
//!
//! An etcd member's state is its database (`member/snap/db`) and any later entries of its log. The
//! database is imported like a snapshot. Entries of etcd's log cannot be applied here. So a log
//! that is ahead of the database, as after a crash, is refused: it may contain acknowledged writes.
//! A member of a larger cluster is accepted only if all members were restored from one snapshot and
//! have not been started since, because only then do they all have the same state.
//!
//! The members and voters are taken from the log: until 3.5.19, etcd does not record in its
//! database that a learner was promoted, and databases may still contain removed members.
//!
//! etcd's own files stay unchanged, so that etcd can be started on them again.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::node::NodeConfig;
use coracle_core::platform::Disk;
use coracle_core::snapshot::NewCluster;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use serde::Deserialize;

use super::{Failure, restore, snapshot_file};

/// A complete database of ours has an empty file with this ending beside it.
const COMPLETE: &str = "complete";

/// The path of etcd's database; `None` if the folder already has one of ours.
pub(super) fn etcds_database(data_dir: &Path) -> Option<PathBuf> {
    let snap = data_dir.join("member/snap");
    let mut entries = fs::read_dir(&snap).ok()?.filter_map(Result::ok);
    let is_ours = entries
        .any(|entry| Path::new(&entry.file_name()).extension() == Some(OsStr::new(COMPLETE)));
    let database = snap.join("db");
    (!is_ours && database.is_file()).then_some(database)
}

/// If etcd's data is in `data_dir`, makes it the state of our member on `disk`. An error is for the
/// operator.
pub(crate) fn adopt(
    data_dir: &Path,
    wal_dir: Option<&Path>,
    disk: Arc<dyn Disk>,
    node: &NodeConfig,
) -> Result<(), String> {
    let Some(path) = etcds_database(data_dir) else { return Ok(()) };
    let default = data_dir.join("member/wal");
    take_over(&path, wal_dir.unwrap_or(&default), disk, node).map_err(|failure| {
        format!(
            "the data directory {} is etcd's, and cannot be taken over as it is: {}. Its database \
             alone can be restored into another folder: `etcdutl snapshot restore {} \
             --skip-hash-check`",
            data_dir.display(),
            failure.message,
            path.display()
        )
    })
}

fn take_over(
    path: &Path,
    wal_dir: &Path,
    disk: Arc<dyn Disk>,
    node: &NodeConfig,
) -> Result<(), Failure> {
    let database = snapshot_file::open(&path.to_string_lossy())?;
    let (applied, members) = known(&database)?;
    let log = Log::read(wal_dir, applied)
        .map_err(|error| Failure::error(format!("cannot read {}: {error}", wal_dir.display())))?;
    let unapplied = log.unapplied.len();
    if applied == 0 && members.is_empty() && log.changes.is_empty() && unapplied == 0 {
        // An etcd that refused to start created the file, without content.
        return Ok(());
    }
    if unapplied > 0 {
        let message = format!(
            "{unapplied} entries of its log are not in its database; start etcd and stop it"
        );
        return Err(Failure::error(message));
    }
    let cluster = if log.requests {
        cluster(log.correct(members), node, node.force_new_cluster)?
    } else {
        // For a restored member the log lists the new members, while the database of etcd 3.4 may
        // still have the former ones.
        let added = log.changes.iter().map(|(_, change)| member(&change.context));
        let members = added.collect::<Result<_, _>>()?;
        let mut restored = cluster(members, node, true)?;
        restored.id_from_data = true;
        restored
    };
    tracing::info!(path = %path.display(), "taking over the state of etcd");
    restore::import(&database, disk, &cluster)?;
    tracing::info!(path = %path.display(), "took over the state of etcd; its files are left there");
    Ok(())
}

/// The index of the last entry in etcd's database, and its members.
fn known(
    database: &coracle_bolt::Database<snapshot_file::Positioned>,
) -> Result<(u64, Vec<Member>), Failure> {
    let (mut applied, mut members) = (0, Vec::new());
    for bucket in database.buckets() {
        let is_meta = match bucket.name() {
            b"meta" => true,
            b"members" => false,
            _ => continue,
        };
        let mut entries = database.entries(bucket).map_err(Failure::error)?;
        while let Some(entry) = entries.next().map_err(Failure::error)? {
            if !is_meta {
                members.push(member(&entry.value)?);
            } else if &entry.key[..] == b"consistent_index" {
                let index = entry.value[..].try_into().map(u64::from_be_bytes);
                applied = index.map_err(|_| {
                    Failure::error(format!("its consistent_index is {:02x?}", entry.value))
                })?;
            }
        }
    }
    Ok((applied, members))
}

/// The cluster of `members`. If there are several, they must be known to have the same state
/// (`alike`).
fn cluster(members: Vec<Member>, node: &NodeConfig, alike: bool) -> Result<NewCluster, Failure> {
    let own = match &members[..] {
        [] => return Err(Failure::error("it does not contain any members")),
        [only] => only.id,
        several if !alike => {
            let message = format!("it is of one of {} members, which may differ", several.len());
            return Err(Failure::error(message));
        }
        several => {
            let named = several.iter().find(|member| member.name == node.name);
            let missing = || Failure::error(format!("no member of it is called {:?}", node.name));
            named.ok_or_else(missing)?.id
        }
    };
    Ok(NewCluster::of(members, own))
}

/// A record in the bucket `members`, and the context of an entry that adds a member.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MemberRecord {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(default)]
    name: String,
    #[serde(default, rename = "clientURLs")]
    client_urls: Vec<String>,
    #[serde(default)]
    is_learner: bool,
}

fn member(json: &[u8]) -> Result<Member, Failure> {
    let record: MemberRecord = serde_json::from_slice(json)
        .map_err(|error| Failure::error(format!("it holds no record of a member: {error}")))?;
    Ok(Member {
        id: record.id,
        name: record.name,
        peer_ur_ls: record.peer_urls,
        client_ur_ls: record.client_urls,
        is_learner: record.is_learner,
    })
}

/// A record in etcd's log.
#[derive(Clone, PartialEq, Message)]
struct LogRecord {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

/// The [`LogRecord::kind`] of a Raft entry.
const ENTRY: i64 = 2;
/// The kind of a record about a snapshot.
const SNAPSHOT: i64 = 5;

#[derive(Clone, PartialEq, Message)]
struct LogEntry {
    /// 0 for a request, other values for changes of the membership.
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

/// A snapshot's position, and Raft's membership at that time. Releases before 3.5 do not record the
/// membership.
#[derive(Clone, PartialEq, Message)]
struct LogSnapshot {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(message, tag = "3")]
    conf_state: Option<ConfState>,
}

#[derive(Clone, PartialEq, Message)]
struct ConfState {
    #[prost(uint64, repeated, packed = "false", tag = "1")]
    voters: Vec<u64>,
    #[prost(uint64, repeated, packed = "false", tag = "2")]
    learners: Vec<u64>,
}

/// A change of the membership.
#[derive(Clone, PartialEq, Message)]
struct ConfChange {
    /// 0 adds a voter or promotes a learner, 1 removes, 2 updates, 3 adds a learner.
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    node_id: u64,
    #[prost(bytes = "bytes", tag = "4")]
    context: Bytes,
}

/// The relevant content of etcd's log.
#[derive(Debug, Default, PartialEq)]
struct Log {
    /// The indexes of entries that change the store and are missing in the database.
    unapplied: Vec<u64>,
    /// Whether there are other entries than changes of the membership, which means that the member
    /// was started.
    requests: bool,
    /// The changes of the membership with their indexes.
    changes: Vec<(u64, ConfChange)>,
    /// The newest snapshot that records Raft's membership.
    snapshot: LogSnapshot,
    /// The index of the first entry; 0 if there is none.
    first: u64,
}

impl Log {
    /// Reads the log in `folder`. The database contains all entries up to `applied`.
    fn read(folder: &Path, applied: u64) -> io::Result<Log> {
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

    /// Returns false if this is not a valid record.
    fn take_record(&mut self, record: LogRecord, applied: u64) -> bool {
        match record.kind {
            ENTRY => {
                let entry = LogEntry::decode(record.data);
                entry.map(|entry| self.take(entry, applied)).is_ok()
            }
            SNAPSHOT => {
                let Ok(snapshot) = LogSnapshot::decode(record.data) else { return false };
                if snapshot.conf_state.is_some() && snapshot.index >= self.snapshot.index {
                    self.snapshot = snapshot;
                }
                true
            }
            _ => true,
        }
    }

    fn take(&mut self, entry: LogEntry, applied: u64) {
        if self.first == 0 {
            self.first = entry.index;
        }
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
    fn correct(&self, members: Vec<Member>) -> Vec<Member> {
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
/// and everything about authentication.
fn changes_store(mut request: Bytes) -> bool {
    while request.has_remaining() {
        let Ok((field, wire_type)) = decode_key(&mut request) else { return true };
        if matches!(field, 4..=11 | 1000..=1299) {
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
    while filled(&mut file, &mut frame)? {
        let frame = u64::from_le_bytes(frame);
        let size = frame & (u64::MAX >> 8);
        if frame == 0 || size > length {
            break;
        }
        let padding = if frame >> 63 == 1 { (frame >> 56) & 7 } else { 0 };
        let mut record = vec![0; (size + padding) as usize];
        if !filled(&mut file, &mut record)? {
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
fn filled(file: &mut impl Read, buffer: &mut [u8]) -> io::Result<bool> {
    match file.read_exact(buffer) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|()| true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(record: &LogRecord) -> Vec<u8> {
        let bytes = record.encode_to_vec();
        let padding = (8 - bytes.len() % 8) % 8;
        let marked = if padding == 0 { 0 } else { (0x80 | padding as u64) << 56 };
        let mut framed = (bytes.len() as u64 | marked).to_le_bytes().to_vec();
        framed.extend(&bytes);
        framed.resize(framed.len() + padding, 0);
        framed
    }

    fn entry(index: u64, kind: i32, data: &'static [u8]) -> Vec<u8> {
        let data = Bytes::from_static(data);
        let entry = LogEntry { kind, term: 1, index, data }.encode_to_vec();
        frame(&LogRecord { kind: ENTRY, crc: 7, data: entry.into() })
    }

    /// A put is field 4 of the request. A member's attributes are field 1301, whose key is `aa 51`.
    const PUT: &[u8] = &[0x22, 0];
    const ATTRIBUTES: &[u8] = &[0xaa, 0x51, 0];

    #[test]
    fn fs_01_entries_that_only_etcds_log_contains_are_counted() {
        let folder = tempfile::tempdir().unwrap();
        let first = [
            frame(&LogRecord { kind: 4, crc: 0, data: Bytes::new() }),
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
            let snapshot = LogSnapshot { index, conf_state: Some(state) };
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
