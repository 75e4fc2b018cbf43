//! Discovery steps: the learner varies one parameter of an experiment to find the underlying rule.
//!
//! | module | holds |
//! |---|---|
//! | this file | the text, the goals and the buttons around an experiment |
//! | [`timeouts`], [`trials`] | the slider for election timeouts; its results so far |
//! | [`plot`], [`lanes`] | the distribution of election times; one election's timeline |
//! | [`majorities`] | two groups of nodes |

mod lanes;
mod majorities;
mod plot;
mod timeouts;
mod trials;

use coracle_lessons::lesson::Discovery;
use yew::prelude::*;

use self::majorities::Majorities;
use self::timeouts::Timeouts;
pub(crate) use self::trials::run_trial;
use super::actions::{HEADING_ID, PANE_ID, use_classroom};
use super::lesson::{Props, StepFooter, hints, status_name};
use super::pane::ScrollHint;
use super::text::render_texts;
use super::{prediction, predictions};
use crate::components::progress::{self, StepProgress};
use crate::dom::layout;
use crate::strings::{classroom, discover as strings};

/// Whether each of an experiment's two goals is reached.
type GoalsReached = [bool; 2];

#[derive(Properties, PartialEq)]
struct ExperimentProps {
    /// Receives the index of a goal when the learner reaches it.
    on_goal: Callback<usize>,
}

#[derive(Default, PartialEq)]
struct Goals(GoalsReached);

impl Reducible for Goals {
    type Action = usize;

    fn reduce(self: std::rc::Rc<Self>, goal: usize) -> std::rc::Rc<Self> {
        let mut reached = self.0;
        reached[goal] = true;
        Goals(reached).into()
    }
}

#[component]
pub(super) fn DiscoveryStep(Props { open }: &Props) -> Html {
    let control = use_classroom();
    let reached = use_reducer_eq(Goals::default);
    let on_goal = use_callback(reached.dispatcher(), |goal, reached| reached.dispatch(goal));
    let is_done = !reached.0.contains(&false);
    use_effect_with((open.hints_shown, is_done), {
        let open = open.clone();
        move |_| {
            if is_done {
                predictions::record(&open);
            }
            if let Some(newest) = layout::by_class("is-revealed").last() {
                layout::scroll_into_view(PANE_ID, newest);
            }
        }
    });
    // The first goal reveals the answer, so a prediction made before it is final.
    let is_committed = *use_memo(reached.0.contains(&true), |it| *it && open.choice.is_some());
    let Some(discovery) = open.task().discovery else { return html! {} };
    let step = open.step();
    let experiment = match discovery {
        Discovery::Timeouts => html! { <Timeouts {on_goal} /> },
        Discovery::Majorities => html! { <Majorities {on_goal} /> },
    };
    html! {
        <article class="lesson wide-step discovery" data-testid="lesson" data-step={step.id.clone()}
            data-state={if is_done { "done" } else { status_name(open) }}>
            <div class="wide-body">
                <div id={PANE_ID} class="lesson-pane" tabindex="0">
                    <h2 id={HEADING_ID} tabindex="-1">{ &step.title }</h2>
                    <div class="lesson-text">{ render_texts(&step.text, open) }</div>
                    if is_done {
                        <div class="lesson-text lesson-after is-revealed"
                            data-testid="lesson-after">
                            { prediction::result_section(open, Html::default()) }
                            { render_texts(&step.after, open) }
                        </div>
                    } else if is_committed {
                        { prediction::reminder(open) }{ hints(open) }
                    } else {
                        { prediction::question(&control, open) }{ hints(open) }
                    }
                </div>
                <>{ experiment }</>
            </div>
            <ScrollHint />
            { goal_list(strings::goals(discovery), reached.0) }
            <StepFooter open={open.clone()} {is_done} />
        </article>
    }
}

/// Spreads sorted positions so that neighbours are at least `gap` apart, and keeps them within the
/// limits.
fn spread_apart(positions: &mut [f64], gap: f64, (mut least, mut most): (f64, f64)) {
    for position in positions.iter_mut() {
        *position = position.max(least);
        least = *position + gap;
    }
    for position in positions.iter_mut().rev() {
        *position = position.min(most);
        most = *position - gap;
    }
}

fn goal_list(sentences: [String; 2], reached: GoalsReached) -> Html {
    let current = reached.iter().position(|it| !it).unwrap_or(reached.len() - 1);
    let goal = |(index, text): (usize, &String)| {
        let progress = match reached[index] {
            true => StepProgress::Reached,
            false if index == current => StepProgress::Current,
            false => StepProgress::Pending,
        };
        let class = classes!(progress.class(), (index == current).then_some("is-current"));
        html! { <li {class} data-testid="goal">{ progress::step_marker(progress) }{ text }</li> }
    };
    html! {
        <div class="goals" role="status">
            <p class="goal-number">{ classroom::goal(current + 1, sentences.len()) }</p>
            <ol>{ for sentences.iter().enumerate().map(goal) }</ol>
        </div>
    }
}
