//! Sends requests directly to the engine, bypassing the director of a story or a challenge.

use coracle_lab::protocol::{NodeNumber, Request, SlowMotion, Speed};

use super::Store;
use crate::client::Engine;
use crate::state::{Msg, PlaybackMsg};
use crate::strings::labels::stage::STOPPED;
use crate::strings::timeline;

#[derive(Clone)]
pub(crate) struct EngineDriver {
    pub(super) store: Store,
    pub(super) engine: Engine,
}

impl EngineDriver {
    /// Sends a request to the engine, unless it has stopped or the view is rewound.
    pub(super) fn send(&self, request: Request) {
        if self.store.read().fatal_error.is_some() {
            self.store.show_notice(STOPPED);
        } else if !self.reject_if_rewound() {
            self.engine.send(request);
        }
    }

    /// Returns whether changes must be rejected because the view is rewound, and shows a notice if
    /// so. If the view was rewound only to show an incident's cause, returns it to the present and
    /// allows the change.
    pub(crate) fn reject_if_rewound(&self) -> bool {
        if self.store.read().shows_incident_cause() {
            self.store.dispatch(PlaybackMsg::Rewind(None));
        }
        let is_past = self.store.read().playback.is_rewound();
        if is_past {
            self.store.show_notice(timeline::PAST_IS_READ_ONLY);
        }
        is_past
    }

    /// Starts an etcdctl command line with `typed` as its standard input.
    pub(crate) fn begin_command(
        &self,
        line: &str,
        node: Option<NodeNumber>,
        typed: &[String],
    ) -> u64 {
        let id = self.engine.next_id();
        if self.reject_if_rewound() {
            return id;
        }
        let line = line.trim();
        let line = line.strip_prefix("etcdctl ").unwrap_or(line).to_string();
        self.store.dispatch(Msg::CommandStarted { id, line: line.clone(), node });
        self.engine.mark_user_command_run();
        if self.store.read().playback.pinned.is_none() {
            self.store.view_control().close_popover();
        }
        if self.store.read().slow_motion() != SlowMotion::Off {
            self.engine.send(Request::CatchUp);
        }
        self.engine.send(Request::Exec { id, line, node, input: None, advance: false });
        for line in typed {
            self.send_input(id, Some(line.clone()));
        }
        id
    }

    /// Sends a line of standard input to a running command, or EOF for `None`.
    pub(crate) fn send_input(&self, id: u64, line: Option<String>) {
        if self.reject_if_rewound() {
            return;
        }
        let text = line.as_ref().map_or_else(|| "^D\n".into(), |line| format!("{line}\n"));
        self.store.dispatch(Msg::CommandInput { id, text });
        self.engine.send(Request::Input { id, line });
    }

    pub(crate) fn interrupt(&self, id: u64) {
        if self.reject_if_rewound() {
            return;
        }
        self.store.dispatch(Msg::CommandInput { id, text: "^C\n".into() });
        self.engine.send(Request::Interrupt { id });
    }

    pub(crate) fn set_speed(&self, speed: Speed) {
        self.store.dispatch(PlaybackMsg::Speed(speed));
        // While a scenario plays, its script forwards the speed, combined with its own slow motion.
        if speed == Speed::Paused || !self.store.read().is_scenario_playing() {
            self.send(Request::Speed(speed));
        }
    }
}
