//! "You are the node": the question, the learner's decision, and the real node's answer.

use coracle_lessons::decide::{Decision, Question, QuizCase, QuizRound};
use coracle_web::dom::{self, url};
use coracle_web::strings::decide as strings;
use yew::prelude::*;

use crate::app::QUIZ_FRAGMENT;
use crate::{arrival, jobs};

/// The ID of the element that receives focus: first the question, then the answer.
const FOCUS_ID: &str = "decide-focus";
const RAFT_PAPER_URL: &str = "https://raft.github.io/raft.pdf";

fn link(question: Question) -> String {
    let name = match question {
        Question::Vote => "vote",
        Question::Append => "append",
        Question::Commit => "commit",
    };
    format!("{QUIZ_FRAGMENT}={name}")
}

/// Parses a fragment such as `#node=vote&seed=7&after=2`. A missing seed is chosen at random.
pub(crate) fn parse_round(fragment: &str) -> QuizRound {
    let question = Question::ALL.into_iter().find(|it| fragment.starts_with(&link(*it)));
    let field = |name| fragment.split('&').find_map(|part| part.strip_prefix(name)?.parse().ok());
    QuizRound {
        question: question.unwrap_or(Question::Vote),
        seed: field("seed=").unwrap_or_else(dom::random_seed),
        number: field("after=").unwrap_or(0),
    }
}

fn round_fragment(QuizRound { question, seed, number }: QuizRound) -> String {
    let after = if number == 0 { String::new() } else { format!("&after={number}") };
    format!("{}&seed={seed}{after}", link(question))
}

#[derive(Clone, Copy, Default)]
struct Score {
    right: usize,
    answered: usize,
}

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) round: QuizRound,
}

#[component]
pub(crate) fn Quiz(&Props { round }: &Props) -> Html {
    let score = use_state(Score::default);
    let Score { right, answered } = *score;
    let on_answer = move |is_right: bool| {
        score.set(Score { right: right + usize::from(is_right), answered: answered + 1 });
    };
    let tab = |question: Question| {
        let current = (question == round.question).then_some("page");
        html! { <a href={link(question)} aria-current={current}>{ strings::subject(question) }</a> }
    };
    html! {
        <>
            <div class="decide-head">
                <h2>{ strings::TITLE }</h2>
                <nav class="ways" aria-label={strings::QUESTIONS}>
                    { for Question::ALL.map(tab) }
                </nav>
                if answered > 0 { <p data-testid="score">{ strings::score(right, answered) }</p> }
            </div>
            <QuizQuestion key={round_fragment(round)} {round} {on_answer} />
        </>
    }
}

#[derive(Properties, PartialEq)]
struct QuizQuestionProps {
    round: QuizRound,
    /// Called with whether the learner's answer was right.
    on_answer: Callback<bool>,
}

#[component]
fn QuizQuestion(props: &QuizQuestionProps) -> Html {
    let round = props.round;
    let question = round.question;
    let found = use_state(|| None);
    let chosen = use_state(|| None);
    let setter = found.setter();
    use_effect_with(round, move |_| {
        url::replace(&round_fragment(round));
        jobs::spawn(async move { setter.set(Some(jobs::find(round).await)) })
    });
    use_effect_with((found.is_some(), *chosen), |_| dom::focus(FOCUS_ID));
    let following = QuizRound { number: round.number.wrapping_add(1), ..round };
    let onclick = move |_| url::set_fragment(&round_fragment(following));
    let next = html! { <button class="primary" {onclick}>{ strings::NEXT }</button> };
    let case = match &*found {
        None => return html! { <p role="status">{ strings::SEARCHING }</p> },
        Some(Err(reason)) => {
            return html! { <p role="alert">{ strings::not_found(reason) }{ " " }{ next }</p> };
        }
        Some(Ok(case)) => case,
    };
    let choice = |decision: Decision| {
        let chosen = chosen.setter();
        let is_right = follows_paper(case).then_some(decision == case.decision);
        let on_answer = props.on_answer.clone();
        let onclick = move |_| {
            chosen.set(Some(decision));
            if let Some(is_right) = is_right {
                on_answer.emit(is_right);
            }
        };
        html! { <button {onclick}>{ strings::choice(question, decision) }</button> }
    };
    html! {
        <>
            <p class="faint">{ strings::STOPPED }</p>
            { arrival::cards(&case.situation) }
            { arrival::logs(&case.situation, chosen.map(|_| case)) }
            if let Some(chosen) = *chosen {
                { answer(question, case, chosen) }
                <p class="actions">
                    { next }
                    <a class="button" href={format!("./{}", case.run)} target="_blank">
                        { strings::OPEN_IN_LABORATORY }
                    </a>
                    <a class="button" href={RAFT_PAPER_URL} target="_blank">{ strings::PAPER }</a>
                </p>
            } else {
                <h3 id={FOCUS_ID} tabindex="-1">{ strings::question(question) }</h3>
                <p class="actions decisions">
                    { for case.situation.choices().into_iter().map(choice) }
                </p>
            }
        </>
    }
}

/// Whether the node decided as the Raft paper prescribes. The tests cannot try every seed, so this
/// guards against explaining a decision with a rule that contradicts it.
fn follows_paper(case: &QuizCase) -> bool {
    case.decision == case.situation.paper_decision()
}

fn answer(question: Question, case: &QuizCase, chosen: Decision) -> Html {
    let situation = &case.situation;
    html! {
        <div id={FOCUS_ID} class="node-answer" tabindex="-1"
            data-right={(chosen == case.decision).to_string()}>
            <h3>{ strings::verdict(question, case, chosen) }</h3>
            if follows_paper(case) {
                <p>
                    <b>{ strings::paper_reference(situation.rule()) }</b>{ " " }
                    { strings::reason(situation) }
                </p>
            } else {
                <p>{ strings::DEVIATES_FROM_PAPER }</p>
            }
        </div>
    }
}
