//! Sends requests to the engine, without asking the director of a story or a challenge.

use coracle_lab::protocol::{NodeNumber, Request, SlowMotion, Speed};

use super::Store;
use crate::client::Engine;
use crate::state::{Msg, PlaybackMsg};
use crate::words::labels::stage::STOPPED;
use crate::words::timeline;

#[derive(Clone)]
pub(crate) struct Driver {
    pub(super) store: Store,
    pub(super) engine: Engine,
}

impl Driver {
    /// Sends a request to the engine, unless it has ended.
    pub(super) fn send(&self, request: Request) {
        if self.store.read().fatal.is_some() {
            self.store.notice(STOPPED);
        } else if !self.refuses_in_past() {
            self.engine.send(request);
        }
    }

    /// Returns whether an earlier moment is shown. It cannot be changed, which a notice explains.
    /// The picture of an incident's cause gives way to the present instead.
    pub(crate) fn refuses_in_past(&self) -> bool {
        if self.store.read().is_revealing() {
            self.store.dispatch(PlaybackMsg::LookBack(None));
        }
        let is_past = self.store.read().playback.is_looking_back();
        if is_past {
            self.store.notice(timeline::CHOOSE);
        }
        is_past
    }

    /// Runs a command line of etcdctl with `typed` as its standard input.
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
        self.store.dispatch(Msg::Began { id, line: line.clone(), node });
        self.engine.mark_typed();
        if self.store.read().playback.held.is_none() {
            self.store.view_control().close_popover();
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
        self.store.dispatch(Msg::Typed { id, text });
        self.engine.send(Request::Input { id, line });
    }

    pub(crate) fn interrupt(&self, id: u64) {
        if self.refuses_in_past() {
            return;
        }
        self.store.dispatch(Msg::Typed { id, text: "^C\n".into() });
        self.engine.send(Request::Interrupt { id });
    }

    pub(crate) fn set_speed(&self, speed: Speed) {
        self.store.dispatch(PlaybackMsg::Speed(speed));
        // A scenario's bench passes the speed on, combined with its own slow motion.
        if speed == Speed::Paused || !self.store.read().is_guided() {
            self.send(Request::Speed(speed));
        }
    }
}
