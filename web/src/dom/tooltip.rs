//! Tracks the element with a tooltip that is hovered, tapped or focused, and its position.

use std::cell::Cell;
use std::rc::Rc;

use wasm_bindgen::JsCast;
use web_sys::{Element, Event, KeyboardEvent};

use super::{Listener, document, window};

/// The width of a tooltip in pixels.
const TOOLTIP_WIDTH: f64 = 290.0;

/// The element that a tooltip points at: its glossary term, and its position in the window.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TooltipAnchor {
    pub(crate) term: String,
    left: f64,
    top: f64,
    bottom: f64,
    window_height: f64,
    is_in_stage: bool,
}

impl TooltipAnchor {
    /// The tooltip's CSS position: below the element, or above it in the lower half of the window.
    /// For a term above the picture, it is at the top of the window, where it covers no node.
    pub(crate) fn style(&self) -> String {
        let TooltipAnchor { left, top, bottom, window_height, .. } = self;
        match *bottom > window_height / 2.0 {
            _ if self.is_in_stage => format!("left:{left}px;top:4px"),
            true => format!("left:{left}px;bottom:{}px", window_height - top + 6.0),
            false => format!("left:{left}px;top:{}px", bottom + 6.0),
        }
    }
}

/// Calls back with the selected element, and with `None` when it is no longer selected.
pub(crate) fn on_anchor_change(
    attribute: &'static str,
    callback: impl Fn(Option<TooltipAnchor>) + 'static,
) -> Vec<Listener> {
    let callback = Rc::new(callback);
    // Scrolling moves other elements under a stationary pointer. That must not clear a selection
    // made by a click or the Tab key.
    let is_hovered = Rc::new(Cell::new(false));
    let listen = |name: &'static str| {
        let (callback, is_hovered) = (callback.clone(), is_hovered.clone());
        Listener::new(document().into(), name, move |event| {
            let mark = anchor_for_event(&event, attribute);
            let is_over = name == "mouseover";
            if !is_over || mark.is_some() || is_hovered.get() {
                is_hovered.set(is_over && mark.is_some());
                callback(mark);
            }
        })
    };
    let mut listeners: Vec<_> = ["mouseover", "focusin", "click"].map(listen).into();
    listeners.push(Listener::new(document().into(), "keydown", move |event| {
        if event.dyn_ref::<KeyboardEvent>().is_some_and(|event| event.key() == "Escape") {
            callback(None);
        }
    }));
    listeners
}

fn anchor_for_event(event: &Event, attribute: &str) -> Option<TooltipAnchor> {
    let target: Element = event.target()?.dyn_into().ok()?;
    let element = target.closest(&format!("[{attribute}]")).ok()??;
    let size = |size: Result<wasm_bindgen::JsValue, _>| size.ok().and_then(|size| size.as_f64());
    let width = size(window().inner_width())?;
    let window_height = size(window().inner_height())?;
    let place = element.get_bounding_client_rect();
    Some(TooltipAnchor {
        term: element.get_attribute(attribute)?,
        left: place.left().min(width - TOOLTIP_WIDTH).max(8.0),
        top: place.top(),
        bottom: place.bottom(),
        window_height,
        is_in_stage: element.closest(".stage").is_ok_and(|stage| stage.is_some()),
    })
}
