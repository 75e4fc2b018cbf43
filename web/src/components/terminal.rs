//! The terminal, which runs etcdctl commands, possibly several concurrently.
//!
//! A line goes to the command that waits for input (`txn`, interactive `watch`), if there is one.
//! Otherwise, it starts a new command. A text with line breaks is entered as soon as it is pasted.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_lab::protocol::NodeNumber;
use yew::prelude::*;

use super::node_select::{NodeSelect, node_select};
use super::terminal_queue::{CommandQueue, stdin_reader};
use super::terminal_run::RunView;
use crate::control::{Controller, TERMINAL_INPUT, use_controller, use_slice};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::state::Msg;
use crate::state::command::complete;
use crate::state::runs::CommandRun;
use crate::state::workspace::{self, WorkspaceMsg};
use crate::strings::labels::{self, terminal as text};
use crate::strings::{self};

const OUTPUT_ID: &str = "terminal-output";
/// How many lines the command history keeps.
const HISTORY_MAX: usize = 200;

#[component]
pub(crate) fn Terminal() -> Html {
    let runs = use_slice((), |state, ()| state.shown_runs());
    let runs: Vec<_> = runs.iter().map(CommandRun::with_pipeline).collect();
    let is_paused = use_slice((), |state, ()| {
        let is_present = !state.playback.is_rewound();
        is_present
            && state.now(0.0).rate == 0.0
            && state.runs.all().iter().any(|run| run.is_running())
    });
    let choices = use_state(Vec::<String>::new);
    let size: usize = runs.iter().flat_map(|run| &run.output).map(|(_, data)| data.len()).sum();
    let ended = runs.iter().filter(|run| !run.is_running()).count();
    // Track layout changes, because the browser resets a hidden element's scroll position.
    let view = use_slice((), |state, ()| {
        (
            workspace::layout_classes(state),
            state.display.clone(),
            state.classroom.is_incident_hidden(),
        )
    });
    let is_large = view.1.is_terminal_large;
    let is_laboratory = use_slice((), |state, ()| state.is_laboratory());
    let has_text = !runs.is_empty() || is_laboratory;
    let control = use_controller();
    let waiting = use_state_eq(|| 0);
    let queue = use_memo((), |()| CommandQueue::new(control.clone(), waiting.setter()));
    let resize = Callback::from(move |_| control.dispatch(Msg::LargeTerminal(!is_large)));
    use_effect_with((runs.len(), size, ended, choices.len(), *waiting, is_paused, view), |_| {
        if let Some(scroll) = dom::element(OUTPUT_ID) {
            dom::scroll_to_end(&scroll);
        }
    });
    // Keep the end in view on resize: a collapsed terminal grows while it has the focus.
    use_effect_with((), |()| {
        let watch = dom::SizeObserver::new(OUTPUT_ID, |_, _| {
            dom::element(OUTPUT_ID).iter().for_each(dom::scroll_to_end)
        });
        move || drop(watch)
    });
    let focus = Callback::from(|event: MouseEvent| {
        if !dom::has_selection() && !dom::is_within(&event, "[data-testid=follow]") {
            dom::focus(TERMINAL_INPUT);
        }
    });
    html! {
        <div class={classes!("terminal", is_large.then_some("is-large"))}>
            if has_text {
                <button class="quiet terminal-size" data-testid="terminal-size" onclick={resize}
                    aria-label={text::LARGE} title={text::LARGE}
                    aria-pressed={is_large.to_string()}>
                    { icon(if is_large { Icon::Shrink } else { Icon::Expand }) }
                </button>
            }
            <div id={OUTPUT_ID} class="terminal-output" data-testid="terminal-output" role="log"
                aria-label={text::TITLE} tabindex={has_text.then_some("0")} onclick={focus}>
                if !has_text {
                    <p class="faint terminal-empty">{ text::OUTPUT }</p>
                } else if runs.is_empty() {
                    { examples() }
                }
                { for runs.iter().map(|run| html! { <RunView key={run.id} run={run.clone()} /> }) }
                if !choices.is_empty() { <p class="faint">{ choices.join("  ") }</p> }
                if *waiting > 0 { <p class="faint">{ text::queued(*waiting) }</p> }
                if is_paused {
                    <p class="faint terminal-paused">{ text::PAUSED }</p>
                }
            </div>
            <Prompt choices={choices.clone()} queue={(*queue).clone()} />
        </div>
    }
}

fn examples() -> Html {
    html! {
        <p class="faint terminal-empty">
            { text::EXAMPLES_PREFIX }
            { for text::EXAMPLES.iter().enumerate().map(|(index, example)| html! {
                <>
                    if index > 0 { { ", " } }
                    <code>{ *example }</code>
                </>
            }) }
            { text::EXAMPLES_SUFFIX }
        </p>
    }
}

#[derive(Properties, PartialEq)]
struct PromptProps {
    queue: CommandQueue,
    choices: UseStateHandle<Vec<String>>,
}

/// The command history, and the current position in it.
#[derive(Default)]
struct CommandHistory {
    lines: Vec<String>,
    position: usize,
}

#[component]
fn Prompt(props: &PromptProps) -> Html {
    let control = use_controller();
    let line = use_state(String::new);
    let node = use_slice((), |state, ()| state.target_node());
    let history = use_mut_ref(CommandHistory::default);
    let stdin_reader_id =
        use_slice((), |state, ()| stdin_reader(&state.runs.all()).map(|reader| reader.id));
    let onchange = {
        let control = control.clone();
        Callback::from(move |node| control.change_workspace(WorkspaceMsg::Target(node)))
    };
    let editor = Rc::new(LineEditor {
        control,
        queue: props.queue.clone(),
        completions: props.choices.clone(),
        history,
        node,
        stdin_reader_id,
    });
    let oninput = {
        let (line, editor) = (line.clone(), editor.clone());
        Callback::from(move |event: InputEvent| {
            let text = dom::input_value(&event);
            let is_entered = text.contains('\n');
            line.set(if is_entered {
                dom::replace_text(&event, editor.submit(text))
            } else {
                text
            });
        })
    };
    let onkeydown = {
        let line = line.clone();
        Callback::from(move |event: KeyboardEvent| {
            if let Some(next) = editor.handle_key(&event, dom::input_value(&event)) {
                event.prevent_default();
                line.set(dom::replace_text(&event, next));
            }
        })
    };
    let nodes = use_slice((), |state, ()| state.view.ring());
    let select = node_select(NodeSelect {
        id: "terminal-node",
        label: labels::TARGET_NODE_LABEL,
        none_label: labels::ANY_NODE,
        nodes: &nodes,
        node,
        onchange,
    });
    html! {
        <div class="terminal-prompt">
            <span class="prompt" aria-hidden="true">
                { if stdin_reader_id.is_some() { "input>" } else { "etcdctl" } }
            </span>
            // A `textarea`, because an `input` would replace pasted line breaks with spaces.
            <textarea id={TERMINAL_INPUT} data-testid="terminal-input" value={(*line).clone()}
                {oninput}
                rows="1" wrap="off" aria-multiline="false"
                {onkeydown} autocomplete="off" autocapitalize="off" spellcheck="false"
                aria-label={text::COMMAND_LINE} autocorrect="off" enterkeyhint="send"
                placeholder={stdin_reader_id.is_none().then_some(text::PLACEHOLDER)} />
            { select }
        </div>
    }
}

/// Handles key presses in the command line.
struct LineEditor {
    control: Controller,
    queue: CommandQueue,
    completions: UseStateHandle<Vec<String>>,
    history: Rc<RefCell<CommandHistory>>,
    node: Option<NodeNumber>,
    /// The command that waits for input, if there is one.
    stdin_reader_id: Option<u64>,
}

impl LineEditor {
    /// Submits `text`, and returns what remains in the command line.
    fn submit(&self, text: String) -> String {
        if self.control.store.read().classroom.is_preparing() {
            self.control.show_notice(strings::classroom::NOT_READY);
            return text;
        }
        self.queue.enter(&text, self.node);
        self.history.borrow_mut().push(text.trim_end_matches('\n'));
        self.completions.set(Vec::new());
        String::new()
    }

    /// Handles a key press. Returns the new command line, or `None` if the browser must handle the
    /// key.
    fn handle_key(&self, event: &KeyboardEvent, line: String) -> Option<String> {
        let is_control = event.ctrl_key();
        match event.key().as_str() {
            "Enter" => Some(self.submit(line)),
            // On an empty line, the Tab key moves the focus as usual.
            "Tab" if !line.trim().is_empty() && !event.shift_key() => {
                let (completed, offered) = complete(&line);
                self.completions.set(offered);
                Some(completed)
            }
            "ArrowUp" => {
                let mut history = self.history.borrow_mut();
                // After a reload or a lesson, the history is empty but the terminal is not.
                if history.lines.is_empty() {
                    let runs = self.control.store.read().runs.all();
                    runs.iter().for_each(|run| history.push(&run.with_pipeline().line));
                }
                history.navigate(true)
            }
            "ArrowDown" => self.history.borrow_mut().navigate(false),
            "c" if is_control && !dom::has_selection() => {
                self.queue.cancel();
                interrupt_last(&self.control);
                Some(String::new())
            }
            "d" if is_control => self.stdin_reader_id.map(|id| {
                self.control.driver.send_input(id, None);
                String::new()
            }),
            "l" if is_control => {
                self.control.dispatch(Msg::ClearRuns);
                Some(line)
            }
            _ => None,
        }
    }
}

impl CommandHistory {
    fn push(&mut self, line: &str) {
        // Skip blank and multi-line input, because the command line cannot show multiple lines.
        let is_line = !line.trim().is_empty() && !line.contains('\n');
        if is_line && self.lines.last().map(String::as_str) != Some(line) {
            self.lines.push(line.into());
        }
        if self.lines.len() > HISTORY_MAX {
            self.lines.remove(0);
        }
        self.position = self.lines.len();
    }

    /// Moves to the previous or next line of the history, and returns it.
    fn navigate(&mut self, back: bool) -> Option<String> {
        let next = if back { self.position.checked_sub(1)? } else { self.position + 1 };
        self.position = next.min(self.lines.len());
        Some(self.lines.get(self.position).cloned().unwrap_or_default())
    }
}

fn interrupt_last(control: &Controller) {
    let last = {
        let state = control.store.read();
        state.runs.all().iter().rev().find(|run| run.is_running()).map(|run| run.id)
    };
    if let Some(id) = last {
        control.driver.interrupt(id);
    }
}
