//! The panel that traces a command through the cluster, and says what it is waiting for.

use coracle_lab::protocol::queries::requests::{RequestStep, RequestTrace};
use coracle_lab::protocol::queries::{Query, QueryResult, RequestsQuery};
use yew::prelude::*;

use super::tooltips::with_hover_tips;
use crate::control::{use_queries, use_slice};
use crate::strings::{self, steps as text};

/// The maximum number of requests shown for one command, counting from the latest.
const REQUESTS_MAX: u32 = 10;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) command: u64,
}

#[component]
pub(crate) fn CommandPanel(props: &Props) -> Html {
    let command = props.command;
    let line = use_slice(command, |state, command| {
        let runs = state.shown_runs();
        runs.iter().find(|run| run.id == *command).map(|run| run.line.clone())
    });
    let requests = use_requests(command);
    if line.is_none() {
        return html! {
            <div class="inspect" data-testid="command-panel">
                <h2>{ text::TITLE }</h2>
                <p class="faint">{ text::NOT_IN_TERMINAL }</p>
            </div>
        };
    }
    html! {
        <div class="inspect" data-testid="command-panel">
            <h2>{ text::TITLE }</h2>
            <p class="command"><code>{ strings::command_line(&line.unwrap_or_default()) }</code></p>
            if let Some(summary) = text::summary(&requests) {
                <p class="faint" data-testid="command-summary">{ summary }</p>
            }
            if requests.is_empty() { <p class="faint">{ text::NO_REQUESTS }</p> }
            { for requests.iter().map(request_view) }
        </div>
    }
}

fn request_view(request: &RequestTrace) -> Html {
    let step = |step: &RequestStep| {
        html! {
            <li>
                <time>{ text::elapsed(step, request) }</time>
                <span>{ with_hover_tips(&text::describe_step(step)) }</span>
            </li>
        }
    };
    html! {
        <>
            <h3>{ text::request(request) }</h3>
            <ol class="steps" tabindex="0">{ for request.steps.iter().map(step) }</ol>
            if let Some(error) = &request.error { <p class="err">{ error }</p> }
            if let Some(waits) = text::wait_reason(request) {
                <p data-testid="command-waits">{ waits }</p>
            }
        </>
    }
}

/// What a running command is waiting for, in a few words.
#[component]
pub(crate) fn WaitReason(props: &Props) -> Html {
    let requests = use_requests(props.command);
    html! {
        if let Some(reason) = requests.last().and_then(text::brief_wait_reason) {
            <span class="run-status" data-testid="run-status">{ reason }</span>
        }
    }
}

/// The command's requests, as they were at the displayed time.
#[hook]
fn use_requests(command: u64) -> Vec<RequestTrace> {
    let until = use_slice((), |state, ()| state.past_moment().map(|moment| moment.time));
    let query = RequestsQuery { client: None, command: Some(command), limit: REQUESTS_MAX, until };
    match use_queries(vec![Query::Requests(query)], true).first() {
        Some((_, Ok(QueryResult::Requests(requests)))) => requests.clone(),
        _ => Vec::new(),
    }
}
