//! The terminal, which runs commands of etcdctl, also several at the same time.
//!
//! A line goes to the command that waits for input (`txn`, interactive `watch`), if there is one.
//! Otherwise, it starts a new command.

use std::rc::Rc;

use coracle_worker::protocol::NodeNumber;
use yew::prelude::*;

use super::icon::{Icon, icon};
use super::node_select::{Choice, node_select};
use super::output::Output;
use super::steps::Follow;
use crate::dom;
use crate::hooks::{Visitor, use_slice, use_visitor};
use crate::state::Msg;
use crate::state::command::complete;
use crate::state::runs::Run;
use crate::words::{
    self,
    labels::{self, terminal as text},
};

const SCROLL: &str = "terminal-output";
pub(crate) const INPUT: &str = "terminal-input";
/// How many lines the arrow keys can restore.
const HISTORY_MAX: usize = 200;

#[component]
pub(crate) fn Terminal() -> Html {
    let runs = use_slice((), |state, ()| state.shown_runs());
    let is_paused = use_slice((), |state, ()| {
        let is_present = !state.is_looking_back();
        is_present
            && state.now(0.0).rate == 0.0
            && state.runs.all().iter().any(|run| run.is_running())
    });
    let choices = use_state(Vec::<String>::new);
    let size: usize = runs.iter().flat_map(|run| &run.output).map(|(_, data)| data.len()).sum();
    let ended = runs.iter().filter(|run| !run.is_running()).count();
    // The browser resets the position of a hidden list.
    let view = use_slice((), |state, ()| (state.tab, state.display.clone(), state.is_focused()));
    let (is_large, is_focused) = (view.1.is_terminal_large, view.2);
    let visitor = use_visitor();
    let resize = Callback::from(move |_| visitor.dispatch(Msg::LargeTerminal(!is_large)));
    use_effect_with((runs.len(), size, ended, choices.len(), is_paused, view), |_| {
        if let Some(scroll) = dom::element(SCROLL) {
            dom::follow_end(&scroll);
        }
    });
    let focus = Callback::from(|_: MouseEvent| {
        if !dom::has_selection() {
            dom::focus(INPUT);
        }
    });
    html! {
        <div class={classes!("terminal", is_large.then_some("is-large"))}>
            if is_focused && !runs.is_empty() {
                <button class="quiet terminal-size" data-testid="terminal-size" onclick={resize}
                    aria-label={text::LARGE} title={text::LARGE}
                    aria-pressed={is_large.to_string()}>
                    { icon(if is_large { Icon::Down } else { Icon::Up }) }
                </button>
            }
            <div id={SCROLL} class="terminal-output" data-testid="terminal-output" role="log"
                aria-label={text::TITLE} tabindex={(!runs.is_empty() || !is_focused).then_some("0")}
                onclick={focus}>
                if runs.is_empty() && is_focused {
                    <p class="faint terminal-empty">{ text::OUTPUT }</p>
                } else if runs.is_empty() {
                    <p class="faint">
                        { text::TRY }
                        { for text::EXAMPLES.iter().enumerate().map(|(index, example)| html! {
                            <>
                                if index > 0 { { ", " } }
                                <code>{ *example }</code>
                            </>
                        }) }
                        { text::KEYS }
                    </p>
                }
                { for runs.iter().map(|run| html! { <RunView key={run.id} run={run.clone()} /> }) }
                if !choices.is_empty() { <p class="faint">{ choices.join("  ") }</p> }
                if is_paused {
                    <p class="faint">
                        { text::PAUSED }
                    </p>
                }
            </div>
            <Prompt choices={choices.clone()} />
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct RunProps {
    run: Rc<Run>,
}

#[component]
fn RunView(props: &RunProps) -> Html {
    let visitor = use_visitor();
    let run = &props.run;
    let id = run.id;
    let has_tools = use_slice((), |state, ()| !state.is_focused());
    let interrupt = Callback::from(move |_| visitor.interrupt(id));
    let state = if run.is_running() { "running" } else { "ended" };
    let prompt = run.node.map_or_else(|| "any".into(), |node| node.to_string());
    html! {
        <div class="run" data-testid="run" data-id={id.to_string()} data-state={state}
            data-code={run.code.map(|code| code.to_string())}>
            <div class="run-line">
                <span class="prompt">{ prompt }{ " $" }</span>
                <span class="run-command">{ words::command_line(&run.line) }</span>
                if run.is_running() {
                    <button class="quiet" data-testid="interrupt" onclick={interrupt}
                        title="Ctrl-C">{ text::STOP }</button>
                }
                if has_tools { <Follow command={id} is_running={run.is_running()} /> }
            </div>
            <pre><Output run={run.clone()} /></pre>
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct PromptProps {
    choices: UseStateHandle<Vec<String>>,
}

/// The earlier lines, and the position among them.
#[derive(Default)]
struct History {
    lines: Vec<String>,
    at: usize,
}

#[component]
fn Prompt(props: &PromptProps) -> Html {
    let visitor = use_visitor();
    let line = use_state(String::new);
    let node = use_state(|| None::<NodeNumber>);
    let history = use_mut_ref(History::default);
    let reader = use_slice((), |state, ()| reader(&state.runs.all()));
    let oninput = {
        let line = line.clone();
        Callback::from(move |event: InputEvent| line.set(dom::value(&event)))
    };
    let onkeydown = {
        let (line, choices, node) = (line.clone(), props.choices.clone(), *node);
        Callback::from(move |event: KeyboardEvent| {
            let prompt = Typing { visitor: &visitor, line: &line, choices: &choices, node, reader };
            if let Some(next) = prompt.key(&event, &mut history.borrow_mut()) {
                event.prevent_default();
                line.set(next);
            }
        })
    };
    let onchange = {
        let node = node.clone();
        Callback::from(move |chosen| node.set(chosen))
    };
    let nodes = use_slice((), |state, ()| state.ring());
    let select = node_select(Choice {
        id: "terminal-node",
        label: labels::WHICH_NODE,
        none: labels::ANY_NODE,
        nodes: &nodes,
        node: *node,
        onchange,
    });
    html! {
        <div class="terminal-prompt">
            { select }
            <span class="prompt" aria-hidden="true">
                { if reader.is_some() { "input>" } else { "etcdctl" } }
            </span>
            <input id={INPUT} data-testid="terminal-input" value={(*line).clone()} {oninput}
                {onkeydown} autocomplete="off" autocapitalize="off" spellcheck="false"
                aria-label={text::COMMAND_LINE} autocorrect="off" enterkeyhint="send" />
        </div>
    }
}

/// The line that the visitor is typing.
struct Typing<'a> {
    visitor: &'a Visitor,
    line: &'a str,
    choices: &'a UseStateHandle<Vec<String>>,
    node: Option<NodeNumber>,
    /// The command that waits for input, if there is one.
    reader: Option<u64>,
}

impl Typing<'_> {
    /// The line after a key was pressed, or `None` if the browser must handle the key.
    fn key(&self, event: &KeyboardEvent, history: &mut History) -> Option<String> {
        let is_control = event.ctrl_key();
        match event.key().as_str() {
            "Enter" if self.visitor.store.read().classroom.is_preparing() => {
                self.visitor.notice(words::classroom::NOT_READY);
                Some(self.line.into())
            }
            "Enter" => {
                enter(self.visitor, self.line, self.node, self.reader);
                history.remember(self.line);
                self.choices.set(Vec::new());
                Some(String::new())
            }
            // On an empty line, the Tab key moves the focus as usual.
            "Tab" if !self.line.trim().is_empty() && !event.shift_key() => {
                let (completed, offered) = complete(self.line);
                self.choices.set(offered);
                Some(completed)
            }
            "ArrowUp" => history.walk(true),
            "ArrowDown" => history.walk(false),
            "c" if is_control && !dom::has_selection() => {
                interrupt_last(self.visitor);
                Some(String::new())
            }
            "d" if is_control => self.reader.map(|id| {
                self.visitor.input(id, None);
                String::new()
            }),
            "l" if is_control => {
                self.visitor.dispatch(Msg::ClearRuns);
                Some(self.line.into())
            }
            _ => None,
        }
    }
}

impl History {
    fn remember(&mut self, line: &str) {
        if !line.trim().is_empty() && self.lines.last().map(String::as_str) != Some(line) {
            self.lines.push(line.into());
        }
        if self.lines.len() > HISTORY_MAX {
            self.lines.remove(0);
        }
        self.at = self.lines.len();
    }

    /// The line before or after the present one.
    fn walk(&mut self, back: bool) -> Option<String> {
        let next = if back { self.at.checked_sub(1)? } else { self.at + 1 };
        self.at = next.min(self.lines.len());
        Some(self.lines.get(self.at).cloned().unwrap_or_default())
    }
}

/// The newest running command that reads its standard input.
fn reader(runs: &[Rc<Run>]) -> Option<u64> {
    let reads = |run: &&Rc<Run>| {
        let mut words = run.line.split_whitespace();
        match words.next() {
            Some("txn") => true,
            Some("watch") => words.any(|word| word == "-i" || word == "--interactive"),
            _ => false,
        }
    };
    runs.iter().rev().filter(|run| run.is_running()).find(reads).map(|run| run.id)
}

fn enter(visitor: &Visitor, line: &str, node: Option<NodeNumber>, reader: Option<u64>) {
    match (reader, line.trim()) {
        (Some(id), _) => visitor.input(id, Some(line.into())),
        (None, "") => {}
        (None, "clear") => visitor.dispatch(Msg::ClearRuns),
        (None, line) => drop(visitor.exec(line, node, &[])),
    }
}

fn interrupt_last(visitor: &Visitor) {
    let last = {
        let state = visitor.store.read();
        state.runs.all().iter().rev().find(|run| run.is_running()).map(|run| run.id)
    };
    if let Some(id) = last {
        visitor.interrupt(id);
    }
}
