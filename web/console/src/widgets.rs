//! Small stateless UI elements shared by several views.

use coracle_web::icon::{Icon, icon};
use yew::prelude::*;

use crate::error::Error;
use crate::key_label;
use crate::location::Location;
use crate::strings::{self, keys as text};

pub(super) fn muted_text(message: &str) -> Html {
    html! { <p class="faint">{ message }</p> }
}

/// A status message that screen readers announce when it changes.
pub(super) fn status(message: &str) -> Html {
    html! { <p role="status" data-testid="status">{ message }</p> }
}

/// A box with a heading. The heading is focusable, so that it can take the focus when the content
/// is replaced.
pub(super) fn section(id: &'static str, title: &'static str, content: Html) -> Html {
    html! {
        <section class="box" aria-label={title} data-testid={id}>
            <h2 tabindex="-1">{ title }</h2>
            { content }
        </section>
    }
}

pub(super) fn link(target: &Location, label: impl Into<Html>) -> Html {
    let label: Html = label.into();
    html! { <a href={target.fragment()}>{ label }</a> }
}

/// A link to further details, with an arrow.
pub(super) fn arrow_link(target: &Location, label: &str) -> Html {
    html! { <a class="onward" href={target.fragment()}>{ label }{ icon(Icon::Right) }</a> }
}

/// A link in a set of tabs. `is_current` marks the selected one.
pub(super) fn tab_link(target: &Location, label: &str, is_current: bool) -> Html {
    html! { <a href={target.fragment()} aria-current={is_current.then_some("true")}>{ label }</a> }
}

pub(super) fn error(error: &Error) -> Html {
    match error {
        Error::PermissionDenied(message) => permission_notice(message),
        _ => error_message(Some(&error.message())),
    }
}

/// A notice that says which content is hidden because the user lacks a permission.
pub(super) fn permission_notice(message: &str) -> Html {
    html! { <p class="withheld" role="status" data-testid="withheld">{ message }</p> }
}

pub(super) fn error_message(message: Option<&str>) -> Html {
    html! {
        if let Some(message) = message {
            <p class="problem" role="alert" data-testid="problem">{ message }</p>
        }
    }
}

/// Renders a poll's error, except for `NoResponse`, which the page's banner already reports.
pub(super) fn poll_error(error: Option<&Error>) -> Html {
    error.filter(|it| **it != Error::NoResponse).map(self::error).unwrap_or_default()
}

/// A placeholder for a pending response: the error if there is one, or else "Loading…".
pub(super) fn loading(error: Option<&Error>) -> Html {
    match error {
        Some(failure) => self::error(failure),
        None => muted_text(strings::LOADING),
    }
}

pub(super) fn button(id: &'static str, label: &'static str, action: impl Fn() + 'static) -> Html {
    let onclick = Callback::from(move |_| action());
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
pub(super) fn truncated_key_list(items: impl ExactSizeIterator<Item = Html>) -> Html {
    const LISTED_MAX: usize = 100;
    let more = items.len().saturating_sub(LISTED_MAX);
    html! {
        <div class="stack">
            <ul class="found is-short" tabindex="0">
                { for items.take(LISTED_MAX).map(|item| html! { <li>{ item }</li> }) }
            </ul>
            if more > 0 { { muted_text(&text::more_keys(more as u64)) } }
        </div>
    }
}

pub(super) fn key_link(key: &[u8]) -> Html {
    html! { <a class="bytes" href={Location::for_key(key).fragment()}>{ key_label::text(key) }</a> }
}

/// A bar that shows a percentage. Screen readers skip it, since the number is shown next to it.
pub(super) fn meter(percent: u64, is_bad: bool) -> Html {
    html! {
        <span class={classes!("gauge", is_bad.then_some("is-bad"))} aria-hidden="true">
            <span style={format!("width:{}%", percent.min(100))} />
        </span>
    }
}

/// The "previous" and "next" buttons of a paginated list. `cursors` holds the start of each page
/// from the second to the current one.
pub(super) fn pager<T: Clone + 'static>(cursors: &UseStateHandle<Vec<T>>, next: Option<T>) -> Html {
    let button_to = |id, label, target: Vec<T>| {
        let cursors = cursors.setter();
        button(id, label, move || cursors.set(target.clone()))
    };
    html! {
        if !cursors.is_empty() || next.is_some() {
            <div class="actions">
                if let Some((_, earlier)) = cursors.split_last() {
                    { button_to("previous-page", text::PREVIOUS, earlier.to_vec()) }
                }
                if let Some(next) = next {
                    { button_to("next-page", text::NEXT, [cursors.to_vec(), vec![next]].concat()) }
                }
            </div>
        }
    }
}
