//! The header, and the view that the address selects.

use coracle_lessons::homework::link::Homework;
use coracle_web::components::header::logo;
use coracle_web::dom::address;
use coracle_web::words::{decide, grading, homework as words};
use yew::prelude::*;

use crate::decide::{Decide, round_of};
use crate::grade::Grade;
use crate::set::Set;
use crate::sheet::Sheet;

/// The beginnings of the teacher's addresses. The fields of a link to homework can follow.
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
    let content = match (view, Homework::read(&fragment)) {
        (NODE, _) => html! { <Decide round={round_of(&fragment)} /> },
        (SET, homework) => html! { <Set key={&*fragment} homework={homework.ok()} /> },
        (GRADE, homework) => html! { <Grade homework={homework.ok()} /> },
        (_, Ok(homework)) => html! { <Sheet key={&*fragment} {homework} /> },
        (_, Err(link)) => html! { <p role="alert">{ words::bad_link(link) }</p> },
    };
    let way = |href: &'static str, label: &str| {
        html! { <a {href} aria-current={(view == href).then_some("page")}>{ label }</a> }
    };
    html! {
        <>
            <header class="header">
                { logo() }
                <h1>{ "Coracle" }</h1>
                <nav class="ways" aria-label={words::PAGES}>
                    { way("./#course", words::LESSONS) }
                    { way(NODE, decide::TITLE) }
                    { way(SET, words::SET) }
                    { way(GRADE, grading::GRADE) }
                </nav>
            </header>
            <main class={classes!("sheet", (view == GRADE).then_some("is-wide"))}>{ content }</main>
        </>
    }
}
