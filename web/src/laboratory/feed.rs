//! The list of events in plain words. It scrolls to the newest line, unless the visitor has
//! scrolled up.

use std::rc::Rc;

use coracle_lab::protocol::NodeNumber;
use yew::prelude::*;

use super::explained::marked;
use super::node_select::{Choice, node_select};
use crate::hooks::use_slice;
use crate::state::feed::{Filter, Line, Topic};
use crate::words::labels::feed as text;
use crate::{dom, paint};

const LIST: &str = "feed-lines";
/// How many lines are shown. Older ones are kept for a narrower filter.
const SHOWN_MAX: usize = 250;

#[component]
pub(crate) fn FeedPanel() -> Html {
    let filter = use_state(Filter::default);
    let top = use_mut_ref(|| 0);
    let nodes = use_slice((), |state, ()| state.ring());
    let is_reading = use_state_eq(|| false);
    let onscroll = {
        let is_reading = is_reading.clone();
        Callback::from(move |_: Event| {
            let Some(list) = dom::element(LIST) else { return };
            let before = top.replace(list.scroll_top());
            // New lines also move the end away, but only the visitor scrolls up.
            if dom::is_at_end(&list) {
                is_reading.set(false);
            } else if list.scroll_top() < before {
                is_reading.set(true);
            }
        })
    };
    let to_end = Callback::from(|_: MouseEvent| {
        if let Some(list) = dom::element(LIST) {
            dom::follow_end(&list);
        }
    });
    let choose = {
        let (filter, is_reading) = (filter.clone(), is_reading.clone());
        Callback::from(move |chosen| {
            filter.set(chosen);
            // After a change of the filter, the list begins at the newest line again.
            is_reading.set(false);
        })
    };
    html! {
        <div class="feed">
            { filters(&filter, &choose, &nodes) }
            <div id={LIST} class="feed-lines" data-testid="feed" tabindex="0" role="log"
                aria-live="off" aria-label={text::TITLE} {onscroll}>
                <Lines filter={(*filter).clone()} is_reading={*is_reading} />
            </div>
            if *is_reading {
                <button class="to-end" data-testid="feed-newest" onclick={to_end}>
                    { text::NEWEST }
                </button>
            }
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct LinesProps {
    filter: Filter,
    is_reading: bool,
}

#[component]
fn Lines(props: &LinesProps) -> Html {
    let LinesProps { filter, is_reading } = props;
    // While the visitor reads earlier lines, they do not move.
    let kept = use_mut_ref(|| None::<Vec<Rc<Line>>>);
    let fresh = use_slice((filter.clone(), *is_reading), |state, (filter, is_reading)| {
        (!is_reading).then(|| {
            let mut lines = state.feed.lines(filter);
            if state.is_looking_back() {
                lines.retain(|line| line.at <= state.lab.time);
            }
            lines.drain(..lines.len().saturating_sub(SHOWN_MAX));
            lines
        })
    });
    let lines = match fresh {
        Some(lines) => {
            *kept.borrow_mut() = Some(lines.clone());
            lines
        }
        None => kept.borrow().clone().unwrap_or_default(),
    };
    let newest = lines.last().map(|line| (line.number, line.count));
    // The browser resets the position of a hidden list.
    let tab = use_slice((), |state, ()| state.tab);
    use_effect_with((newest, *is_reading, tab), |(_, is_reading, _)| {
        if let Some(list) = dom::element(LIST).filter(|_| !is_reading) {
            dom::follow_end(&list);
        }
    });
    if lines.is_empty() {
        return html! { <p class="faint">{ text::EMPTY }</p> };
    }
    html! {
        <ol>
            { for lines.iter().map(|line| html! {
                <LineView key={line.number} line={line.clone()} />
            }) }
        </ol>
    }
}

#[derive(Properties, PartialEq)]
struct LineProps {
    line: Rc<Line>,
}

#[component]
fn LineView(props: &LineProps) -> Html {
    let Line { at, node, topic, ref text, .. } = *props.line;
    let clock = paint::format_clock(at / 1000);
    let topic = topic.id();
    html! {
        <li class={format!("feed-{topic}")} data-topic={topic} data-node={node.to_string()}>
            <time>{ clock.split(' ').next().unwrap_or_default() }</time>
            <span>{ marked(text) }</span>
        </li>
    }
}

fn filters(filter: &Filter, choose: &Callback<Filter>, nodes: &[NodeNumber]) -> Html {
    let topic = |topic: Topic| {
        let is_shown = filter.topics.contains(&topic);
        let mut next = filter.clone();
        match is_shown {
            true => next.topics.retain(|other| *other != topic),
            false => next.topics.push(topic),
        }
        let onclick = choose.reform(move |_: MouseEvent| next.clone());
        html! {
            <button class={classes!("pill", is_shown.then_some("is-chosen"))} {onclick}
                aria-pressed={is_shown.to_string()}
                data-testid={format!("feed-filter-{}", topic.id())}>
                { topic.name() }
            </button>
        }
    };
    let onchange = {
        let filter = filter.clone();
        choose.reform(move |node| Filter { node, ..filter.clone() })
    };
    let select = node_select(Choice {
        id: "feed-node",
        label: text::WHICH_NODE,
        none: text::ALL_NODES,
        nodes,
        node: filter.node,
        onchange,
    });
    html! {
        <div class="feed-filter">
            { select }
            { for Topic::ALL.into_iter().map(topic) }
        </div>
    }
}
