//! Small parts that several views of the console use.

use yew::prelude::*;

use super::api::Error;
use super::escapes;
use super::place::Place;
use crate::words::console::{self as words, keys as text};

pub(super) fn problem(sentence: Option<&str>) -> Html {
    html! {
        if let Some(sentence) = sentence {
            <p class="problem" role="alert" data-testid="problem">{ sentence }</p>
        }
    }
}

/// The error of a poll. The page's banner already says that the server does not answer.
pub(super) fn failure(error: Option<&Error>) -> Html {
    problem(error.filter(|it| **it != Error::NoAnswer).map(Error::sentence).as_deref())
}

/// Stands in for a response that has not arrived.
pub(super) fn loading(error: Option<&Error>) -> Html {
    match error {
        Some(error) => problem(Some(&error.sentence())),
        None => html! { <p class="faint">{ words::LOADING }</p> },
    }
}

pub(super) fn button(id: &'static str, label: &'static str, act: impl Fn() + 'static) -> Html {
    let onclick = Callback::from(move |_| act());
    html! { <button type="button" data-testid={id} {onclick}>{ label }</button> }
}

pub(super) fn table(
    id: &'static str,
    columns: &[&'static str],
    rows: impl Iterator<Item = Html>,
) -> Html {
    html! {
        <table class={classes!("rows", format!("rows-{id}"))} data-testid={id}>
            <thead>
                <tr>{ for columns.iter().map(|name| html! { <th scope="col">{ *name }</th> }) }</tr>
            </thead>
            <tbody>{ for rows }</tbody>
        </table>
    }
}

pub(super) fn key_link(key: &[u8]) -> Html {
    html! { <a class="bytes" href={Place::of_key(key).fragment()}>{ key_name(key) }</a> }
}

/// A key in a list. A long one loses its middle, since keys differ mostly at their ends.
pub(super) fn key_name(key: &[u8]) -> String {
    const END: usize = 100;
    match key.len() > 3 * END {
        true => [&key[..END], &key[key.len() - END..]].map(escapes::line).join(" … "),
        false => escapes::line(key),
    }
}

/// A bar that shows a percentage. The number is beside it as text.
pub(super) fn meter(percent: u64, is_bad: bool) -> Html {
    html! {
        <span class={classes!("gauge", is_bad.then_some("is-bad"))} aria-hidden="true">
            <span style={format!("width:{}%", percent.min(100))} />
        </span>
    }
}

/// The buttons of a list with pages. `starts` has the beginnings of the pages after the first one,
/// up to the visible one.
pub(super) fn pager<T: Clone + 'static>(starts: &UseStateHandle<Vec<T>>, next: Option<T>) -> Html {
    let to = |id, label, wanted: Vec<T>| {
        let starts = starts.setter();
        button(id, label, move || starts.set(wanted.clone()))
    };
    html! {
        if !starts.is_empty() || next.is_some() {
            <div class="actions">
                if let Some((_, earlier)) = starts.split_last() {
                    { to("previous-page", text::PREVIOUS, earlier.to_vec()) }
                }
                if let Some(next) = next {
                    { to("next-page", text::NEXT, [starts.to_vec(), vec![next]].concat()) }
                }
            </div>
        }
    }
}
