//! The page's address, which contains links to moments, and the browser's history.

use wasm_bindgen::JsValue;
use wasm_bindgen_futures::JsFuture;
use web_sys::Url;

use super::{Listener, window};

/// The part of the address that begins with `#`.
pub fn fragment() -> String {
    window().location().hash().unwrap_or_default()
}

/// The decoded value of a parameter after the `?` of the address.
pub(crate) fn parameter(name: &str) -> Option<String> {
    let query = window().location().search().ok()?;
    let mut parts = query.trim_start_matches('?').split('&');
    parts.find_map(|part| part.strip_prefix(name)?.strip_prefix('=')).map(decode)
}

/// Goes to another fragment, as a link does.
pub fn go(fragment: &str) {
    let _ = window().location().set_hash(fragment);
}

/// Goes to another page.
pub(crate) fn open(address: &str) {
    let _ = window().location().set_href(address);
}

/// Decodes the `%` escapes in a part of an address. A part that is not valid stays as it is.
pub(crate) fn decode(part: &str) -> String {
    js_sys::decode_uri_component(part).map_or_else(|_| part.to_owned(), String::from)
}

/// The address that `relative` means in the file at `base`, if that is a complete address.
pub(crate) fn resolve(relative: &str, base: &str) -> Option<String> {
    Url::new_with_base(relative, base).ok().map(|url| url.href())
}

/// The address of this page with another fragment.
pub fn with_fragment(fragment: &str) -> String {
    let address = window().location().href().unwrap_or_default();
    let page = address.split('#').next().unwrap_or_default();
    format!("{page}{fragment}")
}

/// Shows another address of this page. The Back button then returns to the present one. The browser
/// also stores that this page has created the address.
pub fn push(address: &str) {
    if let Ok(history) = window().history() {
        // Browsers reject the call if there were hundreds within seconds. The address then does not
        // change.
        let _ = history.push_state_with_url(&JsValue::TRUE, "", Some(address));
    }
}

/// Changes the fragment without a new entry in the history, and without an event.
pub fn replace(fragment: &str) {
    if let Ok(history) = window().history() {
        // Browsers reject it like `push`.
        let _ = history.replace_state_with_url(&JsValue::NULL, "", Some(&with_fragment(fragment)));
    }
}

/// Whether [`push`] has created the present address.
pub(crate) fn is_own() -> bool {
    window().history().and_then(|history| history.state()).is_ok_and(|state| state.is_truthy())
}

/// Copies a text to the clipboard. Returns whether the browser permitted it.
pub async fn copy(text: &str) -> bool {
    // Only pages with HTTPS or from this machine have a clipboard.
    if !window().is_secure_context() {
        return false;
    }
    JsFuture::from(window().navigator().clipboard().write_text(text)).await.is_ok()
}

/// Calls back after every change of the fragment.
pub fn on_fragment(callback: impl Fn() + 'static) -> Listener {
    Listener::new(window().into(), "hashchange", move |_| callback())
}

/// Calls back when the visitor goes back or forward, or opens another link to this page.
pub(crate) fn on_change(callback: impl Fn() + 'static) -> Listener {
    Listener::new(window().into(), "popstate", move |_| callback())
}
