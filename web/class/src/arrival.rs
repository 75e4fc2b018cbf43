//! The picture of a message and its receiver. It has only what the receiver knows, so the other
//! nodes and the later fate of entries cannot give the answer away.

use coracle_lessons::decide::{Case, Entry, Message, Situation};
use coracle_web::words::decide::{self as words, Field};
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
                <h3>{ words::message(situation) }</h3>
                { list(words::fields(situation)) }
            </section>
            <span aria-hidden="true">{ "→" }</span>
            <section class="is-you">
                <h3>{ words::you(situation) }</h3>
                { list(words::variables(situation)) }
            </section>
        </div>
    }
}

/// `is_named` marks an entry that a message refers to, but does not carry.
fn entry(term: Option<u64>, is_named: bool) -> Html {
    let colour = term.map(|term| classes!("has-entry", format!("term-{}", term % COLOURS)));
    html! { <td class={classes!(colour, is_named.then_some("is-named"))}>{ term }</td> }
}

/// The receiver's log and the message's entries, by index. `answered` adds the log afterwards.
pub(crate) fn logs(situation: &Situation, answered: Option<&Case>) -> Html {
    let row = |label: &str, cell: &dyn Fn(u64) -> Html| {
        html! { <tr><th scope="row">{ label }</th>{ for situation.columns().map(cell) }</tr> }
    };
    let sent = |label: &str, named: &Entry, entries: &[Entry]| {
        row(label, &|index| {
            let found = entries.iter().chain([named]).find(|entry| entry.index == index);
            entry(found.map(|entry| entry.term), index == named.index)
        })
    };
    let copy = |is_stored: bool| html! { <td class="copy">{ is_stored.then_some("●") }</td> };
    let others = match &situation.message {
        Message::RequestVote { last } => sent(words::LAST_ENTRY, last, &[]),
        Message::AppendEntries { previous, entries } => sent(words::SENT, previous, entries),
        Message::Stored { .. } => {
            let followers = situation.node.followers.iter();
            followers.map(|it| row(&words::follower(it), &|at| copy(at <= it.matched))).collect()
        }
    };
    let own = &situation.node.log;
    let after = answered.map(|case| &case.after.log).filter(|after| after.terms != own.terms);
    html! {
        <table class="log-rows">
            <caption class="faint">{ words::caption(&situation.message) }</caption>
            { row(words::INDEX, &|index| html! { <th scope="col">{ index }</th> }) }
            { row(words::OWN_LOG, &|index| entry(own.term(index), false)) }
            { others }
            if let Some(log) = after {
                { row(words::LOG_AFTER, &|index| entry(log.term(index), false)) }
            }
        </table>
    }
}
