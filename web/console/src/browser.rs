//! The parts of the browser's API that only the console needs: requests, dialogs, time, fields and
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

/// Returns the status and the body of the response. Fails if it is not complete after `limit_ms`.
pub(crate) async fn post_json(
    address: &str,
    headers: &[(&str, String)],
    body: &str,
    limit_ms: u32,
) -> Result<(u16, String), JsValue> {
    let all = Headers::new()?;
    all.set("Content-Type", "application/json")?;
    for (name, value) in headers {
        all.set(name, value)?;
    }
    let options = RequestInit::new();
    options.set_method("POST");
    options.set_headers(&all);
    options.set_body(&body.into());
    options.set_signal(Some(&AbortSignal::timeout_with_u32(limit_ms)));
    let response = JsFuture::from(window().fetch_with_str_and_init(address, &options)).await?;
    let response: Response = response.dyn_into()?;
    let text = JsFuture::from(response.text()?).await?;
    Ok((response.status(), text.as_string().unwrap_or_default()))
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

pub(crate) fn unix_seconds() -> i64 {
    (Date::now() / 1e3) as i64
}

/// A time in the browser's time zone, such as `2026-01-31 14:05:00`.
pub(crate) fn local_time(seconds: i64) -> String {
    let date = Date::new(&(seconds as f64 * 1e3).into());
    let day =
        format!("{:04}-{:02}-{:02}", date.get_full_year(), date.get_month() + 1, date.get_date());
    format!("{day} {:02}:{:02}:{:02}", date.get_hours(), date.get_minutes(), date.get_seconds())
}

/// The same as `14:05`.
pub(crate) fn local_minute(at_ms: u64) -> String {
    let date = Date::new(&(at_ms as f64).into());
    format!("{:02}:{:02}", date.get_hours(), date.get_minutes())
}

/// The seconds since 1970 of a time in the browser's time zone.
pub(crate) fn parse_time(text: &str) -> Option<i64> {
    let millis = Date::parse(text);
    millis.is_finite().then_some((millis / 1e3) as i64)
}

pub(crate) fn time_zone() -> String {
    let options = Intl::DateTimeFormat::default().resolved_options();
    let zone = Reflect::get(&options, &"timeZone".into());
    zone.ok().and_then(|zone| zone.as_string()).unwrap_or_default()
}

pub(crate) fn text_of(input: &NodeRef) -> String {
    input.cast::<HtmlInputElement>().map(|input| input.value()).unwrap_or_default()
}

pub(crate) fn number_of(input: &NodeRef) -> Option<i64> {
    let number = input.cast::<HtmlInputElement>()?.value_as_number();
    number.is_finite().then_some(number as i64)
}

pub(crate) fn set_text(input: &NodeRef, text: &str) {
    if let Some(input) = input.cast::<HtmlInputElement>() {
        input.set_value(text);
    }
}

/// The place of the chosen option, from 0.
pub(crate) fn selected_in(select: &NodeRef) -> usize {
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

/// Gives the focus to the first element in `parent` that matches.
pub(crate) fn focus_within(parent: &NodeRef, selector: &str) {
    if let Some(parent) = parent.cast::<Element>()
        && let Ok(Some(element)) = parent.query_selector(selector)
    {
        dom::focus_element(&element);
    }
}

/// Gives the focus to the heading of a [`crate::parts::section`], without scrolling to it.
pub(crate) fn focus_section(id: &str) {
    if let Some(heading) = layout::find(&format!("section[data-testid='{id}'] > h2")) {
        let options = FocusOptions::new();
        options.set_prevent_scroll(true);
        _ = heading.unchecked_ref::<HtmlElement>().focus_with_options(&options);
    }
}

/// Scrolls to a [`crate::parts::section`], and gives the focus to its heading.
pub(crate) fn show_section(id: &str) {
    if let Some(section) = layout::find(&format!("section[data-testid='{id}']")) {
        section.scroll_into_view();
    }
    focus_section(id);
}

/// Where the pointer is in an element: from 0 at its left edge to 1 at its right one.
pub(crate) fn part_of_width(element: &NodeRef, event: &MouseEvent) -> f64 {
    let Some(element) = element.cast::<Element>() else { return 0.0 };
    let place = element.get_bounding_client_rect();
    ((f64::from(event.client_x()) - place.left()) / place.width()).clamp(0.0, 1.0)
}

/// Returns the chosen file and empties its field, so that the same file can be chosen again.
pub(crate) fn take_file(event: &Event) -> Option<File> {
    let input: HtmlInputElement = event.target_dyn_into()?;
    let file = input.files()?.get(0);
    input.set_value("");
    file
}

pub(crate) async fn read(file: &File) -> Result<String, JsValue> {
    Ok(JsFuture::from(file.text()).await?.as_string().unwrap_or_default())
}

/// A file whose parts the browser holds, because a WebAssembly program never returns memory.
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

    pub(crate) fn offer(&self, name: &str) -> Result<(), JsValue> {
        dom::download_blob(name, &Blob::new_with_blob_sequence(&self.0)?)
    }
}
