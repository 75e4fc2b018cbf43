//! The editor of an exercise, the button that tests its code, and the verdict.

use coracle_lessons::exercise::{Exercise, TEST_RUNS, Verdict};
use futures_util::future::{AbortHandle, abortable};
use wasm_bindgen::closure::Closure;
use yew::prelude::*;

use super::bindings::{self, Editor, Tools};
use super::replay::Replay;
use super::{judge, store_code, stored_code};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::strings::exercise as strings;

const EDITOR_ID: &str = "exercise-code";
const SCENE_ID: &str = "exercise-scene";

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    /// The storage key for the code. It must not change, so also use it as the component's key.
    pub(crate) place: String,
    pub(crate) exercise: Exercise,
    pub(crate) is_done: bool,
    /// The reference documentation of the client API.
    pub(crate) reference: Option<Html>,
    /// Wraps the workbench's buttons in the step's footer.
    pub(crate) footer: Callback<Html, Html>,
    /// Receives the code that has passed.
    pub(crate) on_pass: Callback<String>,
    /// Receives the code that has failed.
    pub(crate) on_fail: Callback<String>,
}

pub(crate) enum Message {
    Loaded(Result<Tools, String>),
    Edited(String),
    StorageChanged,
    Reset,
    RunTests,
    Stop,
    Progress(u32),
    Judged { code: String, result: Result<Verdict, String> },
    Step(i32),
    Selected { line: Option<u32> },
    ToggleReference,
}

enum TestState {
    None,
    Running(RunningTest),
    Judged(Replay),
    /// The judge could not run, for this reason.
    JudgeFailed(String),
}

struct RunningTest {
    passed_runs: u32,
    abort_handle: AbortHandle,
}

impl Drop for RunningTest {
    fn drop(&mut self) {
        self.abort_handle.abort();
    }
}

/// The editor, and the closures that it calls until it is removed.
struct OpenEditor {
    editor: Editor,
    _on_change: Closure<dyn Fn(String)>,
    _on_run: Closure<dyn Fn()>,
}

impl Drop for OpenEditor {
    fn drop(&mut self) {
        self.editor.remove();
    }
}

/// The component for an exercise. It owns an editor, a worker and a diagram, which are torn down
/// when their fields are dropped.
pub(crate) struct Workbench {
    tools: Option<Result<Tools, String>>,
    editor: Option<OpenEditor>,
    code: String,
    is_stored: bool,
    test: TestState,
    marked_line: Option<u32>,
    /// Whether the API reference is shown even though a test run's diagram is available.
    wants_reference: bool,
    _storage_listeners: [dom::Listener; 2],
}

impl Component for Workbench {
    type Message = Message;
    type Properties = Props;

    fn create(context: &Context<Self>) -> Workbench {
        let Props { place, exercise, .. } = context.props();
        context.link().send_future(async { Message::Loaded(bindings::load().await) });
        let changed = context.link().callback(|()| Message::StorageChanged);
        Workbench {
            tools: None,
            editor: None,
            code: stored_code(place).unwrap_or_else(|| exercise.code.clone()),
            is_stored: true,
            test: TestState::None,
            marked_line: None,
            wants_reference: false,
            _storage_listeners: dom::on_storage_change(move || changed.emit(())),
        }
    }

    fn update(&mut self, context: &Context<Self>, message: Message) -> bool {
        let Props { place, exercise, on_pass, on_fail, .. } = context.props();
        match (message, &mut self.test) {
            (Message::Loaded(tools), _) => self.tools = Some(tools),
            // Storing another tab's code again could overwrite what that tab has typed since.
            (Message::Edited(code), _) if code == self.code => return false,
            (Message::Edited(code), _) => {
                self.is_stored = store_code(place, &code);
                self.code = code;
            }
            (Message::StorageChanged, _) => {
                let newer = stored_code(place).filter(|code| self.is_stored && *code != self.code);
                let Some(code) = newer else { return false };
                self.editor.as_ref().inspect(|open| open.editor.replace(&code));
                self.code = code;
            }
            (Message::Reset, _) => {
                if let Some(open) = &self.editor {
                    open.editor.replace(&exercise.code);
                }
            }
            (Message::RunTests, test) => {
                *test = TestState::Running(start_test(context, self.code.clone()))
            }
            (Message::Stop, test) => *test = TestState::None,
            (Message::Progress(passed), TestState::Running(running)) => {
                running.passed_runs = passed
            }
            (Message::Judged { result: Err(reason), .. }, test) => {
                *test = TestState::JudgeFailed(reason)
            }
            (Message::Judged { code, result: Ok(verdict) }, test) => {
                let report = if verdict.failure.is_none() { on_pass } else { on_fail };
                report.emit(code.clone());
                *test = TestState::Judged(Replay::new(code, verdict));
                self.wants_reference = false;
                dom::after_rendering(scroll_to_verdict);
            }
            (Message::Step(by), TestState::Judged(replay)) => {
                replay.diagram().inspect(|diagram| diagram.step(by));
            }
            (Message::Selected { line }, TestState::Judged(replay)) => replay.line = line,
            (Message::ToggleReference, _) => self.wants_reference = !self.wants_reference,
            (Message::Progress(_) | Message::Step(_) | Message::Selected { .. }, _) => {
                return false;
            }
        }
        true
    }

    fn view(&self, context: &Context<Self>) -> Html {
        let footer = &context.props().footer;
        let waiting = match &self.tools {
            None => html! { <p class="faint" role="status">{ strings::LOADING }</p> },
            Some(Err(reason)) => html! { <p role="alert">{ reason }</p> },
            Some(Ok(_)) => html! {},
        };
        let is_loaded = matches!(self.tools, Some(Ok(_)));
        html! {
            <>
                <div class="exercise-code">{ waiting }<div id={EDITOR_ID} /></div>
                { footer.emit(html! { if is_loaded { { self.buttons(context) } } }) }
                <div id={SCENE_ID} class="exercise-scene">
                    if is_loaded {
                        { self.verdict(&context.props().exercise) }
                        { self.diagram_or_reference(context) }
                    }
                </div>
            </>
        }
    }

    fn rendered(&mut self, context: &Context<Self>, _: bool) {
        let (Some(Ok(tools)), Some(parent)) = (&self.tools, dom::element(EDITOR_ID)) else {
            return;
        };
        let link = context.link();
        let open = self.editor.get_or_insert_with(|| {
            let edited = link.callback(Message::Edited);
            let test = link.callback(|()| Message::RunTests);
            let on_change = Closure::new(move |code| edited.emit(code));
            let on_run = Closure::new(move || test.emit(()));
            let editor = tools.edit(&parent, &self.code, &on_change, &on_run);
            OpenEditor { editor, _on_change: on_change, _on_run: on_run }
        });
        let mut line = None;
        if let TestState::Judged(replay) = &mut self.test {
            replay.draw(tools, link.callback(|line| Message::Selected { line }));
            line = replay.line.filter(|_| replay.code == self.code);
        }
        if std::mem::replace(&mut self.marked_line, line) != line {
            open.editor.mark(line);
        }
        if let TestState::Judged(replay) = &self.test {
            replay.diagram().inspect(|diagram| diagram.tie());
        }
    }
}

impl Workbench {
    fn buttons(&self, context: &Context<Self>) -> Html {
        let link = context.link();
        let is_running = matches!(self.test, TestState::Running(_));
        let toggle =
            link.callback(move |_| if is_running { Message::Stop } else { Message::RunTests });
        // Once the exercise is solved, "Next" is the primary button instead.
        let class = classes!("exercise-test", (!context.props().is_done).then_some("primary"));
        html! {
            <>
                <button class="quiet" data-testid="exercise-reset" title={strings::RESET_TOOLTIP}
                    onclick={link.callback(|_| Message::Reset)}>
                    { icon(Icon::Restart) }<span>{ strings::RESET }</span>
                </button>
                <button {class} data-testid="exercise-run" onclick={toggle}
                    title={strings::SHORTCUT}>
                    { icon(if is_running { Icon::Close } else { Icon::Play }) }
                    { if is_running { strings::STOP } else { strings::TEST } }
                </button>
            </>
        }
    }

    fn verdict(&self, exercise: &Exercise) -> Html {
        let state = match &self.test {
            TestState::None => "untested",
            TestState::Running(_) => "running",
            TestState::Judged(replay) if replay.verdict.failure.is_none() => "passed",
            TestState::Judged(_) => "failed",
            TestState::JudgeFailed(_) => "broken",
        };
        let text = match &self.test {
            TestState::None | TestState::Running(_) => strings::test_plan(&exercise.faults).into(),
            TestState::Judged(replay) => verdict_text(&replay.verdict),
            TestState::JudgeFailed(reason) => reason.into(),
        };
        let is_edited = matches!(&self.test, TestState::Judged(replay) if replay.code != self.code);
        html! {
            <>
                <p class="exercise-verdict" role="status" data-testid="exercise-verdict"
                    data-state={state}>
                    { text }
                    if is_edited { <small>{ strings::EDITED_SINCE_TEST }</small> }
                    if !self.is_stored { <strong>{ strings::NOT_STORED }</strong> }
                </p>
                if let TestState::Running(RunningTest { passed_runs, .. }) = self.test {
                    <p class="exercise-progress faint">
                        <progress max={TEST_RUNS.to_string()} value={passed_runs.to_string()}
                            aria-label={strings::PROGRESS_LABEL} />
                        { strings::run_label(passed_runs + 1) }
                    </p>
                }
            </>
        }
    }

    /// The diagram of the test run, or otherwise the API reference.
    fn diagram_or_reference(&self, context: &Context<Self>) -> Html {
        let link = context.link();
        let replay = match &self.test {
            TestState::Judged(replay) if replay.has_run() => Some(replay),
            _ => None,
        };
        let reference = context.props().reference.as_ref();
        let shown = reference.filter(|_| replay.is_none() || self.wants_reference);
        html! {
            <>
                if let Some(replay) = replay {
                    { replay.view(shown.is_some(), &link.callback(Message::Step)) }
                }
                if replay.is_some() && reference.is_some() {
                    <button aria-pressed={self.wants_reference.to_string()}
                        class={classes!("quiet", "to-reference", shown.map(|_| "is-chosen"))}
                        onclick={link.callback(|_| Message::ToggleReference)}>
                        { icon(Icon::Book) }<span>{ strings::REFERENCE }</span>
                    </button>
                }
                if let Some(text) = shown {
                    <section class="card lesson-text exercise-reference" tabindex="0"
                        aria-label={strings::REFERENCE}>
                        <h3>{ strings::REFERENCE }</h3>{ text.clone() }
                    </section>
                }
            </>
        }
    }
}

/// Renders the verdict, with its lead-in in bold and etcd keys as code.
fn verdict_text(verdict: &Verdict) -> Html {
    let text = strings::verdict(verdict);
    let (head, rest) = text.split_at(text.find(": ").map_or(0, |colon| colon + 1));
    let word = |word: &str| {
        let key = word.trim_end_matches([' ', ',', '.', ':']);
        match key.len() > 1 && key.starts_with('/') {
            true => html! { <><code>{ key }</code>{ &word[key.len()..] }</> },
            false => word.into(),
        }
    };
    html! {
        <>
            <span class="hidden">{ if verdict.failure.is_some() { "✗ " } else { "✓ " } }</span>
            <b>{ head }</b>{ for rest.split_inclusive(' ').map(word) }
        </>
    }
}

fn start_test(context: &Context<Workbench>, code: String) -> RunningTest {
    let exercise = context.props().exercise.clone();
    let progress = context.link().callback(Message::Progress);
    let (work, abort_handle) = abortable(async move {
        let result = judge(&exercise, &code, move |passed| progress.emit(passed)).await;
        Message::Judged { code, result }
    });
    context.link().send_future_batch(async { work.await.ok() });
    RunningTest { passed_runs: 0, abort_handle }
}

/// Scrolls to the verdict and its diagram, which are below the editor in a narrow window.
fn scroll_to_verdict() {
    if let (Some(page), Some(scene)) = (dom::layout::find(".exercise"), dom::element(SCENE_ID)) {
        let distance = dom::layout::rect(&scene).y - dom::layout::rect(&page).y;
        page.set_scroll_top(page.scroll_top() + distance as i32);
    }
}
