//! The choices in the head of the page: the site's views, the questions and the console.

use yew::prelude::*;

use crate::control::use_slice;
use crate::dom;
use crate::model::Way;
use crate::words::classroom as words;

#[component]
pub(crate) fn Ways() -> Html {
    let current = use_slice((), |state, ()| state.classroom.way());
    ways("", current)
}

/// `site` is the address of the front page, or empty on that page itself.
pub fn ways(site: &str, current: Option<Way>) -> Html {
    let way = |way: Way, fragment: &str, (name, hint): (&'static str, &'static str)| {
        let href = format!("{site}{fragment}");
        let is_current = (Some(way) == current).then_some("page");
        html! { <a {href} title={hint} aria-current={is_current}>{ name }</a> }
    };
    html! {
        <nav class="ways" aria-label={words::WAYS}>
            { way(Way::Learn, "#course", words::LEARN) }
            <a href="questions/index.html" title={words::QUESTIONS.1}>{ words::QUESTIONS.0 }</a>
            { way(Way::Experiment, "#laboratory", words::EXPERIMENT) }
            { way(Way::Teach, "#teach", words::TEACH) }
            { way(Way::Serve, "#server", words::SERVE) }
            if dom::is_in_demo() {
                <a href="./?console" title={words::CONSOLE.1} data-testid="to-console">
                    { words::CONSOLE.0 }
                </a>
            }
        </nav>
    }
}
