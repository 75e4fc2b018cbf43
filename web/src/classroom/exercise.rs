//! A step with a programming exercise: its text and its hints, above the workbench.

use coracle_lessons::homework::file::StudentAnswer;
use yew::prelude::*;

use super::actions::{HEADING_ID, PANE_ID, use_classroom};
use super::homework;
use super::lesson::{Props, StepFooter, check_link, hints};
use super::pane::ScrollHint;
use super::text::render_texts;
use crate::control::use_slice;
use crate::dom::{self, layout};
use crate::exercise::Workbench;
use crate::library::record::SolvedStep;
use crate::strings::exercise as strings;

#[component]
pub(super) fn ExerciseStep(Props { open }: &Props) -> Html {
    let control = use_classroom();
    let is_done = use_slice(open.step_key(), |state, place| {
        state.classroom.credited_steps().iter().any(|solved| solved.step_key == *place)
    });
    // An exercise that was already solved opens scrolled to the top, like any other.
    let was_done = *use_state(|| is_done);
    use_effect_with((open.hints_shown, is_done), move |&(hints, is_done)| {
        let newest = layout::by_class("is-revealed").pop();
        if let Some(newest) = newest.filter(|_| hints > 0 || is_done != was_done) {
            layout::scroll_into_view(PANE_ID, &newest);
        }
    });
    let Some(exercise) = open.task().exercise.clone() else { return html! {} };
    let on_fail = {
        let (control, open) = (control.clone(), open.clone());
        Callback::from(move |code| {
            let answer = StudentAnswer::Code(code);
            control.update_work(&open, |work| work.record_attempt(answer, dom::release_hash()));
        })
    };
    let on_pass = {
        let open = open.clone();
        Callback::from(move |code| {
            control.record_homework(&open, Some(StudentAnswer::Code(code)));
            control.save_solved(vec![SolvedStep::new(&open.step_key(), "")]);
            dom::notify_parent(&open.name, &open.step().id);
        })
    };
    let lesson = &open.lesson;
    let step = open.step();
    // A lesson from a file has no name, so use its title in the storage key.
    let place = match homework::student() {
        _ if open.name.is_empty() => format!("file {}/{}", lesson.title, step.id),
        Some(student) => homework::code_key(student, &open.step_key()),
        None => open.step_key(),
    };
    let reference = (!lesson.intro.is_empty()).then(|| render_texts(&lesson.intro, open));
    let footer = {
        let open = open.clone();
        Callback::from(move |buttons: Html| {
            html! { <StepFooter open={open.clone()} {is_done}>{ buttons }</StepFooter> }
        })
    };
    html! {
        <article class="lesson exercise" data-testid="lesson" data-step={step.id.clone()}
            data-state={if is_done { "done" } else { "ready" }}>
            <div id={PANE_ID} class="lesson-pane" tabindex="0">
                <h2 id={HEADING_ID} tabindex="-1">{ &step.title }</h2>
                <p class="lesson-links">{ check_link(open) }</p>
                <div class="lesson-text">{ render_texts(&step.text, open) }</div>
                { hints(open) }
                if is_done {
                    <div class="lesson-text lesson-after is-revealed" data-testid="lesson-after">
                        <h3>{ strings::SOLVED }</h3>
                        { render_texts(&step.after, open) }
                    </div>
                }
            </div>
            <ScrollHint />
            <Workbench {place} {exercise} {is_done} {reference} {footer} {on_pass} {on_fail} />
        </article>
    }
}
