//! The view for teachers: links for a lecture, homework and grading.

use yew::prelude::*;

use super::cards;
use crate::classroom::actions::HEADING_ID;
use crate::icon::{Icon, icon};
use crate::strings::teach::{self as strings, LectureActivity};

/// The last section of the course overview, which links to the view for teachers.
pub(super) fn teachers_section() -> Html {
    html! {
        <section class="course-track is-for-teachers">
            <div>
                <h3>{ strings::FOR_TEACHERS }</h3>
                <p>{ strings::TAGLINE }</p>
                <a href="#teach">{ strings::GUIDE }{ icon(Icon::Forward) }</a>
            </div>
            <ul class="course">
                { for [strings::LECTURE, strings::HOMEWORK, strings::GRADE].iter()
                    .map(cards::link_card) }
            </ul>
        </section>
    }
}

#[component]
pub(crate) fn TeachersPage() -> Html {
    let section = |title: &'static str, about: &'static str, content: Html| {
        html! {
            <section class="course-track">
                <div><h3>{ title }</h3><p>{ about }</p></div>{ content }
            </section>
        }
    };
    let activity = |LectureActivity { minutes, title, address, task }: &LectureActivity| {
        html! {
            <li>
                <span class="faint">{ crate::strings::course::minutes(*minutes) }</span>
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
        html! { <ol class="card lecture-plan">{ for strings::PLAN.iter().map(activity) }</ol> };
    let links =
        |links: &[_]| html! { <ul class="course">{ for links.iter().map(cards::link_card) }</ul> };
    html! {
        <div class="course-page" data-testid="teach">
            <div class="hero">
                <div>
                    <h2 id={HEADING_ID} tabindex="-1">{ strings::TITLE }</h2>
                    <p class="lead">{ strings::ABOUT }</p>
                    <p class="hero-progress">
                        { manual_link("teaching.html", strings::MANUAL) }
                        { manual_link("lessons.html", strings::WRITE_LESSON) }
                    </p>
                </div>
            </div>
            { section(strings::LECTURE.title, strings::PLAN_INTRO, plan) }
            { section(strings::DEMOS_HEADING, strings::DEMOS_INTRO,
                links(&strings::DEMONSTRATIONS)) }
            { section(strings::AFTER_LECTURE_HEADING, strings::AFTER_LECTURE_INTRO,
                links(&[strings::HOMEWORK, strings::GRADE])) }
        </div>
    }
}

/// A link to a page of the manual, if this copy of the site includes the manual.
fn manual_link(page: &str, label: &'static str) -> Html {
    html! {
        if let Some(href) = crate::dom::manual_url(page) {
            <a {href}>{ label }{ icon(Icon::Forward) }</a>
        }
    }
}
