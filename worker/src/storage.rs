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

use crate::opfs::{self, Folder};
use crate::scope;
use coracle_lab::conductor::DiskImage;
use coracle_lab::protocol::{MAX_NODES, NodeNumber, Report, StorageKind, StorageReason};

const LOCK: &str = "coracle";
/// A tab that wants the lock sends this question over a channel with the name of the lock, and the
/// tab that has the lock sends the answer.
const QUESTION: &str = "who has the disks?";
const ANSWER: &str = "I have";
const QUESTION_PAUSE_MS: u32 = 100;
const QUESTIONS_MAX: u32 = 150;
/// How long to wait after an answer, in milliseconds. A page that was just left may have sent it
/// before it ended.
const LOCK_PATIENCE_MS: u32 = 400;
/// Far more than the conductor's text has.
const MEMORY_BYTES_MAX: usize = 1 << 20;

/// The disks of all nodes.
pub(crate) enum Storage {
    Browser(Disks),
    /// In memory, for this reason.
    Memory(StorageReason),
}

/// The laboratory's folder in the browser's file system, locked against other tabs.
#[derive(Clone)]
pub(crate) struct Disks {
    site: Folder,
    memory: Rc<Memory>,
}

impl Storage {
    /// Opens the browser's file system if possible. With `steal`, takes it from another tab. Calls
    /// `lost` when another tab takes it.
    pub(crate) async fn open(steal: bool, lost: impl FnOnce() + 'static) -> Storage {
        let refused = |error| Storage::Memory(StorageReason::Refused(scope::text(&error)));
        match lock(steal, lost).await {
            Ok(true) => {}
            Ok(false) => return Storage::Memory(StorageReason::OtherTab),
            Err(error) => return refused(error),
        }
        Disks::open().await.map_or_else(refused, Storage::Browser)
    }

    /// The report for the page, if the visitor wants this kind of storage.
    pub(crate) fn report(&self, wanted: StorageKind) -> Report {
        Report::Storage(match (wanted, self) {
            (StorageKind::Memory, _) => StorageReason::Asked,
            (StorageKind::Browser, Storage::Browser(_)) => StorageReason::Browser,
            (StorageKind::Browser, Storage::Memory(reason)) => reason.clone(),
        })
    }
}

/// Gets the lock of the file system, and keeps it until this worker ends. Returns false if another
/// tab has the lock. Uses reflection, because the bindings for this interface are unstable.
async fn lock(steal: bool, lost: impl FnOnce() + 'static) -> Result<bool, JsValue> {
    let locks = Reflect::get(&scope::worker().navigator(), &"locks".into())?;
    if locks.is_undefined() {
        return Err(JsValue::from_str("it offers no locks"));
    }
    let (options, patience) = (Object::new(), AbortController::new()?);
    match steal {
        true => Reflect::set(&options, &"steal".into(), &JsValue::TRUE)?,
        false => Reflect::set(&options, &"signal".into(), &patience.signal())?,
    };
    let channel = BroadcastChannel::new(LOCK)?;
    // Receives the result of the request.
    let (asker, mut outcome) = oneshot::channel();
    let asker = Rc::new(Cell::new(Some(asker)));
    let (waiting, holder) = (asker.clone(), channel.clone());
    let hold = Closure::once_into_js(move |_lock: JsValue| {
        answer_askers(&holder);
        waiting.take().map(|asker| asker.send(Ok(())));
        // This promise never settles, so the lock is kept.
        Promise::new(&mut |_, _| ())
    });
    let request: Function = Reflect::get(&locks, &"request".into())?.dyn_into()?;
    let held: Promise = request.call3(&locks, &LOCK.into(), &options, &hold)?.dyn_into()?;
    let closing = channel.clone();
    // This promise fails if the request is aborted, if the browser permits no locks, and if another
    // tab takes the lock.
    wasm_bindgen_futures::spawn_local(async move {
        let reason = JsFuture::from(held).await.err().unwrap_or_default();
        closing.close();
        match asker.take() {
            Some(asker) => drop(asker.send(Err(reason))),
            None => lost(),
        }
    });
    if !steal {
        let holder = Box::pin(wait_for_holder(&channel));
        outcome = match select(outcome, holder).await {
            Either::Left((outcome, _)) => return settled(outcome.unwrap_or(Ok(()))),
            Either::Right(((), outcome)) => outcome,
        };
        patience.abort();
    }
    settled(outcome.await.unwrap_or(Ok(())))
}

/// Returns whether the lock was granted; false if another tab has it. Other errors are returned.
fn settled(outcome: Result<(), JsValue>) -> Result<bool, JsValue> {
    match outcome {
        Ok(()) => Ok(true),
        Err(reason) if scope::name(&reason) == "AbortError" => Ok(false),
        Err(reason) => Err(reason),
    }
}

/// Answers other tabs that ask who has the lock.
fn answer_askers(channel: &BroadcastChannel) {
    let answering = channel.clone();
    let answer = Closure::<dyn FnMut(_)>::new(move |event: MessageEvent| {
        if event.data() == QUESTION {
            // If the channel is closed, this worker no longer has the lock.
            let _ = answering.post_message(&ANSWER.into());
        }
    });
    channel.set_onmessage(Some(answer.as_ref().unchecked_ref()));
    answer.forget();
}

/// Waits until another tab that has the lock answers, or until none has answered for some time.
/// After a reload, the worker of the previous page may still have the lock for a short time; it
/// does not answer.
async fn wait_for_holder(channel: &BroadcastChannel) {
    let is_answered = Rc::new(Cell::new(false));
    let answered = is_answered.clone();
    let hear = Closure::<dyn FnMut(_)>::new(move |event: MessageEvent| {
        answered.set(answered.get() || event.data() == ANSWER);
    });
    channel.set_onmessage(Some(hear.as_ref().unchecked_ref()));
    for _ in 0..QUESTIONS_MAX {
        if channel.post_message(&QUESTION.into()).is_err() {
            // The channel was closed because the request for the lock has ended.
            return;
        }
        TimeoutFuture::new(QUESTION_PAUSE_MS).await;
        if is_answered.get() {
            TimeoutFuture::new(LOCK_PATIENCE_MS).await;
            return;
        }
    }
}

impl Disks {
    async fn open() -> Result<Disks, JsValue> {
        let site = opfs::site().await?;
        let memory = Memory::open(&site).await?;
        Ok(Disks { site, memory: Rc::new(memory) })
    }

    /// The folder of a node's disk.
    pub(crate) fn folder(node: NodeNumber) -> String {
        format!("node-{node}")
    }

    /// Deletes a node's disk.
    pub(crate) async fn discard(&self, node: NodeNumber) -> Result<(), JsValue> {
        self.site.remove(&Disks::folder(node)).await
    }

    /// The content of all disks, while no node runs.
    pub(crate) async fn images(&self) -> Result<BTreeMap<NodeNumber, DiskImage>, JsValue> {
        let images = try_join_all((1..=MAX_NODES).map(|node| async move {
            Ok::<_, JsValue>(self.image(node).await?.map(|image| (node, image)))
        }));
        Ok(images.await?.into_iter().flatten().collect())
    }

    /// The content of a node's disk, if it exists.
    async fn image(&self, node: NodeNumber) -> Result<Option<DiskImage>, JsValue> {
        let folder = match self.site.folder(&Disks::folder(node), false).await {
            Err(error) if scope::name(&error) == "NotFoundError" => return Ok(None),
            folder => folder?,
        };
        let mut image = DiskImage::new();
        let mut index = 0;
        while let Some(file) = folder.read(&index.to_string()).await? {
            if let Some((name, data)) = opfs::split(&file) {
                image.insert(name, data.to_vec());
            }
            index += 1;
        }
        Ok(Some(image))
    }

    /// Whether the browser has removed or emptied the files. Asking also uses them, which matters
    /// in Chromium's private windows: these drop a file system that was idle for ten minutes.
    pub(crate) async fn have_vanished(&self) -> bool {
        self.site.lacks("memory-0").await
            || self.memory.is_written.get() && self.remembered().is_none()
    }

    /// The text that the conductor stored last.
    pub(crate) fn remembered(&self) -> Option<String> {
        self.memory.read()
    }

    pub(crate) fn remember(&self, text: &str) -> Result<(), JsValue> {
        self.memory.write(text)
    }

    /// Closes the files, so that another tab can open them.
    pub(crate) fn close(&self) {
        self.memory.copies.iter().for_each(FileSystemSyncAccessHandle::close);
    }
}

/// A text in two files that are written alternately, so that one of them is always complete.
///
/// ```text
/// CRC-32C of the rest (4) | number of the write (8) | text
/// ```
struct Memory {
    copies: [FileSystemSyncAccessHandle; 2],
    is_written: Cell<bool>,
}

impl Memory {
    async fn open(site: &Folder) -> Result<Memory, JsValue> {
        let gone = || JsValue::from_str("a file vanished while it was created");
        let first = site.open("memory-0", true).await?.ok_or_else(gone)?;
        let second = site.open("memory-1", true).await?.ok_or_else(gone)?;
        Ok(Memory { copies: [first, second], is_written: Cell::new(false) })
    }

    fn read(&self) -> Option<String> {
        self.newest().map(|(_, text)| text)
    }

    fn newest(&self) -> Option<(u64, String)> {
        self.copies.iter().filter_map(|copy| whole(copy).ok()?).max_by_key(|(number, _)| *number)
    }

    fn write(&self, text: &str) -> Result<(), JsValue> {
        let number = self.newest().map_or(0, |(number, _)| number + 1);
        let mut tail = number.to_le_bytes().to_vec();
        tail.extend_from_slice(text.as_bytes());
        let mut bytes = crc32c::crc32c(&tail).to_le_bytes().to_vec();
        bytes.extend_from_slice(&tail);
        let copy = &self.copies[usize::from(number % 2 == 1)];
        copy.truncate_with_u32(0)?;
        copy.write_with_u8_array_and_options(&bytes, &start())?;
        self.is_written.set(true);
        copy.flush()
    }
}

/// The number and the text of a copy, if it is complete.
fn whole(copy: &FileSystemSyncAccessHandle) -> Result<Option<(u64, String)>, JsValue> {
    let mut bytes = vec![0; (opfs::size(copy)? as usize).min(MEMORY_BYTES_MAX)];
    copy.read_with_u8_array_and_options(&mut bytes, &start())?;
    let parse = || {
        let (sum, tail) = bytes.split_first_chunk::<4>()?;
        let (number, text) = tail.split_first_chunk::<8>()?;
        let intact = crc32c::crc32c(tail) == u32::from_le_bytes(*sum);
        let text = String::from_utf8(text.to_vec()).ok()?;
        intact.then(|| (u64::from_le_bytes(*number), text))
    };
    Ok(parse())
}

/// From the first byte on, wherever the handle was before.
fn start() -> FileSystemReadWriteOptions {
    let options = FileSystemReadWriteOptions::new();
    options.set_at(0.0);
    options
}
