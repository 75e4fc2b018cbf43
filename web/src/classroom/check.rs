//! "Check this lesson": plays the solution and the mistake of each step, and lists the problems.
//!
//! No step is open during a check, so it cannot add to the progress.

use std::cell::Cell;
use std::rc::Rc;

use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{Action, Lab, NodeNumber, Request, Settings};
use coracle_lessons::Lesson;
use coracle_lessons::lesson::{Step, Task};
use coracle_lessons::play::check::{Terminal, check};
use coracle_lessons::play::{self, Laboratory};
use coracle_lessons::script::Command;
use yew::platform::spawn_local;
use yew::prelude::*;

use super::laboratory::StepCluster;
use super::load::link;
use super::state::{Change, View};
use super::typed::{Typed, typed};
use super::verbs::HEADING;
use crate::dom;
use crate::hooks::{Visitor, use_visitor};
use crate::state::Msg;
use crate::words::teachers as words;

/// The step in the address of a check. No step of a lesson can have this name.
pub(super) const CHECK: &str = "_check";
/// The virtual time that a learner needs before each line of a solution.
const PAUSE_MS: u32 = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Check {
    /// The lesson's name in links.
    name: String,
    lesson: Rc<Lesson>,
    /// The problems of each step that was checked.
    problems: Vec<Vec<String>>,
    is_running: bool,
}

impl Visitor {
    pub(super) fn check_lesson(&self, name: String, lesson: Rc<Lesson>) {
        self.change(Change::Borrowed);
        self.change(Change::Left);
        let attempt = self.store.read().classroom.attempt;
        let cluster = StepCluster { visitor: self.clone(), attempt };
        let bench = Bench { cluster, first_run: Cell::new(0) };
        let mut state =
            Check { name, lesson: lesson.clone(), problems: Vec::new(), is_running: true };
        self.show_check(state.clone());
        let visitor = self.clone();
        spawn_local(async move {
            for step in &lesson.steps {
                let problems = bench.problems(&step.task).await;
                if !bench.cluster.is_current() {
                    return;
                }
                state.problems.push(problems);
                visitor.show_check(state.clone());
            }
            visitor.end_check(state);
        });
    }

    fn end_check(&self, check: Check) {
        self.leave_lesson();
        self.show_check(Check { is_running: false, ..check });
    }

    fn show_check(&self, check: Check) {
        self.change(Change::View(View::Check(check.into())));
    }
}

/// The cluster of a check, with the terminal in which its scripts run.
struct Bench {
    cluster: StepCluster,
    /// Only commands with a higher number belong to the present script.
    first_run: Cell<u64>,
}

impl Bench {
    async fn problems(&self, task: &Task) -> Vec<String> {
        if task.goals.is_empty() {
            let reason = play::prepare(self, task).await.err();
            return reason.iter().map(|it| crate::words::classroom::not_prepared(it)).collect();
        }
        check(self, task, PAUSE_MS).await
    }

    fn send(&self, request: Request) {
        if let Ok(engine) = self.cluster.engine() {
            engine.send(request);
        }
    }
}

impl Laboratory for Bench {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        self.first_run.set(self.cluster.engine()?.next_id());
        self.cluster.visitor.dispatch(Msg::Restarted);
        self.cluster.visitor.dispatch(Msg::ClearRuns);
        self.cluster.start(settings).await
    }

    async fn state(&self) -> Result<Lab, String> {
        self.cluster.state().await
    }

    async fn look(&self, look: Look) -> Result<Seen, String> {
        self.cluster.look(look).await
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        self.cluster.act(action).await
    }

    async fn run(&self, millis: u32) -> Result<(), String> {
        self.cluster.run(millis).await
    }

    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        self.cluster.exec(command, node).await
    }
}

impl Terminal for Bench {
    type Run = Typed;

    fn begin(&self, command: &Command, node: Option<NodeNumber>) {
        if self.cluster.is_current() {
            self.cluster.visitor.exec(&command.line, node, &command.input);
        }
    }

    fn interrupt(&self, id: u64) {
        self.send(Request::Interrupt { id });
    }

    fn runs(&self) -> Vec<Typed> {
        typed(&self.cluster.visitor.store.read().runs, self.first_run.get())
    }
}

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) check: Check,
}

#[component]
pub(super) fn Results(props: &Props) -> Html {
    let visitor = use_visitor();
    let Check { name, lesson, problems, is_running } = &props.check;
    // At the end, the heading gets the focus of the button that cancels.
    use_effect_with(*is_running, |_| dom::focus(HEADING));
    let check = props.check.clone();
    let cancel = Callback::from(move |_| visitor.end_check(check.clone()));
    let step = |(index, step): (usize, &Step)| {
        let result = match problems.get(index).map(Vec::as_slice) {
            None => html! { <p class="faint">{ words::NOT_CHECKED }</p> },
            Some([]) if step.task.goals.is_empty() => html! { <p>{ words::PREPARED }</p> },
            Some([]) => html! { <p>{ words::PASSED }</p> },
            Some(found) => {
                found.iter().map(|it| html! { <p class="err">{ "✗ " }{ it }</p> }).collect()
            }
        };
        html! {
            <li data-testid="checked-step">
                <a href={link(name, &step.id)}>{ &step.title }</a>
                { result }
            </li>
        }
    };
    let faulty = problems.iter().filter(|found| !found.is_empty()).count();
    html! {
        <article data-testid="check" data-state={if *is_running { "running" } else { "ended" }}>
            <p class="lesson-nav"><a href={link(name, "")}>{ "← " }{ &lesson.title }</a></p>
            <h2 id={HEADING} tabindex="-1">{ words::CHECK }</h2>
            <p>{ words::CHECK_ABOUT }</p>
            <p class="verdict-of" role="status">
                { words::checked(problems.len(), faulty, lesson.steps.len(), *is_running) }
            </p>
            if *is_running {
                <p class="actions">
                    <button onclick={cancel} data-testid="cancel-check">{ words::CANCEL }</button>
                </p>
            }
            <ol class="commands">{ for lesson.steps.iter().enumerate().map(step) }</ol>
        </article>
    }
}
