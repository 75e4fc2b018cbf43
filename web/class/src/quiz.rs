//! "You are the node": the question, the learner's decision, and the real node's answer.

use coracle_lessons::decide::{Decision, Question, QuizCase, QuizRound};
use coracle_web::dom::{self, url};
use coracle_web::strings::node_quiz;
use yew::prelude::*;

use crate::app::QUIZ_FRAGMENT;
use crate::{jobs, quiz_diagram};

/// The ID of the element that receives focus: first the question, then the answer.
const FOCUS_ID: &str = "decide-focus";
const RAFT_PAPER_URL: &str = "https://raft.github.io/raft.pdf";

fn question_link(question: Question) -> String {
    let name = match question {
        Question::Vote => "vote",
        Question::Append => "append",
        Question::Commit => "commit",
    };
    format!("{QUIZ_FRAGMENT}={name}")
}

/// Parses a fragment such as `#node=vote&seed=7&after=2`. A missing seed is chosen at random.
pub(crate) fn parse_round(fragment: &str) -> QuizRound {
    let question = Question::ALL.into_iter().find(|it| fragment.starts_with(&question_link(*it)));
    let field = |name| fragment.split('&').find_map(|part| part.strip_prefix(name)?.parse().ok());
    QuizRound {
        question: question.unwrap_or(Question::Vote),
        seed: field("seed=").unwrap_or_else(dom::random_seed),
        number: field("after=").unwrap_or(0),
    }
}

fn round_fragment(QuizRound { question, seed, number }: QuizRound) -> String {
    let after = if number == 0 { String::new() } else { format!("&after={number}") };
    format!("{}&seed={seed}{after}", question_link(question))
}

#[derive(Clone, Copy, Default)]
struct Score {
    correct: usize,
    answered: usize,
}

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) round: QuizRound,
}

#[component]
pub(crate) fn Quiz(&Props { round }: &Props) -> Html {
    let score = use_state(Score::default);
    let Score { correct, answered } = *score;
    let on_answer = move |is_right: bool| {
        score.set(Score { correct: correct + usize::from(is_right), answered: answered + 1 });
    };
    let tab = |question: Question| {
        let current = (question == round.question).then_some("page");
        html! {
            <a href={question_link(question)} aria-current={current}>
                { node_quiz::question_topic(question) }
            </a>
        }
    };
    html! {
        <>
            <div class="decide-head">
                <h2>{ node_quiz::TITLE }</h2>
                <nav class="ways" aria-label={node_quiz::QUESTIONS}>
                    { for Question::ALL.map(tab) }
                </nav>
                if answered > 0 {
                    <p data-testid="score">{ node_quiz::score(correct, answered) }</p>
                }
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
        jobs::spawn(async move { setter.set(Some(jobs::find_quiz_case(round).await)) })
    });
    use_effect_with((found.is_some(), *chosen), |_| dom::focus(FOCUS_ID));
    let following = QuizRound { number: round.number.wrapping_add(1), ..round };
    let onclick = move |_| url::set_fragment(&round_fragment(following));
    let next = html! { <button class="primary" {onclick}>{ node_quiz::NEXT }</button> };
    let case = match &*found {
        None => return html! { <p role="status">{ node_quiz::SEARCHING }</p> },
        Some(Err(reason)) => {
            return html! {
                <p role="alert">{ node_quiz::no_situation_found(reason) }{ " " }{ next }</p>
            };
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
        html! { <button {onclick}>{ node_quiz::choice(question, decision) }</button> }
    };
    html! {
        <>
            <p class="faint">{ node_quiz::CLUSTER_PAUSED }</p>
            { quiz_diagram::render_cards(&case.situation) }
            { quiz_diagram::render_logs(&case.situation, chosen.map(|_| case)) }
            if let Some(chosen) = *chosen {
                { render_answer(question, case, chosen) }
                <p class="actions">
                    { next }
                    <a class="button" href={format!("./{}", case.run)} target="_blank">
                        { node_quiz::OPEN_IN_LABORATORY }
                    </a>
                    <a class="button" href={RAFT_PAPER_URL} target="_blank">{ node_quiz::PAPER }</a>
                </p>
            } else {
                <h3 id={FOCUS_ID} tabindex="-1">{ node_quiz::question(question) }</h3>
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

fn render_answer(question: Question, case: &QuizCase, chosen: Decision) -> Html {
    let situation = &case.situation;
    html! {
        <div id={FOCUS_ID} class="node-answer" tabindex="-1"
            data-right={(chosen == case.decision).to_string()}>
            <h3>{ node_quiz::verdict(question, case, chosen) }</h3>
            if follows_paper(case) {
                <p>
                    <b>{ node_quiz::paper_reference(situation.rule()) }</b>{ " " }
                    { node_quiz::reason(situation) }
                </p>
            } else {
                <p>{ node_quiz::DEVIATES_FROM_PAPER }</p>
            }
        </div>
    }
}
