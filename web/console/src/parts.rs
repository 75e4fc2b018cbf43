//! Small parts that several views of the console use.

use coracle_web::icon::{Icon, icon};
use yew::prelude::*;

use super::api::Error;
use super::escapes;
use super::place::Place;
use crate::words::{self, keys as text};

pub(super) fn faint(sentence: &str) -> Html {
    html! { <p class="faint">{ sentence }</p> }
}

/// A sentence that screen readers announce when it changes.
pub(super) fn status(sentence: &str) -> Html {
    html! { <p role="status" data-testid="status">{ sentence }</p> }
}

/// A box with a heading, which can be given the focus when the content is replaced.
pub(super) fn section(id: &'static str, title: &'static str, content: Html) -> Html {
    html! {
        <section class="box" aria-label={title} data-testid={id}>
            <h2 tabindex="-1">{ title }</h2>
            { content }
        </section>
    }
}

pub(super) fn link(target: &Place, label: impl Into<Html>) -> Html {
    let label: Html = label.into();
    html! { <a href={target.fragment()}>{ label }</a> }
}

/// A link to further details, with an arrow.
pub(super) fn onward(target: &Place, label: &str) -> Html {
    html! { <a class="onward" href={target.fragment()}>{ label }{ icon(Icon::Right) }</a> }
}

/// One of several links, of which one leads to what is shown.
pub(super) fn choice(target: &Place, label: &str, is_current: bool) -> Html {
    html! { <a href={target.fragment()} aria-current={is_current.then_some("true")}>{ label }</a> }
}

pub(super) fn error(error: &Error) -> Html {
    match error {
        Error::PermissionDenied(sentence) => withheld(sentence),
        _ => problem(Some(&error.message())),
    }
}

/// Says what the user's rights leave out.
pub(super) fn withheld(sentence: &str) -> Html {
    html! { <p class="withheld" role="status" data-testid="withheld">{ sentence }</p> }
}

pub(super) fn problem(sentence: Option<&str>) -> Html {
    html! {
        if let Some(sentence) = sentence {
            <p class="problem" role="alert" data-testid="problem">{ sentence }</p>
        }
    }
}

/// The error of a poll. The page's banner already says that the server does not answer.
pub(super) fn failure(error: Option<&Error>) -> Html {
    error.filter(|it| **it != Error::NoResponse).map(self::error).unwrap_or_default()
}

/// Stands in for a response that has not arrived.
pub(super) fn loading(error: Option<&Error>) -> Html {
    match error {
        Some(failure) => self::error(failure),
        None => faint(words::LOADING),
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

/// Lists the first 100 items, and says how many more keys there are.
pub(super) fn first_keys(items: impl ExactSizeIterator<Item = Html>) -> Html {
    const LISTED_MAX: usize = 100;
    let more = items.len().saturating_sub(LISTED_MAX);
    html! {
        <div class="stack">
            <ul class="found is-short" tabindex="0">
                { for items.take(LISTED_MAX).map(|item| html! { <li>{ item }</li> }) }
            </ul>
            if more > 0 { { faint(&text::more_keys(more as u64)) } }
        </div>
    }
}

pub(super) fn key(key: &[u8]) -> Html {
    html! { <span class="bytes">{ key_name(key) }</span> }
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
