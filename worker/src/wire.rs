//! The messages between the conductor's worker and a node's worker, and their encoding.

use base64::prelude::{BASE64_STANDARD, Engine};
use js_sys::{Array, Uint8Array};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use wasm_bindgen::{JsCast, JsValue};

use coracle_lab::protocol::DiskImage;
use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{Report, StepInput, StepOutput};

/// Messages up to this size are sent as strings. Most step messages are about 100 bytes, and
/// Chromium posts a string of that size to another worker twice as fast as a buffer.
const TEXT_BYTES_MAX: usize = 1024;
/// The first character of a message that is sent as a string, which distinguishes it from an error
/// message. The rest is base64.
const TEXT_PREFIX: char = '\u{1}';

#[derive(Serialize, Deserialize)]
pub(crate) enum ToNode {
    Boot(WorkerBoot),
    Step(StepInput),
    /// Requests the full content of the disk.
    Image,
    #[serde(rename = "Look")]
    Query(Query),
}

/// The first message to a node's worker. Sending it again replaces the worker's node and disk.
#[derive(Serialize, Deserialize)]
pub(crate) struct WorkerBoot {
    /// The disk's directory in the browser's file system, or `None` for an in-memory disk.
    pub(crate) folder: Option<String>,
    /// The content to write to the disk; `None` leaves the disk unchanged.
    pub(crate) image: Option<DiskImage>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum FromNode {
    /// The disk is open, and the worker accepts steps.
    Ready,
    Stepped(StepOutput),
    Image(DiskImage),
    #[serde(rename = "Seen")]
    QueryResult(Result<QueryResult, String>),
    /// The worker has failed and accepts no more steps. Contains the reason.
    Died(String),
}

/// Decodes a message. A string without `TEXT_PREFIX` is a fatal error from the sender.
pub(crate) fn decode<T: DeserializeOwned>(message: &JsValue) -> Result<T, String> {
    if let Some(text) = message.as_string() {
        let Some(encoded) = text.strip_prefix(TEXT_PREFIX) else { return Err(text) };
        let bytes = BASE64_STANDARD.decode(encoded).map_err(|error| error.to_string())?;
        return coracle_lab::protocol::decode(&bytes);
    }
    coracle_lab::protocol::decode(
        &message.dyn_ref::<Uint8Array>().ok_or("a message without bytes")?.to_vec(),
    )
}

/// The arguments of `postMessage`.
pub(crate) struct EncodedMessage {
    pub(crate) value: JsValue,
    /// The buffers that are transferred instead of copied.
    pub(crate) transfer_list: Option<Array>,
}

impl EncodedMessage {
    fn buffer(bytes: &[u8]) -> EncodedMessage {
        let array = Uint8Array::from(bytes);
        EncodedMessage { transfer_list: Some(Array::of1(&array.buffer())), value: array.into() }
    }
}

/// Encodes a message for [`decode`].
pub(crate) fn encode<T: Serialize>(message: &T) -> Result<EncodedMessage, String> {
    let bytes = coracle_lab::protocol::encode(message)?;
    if bytes.len() > TEXT_BYTES_MAX {
        return Ok(EncodedMessage::buffer(&bytes));
    }
    let mut text = String::from(TEXT_PREFIX);
    BASE64_STANDARD.encode_string(bytes, &mut text);
    Ok(EncodedMessage { value: text.into(), transfer_list: None })
}

/// Encodes reports for the web UI, always as a buffer, because the web UI treats any string as an
/// error.
pub(crate) fn encode_reports(reports: &[Report]) -> Result<EncodedMessage, String> {
    Ok(EncodedMessage::buffer(&coracle_lab::protocol::encode(&reports)?))
}
