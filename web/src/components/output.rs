//! The output of a command, with its exit code. Long lines are shortened until the visitor expands
//! them.

use std::rc::Rc;

use yew::prelude::*;

use crate::state::runs::{CommandRun, OutputSource};
use crate::strings::{self, labels::terminal as text};

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) run: Rc<CommandRun>,
}

#[component]
pub(crate) fn Output(props: &Props) -> Html {
    let is_expanded = use_state_eq(|| false);
    let run = &props.run;
    let mut is_shortened = false;
    let mut piece = |(source, data): &(OutputSource, Vec<u8>)| {
        let class = match source {
            OutputSource::Stdout => "out",
            OutputSource::Stderr => "err",
            OutputSource::Stdin => "typed",
        };
        let whole = String::from_utf8_lossy(data);
        let shown = if *is_expanded { whole.to_string() } else { strings::truncate_lines(&whole) };
        is_shortened |= shown.len() < whole.len();
        // A table scrolls sideways, because wrapped rows would mix its columns.
        let is_table = shown.lines().any(|line| line.starts_with("+--") && line.ends_with("-+"));
        html! { <span class={classes!(class, is_table.then_some("has-table"))}>{ shown }</span> }
    };
    let pieces: Vec<Html> = run.output.iter().map(&mut piece).collect();
    let onclick = {
        let is_expanded = is_expanded.clone();
        Callback::from(move |_| is_expanded.set(true))
    };
    html! {
        <>
            if run.is_truncated { <span class="faint">{ "…\n" }</span> }
            { for pieces }
            if is_shortened {
                <button type="button" class="link-button" data-testid="show-all" {onclick}>
                    { text::SHOW_ALL }
                </button>
                { "\n" }
            }
            if let Some(code) = run.exit_code.filter(|code| *code != 0) {
                <span class="code">{ strings::exit_code(code) }</span>
            }
        </>
    }
}
