//! One command in the terminal, with its output and what it is waiting for.

use std::rc::Rc;

use coracle_lab::shell::{CommandKind, PutCommand};
use yew::prelude::*;

use super::command_trace::WaitReason;
use super::output::Output;
use super::terminal_queue::awaits_value;
use crate::cluster_view::Selection;
use crate::control::{Controller, use_controller, use_slice};
use crate::state::command::{CommandLine, quote};
use crate::state::runs::{CommandRun, IsolatedNode};
use crate::strings::labels::terminal as text;
use crate::strings::{self, steps};

/// In the laboratory, single-line output up to this size is shown on the same line as its command.
const INLINE_OUTPUT_BYTES_MAX: usize = 32;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) run: Rc<CommandRun>,
}

#[component]
pub(super) fn RunView(props: &Props) -> Html {
    let control = use_controller();
    let (run, id) = (&props.run, props.run.id);
    let is_laboratory = use_slice((), |state, ()| state.is_laboratory());
    // Hide the cause of a failure in an incident: the learner has to find it.
    let is_concealed = use_slice((), |state, ()| state.classroom.is_incident_hidden());
    let is_running = run.is_running();
    let is_brief = matches!(&run.output[..], [(_, data)]
        if data.len() <= INLINE_OUTPUT_BYTES_MAX && !data.trim_ascii_end().contains(&b'\n'));
    let line = strings::command_line(&run.line);
    let follow = control.on(move |it| it.view.open_actions(Selection::Command(id)));
    html! {
        <div class={classes!("run", (is_brief && run.exit_code == Some(0)).then_some("is-brief"))}
            data-testid="run" data-id={id.to_string()}
            data-code={run.exit_code.map(|it| it.to_string())}
            data-state={if is_running { "running" } else { "ended" }}>
            <div class="run-line">
                if is_laboratory {
                    <button class="run-command" data-testid="follow" title={steps::FOLLOW_HINT}
                        onclick={follow}>{ line }</button>
                    if let Some(node) = run.node {
                        <span class="run-node">
                            { text::target_node_label(node, run.revisions_behind) }
                        </span>
                    }
                    if is_running && CommandKind::classify(&run.line) == CommandKind::Other {
                        <WaitReason command={id} />
                    }
                } else {
                    <span class="prompt">
                        { run.node.map_or_else(|| "any".into(), |node| node.to_string()) }{ " $" }
                    </span>
                    <span class="run-command">{ line }</span>
                }
                if is_running {
                    <button class="quiet" data-testid="interrupt" title="Ctrl-C"
                        onclick={control.on(move |it| it.driver.interrupt(id))}>
                        { text::STOP }
                    </button>
                }
            </div>
            <pre><Output run={run.clone()} /></pre>
            if let Some(IsolatedNode { node, isolation }) =
                run.failure_cause().filter(|_| !is_concealed)
            {
                <p class="run-hint" data-testid="run-cause">
                    { steps::isolation_reason(node, isolation) }
                </p>
            }
            { put_hint(&control, run) }
        </div>
    }
}

/// A hint for a `put` that is waiting for its value, or has taken `=` as its value. The hint is not
/// part of the output that goals and scripts see.
fn put_hint(control: &Controller, run: &CommandRun) -> Html {
    let is_waiting = awaits_value(run);
    let put =
        (is_waiting || run.line.contains(" =")).then(|| PutCommand::parse(&run.line)).flatten();
    let correction = put.as_ref().and_then(|put| {
        let (key, value) = put.intended_key_value()?;
        let flags: String = put.flags.iter().map(|word| format!(" {}", quote(word))).collect();
        let line = CommandLine::new(&format!("put{flags}")).argument(key).argument(value).finish();
        let (shown, id, node) = (strings::command_line(&line), run.id, run.node);
        let onclick = control.on(move |it| {
            if is_waiting {
                it.driver.interrupt(id);
            }
            it.cluster.exec(&line, node, &[]);
        });
        Some(html! {
            <>
                { text::KEY_VALUE_SYNTAX_HINT }
                <button class="link-button" data-testid="put-instead" {onclick}>
                    <code>{ shown }</code>
                </button>
                { ". " }
            </>
        })
    });
    html! {
        if is_waiting || correction.is_some() {
            <p class="run-hint" data-testid="put-hint">
                { for correction }
                if is_waiting { { text::AWAITING_STDIN } }
            </p>
        }
    }
}
