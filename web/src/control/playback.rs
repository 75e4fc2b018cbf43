//! The visitor's playback controls: speed, single steps, and rewinding.

use std::rc::Rc;

use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{Nanos, Request, Speed, StepUnit};
use yew::platform::spawn_local;

use super::{Director, EngineDriver, Store};
use crate::client::Engine;
use crate::cluster_view::Selection;
use crate::state::classroom::ScriptPhase;
use crate::state::{Msg, PlaybackMsg};
use crate::strings::labels::keys as text;

#[derive(Clone)]
pub(crate) struct PlaybackControl {
    pub(super) store: Store,
    pub(super) engine: Engine,
    pub(super) driver: Rc<EngineDriver>,
    pub(super) director: Rc<Director>,
}

impl PlaybackControl {
    pub(super) fn new(director: Rc<Director>) -> PlaybackControl {
        let Director { store, engine, driver, .. } = Director::clone(&director);
        PlaybackControl { store, engine, driver, director }
    }

    pub(crate) fn set_speed(&self, speed: Speed) {
        if speed != Speed::Paused {
            if self.director.defer_if_behind(self, move |it| it.set_speed(speed)) {
                return;
            }
            // Leave a rewound view, because time can only resume in the present.
            self.store.dispatch(PlaybackMsg::Rewind(None));
            let is_stopped = self.store.read().classroom.phase() == ScriptPhase::Stopped;
            if is_stopped && !self.director.permits_change(None) {
                return;
            }
        }
        self.driver.set_speed(speed);
    }

    pub(crate) fn pause(&self) {
        if self.store.read().playback.speed != Speed::Paused {
            self.set_speed(Speed::Paused);
        }
    }

    pub(crate) fn toggle_pause(&self) {
        let (present, resume) = self.store.get(|it| (it.playback.speed, it.playback.resume_speed));
        self.set_speed(if present == Speed::Paused { resume } else { Speed::Paused });
    }

    pub(crate) fn step(&self, step: StepUnit) {
        if self.director.defer_if_behind(self, move |it| it.step(step)) {
            return;
        }
        if self.store.read().playback.is_rewound() {
            return self.step_recorded(false);
        }
        self.pause();
        self.driver.send(Request::Step(step));
    }

    /// Rewinds the view to `time`, and pauses.
    pub(crate) fn rewind(&self, time: Nanos) {
        self.pause();
        self.store.dispatch(PlaybackMsg::Rewind(Some(time)));
    }

    /// Shows the state at a position on the timeline. It never replays the run, which would take
    /// seconds.
    pub(crate) fn seek(&self, time: Nanos) {
        /// The maximum distance in virtual time to a locally recorded state for that state to be
        /// shown. After a run at full speed, recorded states are further apart than this.
        const SEEK_TOLERANCE: Nanos = 250_000_000;
        self.pause();
        let show = move |store: &Store, moment| {
            store.dispatch_all([moment, PlaybackMsg::SeekTime(time)].map(Msg::from));
        };
        let snapshot = self.store.read().playback.rewind_buffer.at(time);
        // Reduce the tolerance in a short run, where it could span a whole election.
        let gap = SEEK_TOLERANCE.min(self.store.read().current_lab().time / 100);
        if snapshot.is_some_and(|it| time.abs_diff(it.lab.time) <= gap) {
            return show(&self.store, PlaybackMsg::Rewind(Some(time)));
        }
        self.store.dispatch(PlaybackMsg::SeekTime(time));
        let control = self.clone();
        spawn_local(async move {
            let shown = match control.engine.query_all(&[Query::Moment(time)]).await.pop() {
                Some(Ok(QueryResult::Moment(moment))) => PlaybackMsg::ShowState(moment),
                _ => PlaybackMsg::Rewind(Some(time)),
            };
            if control.store.read().playback.seek_time == Some(time) {
                show(&control.store, shown);
            }
        });
    }

    /// Moves to the previous or the next recorded event. After the last event, returns to the
    /// present.
    pub(crate) fn step_recorded(&self, is_back: bool) {
        let next = {
            let state = self.store.read();
            state.playback.rewind_buffer.adjacent_event(state.view.lab.time, is_back)
        };
        match next {
            Some(time) => self.rewind(time),
            None if is_back => {}
            None => self.store.dispatch(PlaybackMsg::Rewind(None)),
        }
    }

    /// Continues the run from the rewound state on screen.
    pub(crate) fn continue_from_here(&self) {
        let until = self.store.read().view.lab.time;
        if !self.director.permits_change(None) {
            return;
        }
        self.store.dispatch(Msg::ReplayRun);
        let id = self.engine.next_id();
        self.engine.send(Request::GoBack { id, until });
    }

    /// Selects a message, and pauses time.
    pub(crate) fn select_message(&self, id: u64) {
        if self.director.defer_if_behind(self, move |it| it.select_message(id)) {
            return;
        }
        let is_running = self.store.read().now(0.0).rate > 0.0;
        self.pause();
        self.store.dispatch(Msg::SelectMessage(id));
        if is_running {
            self.store.dispatch(Msg::PausedForMessage);
        }
    }

    /// Advances time until a message has arrived and its receiver has had time for two fsyncs.
    pub(crate) fn deliver(&self, message: u64) {
        let left = {
            let state = self.store.read();
            let Some(flight) = state.playback.flights.get(message) else { return };
            let sync_us =
                state.view.node(flight.to).map_or(0, |node| u64::from(node.disk_latency_us));
            flight.arrives.saturating_sub(state.view.lab.time) + 2_000 * sync_us + 1
        };
        if self.director.permits_change(None) {
            self.driver.send(Request::Run { id: self.engine.next_id(), millis: left as f64 / 1e6 });
        }
    }

    /// Resumes time once the popover of the message that paused it has closed. Called before each
    /// repaint, because many actions close the popover.
    pub(crate) fn resume_after_message(&self) {
        let speed = self.store.read().auto_resume_speed();
        if let Some(speed) = speed {
            self.set_speed(speed);
        }
    }

    /// Selects the message that arrives after the selected one.
    pub(super) fn next_message(&self) {
        let next = {
            let state = self.store.read();
            let flights = state
                .playback
                .flights
                .in_flight(state.view.lab.time, state.playback.shows_heartbeats);
            let at = match &state.view.selection {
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
                self.store.show_notice(text::NO_MESSAGE);
            }
        }
    }
}
