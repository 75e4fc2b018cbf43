//! The list of events, newest first.

use std::rc::Rc;

use coracle_lab::protocol::NodeNumber;
use yew::prelude::*;

use crate::components::node_select::{NodeSelect, node_select};
use crate::components::tooltips::with_hover_tips;
use crate::control::use_slice;
use crate::dom;
use crate::state::feed::{FeedFilter, FeedLine, FeedTopic};
use crate::strings::labels::feed as text;
use crate::strings::timeline;
use crate::widgets::dropdown::{Dropdown, checkbox, dropdown_label};

const LIST_ID: &str = "feed-lines";
/// The maximum number of lines shown, not counting faults. Older lines are retained, so that a
/// narrower filter can show them.
const VISIBLE_LINES_MAX: usize = 250;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    /// The selected node. The filter follows it.
    pub(super) node: Option<NodeNumber>,
}

#[component]
pub(super) fn FeedPanel(props: &Props) -> Html {
    let filter = use_state_eq(|| FeedFilter { node: props.node, ..FeedFilter::default() });
    use_effect_with(props.node, {
        let filter = filter.clone();
        move |node| filter.set(FeedFilter { node: *node, ..(*filter).clone() })
    });
    let nodes = use_slice((), |state, ()| state.view.ring());
    let is_reading = use_state_eq(|| false);
    let onscroll = is_reading
        .setter()
        .to_callback()
        .reform(|_: Event| dom::element(LIST_ID).is_some_and(|list| list.scroll_top() > 0));
    let to_newest = || dom::element(LIST_ID).into_iter().for_each(|list| list.set_scroll_top(0));
    use_effect_with((*filter).clone(), move |_| to_newest());
    html! {
        <div class="feed">
            { header(&filter, &filter.setter().to_callback(), &nodes) }
            <div id={LIST_ID} class="feed-lines" data-testid="feed" tabindex="0" role="log"
                aria-live="off" aria-label={text::TITLE} {onscroll}>
                <FeedLines filter={(*filter).clone()} is_reading={*is_reading} />
            </div>
            if *is_reading {
                <button class="to-newest" data-testid="feed-newest" onclick={move |_| to_newest()}>
                    { text::NEWEST }
                </button>
            }
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct LinesProps {
    filter: FeedFilter,
    is_reading: bool,
}

#[component]
fn FeedLines(props: &LinesProps) -> Html {
    // Freeze the list while the visitor has scrolled down to earlier lines.
    let kept = use_mut_ref(Vec::<Rc<FeedLine>>::new);
    let fresh =
        use_slice((props.filter.clone(), props.is_reading), |state, (filter, is_reading)| {
            let feed = state.revisited_stop().map_or(&state.feed, |stop| &stop.feed);
            let is_due = |line: &Rc<FeedLine>| {
                !state.playback.is_rewound() || line.at <= state.view.lab.time
            };
            let shown = |(number, line): (usize, Rc<FeedLine>)| {
                (number < VISIBLE_LINES_MAX || line.topic == FeedTopic::Fault).then_some(line)
            };
            let lines = || feed.lines(filter).into_iter().rev().filter(is_due).enumerate();
            (!is_reading).then(|| lines().filter_map(shown).collect::<Vec<_>>())
        });
    if let Some(lines) = fresh {
        kept.replace(lines);
    }
    let line = |line: &Rc<FeedLine>| html! { <LineView key={line.number} line={line.clone()} /> };
    let lines = kept.borrow();
    html! {
        if lines.is_empty() {
            <p class="faint">{ text::EMPTY }</p>
        } else {
            <ol>{ for lines.iter().map(line) }</ol>
        }
    }
}

#[derive(Properties, PartialEq)]
struct LineProps {
    line: Rc<FeedLine>,
}

#[component]
fn LineView(props: &LineProps) -> Html {
    let FeedLine { at, node, topic, ref text, .. } = *props.line;
    let topic = topic.id();
    html! {
        <li class={format!("feed-{topic}")} data-topic={topic} data-node={node.to_string()}>
            <time>{ timeline::format_clock(at) }</time>
            <span>{ with_hover_tips(text) }</span>
        </li>
    }
}

fn header(filter: &FeedFilter, choose: &Callback<FeedFilter>, nodes: &[NodeNumber]) -> Html {
    let topic = |topic: FeedTopic| {
        let before = filter.clone();
        let set = choose.reform(move |is_shown: bool| {
            let mut next = before.clone();
            next.topics.retain(|other| *other != topic);
            next.topics.extend(is_shown.then_some(topic));
            next
        });
        let id = format!("feed-filter-{}", topic.id());
        checkbox(&id, topic.name(), filter.topics.contains(&topic), set)
    };
    let before = filter.clone();
    let select = node_select(NodeSelect {
        id: "feed-node",
        label: text::NODE_FILTER_LABEL,
        none_label: text::ALL_NODES,
        nodes,
        node: filter.node,
        onchange: choose.reform(move |node| FeedFilter { node, ..before.clone() }),
    });
    html! {
        <div class="feed-head">
            <h2>{ text::TITLE }</h2>
            { select }
            <Dropdown id="feed-filter" label={dropdown_label(text::FILTER)}>
                { for FeedTopic::ALL.into_iter().map(topic) }
            </Dropdown>
        </div>
    }
}
