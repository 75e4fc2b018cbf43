//! Fetches files, stores strings in the browser, and sends messages to an embedding page.

use std::cell::Cell;

use coracle_api::console::DEMO_TOKEN_HEADER;
use js_sys::{Function, Promise, Reflect};
use serde::Deserialize;
use serde_json::json;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{AbortSignal, RequestInit, Response};

use super::{Listener, root, window};
use crate::strings::classroom as text;

/// The timeout for fetching a file.
const FETCH_TIMEOUT_MS: u32 = 20_000;
/// The function of `www/boot.js` that converts lessons from other sites.
const READ_LESSON_FN: &str = "readLesson";
/// The function of `www/frame.js` that reports a finished step to the embedding page.
const NOTIFY_PARENT_FN: &str = "tellFrame";

/// Whether the site is embedded in a frame, and uses the embedded layout.
pub(crate) fn is_embedded() -> bool {
    root().has_attribute("data-embed")
}

/// Whether this tab has opened the console of `coracle demo`.
pub fn is_in_demo() -> bool {
    stored_in_session(DEMO_TOKEN_HEADER).is_some()
}

/// The hash of the site's files (`xtask/src/offline.rs`).
pub fn release_hash() -> String {
    let element = root().query_selector("meta[name=coracle-release]").ok().flatten();
    element.and_then(|element| element.get_attribute("content")).unwrap_or_default()
}

/// The URL of a page of the manual, if this site contains it (`xtask/src/manual.rs`).
pub(crate) fn manual_url(page: &str) -> Option<String> {
    let element = root().query_selector("meta[name=coracle-manual]").ok().flatten()?;
    let directory = element.get_attribute("content").filter(|it| !it.is_empty())?;
    Some(format!("{directory}/{page}"))
}

pub fn reload() {
    let _ = window().location().reload();
}

/// Fetches a text file. The error is a message for the visitor.
pub(crate) async fn fetch(address: &str) -> Result<String, String> {
    // `www/first-picture.js` may have prefetched the file.
    let fetched = Reflect::get(&window(), &"fetched".into()).unwrap_or_default();
    if let Some(text) = Reflect::get(&fetched, &address.into()).ok().and_then(|it| it.as_string()) {
        return Ok(text);
    }
    let options = RequestInit::new();
    options.set_signal(Some(&AbortSignal::timeout_with_u32(FETCH_TIMEOUT_MS)));
    let result = JsFuture::from(window().fetch_with_str_and_init(address, &options));
    let response = result.await.and_then(|it| it.dyn_into::<Response>());
    let response = response.map_err(|_| text::unreachable(address))?;
    if !response.ok() {
        return Err(text::not_found(address));
    }
    let body = match response.text() {
        Ok(text) => JsFuture::from(text).await,
        Err(error) => Err(error),
    };
    body.ok().and_then(|it| it.as_string()).ok_or_else(|| text::unreachable(address))
}

/// Converts a lesson from Markdown to JSON. The error is a message for the visitor.
pub(crate) async fn read_lesson(markdown: &str) -> Result<String, String> {
    call_boot_function(READ_LESSON_FN, markdown, "")
        .await
        .map_err(|_| text::PARSER_LOAD_FAILED.to_owned())
}

/// Defines the custom element `space-time` of `www/diagram.js`. The error is a message for the
/// visitor.
pub(crate) async fn define_diagram() -> Result<(), String> {
    call_script("diagram", "").await.map(drop)
}

/// The result of [`filter`]. The script returns the fields as a list, in this order.
#[derive(Deserialize)]
pub(crate) struct FilterOutput {
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    /// `None` while the last program waits for more input.
    pub(crate) code: Option<i32>,
}

/// Pipes `input` through programs of `www/filters.js`, each given as its argument list. The error
/// is a message for the visitor.
pub(crate) async fn filter(
    programs: &[Vec<String>],
    input: &str,
    is_complete: bool,
) -> Result<FilterOutput, String> {
    let request = json!([programs, input, is_complete]).to_string();
    let result = call_script("filters", &request).await?;
    serde_json::from_str(&result).map_err(|error| error.to_string())
}

/// Loads a script of the site, and calls its default export. The error is a message for the
/// visitor.
async fn call_script(name: &str, argument: &str) -> Result<String, String> {
    call_boot_function("callScript", name, argument)
        .await
        .map_err(|_| text::unreachable(&format!("{name}.js")))
}

/// Calls a function of `www/boot.js`.
async fn call_boot_function(name: &str, first: &str, second: &str) -> Result<String, JsValue> {
    let function: Function = Reflect::get(&window(), &name.into())?.dyn_into()?;
    let promise: Promise =
        function.call2(&JsValue::NULL, &first.into(), &second.into())?.dyn_into()?;
    CALLS_IN_FLIGHT.set(CALLS_IN_FLIGHT.get() + 1);
    let result = JsFuture::from(promise).await;
    CALLS_IN_FLIGHT.set(CALLS_IN_FLIGHT.get() - 1);
    Ok(result?.as_string().unwrap_or_default())
}

thread_local! {
    /// The number of JavaScript calls in flight.
    static CALLS_IN_FLIGHT: Cell<u32> = const { Cell::new(0) };
}

pub(crate) fn has_calls_in_flight() -> bool {
    CALLS_IN_FLIGHT.get() > 0
}

/// The value of a key in local storage.
pub fn stored(name: &str) -> Option<String> {
    window().local_storage().ok()??.get_item(name).ok()?
}

/// All keys in local storage.
pub(crate) fn stored_keys() -> Vec<String> {
    let Ok(Some(storage)) = window().local_storage() else { return Vec::new() };
    (0..).map_while(|index| storage.key(index).ok()?).collect()
}

/// Writes a key to local storage. Returns false if storage is blocked or full.
pub fn store(name: &str, text: &str) -> bool {
    let storage = window().local_storage().ok().flatten();
    storage.is_some_and(|storage| storage.set_item(name, text).is_ok())
}

/// The value of a key in this tab's session storage.
pub fn stored_in_session(name: &str) -> Option<String> {
    window().session_storage().ok()??.get_item(name).ok()?
}

/// Sets or removes a key in session storage. If the storage is blocked or full, returns false and
/// leaves no outdated value.
pub fn store_in_session(name: &str, text: Option<&str>) -> bool {
    let Ok(Some(storage)) = window().session_storage() else { return false };
    storage.remove_item(name).is_ok()
        && text.is_none_or(|text| storage.set_item(name, text).is_ok())
}

/// Calls back when another tab may have changed local storage. A page in the back/forward cache
/// misses `storage` events, so this also calls back when the page is shown.
pub fn on_storage_change(callback: impl Fn() + Clone + 'static) -> [Listener; 2] {
    ["storage", "pageshow"].map(|event| {
        let callback = callback.clone();
        Listener::new(window().into(), event, move |_| callback())
    })
}

/// Asks a yes-or-no question in a modal dialog.
pub fn confirm(question: &str) -> bool {
    window().confirm_with_message(question).unwrap_or(false)
}

/// Reports a finished step to the embedding page, if that page has access.
pub(crate) fn notify_parent(lesson: &str, step: &str) {
    // The function exists only in pages that were opened with `?embed`.
    let notify =
        Reflect::get(&window(), &NOTIFY_PARENT_FN.into()).map(|it| it.dyn_into::<Function>());
    if let Ok(Ok(notify)) = notify {
        let _ = notify.call2(&JsValue::NULL, &lesson.into(), &step.into());
    }
}
