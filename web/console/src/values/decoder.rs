//! Calls the decoders in `www/values`, which the browser loads when the first value is shown.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use wasm_bindgen::prelude::*;

use super::lines::Line;
use crate::error::Error;

#[wasm_bindgen(raw_module = "./values/load.js")]
extern "C" {
    #[wasm_bindgen(catch, js_name = decode)]
    async fn decode_base64(key: &str, value: &str) -> Result<JsValue, JsValue>;
}

#[wasm_bindgen]
extern "C" {
    /// The class `Value` of `www/values/value.js`.
    pub(super) type Decoded;
    /// An iterator that formats each [`Line`] lazily.
    pub(super) type Lines;

    /// The display name of the format.
    #[wasm_bindgen(method, getter)]
    pub(super) fn format(this: &Decoded) -> String;
    /// The comments, tags and anchors of a YAML value.
    #[wasm_bindgen(method, getter = remarks)]
    pub(super) fn annotations(this: &Decoded) -> String;
    #[wasm_bindgen(method, getter = isEmpty)]
    pub(super) fn is_empty(this: &Decoded) -> bool;
    /// Whether the value is text that needs no escaping.
    #[wasm_bindgen(method, getter = isPlain)]
    pub(super) fn is_plain(this: &Decoded) -> bool;
    #[wasm_bindgen(method, getter = isEncrypted)]
    pub(super) fn is_encrypted(this: &Decoded) -> bool;
    /// Whether a decoder has parsed the value into a tree of fields.
    #[wasm_bindgen(method, getter = hasTree)]
    pub(super) fn has_tree(this: &Decoded) -> bool;
    #[wasm_bindgen(method, getter = hasSecrets)]
    pub(super) fn has_secrets(this: &Decoded) -> bool;
    #[wasm_bindgen(method, getter = hasManagedFields)]
    pub(super) fn has_managed_fields(this: &Decoded) -> bool;

    /// Formats the value's tree as lines. Requires `has_tree`. `revision` becomes the
    /// `resourceVersion` of a Kubernetes object.
    #[wasm_bindgen(method)]
    pub(super) fn formatted(
        this: &Decoded,
        shows_secrets: bool,
        shows_managed: bool,
        revision: i64,
    ) -> Lines;
    /// The stored bytes, including secrets. They are escaped unless `is_plain` is set.
    #[wasm_bindgen(method)]
    pub(super) fn text(this: &Decoded, is_plain: bool) -> String;
    /// Diffs the fields. Each side must have a tree or be empty. Returns `None` if they are equal.
    #[wasm_bindgen(method, catch, js_name = changedFields)]
    pub(super) fn changed_fields(
        this: &Decoded,
        now: &Decoded,
        shows_secrets: bool,
        shows_managed: bool,
    ) -> Result<Option<Lines>, JsValue>;
    /// Diffs the stored bytes line by line, including secrets.
    #[wasm_bindgen(method, catch, js_name = changedLines)]
    pub(super) fn changed_lines(this: &Decoded, now: &Decoded) -> Result<Lines, JsValue>;
}

/// Decodes a value. Accepts any bytes, and fails if the scripts cannot be loaded.
pub(super) async fn decode(key: &[u8], value: &[u8]) -> Result<Decoded, Error> {
    let key = BASE64_STANDARD.encode(key);
    let value = BASE64_STANDARD.encode(value);
    Ok(decode_base64(&key, &value).await?.unchecked_into())
}

impl Lines {
    /// Iterates over the lines. If the script throws, the error message becomes a line.
    pub(super) fn read(self) -> impl Iterator<Item = Line> {
        self.unchecked_into::<js_sys::Iterator>().into_iter().map(|line| {
            let line = line.and_then(|line| Ok(serde_wasm_bindgen::from_value(line)?));
            line.unwrap_or_else(|error| Line::plain(Error::from(error).message()))
        })
    }
}
