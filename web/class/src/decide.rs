//! "You are the node": the question, the learner's decision, and the real node's answer.

use coracle_lessons::decide::{Case, Decision, Question, Round};
use coracle_web::dom::{self, address};
use coracle_web::words::decide as words;
use yew::prelude::*;

use crate::app::NODE;
use crate::{arrival, jobs};

/// The question, and then the answer.
const FOCUS: &str = "decide-focus";
const PAPER: &str = "https://raft.github.io/raft.pdf";

fn link(question: Question) -> String {
    let name = match question {
        Question::Vote => "vote",
        Question::Append => "append",
        Question::Commit => "commit",
    };
    format!("{NODE}={name}")
}

/// Reads `#node=vote&seed=7&after=2`. An address without a seed gets a random one.
pub(crate) fn round_of(fragment: &str) -> Round {
    let question = Question::ALL.into_iter().find(|it| fragment.starts_with(&link(*it)));
    let field = |name| fragment.split('&').find_map(|part| part.strip_prefix(name)?.parse().ok());
    Round {
        question: question.unwrap_or(Question::Vote),
        seed: field("seed=").unwrap_or_else(dom::random_seed),
        number: field("after=").unwrap_or(0),
    }
}

fn address_of(Round { question, seed, number }: Round) -> String {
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
    pub(crate) round: Round,
}

#[component]
pub(crate) fn Decide(&Props { round }: &Props) -> Html {
    let score = use_state(Score::default);
    let Score { right, answered } = *score;
    let on_answer = move |is_right: bool| {
        score.set(Score { right: right + usize::from(is_right), answered: answered + 1 });
    };
    let tab = |question: Question| {
        let current = (question == round.question).then_some("page");
        html! { <a href={link(question)} aria-current={current}>{ words::subject(question) }</a> }
    };
    html! {
        <>
            <div class="decide-head">
                <h2>{ words::TITLE }</h2>
                <nav class="ways" aria-label={words::QUESTIONS}>{ for Question::ALL.map(tab) }</nav>
                if answered > 0 { <p data-testid="score">{ words::score(right, answered) }</p> }
            </div>
            <Ask key={address_of(round)} {round} {on_answer} />
        </>
    }
}

#[derive(Properties, PartialEq)]
struct AskProps {
    round: Round,
    /// Receives whether the learner was right.
    on_answer: Callback<bool>,
}

#[component]
fn Ask(props: &AskProps) -> Html {
    let round = props.round;
    let question = round.question;
    let found = use_state(|| None);
    let chosen = use_state(|| None);
    let setter = found.setter();
    use_effect_with(round, move |_| {
        address::replace(&address_of(round));
        jobs::spawn(async move { setter.set(Some(jobs::find(round).await)) })
    });
    use_effect_with((found.is_some(), *chosen), |_| dom::focus(FOCUS));
    let following = Round { number: round.number.wrapping_add(1), ..round };
    let onclick = move |_| address::go(&address_of(following));
    let next = html! { <button class="primary" {onclick}>{ words::NEXT }</button> };
    let case = match &*found {
        None => return html! { <p role="status">{ words::SEARCHING }</p> },
        Some(Err(reason)) => {
            return html! { <p role="alert">{ words::not_found(reason) }{ " " }{ next }</p> };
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
        html! { <button {onclick}>{ words::choice(question, decision) }</button> }
    };
    html! {
        <>
            <p class="faint">{ words::STOPPED }</p>
            { arrival::cards(&case.situation) }
            { arrival::logs(&case.situation, chosen.map(|_| case)) }
            if let Some(chosen) = *chosen {
                { answer(question, case, chosen) }
                <p class="actions">
                    { next }
                    <a class="button" href={format!("./{}", case.run)} target="_blank">
                        { words::WATCH }
                    </a>
                    <a class="button" href={PAPER} target="_blank">{ words::PAPER }</a>
                </p>
            } else {
                <h3 id={FOCUS} tabindex="-1">{ words::question(question) }</h3>
                <p class="actions decisions">
                    { for case.situation.choices().into_iter().map(choice) }
                </p>
            }
        </>
    }
}

/// The tests cannot try every seed, so the page never explains an answer by a rule that denies it.
fn follows_paper(case: &Case) -> bool {
    case.decision == case.situation.by_the_paper()
}

fn answer(question: Question, case: &Case, chosen: Decision) -> Html {
    let situation = &case.situation;
    html! {
        <div id={FOCUS} class="node-answer" tabindex="-1"
            data-right={(chosen == case.decision).to_string()}>
            <h3>{ words::verdict(question, case, chosen) }</h3>
            if follows_paper(case) {
                <p><b>{ words::source(situation.rule()) }</b>{ " " }{ words::reason(situation) }</p>
            } else {
                <p>{ words::DIFFERS }</p>
            }
        </div>
    }
}
