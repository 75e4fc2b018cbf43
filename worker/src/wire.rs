//! What the conductor's worker and a node's say to each other: bytes, in buffers that move.

use js_sys::{Array, Uint8Array};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use wasm_bindgen::{JsCast, JsValue};

use coracle_lab::conductor::DiskImage;
use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{StepInput, StepOutput};

#[derive(Serialize, Deserialize)]
pub(crate) enum ToNode {
    Boot(Boot),
    Step(StepInput),
    /// Asks for everything on the disk.
    Image,
    Look(Look),
}

/// The first thing that a node's worker is told.
#[derive(Serialize, Deserialize)]
pub(crate) struct Boot {
    /// The folder of its disk in the browser's file system; `None` is a disk in memory.
    pub(crate) folder: Option<String>,
    /// What the disk shall hold; `None` leaves it as it is.
    pub(crate) image: Option<DiskImage>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum FromNode {
    /// Its disk is open: it takes steps now.
    Ready,
    Stepped(StepOutput),
    Image(DiskImage),
    Seen(Result<Seen, String>),
    /// It takes no further step; the sentence says why.
    Died(String),
}

/// A message; a text instead of one is a worker's cry for help.
pub(crate) fn read<T: DeserializeOwned>(message: &JsValue) -> Result<T, String> {
    if let Some(text) = message.as_string() {
        return Err(text);
    }
    coracle_lab::decode(&message.dyn_ref::<Uint8Array>().ok_or("a message without bytes")?.to_vec())
}

/// A message as bytes, and the list that says that they move there instead of being copied.
pub(crate) fn write<T: Serialize>(message: &T) -> Result<(Uint8Array, Array), String> {
    let array = Uint8Array::from(coracle_lab::encode(message)?.as_slice());
    let moved = Array::of1(&array.buffer());
    Ok((array, moved))
}
