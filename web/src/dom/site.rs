//! Loads files, stores texts in the browser, and sends messages to the page around this one.

use std::cell::Cell;

use coracle_api::console::DEMO_TOKEN;
use js_sys::{Function, Promise, Reflect};
use serde::Deserialize;
use serde_json::json;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{AbortSignal, RequestInit, Response};

use super::{root, window};
use crate::words::classroom as text;

/// The time limit for loading a file.
const FETCH_MS: u32 = 20_000;
/// The function of `www/boot.js` that converts lessons from other sites.
const READER: &str = "readLesson";
/// The function of `www/frame.js` that reports a finished step to the page around this one.
const TELL_FRAME: &str = "tellFrame";

/// Whether the page is in a frame, and uses the layout for that.
pub(crate) fn is_embedded() -> bool {
    root().has_attribute("data-embed")
}

/// Whether this tab has opened the console of `coracle demo`.
pub fn is_in_demo() -> bool {
    stored_in_tab(DEMO_TOKEN).is_some()
}

/// The hash of the site's files (`xtask/src/offline.rs`).
pub fn release() -> String {
    let element = root().query_selector("meta[name=coracle-release]").ok().flatten();
    element.and_then(|element| element.get_attribute("content")).unwrap_or_default()
}

/// The address of a page of the manual, if this site contains it (`xtask/src/manual.rs`).
pub(crate) fn manual(page: &str) -> Option<String> {
    let element = root().query_selector("meta[name=coracle-manual]").ok().flatten()?;
    let directory = element.get_attribute("content").filter(|it| !it.is_empty())?;
    Some(format!("{directory}/{page}"))
}

pub fn reload() {
    let _ = window().location().reload();
}

/// Loads a text file. An error is a sentence.
pub(crate) async fn fetch(address: &str) -> Result<String, String> {
    // `www/first-picture.js` may have loaded it.
    let fetched = Reflect::get(&window(), &"fetched".into()).unwrap_or_default();
    if let Some(text) = Reflect::get(&fetched, &address.into()).ok().and_then(|it| it.as_string()) {
        return Ok(text);
    }
    let options = RequestInit::new();
    options.set_signal(Some(&AbortSignal::timeout_with_u32(FETCH_MS)));
    let answer = JsFuture::from(window().fetch_with_str_and_init(address, &options));
    let response = answer.await.and_then(|it| it.dyn_into::<Response>());
    let response = response.map_err(|_| text::unreachable(address))?;
    if !response.ok() {
        return Err(text::missing(address));
    }
    let body = match response.text() {
        Ok(text) => JsFuture::from(text).await,
        Err(error) => Err(error),
    };
    body.ok().and_then(|it| it.as_string()).ok_or_else(|| text::unreachable(address))
}

/// Converts a lesson from Markdown to JSON. An error is a sentence.
pub(crate) async fn read_lesson(markdown: &str) -> Result<String, String> {
    call(READER, markdown, "").await.map_err(|_| text::NO_READER.to_owned())
}

/// Defines the element `space-time` of `www/diagram.js`. An error is a sentence.
pub(crate) async fn define_diagram() -> Result<(), String> {
    call_script("diagram", "").await.map(drop)
}

/// The result of [`filter`]. The script returns the fields as a list, in this order.
#[derive(Deserialize)]
pub(crate) struct Filtered {
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    /// `None` while the last program waits for more input.
    pub(crate) code: Option<i32>,
}

/// Passes `input` through programs of `www/filters.js`, each given as its words. An error is a
/// sentence.
pub(crate) async fn filter(
    programs: &[Vec<String>],
    input: &str,
    is_complete: bool,
) -> Result<Filtered, String> {
    let question = json!([programs, input, is_complete]).to_string();
    let answer = call_script("filters", &question).await?;
    serde_json::from_str(&answer).map_err(|error| error.to_string())
}

/// Loads a script of the site, and calls its default export. An error is a sentence.
async fn call_script(name: &str, argument: &str) -> Result<String, String> {
    call("callScript", name, argument).await.map_err(|_| text::unreachable(&format!("{name}.js")))
}

/// Calls a function of `www/boot.js`.
async fn call(name: &str, first: &str, second: &str) -> Result<String, JsValue> {
    let function: Function = Reflect::get(&window(), &name.into())?.dyn_into()?;
    let promise: Promise =
        function.call2(&JsValue::NULL, &first.into(), &second.into())?.dyn_into()?;
    CALLS.set(CALLS.get() + 1);
    let answer = JsFuture::from(promise).await;
    CALLS.set(CALLS.get() - 1);
    Ok(answer?.as_string().unwrap_or_default())
}

thread_local! {
    /// The number of calls that have not returned.
    static CALLS: Cell<u32> = const { Cell::new(0) };
}

pub(crate) fn awaits_script() -> bool {
    CALLS.get() > 0
}

/// The text that this browser has stored under a name.
pub fn stored(name: &str) -> Option<String> {
    window().local_storage().ok()??.get_item(name).ok()?
}

/// The names of all texts that are stored in the browser.
pub(crate) fn stored_names() -> Vec<String> {
    let Ok(Some(storage)) = window().local_storage() else { return Vec::new() };
    (0..).map_while(|index| storage.key(index).ok()?).collect()
}

/// Stores a text in the browser. Returns whether that is permitted and there is room for it.
pub fn store(name: &str, text: &str) -> bool {
    let storage = window().local_storage().ok().flatten();
    storage.is_some_and(|storage| storage.set_item(name, text).is_ok())
}

/// The text that this tab has stored under a name.
pub fn stored_in_tab(name: &str) -> Option<String> {
    window().session_storage().ok()??.get_item(name).ok()?
}

/// Stores a text until the tab is closed, or removes it, if the browser permits that.
pub fn store_in_tab(name: &str, text: Option<&str>) {
    if let Ok(Some(storage)) = window().session_storage() {
        let _ = match text {
            Some(text) => storage.set_item(name, text),
            None => storage.remove_item(name),
        };
    }
}

/// Reports a finished step to the page around this one, if that page has access.
pub(crate) fn tell_frame(lesson: &str, step: &str) {
    // The function exists only in pages that were opened with `?embed`.
    let tell = Reflect::get(&window(), &TELL_FRAME.into()).map(|it| it.dyn_into::<Function>());
    if let Ok(Ok(tell)) = tell {
        let _ = tell.call2(&JsValue::NULL, &lesson.into(), &step.into());
    }
}
