//! The learner's actions, which send requests to the engine and change the state.

use std::rc::Rc;

use coracle_lab::protocol::{Answer, Lab, Request, Settings, Speed, StorageKind};
use coracle_lessons::play::challenge::MOVES_MAX;
use coracle_lessons::play::goals::Ran;
use coracle_lessons::play::{self, Facts, Laboratory, Player, moment};
use coracle_lessons::script::Instruction;
use yew::platform::spawn_local;
use yew::{Callback, hook};

use super::check::CHECK;
use super::ending::END;
use super::{homework, incident, predictions};
use crate::client::Engine;
use crate::control::{
    Bench, ClusterControl, Controller, Director, Driver, PlaybackControl, Script, Store,
    use_controller,
};
use crate::dom;
use crate::library::load::{self, Place};
use crate::library::record::{self, Solved};
use crate::state::Msg;
use crate::state::classroom::{Change, Open, View};
use crate::state::playback::held::Hold;
use crate::state::typed::typed;
use crate::words::moments;

/// The lesson whose introduction compares etcd with other stores.
pub(super) const COMPARED: &str = "others";
pub(super) const HEADING: &str = "classroom-heading";
/// The part of a lesson that scrolls.
pub(super) const PANE: &str = "lesson-pane";

/// The learner's navigation, goals and progress. Components get it from [`use_classroom`].
#[derive(Clone)]
pub(crate) struct ClassroomControl {
    pub(super) store: Store,
    pub(super) engine: Engine,
    pub(super) driver: Rc<Driver>,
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

    /// A callback for an event whose content does not matter.
    pub(super) fn on<E>(&self, action: impl Fn(&ClassroomControl) + 'static) -> Callback<E> {
        let control = self.clone();
        Callback::from(move |_| action(&control))
    }

    pub(super) fn on_begin<E>(&self, step: usize) -> Callback<E> {
        self.on(move |it| it.begin_step(step, None))
    }

    /// Continues everything that waits for a state of the cluster or the page.
    pub(crate) fn react(&self) {
        self.cluster.advance_preset();
        let won = self.store.read().classroom.won.clone();
        if let Some(open) = won {
            self.store.dispatch(Change::Won(None));
            self.credit(&open);
        }
        self.look_for_goals();
        self.note_attempt();
        self.advance_tour();
        self.director.catch_up_for_laboratory();
        self.playback.resume_after_message();
    }

    /// Selects the view of the first drawing. The default, the whole laboratory, would take long to
    /// draw, and would be visible until [`ClassroomControl::follow_address`] replaces it.
    pub(crate) fn choose_first_view(&self) {
        self.store.dispatch(Change::View(match Place::now() {
            Place::Laboratory => View::Closed,
            Place::Tour => View::Tour,
            Place::Course => View::Course,
            Place::Teach => View::Teach,
            _ => View::Loading,
        }));
    }

    /// Shows the content that the page's address selects, now and after each change.
    pub(crate) fn follow_address(&self) -> dom::Listener {
        self.store.dispatch(Change::Done(record::stored()));
        let place = Place::now();
        if matches!(place, Place::Lesson { .. }) {
            // In this case, the page has not opened the visitor's own disks (`www/boot.js`).
            self.store.dispatch(Change::Borrowed);
        }
        self.go(place);
        let control = self.clone();
        dom::address::on_fragment(move || control.go(Place::now()))
    }

    fn go(&self, place: Place) {
        if !matches!(place, Place::Lesson { .. } | Place::Laboratory) {
            self.leave_lesson();
        }
        match place {
            Place::Laboratory => self.leave(),
            Place::Tour => {
                self.store.dispatch(Change::View(View::Tour));
                self.fetch_course();
            }
            Place::Course => {
                self.store.dispatch(Change::View(View::Course));
                self.fetch_course();
            }
            Place::Teach => {
                self.store.dispatch(Change::View(View::Teach));
                // The link to this view is at the end of the course.
                dom::window().scroll_to_with_x_and_y(0.0, 0.0);
                dom::after_rendering(|| dom::focus(HEADING));
            }
            Place::Comparison => self.fetch_lesson(COMPARED.to_owned(), None),
            Place::Server => {
                self.store.dispatch(Change::View(View::Server));
                dom::after_rendering(|| dom::focus(HEADING));
            }
            Place::Lesson { name, step } if name.is_empty() => {
                let file = self.store.read().classroom.file.clone();
                match file {
                    Some(Ok(lesson)) => self.show(name, lesson, &step),
                    Some(Err(problems)) => {
                        self.store.dispatch(Change::View(View::Trouble(problems)))
                    }
                    // The page was reloaded, and no longer has the file.
                    None => {
                        self.go(Place::Course);
                        self.store.notice(crate::words::classroom::FILE_GONE);
                    }
                }
            }
            Place::Lesson { name, step } => {
                let open = self.store.read().classroom.lesson_or_ending().cloned();
                match open.filter(|open| open.name == name) {
                    Some(open) => self.show(open.name, open.lesson, &step),
                    None => self.fetch_lesson(name, Some(step)),
                }
            }
        }
    }

    /// Replaces the cluster of a lesson, which may be broken on purpose, with a new one.
    pub(super) fn leave_lesson(&self) {
        let view = self.store.read().classroom.view.clone();
        if matches!(view, View::Lesson(_) | View::Ending(_) | View::Check(_)) {
            self.replace_cluster(Speed::Rate(1.0));
        }
    }

    fn replace_cluster(&self, speed: Speed) {
        self.store.dispatch(Change::Left);
        self.store.dispatch(Msg::Restarted);
        self.store.dispatch(Msg::ClearRuns);
        let settings = Settings { storage: StorageKind::Memory, ..Settings::default() };
        self.engine.send(Request::Start { settings });
        self.playback.speed(speed);
    }

    /// Returns to the visitor's own cluster, which the lesson has not changed.
    fn leave(&self) {
        let is_borrowed = self.store.read().classroom.is_borrowed;
        self.store.dispatch(Change::View(View::Closed));
        if is_borrowed {
            dom::reload();
        }
    }

    fn fetch_course(&self) {
        if !self.store.read().classroom.course.is_empty() {
            return;
        }
        let control = self.clone();
        spawn_local(async move {
            match load::course().await {
                Ok(course) => control.store.dispatch(Change::Course(course)),
                Err(reason) => control.store.notice(&reason),
            }
        });
    }

    /// Loads a lesson and shows this step, or without one only the introduction.
    fn fetch_lesson(&self, name: String, step: Option<String>) {
        self.store.dispatch(Change::Left);
        self.store.dispatch(Change::View(View::Loading));
        let (control, address) = (self.clone(), dom::address::fragment());
        spawn_local(async move {
            let lesson = load::lesson(&name).await;
            let recording = match &lesson {
                Ok(lesson) => load::recording(&name, lesson).await.map(Rc::new),
                Err(_) => None,
            };
            // The learner may have left in the meantime.
            if control.store.read().classroom.view == View::Loading
                && dom::address::fragment() == address
            {
                control.store.dispatch(Hold::Loaded(recording));
                match (lesson, step) {
                    (Ok(lesson), Some(step)) => control.show(name, Rc::new(lesson), &step),
                    (Ok(lesson), None) => control.introduce(name, Rc::new(lesson)),
                    (Err(problems), _) => {
                        control.store.dispatch(Change::View(View::Trouble(problems)));
                        control.engine.end_replay();
                    }
                }
            }
        });
    }

    fn introduce(&self, name: String, lesson: Rc<coracle_lessons::Lesson>) {
        self.store.dispatch(Change::View(View::Comparison(Open::new(name, lesson, 0).into())));
        dom::after_rendering(|| dom::focus(HEADING));
    }

    /// Opens a lesson from a file. It gets an address of its own, so that links and the browser's
    /// Back button lead away from it.
    pub(super) fn open_file(&self, markdown: String) {
        let control = self.clone();
        spawn_local(async move {
            control.store.dispatch(Change::File(load::read(&markdown).await.map(Rc::new)));
            match dom::address::fragment() == load::link("", "") {
                true => control.go(Place::now()),
                false => dom::address::go(&load::link("", "")),
            }
        });
    }

    fn show(&self, name: String, lesson: Rc<coracle_lessons::Lesson>, step: &str) {
        if step == CHECK {
            return self.check_lesson(name, lesson);
        }
        if step == END {
            return self.end_lesson(name, lesson);
        }
        let step = lesson.steps.iter().position(|it| it.id == step).unwrap_or(0);
        if self.director.open().is_none_or(|open| open.name != name) {
            // A recorded stop starts no cluster, which would end a scenario of the laboratory.
            self.store.dispatch(Msg::Restarted);
        }
        let is_back =
            self.director.open().is_some_and(|open| open.name == name && step < open.step);
        let task = lesson.steps[step].task.clone();
        self.store.dispatch(Change::View(View::Lesson(Open::new(name, lesson, step).into())));
        let fragment = dom::address::fragment();
        let run = moment::from_fragment(&fragment);
        if moment::is_run(&fragment) && run.is_none() {
            self.store.notice(moments::BROKEN);
        }
        if task.stop.is_some() && run.is_none() {
            self.store.dispatch(Change::Step(step));
            return self.director.begin_stop(is_back);
        }
        self.begin_step(step, run);
        if let (Some((_, moves)), Some(_)) = (fragment.split_once("&moves="), task.challenge) {
            let moves = dom::address::decode(moves.split('&').next().unwrap_or_default());
            self.store.dispatch(Change::Linked);
            self.director.replay(
                moves.split_terminator(',').take(MOVES_MAX).map(Into::into).collect(),
                false,
                true,
            );
        }
    }

    fn end_lesson(&self, name: String, lesson: Rc<coracle_lessons::Lesson>) {
        self.store.dispatch(Change::Borrowed);
        self.replace_cluster(Speed::Paused);
        self.engine.end_replay();
        if !dom::is_embedded() {
            self.fetch_course();
        }
        let last = lesson.steps.len() - 1;
        self.store.dispatch(Change::View(View::Ending(Open::new(name, lesson, last).into())));
        dom::after_rendering(|| dom::focus(HEADING));
    }

    /// Begins a step with a new cluster. With the `run` of a link, continues from its end.
    pub(super) fn begin_step(&self, step: usize, run: Option<String>) {
        dom::close_details();
        self.store.dispatch(Msg::Restarted);
        // What the commands of another step printed is not true here.
        self.store.dispatch(Msg::ClearRuns);
        self.store.dispatch(Change::Step(step));
        if run.is_some() {
            self.store.dispatch(Change::Linked);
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
            dom::focus(HEADING);
            // A lesson's introduction stands before the heading of its first step.
            dom::element(PANE).inspect(|pane| pane.set_scroll_top(0));
        });
        match run {
            None if task.stop.is_some() => return self.director.begin_stop(false),
            None if task.challenge.is_some() => {
                return self.director.replay(Vec::new(), false, false);
            }
            _ => {}
        }
        let (control, cluster) = (self.clone(), Bench::new(&self.director, Script::Step));
        spawn_local(async move {
            let mut result = play::prepare(&cluster, &task).await;
            let found = match task.incident {
                Some(_) => cluster.state().await.ok().map(incident::as_found),
                None => None,
            };
            let is_linked = run.is_some();
            if let (Some(experiment), Ok(engine)) = (run, cluster.engine()) {
                let loaded = engine.ask(|id| Request::Load { id, experiment }).await;
                result = loaded.and(result);
            }
            if !cluster.is_current() {
                return;
            }
            if is_linked {
                // The run begins with the commands of the preparation.
                let prepared = task.scene.iter().filter(|it| matches!(it, Instruction::Exec(_)));
                control.store.dispatch(Msg::ForgetRuns(prepared.count()));
            }
            // Exercises and discovery steps hide this cluster, and need the CPU for their own.
            let is_paused = is_linked || task.exercise.is_some() || task.discovery.is_some();
            control.playback.speed(if is_paused { Speed::Paused } else { Speed::Rate(1.0) });
            control.store.dispatch(Change::Found(found));
            control.store.dispatch(Change::Prepared { attempt, result });
            control.engine.end_replay();
        });
    }

    /// Checks whether the learner has reached a goal. It is called before each repaint.
    pub(crate) fn look_for_goals(&self) {
        // An earlier moment may match the goal although the cluster itself has not reached it.
        if self.store.read().playback.is_looking_back() {
            return;
        }
        self.look_for_facts();
        let change = {
            let state = self.store.read();
            let classroom = &state.classroom;
            let look = |open: &Open| open.look(&state.view.lab, &state.runs, &classroom.facts);
            classroom.lesson().and_then(look)
        };
        let Some(change) = change else { return };
        self.store.dispatch(change);
        let open = self.store.read().classroom.lesson().cloned();
        if let Some(open) = open.filter(Open::is_done) {
            self.note_homework(&open, None);
            predictions::note(&open);
            if open.earns_credit() {
                self.credit(&open);
            }
            self.store.dispatch(Msg::Reveal);
        }
    }

    /// Records a solved step at once, and its run as soon as the engine has answered.
    pub(crate) fn credit(&self, open: &Open) {
        let (control, place) = (self.clone(), open.place());
        self.keep(vec![Solved::new(&place, "")]);
        predictions::note(open);
        dom::tell_frame(&open.name, &open.step().id);
        let open = open.clone();
        spawn_local(async move {
            if let Ok(link) = control.engine.link(None).await {
                control.note_homework(&open, homework::answer(&open, &link));
                control.keep(vec![Solved::new(&place, &link)]);
            }
        });
    }

    /// Asks the nodes about the conditions of the next goal on keys, leases and watches.
    fn look_for_facts(&self) {
        let (time, attempt, questions) = {
            let state = self.store.read();
            let questions = state.classroom.questions(&state.view.lab);
            (state.view.lab.time, state.classroom.attempt, questions)
        };
        if questions.is_empty() {
            return;
        }
        self.store.dispatch(Change::Asked(time));
        let cluster = Bench::new(&self.director, Script::Step);
        spawn_local(async move {
            // An invalid question has no answer, and "Check this lesson" names it.
            let facts = Facts::ask(&cluster, time, questions).await.unwrap_or_default();
            cluster.director.store.dispatch(Change::Facts { attempt, facts });
        });
    }

    /// The player of scripts, which knows the output of the learner's commands.
    fn player(&self) -> Player {
        let state = self.store.read();
        let Some(open) = state.classroom.lesson() else { return Player::default() };
        let mut player = open.player.clone();
        for run in typed(&state.runs, open.first_run) {
            player.hear(&run.printed(false));
        }
        player
    }

    /// Runs the script of a button in a lesson. If the effect of the button before it is still
    /// shown in slow motion, that ends first.
    pub(super) fn carry_out(&self, instructions: Vec<Instruction>) {
        let (lab, is_slow) = {
            let state = self.store.read();
            (state.view.lab.clone(), state.playback.slow_rate.is_some())
        };
        if !is_slow {
            return self.instruct_all(&lab, &instructions);
        }
        let (control, cluster) = (self.clone(), Bench::new(&self.director, Script::Step));
        self.engine.send(Request::CatchUp);
        spawn_local(async move {
            let answer = control.engine.ask_quietly(|id| Request::State { id }).await;
            if let (Ok(Answer::State(lab)), true) = (answer, cluster.is_current()) {
                control.instruct_all(&lab, &instructions);
            }
        });
    }

    fn instruct_all(&self, lab: &Lab, instructions: &[Instruction]) {
        let player = self.player();
        for instruction in instructions {
            if let Err(reason) = self.instruct(&player, lab, instruction) {
                self.store.notice(&reason);
            }
        }
    }

    fn instruct(
        &self,
        player: &Player,
        lab: &Lab,
        instruction: &Instruction,
    ) -> Result<(), String> {
        match instruction {
            Instruction::Exec(command) => {
                let node = command.node.as_ref().map(|name| player.find(lab, name)).transpose()?;
                self.cluster.exec(&player.line(&command.line), node, &command.input);
            }
            Instruction::Act(text) => self.cluster.act(player.action(lab, text)?),
            Instruction::Acts(texts) => {
                for text in texts {
                    self.cluster.act(player.action(lab, text)?);
                }
            }
            Instruction::Stop(line) => {
                let runs = typed(&self.store.read().runs, 0);
                if let Some(run) = play::to_stop(&runs, line) {
                    self.driver.interrupt(run);
                }
            }
            Instruction::Run(millis) => self.pass(*millis),
            // The learner can watch it happen.
            Instruction::Until(_) => {}
        }
        Ok(())
    }

    /// Advances time at full speed by this duration, and then continues at the former speed.
    fn pass(&self, millis: u32) {
        let control = self.clone();
        let (speed, attempt) = (self.store.read().playback.speed, self.store.read().attempt);
        spawn_local(async move {
            // If another run has replaced this one, that one restores the speed.
            let run = control.engine.ask_quietly(|id| Request::Run { id, millis: millis.into() });
            if run.await.is_ok() && control.store.read().attempt == attempt {
                control.playback.speed(speed);
            }
        });
    }
}
