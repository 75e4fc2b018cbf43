//! The header, and the view that the address selects.

use coracle_lessons::homework::link::Homework;
use coracle_web::class::{Way, ways};
use coracle_web::dom::address;
use coracle_web::widgets::logo;
use coracle_web::words::{decide, homework as words};
use yew::prelude::*;

use crate::decide::{Decide, round_of};
use crate::sheet::Sheet;
use crate::teacher::Teacher;

/// The beginnings of the teacher's addresses. The fields of a link to homework can follow. Both
/// show the same view, but on a phone the second has the results first.
pub(crate) const SET: &str = "#set";
pub(crate) const GRADE: &str = "#grade";
pub(crate) const NODE: &str = "#node";

#[component]
pub(crate) fn App() -> Html {
    let update = use_force_update();
    use_effect_with((), |()| {
        let listener = address::on_fragment(move || update.force_update());
        move || drop(listener)
    });
    let fragment = Some(address::fragment()).filter(|it| !it.is_empty()).unwrap_or(SET.into());
    let view = fragment.split(['&', '=']).next().unwrap_or_default();
    let sheet = |content: Html| html! { <main class="sheet">{ content }</main> };
    let content = match (view, Homework::read(&fragment)) {
        (NODE, _) => sheet(html! { <Decide round={round_of(&fragment)} /> }),
        (SET | GRADE, _) => html! { <Teacher is_grading={view == GRADE} /> },
        (_, Ok(homework)) => sheet(html! { <Sheet key={&*fragment} {homework} /> }),
        (_, Err(link)) => sheet(html! { <p role="alert">{ words::bad_link(link) }</p> }),
    };
    let is_teacher = [SET, GRADE].contains(&view);
    html! {
        <>
            <header class="header">
                { logo() }
                <h1>{ "Coracle" }</h1>
                { ways("./", Some(if is_teacher { Way::Teach } else { Way::Learn })) }
                if is_teacher {
                    <a class="button quiet" href="./#teach">{ words::LECTURE_PLAN }</a>
                    <a class="button quiet" href={NODE} title={decide::TITLE}>{ words::QUIZ }</a>
                }
            </header>
            { content }
        </>
    }
}
