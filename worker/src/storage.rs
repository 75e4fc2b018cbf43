//! Decides where the disks are stored, and which tab may use them.
//!
//! Only one tab uses the browser's file system, because nodes of two tabs would write to the same
//! files. A Web Lock ensures this. Other tabs keep their disks in memory until they take over the
//! lock.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use futures_channel::oneshot;
use futures_util::future::{Either, select, try_join_all};
use gloo_timers::future::TimeoutFuture;
use js_sys::{Function, Object, Promise, Reflect};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{
    AbortController, BroadcastChannel, FileSystemReadWriteOptions, FileSystemSyncAccessHandle,
    MessageEvent,
};

use crate::opfs::{self, Directory};
use crate::scope;
use coracle_lab::protocol::DiskImage;
use coracle_lab::protocol::{MAX_NODES, NodeNumber, Report, StorageKind, StorageReason};

const LOCK_NAME: &str = "coracle";
/// A tab that wants the lock broadcasts this ping on a channel named after the lock, and the tab
/// that holds the lock responds.
const HOLDER_PING: &str = "who has the disks?";
const HOLDER_PONG: &str = "I have";
const PING_INTERVAL_MS: u32 = 100;
const PINGS_MAX: u32 = 150;
/// How long to keep waiting for the lock after its holder has responded, in milliseconds. The
/// response may come from a page that is being unloaded.
const LOCK_GRACE_MS: u32 = 400;
/// The maximum size of the cluster metadata, far more than the conductor writes.
const METADATA_BYTES_MAX: usize = 1 << 20;

/// The disks of all nodes.
pub(crate) enum Storage {
    Browser(Disks),
    /// The disks are in memory. Holds the reason why the browser's file system is not used.
    Memory(StorageReason),
}

/// The laboratory's directory in the browser's file system, locked against other tabs.
#[derive(Clone)]
pub(crate) struct Disks {
    root_dir: Directory,
    metadata: Rc<MetadataStore>,
}

impl Storage {
    /// Opens the browser's file system if possible. With `steal`, takes it from another tab. Calls
    /// `on_stolen` when another tab takes it.
    pub(crate) async fn open(steal: bool, on_stolen: impl FnOnce() + 'static) -> Storage {
        let denied = |error| Storage::Memory(StorageReason::Refused(scope::error_text(&error)));
        match lock(steal, on_stolen).await {
            Ok(true) => {}
            Ok(false) => return Storage::Memory(StorageReason::OtherTab),
            Err(error) => return denied(error),
        }
        Disks::open().await.map_or_else(denied, Storage::Browser)
    }

    /// The storage report for the web UI, given the kind of storage that the user requested.
    pub(crate) fn report(&self, requested: StorageKind) -> Report {
        Report::Storage(match (requested, self) {
            (StorageKind::Memory, _) => StorageReason::Asked,
            (StorageKind::Browser, Storage::Browser(_)) => StorageReason::Browser,
            (StorageKind::Browser, Storage::Memory(reason)) => reason.clone(),
        })
    }
}

/// Acquires the file system's Web Lock, and holds it until this worker exits. Returns false if
/// another tab holds it. Uses reflection, because the Web Locks bindings are unstable.
async fn lock(steal: bool, on_stolen: impl FnOnce() + 'static) -> Result<bool, JsValue> {
    let locks = Reflect::get(&scope::worker().navigator(), &"locks".into())?;
    if locks.is_undefined() {
        return Err(JsValue::from_str("it offers no locks"));
    }
    let (options, abort) = (Object::new(), AbortController::new()?);
    match steal {
        true => Reflect::set(&options, &"steal".into(), &JsValue::TRUE)?,
        false => Reflect::set(&options, &"signal".into(), &abort.signal())?,
    };
    let channel = BroadcastChannel::new(LOCK_NAME)?;
    // This channel delivers the outcome of the lock request.
    let (outcome_sender, mut outcome) = oneshot::channel();
    let outcome_sender = Rc::new(Cell::new(Some(outcome_sender)));
    let (waiting, holder) = (outcome_sender.clone(), channel.clone());
    let hold = Closure::once_into_js(move |_lock: JsValue| {
        respond_to_pings(&holder);
        waiting.take().map(|outcome_sender| outcome_sender.send(Ok(())));
        // This promise never settles, so the lock is kept.
        Promise::new(&mut |_, _| ())
    });
    let request: Function = Reflect::get(&locks, &"request".into())?.dyn_into()?;
    let held: Promise = request.call3(&locks, &LOCK_NAME.into(), &options, &hold)?.dyn_into()?;
    let closing = channel.clone();
    // The `held` promise rejects if the request is aborted, if the browser disallows locks, or if
    // another tab steals the lock.
    wasm_bindgen_futures::spawn_local(async move {
        let reason = JsFuture::from(held).await.err().unwrap_or_default();
        closing.close();
        match outcome_sender.take() {
            Some(outcome_sender) => drop(outcome_sender.send(Err(reason))),
            None => on_stolen(),
        }
    });
    if !steal {
        let holder = Box::pin(wait_for_holder(&channel));
        outcome = match select(outcome, holder).await {
            Either::Left((outcome, _)) => return is_granted(outcome.unwrap_or(Ok(()))),
            Either::Right(((), outcome)) => outcome,
        };
        abort.abort();
    }
    is_granted(outcome.await.unwrap_or(Ok(())))
}

/// Returns whether the lock was granted; false if another tab has it. Other errors are returned.
fn is_granted(outcome: Result<(), JsValue>) -> Result<bool, JsValue> {
    match outcome {
        Ok(()) => Ok(true),
        Err(reason) if scope::error_name(&reason) == "AbortError" => Ok(false),
        Err(reason) => Err(reason),
    }
}

/// Responds to other tabs that ask which tab holds the lock.
fn respond_to_pings(channel: &BroadcastChannel) {
    let responder = channel.clone();
    let response = Closure::<dyn FnMut(_)>::new(move |event: MessageEvent| {
        if event.data() == HOLDER_PING {
            // Ignore the error: the channel is closed only once this worker has lost the lock.
            let _ = responder.post_message(&HOLDER_PONG.into());
        }
    });
    channel.set_onmessage(Some(response.as_ref().unchecked_ref()));
    response.forget();
}

/// Waits until the tab that holds the lock responds, or until a timeout. After a reload, the
/// previous page's worker may still hold the lock briefly, but does not respond.
async fn wait_for_holder(channel: &BroadcastChannel) {
    let has_response = Rc::new(Cell::new(false));
    let responded = has_response.clone();
    let on_message = Closure::<dyn FnMut(_)>::new(move |event: MessageEvent| {
        responded.set(responded.get() || event.data() == HOLDER_PONG);
    });
    channel.set_onmessage(Some(on_message.as_ref().unchecked_ref()));
    for _ in 0..PINGS_MAX {
        if channel.post_message(&HOLDER_PING.into()).is_err() {
            // The channel was closed because the lock request failed or was aborted.
            return;
        }
        TimeoutFuture::new(PING_INTERVAL_MS).await;
        if has_response.get() {
            TimeoutFuture::new(LOCK_GRACE_MS).await;
            return;
        }
    }
}

impl Disks {
    async fn open() -> Result<Disks, JsValue> {
        let root_dir = opfs::root_dir().await?;
        let metadata = MetadataStore::open(&root_dir).await?;
        Ok(Disks { root_dir, metadata: Rc::new(metadata) })
    }

    /// The name of the directory for a node's disk.
    pub(crate) fn dir_name(node: NodeNumber) -> String {
        format!("node-{node}")
    }

    /// Deletes a node's disk.
    pub(crate) async fn discard(&self, node: NodeNumber) -> Result<(), JsValue> {
        self.root_dir.remove(&Disks::dir_name(node)).await
    }

    /// Reads the content of all disks. Call this only while no node is running.
    pub(crate) async fn images(&self) -> Result<BTreeMap<NodeNumber, DiskImage>, JsValue> {
        let images = try_join_all((1..=MAX_NODES).map(|node| async move {
            Ok::<_, JsValue>(self.image(node).await?.map(|image| (node, image)))
        }));
        Ok(images.await?.into_iter().flatten().collect())
    }

    /// The content of a node's disk, if it exists.
    async fn image(&self, node: NodeNumber) -> Result<Option<DiskImage>, JsValue> {
        let dir = match self.root_dir.subdirectory(&Disks::dir_name(node), false).await {
            Err(error) if scope::error_name(&error) == "NotFoundError" => return Ok(None),
            dir => dir?,
        };
        let mut image = DiskImage::new();
        let mut index = 0;
        while let Some(file) = dir.read(&index.to_string()).await? {
            if let Some((name, data)) = opfs::split(&file) {
                image.insert(name, data.to_vec());
            }
            index += 1;
        }
        Ok(Some(image))
    }

    /// Whether the browser has removed or emptied the files. The check also counts as an access,
    /// which matters in Chromium's private windows: they drop a file system that has been idle for
    /// ten minutes.
    pub(crate) async fn were_evicted(&self) -> bool {
        self.root_dir.is_missing("memory-0").await
            || self.metadata.has_been_written.get() && self.load_metadata().is_none()
    }

    /// The cluster metadata that the conductor saved last.
    pub(crate) fn load_metadata(&self) -> Option<String> {
        self.metadata.read()
    }

    pub(crate) fn save_metadata(&self, text: &str) -> Result<(), JsValue> {
        self.metadata.write(text)
    }

    /// Closes the files, so that another tab can open them.
    pub(crate) fn close(&self) {
        self.metadata.copies.iter().for_each(FileSystemSyncAccessHandle::close);
    }
}

/// Stores the cluster metadata in two files that are written alternately, so that one of them is
/// always complete.
///
/// ```text
/// CRC-32C of the rest (4) | number of the write (8) | text
/// ```
struct MetadataStore {
    copies: [FileSystemSyncAccessHandle; 2],
    has_been_written: Cell<bool>,
}

impl MetadataStore {
    async fn open(root_dir: &Directory) -> Result<MetadataStore, JsValue> {
        let gone = || JsValue::from_str("a file vanished while it was created");
        let first = root_dir.open("memory-0", true).await?.ok_or_else(gone)?;
        let second = root_dir.open("memory-1", true).await?.ok_or_else(gone)?;
        Ok(MetadataStore { copies: [first, second], has_been_written: Cell::new(false) })
    }

    fn read(&self) -> Option<String> {
        self.newest().map(|(_, text)| text)
    }

    fn newest(&self) -> Option<(u64, String)> {
        self.copies
            .iter()
            .filter_map(|copy| read_valid_copy(copy).ok()?)
            .max_by_key(|(number, _)| *number)
    }

    fn write(&self, text: &str) -> Result<(), JsValue> {
        let number = self.newest().map_or(0, |(number, _)| number + 1);
        let mut tail = number.to_le_bytes().to_vec();
        tail.extend_from_slice(text.as_bytes());
        let mut bytes = crc32c::crc32c(&tail).to_le_bytes().to_vec();
        bytes.extend_from_slice(&tail);
        let copy = &self.copies[usize::from(number % 2 == 1)];
        copy.truncate_with_u32(0)?;
        copy.write_with_u8_array_and_options(&bytes, &at_start())?;
        self.has_been_written.set(true);
        copy.flush()
    }
}

/// The sequence number and text of one copy of the metadata, if its checksum is valid.
fn read_valid_copy(copy: &FileSystemSyncAccessHandle) -> Result<Option<(u64, String)>, JsValue> {
    let mut bytes = vec![0; (opfs::size(copy)? as usize).min(METADATA_BYTES_MAX)];
    copy.read_with_u8_array_and_options(&mut bytes, &at_start())?;
    let parse = || {
        let (sum, tail) = bytes.split_first_chunk::<4>()?;
        let (number, text) = tail.split_first_chunk::<8>()?;
        let intact = crc32c::crc32c(tail) == u32::from_le_bytes(*sum);
        let text = String::from_utf8(text.to_vec()).ok()?;
        intact.then(|| (u64::from_le_bytes(*number), text))
    };
    Ok(parse())
}

/// Options to read or write at offset 0, regardless of the handle's position.
fn at_start() -> FileSystemReadWriteOptions {
    let options = FileSystemReadWriteOptions::new();
    options.set_at(0.0);
    options
}
