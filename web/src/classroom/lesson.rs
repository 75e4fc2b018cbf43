//! An open lesson: the question of a step, the prediction, the goals, the hints, and the
//! explanation.

use coracle_lessons::lesson::Text;
use coracle_lessons::script::Instruction;
use yew::prelude::*;

use super::actions::{COMPARISON_LESSON, ClassroomControl, HEADING_ID, PANE_ID, use_classroom};
use super::buttons::{Buttons, Props as ButtonsProps};
use super::check::CHECK_STEP;
use super::ending::ENDING_STEP;
use super::goals::goals;
use super::incident::VariantLink;
use super::pane::{COMPACT_CLASSES, ScrollHint, use_compactness, use_pane_width};
use super::reading::use_reading_progress;
use super::terms::GlossaryTerms;
use super::text::{render_texts, render_with_glossary};
use super::{moves, prediction};
use crate::components::clients::Clients;
use crate::components::symbol_legend::SymbolLegend;
use crate::control::use_slice;
use crate::dom::{self, layout};
use crate::icon::{Icon, icon};
use crate::library::load::{is_external, link};
use crate::state::classroom::{ClassroomMsg, ClusterStatus, OpenLesson, ScriptPhase};
use crate::strings::{classroom as strings, teachers};

const SOLUTION_ID: &str = "classroom-solution";

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) open: OpenLesson,
}

#[component]
pub(super) fn Lesson(props: &Props) -> Html {
    let control = use_classroom();
    let open = &props.open;
    use_reading_progress(open);
    let (lesson, step) = (&open.lesson, open.step());
    let is_done = open.is_done() && open.cluster == ClusterStatus::Ready;
    // Split the text, so that the prediction comes before the buttons that reveal the answer.
    let is_button = |text: &Text| matches!(text, Text::Buttons(_));
    let buttons = step.text.iter().position(is_button).unwrap_or(step.text.len());
    let (question, experiment) = step.text.split_at(buttons);
    // Scroll the newest hint, the solution or the explanation into view, also when a phone is
    // rotated.
    let width = use_pane_width();
    let compactness = use_compactness(
        open.cluster == ClusterStatus::Ready && !is_done && open.hints_shown == 0,
        width,
    );
    use_effect_with(
        (
            open.hints_shown,
            is_done,
            width,
            open.script_state.is_rule_enabled.then_some(open.script_state.phase),
        ),
        |_| {
            if let Some(newest) = layout::by_class("is-revealed").last() {
                layout::scroll_into_view(PANE_ID, newest);
            }
        },
    );
    // The laboratory shows the goals and the moves in its own bar.
    let is_shown = use_slice((), |state, ()| state.is_focused());
    let terms = GlossaryTerms::default();
    let has_intro = open.step == 0 && !lesson.intro.is_empty();
    let intro = has_intro.then(|| intro(open, compactness > 0, &terms));
    let [question_text, experiment_text] =
        [question, experiment].map(|it| render_with_glossary(it, open, &terms));
    let end = match is_done || !open.has_goals() {
        true => explanation(&control, open, &terms),
        false => html! { <>{ hints(open) }{ no_credit_notice(&control, open) }</> },
    };
    // A pane without controls must be focusable itself, so that the keyboard can scroll it.
    let has_controls = !experiment.is_empty() || open.task().predict.is_some() && !is_done;
    html! {
        <article class={classes!("lesson", &COMPACT_CLASSES[..compactness])} data-testid="lesson"
            data-step={step.id.clone()}
            data-state={if is_done { "done" } else { status_name(open) }}>
            <div id={PANE_ID} class="lesson-pane" tabindex={(!has_controls).then_some("0")}>
                <h2 id={HEADING_ID} tabindex="-1">{ &step.title }</h2>
                <p class="lesson-links">{ check_link(open) }<VariantLink /></p>
                { intro }
                <div class="lesson-text">{ question_text }</div>
                if !is_done { { prediction::question(&control, open) } }
                <div class="lesson-text">{ experiment_text }</div>
                if is_shown { { moves::move_buttons(&control, open) } }
                // The text of a step without explicit pictures may refer to this list of clients.
                if open.cluster == ClusterStatus::Ready && open.task().show.is_empty() {
                    <Clients />
                }
                { end }
                <SymbolLegend />
                { terms.keyboard_hint() }
            </div>
            <ScrollHint />
            { cluster_status_notice(&control, open) }
            if open.has_goals() && is_shown { { goals(&control, open) } }
            <StepFooter open={open.clone()} {is_done} />
        </article>
    }
}

pub(super) fn check_link(open: &OpenLesson) -> Html {
    html! {
        if is_external(&open.name) && !dom::is_embedded() {
            <a href={link(&open.name, CHECK_STEP)}>{ teachers::CHECK }</a>
        }
    }
}

fn intro(open: &OpenLesson, is_folded: bool, terms: &GlossaryTerms) -> Html {
    let frame = |text: Html| html! { <div class="lesson-text lesson-intro">{ text }</div> };
    let intro = &open.lesson.intro;
    html! {
        if open.name == COMPARISON_LESSON && !dom::is_embedded() {
            <p><a href="#compare">{ strings::COMPARISON_LINK }</a></p>
        } else if is_folded {
            <details>
                <summary>{ strings::INTRO }</summary>
                { frame(render_texts(intro, open)) }
            </details>
        } else {
            { frame(render_with_glossary(intro, open, terms)) }
        }
    }
}

/// The result of the prediction, followed by the step's explanation.
fn explanation(control: &ClassroomControl, open: &OpenLesson, terms: &GlossaryTerms) -> Html {
    let text = render_with_glossary(&open.step().after, open, terms);
    if !open.has_goals() {
        return html! { <div class="lesson-text">{ text }</div> };
    }
    html! {
        <div class="lesson-text lesson-after is-revealed" data-testid="lesson-after">
            { prediction::result_section(open, no_credit_notice(control, open)) }
            { text }
        </div>
    }
}

/// If this attempt earns no credit, says why and offers a restart.
fn no_credit_notice(control: &ClassroomControl, open: &OpenLesson) -> Html {
    if open.earns_credit() {
        return html! {};
    }
    // In a finished step, this notice is part of the explanation, whose heading is scrolled into
    // view instead.
    let class = classes!("hint", (!open.is_done()).then_some("is-revealed"));
    let onclick = control.begin_step_callback(open.step);
    html! {
        <p {class} data-testid="no-credit">
            { if open.is_linked {
                teachers::RUN_FROM_LINK
            } else {
                teachers::SOLUTION_SHOWN
            } }{ " " }
            <button class="link-button" data-testid="alone" {onclick}>
                { teachers::TRY_UNAIDED }
            </button>
        </p>
    }
}

pub(super) fn status_name(open: &OpenLesson) -> &'static str {
    match open.cluster {
        ClusterStatus::Ready if open.script_state.phase == ScriptPhase::Playing => "moving",
        ClusterStatus::Preparing => "preparing",
        ClusterStatus::Ready => "ready",
        ClusterStatus::Failed(_) => "failed",
    }
}

pub(super) fn cluster_status_notice(control: &ClassroomControl, open: &OpenLesson) -> Html {
    let text = match &open.cluster {
        ClusterStatus::Ready => return html! {},
        ClusterStatus::Preparing => {
            return html! { <p class="faint" role="status">{ strings::PREPARING }</p> };
        }
        ClusterStatus::Failed(reason) => strings::preparation_failed(reason),
    };
    let onclick = control.begin_step_callback(open.step);
    html! {
        <p role="alert">{ text }{ " " }<button {onclick}>{ strings::RESTART_STEP }</button></p>
    }
}

/// The hints that the learner has requested, followed by the solution.
pub(super) fn hints(open: &OpenLesson) -> Html {
    let task = open.task();
    let hint =
        |hint: &Vec<_>| html! { <p class="hint is-revealed">{ render_texts(hint, open) }</p> };
    let label = |it| open.player.placeholders.expand(&strings::instruction(it));
    let lines = task.solution.iter().map(|it| (label(it), vec![it.clone()]));
    // An instruction that only waits needs no button.
    let lines = lines.filter(|(_, it)| !matches!(it[..], [Instruction::Until(_)]));
    html! {
        <div class="hints" role="status">
            { for task.hints.iter().take(open.hints_shown).map(hint) }
            if open.is_solution_shown() && task.challenge.is_none() {
                <Solution buttons={lines.collect::<Vec<_>>()} />
            }
        </div>
    }
}

/// The solution as buttons. It replaces the "Show me how" button, and takes over its focus.
#[component]
fn Solution(props: &ButtonsProps) -> Html {
    use_effect_with((), |()| dom::focus(SOLUTION_ID));
    // Replace client numbers with the names that the picture shows.
    let buttons = use_slice(props.buttons.clone(), |state, buttons| {
        let mut buttons = buttons.clone();
        for (label, _) in &mut buttons {
            for client in &state.view.lab.clients {
                *label = label.replace(&crate::strings::node(client.id), &client.name);
            }
        }
        buttons
    });
    html! {
        <div id={SOLUTION_ID} class="is-revealed" tabindex="-1" data-testid="solution">
            <Buttons {buttons} />
        </div>
    }
}

#[derive(Properties, PartialEq)]
pub(super) struct StepFooterProps {
    pub(super) open: OpenLesson,
    pub(super) is_done: bool,
    /// Extra buttons, inserted before the last button.
    #[prop_or_default]
    pub(super) children: Html,
}

/// The navigation buttons below a step: back, restart, hint, and next (step or lesson ending).
#[component]
pub(super) fn StepFooter(props: &StepFooterProps) -> Html {
    let control = use_classroom();
    let StepFooterProps { ref open, is_done, ref children } = *props;
    let has_acted = use_slice((), |state, ()| state.has_acted());
    let go = |step: usize| {
        let address =
            link(&open.name, open.lesson.steps.get(step).map_or(ENDING_STEP, |step| &step.id));
        Callback::from(move |_| dom::url::set_fragment(&address))
    };
    let again = control.begin_step_callback(open.step);
    let is_over = is_done || !open.task().is_solvable() && open.task().discovery.is_none();
    let has_cluster = open.task().exercise.is_none() && open.task().discovery.is_none();
    let hint = Callback::from(move |_| control.store.dispatch(ClassroomMsg::Hint));
    let (hints, is_last) = (open.task().hints.len(), open.step + 1 == open.lesson.steps.len());
    html! {
        <nav class="lesson-end" aria-label={strings::STEPS}>
            if open.step > 0 {
                <button class="back" onclick={go(open.step - 1)} data-testid="back">
                    { icon(Icon::Back) }<span>{ strings::BACK }</span>
                </button>
            }
            // Only a step with goals has a solution after its last hint.
            if !is_done && open.hints_shown < hints + usize::from(open.has_goals()) {
                <button class="quiet help" data-testid="hint" onclick={hint}
                    title={(open.hints_shown == hints).then_some(teachers::NO_CREDIT)}>
                    { icon(if open.hints_shown < hints { Icon::Hint } else { Icon::Read }) }
                    <span>
                        { if open.hints_shown < hints { strings::HINT } else { strings::SOLUTION } }
                    </span>
                </button>
            }
            if (open.step > 0 || has_acted || is_done) && has_cluster {
                <button class="quiet again" onclick={again} data-testid="again"
                    title={strings::RESTART_STEP}>
                    { icon(Icon::Restart) }<span>{ strings::RESET }</span>
                </button>
            }
            { children.clone() }
            if let Some(address) = super::homework::homework_url() {
                <button class={classes!("next", is_over.then_some("primary"))}
                    onclick={move |_| dom::url::navigate(&address)} data-testid="to-homework">
                    { crate::strings::homework::BACK }
                </button>
            } else {
                <button class={classes!("next", is_over.then_some("primary"))}
                    onclick={go(open.step + 1)} data-testid="next">
                    <span>{ if is_last { strings::FINISH } else { strings::NEXT } }</span>
                    { icon(if is_last { Icon::Check } else { Icon::Forward }) }
                </button>
            }
        </nav>
    }
}
