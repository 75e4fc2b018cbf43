//! A stop of a story: its sentences, and the ways forward and back.

use yew::prelude::*;

use super::director::Phase;
use super::lesson::{Props, check_link, cluster};
use super::state::Cluster;
use super::text::texts;
use super::verbs::HEADING;
use crate::components::icon::{Icon, icon};
use crate::dom;
use crate::hooks::use_visitor;
use crate::words::{classroom, directed as words};

#[component]
pub(super) fn Story(props: &Props) -> Html {
    let (visitor, open) = (use_visitor(), &props.open);
    use_effect_with((), {
        let visitor = visitor.clone();
        move |()| {
            let listeners = dom::on_swipe(move |is_left| visitor.turn_page(is_left));
            move || drop(listeners)
        }
    });
    let turn = |is_forward| {
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.turn_page(is_forward))
    };
    let again = {
        let (visitor, step) = (visitor.clone(), open.step);
        Callback::from(move |_| visitor.begin_step(step, None))
    };
    let (state, note) = match open.direction.phase {
        _ if open.cluster == Cluster::Preparing => ("preparing", words::INTERFERE),
        Phase::Free => ("disturbed", words::DISTURBED),
        Phase::Moving => ("moving", words::INTERFERE),
        Phase::Stopped => ("ready", words::INTERFERE),
    };
    let (step, number, count) = (open.step(), open.step + 1, open.lesson.steps.len());
    html! {
        <article class="story" data-testid="story" data-step={step.id.clone()} data-state={state}>
            <div class="story-text" aria-live="polite">
                if open.step == 0 { { texts(&open.lesson.intro, open) } }
                <h2 id={HEADING} tabindex="-1">{ &step.title }</h2>
                { texts(&step.text, open) }{ texts(&step.after, open) }
                if matches!(open.cluster, Cluster::Failed(_)) { { cluster(&visitor, open) } }
            </div>
            <p class="story-note" role="status">{ note }{ " " }{ check_link(open) }</p>
            <nav aria-label={classroom::STEPS}>
                <button data-testid="back" disabled={number == 1} onclick={turn(false)}>
                    { classroom::BACK }
                </button>
                <button data-testid="again" title={words::REPEAT} aria-label={words::REPEAT}
                    onclick={again}>{ icon(Icon::Again) }</button>
                <label>
                    { format!("{}: {number}/{count}", open.lesson.title) }
                    <progress value={number.to_string()} max={count.to_string()} />
                </label>
                <button class="primary" data-testid="next" disabled={number == count}
                    onclick={turn(true)}>{ classroom::NEXT }</button>
            </nav>
        </article>
    }
}
