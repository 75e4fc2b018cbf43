//! The names of a backup's files, and its end marker. `docs/backups.md` shows the directory layout.
//!
//! Generations and markers are named by 16 random hexadecimal digits. A position is named
//! `INDEX-COMMAND-REVISION-TIME`: an entry of Raft's log, the random ID of its command, and the
//! revision and the Unix time in milliseconds after that entry. Logs may overlap; a reader joins
//! them by index and ID.
//!
//! A log begins with `HEADER`. Each record then has the index (8 bytes), the command's length
//! (4), the `Command` of `core/proto/peer.proto`, and a CRC-32C (4) of the file's name and all
//! records so far without their checksums. Numbers are little-endian.
//!
//! An end marker has a header with the generation's format, an [`EndMarker`] as a line of JSON, and
//! the CRC-32C of both in hexadecimal. Of several markers, the one with the highest index counts. A
//! field that the previous release may ignore and drop needs no new format.

use std::fmt;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_core::api::coraclepb;
use coracle_core::protocol;
use serde::{Deserialize, Serialize};

use crate::encoding::{Encoding, EncodingLayers};
use crate::succession::EarlierGeneration;
use crate::time;

/// The first line of a log's plain content, and of an end marker in format 1.
pub(crate) const HEADER: &str = "coracle backup 1\n";
/// The first line of an end marker in format 2, that of a compressed or encrypted generation.
const HEADER_V2: &str = "coracle backup 2\n";
/// The first line of an end marker in format 3, whose logs may hold the command `RevisionRaise`.
const HEADER_V3: &str = "coracle backup 3\n";
/// The name of a file, stored among the end markers, that closes a generation because two clusters
/// have continued it.
pub(crate) const FORK_MARKER: &str = "forked";

/// The state after one command; see [`coraclepb::Position`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    pub index: u64,
    pub command: u64,
    pub revision: i64,
    pub unix_millis: u64,
}

impl From<coraclepb::Position> for Position {
    fn from(it: coraclepb::Position) -> Position {
        let coraclepb::Position { index, command, revision, unix_millis } = it;
        Position { index, command, revision, unix_millis }
    }
}

impl From<Position> for coraclepb::Position {
    fn from(Position { index, command, revision, unix_millis }: Position) -> Self {
        coraclepb::Position { index, command, revision, unix_millis }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {} ({})", self.revision, time::format_millis(self.unix_millis))
    }
}

impl Position {
    fn name(self) -> String {
        format!("{:012}-{:016x}-{}-{}", self.index, self.command, self.revision, self.unix_millis)
    }

    fn parse(name: &str) -> Option<Position> {
        let mut parts = name.split('-');
        let position = Position {
            index: parts.next()?.parse().ok()?,
            command: u64::from_str_radix(parts.next()?, 16).ok()?,
            revision: parts.next()?.parse().ok()?,
            unix_millis: parts.next()?.parse().ok()?,
        };
        (position.name() == name).then_some(position)
    }

    pub(crate) fn from_snapshot_name(name: &str) -> Option<Position> {
        Position::parse(name.strip_suffix(".db")?)
    }
}

/// The commands after `from`, up to and including `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Span {
    pub from: Position,
    pub to: Position,
}

impl Span {
    pub(crate) fn name(self) -> String {
        format!("{}_{}.log", self.from.name(), self.to.name())
    }

    pub(crate) fn from_log_name(name: &str) -> Option<Span> {
        let (from, to) = name.strip_suffix(".log")?.split_once('_')?;
        Some(Span { from: Position::parse(from)?, to: Position::parse(to)? })
    }
}

/// The ID of a backup generation: a random number that identifies one cluster's backup and names
/// its directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Generation(pub u64);

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Generation {
    pub(crate) fn parse(name: &str) -> Option<Generation> {
        u64::from_str_radix(name, 16).ok().map(Generation).filter(|it| it.to_string() == name)
    }

    pub(crate) fn snapshot_path(self, position: Position, layers: EncodingLayers) -> String {
        format!("{self}/snapshot/{}.db{}", position.name(), layers.suffix())
    }

    pub(crate) fn log_path(self, span: Span, layers: EncodingLayers) -> String {
        format!("{self}/log/{}{}", span.name(), layers.suffix())
    }

    pub(crate) fn marker_path(self, name: &str) -> String {
        format!("{self}/end/{name}")
    }
}

/// An end marker. It is written after each upload, so that a reader notices missing files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndMarker {
    pub cluster_id: u64,
    /// The name of the member that wrote this marker.
    pub member: String,
    pub protocol: u32,
    pub term: u64,
    pub position: Position,
    /// The snapshots within the retention, oldest first.
    pub snapshots: Vec<Snapshot>,
    /// A recent hash of the member's keys. Verification compares the restored data with it.
    pub hash: Option<KvHash>,
    #[serde(default, skip_serializing_if = "Encoding::is_plain")]
    pub encoding: Encoding,
    /// The generations that existed when this one started. Markers written before 0.4.0 lack this
    /// field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<EarlierGeneration>,
    /// The longest `--backup-retention` of the members; 0 keeps everything, and `None` is unknown.
    /// Markers written before 0.5.0 lack this field and the next two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_millis: Option<u64>,
    /// The generation that the cluster abandoned for this one, because a copy of the cluster also
    /// wrote to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forked_from: Option<u64>,
    /// The generation's last saved position at the time when a writer found none of its markers
    /// intact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub emptied_at: Option<Position>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub position: Position,
    pub taken_millis: u64,
    /// The checksum at the end of the plain file, in hexadecimal.
    pub sha256: String,
    /// The backup's previous end position, if the commands between there and this snapshot were
    /// lost.
    pub gap_from: Option<Position>,
}

/// A result of etcd's `HashKV`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvHash {
    pub value: u32,
    pub revision: i64,
    pub compact_revision: i64,
}

impl EndMarker {
    /// The log index of the oldest snapshot that the marker lists.
    pub(crate) fn oldest_index(&self) -> Option<u64> {
        self.snapshots.first().map(|snapshot| snapshot.position.index)
    }

    pub(crate) fn encode(&self) -> Result<Bytes> {
        let header = match self.encoding.is_plain() {
            _ if self.protocol >= protocol::RECOVERY => HEADER_V3,
            true => HEADER,
            false => HEADER_V2,
        };
        let text = format!("{header}{}\n", serde_json::to_string(self)?);
        Ok(format!("{text}{:08x}\n", crc32c::crc32c(text.as_bytes())).into())
    }

    /// Parses a marker. Returns `None` if the file is corrupt, and fails if a newer release wrote
    /// it.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Option<EndMarker>> {
        let Some((text, checksum)) = bytes.split_last_chunk::<9>() else { return Ok(None) };
        if checksum != format!("{:08x}\n", crc32c::crc32c(text)).as_bytes() {
            return Ok(None);
        }
        let newer = "it was written by a newer release of Coracle; use that release";
        let headers = [HEADER, HEADER_V2, HEADER_V3];
        let json = headers.iter().find_map(|header| text.strip_prefix(header.as_bytes()));
        let end: EndMarker = serde_json::from_slice(json.context(newer)?)?;
        ensure!(end.protocol <= protocol::NEWEST, newer);
        Ok(Some(end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_has_the_oldest_format_that_fits_its_generation() {
        for (protocol, is_compressed, header) in
            [(1, false, HEADER), (1, true, HEADER_V2), (2, false, HEADER_V3), (2, true, HEADER_V3)]
        {
            let encoding = Encoding { is_compressed, ..Encoding::default() };
            let end = EndMarker { protocol, encoding, ..EndMarker::default() };
            let file = end.encode().unwrap();
            assert!(file.starts_with(header.as_bytes()), "{header}");
            assert_eq!(EndMarker::decode(&file).unwrap(), Some(end));
        }
    }
}
