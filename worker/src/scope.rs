//! Wrappers for the JavaScript APIs that all workers use: the clock, messaging, and error messages.

use js_sys::Promise;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{
    DedicatedWorkerGlobalScope, ErrorEvent, Event, MessageChannel, MessageEvent, MessagePort,
    Performance, Worker,
};

use crate::wire::{self, EncodedMessage, FromNode};

// The host and the clock are cached, because every node step needs them, and each lookup takes
// several calls into JavaScript.
thread_local! {
    static HOST: DedicatedWorkerGlobalScope = host();
    static CLOCK: Option<Performance> = worker().performance();
}

/// The global scope of this worker.
pub(crate) fn worker() -> DedicatedWorkerGlobalScope {
    js_sys::global().unchecked_into()
}

/// The other end of this worker's message channel (`www/worker.js`): the script that created the
/// worker, or a `MessagePort`, which has the same messaging methods.
fn host() -> DedicatedWorkerGlobalScope {
    let host = js_sys::Reflect::get(&js_sys::global(), &"host".into());
    host.unwrap_or_else(|_| js_sys::global().into()).unchecked_into()
}

/// The URL of this worker's script, which belongs to the same release as this program.
pub(crate) fn script_url() -> String {
    let script = js_sys::Reflect::get(&js_sys::global(), &"script".into());
    script.ok().and_then(|script| script.as_string()).unwrap_or_default()
}

/// The message port to the main thread, if the main thread creates the nodes' workers.
pub(crate) fn worker_factory_port() -> Option<MessagePort> {
    js_sys::Reflect::get(&js_sys::global(), &"workerMaker".into()).ok()?.dyn_into().ok()
}

/// A worker that `www/worker.js` created for a node during the download, if there is one left.
pub(crate) fn spare_worker() -> Option<Worker> {
    let spares = js_sys::Reflect::get(&js_sys::global(), &"spares".into()).ok()?;
    spares.dyn_into::<js_sys::Array>().ok()?.pop().dyn_into().ok()
}

/// Milliseconds since the start of the worker.
pub(crate) fn now() -> f64 {
    CLOCK.with(|clock| clock.as_ref().map_or(0.0, Performance::now))
}

/// Calls `on_message` with each future message to this worker.
pub(crate) fn listen(mut on_message: impl FnMut(JsValue) + 'static) {
    let listener = Closure::<dyn FnMut(MessageEvent)>::new(move |event: MessageEvent| {
        on_message(event.data());
    });
    host().set_onmessage(Some(listener.as_ref().unchecked_ref()));
    // Leak the listener, which is needed for the lifetime of the worker.
    listener.forget();
}

/// Sends a node's message to the conductor.
pub(crate) fn post(message: &FromNode) {
    post_encoded(wire::encode(message));
}

/// Sends an encoded message to this worker's host.
pub(crate) fn post_encoded(message: Result<EncodedMessage, String>) {
    // Drop a message that cannot be encoded or sent, since reporting the error would fail in the
    // same way.
    let Ok(EncodedMessage { value, transfer_list }) = message else { return };
    let _ = HOST.with(|host| match transfer_list {
        Some(transfer_list) => host.post_message_with_transfer(&value, &transfer_list),
        None => host.post_message(&value),
    });
}

/// Calls `report` with the panic message if this worker panics.
pub(crate) fn on_panic(report: impl Fn(String) + Send + Sync + 'static) {
    std::panic::set_hook(Box::new(move |panic| report(panic.to_string())));
}

/// Yields to the event loop, so that the worker can receive messages. A message channel is used
/// because a timer would take several milliseconds.
pub(crate) async fn yield_now() {
    let Ok(channel) = MessageChannel::new() else {
        return;
    };
    let promise = Promise::new(&mut |resolve, _| {
        channel.port1().set_onmessage(Some(&resolve));
        let _ = channel.port2().post_message(&JsValue::NULL);
    });
    let _ = JsFuture::from(promise).await;
    channel.port1().close();
}

/// The browser's message for an error.
pub(crate) fn error_text(error: &JsValue) -> String {
    match error.dyn_ref::<js_sys::Error>() {
        Some(error) => format!("{}: {}", error.name(), error.message()),
        None => error.as_string().unwrap_or_else(|| "an error without a text".to_owned()),
    }
}

/// The message of an error event. If a script cannot be loaded, the event has none.
pub(crate) fn event_error_text(event: &Event) -> String {
    match (event.dyn_ref::<ErrorEvent>(), event.dyn_ref::<MessageEvent>()) {
        (Some(event), _) => event.message(),
        // The page received the error event, and forwarded its message.
        (None, Some(event)) => event.data().as_string().unwrap_or_default(),
        (None, None) => "its script failed to run".to_owned(),
    }
}

/// The name of a `DOMException` or another error, or an empty string.
pub(crate) fn error_name(error: &JsValue) -> String {
    js_sys::Reflect::get(error, &"name".into())
        .ok()
        .and_then(|name| name.as_string())
        .unwrap_or_default()
}
