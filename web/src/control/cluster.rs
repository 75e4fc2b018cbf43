//! The visitor's changes of the cluster: actions, commands, and whole experiments.

use std::rc::Rc;

use coracle_lab::protocol::{Action, Answer, NodeNumber, Request, Settings, Speed, StorageKind};
use yew::platform::spawn_local;

use super::{Director, Driver, PlaybackControl, Store};
use crate::client::Engine;
use crate::dom::{self, address};
use crate::state::classroom::Change;
use crate::state::presets::{Playing, Preset};
use crate::state::{Beginning, Msg, PlaybackMsg};
use crate::words::labels::experiment::NO_DOWNLOAD;
use crate::words::{moments, situation};

#[derive(Clone)]
pub(crate) struct ClusterControl {
    pub(super) store: Store,
    pub(super) engine: Engine,
    pub(super) driver: Rc<Driver>,
    pub(super) director: Rc<Director>,
    pub(super) playback: Rc<PlaybackControl>,
}

impl ClusterControl {
    pub(super) fn new(playback: Rc<PlaybackControl>) -> ClusterControl {
        let PlaybackControl { store, engine, driver, director } = PlaybackControl::clone(&playback);
        ClusterControl { store, engine, driver, director, playback }
    }

    /// Applies an action of the visitor. A story may postpone it, and a challenge may reject it.
    pub(crate) fn act(&self, action: Action) {
        let later = action.clone();
        if self.director.postpones(self, |it| it.act(later))
            || !self.director.may_interfere(Some(&action))
        {
            return self.store.view_control().close_popover();
        }
        if matches!(action, Action::Heal(_)) {
            let beyond_repair = situation::lost_disks(&self.store.read().view.lab);
            if let Some(sentence) = beyond_repair {
                self.store.notice(&sentence);
            }
        }
        // The popover of a message has the button with which time continues.
        if !matches!(action, Action::DropMessage(_) | Action::DelayMessage(..)) {
            self.store.view_control().close_popover();
        }
        let id = self.engine.next_id();
        self.driver.send(Request::Act { id, action });
    }

    /// Runs a command line of etcdctl with `typed` as its standard input.
    pub(crate) fn exec(&self, line: &str, node: Option<NodeNumber>, typed: &[String]) -> u64 {
        let (own_line, own_input) = (line.to_owned(), typed.to_vec());
        let later = move |it: &Self| _ = it.exec(&own_line, node, &own_input);
        match !self.director.postpones(self, later) && self.director.may_interfere(None) {
            true => self.driver.begin_command(line, node, typed),
            false => self.engine.next_id(),
        }
    }

    pub(crate) fn take_over(&self) {
        self.store.dispatch(Msg::Restarted);
        self.engine.send(Request::TakeOver);
    }

    /// Begins another experiment. If this deletes data, asks for consent first.
    pub(crate) fn begin_if_allowed(&self, beginning: Beginning) {
        if !self.director.may_interfere(None) {
            return;
        }
        let has_data = self.store.read().view.has_data();
        match has_data {
            true => self.store.dispatch(Msg::Ask(Some(beginning))),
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
        let network = self.store.get(|it| it.is_alive.then_some(it.view.lab.network));
        self.store.dispatch(Msg::Restarted);
        let network = network.unwrap_or_default();
        let settings = Settings { seed, nodes, network, storage, ..Settings::default() };
        self.engine.send(Request::Start { settings });
        // The visitor may have interrupted the replay of a link.
        self.engine.end_replay();
        let resume = self.store.read().playback.resume;
        self.playback.speed(resume);
    }

    pub(crate) fn save(&self) {
        let control = self.clone();
        spawn_local(async move {
            let answer = control.engine.ask(|id| Request::Save { id }).await;
            let seed = control.store.read().view.lab.seed;
            match answer {
                Ok(Answer::Text(text)) => {
                    if dom::download(&format!("coracle-{seed}.json"), text.as_bytes()).is_err() {
                        control.store.notice(NO_DOWNLOAD);
                    }
                }
                Ok(_) => {}
                Err(sentence) => control.store.notice(&sentence),
            }
        });
    }

    pub(crate) fn load(&self, experiment: String) {
        self.store.dispatch(Msg::Restarted);
        self.store.dispatch(PlaybackMsg::Speed(Speed::Paused));
        self.store.dispatch(Change::Linked);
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
        if self.director.postpones(self, Self::copy_link) {
            return;
        }
        let until = {
            let state = self.store.read();
            state.playback.is_looking_back().then_some(state.view.lab.time)
        };
        let copied = if until.is_some() { moments::COPIED_IN_PAST } else { moments::COPIED };
        let control = self.clone();
        spawn_local(async move {
            // The page shows the error.
            if let Ok(link) = control.engine.link(until).await {
                address::push(&link);
                let is_copied = address::copy(&link).await;
                control.store.notice(if is_copied { copied } else { moments::IN_ADDRESS });
            }
        });
    }

    pub(crate) fn play(&self, preset: Option<Preset>) {
        let playing = preset.map(|preset| Playing::new(preset, &self.store.read().view.lab));
        self.store.dispatch(Msg::Playing(playing));
    }

    /// Continues the current preset. It is called before each repaint.
    pub(crate) fn advance_preset(&self) {
        let (playing, actions) = {
            let state = self.store.read();
            if state.playback.is_looking_back() {
                return;
            }
            let Some(mut playing) = state.playing.clone() else { return };
            let actions = playing.advance(&state.view.lab);
            (playing, actions)
        };
        if self.store.read().playing.as_ref() == Some(&playing) {
            return;
        }
        let is_over = playing.is_over();
        self.store.dispatch(Msg::Playing(Some(playing).filter(|_| !is_over)));
        for action in actions {
            self.act(action);
        }
    }
}
