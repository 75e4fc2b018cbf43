//! A step with a programming exercise: its text and its hints, above the workbench.

use coracle_lessons::homework::file::Evidence;
use yew::prelude::*;

use super::actions::{HEADING, PANE, use_classroom};
use super::homework;
use super::lesson::{End, Props, check_link, hints};
use super::pane::MoreBelow;
use super::text::texts;
use crate::control::use_slice;
use crate::dom::{self, layout};
use crate::exercise::Workbench;
use crate::library::record::Solved;
use crate::words::exercise as words;

#[component]
pub(super) fn ExerciseStep(Props { open }: &Props) -> Html {
    let control = use_classroom();
    let is_done = use_slice(open.place(), |state, place| {
        state.classroom.done.iter().any(|solved| solved.place == *place)
    });
    // In homework, only this student's solution counts.
    let student = homework::student();
    let is_done = student.map_or(is_done, |student| homework::has_solved(student, &open.place()));
    let update = use_force_update();
    // A solved exercise opens at its beginning, like any other.
    let was_done = *use_state(|| is_done);
    use_effect_with((open.hints, is_done), move |&(hints, is_done)| {
        let newest = layout::all("is-revealed").pop();
        if let Some(newest) = newest.filter(|_| hints > 0 || is_done != was_done) {
            layout::reveal(PANE, &newest);
        }
    });
    let Some(exercise) = open.task().exercise.clone() else { return html! {} };
    let on_pass = {
        let open = open.clone();
        Callback::from(move |code| {
            control.note_homework(&open, Some(Evidence::Code(code)));
            control.keep(vec![Solved::new(&open.place(), "")]);
            dom::tell_frame(&open.name, &open.step().id);
            update.force_update();
        })
    };
    let lesson = &open.lesson;
    let step = open.step();
    // A lesson from a file has no name.
    let place = match open.name.is_empty() {
        true => format!("file {}/{}", lesson.title, step.id),
        false => student.map_or_else(|| open.place(), |it| homework::code_place(it, &open.place())),
    };
    let reference = (!lesson.intro.is_empty()).then(|| texts(&lesson.intro, open));
    let footer = {
        let open = open.clone();
        Callback::from(move |buttons: Html| {
            html! { <End open={open.clone()} {is_done}>{ buttons }</End> }
        })
    };
    html! {
        <article class="lesson exercise" data-testid="lesson" data-step={step.id.clone()}
            data-state={if is_done { "done" } else { "ready" }}>
            <div id={PANE} class="lesson-pane" tabindex="0">
                <h2 id={HEADING} tabindex="-1">{ &step.title }</h2>
                <p class="lesson-links">{ check_link(open) }</p>
                <div class="lesson-text">{ texts(&step.text, open) }</div>
                { hints(open) }
                if is_done {
                    <div class="lesson-text lesson-after is-revealed" data-testid="lesson-after">
                        <h3>{ words::SOLVED }</h3>
                        { texts(&step.after, open) }
                    </div>
                }
            </div>
            <MoreBelow />
            <Workbench {place} {exercise} {is_done} {reference} {footer} {on_pass} />
        </article>
    }
}
