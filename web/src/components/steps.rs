//! The panel that shows the steps of a command in the cluster, and the reason why it waits.

use coracle_lab::looks::requests::{Request, Step};
use coracle_lab::looks::{Look, RequestsOf, Seen};
use yew::prelude::*;

use super::explained::marked;
use crate::control::{Answers, use_looks, use_slice};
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
            if let Some(summary) = text::summary(&requests) {
                <p class="faint" data-testid="command-summary">{ summary }</p>
            }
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

/// What a running command is waiting for, in a few words.
#[component]
pub(crate) fn Waiting(props: &Props) -> Html {
    let requests = requests(&use_looks(vec![look(props.command)], true));
    html! {
        if let Some(reason) = requests.last().and_then(text::waits_briefly) {
            <span class="run-status" data-testid="run-status">{ reason }</span>
        }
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
