//! A key as lists and sentences show it.

use yew::{Html, html};

use crate::escapes;

/// Formats a key for a list. Elides the middle of a long key, since keys differ mostly at the ends.
pub(crate) fn text(key: &[u8]) -> String {
    const KEPT_BYTES_PER_END: usize = 100;
    match key.len() > 3 * KEPT_BYTES_PER_END {
        true => [&key[..KEPT_BYTES_PER_END], &key[key.len() - KEPT_BYTES_PER_END..]]
            .map(escapes::single_line)
            .join(" … "),
        false => escapes::single_line(key),
    }
}

pub(crate) fn markup(key: &[u8]) -> Html {
    html! { <span class="bytes">{ text(key) }</span> }
}
