//! The visitor's actions, which send requests to the engine and change the state.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{
    Action, Answer, Lab, Nanos, Network, NodeNumber, Report, Request, Settings, SlowMotion, Speed,
    Step, StorageKind, StorageReason,
};
use futures_channel::oneshot;
use yew::Callback;
use yew::platform::spawn_local;

use super::director::Phase;
use super::stops::Postponed;
use super::store::Store;
use crate::client::Engine;
use crate::cluster_view::components::popover::{self, POPOVER};
use crate::cluster_view::keys::Command;
use crate::cluster_view::live::Live;
use crate::components::terminal;
use crate::dom::{self, address, layout};
use crate::laboratory::forms::Operation;
use crate::laboratory::side_panel::DETAILS;
use crate::state::classroom::Change;
use crate::state::playback::speed;
use crate::state::presets::{Playing, Preset};
use crate::state::scenarios::{Play, Scenario};
use crate::state::workspace::{self, Details};
use crate::state::{Beginning, Msg, Popover, Selection, moment};
use crate::words::engine::DISKS_GONE;
use crate::words::labels::experiment::NO_DOWNLOAD;
use crate::words::labels::keys as text;
use crate::words::labels::stage::STOPPED;
use crate::words::{moments, scenarios, situation, timeline};

/// How long a notice stays.
const NOTICE_MS: u32 = 7_000;
/// The browser stores this name once a cluster has saved its disks, so that their loss is noticed.
const HAS_DISKS: &str = "coracle-disks";
/// What an address says that has a scenario played; its name follows.
pub(crate) const SCENARIO: &str = "#scenario=";

/// What a visitor can do. Components get it from `use_controller`.
#[derive(Clone)]
pub struct Controller {
    pub store: Store,
    engine: Engine,
    /// The scenario that stands at a stop; none while it is on the way to one.
    pub(super) scenario: Rc<RefCell<Option<Play>>>,
    /// Dropping a sender ends its [`Controller::rest`].
    pub(crate) rests: Rc<RefCell<Vec<oneshot::Sender<()>>>>,
    pub(crate) postponed: Rc<RefCell<Vec<Postponed>>>,
    /// In the console, it receives the actions instead of the engine.
    on_action: Option<Callback<(Controller, Action)>>,
}

impl PartialEq for Controller {
    fn eq(&self, other: &Controller) -> bool {
        self.store.is(&other.store)
    }
}

impl Controller {
    /// Starts the engine.
    pub(crate) fn new() -> Controller {
        let store = Store::default();
        store.dispatch_all(environment());
        let (reported, is_noted) = (store.clone(), std::cell::Cell::new(false));
        let engine = Engine::start(move |reports| {
            let before = reported.read().notices.last().map(|notice| notice.number);
            for report in &reports {
                if *report == Report::Storage(StorageReason::Empty)
                    && dom::stored(HAS_DISKS).is_some_and(|it| it == "1")
                {
                    dom::store(HAS_DISKS, "");
                    reported.dispatch(Msg::Warning(DISKS_GONE.into()));
                }
                if let Report::File { name, data, .. } = report
                    && !reported.read().classroom.plays_script()
                    && dom::download(name, data).is_err()
                {
                    reported.dispatch(Msg::Notice(NO_DOWNLOAD.into()));
                }
            }
            let now = dom::now();
            let messages = reports.into_iter().map(|report| Msg::Reported(report, now));
            reported.dispatch_all(messages);
            if !is_noted.get() && has_saved_disks(&reported.read()) {
                is_noted.set(true);
                dom::store(HAS_DISKS, "1");
            }
            expire_notice(&reported, before);
        });
        let (scenario, rests) = Default::default();
        let control = Controller {
            store,
            engine,
            scenario,
            rests,
            postponed: Rc::default(),
            on_action: None,
        };
        crate::api::install(&control);
        control
    }

    /// A visitor of the console, which has no engine and no `window.coracle`.
    pub fn of_console(on_action: Callback<(Controller, Action)>) -> Controller {
        let store = Store::default();
        store.dispatch(Msg::Theme(dom::stored_theme()));
        let engine = Engine::new(drop);
        let (scenario, rests) = Default::default();
        Controller {
            store,
            engine,
            scenario,
            rests,
            postponed: Rc::default(),
            on_action: Some(on_action),
        }
    }

    /// Returns to the state after loading. The cluster keeps running.
    pub(crate) fn reset(&self) {
        self.scenario.take();
        self.postponed.take();
        self.store.dispatch_all([Msg::Reset].into_iter().chain(environment()));
        self.choose_first_view();
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Shows a new state of the console's cluster.
    pub fn show_live(&self, lab: Lab, live: Live) {
        self.dispatch(Msg::Live(Box::new((lab, live))));
    }

    pub(crate) fn dispatch(&self, msg: Msg) {
        self.store.dispatch(msg);
    }

    pub(crate) fn arrange(&self, change: workspace::Change) {
        self.dispatch(Msg::Workspace(change));
    }

    /// A callback for an event whose content does not matter.
    pub(crate) fn on<E>(&self, action: impl Fn(&Controller) + 'static) -> Callback<E> {
        let control = self.clone();
        Callback::from(move |_| action(&control))
    }

    pub(crate) fn on_act<E>(&self, action: Action) -> Callback<E> {
        self.on(move |control| control.act(action.clone()))
    }

    /// Sends a request to the engine, unless it has ended.
    fn send(&self, request: Request) {
        if self.store.read().fatal.is_some() {
            self.notice(STOPPED);
        } else if !self.refuses_in_past() {
            self.engine.send(request);
        }
    }

    /// Returns whether an earlier moment is shown. It cannot be changed, which a notice explains.
    /// The picture of an incident's cause gives way to the present instead.
    pub(crate) fn refuses_in_past(&self) -> bool {
        if self.store.read().is_revealing() {
            self.dispatch(Msg::LookBack(None));
        }
        let is_past = self.store.read().is_looking_back();
        if is_past {
            self.notice(timeline::CHOOSE);
        }
        is_past
    }

    pub fn act(&self, action: Action) {
        if let Some(on_action) = &self.on_action {
            self.close_popover();
            return on_action.emit((self.clone(), action));
        }
        let later = action.clone();
        if self.postpones(|it| it.act(later)) || !self.may_interfere(Some(&action)) {
            return self.close_popover();
        }
        if matches!(action, Action::Heal(_)) {
            let beyond_repair = situation::lost_disks(&self.store.read().lab);
            if let Some(sentence) = beyond_repair {
                self.notice(&sentence);
            }
        }
        // The popover of a message has the button with which time continues.
        if !matches!(action, Action::DropMessage(_) | Action::DelayMessage(..)) {
            self.close_popover();
        }
        let id = self.engine.next_id();
        self.send(Request::Act { id, action });
    }

    /// Closes the popover. If it has the focus, the selected element gets it.
    pub(crate) fn close_popover(&self) {
        self.return_focus(&format!("#{POPOVER} *, #panel-inspect"));
        self.dispatch(Msg::Popover(Popover::Closed));
    }

    /// Moves the focus from an element that matches to the selected element, if both exist.
    pub(crate) fn return_focus(&self, from: &str) -> bool {
        let selector = self.store.read().selection.as_ref().and_then(popover::selector);
        let element = selector.filter(|_| dom::is_at(from)).and_then(|it| layout::find(&it));
        element.inspect(dom::focus_element).is_some()
    }

    /// Answers several queries at the same moment.
    pub(crate) async fn looks(&self, looks: &[Look]) -> Vec<Result<Seen, String>> {
        self.engine.looks(looks).await
    }

    pub(crate) fn speed(&self, speed: Speed) {
        if speed != Speed::Paused {
            if self.postpones(move |it| it.speed(speed)) {
                return;
            }
            // Returns from an earlier moment to the present, because time continues there.
            self.dispatch(Msg::LookBack(None));
            let is_stopped = self.store.read().classroom.phase() == Phase::Stopped;
            if is_stopped && !self.may_interfere(None) {
                return;
            }
        }
        self.dispatch(Msg::Speed(speed));
        self.send(Request::Speed(speed));
    }

    pub(crate) fn pause(&self) {
        if self.store.read().speed != Speed::Paused {
            self.speed(Speed::Paused);
        }
    }

    pub(crate) fn toggle_pause(&self) {
        let (present, resume) = {
            let state = self.store.read();
            (state.speed, state.resume)
        };
        self.speed(if present == Speed::Paused { resume } else { Speed::Paused });
    }

    pub(crate) fn step(&self, step: Step) {
        if self.postpones(move |it| it.step(step)) {
            return;
        }
        if self.store.read().is_looking_back() {
            return self.step_in_record(false);
        }
        self.pause();
        self.send(Request::Step(step));
    }

    /// Shows an earlier moment, and pauses time.
    pub(crate) fn look_back(&self, time: Nanos) {
        self.pause();
        self.dispatch(Msg::LookBack(Some(time)));
    }

    /// Shows the moment at a place of the timeline. It never replays the run, which takes seconds.
    pub(crate) fn seek(&self, time: Nanos) {
        /// After a run at full speed, the site's own snapshots are further apart than this.
        const GAP_MAX: Nanos = 250_000_000;
        self.pause();
        let snapshot = self.store.read().past.at(time);
        if snapshot.is_some_and(|it| time.abs_diff(it.lab.time) <= GAP_MAX) {
            return self.store.dispatch_all([Msg::LookBack(Some(time)), Msg::Sought(time)]);
        }
        self.dispatch(Msg::Sought(time));
        let control = self.clone();
        spawn_local(async move {
            let shown = match control.looks(&[Look::Moment(time)]).await.pop() {
                Some(Ok(Seen::Moment(moment))) => Msg::Moment(moment),
                _ => Msg::LookBack(Some(time)),
            };
            if control.store.read().sought == Some(time) {
                control.store.dispatch_all([shown, Msg::Sought(time)]);
            }
        });
    }

    /// Shows the previous or the next event of the record. After the last event, the present is
    /// shown.
    pub(crate) fn step_in_record(&self, is_back: bool) {
        let next = {
            let state = self.store.read();
            state.past.event_beside(state.lab.time, is_back)
        };
        match next {
            Some(time) => self.look_back(time),
            None if is_back => {}
            None => self.dispatch(Msg::LookBack(None)),
        }
    }

    /// Continues the run from the earlier moment that is shown.
    pub(crate) fn continue_from_here(&self) {
        let until = self.store.read().lab.time;
        if !self.may_interfere(None) {
            return;
        }
        self.dispatch(Msg::Restarted);
        self.dispatch(Msg::ClearRuns);
        let id = self.engine.next_id();
        self.engine.send(Request::GoBack { id, until });
    }

    pub(crate) fn take_over(&self) {
        self.dispatch(Msg::Restarted);
        self.engine.send(Request::TakeOver);
    }

    /// Runs a command line of etcdctl with `typed` as its standard input.
    pub(crate) fn exec(&self, line: &str, node: Option<NodeNumber>, typed: &[String]) -> u64 {
        let later = {
            let line = line.to_owned();
            let typed = typed.to_vec();
            move |it: &Controller| _ = it.exec(&line, node, &typed)
        };
        match !self.postpones(later) && self.may_interfere(None) {
            true => self.begin_command(line, node, typed),
            false => self.engine.next_id(),
        }
    }

    /// The same for a command of a script, which does not disturb a story or a challenge.
    pub(crate) fn begin_command(
        &self,
        line: &str,
        node: Option<NodeNumber>,
        typed: &[String],
    ) -> u64 {
        let id = self.engine.next_id();
        if self.refuses_in_past() {
            return id;
        }
        let line = line.trim();
        let line = line.strip_prefix("etcdctl ").unwrap_or(line).to_string();
        self.dispatch(Msg::Began { id, line: line.clone(), node });
        self.engine.mark_typed();
        if self.store.read().held.is_none() {
            self.close_popover();
        }
        if self.store.read().slow_motion() != SlowMotion::Off {
            self.engine.send(Request::CatchUp);
        }
        self.engine.send(Request::Exec { id, line, node, input: None, advance: false });
        for line in typed {
            self.input(id, Some(line.clone()));
        }
        id
    }

    /// Sends a line, or the end of the input, to a running command.
    pub(crate) fn input(&self, id: u64, line: Option<String>) {
        if self.refuses_in_past() {
            return;
        }
        let text = line.as_ref().map_or_else(|| "^D\n".into(), |line| format!("{line}\n"));
        self.dispatch(Msg::Typed { id, text });
        self.engine.send(Request::Input { id, line });
    }

    pub(crate) fn interrupt(&self, id: u64) {
        if self.refuses_in_past() {
            return;
        }
        self.dispatch(Msg::Typed { id, text: "^C\n".into() });
        self.engine.send(Request::Interrupt { id });
    }

    /// Begins another experiment. If this deletes data, asks for consent first.
    pub(crate) fn begin_if_allowed(&self, beginning: Beginning) {
        if !self.may_interfere(None) {
            return;
        }
        let has_data = self.store.read().has_data();
        match has_data {
            true => self.dispatch(Msg::Ask(Some(beginning))),
            false => self.begin(beginning),
        }
    }

    pub(crate) fn begin(&self, beginning: Beginning) {
        match beginning {
            Beginning::New { seed, nodes, storage } => self.restart(seed, nodes, storage),
            Beginning::Saved(text) => self.load(text),
        }
    }

    /// Begins an experiment with this number of nodes and this kind of disk. The network's settings
    /// do not change.
    fn restart(&self, seed: u64, nodes: NodeNumber, storage: StorageKind) {
        let network = {
            let state = self.store.read();
            if state.is_alive { state.lab.network } else { Network::default() }
        };
        self.dispatch(Msg::Restarted);
        let settings = Settings { seed, nodes, network, storage, ..Settings::default() };
        self.engine.send(Request::Start { settings });
        // The visitor may have interrupted the replay of a link.
        self.engine.end_replay();
        let resume = self.store.read().resume;
        self.speed(resume);
    }

    pub(crate) fn save(&self) {
        let control = self.clone();
        spawn_local(async move {
            let answer = control.engine.ask(|id| Request::Save { id }).await;
            let seed = control.store.read().lab.seed;
            match answer {
                Ok(Answer::Text(text)) => {
                    if dom::download(&format!("coracle-{seed}.json"), text.as_bytes()).is_err() {
                        control.notice(NO_DOWNLOAD);
                    }
                }
                Ok(_) => {}
                Err(sentence) => control.notice(&sentence),
            }
        });
    }

    fn load(&self, experiment: String) {
        self.dispatch(Msg::Restarted);
        self.dispatch(Msg::Speed(Speed::Paused));
        self.dispatch(Msg::Classroom(Change::Linked));
        let (control, attempt) = (self.clone(), self.store.read().attempt);
        spawn_local(async move {
            // The page shows the error.
            let _ = control.engine.ask(|id| Request::Load { id, experiment }).await;
            if control.store.read().attempt == attempt {
                control.engine.end_replay();
            }
        });
    }

    /// Copies a link to the moment that is shown, and shows it as the page's address.
    pub(crate) fn copy_link(&self) {
        if self.postpones(Controller::copy_link) {
            return;
        }
        let until = {
            let state = self.store.read();
            state.is_looking_back().then_some(state.lab.time)
        };
        let copied = if until.is_some() { moments::COPIED_IN_PAST } else { moments::COPIED };
        let control = self.clone();
        spawn_local(async move {
            // The page shows the error.
            if let Ok(link) = control.engine.link(until).await {
                address::push(&link);
                let is_copied = address::copy(&link).await;
                control.notice(if is_copied { copied } else { moments::IN_ADDRESS });
            }
        });
    }

    /// Repeats the run or plays the scenario in the page's address, if there is one. The visitor's
    /// own cluster is not changed, and returns when the address contains neither.
    pub(crate) fn open_link(&self, is_first: bool) {
        let fragment = address::fragment();
        if moment::is_run(&fragment) && !is_first {
            crate::api::await_replay(&self.engine);
        } else if !is_first {
            self.engine.end_replay();
        }
        // A lesson starts its own cluster, and repeats the run itself.
        if names_lesson(&fragment) {
            return;
        }
        if let Some(id) = fragment.strip_prefix(SCENARIO) {
            return match Scenario::find(id) {
                Some(scenario) => self.begin_scenario(scenario),
                None => self.notice(scenarios::NO_SCENARIO),
            };
        }
        let is_shown = self.store.read().is_linked;
        if !moment::is_run(&fragment) {
            if is_shown && !is_first && !fragment.contains("lesson=") {
                dom::reload();
            }
            return;
        }
        // A visitor who has copied a link and reloads the page wants to continue with the own
        // cluster.
        if is_first && address::is_own() {
            return self.engine.end_replay();
        }
        let Some(run) = moment::from_fragment(&fragment) else {
            self.engine.end_replay();
            return self.notice(moments::BROKEN);
        };
        let settings = Settings { storage: StorageKind::Memory, ..Settings::default() };
        self.engine.send(Request::Start { settings });
        self.dispatch(Msg::ClearRuns);
        self.load(run);
        self.dispatch(Msg::Linked);
    }

    pub fn notice(&self, sentence: &str) {
        let before = self.store.read().notices.last().map(|notice| notice.number);
        self.dispatch(Msg::Notice(sentence.into()));
        expire_notice(&self.store, before);
    }

    pub(crate) fn play(&self, preset: Option<Preset>) {
        let playing = preset.map(|preset| Playing::new(preset, &self.store.read().lab));
        self.dispatch(Msg::Playing(playing));
    }

    /// Continues the current scenario. It is called before each repaint.
    pub(crate) fn advance_preset(&self) {
        let (playing, actions) = {
            let state = self.store.read();
            if state.is_looking_back() {
                return;
            }
            let Some(mut playing) = state.playing.clone() else { return };
            let actions = playing.advance(&state.lab);
            (playing, actions)
        };
        if self.store.read().playing.as_ref() == Some(&playing) {
            return;
        }
        let is_over = playing.is_over();
        self.dispatch(Msg::Playing(Some(playing).filter(|_| !is_over)));
        for action in actions {
            self.act(action);
        }
    }

    pub fn select(&self, selection: Option<Selection>) {
        self.dispatch(Msg::Select(selection));
    }

    /// Selects an element for a visitor who uses the keyboard, whose next Tab reaches its actions.
    pub(crate) fn open_actions(&self, selection: Selection) {
        self.dispatch(Msg::SelectByKey(selection));
        self.focus_actions();
    }

    fn focus_actions(&self) {
        let has_popover = self.store.read().popover != Popover::Closed;
        dom::after_rendering(move || {
            dom::focus(if has_popover { "panel-inspect" } else { DETAILS })
        });
    }

    /// Opens the form of an operation in the side panel.
    pub(crate) fn open_form(&self, operation: Operation) {
        self.dispatch(Msg::Select(None));
        self.arrange(workspace::Change::Details(Some(Details::Form(operation))));
        dom::after_rendering(move || dom::focus(&operation.first_field()));
    }

    /// Selects a message, and pauses time.
    pub(crate) fn select_message(&self, id: u64) {
        if self.postpones(move |it| it.select_message(id)) {
            return;
        }
        let is_running = self.store.read().now(0.0).rate > 0.0;
        self.pause();
        self.dispatch(Msg::SelectMessage(id));
        if is_running {
            self.dispatch(Msg::PausedForMessage);
        }
    }

    /// Advances time until a message has arrived, and its receiver has had time for two syncs.
    pub(crate) fn deliver(&self, message: u64) {
        let left = {
            let state = self.store.read();
            let Some(flight) = state.flights.get(message) else { return };
            let sync_us = state.node(flight.to).map_or(0, |node| u64::from(node.disk_latency_us));
            flight.arrives.saturating_sub(state.lab.time) + 2_000 * sync_us + 1
        };
        if self.may_interfere(None) {
            self.send(Request::Run { id: self.engine.next_id(), millis: left as f64 / 1e6 });
        }
    }

    /// Ends the pause for a message whose card has closed. It is called before each repaint,
    /// because many actions close the card.
    pub(crate) fn resume_after_message(&self) {
        let speed = self.store.read().speed_after_message();
        if let Some(speed) = speed {
            self.speed(speed);
        }
    }

    /// Handles a pressed key. Returns whether it has a function.
    pub fn key(&self, key: &str) -> bool {
        // The keys act on the cluster, which an exercise does not show.
        if self.store.read().classroom.is_exercise() {
            return false;
        }
        // The course has no picture either, but it can be enlarged for a projector.
        if self.store.read().classroom.hides_cluster() && key != "x" {
            return false;
        }
        if self.turn_page_by_key(key) {
            return true;
        }
        let command = {
            let state = self.store.read();
            let node = match state.selection {
                Some(Selection::Node(node)) if state.is_keyed => state.node(node),
                _ => None,
            };
            match &state.live {
                Some(live) => crate::cluster_view::keys::live(key, node, live.is_demo),
                None if state.is_concealed() => crate::cluster_view::keys::concealed(key),
                None => crate::cluster_view::keys::command(key, node),
            }
        };
        let Some(command) = command else { return false };
        // The browser inserts the letter into the field that has the focus by then.
        let is_typed = command == Command::Type;
        self.command(command);
        !is_typed
    }

    fn command(&self, command: Command) {
        let present = self.store.read().speed;
        match command {
            Command::TogglePause => self.toggle_pause(),
            Command::StepEvent => self.step(Step::Event),
            Command::StepMessage => self.step(Step::Message),
            Command::StepBack => self.step_in_record(true),
            Command::Faster => self.speed(speed::beside(present, true)),
            Command::Slower => self.speed(speed::beside(present, false)),
            Command::Link => self.copy_link(),
            Command::Help => self.dispatch(Msg::Help(true)),
            Command::Escape => self.escape(),
            Command::Heartbeats => {
                let shown = self.store.read().heartbeats;
                self.dispatch(Msg::Heartbeats(!shown));
            }
            Command::Projector => {
                let is_projected = self.store.read().is_projected;
                self.dispatch(Msg::Projected(!is_projected));
            }
            Command::Heal => self.act(Action::Heal(true)),
            Command::AddNode => self.act(Action::AddNode(true)),
            Command::NextMessage => self.next_message(),
            Command::Panel => {
                let selection = self.store.read().selection.clone();
                selection.into_iter().for_each(|selection| self.open_actions(selection));
            }
            Command::Terminal | Command::Type => self.focus_terminal(),
            Command::Client => {
                if self.store.read().is_focused() {
                    self.dispatch(Msg::InLaboratory(true));
                }
                self.open_form(Operation::Put);
            }
            Command::SelectNode(node) => {
                if self.store.read().node(node).is_some() {
                    self.dispatch(Msg::SelectByKey(Selection::Node(node)));
                }
            }
            Command::Act(action) => self.act(action),
            Command::NoNode => self.notice(text::NO_NODE),
        }
    }

    /// Shows the terminal and gives it the focus at once, so that it gets the next key.
    pub(crate) fn focus_terminal(&self) {
        self.dispatch(Msg::ShowTerminal);
        self.close_popover();
        // Yew draws later, and a hidden field cannot get the focus.
        if let Some(page) = layout::find(".page:not(.has-terminal)") {
            page.set_class_name(&format!("{} has-terminal", page.class_name()));
        }
        dom::focus(terminal::INPUT);
    }

    fn escape(&self) {
        if !self.return_focus(&format!("#{POPOVER} *, #panel-inspect, #{DETAILS}, #{DETAILS} *")) {
            dom::blur();
        }
        dom::close_details();
        if self.store.read().is_help_open {
            self.dispatch(Msg::Help(false));
        } else {
            self.select(None);
        }
    }

    /// Selects the message that arrives after the selected one.
    fn next_message(&self) {
        let next = {
            let state = self.store.read();
            let flights = state.flights.under_way(state.lab.time, state.heartbeats);
            let at = match &state.selection {
                Some(Selection::Message(picked)) => {
                    flights.iter().position(|flight| flight.id == picked.id)
                }
                _ => None,
            };
            let index = at.map_or(0, |at| (at + 1) % flights.len());
            flights.get(index).map(|flight| flight.id)
        };
        match next {
            Some(id) => self.select_message(id),
            None => {
                self.pause();
                self.notice(text::NO_MESSAGE);
            }
        }
    }
}

/// What the state takes from the browser at the start.
fn environment() -> [Msg; 4] {
    [
        Msg::Theme(dom::stored_theme()),
        Msg::Projected(dom::is_projected()),
        Msg::ReducedMotion(dom::prefers_reduced_motion()),
        Msg::WindowResized(layout::window_room()),
    ]
}

fn has_saved_disks(state: &crate::state::State) -> bool {
    let is_saved = state.storage.as_ref().is_some_and(|it| it.kind() == StorageKind::Browser);
    is_saved && state.lab.nodes.iter().any(|node| node.applied > 0)
}

/// Whether an address names a lesson that can be loaded. A lesson from a file has no name.
fn names_lesson(fragment: &str) -> bool {
    let mut names = fragment.split(['#', '&']).filter_map(|part| part.strip_prefix("lesson="));
    names.any(|name| !name.is_empty())
}

/// Removes the latest notice after some time, if it is new.
fn expire_notice(store: &Store, before: Option<u64>) {
    let newest = store.read().notices.last().filter(|it| it.expires).map(|notice| notice.number);
    if let Some(number) = newest.filter(|_| newest != before) {
        let store = store.clone();
        dom::after(NOTICE_MS, move || store.dispatch(Msg::Unnotice(number)));
    }
}

/// The seed from a visitor's input: a number, or the hash of any other text.
pub(crate) fn seed_of(text: &str) -> u64 {
    let hash = |text: &str| {
        // FNV-1a, so that a text gives the same seed in every browser.
        text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        })
    };
    text.trim().parse().unwrap_or_else(|_| hash(text.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_is_a_number_or_a_word() {
        assert_eq!(seed_of(" 42 "), 42);
        assert_eq!(seed_of("coracle"), seed_of("coracle "));
        assert_ne!(seed_of("coracle"), seed_of("Coracle"));
    }
}
