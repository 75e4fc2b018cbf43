//! The messages that change the state, and the function that applies them without side effects.

use std::rc::Rc;

use coracle_lab::protocol::{Lab, NodeNumber, PacketId, Report, Speed};

use super::classroom::Change;
use super::contents::Contents;
use super::display::Display;
use super::guide::GuideMsg;
use super::playback::held::Hold;
use super::presentation::presentation;
use super::presets::Playing;
use super::runs::{self, Source};
use super::workspace::{self, Details, Workspace};
use super::{Beginning, PlaybackMsg, State};
use crate::cluster_view::{Popover, Selection, ViewMsg};
use crate::model::Room;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Msg {
    View(ViewMsg),
    Playback(PlaybackMsg),
    Classroom(Change),
    /// A report of the engine, and its arrival in real milliseconds.
    Reported(Report, f64),
    /// What the terminal shows in place of a command whose output goes into a pipe.
    Piped(u64, runs::Piped),
    SelectMessage(PacketId),
    /// The selection of a message has paused time.
    PausedForMessage,
    /// Shows the cluster of a lesson in the laboratory, or returns to the lesson.
    InLaboratory(bool),
    Workspace(workspace::Change),
    /// The visitor is about to type a command.
    ShowTerminal,
    Contents(Rc<Contents>),
    LargeTerminal(bool),
    WindowResized(Room),
    Help(bool),
    Ask(Option<Beginning>),
    Projected(bool),
    Began {
        id: u64,
        line: String,
        node: Option<NodeNumber>,
    },
    Typed {
        id: u64,
        text: String,
    },
    ClearRuns,
    /// Removes this number of the oldest commands.
    ForgetRuns(usize),
    Playing(Option<Playing>),
    Guide(GuideMsg),
    /// A new experiment was requested, so the data of the current one is not needed.
    Restarted,
    /// Discards everything that the engine has not reported.
    Reset,
    /// Shows the cluster at the beginning of an incident, if there is one, like an earlier moment.
    Reveal,
    /// A run from a link begins.
    Linked,
}

impl From<ViewMsg> for Msg {
    fn from(msg: ViewMsg) -> Msg {
        Msg::View(msg)
    }
}

impl From<PlaybackMsg> for Msg {
    fn from(msg: PlaybackMsg) -> Msg {
        Msg::Playback(msg)
    }
}

impl From<Hold> for Msg {
    fn from(hold: Hold) -> Msg {
        Msg::Playback(PlaybackMsg::Hold(hold))
    }
}

impl From<Change> for Msg {
    fn from(change: Change) -> Msg {
        Msg::Classroom(change)
    }
}

impl State {
    pub(crate) fn reduce(&mut self, msg: Msg) {
        self.change(msg);
        self.view.present(presentation(self));
    }

    fn change(&mut self, msg: Msg) {
        match msg {
            Msg::View(msg) => self.change_view(msg),
            Msg::Playback(msg) => self.playback.change(&mut self.view.lab, msg),
            Msg::Classroom(change) => self.change_classroom(change),
            Msg::Reported(report, real) => self.report(report, real),
            Msg::Piped(id, piped) => self.runs.pipe(id, piped),
            Msg::SelectMessage(id) => {
                if let Some(flight) = self.playback.flights.get(id).cloned() {
                    self.change_view(ViewMsg::Select(Some(Selection::Message(flight))));
                }
            }
            // In the laboratory, the visitor goes on to step through the messages.
            Msg::PausedForMessage => self.playback.is_paused_for_message = self.is_focused(),
            Msg::InLaboratory(is_wanted) => self.show_in_laboratory(is_wanted),
            Msg::Workspace(change) => self.change_workspace(change),
            Msg::ShowTerminal => self.show_terminal(),
            Msg::Contents(contents) => self.contents = contents,
            Msg::LargeTerminal(is_large) => self.display.is_terminal_large = is_large,
            Msg::WindowResized(room) => self.window = room,
            Msg::Help(open) => self.is_help_open = open,
            Msg::Ask(beginning) => self.asked = beginning,
            Msg::Projected(is_projected) => self.is_projected = is_projected,
            Msg::Began { id, line, node } => self.runs.begin(id, line, node),
            Msg::Typed { id, text } => self.runs.push(id, Source::Typed, text.as_bytes()),
            Msg::ClearRuns => self.runs.clear(),
            Msg::ForgetRuns(count) => self.runs.forget(count),
            Msg::Playing(playing) => self.playing = playing,
            Msg::Guide(msg) => self.change_guide(msg),
            Msg::Reset => self.reset(),
            Msg::Restarted => self.begin_anew(),
            Msg::Reveal => {
                if let Some(found) = &self.classroom.found {
                    self.playback.show_moment(&mut self.view.lab, Lab::clone(found), &[]);
                }
            }
            Msg::Linked => self.is_linked = true,
        }
    }

    /// The laboratory shows most selections in its side panel, and not in a popover.
    fn change_view(&mut self, msg: ViewMsg) {
        let selects = matches!(msg, ViewMsg::Select(_) | ViewMsg::SelectByKey(_));
        self.view.change(msg);
        // Links and messages have their actions on the ring, and so do the moves of a challenge.
        let is_for_side_panel = match self.view.selection {
            Some(Selection::Node(_) | Selection::Client(_)) => !self.classroom.takes_moves(),
            Some(Selection::Command(_)) | None => true,
            Some(Selection::Link(..) | Selection::Message(_)) => false,
        };
        if selects && is_for_side_panel && self.is_laboratory() {
            self.workspace.details = self.view.selection.clone().map(Details::Of);
            self.view.popover = Popover::Closed;
        }
    }

    fn change_classroom(&mut self, change: Change) {
        if matches!(change, Change::Step(_) | Change::View(_) | Change::Left | Change::Rewind) {
            self.playback.hold(&mut self.view.lab, Hold::Release);
        }
        if matches!(change, Change::Step(_) | Change::View(_)) {
            self.display = Display::default();
            (self.workspace, self.view.popover) = (Workspace::default(), Popover::Closed);
        }
        if matches!(change, Change::Step(_)) {
            self.view.notices.clear();
            self.view.selection = None;
            self.playback.choose_speed(Speed::Rate(1.0));
        }
        self.classroom.change(change, self.runs.newest());
    }
}
