//! The parts of the browser's API that Yew does not cover. Only this module uses web-sys directly.
//!
//! | module | holds |
//! |---|---|
//! | [`url`] | the page's URL and the browser's history |
//! | [`tooltip`] | the element that a tooltip points at |
//! | [`canvas`] | drawing shapes |
//! | [`rendering`] | waiting until a change is rendered |
//! | [`jobs`] | computing in a worker |
//! | [`layout`] | measuring elements |
//! | [`site`] | fetching files, local storage, the embedding page |
//! | this file | time, sizes, focus, storage, files, listeners |

pub(crate) mod canvas;
pub(crate) mod jobs;
pub mod layout;
mod rendering;
mod site;
pub(crate) mod tooltip;
pub mod url;

pub(crate) use self::rendering::{after_rendering, animation_frame, painted, rendered};
pub use self::site::*;

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use coracle_ring::plane::Point;
use gloo_timers::future::TimeoutFuture;
use js_sys::{Array, Math, Uint8Array};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::{JsFuture, spawn_local};
use web_sys::{
    Blob, Document, Element, Event, EventTarget, HtmlAnchorElement, HtmlDialogElement, HtmlElement,
    HtmlInputElement, HtmlSelectElement, HtmlTextAreaElement, KeyboardEvent, MouseEvent,
    PointerEvent, ResizeObserver, Url, Window,
};

/// The browser's window. Every page has one, so this never panics.
pub fn window() -> Window {
    web_sys::window().expect("the page runs in a window")
}

fn document() -> Document {
    window().document().expect("a window has a document")
}

fn root() -> HtmlElement {
    let root = document().document_element().expect("a document has a root");
    root.unchecked_into()
}

/// Wall-clock time in milliseconds, from `performance.now()`.
pub fn now() -> f64 {
    window().performance().map_or(0.0, |performance| performance.now())
}

/// A random seed, short enough to be read aloud.
pub fn random_seed() -> u64 {
    (Math::random() * 1e6) as u64
}

pub(crate) fn element(id: &str) -> Option<Element> {
    document().get_element_by_id(id)
}

pub fn focus(id: &str) {
    if let Some(element) = element(id) {
        focus_element(&element);
    }
}

pub fn focus_element(element: &Element) {
    // SVG elements have the same method. It fails for a hidden element, which is harmless.
    let _ = element.unchecked_ref::<HtmlElement>().focus();
}

/// Opens or closes a modal dialog.
pub(crate) fn set_dialog_open(id: &str, is_open: bool) {
    let dialog = element(id).and_then(|element| element.dyn_into::<HtmlDialogElement>().ok());
    match dialog.filter(|dialog| dialog.open() != is_open) {
        // This cannot fail, because the dialog is in the page and closed.
        Some(dialog) if is_open => drop(dialog.show_modal()),
        Some(dialog) => dialog.close(),
        None => {}
    }
}

/// Whether the event's target is the element with this id, and not an element in it.
pub(crate) fn is_target(event: &Event, id: &str) -> bool {
    let target = event.target().and_then(|target| target.dyn_into::<Element>().ok());
    target.is_some_and(|target| target.id() == id)
}

/// Closes all open `details` elements.
pub(crate) fn close_details() {
    while let Ok(Some(open)) = document().query_selector("details[open]") {
        // Stop on failure, or the loop would never end.
        if open.remove_attribute("open").is_err() {
            break;
        }
    }
}

/// Removes the focus, so that key presses act as shortcuts.
pub(crate) fn blur() {
    let active = document().active_element();
    if let Some(active) = active.and_then(|active| active.dyn_into::<HtmlElement>().ok()) {
        let _ = active.blur();
    }
}

pub(crate) fn set_attribute(element: &Element, name: &str, input_value: &str) {
    // Fails only for invalid names.
    let _ = element.set_attribute(name, input_value);
}

/// Sets an attribute only if its value changes, to avoid a repaint.
pub(crate) fn update_attribute(element: &Element, name: &str, input_value: &str) {
    if element.get_attribute(name).as_deref() != Some(input_value) {
        set_attribute(element, name, input_value);
    }
}

pub(crate) fn set_text(id: &str, text: &str) {
    if let Some(element) = element(id).filter(|it| it.text_content().as_deref() != Some(text)) {
        element.set_text_content(Some(text));
    }
}

/// Scrolls an element to its end.
pub(crate) fn scroll_to_end(element: &Element) {
    element.set_scroll_top(element.scroll_height());
}

/// Whether text is selected. If so, clicks and Ctrl-C are left to the browser, for selecting and
/// copying.
pub(crate) fn has_selection() -> bool {
    let selection = window().get_selection().ok().flatten();
    selection.is_some_and(|selection| !selection.is_collapsed())
}

/// Whether the end of a scrolling element is visible.
pub(crate) fn is_scrolled_to_end(element: &Element) -> bool {
    element.scroll_height() - element.scroll_top() - element.client_height() < 24
}

/// The numeric value of an event's input field. The browser parses it, because Rust's float parser
/// needs large tables.
pub fn input_number(event: &Event) -> Option<f64> {
    let field: HtmlInputElement = event.target()?.dyn_into().ok()?;
    Some(field.value_as_number()).filter(|input_number| input_number.is_finite())
}

/// The value of an event's form field.
pub fn input_value(event: &Event) -> String {
    let Some(target) = event.target() else { return String::new() };
    let target: JsValue = target.into();
    if let Some(field) = target.dyn_ref::<HtmlInputElement>() {
        field.value()
    } else if let Some(field) = target.dyn_ref::<HtmlTextAreaElement>() {
        field.value()
    } else if let Some(field) = target.dyn_ref::<HtmlSelectElement>() {
        field.value()
    } else {
        String::new()
    }
}

/// Sets the text of an event's text area immediately, and returns it. Under load, the next key
/// press may be handled before the next render.
pub(crate) fn replace_text(event: &Event, text: String) -> String {
    let field = event.target().and_then(|target| target.dyn_into::<HtmlTextAreaElement>().ok());
    if let Some(field) = field {
        field.set_value(&text);
    }
    text
}

/// Whether the checkbox of an event is ticked.
pub fn is_checked(event: &Event) -> bool {
    let target = event.target().and_then(|target| target.dyn_into::<HtmlInputElement>().ok());
    target.is_some_and(|field| field.checked())
}

/// The pointer's position relative to the element with this id, and whether it is a touch, which is
/// less precise.
pub(crate) fn pointer_position(event: &PointerEvent, id: &str) -> (Point, bool) {
    (mouse_position(event, id), event.pointer_type() == "touch")
}

/// The position of a click in the element with this id.
pub(crate) fn mouse_position(event: &MouseEvent, id: &str) -> Point {
    let place = element(id).map(|element| element.get_bounding_client_rect());
    let (left, top) = place.map_or((0.0, 0.0), |place| (place.left(), place.top()));
    Point { x: f64::from(event.client_x()) - left, y: f64::from(event.client_y()) - top }
}

/// The value of an attribute on the event's target, or on its closest ancestor that has it.
pub(crate) fn closest_attribute(event: &Event, attribute: &str) -> Option<String> {
    let target: Element = event.target()?.dyn_into().ok()?;
    target.closest(&format!("[{attribute}]")).ok()??.get_attribute(attribute)
}

/// Makes the element receive the pointer's events even when the pointer leaves it.
pub(crate) fn capture_pointer(event: &PointerEvent, id: &str) {
    if let Some(element) = element(id) {
        let _ = element.set_pointer_capture(event.pointer_id());
    }
}

/// Whether the tab is hidden.
pub fn is_hidden() -> bool {
    document().hidden()
}

/// Whether the tab is hidden, or the page's frame is not visible according to `www/frame.js`.
pub(crate) fn is_out_of_sight() -> bool {
    is_hidden() || root().has_attribute("data-out-of-sight")
}

/// Calls back when the result of [`is_out_of_sight`] may have changed.
pub(crate) fn on_visibility_change(callback: impl Fn() + 'static) -> Listener {
    Listener::new(document().into(), "visibilitychange", move |_| callback())
}

/// Makes the browser ask before it leaves or reloads the page, whenever `loses_work` says so.
pub fn confirm_unload(loses_work: impl Fn() -> bool + 'static) -> Listener {
    Listener::new(window().into(), "beforeunload", move |event| {
        if loses_work() {
            event.prevent_default();
        }
    })
}

pub(crate) fn prefers_reduced_motion() -> bool {
    matches_media("(prefers-reduced-motion: reduce)")
}

fn matches_media(query: &str) -> bool {
    window().match_media(query).ok().flatten().is_some_and(|list| list.matches())
}

/// The current value of a CSS variable.
pub(crate) fn css_variable(name: &str) -> String {
    let style = window().get_computed_style(&root()).ok().flatten();
    style.and_then(|style| style.get_property_value(name).ok()).unwrap_or_default().trim().into()
}

pub(crate) fn is_dark() -> bool {
    match root().get_attribute("data-theme").as_deref() {
        Some("dark") => true,
        Some("light") => false,
        _ => matches_media("(prefers-color-scheme: dark)"),
    }
}

/// The root attribute that enables projector mode, in which the style sheets enlarge everything.
/// `?projector` sets it.
const PROJECTOR_ATTRIBUTE: &str = "data-projector";

pub(crate) fn is_projector_mode() -> bool {
    root().has_attribute(PROJECTOR_ATTRIBUTE)
}

pub(crate) fn set_projector_mode(is_projected: bool) {
    // Fails only for invalid names.
    let _ = root().toggle_attribute_with_force(PROJECTOR_ATTRIBUTE, is_projected);
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Theme {
    /// The theme of the operating system.
    #[default]
    Auto,
    Light,
    Dark,
}

const THEME_STORAGE_KEY: &str = "coracle-theme";

pub fn stored_theme() -> Theme {
    let storage = window().local_storage().ok().flatten();
    match storage.and_then(|storage| storage.get_item(THEME_STORAGE_KEY).ok().flatten()).as_deref()
    {
        Some("light") => Theme::Light,
        Some("dark") => Theme::Dark,
        _ => Theme::Auto,
    }
}

/// Shows a theme, and stores the choice if the browser permits it.
pub fn apply_theme(theme: Theme) {
    let name = match theme {
        Theme::Auto => None,
        Theme::Light => Some("light"),
        Theme::Dark => Some("dark"),
    };
    match name {
        Some(name) => set_attribute(&root(), "data-theme", name),
        None => drop(root().remove_attribute("data-theme")),
    }
    if let Ok(Some(storage)) = window().local_storage() {
        // If the storage is full or not permitted, the choice is not stored.
        let _ = match name {
            Some(name) => storage.set_item(THEME_STORAGE_KEY, name),
            None => storage.remove_item(THEME_STORAGE_KEY),
        };
    }
}

/// Offers data as a download.
pub fn download(name: &str, data: &[u8]) -> Result<(), JsValue> {
    let blob = Blob::new_with_u8_array_sequence(&Array::of1(&Uint8Array::from(data)))?;
    download_blob(name, &blob)
}

pub fn download_blob(name: &str, blob: &Blob) -> Result<(), JsValue> {
    let url = Url::create_object_url_with_blob(blob)?;
    let link: HtmlAnchorElement = document().create_element("a")?.unchecked_into();
    link.set_href(&url);
    link.set_download(name);
    link.click();
    Url::revoke_object_url(&url)
}

/// The name of the selected file, and its size in bytes.
pub(crate) fn selected_file_name_and_size(event: &Event) -> Option<(String, usize)> {
    let field: HtmlInputElement = event.target()?.dyn_into().ok()?;
    let file = field.files()?.get(0)?;
    Some((file.name(), file.size() as usize))
}

/// The text of the selected file.
pub(crate) async fn read_selected_file(event: Event) -> Option<String> {
    let field: HtmlInputElement = event.target()?.dyn_into().ok()?;
    let file = field.files()?.get(0)?;
    let text = JsFuture::from(file.text()).await.ok()?;
    // Reset the field, so that the same file can be selected again.
    field.set_value("");
    text.as_string()
}

/// Calls back once, after this number of milliseconds.
pub(crate) fn set_timeout(millis: u32, callback: impl FnOnce() + 'static) {
    // Avoids gloo's `Timeout`, which leaks its callback unless the handle is kept.
    spawn_local(async move {
        sleep(millis).await;
        callback();
    });
}

/// Waits for this number of milliseconds.
pub async fn sleep(millis: u32) {
    TimeoutFuture::new(millis).await;
}

/// Waits for `work`, with a timeout in milliseconds. Returns whether it completed in time.
pub(crate) async fn completes_within(millis: u32, work: impl Future) -> bool {
    let (mut work, mut timer) = (pin!(work), pin!(sleep(millis)));
    poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Ready(_) => Poll::Ready(true),
        Poll::Pending => timer.as_mut().poll(context).map(|()| false),
    })
    .await
}

/// Runs a callback before each repaint, until this value is dropped.
pub struct FrameLoop(Rc<Cell<bool>>);

impl FrameLoop {
    pub fn new(mut callback: impl FnMut() + 'static) -> FrameLoop {
        let is_active = Rc::new(Cell::new(true));
        let frames = FrameLoop(is_active.clone());
        spawn_local(async move {
            while is_active.get() {
                callback();
                let _ = animation_frame().await;
            }
        });
        frames
    }
}

impl Drop for FrameLoop {
    fn drop(&mut self) {
        self.0.set(false);
    }
}

/// A listener that is removed when this value is dropped.
pub struct Listener {
    target: EventTarget,
    name: &'static str,
    callback: Closure<dyn FnMut(Event)>,
}

impl Listener {
    pub fn new(
        target: EventTarget,
        name: &'static str,
        callback: impl FnMut(Event) + 'static,
    ) -> Listener {
        let callback = Closure::new(callback);
        let function = callback.as_ref().unchecked_ref();
        let _ = target.add_event_listener_with_callback(name, function);
        Listener { target, name, callback }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let function = self.callback.as_ref().unchecked_ref();
        let _ = self.target.remove_event_listener_with_callback(self.name, function);
    }
}

/// Calls back when the element with this id scrolls.
pub(crate) fn on_scroll(id: &str, callback: impl Fn() + 'static) -> Option<Listener> {
    Some(Listener::new(element(id)?.into(), "scroll", move |_| callback()))
}

/// Calls back for each key that is not typed into a field. A letter with Alt is passed as in
/// `Alt+h`. The callback returns whether it used the key.
pub fn on_key(callback: impl Fn(&str) -> bool + 'static) -> (Listener, Listener) {
    // Whether the focus was set by a pointer rather than the Tab key.
    let is_pointed = Rc::new(Cell::new(false));
    let pointed = is_pointed.clone();
    let pointer = Listener::new(document().into(), "pointerdown", move |_| pointed.set(true));
    let keys = Listener::new(document().into(), "keydown", move |event| {
        let Ok(event) = event.dyn_into::<KeyboardEvent>() else { return };
        let key = event.key();
        if key == "Tab" {
            is_pointed.set(false);
        }
        // Space presses a button that was reached with the keyboard, but not one that was clicked.
        if key == " " && is_pointed.get() && focus_matches(BUTTON_SELECTOR) {
            blur();
        }
        let key = match event.alt_key() {
            _ if event.ctrl_key() || event.meta_key() => return,
            true => match pressed_letter(&event) {
                // On a Mac, Alt with a letter types a symbol into a field.
                Some(letter) if !focus_matches(TEXT_FIELD_SELECTOR) => format!("Alt+{letter}"),
                _ => return,
            },
            false if is_handled_by_focused(&key) => return,
            false => key,
        };
        if callback(&key) {
            event.prevent_default();
        }
    });
    (pointer, keys)
}

/// The lower-case letter of a key. If the layout or a modifier makes it another character, it is
/// the letter at that position of a US keyboard.
fn pressed_letter(event: &KeyboardEvent) -> Option<char> {
    let letter = |text: &str| text.parse().ok().filter(char::is_ascii_alphabetic);
    let letter = letter(&event.key()).or_else(|| letter(event.code().strip_prefix("Key")?));
    letter.map(|letter: char| letter.to_ascii_lowercase())
}

/// Calls back on a horizontal swipe, with whether it went left. Drags that start on a node or on
/// the slider are ignored, because they cut a link or move the slider.
pub(crate) fn on_swipe(callback: impl Fn(bool) + 'static) -> [Listener; 2] {
    const SWIPE_DISTANCE_MIN: f64 = 50.0;
    let shared = Rc::new((Cell::new(None), callback));
    ["pointerdown", "pointerup"].map(|name| {
        let shared = shared.clone();
        Listener::new(document().into(), name, move |event| {
            let Ok(event) = event.dyn_into::<PointerEvent>() else { return };
            let (at, is_touch) = pointer_position(&event, "app");
            if name == "pointerdown" {
                let is_dragged = ["data-node", "data-scrubs"]
                    .iter()
                    .any(|it| closest_attribute(&event, it).is_some());
                shared.0.set((is_touch && !is_dragged).then_some(at));
            } else if let Some(start) = shared.0.take()
                && (at.x - start.x).abs() > SWIPE_DISTANCE_MIN.max((at.y - start.y).abs())
            {
                shared.1(at.x < start.x);
            }
        })
    })
}

/// The selector for elements that accept typed text.
const TEXT_FIELD_SELECTOR: &str =
    "input:not([type=range], [type=checkbox], [type=radio]), textarea, select";
/// The selector for elements that the Space key activates.
const BUTTON_SELECTOR: &str =
    "button, summary, input:is([type=checkbox], [type=range], [type=radio])";

/// Calls back on a click or a focus change outside the element with this id.
pub(crate) fn on_outside_interaction(
    id: String,
    callback: impl Fn() + Clone + 'static,
) -> [Listener; 2] {
    ["pointerdown", "focusin"].map(|name| {
        let (selector, callback) = (format!("#{id}"), callback.clone());
        Listener::new(document().into(), name, move |event| {
            if !is_within(&event, &selector) {
                callback();
            }
        })
    })
}

/// Whether the event's target, or one of its ancestors, matches `selector`.
pub(crate) fn is_within(event: &Event, selector: &str) -> bool {
    let target = event.target().and_then(|target| target.dyn_into::<Element>().ok());
    target.is_some_and(|target| matches!(target.closest(selector), Ok(Some(_))))
}

/// Whether the focused element matches `selector`.
pub fn focus_matches(selector: &str) -> bool {
    let active = document().active_element();
    active.is_some_and(|active| active.matches(selector).unwrap_or(false))
}

/// Whether the focused element handles this key itself.
fn is_handled_by_focused(key: &str) -> bool {
    match key {
        "Escape" => false,
        "Enter" => focus_matches(&format!("a, {BUTTON_SELECTOR}, {TEXT_FIELD_SELECTOR}")),
        " " => focus_matches(&format!("{BUTTON_SELECTOR}, {TEXT_FIELD_SELECTOR}")),
        _ if key.starts_with("Arrow") && focus_matches("input[type=radio], [data-scrubs]") => true,
        _ => focus_matches(TEXT_FIELD_SELECTOR),
    }
}

/// Calls back with the size of an element, now and whenever it changes.
pub(crate) struct SizeObserver {
    observer: ResizeObserver,
    _callback: Closure<dyn FnMut()>,
}

impl SizeObserver {
    /// Observes the element with this id, which no other component may use. During a change of the
    /// view, the page can still have the elements of the previous one.
    pub(crate) fn new(id: &str, callback: impl Fn(f64, f64) + 'static) -> Option<SizeObserver> {
        SizeObserver::of(element(id)?, move |element| {
            callback(f64::from(element.client_width()), f64::from(element.client_height()))
        })
    }

    pub(crate) fn of(
        watched: Element,
        callback: impl Fn(&Element) + 'static,
    ) -> Option<SizeObserver> {
        let element = watched.clone();
        let notify = move || {
            if element.is_connected() {
                callback(&element);
            }
        };
        notify();
        let callback = Closure::new(notify);
        let observer = ResizeObserver::new(callback.as_ref().unchecked_ref()).ok()?;
        observer.observe(&watched);
        Some(SizeObserver { observer, _callback: callback })
    }
}

impl Drop for SizeObserver {
    fn drop(&mut self) {
        self.observer.disconnect();
    }
}
