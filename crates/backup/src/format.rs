//! The names of a backup's files, and its end marker. `docs/backups.md` shows the folders.
//!
//! Histories and markers are named by 16 random hexadecimal digits. A position is named
//! `INDEX-COMMAND-REVISION-TIME`: an entry of Raft's log, the random ID of its command, and the
//! revision and the milliseconds since 1970 after it. Logs may overlap; a reader joins them by
//! index and ID.
//!
//! A log begins with `HEADER`. Each record then has the index (8 bytes), the command's length
//! (4), the `Command` of `core/proto/peer.proto`, and a CRC-32C (4) of the file's name and all
//! records so far without their checksums. Numbers are little-endian.
//!
//! An end marker has `HEADER` or `HEADER_2`, an [`End`] as a line of JSON, and the CRC-32C of
//! both in hexadecimal. Of several markers, the one with the highest index counts. A field that
//! older releases may ignore and drop needs no new format.

use std::fmt;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_core::api::coraclepb;
use serde::{Deserialize, Serialize};

use crate::encoding::{Encoding, Layers};
use crate::succession::Earlier;
use crate::time;

/// The first line of a log's plain content, and of an end marker in format 1.
pub(crate) const HEADER: &str = "coracle backup 1\n";
/// The first line of an end marker in format 2. It stops a writer of 0.3.0, which cannot encrypt.
const HEADER_2: &str = "coracle backup 2\n";
/// The file among the end markers that ends a history, because two clusters have continued it.
pub(crate) const FORKED: &str = "forked";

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
        write!(f, "revision {} ({})", self.revision, time::show(self.unix_millis))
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

    pub(crate) fn of_snapshot(name: &str) -> Option<Position> {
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

    pub(crate) fn of_log(name: &str) -> Option<Span> {
        let (from, to) = name.strip_suffix(".log")?.split_once('_')?;
        Some(Span { from: Position::parse(from)?, to: Position::parse(to)? })
    }
}

/// The random ID of one cluster's backups, and the name of their folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct History(pub u64);

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl History {
    pub(crate) fn parse(name: &str) -> Option<History> {
        u64::from_str_radix(name, 16).ok().map(History).filter(|it| it.to_string() == name)
    }

    pub(crate) fn snapshot(self, position: Position, layers: Layers) -> String {
        format!("{self}/snapshot/{}.db{}", position.name(), layers.suffix())
    }

    pub(crate) fn log(self, span: Span, layers: Layers) -> String {
        format!("{self}/log/{}{}", span.name(), layers.suffix())
    }

    pub(crate) fn end(self, name: &str) -> String {
        format!("{self}/end/{name}")
    }
}

/// An end marker. It is written after each upload, so that a reader notices missing files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    pub cluster_id: u64,
    /// The name of the member that has written this.
    pub member: String,
    pub protocol: u32,
    pub term: u64,
    pub position: Position,
    /// The snapshots that the retention keeps, the oldest first.
    pub snapshots: Vec<Snapshot>,
    /// A recent hash of the member's keys, with which a verification compares its result.
    pub hash: Option<Hash>,
    #[serde(default, skip_serializing_if = "Encoding::is_plain")]
    pub encoding: Encoding,
    /// 0.3.0 ignores these notes, and drops them when it continues the history.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Earlier>,
    /// The longest `--backup-retention` of the members; 0 keeps everything, and `None` is unknown.
    /// 0.4.0 drops this field and the next two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_millis: Option<u64>,
    /// The history that the cluster has left for this one, because a copy wrote to it too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forked_from: Option<u64>,
    /// Where the history had ended when a writer found no intact marker of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub emptied_at: Option<Position>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub position: Position,
    pub taken_millis: u64,
    /// The checksum at the end of the plain file, in hexadecimal.
    pub sha256: String,
    /// Where the backup had ended, if the commands between there and this snapshot were lost.
    pub gap_from: Option<Position>,
}

/// A result of etcd's `HashKV`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hash {
    pub value: u32,
    pub revision: i64,
    pub compact_revision: i64,
}

impl End {
    /// The index of the oldest snapshot that it lists.
    pub(crate) fn oldest_index(&self) -> Option<u64> {
        self.snapshots.first().map(|snapshot| snapshot.position.index)
    }

    pub(crate) fn encode(&self) -> Result<Bytes> {
        let header = if self.encoding.is_plain() { HEADER } else { HEADER_2 };
        let text = format!("{header}{}\n", serde_json::to_string(self)?);
        Ok(format!("{text}{:08x}\n", crc32c::crc32c(text.as_bytes())).into())
    }

    /// `None` if the file is damaged. Fails if a newer release has written it.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Option<End>> {
        let Some((text, checksum)) = bytes.split_last_chunk::<9>() else { return Ok(None) };
        if checksum != format!("{:08x}\n", crc32c::crc32c(text)).as_bytes() {
            return Ok(None);
        }
        let newer = "it was written by a newer release of Coracle; use that release";
        let json =
            [HEADER, HEADER_2].iter().find_map(|header| text.strip_prefix(header.as_bytes()));
        let end: End = serde_json::from_slice(json.context(newer)?)?;
        ensure!(end.protocol <= coracle_core::protocol::NEWEST, newer);
        Ok(Some(end))
    }
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
