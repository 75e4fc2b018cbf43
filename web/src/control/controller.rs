//! Assembles the controller's parts, and routes keyboard shortcuts to them.

use std::rc::Rc;

use coracle_lab::protocol::{Action, Report, StepUnit, StorageKind, StorageReason};
use yew::Callback;

use super::{ClusterControl, Director, EngineDriver, PastCluster, PlaybackControl, Store};
use crate::client::Engine;
use crate::cluster_view::shortcuts::{self, Shortcut};
use crate::cluster_view::{ViewControl, ViewMsg};
use crate::dom::{self, layout};
use crate::state::operation::Operation;
use crate::state::playback::speed;
use crate::state::workspace::{self, SidePanelContent};
use crate::state::{Msg, PlaybackMsg};
use crate::strings::engine::DISKS_EVICTED;
use crate::strings::labels::experiment::DOWNLOAD_BLOCKED;
use crate::strings::labels::keys as text;

/// A storage key that is set once a cluster has saved its disks, so that their loss can be
/// detected.
const HAS_DISKS_KEY: &str = "coracle-disks";
/// The element ID of the terminal's input field.
pub(crate) const TERMINAL_INPUT: &str = "terminal-input";

/// Gives components access to the store, the engine and the controls, and handles keyboard
/// shortcuts. See `use_controller`.
#[derive(Clone)]
pub(crate) struct Controller {
    pub(crate) store: Store,
    pub(crate) engine: Engine,
    pub(crate) view: ViewControl,
    pub(crate) driver: Rc<EngineDriver>,
    pub(crate) director: Rc<Director>,
    pub(crate) playback: Rc<PlaybackControl>,
    pub(crate) cluster: Rc<ClusterControl>,
    pub(crate) past: Rc<PastCluster>,
}

impl PartialEq for Controller {
    fn eq(&self, other: &Controller) -> bool {
        self.view == other.view
    }
}

impl Controller {
    pub(crate) fn new() -> Controller {
        let store = Store::new();
        store.dispatch_all(initial_messages());
        let (reported, is_recorded) = (store.clone(), std::cell::Cell::new(false));
        let engine = Engine::new(move |reports| {
            let before = reported.read().view.notices.last().map(|notice| notice.number);
            for report in &reports {
                if *report == Report::Storage(StorageReason::Empty)
                    && dom::stored(HAS_DISKS_KEY).is_some_and(|it| it == "1")
                {
                    dom::store(HAS_DISKS_KEY, "");
                    reported.dispatch(ViewMsg::Warning(DISKS_EVICTED.into()));
                }
                if let Report::File { name, data, .. } = report
                    && !reported.read().classroom.is_running_script()
                    && dom::download(name, data).is_err()
                {
                    reported.dispatch(ViewMsg::Notice(DOWNLOAD_BLOCKED.into()));
                }
            }
            let now = dom::now();
            let messages = reports.into_iter().map(|report| Msg::EngineReport(report, now));
            reported.dispatch_reports(messages);
            if !is_recorded.get() && has_saved_disks(&reported.read()) {
                is_recorded.set(true);
                dom::store(HAS_DISKS_KEY, "1");
            }
            if reported.read().view.notices.last().map(|notice| notice.number) != before {
                reported.view_control().expire_notice();
            }
        });
        let driver = Rc::new(EngineDriver { store: store.clone(), engine: engine.clone() });
        let director = Rc::new(Director::new(driver.clone()));
        let playback = Rc::new(PlaybackControl::new(director.clone()));
        let cluster = Rc::new(ClusterControl::new(playback.clone()));
        let view = store.view_control();
        let past = Rc::new(PastCluster::new(store.clone(), engine.clone()));
        Controller { store, engine, view, driver, director, playback, cluster, past }
    }

    /// Resets the UI to its state after loading. The cluster keeps running.
    pub(crate) fn reset(&self) {
        self.director.deferred.take();
        self.store.dispatch_all([Msg::Reset].into_iter().chain(initial_messages()));
    }

    pub(crate) fn dispatch(&self, msg: impl Into<Msg>) {
        self.store.dispatch(msg);
    }

    pub(crate) fn show_notice(&self, sentence: &str) {
        self.view.show_notice(sentence);
    }

    pub(crate) fn change_workspace(&self, change: workspace::WorkspaceMsg) {
        self.dispatch(Msg::Workspace(change));
    }

    /// A callback that runs `action` and ignores the event.
    pub(crate) fn on<E>(&self, action: impl Fn(&Controller) + 'static) -> Callback<E> {
        let control = self.clone();
        Callback::from(move |_| action(&control))
    }

    pub(crate) fn action_callback<E>(&self, action: Action) -> Callback<E> {
        self.on(move |control| control.cluster.act(action.clone()))
    }

    /// Opens the form of an operation in the side panel.
    pub(crate) fn open_form(&self, operation: Operation) {
        self.dispatch(ViewMsg::Select(None));
        self.change_workspace(workspace::WorkspaceMsg::Details(Some(SidePanelContent::Form(
            operation,
        ))));
        dom::after_rendering(move || dom::focus(&operation.first_field()));
    }

    /// Handles a key press. Returns whether it was consumed as a shortcut.
    pub(crate) fn handle_key(&self, key: &str) -> bool {
        // Shortcuts act on the cluster, which an exercise does not show.
        if self.store.read().classroom.is_exercise() {
            return false;
        }
        // The course overview shows no cluster either, but projector mode applies to it.
        if self.store.read().classroom.hides_cluster() && key != shortcuts::PROJECTOR_KEY {
            return false;
        }
        if self.director.switch_stop_by_key(key) {
            return true;
        }
        let command = match self.store.read() {
            state if state.classroom.is_incident_hidden() => shortcuts::incident_shortcut(key),
            state => shortcuts::shortcut(key, state.view.keyboard_selected_node()),
        };
        let Some(command) = command else { return false };
        // Leave the key unconsumed, so that the browser types it into the newly focused terminal.
        let is_typed = command == Shortcut::StartTyping;
        self.run_shortcut(command);
        !is_typed
    }

    fn run_shortcut(&self, command: Shortcut) {
        let (present, has_heartbeats, is_projected) = self
            .store
            .get(|it| (it.playback.speed, it.playback.shows_heartbeats, it.is_projector_mode));
        match command {
            Shortcut::TogglePause => self.playback.toggle_pause(),
            Shortcut::StepEvent => self.playback.step(StepUnit::Event),
            Shortcut::StepMessage => self.playback.step(StepUnit::Message),
            Shortcut::StepBack => self.playback.step_recorded(true),
            Shortcut::Faster => self.playback.set_speed(speed::adjacent_speed(present, true)),
            Shortcut::Slower => self.playback.set_speed(speed::adjacent_speed(present, false)),
            Shortcut::CopyLink => self.cluster.copy_link(),
            Shortcut::Help => self.dispatch(Msg::Help(true)),
            Shortcut::Escape if self.store.read().is_help_open => {
                self.view.blur_actions();
                self.dispatch(Msg::Help(false));
            }
            Shortcut::Escape | Shortcut::OpenActions | Shortcut::SelectNode(_) => {
                _ = self.view.select_by_key(&command)
            }
            Shortcut::ToggleHeartbeats => self.dispatch(PlaybackMsg::Heartbeats(!has_heartbeats)),
            Shortcut::ToggleProjector => self.dispatch(Msg::ProjectorMode(!is_projected)),
            Shortcut::Heal => self.cluster.act(Action::Heal(true)),
            Shortcut::AddNode => self.cluster.act(Action::AddNode(true)),
            Shortcut::NextMessage => self.playback.next_message(),
            Shortcut::FocusTerminal | Shortcut::StartTyping => self.focus_terminal(),
            Shortcut::OpenPutForm => {
                if self.store.read().is_focused() {
                    self.dispatch(Msg::InLaboratory(true));
                }
                self.open_form(Operation::Put);
            }
            Shortcut::Act(action) => self.cluster.act(action),
            Shortcut::NoNode => self.show_notice(text::NO_NODE),
        }
    }

    /// Shows the terminal and focuses it immediately, so that it receives the next key press.
    pub(crate) fn focus_terminal(&self) {
        self.dispatch(Msg::ShowTerminal);
        self.view.close_popover();
        // Unhide the terminal directly in the DOM: Yew renders later, and a hidden field cannot be
        // focused.
        if let Some(page) = layout::find(".page:not(.has-terminal)") {
            page.set_class_name(&format!("{} has-terminal", page.class_name()));
        }
        if let Some(page) = layout::find(".page.is-compact.has-side-panel") {
            page.set_class_name(&page.class_name().replace("has-side-panel", ""));
        }
        dom::focus(TERMINAL_INPUT);
    }
}

/// The messages that initialize the state from the browser's settings.
fn initial_messages() -> [Msg; 4] {
    [
        ViewMsg::Theme(dom::stored_theme()).into(),
        Msg::ProjectorMode(dom::is_projector_mode()),
        PlaybackMsg::ReducedMotion(dom::prefers_reduced_motion()).into(),
        Msg::WindowResized(layout::window_viewport()),
    ]
}

fn has_saved_disks(state: &crate::state::State) -> bool {
    let is_saved = state.storage.as_ref().is_some_and(|it| it.kind() == StorageKind::Browser);
    is_saved && state.view.lab.nodes.iter().any(|node| node.applied > 0)
}
