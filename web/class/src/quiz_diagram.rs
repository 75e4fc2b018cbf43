//! The quiz's diagram of a message and its receiver, with no other state that reveals the answer.

use coracle_lessons::decide::{Entry, Message, QuizCase, Situation};
use coracle_web::strings::node_quiz::{self as node_quiz, Field};
use yew::prelude::*;

/// The number of colours for terms in `base.css`.
const TERM_COLOUR_COUNT: u64 = 4;

pub(crate) fn render_cards(situation: &Situation) -> Html {
    let list = |fields: Vec<Field>| {
        let row = |it: Field| html! { <><dt>{ it.name }</dt><dd>{ it.value }</dd></> };
        html! { <dl>{ for fields.into_iter().map(row) }</dl> }
    };
    let is_vote = matches!(situation.message, Message::RequestVote { .. });
    html! {
        <div class="arrival">
            <section class={classes!(is_vote.then_some("is-vote"))}>
                <h3>{ node_quiz::message(situation) }</h3>
                { list(node_quiz::fields(situation)) }
            </section>
            <span aria-hidden="true">{ "→" }</span>
            <section class="is-you">
                <h3>{ node_quiz::role_heading(situation) }</h3>
                { list(node_quiz::variables(situation)) }
            </section>
        </div>
    }
}

/// Renders a log entry as a table cell. `is_named` marks an entry that the message refers to but
/// does not carry.
fn entry_cell(term: Option<u64>, is_named: bool) -> Html {
    let colour =
        term.map(|term| classes!("has-entry", format!("term-{}", term % TERM_COLOUR_COUNT)));
    html! { <td class={classes!(colour, is_named.then_some("is-named"))}>{ term }</td> }
}

/// Renders the receiver's log and the message's entries, aligned by index. If `answered` is set,
/// adds the resulting log.
pub(crate) fn render_logs(situation: &Situation, answered: Option<&QuizCase>) -> Html {
    let row = |label: &str, cell: &dyn Fn(u64) -> Html| {
        html! {
            <tr><th scope="row">{ label }</th>{ for situation.visible_indexes().map(cell) }</tr>
        }
    };
    let sent = |label: &str, named: &Entry, entries: &[Entry]| {
        row(label, &|index| {
            let found = entries.iter().chain([named]).find(|entry| entry.index == index);
            entry_cell(found.map(|entry| entry.term), index == named.index)
        })
    };
    let copy = |is_stored: bool| html! { <td class="copy">{ is_stored.then_some("●") }</td> };
    let others = match &situation.message {
        Message::RequestVote { last } => sent(node_quiz::LAST_ENTRY, last, &[]),
        Message::AppendEntries { previous, entries } => {
            sent(node_quiz::SENT_ENTRIES, previous, entries)
        }
        Message::Stored { .. } => {
            let followers = situation.node.followers.iter();
            followers
                .map(|it| row(&node_quiz::follower_match_index(it), &|at| copy(at <= it.matched)))
                .collect()
        }
    };
    let own = &situation.node.log;
    let after = answered.map(|case| &case.after.log).filter(|after| after.terms != own.terms);
    html! {
        <table class="log-rows">
            <caption class="faint">{ node_quiz::caption(&situation.message) }</caption>
            { row(node_quiz::INDEX, &|index| html! { <th scope="col">{ index }</th> }) }
            { row(node_quiz::OWN_LOG, &|index| entry_cell(own.term(index), false)) }
            { others }
            if let Some(log) = after {
                { row(node_quiz::RESULTING_LOG, &|index| entry_cell(log.term(index), false)) }
            }
        </table>
    }
}
