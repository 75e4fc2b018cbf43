//! The end of a lesson: its takeaways, the learner's predictions, and the next lesson.

use coracle_lessons::lesson::{Entry, Prediction, Step, Text};
use yew::prelude::*;

use super::actions::HEADING_ID;
use super::course::{cards, lessons_in_course_order};
use super::lesson::Props;
use super::prediction::correctness_icon;
use super::predictions::Predictions;
use super::sketches::sketch;
use super::text::render_texts;
use crate::components::progress::{self, StepProgress};
use crate::control::use_slice;
use crate::dom;
use crate::icon::{Icon, icon};
use crate::library::load::link;
use crate::library::record::SolvedStep;
use crate::state::classroom::OpenLesson;
use crate::strings::{classroom, lesson_end};

/// The reserved step ID that selects a lesson's ending in a URL. No step of a lesson can have this
/// ID.
pub(super) const ENDING_STEP: &str = "_end";

#[component]
pub(super) fn Ending(Props { open }: &Props) -> Html {
    let (course, done) = use_slice((), |state, ()| {
        (state.classroom.course.clone(), state.classroom.credited_steps().clone())
    });
    let lesson = &open.lesson;
    let is_complete = !open.solved_flags(&done).contains(&false);
    let has_predictions = lesson.steps.iter().any(|step| step.task.predict.is_some());
    // An embedded lesson belongs to an external course, which has its own order and keeps the
    // score.
    let has_course = !dom::is_embedded();
    let lessons = lessons_in_course_order(&course);
    let next = lessons.iter().skip_while(|entry| entry.id != open.name).nth(1);
    html! {
        <article class="lesson wide-step ending" data-testid="ending">
            <div class="wide-body">
                <div class="lesson-pane">
                    <p class="ending-state">
                        if is_complete { { progress::step_marker(StepProgress::Reached) } }
                        { if is_complete { lesson_end::COMPLETE } else { lesson_end::INCOMPLETE } }
                    </p>
                    <h2 id={HEADING_ID} tabindex="-1">{ &lesson.title }</h2>
                    if !is_complete { { unsolved_steps(open, &done) } }
                    { takeaways(open) }
                </div>
                <div class="wide-scene">
                    { if has_predictions {
                        predictions(open, &done)
                    } else {
                        step_list(open, &done)
                    } }
                    if let Some(next) = next.filter(|_| has_course) { { next_lesson(next) } }
                </div>
            </div>
            <nav class="lesson-end" aria-label={classroom::STEPS}>
                <a class="button" href={link(&open.name, &open.step().id)} data-testid="back">
                    { icon(Icon::Back) }{ classroom::BACK }
                </a>
                <a class="button quiet" href={link(&open.name, &lesson.steps[0].id)}>
                    { icon(Icon::Restart) }{ lesson_end::START_AGAIN }
                </a>
                if has_course {
                    <a class="button quiet next" href="#course">{ classroom::ALL_LESSONS }</a>
                }
            </nav>
        </article>
    }
}

/// Links the steps that keep the lesson from being complete.
fn unsolved_steps(open: &OpenLesson, done: &[SolvedStep]) -> Html {
    let steps = open.lesson.steps.iter().zip(1_usize..);
    let unsolved =
        steps.filter(|(step, _)| step.task.is_solvable() && !open.has_solved(step, done));
    let item = |(step, number): (&Step, usize)| {
        html! {
            <li value={number.to_string()}>
                <a href={link(&open.name, &step.id)}>{ &step.title }</a>
            </li>
        }
    };
    html! {
        <ol class="unsolved" aria-label={lesson_end::UNSOLVED_STEPS} data-testid="unsolved">
            { for unsolved.map(item) }
        </ol>
    }
}

fn takeaways(open: &OpenLesson) -> Html {
    let lesson = &open.lesson;
    if lesson.takeaways.is_empty() {
        return html! { <p class="lead">{ cards::render_inline_code(&lesson.about) }</p> };
    }
    let item = |(place, text): (usize, &Vec<Text>)| {
        let (claim, reason) = split_sentence(text);
        let sign = lesson.sketches.get(place).map_or_else(|| (place + 1).into(), |it| sketch(*it));
        html! {
            <li>
                <span class="takeaway-sketch" aria-hidden="true">{ sign }</span>
                <p><b>{ render_texts(&claim, open) }</b>{ render_texts(&reason, open) }</p>
            </li>
        }
    };
    html! {
        <>
            <h3>{ lesson_end::SUMMARY_HEADING }</h3>
            <ol class="takeaways" data-testid="takeaways">
                { for lesson.takeaways.iter().enumerate().map(item) }
            </ol>
        </>
    }
}

/// Splits a text after its first sentence.
fn split_sentence(text: &[Text]) -> (Vec<Text>, Vec<Text>) {
    for (place, piece) in text.iter().enumerate() {
        if let Text::Plain(words) = piece
            && let Some(end) = words.find(". ")
        {
            let [head, tail] = [&words[..=end], &words[end + 1..]].map(|it| Text::Plain(it.into()));
            return ([&text[..place], &[head]].concat(), [&[tail], &text[place + 1..]].concat());
        }
    }
    (text.to_vec(), Vec::new())
}

/// The learner's prediction for one step, as shown on the lesson's ending page.
#[derive(Clone, Copy, PartialEq)]
enum PredictionAnswer {
    /// The step is not solved, so its outcome stays hidden.
    Unsolved,
    Skipped,
    Chosen(usize),
}

fn predictions(open: &OpenLesson, done: &[SolvedStep]) -> Html {
    let stored = Predictions::load().choices;
    let (mut rows, mut made, mut right) = (Vec::new(), 0, 0);
    for step in &open.lesson.steps {
        let Some(prediction) = &step.task.predict else { continue };
        let seen = stored.get(&open.step_key_of(step));
        let is_solved =
            if step.task.is_solvable() { open.has_solved(step, done) } else { seen.is_some() };
        // The lesson may have been edited since the choice was stored.
        let answer = match seen.copied().flatten().filter(|it| *it < prediction.choices.len()) {
            _ if !is_solved => PredictionAnswer::Unsolved,
            Some(choice) => PredictionAnswer::Chosen(choice),
            None => PredictionAnswer::Skipped,
        };
        made += usize::from(matches!(answer, PredictionAnswer::Chosen(_)));
        right += usize::from(answer == PredictionAnswer::Chosen(prediction.right));
        rows.push(prediction_row(open, step, prediction, answer));
    }
    html! {
        <section class="card recap" data-testid="predictions">
            <header>
                <h3>{ lesson_end::PREDICTIONS }</h3>
                if made > 0 { <span>{ lesson_end::score(right, made) }</span> }
            </header>
            <table>
                <thead>
                    <tr>
                        { for lesson_end::COLUMNS.map(|it| html! { <th scope="col">{ it }</th> }) }
                    </tr>
                </thead>
                <tbody>{ for rows }</tbody>
            </table>
        </section>
    }
}

fn prediction_row(
    open: &OpenLesson,
    step: &Step,
    prediction: &Prediction,
    answer: PredictionAnswer,
) -> Html {
    let Prediction { question, choices, right, why } = prediction;
    let is_right = answer == PredictionAnswer::Chosen(*right);
    let to_step = |label: &str| html! { <a href={link(&open.name, &step.id)}>{ label }</a> };
    let [_, predicted, happened] = lesson_end::COLUMNS;
    html! {
        <tr>
            <th scope="row">{ render_texts(question, open) }</th>
            if answer == PredictionAnswer::Unsolved {
                <td colspan="2" class="is-absent">
                    { lesson_end::UNSOLVED }{ " " }{ to_step(lesson_end::TRY_STEP) }
                </td>
            } else {
                if let PredictionAnswer::Chosen(choice) = answer {
                    <td data-label={predicted}>
                        <span class="outcome-row">
                            { correctness_icon(choice == *right) }
                            <span>{ render_texts(&choices[choice], open) }</span>
                        </span>
                    </td>
                } else {
                    <td class="is-absent">{ lesson_end::NO_PREDICTION }</td>
                }
                <td data-label={happened}>
                    // A correct prediction is already shown in the previous column.
                    if !is_right || why.is_empty() {
                        <b>{ render_texts(&choices[*right], open) }</b>
                    }
                    { render_texts(why, open) }
                    if !is_right { { " " }{ to_step(lesson_end::REVISIT) } }
                </td>
            }
        </tr>
    }
}

/// The list of steps, shown instead of the predictions in a lesson that has none.
fn step_list(open: &OpenLesson, done: &[SolvedStep]) -> Html {
    let item = |step: &Step| {
        html! {
            <li>
                if step.task.is_solvable() {
                    { progress::task_marker(open.has_solved(step, done)) }
                }
                <a href={link(&open.name, &step.id)}>{ &step.title }</a>
            </li>
        }
    };
    html! {
        <section class="card recap">
            <header><h3>{ lesson_end::STEPS }</h3></header>
            <ol>{ for open.lesson.steps.iter().map(item) }</ol>
        </section>
    }
}

fn next_lesson(entry: &Entry) -> Html {
    html! {
        <section class="next-lesson" data-testid="next-lesson">
            <div>
                <p class="label">{ lesson_end::next(entry.minutes) }</p>
                <h3>{ &entry.title }</h3>
                <p>{ cards::render_inline_code(&entry.about) }</p>
            </div>
            <a class="button primary" href={link(&entry.id, "")}>
                { lesson_end::START_NEXT }{ icon(Icon::Forward) }
            </a>
        </section>
    }
}

#[cfg(test)]
mod tests {
    use coracle_lessons::lesson::plain_text;

    use super::*;

    #[test]
    fn a_takeaway_is_split_after_its_first_sentence_but_not_inside_code() {
        let words = |text: &str| Text::Plain(text.into());
        let code = Text::Element("code".into(), vec![words("a. b")]);
        let (claim, reason) = split_sentence(&[code.clone(), words(" is a key. So is "), code]);
        assert_eq!([plain_text(&claim), plain_text(&reason)], ["a. b is a key.", " So is a. b"]);
        assert_eq!(split_sentence(&[words("One.")]), (vec![words("One.")], Vec::new()));
    }
}
