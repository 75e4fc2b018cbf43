//! Builds the index from the stored changes when a store is opened.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, Scope, ScopedJoinHandle};

use prost::Message;

use super::index::Index;
use super::key_index::Generation;
use super::load_buffer::LoadBuffer;
use super::revision::Revision;
use super::staging::staged_after;
use super::store::decode_revision;
use crate::backend::{Bucket, Contents};
use crate::error::Fatal;

/// The fields of a stored `mvccpb.KeyValue` that the index needs. Decoding into this type skips the
/// value.
#[derive(Clone, PartialEq, Message)]
pub(super) struct IndexedFields {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) key: Vec<u8>,
    #[prost(int64, tag = "2")]
    create_revision: i64,
    #[prost(int64, tag = "4")]
    version: i64,
    #[prost(int64, tag = "6")]
    lease: i64,
}

impl IndexedFields {
    /// Replaces the fields with those of `stored`, the value of `change`.
    pub(super) fn read(&mut self, change: Revision, stored: &[u8]) -> Result<Generation, Fatal> {
        self.clear();
        self.merge(stored).map_err(|error| {
            Fatal::Backend(format!("the value of {change} is corrupt: {error}"))
        })?;
        let IndexedFields { create_revision: created, version, lease, .. } = *self;
        Ok(match change.is_tombstone() {
            true => Generation::default(),
            false => Generation { created, version, lease },
        })
    }
}

/// Builds the index from the key bucket. Also returns the newest revision, if any.
pub(super) fn build_index(contents: &dyn Contents) -> Result<(Index, Option<Revision>), Fatal> {
    let last_visible = staged_after(contents)?.unwrap_or(i64::MAX);
    thread::scope(|scope| {
        let mut builder = Builder::default();
        let (mut changes, mut newest) = (LoadBuffer::default(), None);
        let mut kv = IndexedFields::default();
        contents.visit(Bucket::Key, &mut |stored_key, stored| {
            let change = decode_revision(stored_key)?;
            if change.main > last_visible {
                return Ok(());
            }
            let generation = kv.read(change, stored)?;
            changes.add(&kv.key, change, generation);
            newest = Some(change);
            if changes.is_full() {
                builder.add(std::mem::take(&mut changes), scope);
            }
            Ok(())
        })?;
        Ok((builder.finish(changes), newest))
    })
}

/// Adds changes to an index, in a second thread if there are many and the platform has threads:
/// sorting them takes as long as reading them.
#[derive(Default)]
struct Builder<'scope> {
    index: Index,
    tried_spawn: bool,
    worker: Option<(SyncSender<LoadBuffer>, ScopedJoinHandle<'scope, Index>)>,
}

impl<'scope> Builder<'scope> {
    fn add(&mut self, mut changes: LoadBuffer, scope: &'scope Scope<'scope, '_>) {
        if !self.tried_spawn {
            self.tried_spawn = true;
            let (sender, receiver) = sync_channel(1);
            let spawned = thread::Builder::new()
                .name("index".to_owned())
                .spawn_scoped(scope, move || index_from_buffers(receiver));
            self.worker = spawned.ok().map(|thread| (sender, thread));
        }
        match &self.worker {
            // The send fails only if the thread has panicked, which `finish` detects.
            Some((sender, _)) => drop(sender.send(changes)),
            None => changes.drain_into(&mut self.index),
        }
    }

    fn finish(mut self, mut last: LoadBuffer) -> Index {
        if let Some((sender, thread)) = self.worker {
            drop(sender);
            self.index = thread.join().expect("the index is built without a panic");
        }
        last.drain_into(&mut self.index);
        self.index
    }
}

fn index_from_buffers(receiver: Receiver<LoadBuffer>) -> Index {
    let mut index = Index::default();
    for mut changes in receiver {
        changes.drain_into(&mut index);
    }
    index
}
