//! What the conductor's worker and a node's say to each other, and how it is encoded.

use base64::prelude::{BASE64_STANDARD, Engine};
use js_sys::{Array, Uint8Array};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use wasm_bindgen::{JsCast, JsValue};

use coracle_lab::conductor::DiskImage;
use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{Report, StepInput, StepOutput};

/// Messages up to this size are sent as text. Most steps have about 100 bytes, and Chromium passes
/// such a text to another worker in half the time of a buffer.
const TEXT_BYTES_MAX: usize = 1024;
/// Begins such a text, and no text of an error. The rest is base64.
const TEXT_MARK: char = '\u{1}';

#[derive(Serialize, Deserialize)]
pub(crate) enum ToNode {
    Boot(Boot),
    Step(StepInput),
    /// Asks for everything on the disk.
    Image,
    Look(Look),
}

/// The first thing that a node's worker is told. A further one replaces its node and its disk.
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

/// Decodes a message. A text without the mark is an error that has ended its sender.
pub(crate) fn read<T: DeserializeOwned>(message: &JsValue) -> Result<T, String> {
    if let Some(text) = message.as_string() {
        let Some(encoded) = text.strip_prefix(TEXT_MARK) else { return Err(text) };
        let bytes = BASE64_STANDARD.decode(encoded).map_err(|error| error.to_string())?;
        return coracle_lab::decode(&bytes);
    }
    coracle_lab::decode(&message.dyn_ref::<Uint8Array>().ok_or("a message without bytes")?.to_vec())
}

/// The arguments of `postMessage`.
pub(crate) struct Encoded {
    pub(crate) value: JsValue,
    /// The buffers that are moved instead of copied.
    pub(crate) moved: Option<Array>,
}

impl Encoded {
    fn buffer(bytes: &[u8]) -> Encoded {
        let array = Uint8Array::from(bytes);
        Encoded { moved: Some(Array::of1(&array.buffer())), value: array.into() }
    }
}

/// Encodes a message for [`read`].
pub(crate) fn write<T: Serialize>(message: &T) -> Result<Encoded, String> {
    let bytes = coracle_lab::encode(message)?;
    if bytes.len() > TEXT_BYTES_MAX {
        return Ok(Encoded::buffer(&bytes));
    }
    let mut text = String::from(TEXT_MARK);
    BASE64_STANDARD.encode_string(bytes, &mut text);
    Ok(Encoded { value: text.into(), moved: None })
}

/// Encodes reports for the page, which takes every text for an error.
pub(crate) fn write_reports(reports: &[Report]) -> Result<Encoded, String> {
    Ok(Encoded::buffer(&coracle_lab::encode(&reports)?))
}
