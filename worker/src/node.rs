//! A node's worker: runs the node's steps when the conductor requests them.

use std::cell::RefCell;
use std::sync::Arc;

use coracle_core::platform::{Disk, MemoryDisk};
use wasm_bindgen_futures::spawn_local;

use crate::opfs::OpfsDisk;
use crate::scope;
use crate::wire::{self, FromNode, ToNode, WorkerBoot};
use coracle_lab::node::NodeProcess;
use coracle_lab::protocol::{DiskImage, StepInput};

const NO_DISK: &str = "it was asked for something before it had a disk";

thread_local! {
    static PROCESS: RefCell<Option<NodeProcess>> = const { RefCell::new(None) };
    /// The node's disk. It is stored outside `PROCESS`, because the conductor fetches the content
    /// of an in-memory disk even after a panic.
    static DISK: RefCell<Option<Storage>> = const { RefCell::new(None) };
}

#[derive(Clone)]
enum Storage {
    Memory(MemoryDisk),
    Browser(OpfsDisk),
}

impl Storage {
    fn disk(&self) -> Arc<dyn Disk> {
        match self {
            Storage::Memory(disk) => Arc::new(disk.clone()),
            Storage::Browser(disk) => Arc::new(disk.clone()),
        }
    }
}

pub(crate) fn main() {
    scope::on_panic(|panic| scope::post(&FromNode::Died(format!("it panicked: {panic}"))));
    scope::listen(|message| match wire::decode(&message) {
        Ok(ToNode::Boot(boot)) => spawn_local(async {
            match start(boot).await {
                Ok(()) => scope::post(&FromNode::Ready),
                Err(reason) => scope::post(&FromNode::Died(reason)),
            }
        }),
        Ok(ToNode::Step(input)) => step(input),
        Ok(ToNode::Query(query)) => {
            let result =
                PROCESS.with_borrow(|process| process.as_ref().map(|node| node.query(&query)));
            scope::post(&FromNode::QueryResult(result.unwrap_or_else(|| Err(NO_DISK.to_owned()))));
        }
        Ok(ToNode::Image) => scope::post(&match read_image() {
            Ok(image) => FromNode::Image(image),
            Err(reason) => FromNode::Died(reason),
        }),
        Err(reason) => scope::post(&FromNode::Died(reason)),
    });
}

/// Opens the disk, and creates a process that uses it.
async fn start(boot: WorkerBoot) -> Result<(), String> {
    let storage = match &boot.folder {
        None => Storage::Memory(MemoryDisk::default()),
        Some(dir) => Storage::Browser(OpfsDisk::open(dir).await?),
    };
    let disk = storage.disk();
    if let Some(image) = &boot.image {
        write_image(&*disk, image)
            .map_err(|error| format!("its disk cannot be written: {error}"))?;
    }
    PROCESS.set(Some(NodeProcess::new(disk)));
    DISK.set(Some(storage));
    Ok(())
}

fn step(input: StepInput) {
    let output = PROCESS.with_borrow_mut(|process| process.as_mut().map(|node| node.step(input)));
    let message = match output {
        Some(output) => FromNode::Stepped(output),
        None => FromNode::Died(NO_DISK.to_owned()),
    };
    let low_disk = DISK.with_borrow(|storage| match storage {
        Some(Storage::Browser(disk)) if disk.needs_refill() => Some(disk.clone()),
        _ => None,
    });
    match low_disk {
        None => scope::post(&message),
        // Refill the file pool first, because the next step may create files.
        Some(disk) => spawn_local(async move {
            let _ = disk.refill().await;
            scope::post(&message);
        }),
    }
}

/// Replaces the content of the disk with the image.
fn write_image(disk: &dyn Disk, image: &DiskImage) -> std::io::Result<()> {
    for name in disk.list()? {
        disk.remove(&name)?;
    }
    for (name, bytes) in image.iter() {
        let file = disk.open(name, true)?;
        file.write_at(0, bytes)?;
        file.sync()?;
    }
    Ok(())
}

fn read_image() -> Result<DiskImage, String> {
    let storage = DISK.with_borrow(|storage| storage.clone());
    let disk = storage.ok_or("it has no disk yet")?.disk();
    let read = || -> std::io::Result<DiskImage> {
        let mut image = DiskImage::new();
        for name in disk.list()? {
            let file = disk.open(&name, false)?;
            let length = usize::try_from(file.len()?).map_err(std::io::Error::other)?;
            let mut bytes = vec![0; length];
            file.read_exact_at(0, &mut bytes)?;
            image.insert(name, bytes);
        }
        Ok(image)
    };
    read().map_err(|error| format!("its disk cannot be read: {error}"))
}
