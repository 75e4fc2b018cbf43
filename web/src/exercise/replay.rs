//! The run of a verdict, as a list of events and as a diagram. Both show the selected event.

use coracle_lessons::exercise::{Event, EventKind, Verdict};
use wasm_bindgen::closure::Closure;
use yew::prelude::*;

use super::tools::{Diagram, Tools};
use crate::dom;
use crate::words::exercise as words;

const LIST: &str = "exercise-events";
const AREA: &str = "exercise-diagram";

pub(super) struct Replay {
    /// The code that was tested. The student may have edited it since.
    pub(super) code: String,
    pub(super) verdict: Verdict,
    selected: usize,
    drawn: Option<Drawn>,
}

struct Drawn {
    diagram: Diagram,
    marked: Option<usize>,
    _on_select: Closure<dyn Fn(u32)>,
}

impl Drop for Drawn {
    fn drop(&mut self) {
        self.diagram.remove();
    }
}

fn id(event: usize) -> String {
    format!("exercise-event-{event}")
}

impl Replay {
    /// Selects the moment of the failure, or else the beginning.
    pub(super) fn new(code: String, verdict: Verdict) -> Replay {
        let last = verdict.events.len().saturating_sub(1);
        let selected = if verdict.failure.is_some() { last } else { 0 };
        Replay { code, verdict, selected, drawn: None }
    }

    pub(super) fn select(&mut self, event: usize) {
        self.selected = event.min(self.verdict.events.len().saturating_sub(1));
    }

    /// The line of the selected event.
    pub(super) fn line(&self) -> Option<u32> {
        self.verdict.events.get(self.selected)?.line
    }

    pub(super) fn view(&self, select: &Callback<usize>) -> Html {
        let events = &self.verdict.events;
        // A syntax error has no run.
        if events.len() < 2 {
            return html! {};
        }
        let earlier = self.selected.saturating_sub(1);
        let later = self.selected + 1;
        let go = |event: usize| select.reform(move |_: MouseEvent| event);
        let select = select.clone();
        let onkeydown = Callback::from(move |key: KeyboardEvent| {
            select.emit(match key.key().as_str() {
                "ArrowUp" => earlier,
                "ArrowDown" => later,
                "Home" => 0,
                "End" => usize::MAX,
                _ => return,
            });
            key.prevent_default();
        });
        let title =
            if self.verdict.failure.is_some() { words::FAILED_RUN } else { words::FIRST_RUN };
        html! {
            <>
                <section class="exercise-events">
                    <header>
                        <h3>{ title }</h3>
                        <button onclick={go(0)}>{ words::FIRST }</button>
                        <button onclick={go(earlier)}>{ words::EARLIER }</button>
                        <button onclick={go(later)}>{ words::LATER }</button>
                    </header>
                    <ol id={LIST} role="listbox" tabindex="0" aria-label={title} {onkeydown}
                        aria-activedescendant={id(self.selected)}>
                        { for (0..events.len()).map(|index| self.row(index, go(index))) }
                    </ol>
                </section>
                <div id={AREA} class="diagram-area" role="img" tabindex="0"
                    aria-label={words::DIAGRAM} />
            </>
        }
    }

    fn row(&self, index: usize, onclick: Callback<MouseEvent>) -> Html {
        let Event { time_ms, kind, ref text, line } = self.verdict.events[index];
        let class = match kind {
            EventKind::Request => "is-request",
            EventKind::Log => "is-log",
            EventKind::Fault => "is-fault",
            EventKind::Note => "is-note",
        };
        let is_selected = index == self.selected;
        let source = |line: u32| self.code.lines().nth(line.checked_sub(1)? as usize);
        html! {
            <li id={id(index)} {class} role="option" aria-selected={is_selected.to_string()}
                {onclick}>
                <time>{ words::time(time_ms) }</time>
                <span>{ text }</span>
                <small>{ line.map(words::line) }</small>
                if let Some(source) = line.filter(|_| is_selected).and_then(source) {
                    <code>{ source }</code>
                }
            </li>
        }
    }

    /// Shows the selected event in the elements of [`Replay::view`].
    pub(super) fn draw(&mut self, tools: &Tools, select: Callback<usize>) {
        let (Some(area), Some(row)) = (dom::element(AREA), dom::element(&id(self.selected))) else {
            return;
        };
        let drawn = self.drawn.get_or_insert_with(|| {
            let on_select = Closure::new(move |event: u32| select.emit(event as usize));
            let diagram = tools.draw(&area, &self.verdict.diagram, &on_select);
            Drawn { diagram, marked: None, _on_select: on_select }
        });
        if drawn.marked.replace(self.selected) != Some(self.selected) {
            drawn.diagram.mark(self.selected as u32);
            dom::layout::reveal(LIST, &row);
        }
    }
}
