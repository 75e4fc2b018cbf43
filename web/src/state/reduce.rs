//! The messages that change the state, and the function that applies them without side effects.

use std::rc::Rc;

use coracle_lab::protocol::{Flight, Lab, Nanos, NodeNumber, PacketId, Report, Speed};
use coracle_lessons::lesson::Picture;

use super::display::Display;
use super::geometry::{Call, Geometry, Plan, Room};
use super::held::Hold;
use super::live::Live;
use super::presets::Playing;
use super::runs::{self, Source};
use super::scenarios::{Guide, Phase};
use super::{Beginning, Popover, Selection, State, Tab, Theme};
use crate::classroom::state::{Change, View};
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
    /// Opens or closes all tools.
    Tools(bool),
    /// Shows or hides a picture.
    Picture(Picture),
    Contents(Rc<Contents>),
    LargeTerminal(bool),
    SlowMotion(bool),
    ReducedMotion(bool),
    Tab(Tab),
    Resized(Room),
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
    /// The scenario that plays has come to a stop, or goes on.
    Phase(Phase),
    Classroom(Change),
    /// A new experiment was requested, so the data of the current one is not needed.
    Restarted,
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
                View::Closed if self.is_focused() => Call::Omitted,
                View::Tour => Call::Needed,
                _ if self.classroom.is_story() => Call::Needed,
                _ => Call::IfRoom,
            },
            has_lanes: !self.is_focused(),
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
                self.is_paused_for_message = self.classroom.view != View::Closed;
            }
            Msg::Popover(extent) => self.popover = extent,
            Msg::Tools(has_tools) => self.show_tools(has_tools),
            Msg::Picture(picture) => self.toggle_picture(picture),
            Msg::Contents(contents) => self.contents = contents,
            Msg::LargeTerminal(is_large) => self.display.is_terminal_large = is_large,
            Msg::SlowMotion(is_wanted) => self.wants_slow_motion = is_wanted,
            Msg::ReducedMotion(is_reduced) => {
                // Heartbeats never stop. The visitor can show them again.
                (self.prefers_reduced_motion, self.heartbeats) = (is_reduced, !is_reduced);
            }
            Msg::Tab(tab) => {
                self.display.has_terminal |= tab == Tab::Terminal;
                *self.tools() |= !matches!(tab, Tab::Terminal | Tab::Inspect);
                self.open(tab);
            }
            Msg::Resized(room) => self.room = room,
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
            Msg::Guide(guide) => {
                // Scenarios refer to the panels.
                self.has_laboratory_tools |= guide.is_some();
                self.guide = guide;
            }
            Msg::Phase(phase) => self.guide_to(phase),
            Msg::Classroom(change) => self.change_classroom(change),
            Msg::Restarted => self.begin_anew(),
            Msg::Found(found) => self.found = found,
            Msg::Reveal => self.reveal(),
            Msg::Linked => {
                self.is_linked = true;
                self.has_laboratory_tools = true;
            }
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
            (self.tab, self.side, self.popover) = (Tab::default(), Tab::default(), Popover::Closed);
        }
        if matches!(change, Change::Step(_)) {
            self.notices.clear();
            self.selection = None;
            self.choose_speed(Speed::Rate(1.0));
        }
        self.classroom.change(change, self.runs.newest());
    }

    fn show_tools(&mut self, has_tools: bool) {
        if !has_tools {
            // Only the tools have the way back from an earlier moment or another picture.
            self.look_back(None);
            self.display = Display::default();
        }
        *self.tools() = has_tools;
        self.popover = Popover::Closed;
    }

    /// Whether the present view has all tools.
    fn tools(&mut self) -> &mut bool {
        match self.classroom.view {
            View::Closed => &mut self.has_laboratory_tools,
            _ => &mut self.display.has_tools,
        }
    }

    fn guide_to(&mut self, phase: Phase) {
        let Some(guide) = &mut self.guide else { return };
        let told = match &phase {
            Phase::Stopped(told) => Some(told.tab),
            _ => None,
        };
        guide.reached += usize::from(told.is_some());
        guide.phase = phase;
        if let Some(tab) = told.flatten() {
            self.open(tab);
        }
    }
}
