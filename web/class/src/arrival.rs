//! The quiz's picture of a message and its receiver. It shows only what the receiver knows, so that
//! neither the other nodes nor the later fate of entries gives the answer away.

use coracle_lessons::decide::{Entry, Message, QuizCase, Situation};
use coracle_web::strings::decide::{self as strings, Field};
use yew::prelude::*;

/// The number of colours for terms in `base.css`.
const COLOURS: u64 = 4;

pub(crate) fn cards(situation: &Situation) -> Html {
    let list = |fields: Vec<Field>| {
        let row = |it: Field| html! { <><dt>{ it.name }</dt><dd>{ it.value }</dd></> };
        html! { <dl>{ for fields.into_iter().map(row) }</dl> }
    };
    let is_vote = matches!(situation.message, Message::RequestVote { .. });
    html! {
        <div class="arrival">
            <section class={classes!(is_vote.then_some("is-vote"))}>
                <h3>{ strings::message(situation) }</h3>
                { list(strings::fields(situation)) }
            </section>
            <span aria-hidden="true">{ "→" }</span>
            <section class="is-you">
                <h3>{ strings::own_role(situation) }</h3>
                { list(strings::variables(situation)) }
            </section>
        </div>
    }
}

/// Renders a log entry as a table cell. `is_named` marks an entry that the message refers to but
/// does not carry.
fn entry(term: Option<u64>, is_named: bool) -> Html {
    let colour = term.map(|term| classes!("has-entry", format!("term-{}", term % COLOURS)));
    html! { <td class={classes!(colour, is_named.then_some("is-named"))}>{ term }</td> }
}

/// Renders the receiver's log and the message's entries, aligned by index. If `answered` is set,
/// adds the resulting log.
pub(crate) fn logs(situation: &Situation, answered: Option<&QuizCase>) -> Html {
    let row = |label: &str, cell: &dyn Fn(u64) -> Html| {
        html! {
            <tr><th scope="row">{ label }</th>{ for situation.visible_indexes().map(cell) }</tr>
        }
    };
    let sent = |label: &str, named: &Entry, entries: &[Entry]| {
        row(label, &|index| {
            let found = entries.iter().chain([named]).find(|entry| entry.index == index);
            entry(found.map(|entry| entry.term), index == named.index)
        })
    };
    let copy = |is_stored: bool| html! { <td class="copy">{ is_stored.then_some("●") }</td> };
    let others = match &situation.message {
        Message::RequestVote { last } => sent(strings::LAST_ENTRY, last, &[]),
        Message::AppendEntries { previous, entries } => sent(strings::SENT, previous, entries),
        Message::Stored { .. } => {
            let followers = situation.node.followers.iter();
            followers.map(|it| row(&strings::follower(it), &|at| copy(at <= it.matched))).collect()
        }
    };
    let own = &situation.node.log;
    let after = answered.map(|case| &case.after.log).filter(|after| after.terms != own.terms);
    html! {
        <table class="log-rows">
            <caption class="faint">{ strings::caption(&situation.message) }</caption>
            { row(strings::INDEX, &|index| html! { <th scope="col">{ index }</th> }) }
            { row(strings::OWN_LOG, &|index| entry(own.term(index), false)) }
            { others }
            if let Some(log) = after {
                { row(strings::LOG_AFTER, &|index| entry(log.term(index), false)) }
            }
        </table>
    }
}
