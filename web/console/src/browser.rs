//! Wrappers for the browser APIs that only the console needs: fetch, dialogs, time, form fields and
//! files. [`coracle_web::dom`] has those that the laboratory needs too.

use coracle_web::dom::{self, Listener, layout, window};
use js_sys::{Array, Date, Intl, Reflect};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{
    AbortSignal, Blob, Element, File, FocusOptions, Headers, HtmlElement, HtmlInputElement,
    HtmlSelectElement, RequestInit, Response,
};
use yew::{Event, MouseEvent, NodeRef, TargetCast};

/// Returns the response's status and body. Fails if it is not complete within `timeout_ms`. With
/// `outlives_page`, the browser completes the request even if the tab is closed.
pub(crate) async fn post_json(
    url: &str,
    headers: &[(&str, String)],
    body: &str,
    timeout_ms: u32,
    outlives_page: bool,
) -> Result<(u16, String), JsValue> {
    let request_headers = Headers::new()?;
    request_headers.set("Content-Type", "application/json")?;
    for (name, value) in headers {
        request_headers.set(name, value)?;
    }
    let options = RequestInit::new();
    options.set_method("POST");
    options.set_headers(&request_headers);
    options.set_body(&body.into());
    options.set_signal(Some(&AbortSignal::timeout_with_u32(timeout_ms)));
    Reflect::set(&options, &"keepalive".into(), &outlives_page.into())?;
    let response = JsFuture::from(window().fetch_with_str_and_init(url, &options)).await?;
    let response: Response = response.dyn_into()?;
    let text = JsFuture::from(response.text()?).await?;
    Ok((response.status(), text.as_string().unwrap_or_default()))
}

/// Shows the browser's confirmation dialog, and blocks until the user responds.
pub(crate) fn confirm(question: &str) -> bool {
    window().confirm_with_message(question).unwrap_or(false)
}

/// Makes the browser prompt before closing or reloading the page whenever `needs_trial` returns
/// true.
pub(crate) fn guard_unload(is_needed: fn() -> bool) -> Listener {
    Listener::new(window().into(), "beforeunload", move |event| {
        if is_needed() {
            event.prevent_default();
        }
    })
}

pub(crate) fn unix_seconds() -> i64 {
    (Date::now() / 1e3) as i64
}

/// Formats a Unix time in the browser's time zone, such as `2026-01-31 14:05:00`.
pub(crate) fn format_local_time(seconds: i64) -> String {
    let date = Date::new(&(seconds as f64 * 1e3).into());
    let day =
        format!("{:04}-{:02}-{:02}", date.get_full_year(), date.get_month() + 1, date.get_date());
    format!("{day} {:02}:{:02}:{:02}", date.get_hours(), date.get_minutes(), date.get_seconds())
}

/// Formats a Unix time in milliseconds as local hours and minutes, such as `14:05`.
pub(crate) fn format_hour_minute(at_ms: u64) -> String {
    let date = Date::new(&(at_ms as f64).into());
    format!("{:02}:{:02}", date.get_hours(), date.get_minutes())
}

/// Parses a time in the browser's time zone into Unix seconds.
pub(crate) fn parse_time(text: &str) -> Option<i64> {
    let millis = Date::parse(text);
    millis.is_finite().then_some((millis / 1e3) as i64)
}

pub(crate) fn time_zone() -> String {
    let options = Intl::DateTimeFormat::default().resolved_options();
    let zone = Reflect::get(&options, &"timeZone".into());
    zone.ok().and_then(|zone| zone.as_string()).unwrap_or_default()
}

pub(crate) fn input_text(input: &NodeRef) -> String {
    input.cast::<HtmlInputElement>().map(|input| input.value()).unwrap_or_default()
}

pub(crate) fn input_number(input: &NodeRef) -> Option<i64> {
    let number = input.cast::<HtmlInputElement>()?.value_as_number();
    number.is_finite().then_some(number as i64)
}

pub(crate) fn set_text(input: &NodeRef, text: &str) {
    if let Some(input) = input.cast::<HtmlInputElement>() {
        input.set_value(text);
    }
}

/// The zero-based index of the selected option.
pub(crate) fn selected_index(select: &NodeRef) -> usize {
    select.cast::<HtmlSelectElement>().map_or(0, |select| select.selected_index().max(0) as usize)
}

pub(crate) fn click(element: &NodeRef) {
    if let Some(element) = element.cast::<HtmlElement>() {
        element.click();
    }
}

pub(crate) fn focus(element: &NodeRef) {
    if let Some(element) = element.cast::<Element>() {
        dom::focus_element(&element);
    }
}

/// Focuses the first element in `parent` that matches `selector`.
pub(crate) fn focus_within(parent: &NodeRef, selector: &str) {
    if let Some(parent) = parent.cast::<Element>()
        && let Ok(Some(element)) = parent.query_selector(selector)
    {
        dom::focus_element(&element);
    }
}

/// Focuses the heading of a [`crate::widgets::section`], without scrolling to it.
pub(crate) fn focus_section(id: &str) {
    if let Some(heading) = layout::find(&format!("section[data-testid='{id}'] > h2")) {
        let options = FocusOptions::new();
        options.set_prevent_scroll(true);
        _ = heading.unchecked_ref::<HtmlElement>().focus_with_options(&options);
    }
}

/// Scrolls to a [`crate::widgets::section`], and focuses its heading.
pub(crate) fn scroll_to_section(id: &str) {
    if let Some(section) = layout::find(&format!("section[data-testid='{id}']")) {
        section.scroll_into_view();
    }
    focus_section(id);
}

/// The pointer's horizontal position in an element, from 0 (left edge) to 1 (right edge).
pub(crate) fn pointer_fraction(element: &NodeRef, event: &MouseEvent) -> f64 {
    let Some(element) = element.cast::<Element>() else { return 0.0 };
    let rect = element.get_bounding_client_rect();
    ((f64::from(event.client_x()) - rect.left()) / rect.width()).clamp(0.0, 1.0)
}

/// Returns the selected file and clears the input, so that the same file can be selected again.
pub(crate) fn take_file(event: &Event) -> Option<File> {
    let input: HtmlInputElement = event.target_dyn_into()?;
    let file = input.files()?.get(0);
    input.set_value("");
    file
}

pub(crate) async fn read_file(file: &File) -> Result<String, JsValue> {
    Ok(JsFuture::from(file.text()).await?.as_string().unwrap_or_default())
}

/// A file to download. Its chunks are stored in browser blobs, because WebAssembly memory never
/// shrinks.
#[derive(Default)]
pub(crate) struct Download(Array);

impl Download {
    pub(crate) fn prepend(&self, text: &str) {
        self.0.unshift(&text.into());
    }

    pub(crate) fn append(&self, text: &str) -> Result<(), JsValue> {
        self.0.push(&Blob::new_with_str_sequence(&Array::of1(&text.into()))?.into());
        Ok(())
    }

    pub(crate) fn save_as(&self, name: &str) -> Result<(), JsValue> {
        dom::download_blob(name, &Blob::new_with_blob_sequence(&self.0)?)
    }
}
