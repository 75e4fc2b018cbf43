//! The page's URL, which can encode a run, and the browser's history.

use std::cell::RefCell;

use wasm_bindgen::JsValue;
use wasm_bindgen_futures::JsFuture;
use web_sys::Url;

use super::{Listener, window};
use crate::model::ClusterRole;

/// The state of a history entry whose link was copied from the visitor's own cluster.
/// `www/boot.js` knows it too.
const OWN_CLUSTER_STATE: &str = "own";

thread_local! {
    /// The fragment before the next navigation, which its event does not report.
    static KNOWN_FRAGMENT: RefCell<String> = const { RefCell::new(String::new()) };
}

/// The URL's fragment, including the `#`.
pub fn fragment() -> String {
    window().location().hash().unwrap_or_default()
}

/// The decoded value of a query parameter in the URL.
pub(crate) fn parameter(name: &str) -> Option<String> {
    let query = window().location().search().ok()?;
    let mut parts = query.trim_start_matches('?').split('&');
    parts.find_map(|part| part.strip_prefix(name)?.strip_prefix('=')).map(decode)
}

/// Goes to another fragment, as a link does.
pub fn set_fragment(fragment: &str) {
    let _ = window().location().set_hash(fragment);
}

/// Navigates to another page.
pub(crate) fn navigate(address: &str) {
    let _ = window().location().set_href(address);
}

/// Decodes the percent escapes in a URL component. Invalid input is returned unchanged.
pub(crate) fn decode(part: &str) -> String {
    js_sys::decode_uri_component(part).map_or_else(|_| part.to_owned(), String::from)
}

/// Resolves `relative` against `base`. `None` unless `base` is an absolute URL.
pub(crate) fn resolve(relative: &str, base: &str) -> Option<String> {
    Url::new_with_base(relative, base).ok().map(|url| url.href())
}

/// The current URL with another fragment.
pub fn with_fragment(fragment: &str) -> String {
    let address = window().location().href().unwrap_or_default();
    let page = address.split('#').next().unwrap_or_default();
    format!("{page}{fragment}")
}

/// Pushes a URL onto the browser's history, without an event.
pub fn push(address: &str) {
    push_with_state(address, None);
}

/// Like [`push`], for a link to the run of this cluster.
pub(crate) fn push_link(address: &str, cluster: ClusterRole) {
    push_with_state(address, (cluster == ClusterRole::Own).then_some(OWN_CLUSTER_STATE));
}

fn push_with_state(address: &str, state: Option<&str>) {
    if let Ok(history) = window().history() {
        // Browsers throttle this after hundreds of calls within seconds. The URL then stays
        // unchanged.
        let _ = history.push_state_with_url(&state.into(), "", Some(address));
    }
    KNOWN_FRAGMENT.set(fragment());
}

/// Changes the fragment without a new entry in the history, and without an event.
pub fn replace(fragment: &str) {
    if let Ok(history) = window().history() {
        // Browsers throttle this call like `push`.
        let _ = history.replace_state_with_url(&JsValue::NULL, "", Some(&with_fragment(fragment)));
    }
    KNOWN_FRAGMENT.set(self::fragment());
}

/// Whether [`push_link`] created the current history entry for the visitor's own cluster.
pub(crate) fn is_of_own_cluster() -> bool {
    let state = window().history().and_then(|history| history.state());
    state.is_ok_and(|state| state == OWN_CLUSTER_STATE)
}

/// Copies a text to the clipboard. Returns whether the browser permitted it.
pub async fn copy_to_clipboard(text: &str) -> bool {
    // The clipboard is available only in a secure context: HTTPS or localhost.
    if !window().is_secure_context() {
        return false;
    }
    JsFuture::from(window().navigator().clipboard().write_text(text)).await.is_ok()
}

/// Calls back after every change of the fragment.
pub fn on_fragment_change(callback: impl Fn() + 'static) -> Listener {
    Listener::new(window().into(), "hashchange", move |_| callback())
}

/// Calls back when the visitor goes back or forward, or follows a link within this page, with
/// the previous fragment.
pub(crate) fn on_navigation(callback: impl Fn(String) + 'static) -> Listener {
    KNOWN_FRAGMENT.set(fragment());
    Listener::new(window().into(), "popstate", move |_| {
        callback(KNOWN_FRAGMENT.replace(fragment()))
    })
}
