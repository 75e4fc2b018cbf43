//! Rebuilds the log's state from its records.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::index::EntryIndex;
use super::record::{LogBase, LogChange, LogOwner};
use crate::error::Fatal;
use crate::platform::Disk;
use crate::wal::{RecordKind, RecoveredRecord, Wal, WalOptions};

/// The result of the records read so far.
#[derive(Default)]
pub(super) struct LogReplay {
    pub(super) base: LogBase,
    pub(super) index: EntryIndex,
    /// The highest entry index in each segment.
    pub(super) max_index_by_segment: BTreeMap<u64, u64>,
    started: bool,
}

/// Opens the WAL on `disk` and replays it. A new WAL belongs to `owner`.
pub(super) fn open(
    disk: Arc<dyn Disk>,
    options: WalOptions,
    owner: LogOwner,
) -> Result<(Wal, LogReplay), Fatal> {
    let mut replay = LogReplay::default();
    let empty = LogBase { owner, ..replay.base }.encode();
    let wal = Wal::open(disk, options, &empty, &mut |record| replay.apply_record(record))?;
    match replay.index.find_missing_index() {
        Some(entry) => Err(wal.segments().missing_segment_error(entry)),
        None => Ok((wal, replay)),
    }
}

impl LogReplay {
    fn apply_record(&mut self, record: RecoveredRecord<'_>) -> Result<(), String> {
        if record.kind == RecordKind::Start {
            return self.start_segment(record.payload);
        }
        let change = LogChange::decode(record.kind, record.payload).map_err(|e| e.to_string())?;
        let Some(change) = change else { return Ok(()) };
        if let LogChange::Appended(id) = change {
            let highest = self.max_index_by_segment.entry(record.position.segment).or_default();
            *highest = id.index.max(*highest);
        }
        self.index.replay(&change, record.position)?;
        self.base.apply(&change);
        Ok(())
    }

    /// Handles a segment's start record. The first remaining segment provides the state, and later
    /// ones must match it.
    fn start_segment(&mut self, payload: &[u8]) -> Result<(), String> {
        let mut base = LogBase::decode(payload).map_err(|e| e.to_string())?;
        base.owner = base.owner.or(self.base.owner);
        self.base.owner = base.owner;
        if self.started && base != self.base {
            return Err("the segment's state is not that of the segments before it".to_owned());
        }
        if !self.started {
            if base.last.map(|id| id.index) < base.purged.map(|id| id.index) {
                return Err("the segment's state ends before its last purged entry".to_owned());
            }
            self.base = base;
            self.index = EntryIndex::without_entries(base.purged, base.last);
            self.started = true;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::MemoryDisk;
    use crate::raft::types::{CommittedLeaderId, LogId};

    #[test]
    fn a_log_that_ends_before_its_purged_entries_is_corrupt() {
        let id = |index| Some(LogId { leader_id: CommittedLeaderId::new(1), index });
        for (last, is_valid) in [(None, false), (id(4), false), (id(5), true)] {
            let (disk, options) = (Arc::new(MemoryDisk::default()), WalOptions::default());
            let state = LogBase { purged: id(5), last, ..LogBase::default() }.encode();
            Wal::open(disk.clone(), options.clone(), &state, &mut |_| Ok(())).unwrap();
            let opened = open(disk, options, LogOwner::default());
            assert_eq!(
                opened.err().map(|it| matches!(it, Fatal::Corrupt { .. })),
                (!is_valid).then_some(true)
            );
        }
    }
}
