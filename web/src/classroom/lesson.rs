//! An open lesson: the question of a step, the prediction, the goals, the hints, and the
//! explanation.

use coracle_lessons::lesson::Text;
use coracle_lessons::script::Instruction;
use yew::prelude::*;

use super::actions::{COMPARED, ClassroomControl, HEADING, PANE, use_classroom};
use super::buttons::{Buttons, Props as ButtonsProps};
use super::check::CHECK;
use super::ending::END;
use super::goals::goals;
use super::incident::Variant;
use super::pane::{MoreBelow, SAVINGS, use_pane_width, use_savings};
use super::reading::use_note_of_end;
use super::terms::Terms;
use super::text::{explained, texts};
use super::{moves, prediction};
use crate::components::clients::Clients;
use crate::components::symbol_key::SymbolKey;
use crate::control::use_slice;
use crate::dom::{self, layout};
use crate::icon::{Icon, icon};
use crate::library::load::{is_foreign, link};
use crate::state::classroom::{Change, Cluster, Open, Phase};
use crate::words::{classroom as words, teachers};

const SOLUTION: &str = "classroom-solution";

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) open: Open,
}

#[component]
pub(super) fn Lesson(props: &Props) -> Html {
    let control = use_classroom();
    let open = &props.open;
    use_note_of_end(open);
    let (lesson, step) = (&open.lesson, open.step());
    let is_done = open.is_done() && open.cluster == Cluster::Ready;
    // The learner must predict before the buttons show the answer.
    let is_button = |text: &Text| matches!(text, Text::Buttons(_));
    let buttons = step.text.iter().position(is_button).unwrap_or(step.text.len());
    let (question, experiment) = step.text.split_at(buttons);
    // The newest hint, the solution or the explanation comes into view, also when a phone turns.
    let width = use_pane_width();
    let savings = use_savings(open.cluster == Cluster::Ready && !is_done && open.hints == 0, width);
    use_effect_with(
        (open.hints, is_done, width, open.direction.has_rule.then_some(open.direction.phase)),
        |_| {
            if let Some(newest) = layout::all("is-revealed").last() {
                layout::reveal(PANE, newest);
            }
        },
    );
    // The laboratory has the goals and the moves in a bar of its own.
    let is_shown = use_slice((), |state, ()| state.is_focused());
    let terms = Terms::default();
    let has_intro = open.step == 0 && !lesson.intro.is_empty();
    let intro = has_intro.then(|| intro(open, savings > 0, &terms));
    let [question_text, experiment_text] =
        [question, experiment].map(|it| explained(it, open, &terms));
    let end = match is_done || !open.has_goals() {
        true => after(&control, open, &terms),
        false => html! { <>{ hints(open) }{ no_credit(&control, open) }</> },
    };
    // A pane without controls must take the focus itself, to be scrolled with the keyboard.
    let has_controls = !experiment.is_empty() || open.task().predict.is_some() && !is_done;
    html! {
        <article class={classes!("lesson", &SAVINGS[..savings])} data-testid="lesson"
            data-step={step.id.clone()}
            data-state={if is_done { "done" } else { state(open) }}>
            <div id={PANE} class="lesson-pane" tabindex={(!has_controls).then_some("0")}>
                <h2 id={HEADING} tabindex="-1">{ &step.title }</h2>
                <p class="lesson-links">{ check_link(open) }<Variant /></p>
                { intro }
                <div class="lesson-text">{ question_text }</div>
                if !is_done { { prediction::question(&control, open) } }
                <div class="lesson-text">{ experiment_text }</div>
                if is_shown { { moves::buttons(&control, open) } }
                // Lessons that choose no pictures may refer to this list.
                if open.cluster == Cluster::Ready && open.task().show.is_empty() { <Clients /> }
                { end }
                <SymbolKey />
                { terms.key() }
            </div>
            <MoreBelow />
            { cluster(&control, open) }
            if open.has_goals() && is_shown { { goals(&control, open) } }
            <End open={open.clone()} {is_done} />
        </article>
    }
}

pub(super) fn check_link(open: &Open) -> Html {
    html! {
        if is_foreign(&open.name) && !dom::is_embedded() {
            <a href={link(&open.name, CHECK)}>{ teachers::CHECK }</a>
        }
    }
}

fn intro(open: &Open, is_folded: bool, terms: &Terms) -> Html {
    let frame = |text: Html| html! { <div class="lesson-text lesson-intro">{ text }</div> };
    let intro = &open.lesson.intro;
    html! {
        if open.name == COMPARED && !dom::is_embedded() {
            <p><a href="#compare">{ words::TABLE }</a></p>
        } else if is_folded {
            <details><summary>{ words::INTRO }</summary>{ frame(texts(intro, open)) }</details>
        } else {
            { frame(explained(intro, open, terms)) }
        }
    }
}

/// The explanation, after the result of the prediction.
fn after(control: &ClassroomControl, open: &Open, terms: &Terms) -> Html {
    let text = explained(&open.step().after, open, terms);
    if !open.has_goals() {
        return html! { <div class="lesson-text">{ text }</div> };
    }
    html! {
        <div class="lesson-text lesson-after is-revealed" data-testid="lesson-after">
            { prediction::result(open, no_credit(control, open)) }
            { text }
        </div>
    }
}

/// If this attempt does not count, says why and offers another one.
fn no_credit(control: &ClassroomControl, open: &Open) -> Html {
    if open.earns_credit() {
        return html! {};
    }
    // In the explanation, the heading above this text must come into view.
    let class = classes!("hint", (!open.is_done()).then_some("is-revealed"));
    let onclick = control.on_begin(open.step);
    html! {
        <p {class} data-testid="no-credit">
            { if open.is_linked { teachers::LINKED } else { teachers::SHOWN } }{ " " }
            <button class="link-button" data-testid="alone" {onclick}>{ teachers::ALONE }</button>
        </p>
    }
}

pub(super) fn state(open: &Open) -> &'static str {
    match open.cluster {
        Cluster::Ready if open.direction.phase == Phase::Moving => "moving",
        Cluster::Preparing => "preparing",
        Cluster::Ready => "ready",
        Cluster::Failed(_) => "failed",
    }
}

pub(super) fn cluster(control: &ClassroomControl, open: &Open) -> Html {
    let text = match &open.cluster {
        Cluster::Ready => return html! {},
        Cluster::Preparing => {
            return html! { <p class="faint" role="status">{ words::PREPARING }</p> };
        }
        Cluster::Failed(reason) => words::not_prepared(reason),
    };
    let onclick = control.on_begin(open.step);
    html! {
        <p role="alert">{ text }{ " " }<button {onclick}>{ words::AGAIN }</button></p>
    }
}

/// The hints that the learner has asked for, and then the solution.
pub(super) fn hints(open: &Open) -> Html {
    let task = open.task();
    let hint = |hint: &Vec<_>| html! { <p class="hint is-revealed">{ texts(hint, open) }</p> };
    let label = |it| open.player.details.fill(&words::instruction(it));
    let lines = task.solution.iter().map(|it| (label(it), vec![it.clone()]));
    // An instruction that only waits needs no button.
    let lines = lines.filter(|(_, it)| !matches!(it[..], [Instruction::Until(_)]));
    html! {
        <div class="hints" role="status">
            { for task.hints.iter().take(open.hints).map(hint) }
            if open.is_solution_shown() && task.challenge.is_none() {
                <Solution buttons={lines.collect::<Vec<_>>()} />
            }
        </div>
    }
}

/// The solution as buttons. It replaces the button that showed it, and gets its focus.
#[component]
fn Solution(props: &ButtonsProps) -> Html {
    use_effect_with((), |()| dom::focus(SOLUTION));
    // The picture shows the names of clients, and not their numbers.
    let buttons = use_slice(props.buttons.clone(), |state, buttons| {
        let mut buttons = buttons.clone();
        for (label, _) in &mut buttons {
            for client in &state.view.lab.clients {
                *label = label.replace(&crate::words::node(client.id), &client.name);
            }
        }
        buttons
    });
    html! {
        <div id={SOLUTION} class="is-revealed" tabindex="-1" data-testid="solution">
            <Buttons {buttons} />
        </div>
    }
}

#[derive(Properties, PartialEq)]
pub(super) struct EndProps {
    pub(super) open: Open,
    pub(super) is_done: bool,
    /// Further buttons, before the last one.
    #[prop_or_default]
    pub(super) children: Html,
}

/// The buttons below a step: the step before, the same one again, a hint, and the next step or the
/// lesson's ending.
#[component]
pub(super) fn End(props: &EndProps) -> Html {
    let control = use_classroom();
    let EndProps { ref open, is_done, ref children } = *props;
    let has_acted = use_slice((), |state, ()| state.has_acted());
    let go = |step: usize| {
        let address = link(&open.name, open.lesson.steps.get(step).map_or(END, |step| &step.id));
        Callback::from(move |_| dom::address::go(&address))
    };
    let again = control.on_begin(open.step);
    let is_over = is_done || !open.task().counts() && open.task().discovery.is_none();
    let has_cluster = open.task().exercise.is_none() && open.task().discovery.is_none();
    let hint = Callback::from(move |_| control.store.dispatch(Change::Hint));
    let (hints, is_last) = (open.task().hints.len(), open.step + 1 == open.lesson.steps.len());
    html! {
        <nav class="lesson-end" aria-label={words::STEPS}>
            if open.step > 0 {
                <button class="back" onclick={go(open.step - 1)} data-testid="back">
                    { icon(Icon::Back) }<span>{ words::BACK }</span>
                </button>
            }
            // Only a step with goals has a solution after its last hint.
            if !is_done && open.hints < hints + usize::from(open.has_goals()) {
                <button class="quiet help" data-testid="hint" onclick={hint}
                    title={(open.hints == hints).then_some(teachers::NO_CREDIT)}>
                    { icon(if open.hints < hints { Icon::Hint } else { Icon::Read }) }
                    <span>{ if open.hints < hints { words::HINT } else { words::SOLUTION } }</span>
                </button>
            }
            if (open.step > 0 || has_acted || is_done) && has_cluster {
                <button class="quiet again" onclick={again} data-testid="again"
                    title={words::AGAIN}>
                    { icon(Icon::Again) }<span>{ words::RESET }</span>
                </button>
            }
            { children.clone() }
            if let Some(address) = super::homework::address() {
                <button class={classes!("next", is_over.then_some("primary"))}
                    onclick={move |_| dom::address::open(&address)} data-testid="to-homework">
                    { crate::words::homework::BACK }
                </button>
            } else {
                <button class={classes!("next", is_over.then_some("primary"))}
                    onclick={go(open.step + 1)} data-testid="next">
                    <span>{ if is_last { words::FINISH } else { words::NEXT } }</span>
                    { icon(if is_last { Icon::Check } else { Icon::Forward }) }
                </button>
            }
        </nav>
    }
}
