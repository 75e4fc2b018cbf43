//! Converts between Rust and JavaScript values.

use js_sys::Error;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_wasm_bindgen::Serializer;
use wasm_bindgen::prelude::*;

/// Converts a value to plain JavaScript data, like that from `JSON.parse`.
pub(super) fn to_js(value: &impl Serialize) -> Result<JsValue, String> {
    value.serialize(&Serializer::json_compatible()).map_err(|error| error.to_string())
}

/// Converts plain JavaScript data (no functions) to JSON. `undefined` becomes `null`.
pub(super) fn from_js(value: JsValue) -> Result<Value, String> {
    let value = serde_wasm_bindgen::from_value(value);
    value.map_err(|error| format!("this is not plain data: {error}"))
}

/// Converts an object of options. Missing and `undefined` options get their defaults.
pub(super) fn options<T: Default + for<'de> Deserialize<'de>>(value: JsValue) -> Result<T, String> {
    match from_js(value)? {
        Value::Null => Ok(T::default()),
        Value::Object(mut given) => {
            given.retain(|_, value| !value.is_null());
            // serde-wasm-bindgen ignores unknown properties of a struct; serde_json reports them.
            serde_json::from_value(Value::Object(given)).map_err(|error| error.to_string())
        }
        other => Err(format!("{other} is not an object")),
    }
}

/// Returns the message of a thrown error.
pub(super) fn error_message(error: &JsValue) -> String {
    match error.dyn_ref::<Error>() {
        Some(error) => error.message().into(),
        None => error.as_string().unwrap_or_else(|| "the function failed".to_owned()),
    }
}
