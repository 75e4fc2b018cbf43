//! Uploads one log or one snapshot.

use std::io::{Read, Seek, Write};
use std::iter::{from_fn, once};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_api::humanize::humanize_bytes;
use coracle_core::apply::decode;
use coracle_core::limits::PEER_MESSAGE_BYTES;
use coracle_core::snapshot::Piece;
use coracle_core::timeline::is_backed_up;

use super::{Export, Writer};
use crate::destination::{Pieces, spare_bytes};
use crate::encoding::Encoding;
use crate::format::{History, Position, Snapshot, Span, hex};
use crate::log_file::Encoder;

/// The bytes that are read from the spooled snapshot at a time.
const PIECE_BYTES: u64 = 1 << 20;
/// The spooled snapshot is synced after this many pieces, so that the member's log never waits
/// until the system has written gigabytes.
const SYNC_PIECES: usize = 16;

impl Writer {
    pub(super) fn put(&self, name: &str, pieces: Pieces<'_>) -> Result<()> {
        let mut bytes = 0;
        let mut counted = pieces.inspect(|piece| {
            bytes += piece.as_ref().map_or(0, Bytes::len) as u64;
            self.note_progress();
        });
        self.destination.put(name, &mut counted)?;
        self.state().counts.bytes += bytes;
        Ok(())
    }

    /// The destination never gets plain bytes of an encrypted file, not even to stage them.
    fn put_encoded(&self, name: &str, encoding: &Encoding, pieces: Pieces<'_>) -> Result<()> {
        self.put(name, &mut encoding.encode(pieces)?)
    }

    pub(super) fn put_log(&self, history: History, encoding: &Encoding, span: Span) -> Result<()> {
        let (mut encoder, mut rest) = (Encoder::new(span), span.from.index + 1..span.to.index + 1);
        let mut next = || {
            if rest.is_empty() {
                return Ok(None);
            }
            let commands = self.source.commands(rest.clone());
            ensure!(
                !commands.is_empty(),
                "the destination cannot keep up with the clients' writes"
            );
            let wanted = rest.end - rest.start;
            assert!(commands.len() as u64 <= wanted, "the log returned more than the range");
            for (command, index) in commands.into_iter().zip(&mut rest) {
                if decode(command.clone()).is_ok_and(|decoded| is_backed_up(&decoded)) {
                    ensure!(command.len() <= PEER_MESSAGE_BYTES, "entry {index} is too long");
                    encoder.push(index, &command);
                }
            }
            Ok(Some(encoder.take()))
        };
        let name = history.log(span, encoding.layers());
        self.put_encoded(&name, encoding, &mut from_fn(|| next().transpose()))
    }

    /// While an export lasts, the database cannot reuse its space. So the snapshot goes to a local
    /// file first, if that leaves room for the database to be written once more.
    pub(super) fn put_snapshot(
        &self,
        history: History,
        encoding: &Encoding,
        position: Position,
        export: Export,
    ) -> Result<Snapshot> {
        let name = history.snapshot(position, encoding.layers());
        // Without a time it counts as old, so another one follows when the clock is trusted.
        let taken_millis = self.source.trusted_time().unwrap_or(0);
        let mut exported =
            Exported { writer: self, export: Some(export), bytes: 0, sha256: String::new() };
        let first = exported.piece()?.context("the snapshot is empty")?;
        let fits = spare_bytes(rustix::fs::fstatvfs(self.folder.handle())?) / 3 >= exported.bytes;
        let mut pieces = once(Ok(first)).chain(from_fn(|| exported.piece().transpose()));
        if fits {
            let mut file = self.folder.create_unnamed()?;
            for (piece, number) in pieces.zip(1_usize..) {
                file.write_all(&piece?)?;
                if number.is_multiple_of(SYNC_PIECES) {
                    file.sync_data()?;
                }
            }
            file.rewind()?;
            let next = || {
                ensure!(!self.is_stopping(), "the member is stopping");
                let mut piece = Vec::with_capacity(PIECE_BYTES as usize);
                let read = (&file).take(PIECE_BYTES).read_to_end(&mut piece)?;
                Ok((read > 0).then(|| piece.into()))
            };
            self.put_encoded(&name, encoding, &mut from_fn(|| next().transpose()))?;
        } else {
            self.put_encoded(&name, encoding, &mut pieces)?;
        }
        assert!(exported.export.is_none(), "a snapshot was stored without its checksum");
        self.state().counts.snapshots += 1;
        let (revision, size) = (position.revision, humanize_bytes(exported.bytes));
        self.source
            .record(format!("saved a snapshot of revision {revision} ({size}) to the backup"));
        Ok(Snapshot { position, taken_millis, sha256: exported.sha256, gap_from: None })
    }
}

struct Exported<'a> {
    writer: &'a Writer,
    /// `None` after the last piece, which releases the view of the database.
    export: Option<Export>,
    /// The size of the file, from the first piece on.
    bytes: u64,
    sha256: String,
}

impl Exported<'_> {
    fn piece(&mut self) -> Result<Option<Bytes>> {
        while let Some(export) = &mut self.export {
            ensure!(!self.writer.is_stopping(), "the member is stopping");
            self.writer.note_progress();
            match export().context("cannot read the state for a snapshot")? {
                Piece::Measuring => {}
                Piece::Bytes { bytes, remaining } => {
                    self.bytes = self.bytes.max(bytes.len() as u64 + remaining);
                    return Ok(Some(bytes));
                }
                Piece::Checksum(checksum) => {
                    (self.export, self.sha256) = (None, hex(&checksum));
                    return Ok(Some(checksum));
                }
            }
        }
        Ok(None)
    }
}
