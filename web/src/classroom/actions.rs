//! The learner's actions, which send requests to the engine and change the state.

use std::rc::Rc;

use coracle_lab::protocol::{Lab, LabResponse, Request, Settings, Speed, StorageKind};
use coracle_lessons::play::challenge::MOVES_MAX;
use coracle_lessons::play::goals::ExecutedCommand;
use coracle_lessons::play::{self, Laboratory, NodeFacts, ScriptPlayer, run_link};
use coracle_lessons::script::Instruction;
use yew::platform::spawn_local;
use yew::{Callback, hook};

use super::check::CHECK_STEP;
use super::ending::ENDING_STEP;
use super::{homework, incident, predictions};
use crate::client::Engine;
use crate::control::{
    ClusterControl, Controller, Director, EngineDriver, PlaybackControl, ScriptCluster, ScriptKind,
    Store, use_controller,
};
use crate::dom;
use crate::library::load::{self, Route};
use crate::library::record::SolvedStep;
use crate::state::Msg;
use crate::state::classroom::{ClassroomMsg, ClassroomView, OpenLesson};
use crate::state::playback::pinned::PinMsg;
use crate::state::typed_command::commands_after;
use crate::strings::permalinks;

/// The lesson whose introduction compares etcd with other stores.
pub(super) const COMPARISON_LESSON: &str = "others";
pub(super) const HEADING_ID: &str = "classroom-heading";
/// The element ID of a lesson's scrolling pane.
pub(super) const PANE_ID: &str = "lesson-pane";

/// Handles the learner's navigation, goals and progress. Components get it from [`use_classroom`].
#[derive(Clone)]
pub(crate) struct ClassroomControl {
    pub(super) store: Store,
    pub(super) engine: Engine,
    pub(super) driver: Rc<EngineDriver>,
    pub(super) director: Rc<Director>,
    pub(super) playback: Rc<PlaybackControl>,
    pub(super) cluster: Rc<ClusterControl>,
}

#[hook]
pub(super) fn use_classroom() -> ClassroomControl {
    ClassroomControl::new(use_controller())
}

impl ClassroomControl {
    pub(crate) fn new(control: Controller) -> ClassroomControl {
        let Controller { store, engine, driver, director, playback, cluster, .. } = control;
        ClassroomControl { store, engine, driver, director, playback, cluster }
    }

    /// A callback that runs `action` and ignores the event.
    pub(super) fn on<E>(&self, action: impl Fn(&ClassroomControl) + 'static) -> Callback<E> {
        let control = self.clone();
        Callback::from(move |_| action(&control))
    }

    pub(super) fn begin_step_callback<E>(&self, step: usize) -> Callback<E> {
        self.on(move |it| it.begin_step(step, None))
    }

    /// Advances everything that polls the cluster's or the UI's state: presets, goals, homework and
    /// the tour.
    pub(crate) fn poll(&self) {
        self.cluster.advance_preset();
        let won = self.store.read().classroom.won_challenge.clone();
        if let Some(open) = won {
            self.store.dispatch(ClassroomMsg::ChallengeWon(None));
            self.credit_step(&open);
        }
        self.check_goals();
        self.record_attempt();
        self.advance_tour();
        self.director.catch_up_for_laboratory();
        self.playback.resume_after_message();
    }

    /// Selects the view for the first render. The default, the full laboratory, would be slow to
    /// render, and would be visible until [`ClassroomControl::navigate`] replaces it.
    pub(crate) fn choose_first_view(&self) {
        self.store.dispatch(ClassroomMsg::View(match Route::current() {
            Route::Laboratory => ClassroomView::Closed,
            Route::Tour => ClassroomView::Tour,
            Route::Course => ClassroomView::Course,
            Route::Teach => ClassroomView::Teach,
            _ => ClassroomView::Loading,
        }));
    }

    /// Shows a view. The caller has already selected its cluster.
    pub(crate) fn navigate(&self, place: Route) {
        let view = self.store.read().classroom.view.clone();
        let has_scripts = matches!(view, ClassroomView::Lesson(_) | ClassroomView::LessonCheck(_));
        if has_scripts && !matches!(place, Route::Lesson { .. }) {
            self.store.dispatch(ClassroomMsg::AbandonCluster);
        }
        match place {
            Route::Laboratory => self.store.dispatch(ClassroomMsg::View(ClassroomView::Closed)),
            Route::Tour => {
                self.store.dispatch(ClassroomMsg::View(ClassroomView::Tour));
                self.fetch_course();
            }
            Route::Course => {
                self.store.dispatch(ClassroomMsg::View(ClassroomView::Course));
                self.fetch_course();
            }
            Route::Teach => {
                self.store.dispatch(ClassroomMsg::View(ClassroomView::Teach));
                // Scroll to the top, because the link to this view is at the bottom of the course.
                dom::window().scroll_to_with_x_and_y(0.0, 0.0);
                dom::after_rendering(|| dom::focus(HEADING_ID));
            }
            Route::Comparison => self.fetch_lesson(COMPARISON_LESSON.to_owned(), None),
            Route::Server => {
                self.store.dispatch(ClassroomMsg::View(ClassroomView::Server));
                dom::after_rendering(|| dom::focus(HEADING_ID));
            }
            Route::Lesson { name, step } => {
                let open = self.store.read().classroom.lesson_or_ending().cloned();
                match open.filter(|open| open.name == name) {
                    Some(open) => self.show_step(open.name, open.lesson, &step),
                    None => self.fetch_lesson(name, Some(step)),
                }
            }
        }
    }

    /// Replaces the cluster of a lesson, which may be broken on purpose, with a new, paused one.
    pub(super) fn replace_cluster(&self) {
        self.store.dispatch(ClassroomMsg::AbandonCluster);
        self.store.dispatch(Msg::NewExperiment);
        self.store.dispatch(Msg::ClearRuns);
        let settings = Settings { storage: StorageKind::Memory, ..Settings::default() };
        self.engine.send(Request::Start { settings });
        self.playback.set_speed(Speed::Paused);
    }

    fn fetch_course(&self) {
        if !self.store.read().classroom.course.is_empty() {
            return;
        }
        let control = self.clone();
        spawn_local(async move {
            match load::course().await {
                Ok(course) => control.store.dispatch(ClassroomMsg::Course(course)),
                Err(reason) => control.store.show_notice(&reason),
            }
        });
    }

    /// Loads a lesson and shows `step`, or only the introduction if that is `None`.
    fn fetch_lesson(&self, name: String, step: Option<String>) {
        self.store.dispatch(ClassroomMsg::AbandonCluster);
        self.store.dispatch(ClassroomMsg::View(ClassroomView::Loading));
        let (control, address) = (self.clone(), dom::url::fragment());
        spawn_local(async move {
            let lesson = load::lesson(&name).await;
            let recording = match &lesson {
                Ok(lesson) => load::recording(&name, lesson).await.map(Rc::new),
                Err(_) => None,
            };
            // The learner may have left in the meantime.
            if control.store.read().classroom.view == ClassroomView::Loading
                && dom::url::fragment() == address
            {
                control.store.dispatch(PinMsg::RecordingLoaded(recording));
                match (lesson, step) {
                    (Ok(lesson), Some(step)) => control.show_step(name, Rc::new(lesson), &step),
                    (Ok(lesson), None) => control.show_comparison(name, Rc::new(lesson)),
                    (Err(problems), _) => {
                        control
                            .store
                            .dispatch(ClassroomMsg::View(ClassroomView::LoadFailed(problems)));
                        control.engine.end_replay();
                    }
                }
            }
        });
    }

    fn show_comparison(&self, name: String, lesson: Rc<coracle_lessons::Lesson>) {
        self.store.dispatch(ClassroomMsg::View(ClassroomView::Comparison(
            OpenLesson::new(name, lesson, 0).into(),
        )));
        dom::after_rendering(|| dom::focus(HEADING_ID));
    }

    fn show_step(&self, name: String, lesson: Rc<coracle_lessons::Lesson>, step: &str) {
        if step == CHECK_STEP {
            return self.check_lesson(name, lesson);
        }
        if step == ENDING_STEP {
            return self.end_lesson(name, lesson);
        }
        let step = lesson.steps.iter().position(|it| it.id == step).unwrap_or(0);
        if self.director.open_lesson().is_none_or(|open| open.name != name) {
            // Showing a story's recorded stop does not start a new cluster, so end any running
            // scenario explicitly.
            self.store.dispatch(Msg::NewExperiment);
        }
        let is_back =
            self.director.open_lesson().is_some_and(|open| open.name == name && step < open.step);
        let task = lesson.steps[step].task.clone();
        self.store.dispatch(ClassroomMsg::View(ClassroomView::Lesson(
            OpenLesson::new(name, lesson, step).into(),
        )));
        let fragment = dom::url::fragment();
        let run = run_link::from_fragment(&fragment);
        if run_link::is_run(&fragment) && run.is_none() {
            self.store.show_notice(permalinks::BROKEN_LINK);
        }
        if task.stop.is_some() && run.is_none() {
            self.store.dispatch(ClassroomMsg::Step(step));
            return self.director.begin_stop(is_back);
        }
        self.begin_step(step, run);
        if let (Some((_, moves)), Some(_)) = (fragment.split_once("&moves="), task.challenge) {
            let moves = dom::url::decode(moves.split('&').next().unwrap_or_default());
            self.store.dispatch(ClassroomMsg::RunFromLink);
            self.director.replay(
                moves.split_terminator(',').take(MOVES_MAX).map(Into::into).collect(),
                false,
                true,
            );
        }
    }

    fn end_lesson(&self, name: String, lesson: Rc<coracle_lessons::Lesson>) {
        self.replace_cluster();
        self.engine.end_replay();
        if !dom::is_embedded() {
            self.fetch_course();
        }
        let last = lesson.steps.len() - 1;
        self.store.dispatch(ClassroomMsg::View(ClassroomView::Ending(
            OpenLesson::new(name, lesson, last).into(),
        )));
        dom::after_rendering(|| dom::focus(HEADING_ID));
    }

    /// Starts a step on a new cluster. If a link supplies a `run`, replays it and continues from
    /// its end.
    pub(super) fn begin_step(&self, step: usize, run: Option<String>) {
        dom::close_details();
        self.store.dispatch(Msg::NewExperiment);
        // Another step's command output does not apply to this one.
        self.store.dispatch(Msg::ClearRuns);
        self.store.dispatch(ClassroomMsg::Step(step));
        if run.is_some() {
            self.store.dispatch(ClassroomMsg::RunFromLink);
        }
        let (attempt, task) = {
            let state = self.store.read();
            let Some(open) = state.classroom.lesson() else { return };
            let task = match open.task().incident {
                Some(_) => play::with_seed(open.task(), incident::seed(open, run.as_deref())),
                None => open.task().clone(),
            };
            (state.classroom.attempt, task)
        };
        dom::after_rendering(|| {
            dom::focus(HEADING_ID);
            // Scroll to the top: the lesson's introduction precedes the first step's heading.
            dom::element(PANE_ID).inspect(|pane| pane.set_scroll_top(0));
        });
        match run {
            None if task.stop.is_some() => return self.director.begin_stop(false),
            None if task.challenge.is_some() => {
                return self.director.replay(Vec::new(), false, false);
            }
            _ => {}
        }
        let (control, cluster) =
            (self.clone(), ScriptCluster::new(&self.director, ScriptKind::Step));
        spawn_local(async move {
            let mut result = cluster.without_drawing(play::prepare(&cluster, &task)).await;
            let initial_state = match task.incident {
                Some(_) => cluster.state().await.ok().map(incident::initial_view),
                None => None,
            };
            let is_linked = run.is_some();
            if let (Some(experiment), Ok(engine)) = (run, cluster.engine()) {
                let loaded = engine.request(|id| Request::Load { id, experiment }).await;
                result = loaded.and(result);
            }
            if !cluster.is_current() {
                return;
            }
            if is_linked {
                // The replayed run starts with the step's setup commands. Hide them from the
                // terminal.
                let prepared = task.scene.iter().filter(|it| matches!(it, Instruction::Exec(_)));
                control.store.dispatch(Msg::DropOldestRuns(prepared.count()));
            }
            // Pause the cluster in exercises and discovery steps, which hide it and need the CPU
            // for their own clusters.
            let is_paused = is_linked || task.exercise.is_some() || task.discovery.is_some();
            control.playback.set_speed(if is_paused { Speed::Paused } else { Speed::Rate(1.0) });
            control.store.dispatch(ClassroomMsg::IncidentStart(initial_state));
            control.store.dispatch(ClassroomMsg::Prepared { attempt, result });
            control.engine.end_replay();
        });
    }

    /// Checks whether the learner has reached a goal. Called before each repaint.
    pub(crate) fn check_goals(&self) {
        // A rewound state may match the goal although the current state does not.
        if self.store.read().playback.is_rewound() {
            return;
        }
        self.query_goal_facts();
        let change = {
            let state = self.store.read();
            let classroom = &state.classroom;
            let check = |open: &OpenLesson| {
                open.check_progress(&state.view.lab, &state.runs, &classroom.goal_facts)
            };
            classroom.lesson().and_then(check)
        };
        let Some(change) = change else { return };
        self.store.dispatch(change);
        let open = self.store.read().classroom.lesson().cloned();
        if let Some(open) = open.filter(OpenLesson::is_done) {
            self.record_homework(&open, None);
            predictions::record(&open);
            if open.earns_credit() {
                self.credit_step(&open);
            }
            self.store.dispatch(Msg::RevealIncident);
        }
    }

    /// Records a solved step immediately, and its run once the engine has returned the link.
    pub(crate) fn credit_step(&self, open: &OpenLesson) {
        let (control, place) = (self.clone(), open.step_key());
        self.save_solved(vec![SolvedStep::new(&place, "")]);
        predictions::record(open);
        dom::notify_parent(&open.name, &open.step().id);
        let open = open.clone();
        spawn_local(async move {
            if let Ok(link) = control.engine.link(None).await {
                control.record_homework(&open, homework::submission(&open, &link));
                control.save_solved(vec![SolvedStep::new(&place, &link)]);
            }
        });
    }

    /// Queries the nodes for the next goal's conditions on keys, leases and watches.
    fn query_goal_facts(&self) {
        let (time, attempt, questions) = {
            let state = self.store.read();
            let questions = state.classroom.due_goal_queries(&state.view.lab);
            (state.view.lab.time, state.classroom.attempt, questions)
        };
        if questions.is_empty() {
            return;
        }
        self.store.dispatch(ClassroomMsg::FactsQueried(time));
        let cluster = ScriptCluster::new(&self.director, ScriptKind::Step);
        spawn_local(async move {
            // Ignore the error of an invalid query. "Check this lesson" reports it.
            let facts = NodeFacts::query(&cluster, time, questions).await.unwrap_or_default();
            cluster.director.store.dispatch(ClassroomMsg::Facts { attempt, facts });
        });
    }

    /// The step's script player, updated with the output of the learner's commands.
    fn player(&self) -> ScriptPlayer {
        let state = self.store.read();
        let Some(open) = state.classroom.lesson() else { return ScriptPlayer::default() };
        let mut player = open.player.clone();
        for run in commands_after(&state.runs, open.first_run) {
            player.capture_output(&run.output(false));
        }
        player
    }

    /// Runs the script of a lesson's button. If the previous button's effect is still playing in
    /// slow motion, fast-forwards through it first.
    pub(super) fn run_script(&self, instructions: Vec<Instruction>) {
        let (lab, is_slow) = {
            let state = self.store.read();
            (state.view.lab.clone(), state.playback.slow_rate.is_some())
        };
        if !is_slow {
            return self.execute_all(&lab, &instructions);
        }
        let (control, cluster) =
            (self.clone(), ScriptCluster::new(&self.director, ScriptKind::Step));
        self.engine.send(Request::CatchUp);
        spawn_local(async move {
            let response = control.engine.request_quietly(|id| Request::State { id }).await;
            if let (Ok(LabResponse::State(lab)), true) = (response, cluster.is_current()) {
                control.execute_all(&lab, &instructions);
            }
        });
    }

    fn execute_all(&self, lab: &Lab, instructions: &[Instruction]) {
        let player = self.player();
        for instruction in instructions {
            if let Err(reason) = self.execute(&player, lab, instruction) {
                self.store.show_notice(&reason);
            }
        }
    }

    fn execute(
        &self,
        player: &ScriptPlayer,
        lab: &Lab,
        instruction: &Instruction,
    ) -> Result<(), String> {
        match instruction {
            Instruction::Exec(command) => {
                let node =
                    command.node.as_ref().map(|name| player.resolve_node(lab, name)).transpose()?;
                self.cluster.exec(&player.expand_line(&command.line), node, &command.input);
            }
            Instruction::Act(text) => self.cluster.act(player.parse_action(lab, text)?),
            Instruction::Acts(texts) => {
                for text in texts {
                    self.cluster.act(player.parse_action(lab, text)?);
                }
            }
            Instruction::Stop(line) => {
                let runs = commands_after(&self.store.read().runs, 0);
                if let Some(run) = play::command_to_stop(&runs, line) {
                    self.driver.interrupt(run);
                }
            }
            Instruction::Run(millis) => self.fast_forward(*millis),
            // Do not fast-forward to the condition: the learner can watch the cluster reach it.
            Instruction::Until(_) => {}
        }
        Ok(())
    }

    /// Advances time by `millis` at full speed, then restores the previous speed.
    fn fast_forward(&self, millis: u32) {
        let control = self.clone();
        let (speed, attempt) = (self.store.read().playback.speed, self.store.read().attempt);
        spawn_local(async move {
            // If a later run has superseded this one, the later run restores the speed.
            let run =
                control.engine.request_quietly(|id| Request::Run { id, millis: millis.into() });
            if run.await.is_ok() && control.store.read().attempt == attempt {
                control.playback.set_speed(speed);
            }
        });
    }
}
