//! Controls that do not depend on the site's state.

pub(crate) mod cells;
pub mod dialog;
pub(crate) mod dropdown;

use yew::prelude::*;

use crate::dom;

/// Replaces the placeholder of `index.html` with a component.
pub fn render<C: BaseComponent<Properties = ()>>() {
    match dom::element("app") {
        Some(root) => yew::Renderer::<C>::with_root(root).render(),
        None => yew::Renderer::<C>::new().render(),
    };
}

pub fn logo() -> Html {
    html! {
        <svg class="logo" viewBox="0 0 32 32" aria-hidden="true">
            <path class="logo-boat" d="M3 11h26a13 12 0 0 1-26 0z" />
            <path class="logo-rib" d="M11 11q1 7 5 11.5M21 11q-1 7-5 11.5" />
            <path class="logo-wave" d="M2 28q3.5-3 7 0t7 0 7 0 7 0" />
        </svg>
    }
}
