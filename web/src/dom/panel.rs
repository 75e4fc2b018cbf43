//! Lets a script of `www/panels` draw into an element, and asks the user before work is lost.

use js_sys::{Date, Function, Promise};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::future_to_promise;
use yew::NodeRef;

use super::{Listener, window};

#[wasm_bindgen]
extern "C" {
    /// In `www/boot.js`. Returns the function that ends the panel.
    #[wasm_bindgen(js_name = showPanel)]
    fn show_panel(element: JsValue, name: &str, input: &str, post: &JsValue) -> Function;
}

/// A script's panel. It ends when this is dropped.
pub(crate) struct Shown {
    end: Function,
    _post: Closure<dyn Fn(String, String) -> Promise>,
}

/// `post` gets the route and the body of each request of the script. Its error is a sentence.
pub(crate) fn show<F: Future<Output = Result<String, String>> + 'static>(
    element: &NodeRef,
    name: &str,
    input: &str,
    post: impl Fn(String, String) -> F + 'static,
) -> Shown {
    let post = Closure::<dyn Fn(String, String) -> Promise>::new(move |route, body| {
        let response = post(route, body);
        future_to_promise(async {
            response.await.map(JsValue::from).map_err(|text| JsError::new(&text).into())
        })
    });
    Shown { end: show_panel(element.get().into(), name, input, post.as_ref()), _post: post }
}

impl Drop for Shown {
    fn drop(&mut self) {
        _ = self.end.call0(&JsValue::NULL);
    }
}

/// Asks in the browser's dialog, and waits for the answer.
pub(crate) fn confirm(question: &str) -> bool {
    window().confirm_with_message(question).unwrap_or(false)
}

/// Makes the browser ask before it closes or reloads the page, while `is_needed` says so.
pub(crate) fn guard_unload(is_needed: fn() -> bool) -> Listener {
    Listener::new(window().into(), "beforeunload", move |event| {
        if is_needed() {
            event.prevent_default();
        }
    })
}

/// A time in the browser's time zone, as the panels write it: `2026-01-31 14:05:00`.
pub(crate) fn local_time(seconds: i64) -> String {
    Date::new(&(seconds as f64 * 1e3).into()).to_locale_string("sv", &JsValue::UNDEFINED).into()
}
