//! The picture of a verdict's run, with its legend and the buttons that select an event.

use coracle_lessons::exercise::Verdict;
use wasm_bindgen::closure::Closure;
use yew::prelude::*;

use super::tools::{Diagram, Tools};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::words::exercise as words;

const AREA: &str = "exercise-diagram";

pub(super) struct Replay {
    /// The code that was tested. The student may have edited it since.
    pub(super) code: String,
    pub(super) verdict: Verdict,
    /// The line of the selected event.
    pub(super) line: Option<u32>,
    drawn: Option<Drawn>,
}

struct Drawn {
    diagram: Diagram,
    _on_select: Closure<dyn Fn(Option<u32>)>,
}

impl Drop for Drawn {
    fn drop(&mut self) {
        self.diagram.remove();
    }
}

impl Replay {
    pub(super) fn new(code: String, verdict: Verdict) -> Replay {
        let line = verdict.failure.as_ref().and_then(|failure| failure.line);
        Replay { code, verdict, line, drawn: None }
    }

    pub(super) fn has_run(&self) -> bool {
        !self.verdict.diagram.is_empty()
    }

    pub(super) fn diagram(&self) -> Option<&Diagram> {
        self.drawn.as_ref().map(|drawn| &drawn.diagram)
    }

    /// `step` receives by how many events the selection is to move.
    pub(super) fn view(&self, is_hidden: bool, step: &Callback<i32>) -> Html {
        html! {
            <div class="card exercise-run" hidden={is_hidden}>
                <div id={AREA} class="run-area" />
                <footer>
                    <span class="label">{ words::shown_run(&self.verdict) }</span>
                    <span class="run-legend" aria-hidden="true">
                        <i class="is-request" />{ words::REQUEST }
                        <i class="is-answer" />{ words::ANSWER }
                        <i class="is-call" />{ words::CALL }
                    </span>
                    <button class="quiet" onclick={step.reform(|_| -1)}>
                        { icon(Icon::Up) }{ words::EARLIER }
                    </button>
                    <button class="quiet" onclick={step.reform(|_| 1)}>
                        { icon(Icon::Down) }{ words::LATER }
                    </button>
                </footer>
            </div>
        }
    }

    /// Draws into the elements of [`Replay::view`]. `select` receives the line of each event that
    /// is selected.
    pub(super) fn draw(&mut self, tools: &Tools, select: Callback<Option<u32>>) {
        let Some(area) = dom::element(AREA).filter(|_| self.drawn.is_none()) else { return };
        let on_select = Closure::new(move |line| select.emit(line));
        let diagram = tools.draw(&area, &self.verdict.diagram, &on_select);
        self.drawn = Some(Drawn { diagram, _on_select: on_select });
    }
}
