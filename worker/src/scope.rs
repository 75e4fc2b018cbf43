//! JavaScript's functions for all workers: the clock, messages, and errors as text.

use js_sys::Promise;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{
    DedicatedWorkerGlobalScope, ErrorEvent, Event, MessageChannel, MessageEvent, MessagePort,
    Performance, Worker,
};

use crate::wire::{self, Encoded, FromNode};

// Each step of a node needs these, and looking them up takes several calls to JavaScript.
thread_local! {
    static HOST: DedicatedWorkerGlobalScope = host();
    static CLOCK: Option<Performance> = worker().performance();
}

/// This worker.
pub(crate) fn worker() -> DedicatedWorkerGlobalScope {
    js_sys::global().unchecked_into()
}

/// The other end of this worker's messages (`www/worker.js`): the script that created the worker,
/// or a port, which has the same functions for messages.
fn host() -> DedicatedWorkerGlobalScope {
    let host = js_sys::Reflect::get(&js_sys::global(), &"host".into());
    host.unwrap_or_else(|_| js_sys::global().into()).unchecked_into()
}

/// The address of this worker's script, which belongs to the same release as this program.
pub(crate) fn script() -> String {
    let script = js_sys::Reflect::get(&js_sys::global(), &"script".into());
    script.ok().and_then(|script| script.as_string()).unwrap_or_default()
}

/// The port to the page if the page creates the nodes' workers.
pub(crate) fn worker_maker() -> Option<MessagePort> {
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

/// Calls `take` with each later message to this worker.
pub(crate) fn listen(mut take: impl FnMut(JsValue) + 'static) {
    let listener = Closure::<dyn FnMut(MessageEvent)>::new(move |event: MessageEvent| {
        take(event.data());
    });
    host().set_onmessage(Some(listener.as_ref().unchecked_ref()));
    // The worker needs it until its end.
    listener.forget();
}

/// Sends a node's message to the conductor.
pub(crate) fn post(message: &FromNode) {
    post_encoded(wire::write(message));
}

/// Sends a message to the other end.
pub(crate) fn post_encoded(message: Result<Encoded, String>) {
    // A message that cannot be encoded or sent is lost. An error would be lost in the same way.
    let Ok(Encoded { value, moved }) = message else { return };
    let _ = HOST.with(|host| match moved {
        Some(moved) => host.post_message_with_transfer(&value, &moved),
        None => host.post_message(&value),
    });
}

/// Calls `tell` with the message if this worker panics.
pub(crate) fn on_panic(tell: impl Fn(String) + Send + Sync + 'static) {
    std::panic::set_hook(Box::new(move |panic| tell(panic.to_string())));
}

/// Lets the worker receive messages. A message channel is used because a timer would take several
/// milliseconds.
pub(crate) async fn breathe() {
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

/// The browser's text of an error.
pub(crate) fn text(error: &JsValue) -> String {
    match error.dyn_ref::<js_sys::Error>() {
        Some(error) => format!("{}: {}", error.name(), error.message()),
        None => error.as_string().unwrap_or_else(|| "an error without a text".to_owned()),
    }
}

/// The text of an error event. If a script cannot be loaded, the event has none.
pub(crate) fn message(event: &Event) -> String {
    match (event.dyn_ref::<ErrorEvent>(), event.dyn_ref::<MessageEvent>()) {
        (Some(event), _) => event.message(),
        // From the page, which received the error event.
        (None, Some(event)) => event.data().as_string().unwrap_or_default(),
        (None, None) => "its script failed to run".to_owned(),
    }
}

/// The name of a `DOMException` or another error, or an empty string.
pub(crate) fn name(error: &JsValue) -> String {
    js_sys::Reflect::get(error, &"name".into())
        .ok()
        .and_then(|name| name.as_string())
        .unwrap_or_default()
}
