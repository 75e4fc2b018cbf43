//! The visitor's changes to the cluster: actions, commands, and whole experiments.

use std::rc::Rc;

use coracle_lab::availability::fallback_node;
use coracle_lab::experiment::Experiment;
use coracle_lab::protocol::{
    Action, LabResponse, NodeNumber, Request, Settings, Speed, StorageKind, StorageReason,
};
use coracle_lab::shell::CommandPurpose;
use yew::Callback;
use yew::platform::spawn_local;

use super::{Director, EngineDriver, PlaybackControl, Store};
use crate::client::Engine;
use crate::dom::{self, url};
use crate::state::classroom::ClassroomMsg;
use crate::state::confirmation::{Confirmation, Loss};
use crate::state::presets::{Preset, RunningPreset};
use crate::state::{Msg, PlaybackMsg, State};
use crate::strings::labels::experiment as text;
use crate::strings::{engine, permalinks, situation};

/// An experiment to start. Starting it deletes the current data.
#[derive(Clone)]
pub(crate) enum ExperimentStart {
    New {
        seed: u64,
        nodes: NodeNumber,
        storage: StorageKind,
    },
    /// A saved experiment.
    Saved(String),
}

#[derive(Clone)]
pub(crate) struct ClusterControl {
    pub(super) store: Store,
    pub(super) engine: Engine,
    pub(super) driver: Rc<EngineDriver>,
    pub(super) director: Rc<Director>,
    pub(super) playback: Rc<PlaybackControl>,
}

impl ClusterControl {
    pub(super) fn new(playback: Rc<PlaybackControl>) -> ClusterControl {
        let PlaybackControl { store, engine, driver, director } = PlaybackControl::clone(&playback);
        ClusterControl { store, engine, driver, director, playback }
    }

    /// Applies one of the visitor's actions. A story may defer it, and a challenge may reject it.
    pub(crate) fn act(&self, action: Action) {
        let later = action.clone();
        if self.director.defer_if_behind(self, |it| it.act(later))
            || !self.director.permits_change(Some(&action))
        {
            return self.store.view_control().close_popover();
        }
        if matches!(action, Action::Heal(_)) {
            let beyond_repair = situation::lost_disks_warning(&self.store.read().view.lab);
            if let Some(sentence) = beyond_repair {
                self.store.show_notice(&sentence);
            }
        }
        // Keep a message's popover open: it has the button that resumes time.
        if !matches!(action, Action::DropMessage(_) | Action::DelayMessage(..)) {
            self.store.view_control().close_popover();
        }
        let id = self.engine.next_id();
        self.driver.send(Request::Act { id, action });
    }

    /// Runs an etcdctl command line with `typed` as its standard input.
    pub(crate) fn exec(&self, line: &str, node: Option<NodeNumber>, typed: &[String]) -> u64 {
        let (own_line, own_input) = (line.to_owned(), typed.to_vec());
        let later = move |it: &Self| _ = it.exec(&own_line, node, &own_input);
        if self.director.defer_if_behind(self, later) || !self.director.permits_change(None) {
            return self.engine.next_id();
        }
        // A lesson shows what happens at the default node, and its cluster ends with the step.
        if self.store.read().classroom.lesson().is_some() || self.driver.reject_if_rewound() {
            return self.driver.begin_command(line, node, typed);
        }
        let purpose = CommandPurpose::classify(line.trim().trim_start_matches("etcdctl "));
        if purpose.may_write() {
            self.record_write();
        }
        // "Any node" is one that can serve the request. The command records the node, so that a
        // replay uses the same one.
        let fallback = self.store.get(|it| fallback_node(it.current_lab()));
        let fallback = fallback.filter(|_| purpose.needs_quorum() && !line.contains("--endpoints"));
        self.driver.begin_command(line, node.or(fallback), typed)
    }

    fn record_write(&self) {
        // A frame is an illustration, and must not hold up the page around it.
        if dom::is_embedded() || self.store.read().clusters.has_visitor_writes() {
            return;
        }
        self.store.dispatch(Msg::VisitorWrites(true));
        if self.store.read().clusters.is_guest() {
            self.store.show_notice(engine::GUEST_NOT_SAVED);
        }
    }

    /// Calls `proceed` at once if that loses nothing, and otherwise after a confirmation.
    pub(crate) fn confirm_loss(&self, loss: Option<Loss>, proceed: impl Fn() + 'static) {
        let store = self.store.clone();
        let on_confirm = Callback::from(move |()| {
            store.dispatch(Msg::VisitorWrites(false));
            proceed();
        });
        match loss {
            None => on_confirm.emit(()),
            Some(loss) => {
                let confirmation =
                    Confirmation { loss, on_confirm, on_cancel: Callback::noop(), on_show: None };
                self.store.dispatch(Msg::Confirm(Some(confirmation)));
            }
        }
    }

    pub(crate) fn take_over_disks(&self) {
        let control = self.clone();
        self.confirm_loss(
            self.store.get(|it| it.clusters.has_visitor_writes()).then_some(Loss::Cluster),
            move || {
                control.store.dispatch_all([Msg::NewExperiment, Msg::ClearRuns]);
                control.engine.send(Request::TakeOver);
            },
        );
    }

    /// Starts another experiment. If that would delete data, asks for confirmation first.
    pub(crate) fn confirm_and_start(&self, experiment: ExperimentStart) {
        if let ExperimentStart::Saved(saved) = &experiment
            && let Err(reason) = Experiment::validate(saved)
        {
            return self.store.show_notice(&text::rejected_file(&reason));
        }
        if !self.director.permits_change(None) {
            return;
        }
        let control = self.clone();
        let start = move || match experiment.clone() {
            ExperimentStart::New { seed, nodes, storage } => control.restart(seed, nodes, storage),
            ExperimentStart::Saved(saved) => control.load(saved),
        };
        self.confirm_loss(self.store.get(may_have_data).then_some(Loss::Cluster), start);
    }

    /// Starts an experiment with this seed, number of nodes and kind of storage. The network
    /// settings are kept.
    fn restart(&self, seed: u64, nodes: NodeNumber, storage: StorageKind) {
        let network = self.store.get(|it| it.has_frame.then_some(it.view.lab.network));
        self.store.dispatch(Msg::NewExperiment);
        let network = network.unwrap_or_default();
        let settings = Settings { seed, nodes, network, storage, ..Settings::default() };
        self.engine.send(Request::Start { settings });
        // The visitor may have interrupted the replay of a link.
        self.engine.end_replay();
        let resume = self.store.read().playback.resume_speed;
        self.playback.set_speed(resume);
    }

    pub(crate) fn save(&self) {
        let control = self.clone();
        spawn_local(async move {
            let response = control.engine.request(|id| Request::Save { id }).await;
            let seed = control.store.read().view.lab.seed;
            match response {
                Ok(LabResponse::Text(saved)) => {
                    if dom::download(&format!("coracle-{seed}.json"), saved.as_bytes()).is_err() {
                        return control.store.show_notice(text::DOWNLOAD_BLOCKED);
                    }
                    if control.store.read().playback.is_rewound() {
                        control.store.show_notice(text::SAVED_WHOLE_RUN);
                    }
                }
                Ok(_) => {}
                Err(sentence) => control.store.show_notice(&sentence),
            }
        });
    }

    /// Replaces the cluster with the replay of a valid experiment.
    pub(crate) fn load(&self, experiment: String) {
        self.store.dispatch_all([Msg::NewExperiment, Msg::ClearRuns]);
        self.store.dispatch(PlaybackMsg::Speed(Speed::Paused));
        self.store.dispatch(ClassroomMsg::RunFromLink);
        let (control, attempt) = (self.clone(), self.store.read().attempt);
        spawn_local(async move {
            // The UI already shows any error.
            let _ = control.engine.request(|id| Request::Load { id, experiment }).await;
            if control.store.read().attempt == attempt {
                control.engine.end_replay();
            }
        });
    }

    /// Copies a link to the displayed point of the run, and also puts it in the address bar.
    pub(crate) fn copy_link(&self) {
        if self.director.defer_if_behind(self, Self::copy_link) {
            return;
        }
        let until = {
            let state = self.store.read();
            state.playback.is_rewound().then_some(state.view.lab.time)
        };
        let copied =
            if until.is_some() { permalinks::COPIED_WHILE_REWOUND } else { permalinks::COPIED };
        let (control, attempt) = (self.clone(), self.store.read().attempt);
        spawn_local(async move {
            // The UI already shows any error.
            if let Ok(link) = control.engine.link(until).await
                && control.store.read().attempt == attempt
            {
                url::push_link(&link, control.engine.shown());
                if until.is_none() && control.store.read().clusters.is_guest() {
                    control.store.dispatch(Msg::GuestAddress(url::fragment()));
                }
                let is_copied = url::copy_to_clipboard(&link).await;
                control.store.show_notice(if is_copied {
                    copied
                } else {
                    permalinks::COPY_FROM_ADDRESS_BAR
                });
            }
        });
    }

    pub(crate) fn play_preset(&self, preset: Option<Preset>) {
        let playing = preset.map(|preset| RunningPreset::new(preset, &self.store.read().view.lab));
        self.store.dispatch(Msg::RunningPreset(playing));
    }

    /// Advances the running preset. Called before each repaint.
    pub(crate) fn advance_preset(&self) {
        let (playing, actions) = {
            let state = self.store.read();
            if state.playback.is_rewound() {
                return;
            }
            let Some(mut playing) = state.running_preset.clone() else { return };
            let actions = playing.advance(&state.view.lab);
            (playing, actions)
        };
        if self.store.read().running_preset.as_ref() == Some(&playing) {
            return;
        }
        let is_over = playing.is_finished();
        self.store.dispatch(Msg::RunningPreset((!is_over).then_some(playing)));
        for action in actions {
            self.act(action);
        }
    }
}

/// Whether the cluster has data at present, or has saved disks that no node has read yet.
fn may_have_data(state: &State) -> bool {
    // The revision of an empty store is 1.
    match state.current_lab().nodes.iter().map(|node| node.revision).max() {
        Some(1) => state.clusters.has_visitor_writes(),
        None | Some(0) => state.storage == Some(StorageReason::Browser),
        Some(_) => true,
    }
}
