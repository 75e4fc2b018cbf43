//! The header, and the view that the URL fragment selects.

use coracle_lessons::homework::link::Homework;
use coracle_web::class::{NavItem, nav_links};
use coracle_web::dom::{self, url};
use coracle_web::strings::{homework as strings, node_quiz};
use coracle_web::widgets::logo;
use yew::prelude::*;

use crate::gradebook::use_gradebook;
use crate::quiz::{Quiz, parse_round};
use crate::sheet::TaskSheet;
use crate::teacher::Teacher;

/// The URL fragment prefixes of the teacher's view; the parameters of a homework link may follow
/// them. `#set` (assign homework) and `#grade` show the same view, but on a phone `#grade` puts the
/// results first.
pub(crate) const ASSIGN_FRAGMENT: &str = "#set";
pub(crate) const GRADE_FRAGMENT: &str = "#grade";
pub(crate) const QUIZ_FRAGMENT: &str = "#node";

#[component]
pub(crate) fn App() -> Html {
    let gradebook = use_gradebook();
    let update = use_force_update();
    use_effect_with((), |()| {
        let listener = url::on_fragment_change(move || update.force_update());
        move || drop(listener)
    });
    let fragment =
        Some(url::fragment()).filter(|it| !it.is_empty()).unwrap_or(ASSIGN_FRAGMENT.into());
    let view = fragment.split(['&', '=']).next().unwrap_or_default();
    // Changing the fragment keeps the scroll position, which belongs to the previous view.
    use_effect_with(view.to_owned(), |_| dom::window().scroll_to_with_x_and_y(0.0, 0.0));
    let sheet = |content: Html| html! { <main class="sheet">{ content }</main> };
    let content = match (view, Homework::from_link(&fragment)) {
        (QUIZ_FRAGMENT, _) => sheet(html! { <Quiz round={parse_round(&fragment)} /> }),
        (ASSIGN_FRAGMENT | GRADE_FRAGMENT, _) => {
            html! { <Teacher is_grading={view == GRADE_FRAGMENT} {gradebook} /> }
        }
        (_, Ok(homework)) => sheet(html! { <TaskSheet key={&*fragment} {homework} /> }),
        (_, Err(link)) => sheet(html! { <p role="alert">{ strings::bad_link(link) }</p> }),
    };
    let is_teacher = [ASSIGN_FRAGMENT, GRADE_FRAGMENT].contains(&view);
    html! {
        <>
            <header class="header">
                { logo() }
                <h1>{ "Coracle" }</h1>
                { nav_links("./", Some(if is_teacher { NavItem::Teach } else { NavItem::Learn })) }
                if is_teacher {
                    <a class="button quiet" href="./#teach">{ strings::LECTURE_PLAN }</a>
                    <a class="button quiet" href={QUIZ_FRAGMENT} title={node_quiz::TITLE}>
                        { strings::QUIZ }
                    </a>
                }
            </header>
            { content }
        </>
    }
}
