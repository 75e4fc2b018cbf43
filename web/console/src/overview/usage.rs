//! The prefixes with the most bytes and writes.

use coracle_api::console::{GetUsage, PrefixStats, Usage};
use yew::prelude::*;

use crate::location::{Location, View};
use crate::poll::{refresh_delay, use_poll};
use crate::strings::{self, keys, overview as text};
use crate::{escapes, widgets};

/// The length of each list.
const PREFIXES_MAX: usize = 5;
/// The delay before a failed request is retried, and the minimum delay between polls.
const RETRY_DELAY_MS: u32 = 5_000;
const POLL_MIN_MS: u32 = 1_000;

fn poll_delay(request: &GetUsage, usage: Option<&Usage>) -> Option<u32> {
    let requested = |usage: &Usage| refresh_delay(usage.refresh_after_ms);
    // An exact count is expensive, so it is requested only on a click, and not polled.
    (!request.is_exact).then(|| usage.map_or(RETRY_DELAY_MS, requested).max(POLL_MIN_MS))
}

#[component]
pub(super) fn Prefixes() -> Html {
    let is_exact = use_state(|| false);
    let polled = use_poll(GetUsage { is_exact: *is_exact }, 0, poll_delay);
    let toggle = |id, label| {
        let is_exact = is_exact.clone();
        widgets::button(id, label, move || is_exact.set(!*is_exact))
    };
    let usage = polled.value.as_deref();
    html! {
        <section class="box prefixes" aria-label={text::LARGEST_PREFIXES} data-testid="usage">
            <h2 tabindex="-1">{ text::LARGEST_PREFIXES }</h2>
            if let Some(usage) = usage {
                { lists(usage) }
                { widgets::poll_error(polled.error.as_ref()) }
            } else {
                { widgets::loading(polled.error.as_ref()) }
            }
            if *is_exact {
                <p class="faint">
                    { text::EXACT_COUNT_NOTE }{ " " }{ toggle("estimate", text::RESUME_UPDATES) }
                </p>
            } else if let Some(usage) = usage.filter(|usage| !usage.by_bytes.is_empty()) {
                <p class="faint">
                    { text::usage_note(usage) }{ " " }
                    if usage.is_estimate { { toggle("exact", text::COUNT_EXACTLY) } }
                </p>
            }
        </section>
    }
}

fn lists(usage: &Usage) -> Html {
    if usage.by_bytes.is_empty() {
        return widgets::muted_text(text::NO_KEYS);
    }
    let approx = if usage.is_estimate { "≈ " } else { "" };
    let bytes = usage.by_bytes.iter().map(|it| {
        row(it, approx.to_owned() + &strings::format_size(it.bytes), it.bytes, usage.total.bytes)
    });
    let written = usage.by_writes.iter().filter(|it| it.writes > 0);
    let writes =
        written.map(|it| row(it, strings::format_count(it.writes), it.writes, usage.total.writes));
    html! {
        <div class="rankings">
            <div><h3>{ text::MOST_BYTES }</h3><ol>{ for bytes.take(PREFIXES_MAX) }</ol></div>
            <div><h3>{ text::MOST_WRITES }</h3><ol>{ for writes.take(PREFIXES_MAX) }</ol></div>
        </div>
    }
}

fn row(prefix: &PrefixStats, amount: String, part: u64, whole: u64) -> Html {
    let name = match prefix.prefix.is_empty() {
        true => text::NO_PREFIX.to_owned(),
        false => escapes::single_line(&prefix.prefix),
    };
    let title = format!("{name}: {}", keys::key_count(prefix.keys));
    html! {
        <li>
            <a class="bytes" href={Location::new(View::Keys, &prefix.prefix).fragment()} {title}>
                { name }
            </a>
            <span>{ amount }</span>
            { widgets::meter(part.saturating_mul(100) / whole.max(1), false) }
        </li>
    }
}
