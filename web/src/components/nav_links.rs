//! The header's navigation links: the site's views, the questions and the console.

use yew::prelude::*;

use crate::control::use_slice;
use crate::dom;
use crate::model::NavItem;
use crate::strings::classroom as strings;

#[component]
pub(crate) fn NavLinks() -> Html {
    let current = use_slice((), |state, ()| state.classroom.nav_item());
    nav_links("", current)
}

/// Renders the navigation links. `site` is the URL of the front page, or empty on that page itself.
pub fn nav_links(site: &str, current: Option<NavItem>) -> Html {
    let item = |item: NavItem, fragment: &str, (name, hint): (&'static str, &'static str)| {
        let href = format!("{site}{fragment}");
        let is_current = (Some(item) == current).then_some("page");
        html! { <a {href} title={hint} aria-current={is_current}>{ name }</a> }
    };
    html! {
        <nav class="ways" aria-label={strings::NAV_LABEL}>
            { item(NavItem::Learn, "#course", strings::LEARN) }
            <a href="questions/index.html" title={strings::QUESTIONS.1}>{ strings::QUESTIONS.0 }</a>
            { item(NavItem::Experiment, "#laboratory", strings::EXPERIMENT) }
            { item(NavItem::Teach, "#teach", strings::TEACH) }
            { item(NavItem::Serve, "#server", strings::RUN_SERVER) }
            if dom::is_in_demo() {
                <a href="./?console" title={strings::CONSOLE.1} data-testid="to-console">
                    { strings::CONSOLE.0 }
                </a>
            }
        </nav>
    }
}
