//! The panel that shows the steps of a command in the cluster, and the button that opens it.

use coracle_lab::looks::requests::{Request, Step};
use coracle_lab::looks::{Look, RequestsOf, Seen};
use yew::prelude::*;

use super::explained::marked;
use crate::hooks::{Answers, use_looks, use_slice, use_visitor};
use crate::state::Selection;
use crate::words::{self, steps as text};

/// The maximum number of requests of one command; the latest ones are shown.
const REQUESTS: u32 = 10;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) command: u64,
}

#[component]
pub(crate) fn CommandPanel(props: &Props) -> Html {
    let command = props.command;
    let line = use_slice(command, |state, command| {
        let runs = state.runs.all();
        runs.iter().find(|run| run.id == *command).map(|run| run.line.clone())
    });
    let requests = requests(&use_looks(vec![look(command)], true));
    html! {
        <div class="inspect" data-testid="command-panel">
            <h2>{ text::TITLE }</h2>
            <p class="command"><code>{ words::command_line(&line.unwrap_or_default()) }</code></p>
            if requests.is_empty() { <p class="faint">{ text::NO_REQUESTS }</p> }
            { for requests.iter().map(one) }
        </div>
    }
}

fn one(request: &Request) -> Html {
    let step = |step: &Step| {
        html! {
            <li>
                <time>{ text::since(step, request) }</time>
                <span>{ marked(&text::step(step)) }</span>
            </li>
        }
    };
    html! {
        <>
            <h3>{ text::request(request) }</h3>
            <ol class="steps" tabindex="0">{ for request.steps.iter().map(step) }</ol>
            if let Some(error) = &request.error { <p class="err">{ error }</p> }
            if let Some(waits) = text::waits(request) {
                <p data-testid="command-waits">{ waits }</p>
            }
        </>
    }
}

#[derive(Properties, PartialEq)]
pub(crate) struct FollowProps {
    pub(crate) command: u64,
    pub(crate) is_running: bool,
}

/// Shows which node answered a command, and its duration.
#[component]
pub(crate) fn Follow(props: &FollowProps) -> Html {
    let FollowProps { command, is_running } = *props;
    let visitor = use_visitor();
    let looks = if is_running { Vec::new() } else { vec![look(command)] };
    let summary = text::summary(&requests(&use_looks(looks, false)));
    let onclick = Callback::from(move |event: MouseEvent| {
        // Otherwise, a click in the output would move the focus to the command line.
        event.stop_propagation();
        visitor.select(Some(Selection::Command(command)));
    });
    html! {
        <button class="quiet" data-testid="follow" title={text::FOLLOW_HINT} {onclick}>
            { summary.unwrap_or_else(|| text::FOLLOW.into()) }
        </button>
    }
}

fn look(command: u64) -> Look {
    Look::Requests(RequestsOf { command: Some(command), limit: REQUESTS, ..RequestsOf::default() })
}

fn requests(seen: &Answers) -> Vec<Request> {
    match seen.first() {
        Some((_, Ok(Seen::Requests(requests)))) => requests.clone(),
        _ => Vec::new(),
    }
}
