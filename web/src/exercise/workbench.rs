//! The editor of an exercise, the button that tests its code, and the verdict.

use coracle_lessons::exercise::{Exercise, RUNS, Verdict};
use futures_util::future::{AbortHandle, abortable};
use wasm_bindgen::closure::Closure;
use yew::prelude::*;

use super::replay::Replay;
use super::tools::{self, Editor, Tools};
use super::{judge, store_code, stored_code};
use crate::dom;
use crate::words::exercise as words;

const CODE: &str = "exercise-code";
const BAR: &str = "exercise-bar";

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    /// It must not change, so use it as the component's key.
    pub(crate) place: String,
    pub(crate) exercise: Exercise,
    /// Receives the code that has passed.
    pub(crate) on_pass: Callback<String>,
}

pub(crate) enum Message {
    Loaded(Result<Tools, String>),
    Edited(String),
    Focused,
    Reset,
    Test,
    Stop,
    Progress(u32),
    Judged { code: String, result: Result<Verdict, String> },
    Select(usize),
}

enum Test {
    None,
    Running(Running),
    Judged(Replay),
    /// The page cannot judge. Contains the reason.
    Broken(String),
}

struct Running {
    passed: u32,
    search: AbortHandle,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.search.abort();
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

/// It owns an editor, a worker and a drawing, which end when their fields are dropped.
pub(crate) struct Workbench {
    tools: Option<Result<Tools, String>>,
    editor: Option<OpenEditor>,
    code: String,
    is_stored: bool,
    test: Test,
    marked_line: Option<u32>,
}

impl Component for Workbench {
    type Message = Message;
    type Properties = Props;

    fn create(context: &Context<Self>) -> Workbench {
        let Props { place, exercise, .. } = context.props();
        context.link().send_future(async { Message::Loaded(tools::load().await) });
        Workbench {
            tools: None,
            editor: None,
            code: stored_code(place).unwrap_or_else(|| exercise.code.clone()),
            is_stored: true,
            test: Test::None,
            marked_line: None,
        }
    }

    fn update(&mut self, context: &Context<Self>, message: Message) -> bool {
        let Props { place, exercise, on_pass } = context.props();
        match (message, &mut self.test) {
            (Message::Loaded(tools), _) => self.tools = Some(tools),
            (Message::Edited(code), _) => {
                self.is_stored = store_code(place, &code);
                self.code = code;
            }
            // Another tab may have stored newer code, which the next key would overwrite.
            (Message::Focused, _) => {
                let newer = stored_code(place).filter(|code| self.is_stored && *code != self.code);
                if let (Some(code), Some(open)) = (newer, &self.editor) {
                    open.editor.replace(&code);
                }
            }
            (Message::Reset, _) => {
                if let Some(open) = &self.editor {
                    open.editor.replace(&exercise.code);
                }
            }
            (Message::Test, test) => *test = Test::Running(start(context, self.code.clone())),
            (Message::Stop, test) => *test = Test::None,
            (Message::Progress(passed), Test::Running(running)) => running.passed = passed,
            (Message::Judged { result: Err(reason), .. }, test) => *test = Test::Broken(reason),
            (Message::Judged { code, result: Ok(verdict) }, test) => {
                if verdict.failure.is_none() {
                    on_pass.emit(code.clone());
                }
                *test = Test::Judged(Replay::new(code, verdict));
                dom::after_rendering(scroll_to_verdict);
            }
            (Message::Select(event), Test::Judged(replay)) => replay.select(event),
            (Message::Progress(_) | Message::Select(_), _) => return false,
        }
        true
    }

    fn view(&self, context: &Context<Self>) -> Html {
        match &self.tools {
            None => return html! { <p class="faint" role="status">{ words::LOADING }</p> },
            Some(Err(reason)) => return html! { <p role="alert">{ reason }</p> },
            Some(Ok(_)) => {}
        }
        let link = context.link();
        let is_running = matches!(self.test, Test::Running(_));
        let toggle = link.callback(move |_| if is_running { Message::Stop } else { Message::Test });
        html! {
            <div class="workbench" onfocusin={link.callback(|_| Message::Focused)}>
                <div id={CODE} class="exercise-code" />
                <div id={BAR} class="exercise-bar">
                    <button class="primary" data-testid="exercise-run" onclick={toggle}
                        title={words::SHORTCUT}>
                        { if is_running { words::STOP } else { words::TEST } }
                    </button>
                    if let Test::Running(Running { passed, .. }) = self.test {
                        <progress max={RUNS.to_string()} value={passed.to_string()}
                            aria-label={words::TESTING} />
                        <span class="faint">{ words::progress(passed) }</span>
                    }
                    <button data-testid="exercise-reset" title={words::RESET_ABOUT}
                        onclick={link.callback(|_| Message::Reset)}>{ words::RESET }</button>
                </div>
                { self.verdict(&context.props().exercise) }
                if let Test::Judged(replay) = &self.test {
                    { replay.view(&link.callback(Message::Select)) }
                }
            </div>
        }
    }

    fn rendered(&mut self, context: &Context<Self>, _: bool) {
        let (Some(Ok(tools)), Some(parent)) = (&self.tools, dom::element(CODE)) else { return };
        let link = context.link();
        let open = self.editor.get_or_insert_with(|| {
            let edited = link.callback(Message::Edited);
            let test = link.callback(|()| Message::Test);
            let on_change = Closure::new(move |code| edited.emit(code));
            let on_run = Closure::new(move || test.emit(()));
            let editor = tools.edit(&parent, &self.code, &on_change, &on_run);
            OpenEditor { editor, _on_change: on_change, _on_run: on_run }
        });
        let mut line = None;
        if let Test::Judged(replay) = &mut self.test {
            replay.draw(tools, link.callback(Message::Select));
            line = replay.line().filter(|_| replay.code == self.code);
        }
        if std::mem::replace(&mut self.marked_line, line) != line {
            open.editor.mark(line);
        }
    }
}

impl Workbench {
    fn verdict(&self, exercise: &Exercise) -> Html {
        let state = match &self.test {
            Test::None => "untested",
            Test::Running(_) => "running",
            Test::Judged(replay) if replay.verdict.failure.is_none() => "passed",
            Test::Judged(_) => "failed",
            Test::Broken(_) => "broken",
        };
        let details = match &self.test {
            Test::None | Test::Running(_) => words::plan(&exercise.faults),
            Test::Judged(replay) if replay.code != self.code => words::EDITED.to_owned(),
            Test::Judged(replay) => words::details(&replay.verdict),
            Test::Broken(reason) => reason.clone(),
        };
        html! {
            <p class="exercise-verdict" role="status" data-testid="exercise-verdict"
                data-state={state}>
                if let Test::Judged(replay) = &self.test {
                    <strong>{ words::verdict(&replay.verdict) }</strong>
                }
                { details }
                if !self.is_stored { <strong>{ words::NOT_STORED }</strong> }
            </p>
        }
    }
}

fn start(context: &Context<Workbench>, code: String) -> Running {
    let exercise = context.props().exercise.clone();
    let progress = context.link().callback(Message::Progress);
    let (work, search) = abortable(async move {
        let result = judge(&exercise, &code, move |passed| progress.emit(passed)).await;
        Message::Judged { code, result }
    });
    context.link().send_future_batch(async { work.await.ok() });
    Running { passed: 0, search }
}

/// In a narrow window, the verdict and its run are below the editor.
fn scroll_to_verdict() {
    if let (Some(page), Some(bar)) = (dom::layout::find(".exercise"), dom::element(BAR)) {
        let distance = dom::layout::rect(&bar).y - dom::layout::rect(&page).y;
        page.set_scroll_top(page.scroll_top() + distance as i32);
    }
}
