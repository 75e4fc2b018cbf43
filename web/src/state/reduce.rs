//! The messages that change the state, and the function that applies them without side effects.

use std::rc::Rc;

use coracle_lab::protocol::{Flight, Lab, Nanos, NodeNumber, PacketId, Report, Speed};
use coracle_lessons::lesson::Picture;

use super::classroom::{Change, View};
use super::display::Display;
use super::playback::held::Hold;
use super::presets::Playing;
use super::runs::{self, Source};
use super::scenarios::{self, Guide};
use super::workspace::{self, Workspace};
use super::{Beginning, Popover, Selection, State, Theme};
use crate::cluster_view::layout::geometry::{Call, Geometry, Plan, Room};
use crate::cluster_view::live::Live;
use crate::pictures::contents::Contents;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Msg {
    /// A report of the engine, and its arrival in real milliseconds.
    Reported(Report, f64),
    /// The console has a new state of its cluster.
    Live(Box<(Lab, Live)>),
    /// The visitor chose a speed.
    Speed(Speed),
    /// Shows an earlier moment, or the present.
    LookBack(Option<Nanos>),
    /// Shows an earlier moment that the engine has recorded.
    Moment(Box<(Lab, Vec<Flight>)>),
    /// See [`State::sought`].
    Sought(Nanos),
    Hold(Hold),
    /// What the terminal shows in place of a command whose output goes into a pipe.
    Piped(u64, runs::Piped),
    /// A notice that stays until the visitor closes it.
    Warning(String),
    Select(Option<Selection>),
    /// The same with the keyboard.
    SelectByKey(Selection),
    SelectMessage(PacketId),
    /// The selection of a message has paused time.
    PausedForMessage,
    Popover(Popover),
    /// Shows the cluster of a lesson in the laboratory, or returns to the lesson.
    InLaboratory(bool),
    Workspace(workspace::Change),
    /// The visitor is about to type a command.
    ShowTerminal,
    Contents(Rc<Contents>),
    LargeTerminal(bool),
    SlowMotion(bool),
    ReducedMotion(bool),
    Resized(Room),
    WindowResized(Room),
    /// The table of logs shows its sentence about a new leader's empty entry.
    EmptyEntryExplained,
    Heartbeats(bool),
    Help(bool),
    Ask(Option<Beginning>),
    Theme(Theme),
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
    Guide(Option<Guide>),
    Scenario(scenarios::Change),
    Classroom(Change),
    /// A new experiment was requested, so the data of the current one is not needed.
    Restarted,
    /// Discards everything that the engine has not reported.
    Reset,
    /// The cluster at the beginning of an incident.
    Found(Option<Rc<Lab>>),
    /// Shows that cluster, if there is one, like an earlier moment.
    Reveal,
    /// A run from a link begins.
    Linked,
    Notice(String),
    Unnotice(u64),
}

impl State {
    pub(crate) fn reduce(&mut self, msg: Msg) {
        self.change(msg);
        let plan = Plan {
            room: self.room,
            nodes: self.ring(),
            clients: self.lab.clients.iter().map(|client| client.id).collect(),
            is_row: !self.pictures().contains(&Picture::Cluster),
            call: match self.classroom.view {
                _ if self.is_laboratory() => Call::Omitted,
                View::Tour => Call::Needed,
                _ if self.classroom.is_story() => Call::Needed,
                _ => Call::IfRoom,
            },
            groups: self.groups(),
            is_live: self.live.is_some(),
        };
        if plan != self.geometry.plan {
            self.geometry = Rc::new(Geometry::new(plan));
        }
    }

    fn change(&mut self, msg: Msg) {
        match msg {
            Msg::Reported(report, real) => self.report(report, real),
            Msg::Live(picture) => (self.lab, self.live) = (picture.0, Some(picture.1)),
            Msg::Speed(speed) => self.choose_speed(speed),
            Msg::Moment(moment) => self.show_moment(moment.0, &moment.1),
            Msg::Sought(time) => self.sought = Some(time),
            Msg::Hold(hold) => self.hold(hold),
            Msg::Piped(id, piped) => self.runs.pipe(id, piped),
            Msg::Warning(text) => self.notice(text, false),
            Msg::LookBack(time) => self.look_back(time),
            Msg::Select(selection) => self.select(selection),
            Msg::SelectByKey(selection) => {
                self.select(Some(selection));
                self.is_keyed = true;
            }
            Msg::SelectMessage(id) => {
                if let Some(flight) = self.flights.get(id).cloned() {
                    self.select(Some(Selection::Message(flight)));
                }
            }
            // In the laboratory, the visitor goes on to step through the messages.
            Msg::PausedForMessage => {
                self.is_paused_for_message = self.is_focused();
            }
            Msg::Popover(extent) => self.popover = extent,
            Msg::InLaboratory(is_wanted) => self.show_in_laboratory(is_wanted),
            Msg::Workspace(change) => self.change_workspace(change),
            Msg::ShowTerminal => self.show_terminal(),
            Msg::Contents(contents) => self.contents = contents,
            Msg::LargeTerminal(is_large) => self.display.is_terminal_large = is_large,
            Msg::SlowMotion(is_wanted) => self.wants_slow_motion = is_wanted,
            Msg::ReducedMotion(is_reduced) => {
                // Heartbeats never stop. The visitor can show them again.
                (self.prefers_reduced_motion, self.heartbeats) = (is_reduced, !is_reduced);
            }
            Msg::Resized(room) => self.room = room,
            Msg::WindowResized(room) => self.window = room,
            Msg::EmptyEntryExplained => self.note_empty_entry(),
            Msg::Heartbeats(shown) => self.heartbeats = shown,
            Msg::Help(open) => self.is_help_open = open,
            Msg::Ask(beginning) => self.asked = beginning,
            Msg::Theme(theme) => self.theme = theme,
            Msg::Projected(is_projected) => self.is_projected = is_projected,
            Msg::Began { id, line, node } => self.runs.begin(id, line, node),
            Msg::Typed { id, text } => self.runs.push(id, Source::Typed, text.as_bytes()),
            Msg::ClearRuns => self.runs.clear(),
            Msg::ForgetRuns(count) => self.runs.forget(count),
            Msg::Playing(playing) => self.playing = playing,
            Msg::Guide(guide) => self.guide = guide,
            Msg::Scenario(change) => self.change_scenario(change),
            Msg::Classroom(change) => self.change_classroom(change),
            Msg::Reset => self.reset(),
            Msg::Restarted => self.begin_anew(),
            Msg::Found(found) => self.found = found,
            Msg::Reveal => self.reveal(),
            Msg::Linked => self.is_linked = true,
            Msg::Notice(text) => self.notice(text, true),
            Msg::Unnotice(number) => self.notices.retain(|notice| notice.number != number),
        }
    }

    fn change_classroom(&mut self, change: Change) {
        if matches!(change, Change::Step(_) | Change::View(_) | Change::Left | Change::Rewind) {
            self.hold(Hold::Release);
        }
        if matches!(change, Change::Step(_) | Change::View(_)) {
            self.display = Display::default();
            (self.workspace, self.popover) = (Workspace::default(), Popover::Closed);
        }
        if matches!(change, Change::Step(_)) {
            self.notices.clear();
            self.selection = None;
            self.choose_speed(Speed::Rate(1.0));
        }
        self.classroom.change(change, self.runs.newest());
    }
}
