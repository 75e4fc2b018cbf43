//! Measures elements, for layouts that style sheets cannot express.

use coracle_ring::plane::{Rect, Viewport};
use web_sys::Element;

use super::{document, element, root, set_attribute, window};

/// The font sizes of pictures, in `rem`.
const FONT_SIZES: [f64; 8] = [0.66, 0.72, 0.78, 0.84, 0.9, 0.98, 1.06, 1.15];
/// The position in `FONT_SIZES`, counted from 1, of the smallest font that is easy to read.
const READABLE_SIZE_RANK: usize = 3;

pub(crate) fn overflows(element: &Element) -> bool {
    element.scroll_height() > element.client_height()
        || element.scroll_width() > element.client_width()
}

/// Gives an element the largest font with which its content fits. If that is too small to read
/// easily, the attribute `data-tight` first makes the style sheet omit details, and then break
/// words. If the content still does not fit, the element becomes a tab stop, so that it can be
/// scrolled.
pub(crate) fn fit_font(area: &Element) {
    let set = |size: &f64| {
        set_attribute(area, "style", &format!("font-size:max({size}rem,var(--type-least))"))
    };
    let mut fitting = 0;
    for (tightness, least) in [("", READABLE_SIZE_RANK), ("brief", 1), ("brief broken", 0)] {
        set_attribute(area, "data-tight", tightness);
        fitting = FONT_SIZES.partition_point(|size| {
            set(size);
            !overflows(area)
        });
        if fitting >= least {
            break;
        }
    }
    set(&FONT_SIZES[fitting.saturating_sub(1)]);
    match fitting {
        0 => set_attribute(area, "tabindex", "0"),
        _ => drop(area.remove_attribute("tabindex")),
    }
}

/// Makes an element a tab stop while its content overflows, so that the keyboard can scroll it.
pub(crate) fn focusable_if_overflowing(area: &Element) {
    match area.scroll_height() > area.client_height() {
        true => set_attribute(area, "tabindex", "0"),
        false => drop(area.remove_attribute("tabindex")),
    }
}

/// The size of an element's text in CSS pixels.
pub(crate) fn font_size(element: &Element) -> f64 {
    let style = window().get_computed_style(element).ok().flatten();
    let size = style.and_then(|style| style.get_property_value("font-size").ok());
    size.and_then(|size| size.trim_end_matches("px").parse().ok()).unwrap_or(16.0)
}

/// The root font size in CSS pixels.
pub(crate) fn rem() -> f64 {
    font_size(&root())
}

/// An element's bounding box in the window.
pub(crate) fn rect(element: &Element) -> Rect {
    let place = element.get_bounding_client_rect();
    Rect { x: place.left(), y: place.top(), width: place.width(), height: place.height() }
}

pub fn find(selector: &str) -> Option<Element> {
    document().query_selector(selector).ok().flatten()
}

/// All elements with this CSS class.
pub(crate) fn by_class(class: &str) -> Vec<Element> {
    let found = document().get_elements_by_class_name(class);
    (0..found.length()).filter_map(|index| found.item(index)).collect()
}

pub(crate) fn window_size() -> (f64, f64) {
    let size = |size: Result<wasm_bindgen::JsValue, _>| size.ok().and_then(|it| it.as_f64());
    (size(window().inner_width()).unwrap_or(0.0), size(window().inner_height()).unwrap_or(0.0))
}

pub(crate) fn window_viewport() -> Viewport {
    let (width, height) = window_size();
    Viewport { width, height, rem: rem() }
}

/// Scrolls a pane as little as possible to show an element, or its top if it does not fit. Unlike
/// `scrollIntoView`, it does not scroll an embedding page.
pub(crate) fn scroll_into_view(pane: &str, shown: &Element) {
    const MARGIN: f64 = 8.0;
    let Some(pane) = element(pane) else { return };
    let (outer, inner) = (rect(&pane), rect(shown));
    // Leave space for a step's question, which can be a sticky heading at the top of the pane.
    let style = |heading: &Element| window().get_computed_style(heading).ok().flatten();
    let position = |heading: &Element| style(heading)?.get_property_value("position").ok();
    let heading = pane.query_selector("h2").ok().flatten();
    let sticky = heading.filter(|heading| position(heading).as_deref() == Some("sticky"));
    let top = outer.y + sticky.map_or(0.0, |heading| rect(&heading).height);
    let by = (inner.bottom() + MARGIN - outer.bottom()).max(0.0).min(inner.y - MARGIN - top);
    pane.set_scroll_top(pane.scroll_top() + by as i32);
}
