//! The table that compares etcd with ZooKeeper and Consul, from the introduction of a lesson. Its
//! links open the steps that show the differences.

use coracle_lessons::lesson::Step;
use yew::prelude::*;

use super::actions::HEADING_ID;
use super::text::render_texts;
use crate::library::load::link;
use crate::state::classroom::OpenLesson;
use crate::strings::classroom as strings;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) open: OpenLesson,
}

#[component]
pub(super) fn Comparison(props: &Props) -> Html {
    let open = &props.open;
    let step = |step: &Step| {
        html! { <li><a href={link(&open.name, &step.id)}>{ &step.title }</a></li> }
    };
    html! {
        <article data-testid="comparison">
            <nav class="lesson-links" aria-label={strings::STEPS}>
                <a href="#course">{ "← " }{ strings::ALL_LESSONS }</a>
            </nav>
            <h2 id={HEADING_ID} tabindex="-1">{ strings::COMPARISON }</h2>
            <div class="lesson-text">
                { render_texts(&open.lesson.intro, open) }
                <ul>{ for open.lesson.steps.iter().map(step) }</ul>
            </div>
        </article>
    }
}
