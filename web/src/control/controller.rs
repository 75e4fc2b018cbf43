//! Starts the engine, assembles the parts of the control, and passes keys to them.

use std::rc::Rc;

use coracle_lab::protocol::{Action, Report, Step, StorageKind, StorageReason};
use yew::Callback;

use super::{ClusterControl, Director, Driver, PlaybackControl, Store};
use crate::client::Engine;
use crate::cluster_view::keys::{self, Command};
use crate::cluster_view::{ViewControl, ViewMsg};
use crate::dom::{self, layout};
use crate::state::operation::Operation;
use crate::state::playback::speed;
use crate::state::workspace::{self, Details};
use crate::state::{Msg, PlaybackMsg};
use crate::words::engine::DISKS_GONE;
use crate::words::labels::experiment::NO_DOWNLOAD;
use crate::words::labels::keys as text;

/// The browser stores this name once a cluster has saved its disks, so that their loss is noticed.
const HAS_DISKS: &str = "coracle-disks";
/// The terminal's text field.
pub(crate) const INPUT: &str = "terminal-input";

/// Gives components the parts of the site's control, and handles keys. See `use_controller`.
#[derive(Clone)]
pub(crate) struct Controller {
    pub(crate) store: Store,
    pub(crate) engine: Engine,
    pub(crate) view: ViewControl,
    pub(crate) driver: Rc<Driver>,
    pub(crate) director: Rc<Director>,
    pub(crate) playback: Rc<PlaybackControl>,
    pub(crate) cluster: Rc<ClusterControl>,
}

impl PartialEq for Controller {
    fn eq(&self, other: &Controller) -> bool {
        self.view == other.view
    }
}

impl Controller {
    /// Starts the engine.
    pub(crate) fn new() -> Controller {
        let store = Store::new();
        store.dispatch_all(environment());
        let (reported, is_noted) = (store.clone(), std::cell::Cell::new(false));
        let engine = Engine::start(move |reports| {
            let before = reported.read().view.notices.last().map(|notice| notice.number);
            for report in &reports {
                if *report == Report::Storage(StorageReason::Empty)
                    && dom::stored(HAS_DISKS).is_some_and(|it| it == "1")
                {
                    dom::store(HAS_DISKS, "");
                    reported.dispatch(ViewMsg::Warning(DISKS_GONE.into()));
                }
                if let Report::File { name, data, .. } = report
                    && !reported.read().classroom.plays_script()
                    && dom::download(name, data).is_err()
                {
                    reported.dispatch(ViewMsg::Notice(NO_DOWNLOAD.into()));
                }
            }
            let now = dom::now();
            let messages = reports.into_iter().map(|report| Msg::Reported(report, now));
            reported.dispatch_all(messages);
            if !is_noted.get() && has_saved_disks(&reported.read()) {
                is_noted.set(true);
                dom::store(HAS_DISKS, "1");
            }
            if reported.read().view.notices.last().map(|notice| notice.number) != before {
                reported.view_control().expire_notice();
            }
        });
        let driver = Rc::new(Driver { store: store.clone(), engine: engine.clone() });
        let director = Rc::new(Director::new(driver.clone()));
        let playback = Rc::new(PlaybackControl::new(director.clone()));
        let cluster = Rc::new(ClusterControl::new(playback.clone()));
        let view = store.view_control();
        Controller { store, engine, view, driver, director, playback, cluster }
    }

    /// Returns to the state after loading. The cluster keeps running.
    pub(crate) fn reset(&self) {
        self.director.postponed.take();
        self.store.dispatch_all([Msg::Reset].into_iter().chain(environment()));
    }

    pub(crate) fn dispatch(&self, msg: impl Into<Msg>) {
        self.store.dispatch(msg);
    }

    pub(crate) fn notice(&self, sentence: &str) {
        self.view.notice(sentence);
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
        self.on(move |control| control.cluster.act(action.clone()))
    }

    /// Opens the form of an operation in the side panel.
    pub(crate) fn open_form(&self, operation: Operation) {
        self.dispatch(ViewMsg::Select(None));
        self.arrange(workspace::Change::Details(Some(Details::Form(operation))));
        dom::after_rendering(move || dom::focus(&operation.first_field()));
    }

    /// Handles a pressed key. Returns whether it has a function.
    pub(crate) fn key(&self, key: &str) -> bool {
        // The keys act on the cluster, which an exercise does not show.
        if self.store.read().classroom.is_exercise() {
            return false;
        }
        // The course has no picture either, but it can be enlarged for a projector.
        if self.store.read().classroom.hides_cluster() && key != "x" {
            return false;
        }
        if self.director.turn_page_by_key(key) {
            return true;
        }
        let command = match self.store.read() {
            state if state.classroom.is_concealed() => keys::concealed(key),
            state => keys::command(key, state.view.keyed_node()),
        };
        let Some(command) = command else { return false };
        // The browser inserts the letter into the field that has the focus by then.
        let is_typed = command == Command::Type;
        self.command(command);
        !is_typed
    }

    fn command(&self, command: Command) {
        let (present, has_heartbeats, is_projected) =
            self.store.get(|it| (it.playback.speed, it.playback.heartbeats, it.is_projected));
        match command {
            Command::TogglePause => self.playback.toggle_pause(),
            Command::StepEvent => self.playback.step(Step::Event),
            Command::StepMessage => self.playback.step(Step::Message),
            Command::StepBack => self.playback.step_in_record(true),
            Command::Faster => self.playback.speed(speed::beside(present, true)),
            Command::Slower => self.playback.speed(speed::beside(present, false)),
            Command::Link => self.cluster.copy_link(),
            Command::Help => self.dispatch(Msg::Help(true)),
            Command::Escape if self.store.read().is_help_open => {
                self.view.leave_actions();
                self.dispatch(Msg::Help(false));
            }
            Command::Escape | Command::Panel | Command::SelectNode(_) => {
                _ = self.view.select_by_key(&command)
            }
            Command::Heartbeats => self.dispatch(PlaybackMsg::Heartbeats(!has_heartbeats)),
            Command::Projector => self.dispatch(Msg::Projected(!is_projected)),
            Command::Heal => self.cluster.act(Action::Heal(true)),
            Command::AddNode => self.cluster.act(Action::AddNode(true)),
            Command::NextMessage => self.playback.next_message(),
            Command::Terminal | Command::Type => self.focus_terminal(),
            Command::Client => {
                if self.store.read().is_focused() {
                    self.dispatch(Msg::InLaboratory(true));
                }
                self.open_form(Operation::Put);
            }
            Command::Act(action) => self.cluster.act(action),
            Command::NoNode => self.notice(text::NO_NODE),
        }
    }

    /// Shows the terminal and gives it the focus at once, so that it gets the next key.
    pub(crate) fn focus_terminal(&self) {
        self.dispatch(Msg::ShowTerminal);
        self.view.close_popover();
        // Yew draws later, and a hidden field cannot get the focus.
        if let Some(page) = layout::find(".page:not(.has-terminal)") {
            page.set_class_name(&format!("{} has-terminal", page.class_name()));
        }
        dom::focus(INPUT);
    }
}

/// What the state takes from the browser at the start.
fn environment() -> [Msg; 4] {
    [
        ViewMsg::Theme(dom::stored_theme()).into(),
        Msg::Projected(dom::is_projected()),
        PlaybackMsg::ReducedMotion(dom::prefers_reduced_motion()).into(),
        Msg::WindowResized(layout::window_room()),
    ]
}

fn has_saved_disks(state: &crate::state::State) -> bool {
    let is_saved = state.storage.as_ref().is_some_and(|it| it.kind() == StorageKind::Browser);
    is_saved && state.view.lab.nodes.iter().any(|node| node.applied > 0)
}
