//! The prediction of a step: the question before the experiment, and the outcome after it.

use coracle_lessons::lesson::Prediction;
use yew::prelude::*;

use super::actions::ClassroomControl;
use super::text::texts;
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
                <span>{ texts(text, open) }</span>
            </label>
        }
    };
    html! {
        <fieldset class="prediction">
            <legend>
                <span class="label">{ strings::PREDICT }</span>{ texts(question, open) }
            </legend>
            { for choices.iter().enumerate().map(choice) }
        </fieldset>
    }
}

/// Shows the learner's prediction instead of the question, from when it is final until the outcome
/// is known.
pub(super) fn reminder(open: &OpenLesson) -> Html {
    let Some((prediction, choice)) = open.task().predict.as_ref().zip(open.choice) else {
        return html! {};
    };
    html! {
        <div class="outcome" data-testid="predicted">
            <p class="label">{ strings::PREDICTED }</p>
            <p>
                { texts(&prediction.question, open) }{ " " }
                <b>{ texts(&prediction.choices[choice], open) }</b>
            </p>
        </div>
    }
}

/// The outcome and a `remark` on it, followed by the heading of the explanation.
pub(super) fn result(open: &OpenLesson, remark: Html) -> Html {
    match open.task().predict {
        Some(_) => html! {
            <>
                <h3>{ strings::WHAT_YOU_SAW }</h3>{ outcome(open) }{ remark }
                <h3>{ strings::WHY }</h3>
            </>
        },
        None => html! { <><h3>{ strings::WHAT_YOU_SAW_AND_WHY }</h3>{ remark }</> },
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
                { mark(choice == *right) }
                <span><b>{ label }</b>{ " " }{ texts(&choices[choice], open) }</span>
            </p>
        }
    };
    html! {
        <div class="outcome" data-testid="outcome">
            <p class="outcome-question">{ texts(question, open) }</p>
            if let Some(choice) = open.choice {
                { row(strings::predicted(choice == *right), choice) }
            }
            if open.choice != Some(*right) { { row(strings::HAPPENED, *right) } }
        </div>
    }
}

pub(super) fn mark(is_right: bool) -> Html {
    html! {
        <span class={classes!("mark", if is_right { "is-reached" } else { "is-missed" })} role="img"
            aria-label={if is_right { strings::RIGHT } else { strings::WRONG }}>
            { icon(if is_right { Icon::Check } else { Icon::Close }) }
        </span>
    }
}
