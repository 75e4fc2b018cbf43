//! The output of a command, with its exit code. Long lines are shortened until the visitor expands
//! them.

use std::rc::Rc;

use yew::prelude::*;

use crate::state::runs::{Run, Source};
use crate::words::{self, labels::terminal as text};

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) run: Rc<Run>,
}

#[component]
pub(crate) fn Output(props: &Props) -> Html {
    let is_whole = use_state_eq(|| false);
    let run = &props.run;
    let mut is_cut = false;
    let mut piece = |(source, data): &(Source, Vec<u8>)| {
        let class = match source {
            Source::Stdout => "out",
            Source::Stderr => "err",
            Source::Typed => "typed",
        };
        let whole = String::from_utf8_lossy(data);
        let shown = if *is_whole { whole.to_string() } else { words::cut_lines(&whole) };
        is_cut |= shown.len() < whole.len();
        // A table scrolls sideways, because wrapped rows would mix its columns.
        let is_table = shown.lines().any(|line| line.starts_with("+--") && line.ends_with("-+"));
        html! { <span class={classes!(class, is_table.then_some("has-table"))}>{ shown }</span> }
    };
    let pieces: Vec<Html> = run.output.iter().map(&mut piece).collect();
    let onclick = {
        let is_whole = is_whole.clone();
        Callback::from(move |_| is_whole.set(true))
    };
    html! {
        <>
            if run.is_truncated { <span class="faint">{ "…\n" }</span> }
            { for pieces }
            if is_cut {
                <button type="button" class="link-button" data-testid="show-all" {onclick}>
                    { text::SHOW_ALL }
                </button>
                { "\n" }
            }
            if let Some(code) = run.code.filter(|code| *code != 0) {
                <span class="code">{ words::exit_code(code) }</span>
            }
        </>
    }
}
