//! The prediction of a step: the question before the experiment, and the outcome after it.

use coracle_lessons::lesson::Prediction;
use yew::prelude::*;

use super::actions::ClassroomControl;
use super::text::render_texts;
use crate::icon::{Icon, icon};
use crate::state::classroom::{ClassroomMsg, OpenLesson};
use crate::strings::classroom as strings;

pub(super) fn question(control: &ClassroomControl, open: &OpenLesson) -> Html {
    let Some(Prediction { question, choices, .. }) = &open.task().predict else { return html! {} };
    let choice = |(number, text): (usize, &Vec<_>)| {
        let onchange = control.on(move |it| it.store.dispatch(ClassroomMsg::Predict(number)));
        html! {
            <label class="choice">
                <input type="radio" name="prediction" checked={open.choice == Some(number)}
                    {onchange} data-testid="choice" />
                <span>{ render_texts(text, open) }</span>
            </label>
        }
    };
    html! {
        <fieldset class="prediction">
            <legend>
                <span class="label">{ strings::PREDICT }</span>{ render_texts(question, open) }
            </legend>
            { for choices.iter().enumerate().map(choice) }
        </fieldset>
    }
}

/// Shows the learner's prediction in place of the question, once it is locked in and until the
/// outcome is revealed.
pub(super) fn reminder(open: &OpenLesson) -> Html {
    let Some((prediction, choice)) = open.task().predict.as_ref().zip(open.choice) else {
        return html! {};
    };
    html! {
        <div class="outcome" data-testid="predicted">
            <p class="label">{ strings::PREDICTION_LABEL }</p>
            <p>
                { render_texts(&prediction.question, open) }{ " " }
                <b>{ render_texts(&prediction.choices[choice], open) }</b>
            </p>
        </div>
    }
}

/// The outcome and a `remark` on it, followed by the heading of the explanation.
pub(super) fn result_section(open: &OpenLesson, remark: Html) -> Html {
    match open.task().predict {
        Some(_) => html! {
            <>
                <h3>{ strings::OBSERVATION_HEADING }</h3>{ outcome(open) }{ remark }
                <h3>{ strings::EXPLANATION_HEADING }</h3>
            </>
        },
        None => html! { <><h3>{ strings::COMBINED_HEADING }</h3>{ remark }</> },
    }
}

/// Shows the learner's answer next to the correct one, instead of the question.
fn outcome(open: &OpenLesson) -> Html {
    let Some(Prediction { question, choices, right, .. }) = &open.task().predict else {
        return html! {};
    };
    let row = |label: &str, choice: usize| {
        html! {
            <p class="outcome-row">
                { correctness_icon(choice == *right) }
                <span><b>{ label }</b>{ " " }{ render_texts(&choices[choice], open) }</span>
            </p>
        }
    };
    html! {
        <div class="outcome" data-testid="outcome">
            <p class="outcome-question">{ render_texts(question, open) }</p>
            if let Some(choice) = open.choice {
                { row(strings::prediction_heading(choice == *right), choice) }
            }
            if open.choice != Some(*right) { { row(strings::OUTCOME_LABEL, *right) } }
        </div>
    }
}

pub(super) fn correctness_icon(is_right: bool) -> Html {
    html! {
        <span class={classes!("mark", if is_right { "is-reached" } else { "is-missed" })} role="img"
            aria-label={
                if is_right { strings::PREDICTION_RIGHT } else { strings::PREDICTION_WRONG }
            }>
            { icon(if is_right { Icon::Check } else { Icon::Close }) }
        </span>
    }
}
