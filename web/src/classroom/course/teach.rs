//! The view for teachers: the links of a lecture, homework and grading.

use yew::prelude::*;

use super::cards;
use crate::classroom::actions::HEADING;
use crate::icon::{Icon, icon};
use crate::words::teach::{self as words, Activity};

/// The end of the course, which leads to this view.
pub(super) fn invitation() -> Html {
    html! {
        <section class="course-track is-for-teachers">
            <div>
                <h3>{ words::FOR_TEACHERS }</h3>
                <p>{ words::ONLY_A_LINK }</p>
                <a href="#teach">{ words::GUIDE }{ icon(Icon::Forward) }</a>
            </div>
            <ul class="course">
                { for [words::LECTURE, words::HOMEWORK, words::GRADE].iter().map(cards::link) }
            </ul>
        </section>
    }
}

#[component]
pub(crate) fn Teach() -> Html {
    let section = |title: &'static str, about: &'static str, content: Html| {
        html! {
            <section class="course-track">
                <div><h3>{ title }</h3><p>{ about }</p></div>{ content }
            </section>
        }
    };
    let activity = |Activity { minutes, title, address, task }: &Activity| {
        html! {
            <li>
                <span class="faint">{ crate::words::course::minutes(*minutes) }</span>
                if address.is_empty() {
                    <span>{ *title }</span>
                } else {
                    <a href={*address}>{ *title }</a>
                }
                <p>{ *task }</p>
            </li>
        }
    };
    let plan =
        html! { <ol class="card lecture-plan">{ for words::PLAN.iter().map(activity) }</ol> };
    let links =
        |links: &[_]| html! { <ul class="course">{ for links.iter().map(cards::link) }</ul> };
    html! {
        <div class="course-page" data-testid="teach">
            <div class="hero">
                <div>
                    <h2 id={HEADING} tabindex="-1">{ words::TITLE }</h2>
                    <p class="lead">{ words::ABOUT }</p>
                    <p class="hero-progress">
                        { manual_link("teaching.html", words::MANUAL) }
                        { manual_link("lessons.html", words::WRITE_LESSON) }
                    </p>
                </div>
            </div>
            { section(words::LECTURE.title, words::ABOUT_PLAN, plan) }
            { section(words::SHOW, words::ABOUT_SHOW, links(&words::PROJECTED)) }
            { section(words::AFTER, words::ABOUT_AFTER, links(&[words::HOMEWORK, words::GRADE])) }
        </div>
    }
}

/// A link to a page of the manual, if this copy of the site includes the manual.
fn manual_link(page: &str, label: &'static str) -> Html {
    html! {
        if let Some(href) = crate::dom::manual(page) {
            <a {href}>{ label }{ icon(Icon::Forward) }</a>
        }
    }
}
