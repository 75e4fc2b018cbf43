//! The diagram of an exercise's test run, with its legend and the buttons that select an event.

use coracle_lessons::exercise::Verdict;
use wasm_bindgen::closure::Closure;
use yew::prelude::*;

use super::bindings::{Diagram, Tools};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::strings::exercise as strings;

const DIAGRAM_AREA_ID: &str = "exercise-diagram";

pub(super) struct Replay {
    /// The code that was tested. The student may have edited it since.
    pub(super) code: String,
    pub(super) verdict: Verdict,
    /// The source line of the selected event.
    pub(super) line: Option<u32>,
    mounted: Option<MountedDiagram>,
}

struct MountedDiagram {
    diagram: Diagram,
    _on_select: Closure<dyn Fn(Option<u32>)>,
}

impl Drop for MountedDiagram {
    fn drop(&mut self) {
        self.diagram.remove();
    }
}

impl Replay {
    pub(super) fn new(code: String, verdict: Verdict) -> Replay {
        let line = verdict.failure.as_ref().and_then(|failure| failure.line);
        Replay { code, verdict, line, mounted: None }
    }

    pub(super) fn has_run(&self) -> bool {
        !self.verdict.diagram.is_empty()
    }

    pub(super) fn diagram(&self) -> Option<&Diagram> {
        self.mounted.as_ref().map(|mounted| &mounted.diagram)
    }

    /// Renders the diagram's container and buttons. `step` receives the number of events by which
    /// to move the selection.
    pub(super) fn view(&self, is_hidden: bool, step: &Callback<i32>) -> Html {
        html! {
            <div class="card exercise-run" hidden={is_hidden}>
                <div id={DIAGRAM_AREA_ID} class="run-area" />
                <footer>
                    <span class="label">{ strings::diagram_run_label(&self.verdict) }</span>
                    <span class="run-legend" aria-hidden="true">
                        <i class="is-request" />{ strings::REQUEST }
                        <i class="is-answer" />{ strings::RESPONSE }
                        <i class="is-call" />{ strings::CALL }
                    </span>
                    <button class="quiet" onclick={step.reform(|_| -1)}>
                        { icon(Icon::Up) }{ strings::EARLIER_EVENT }
                    </button>
                    <button class="quiet" onclick={step.reform(|_| 1)}>
                        { icon(Icon::Down) }{ strings::LATER_EVENT }
                    </button>
                </footer>
            </div>
        }
    }

    /// Draws into the elements of [`Replay::view`]. `select` receives the line of each event that
    /// is selected.
    pub(super) fn draw(&mut self, tools: &Tools, select: Callback<Option<u32>>) {
        let Some(area) = dom::element(DIAGRAM_AREA_ID).filter(|_| self.mounted.is_none()) else {
            return;
        };
        let on_select = Closure::new(move |line| select.emit(line));
        let diagram = tools.draw(&area, &self.verdict.diagram, &on_select);
        self.mounted = Some(MountedDiagram { diagram, _on_select: on_select });
    }
}
