//! Uploads one log or one snapshot.

use std::io::{Read, Seek, Write};
use std::iter::{from_fn, once};

use anyhow::{Context, Result, ensure};
use base16ct::lower::encode_string as hex;
use bytes::Bytes;
use coracle_api::humanize::humanize_bytes;
use coracle_core::apply::decode;
use coracle_core::limits::PEER_MESSAGE_BYTES;
use coracle_core::snapshot::ExportStep;
use coracle_core::timeline::is_backed_up;

use super::{Export, Writer};
use crate::destination::{Chunks, spare_bytes};
use crate::encoding::Encoding;
use crate::format::{Generation, Position, Snapshot, Span};
use crate::log_file::Encoder;

/// The size of each read from the spooled snapshot.
const CHUNK_BYTES: u64 = 1 << 20;
/// The spooled snapshot is fsynced after this many chunks, so that the member's WAL never waits for
/// the OS to flush gigabytes.
const CHUNKS_PER_SYNC: usize = 16;

impl Writer {
    pub(super) fn put(&self, name: &str, chunks: Chunks<'_>) -> Result<()> {
        let mut bytes = 0;
        let mut counted = chunks.inspect(|chunk| {
            bytes += chunk.as_ref().map_or(0, Bytes::len) as u64;
            self.record_progress();
        });
        self.destination.put(name, &mut counted)?;
        self.state().counts.bytes += bytes;
        Ok(())
    }

    /// Encodes and uploads a file. The destination never receives the plaintext of an encrypted
    /// file, not even for staging.
    fn put_encoded(&self, name: &str, encoding: &Encoding, chunks: Chunks<'_>) -> Result<()> {
        self.put(name, &mut encoding.encode(chunks)?)
    }

    pub(super) fn put_log(
        &self,
        generation: Generation,
        encoding: &Encoding,
        span: Span,
    ) -> Result<()> {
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
        let name = generation.log_path(span, encoding.layers());
        self.put_encoded(&name, encoding, &mut from_fn(|| next().transpose()))
    }

    /// Uploads a snapshot. The database cannot reuse its free space during an export, so the
    /// snapshot is first spooled to a local file, if that leaves room for another copy of the
    /// database.
    pub(super) fn put_snapshot(
        &self,
        generation: Generation,
        encoding: &Encoding,
        position: Position,
        export: Export,
    ) -> Result<Snapshot> {
        let name = generation.snapshot_path(position, encoding.layers());
        // Without a trusted clock, use timestamp 0. The snapshot then looks old, so a new one is
        // taken once the clock is trusted.
        let taken_millis = self.source.trusted_time().unwrap_or(0);
        let mut exported =
            SnapshotExport { writer: self, export: Some(export), bytes: 0, sha256: String::new() };
        let first = exported.next_chunk()?.context("the snapshot is empty")?;
        let fits = spare_bytes(rustix::fs::fstatvfs(self.dir.handle())?) / 3 >= exported.bytes;
        let mut chunks = once(Ok(first)).chain(from_fn(|| exported.next_chunk().transpose()));
        if fits {
            let mut file = self.dir.create_unnamed()?;
            for (chunk, number) in chunks.zip(1_usize..) {
                file.write_all(&chunk?)?;
                if number.is_multiple_of(CHUNKS_PER_SYNC) {
                    file.sync_data()?;
                }
            }
            file.rewind()?;
            let next = || {
                ensure!(!self.is_stopping(), "the member is stopping");
                let mut chunk = Vec::with_capacity(CHUNK_BYTES as usize);
                let read = (&file).take(CHUNK_BYTES).read_to_end(&mut chunk)?;
                Ok((read > 0).then(|| chunk.into()))
            };
            self.put_encoded(&name, encoding, &mut from_fn(|| next().transpose()))?;
        } else {
            self.put_encoded(&name, encoding, &mut chunks)?;
        }
        assert!(exported.export.is_none(), "a snapshot was stored without its checksum");
        self.state().counts.snapshots += 1;
        let (revision, size) = (position.revision, humanize_bytes(exported.bytes));
        self.source.record_in_journal(format!(
            "saved a snapshot of revision {revision} ({size}) to the backup"
        ));
        Ok(Snapshot { position, taken_millis, sha256: exported.sha256, gap_from: None })
    }
}

struct SnapshotExport<'a> {
    writer: &'a Writer,
    /// The export in progress. Dropped after the last chunk, which releases the view of the
    /// database.
    export: Option<Export>,
    /// The total size of the snapshot, known once the first chunk has been read.
    bytes: u64,
    sha256: String,
}

impl SnapshotExport<'_> {
    fn next_chunk(&mut self) -> Result<Option<Bytes>> {
        while let Some(export) = &mut self.export {
            ensure!(!self.writer.is_stopping(), "the member is stopping");
            self.writer.record_progress();
            match export().context("cannot read the state for a snapshot")? {
                ExportStep::Measuring => {}
                ExportStep::Bytes { bytes, remaining } => {
                    self.bytes = self.bytes.max(bytes.len() as u64 + remaining);
                    return Ok(Some(bytes));
                }
                ExportStep::Checksum(checksum) => {
                    (self.export, self.sha256) = (None, hex(&checksum));
                    return Ok(Some(checksum));
                }
            }
        }
        Ok(None)
    }
}
