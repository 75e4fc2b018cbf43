//! The scenario that plays: what is seen at the present stop, and the way to the next one.

use yew::prelude::*;

use super::explained::{explained, marked};
use super::icon::{Icon, icon};
use crate::dom;
use crate::hooks::{Visitor, use_slice, use_visitor};
use crate::paint::format_clock;
use crate::state::scenarios::{Explanation, Guide, Phase};
use crate::words::scenarios as text;

#[component]
pub(crate) fn GuidePanel() -> Html {
    let visitor = use_visitor();
    let Some(guide) = use_slice((), |state, ()| state.guide.clone()) else { return html! {} };
    let close = Callback::from(|_| dom::address::go("laboratory"));
    let number = guide.reached + usize::from(guide.phase == Phase::Moving);
    html! {
        <section class="guide" data-testid="guide" data-stop={guide.reached.to_string()}
            data-state={state(&guide.phase)} aria-label={guide.scenario.title}>
            <div class="guide-head">
                <span>{ guide.scenario.title }</span>
                <span class="faint">{ text::stop(number.max(1), guide.scenario.stops.len()) }</span>
                { ways(&visitor, &guide) }
                <button class="quiet" data-testid="guide-close" title={text::CLOSE}
                    aria-label={text::CLOSE} onclick={close}>{ icon(Icon::Close) }</button>
            </div>
            <div class="guide-text" role="status">{ said(&guide.phase) }</div>
            if let Phase::Stopped(told) = &guide.phase { { events(told) } }
        </section>
    }
}

fn state(phase: &Phase) -> &'static str {
    match phase {
        Phase::Moving => "moving",
        Phase::Stopped(_) => "stopped",
        Phase::Lost => "lost",
    }
}

/// On to the next stop, or the same again. The button stays in its place while time passes, so that
/// it keeps the focus.
fn ways(visitor: &Visitor, guide: &Guide) -> Html {
    let is_over = guide.reached == guide.scenario.stops.len();
    let is_moving = guide.phase == Phase::Moving;
    let is_next = !is_over && guide.phase != Phase::Lost;
    let (visitor, scenario) = (visitor.clone(), guide.scenario);
    let onclick = Callback::from(move |_| match is_next {
        true if is_moving => {}
        true => visitor.next_stop(),
        false => visitor.begin_scenario(scenario),
    });
    html! {
        <button class="primary" data-testid="guide-next" aria-disabled={is_moving.to_string()}
            {onclick}>{ if is_next { text::NEXT } else { text::AGAIN } }</button>
    }
}

fn said(phase: &Phase) -> Html {
    match phase {
        Phase::Moving => html! { <p class="faint">{ text::MOVING }</p> },
        Phase::Lost => html! { <p>{ text::LOST }</p> },
        Phase::Stopped(told) => html! {
            <>
                <h2>{ &told.title }</h2>
                <p>{ explained(&told.text) }</p>
            </>
        },
    }
}

fn events(told: &Explanation) -> Html {
    let event = |(at, event): &(u64, String)| {
        let clock = format_clock(at / 1000);
        html! {
            <li>
                <time>{ clock.split(' ').next().unwrap_or_default() }</time>
                <span>{ marked(event) }</span>
            </li>
        }
    };
    html! {
        <details>
            <summary>{ text::EVENTS }</summary>
            <ol class="steps" tabindex="0">{ for told.events.iter().map(event) }</ol>
        </details>
    }
}
