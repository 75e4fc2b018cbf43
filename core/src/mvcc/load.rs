//! Builds the index from the stored changes when a store is opened.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, Scope, ScopedJoinHandle};

use prost::Message;

use super::index::Index;
use super::key_index::Generation;
use super::revision::Revision;
use super::store::change_of;
use super::unsorted::Unsorted;
use crate::backend::{Bucket, Contents};
use crate::error::Fatal;

/// What the index needs of a stored `mvccpb.KeyValue`. Decoding it into this does not copy the
/// value.
#[derive(Clone, PartialEq, Message)]
struct Indexed {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(int64, tag = "2")]
    create_revision: i64,
    #[prost(int64, tag = "4")]
    version: i64,
    #[prost(int64, tag = "6")]
    lease: i64,
}

/// The index of the key bucket, and the newest revision in it, if there is one.
pub(super) fn index_of(contents: &dyn Contents) -> Result<(Index, Option<Revision>), Fatal> {
    thread::scope(|scope| {
        let mut builder = Builder::default();
        let (mut changes, mut newest) = (Unsorted::default(), None);
        let mut kv = Indexed::default();
        contents.visit(Bucket::Key, &mut |stored_key, stored| {
            let change = change_of(stored_key)?;
            kv.clear();
            kv.merge(stored).map_err(|error| {
                Fatal::Backend(format!("the value of {change} is corrupt: {error}"))
            })?;
            let generation = match change.is_tombstone() {
                true => Generation::default(),
                false => {
                    Generation { created: kv.create_revision, version: kv.version, lease: kv.lease }
                }
            };
            changes.add(&kv.key, change, generation);
            newest = Some(change);
            if changes.is_full() {
                builder.add(std::mem::take(&mut changes), scope);
            }
            Ok(())
        })?;
        Ok((builder.complete(changes), newest))
    })
}

/// Adds changes to an index, in a second thread if there are many and the platform has threads:
/// sorting them takes as long as reading them.
#[derive(Default)]
struct Builder<'scope> {
    index: Index,
    has_tried: bool,
    second: Option<(SyncSender<Unsorted>, ScopedJoinHandle<'scope, Index>)>,
}

impl<'scope> Builder<'scope> {
    fn add(&mut self, mut changes: Unsorted, scope: &'scope Scope<'scope, '_>) {
        if !self.has_tried {
            self.has_tried = true;
            let (sender, receiver) = sync_channel(1);
            let spawned = thread::Builder::new()
                .name("index".to_owned())
                .spawn_scoped(scope, move || collect(receiver));
            self.second = spawned.ok().map(|thread| (sender, thread));
        }
        match &self.second {
            // Fails only if the thread has panicked, which `complete` notices.
            Some((sender, _)) => drop(sender.send(changes)),
            None => changes.move_into(&mut self.index),
        }
    }

    fn complete(mut self, mut last: Unsorted) -> Index {
        if let Some((sender, thread)) = self.second {
            drop(sender);
            self.index = thread.join().expect("the index is built without a panic");
        }
        last.move_into(&mut self.index);
        self.index
    }
}

fn collect(receiver: Receiver<Unsorted>) -> Index {
    let mut index = Index::default();
    for mut changes in receiver {
        changes.move_into(&mut index);
    }
    index
}
