//! The visitor's control of time: its speed, single steps, and earlier moments.

use std::rc::Rc;

use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{Nanos, Request, Speed, Step};
use yew::platform::spawn_local;

use super::{Director, Driver, Store};
use crate::client::Engine;
use crate::cluster_view::Selection;
use crate::state::classroom::Phase;
use crate::state::{Msg, PlaybackMsg};
use crate::words::labels::keys as text;

#[derive(Clone)]
pub(crate) struct PlaybackControl {
    pub(super) store: Store,
    pub(super) engine: Engine,
    pub(super) driver: Rc<Driver>,
    pub(super) director: Rc<Director>,
}

impl PlaybackControl {
    pub(super) fn new(director: Rc<Director>) -> PlaybackControl {
        let Director { store, engine, driver, .. } = Director::clone(&director);
        PlaybackControl { store, engine, driver, director }
    }

    pub(crate) fn speed(&self, speed: Speed) {
        if speed != Speed::Paused {
            if self.director.postpones(self, move |it| it.speed(speed)) {
                return;
            }
            // Returns from an earlier moment to the present, because time continues there.
            self.store.dispatch(PlaybackMsg::LookBack(None));
            let is_stopped = self.store.read().classroom.phase() == Phase::Stopped;
            if is_stopped && !self.director.may_interfere(None) {
                return;
            }
        }
        self.driver.set_speed(speed);
    }

    pub(crate) fn pause(&self) {
        if self.store.read().playback.speed != Speed::Paused {
            self.speed(Speed::Paused);
        }
    }

    pub(crate) fn toggle_pause(&self) {
        let (present, resume) = self.store.get(|it| (it.playback.speed, it.playback.resume));
        self.speed(if present == Speed::Paused { resume } else { Speed::Paused });
    }

    pub(crate) fn step(&self, step: Step) {
        if self.director.postpones(self, move |it| it.step(step)) {
            return;
        }
        if self.store.read().playback.is_looking_back() {
            return self.step_in_record(false);
        }
        self.pause();
        self.driver.send(Request::Step(step));
    }

    /// Shows an earlier moment, and pauses time.
    pub(crate) fn look_back(&self, time: Nanos) {
        self.pause();
        self.store.dispatch(PlaybackMsg::LookBack(Some(time)));
    }

    /// Shows the moment at a place of the timeline. It never replays the run, which takes seconds.
    pub(crate) fn seek(&self, time: Nanos) {
        /// After a run at full speed, the site's own snapshots are further apart than this.
        const GAP_MAX: Nanos = 250_000_000;
        self.pause();
        let show = move |store: &Store, moment| {
            store.dispatch_all([moment, PlaybackMsg::Sought(time)].map(Msg::from));
        };
        let snapshot = self.store.read().playback.past.at(time);
        // In a short run, that gap could contain a whole election.
        let gap = GAP_MAX.min(self.store.read().present().time / 100);
        if snapshot.is_some_and(|it| time.abs_diff(it.lab.time) <= gap) {
            return show(&self.store, PlaybackMsg::LookBack(Some(time)));
        }
        self.store.dispatch(PlaybackMsg::Sought(time));
        let control = self.clone();
        spawn_local(async move {
            let shown = match control.engine.looks(&[Look::Moment(time)]).await.pop() {
                Some(Ok(Seen::Moment(moment))) => PlaybackMsg::Moment(moment),
                _ => PlaybackMsg::LookBack(Some(time)),
            };
            if control.store.read().playback.sought == Some(time) {
                show(&control.store, shown);
            }
        });
    }

    /// Shows the previous or the next event of the record. After the last event, the present is
    /// shown.
    pub(crate) fn step_in_record(&self, is_back: bool) {
        let next = {
            let state = self.store.read();
            state.playback.past.event_beside(state.view.lab.time, is_back)
        };
        match next {
            Some(time) => self.look_back(time),
            None if is_back => {}
            None => self.store.dispatch(PlaybackMsg::LookBack(None)),
        }
    }

    /// Continues the run from the earlier moment that is shown.
    pub(crate) fn continue_from_here(&self) {
        let until = self.store.read().view.lab.time;
        if !self.director.may_interfere(None) {
            return;
        }
        self.store.dispatch(Msg::Restarted);
        self.store.dispatch(Msg::ClearRuns);
        let id = self.engine.next_id();
        self.engine.send(Request::GoBack { id, until });
    }

    /// Selects a message, and pauses time.
    pub(crate) fn select_message(&self, id: u64) {
        if self.director.postpones(self, move |it| it.select_message(id)) {
            return;
        }
        let is_running = self.store.read().now(0.0).rate > 0.0;
        self.pause();
        self.store.dispatch(Msg::SelectMessage(id));
        if is_running {
            self.store.dispatch(Msg::PausedForMessage);
        }
    }

    /// Advances time until a message has arrived, and its receiver has had time for two syncs.
    pub(crate) fn deliver(&self, message: u64) {
        let left = {
            let state = self.store.read();
            let Some(flight) = state.playback.flights.get(message) else { return };
            let sync_us =
                state.view.node(flight.to).map_or(0, |node| u64::from(node.disk_latency_us));
            flight.arrives.saturating_sub(state.view.lab.time) + 2_000 * sync_us + 1
        };
        if self.director.may_interfere(None) {
            self.driver.send(Request::Run { id: self.engine.next_id(), millis: left as f64 / 1e6 });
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

    /// Selects the message that arrives after the selected one.
    pub(super) fn next_message(&self) {
        let next = {
            let state = self.store.read();
            let flights =
                state.playback.flights.under_way(state.view.lab.time, state.playback.heartbeats);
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
                self.store.notice(text::NO_MESSAGE);
            }
        }
    }
}
