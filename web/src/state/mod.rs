//! The page's state: a [`State`], the messages [`Msg`] that change it, and the function `reduce`
//! without side effects.
//!
//! | module | holds |
//! |---|---|
//! | [`display`] | which pictures and controls are shown |
//! | [`placement`] | the place of the popover |
//! | [`flights`] | the messages on the canvas |
//! | [`geometry`] | the positions of nodes and links |
//! | [`groups`] | whether the network is divided |
//! | [`feed`] | the lines of the event feed |
//! | [`causes`] | the reasons why a node's role changes |
//! | [`live`] | what the picture shows of a real cluster |
//! | [`logs`] | compares the logs |
//! | [`runs`] | commands and their output |
//! | [`moment`] | a moment of a run as a part of an address |
//! | [`stores`] | compares the keys |
//! | [`command`] | builds and completes command lines |
//! | [`past`] | the record of earlier moments |
//! | [`presets`] | sequences of actions for the visitor's own cluster |
//! | [`scenarios`] | scenarios with explanations, on clusters of their own |
//! | [`keys`] | the functions of keys |
//! | [`speed`] | the possible speeds |

pub(crate) mod causes;
pub(crate) mod command;
pub(crate) mod display;
pub(crate) mod feed;
pub(crate) mod flights;
pub(crate) mod geometry;
pub(crate) mod groups;
pub(crate) mod keys;
pub(crate) mod live;
pub(crate) mod logs;
pub(crate) mod moment;
pub(crate) mod past;
pub(crate) mod placement;
pub(crate) mod presets;
pub(crate) mod runs;
pub(crate) mod scenarios;
pub(crate) mod speed;
pub(crate) mod stores;

use std::mem;
use std::rc::Rc;

use coracle_lab::protocol::{
    Answer, Condition, Flight, Frame, Lab, LinkView, Nanos, NodeNumber, NodeView, PacketId, Record,
    Report, Settings, Speed, StorageKind, StorageReason, What,
};
use coracle_lessons::lesson::Picture;

use crate::classroom::director;
use crate::classroom::state::{Change, Classroom, View};
use crate::classroom::tour::{Tour, needs_repair};
use crate::pictures::contents::Contents;
use crate::words::raft;
use display::Display;
use feed::Feed;
use flights::{Flights, Moment};
use geometry::{Geometry, Plan};
use live::Live;
use past::Past;
use presets::Playing;
use runs::{Run, Runs, Source};
use scenarios::{Guide, Phase};

use crate::words::engine;
use crate::words::labels::tabs as text;

/// How far the page may draw ahead of the last frame, in real milliseconds.
const AHEAD_MS: f64 = 17.0;
const NOTICES_MAX: usize = 3;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Selection {
    Node(NodeNumber),
    /// A client in the picture, except the terminal.
    Client(NodeNumber),
    /// The smaller number is first.
    Link(NodeNumber, NodeNumber),
    /// A command in the terminal, by its number.
    Command(u64),
    /// The whole message, because it may arrive while the visitor reads it.
    Message(Flight),
}

/// How much the popover beside the selected element shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Popover {
    #[default]
    Closed,
    Actions,
    /// Also the state and the rare actions of a node.
    Details,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tab {
    #[default]
    Inspect,
    Client,
    Faults,
    Logs,
    Keys,
    Terminal,
    Feed,
}

impl Tab {
    pub(crate) const ALL: [Tab; 7] =
        [Tab::Inspect, Tab::Client, Tab::Faults, Tab::Logs, Tab::Keys, Tab::Terminal, Tab::Feed];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Tab::Inspect => text::INSPECT,
            Tab::Client => text::CLIENT,
            Tab::Faults => text::FAULTS,
            Tab::Logs => text::LOGS,
            Tab::Keys => text::KEYS,
            Tab::Terminal => text::TERMINAL,
            Tab::Feed => text::FEED,
        }
    }

    pub(crate) fn id(self) -> &'static str {
        match self {
            Tab::Inspect => "inspect",
            Tab::Client => "client",
            Tab::Faults => "faults",
            Tab::Logs => "logs",
            Tab::Keys => "keys",
            Tab::Terminal => "terminal",
            Tab::Feed => "feed",
        }
    }

    /// Whether a wide page always shows this tab.
    pub(crate) fn has_own_place(self) -> bool {
        matches!(self, Tab::Terminal | Tab::Feed)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Theme {
    /// The theme of the operating system.
    #[default]
    Auto,
    Light,
    Dark,
}

/// An experiment to begin, which deletes the current data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Beginning {
    New {
        seed: u64,
        nodes: NodeNumber,
        storage: StorageKind,
    },
    /// A saved experiment.
    Saved(String),
}

/// A message that the visitor can close.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Notice {
    pub(crate) number: u64,
    pub(crate) text: String,
    /// Whether it disappears after some time.
    pub(crate) expires: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct State {
    /// The visible moment: the present, or an earlier one.
    pub(crate) lab: Lab,
    /// Set in the console, where `lab` describes a real cluster.
    pub(crate) live: Option<Live>,
    /// The present and its messages, while an earlier moment is visible.
    present: Option<(Lab, Flights)>,
    pub(crate) past: Past,
    /// Whether a frame has arrived.
    pub(crate) is_alive: bool,
    /// The arrival of the last frame, in real milliseconds.
    frame_at: f64,
    pub(crate) speed: Speed,
    /// The speed before the pause.
    pub(crate) resume: Speed,
    /// Whether time ran until the visitor selected a message, in a lesson or the tour.
    is_paused_for_message: bool,
    /// The rate of time while slow motion replaces `speed`.
    pub(crate) slow_rate: Option<f64>,
    /// Whether time stands still, because a lesson waits for the learner.
    is_waiting: bool,
    pub(crate) wants_slow_motion: bool,
    pub(crate) prefers_reduced_motion: bool,
    pub(crate) flights: Flights,
    pub(crate) feed: Feed,
    pub(crate) runs: Runs,
    pub(crate) selection: Option<Selection>,
    /// Whether it was selected with the keyboard.
    pub(crate) is_keyed: bool,
    pub(crate) popover: Popover,
    pub(crate) display: Display,
    /// The cluster as the learner found it, in an incident.
    pub(crate) found: Option<Rc<Lab>>,
    pub(crate) contents: Rc<Contents>,
    /// It follows from the other fields, and is stored because the layout is costly to compute.
    pub(crate) geometry: Rc<Geometry>,
    pub(crate) tab: Tab,
    /// The tab beside the ring on a wide page.
    pub(crate) side: Tab,
    pub(crate) storage: Option<StorageReason>,
    pub(crate) fatal: Option<String>,
    pub(crate) notices: Vec<Notice>,
    notice_number: u64,
    /// The size of the stage, in CSS pixels.
    size: (f64, f64),
    /// Whether everything is large enough for a lecture hall.
    pub(crate) is_projected: bool,
    pub(crate) heartbeats: bool,
    pub(crate) is_help_open: bool,
    /// The experiment that begins if the visitor agrees to delete the data.
    pub(crate) asked: Option<Beginning>,
    pub(crate) theme: Theme,
    pub(crate) playing: Option<Playing>,
    pub(crate) guide: Option<Guide>,
    /// How many experiments have begun: a late answer belongs to an earlier one.
    pub(crate) attempt: u32,
    pub(crate) classroom: Classroom,
    /// Whether the visitor has already selected a node, so that the hint is not needed any more.
    pub(crate) is_greeted: bool,
    /// The number of commands and faults of the visitor or a script in this experiment.
    pub(crate) actions: usize,
    /// Whether the run is from a link, and not from the visitor's own disks.
    pub(crate) is_linked: bool,
}

impl Default for State {
    fn default() -> State {
        State {
            lab: expected(),
            live: None,
            present: None,
            past: Past::default(),
            is_alive: false,
            frame_at: 0.0,
            speed: Speed::Rate(1.0),
            resume: Speed::Rate(1.0),
            is_paused_for_message: false,
            slow_rate: None,
            is_waiting: false,
            wants_slow_motion: true,
            prefers_reduced_motion: false,
            flights: Flights::default(),
            feed: Feed::default(),
            runs: Runs::default(),
            selection: None,
            is_keyed: false,
            popover: Popover::Closed,
            display: Display::default(),
            found: None,
            contents: Rc::default(),
            geometry: Rc::default(),
            tab: Tab::default(),
            side: Tab::default(),
            storage: None,
            fatal: None,
            notices: Vec::new(),
            notice_number: 0,
            size: (0.0, 0.0),
            is_projected: false,
            heartbeats: true,
            is_help_open: false,
            asked: None,
            theme: Theme::default(),
            playing: None,
            guide: None,
            attempt: 0,
            classroom: Classroom::default(),
            is_greeted: false,
            actions: 0,
            is_linked: false,
        }
    }
}

/// The cluster that the page shows until the first frame arrives.
fn expected() -> Lab {
    let nodes = 1..=Settings::default().nodes;
    let nodes = nodes.map(|id| NodeView { id, ..NodeView::default() }).collect();
    Lab { nodes, ..Lab::default() }
}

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
    /// Opens or closes all tools in a lesson or on the front page.
    Tools(bool),
    /// Shows or hides a picture.
    Picture(Picture),
    Contents(Rc<Contents>),
    LargeTerminal(bool),
    SlowMotion(bool),
    ReducedMotion(bool),
    Tab(Tab),
    Resized(f64, f64),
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
            size: self.size,
            nodes: self.ring(),
            clients: self.lab.clients.iter().map(|client| client.id).collect(),
            is_row: !self.pictures().contains(&Picture::Cluster),
            is_projected: self.is_projected,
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
                self.display.has_tools |= !matches!(tab, Tab::Terminal | Tab::Inspect);
                self.open(tab);
            }
            Msg::Resized(width, height) => self.size = (width, height),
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
            Msg::Phase(phase) => self.guide_to(phase),
            Msg::Classroom(change) => self.change_classroom(change),
            Msg::Restarted => self.begin_anew(),
            Msg::Found(found) => self.found = found,
            Msg::Reveal => self.reveal(),
            Msg::Linked => self.is_linked = true,
            Msg::Notice(text) => self.notice(text, true),
            Msg::Unnotice(number) => self.notices.retain(|notice| notice.number != number),
        }
    }

    fn change_classroom(&mut self, change: Change) {
        if matches!(change, Change::Step(_) | Change::View(_)) {
            self.display = Display::default();
            (self.tab, self.side, self.popover) = (Tab::default(), Tab::default(), Popover::Closed);
        }
        if matches!(change, Change::Step(_)) {
            self.notices.clear();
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
        (self.display.has_tools, self.popover) = (has_tools, Popover::Closed);
    }

    fn report(&mut self, report: Report, real: f64) {
        match report {
            Report::Frame(frame) => self.frame(*frame, real),
            Report::Began { id, line, node } => self.runs.begin(id, line, node),
            Report::Typed { id, text } => self.runs.push(id, Source::Typed, text.as_bytes()),
            Report::Output { id, stream, data } => self.runs.push(id, stream.into(), &data),
            Report::Packet { id, node, at, body } => self.runs.packet(id, node, at, &body),
            Report::Exit { id, code } => self.runs.end(id, code),
            Report::Done { result: Err(sentence), .. } => self.notice(sentence, true),
            // A repetition can take long, and the visitor may be absent at its end.
            Report::Done { result: Ok(Answer::OtherCourse(sentence)), .. } => {
                self.notice(sentence, false);
            }
            Report::Done { result: Ok(_), .. } => {}
            Report::Storage(reason) => {
                if reason == StorageReason::Lost {
                    self.notices.clear();
                    self.notice(engine::storage(&reason), false);
                }
                self.storage = Some(reason);
            }
            Report::Fatal(end) => self.fatal = Some(engine::ending(&end)),
            // The page has already offered the download, and the command prints a message.
            Report::File { .. } => {}
        }
    }

    fn frame(&mut self, frame: Frame, real: f64) {
        let before = self.present();
        let is_another = frame.lab.time < before.time || frame.lab.seed != before.seed;
        if self.is_alive && is_another {
            self.forget();
        }
        self.is_alive = true;
        let is_event = frame.records.iter().any(feed::is_event);
        for Record { node, what, .. } in &frame.records {
            self.actions += usize::from(matches!(what, What::Acted(_)));
            if matches!(what, What::Failed(_)) && self.node(*node).is_some_and(|it| it.is_joining) {
                self.notice(raft::not_joined(*node), false);
            }
        }
        self.feed.absorb(&frame);
        let flights = match &mut self.present {
            Some((_, flights)) => flights,
            None => &mut self.flights,
        };
        flights.absorb(&frame, real);
        if self.classroom.is_story() && self.classroom.phase() != director::Phase::Free {
            flights.draw_exactly();
        }
        // The messages of a step's preparation would all be drawn at once when the step begins.
        if self.classroom.is_preparing() {
            flights.settle();
        }
        let time = frame.lab.time;
        self.runs.mark(time);
        self.past.keep(&frame.lab, is_event, || flights.under_way(time, true));
        if let Some((present, _)) = &mut self.present {
            *present = frame.lab;
            return;
        }
        // A scenario pauses time between the parts of the way to its next stop.
        let is_guided = self.guide.as_ref().is_some_and(|guide| guide.phase == Phase::Moving);
        // No frame has a speed from before the page's latest choice: `Engine` replaces it.
        if frame.lab.speed != self.speed && !(is_guided && frame.lab.is_paused()) {
            self.choose_speed(frame.lab.speed);
        }
        (self.lab, self.slow_rate) = (frame.lab, frame.slow_rate);
        (self.frame_at, self.is_waiting) = (real, frame.is_waiting);
        if let Some(Selection::Node(node)) = self.selection
            && self.node(node).is_none()
        {
            self.selection = None;
        }
    }

    fn choose_speed(&mut self, speed: Speed) {
        self.is_paused_for_message = false;
        self.speed = speed;
        if speed != Speed::Paused {
            self.resume = speed;
        }
    }

    /// The speed with which time must continue, if a message has paused it and its card is closed.
    pub(crate) fn speed_after_message(&self) -> Option<Speed> {
        let is_open = self.popover != Popover::Closed
            && matches!(self.selection, Some(Selection::Message(_)));
        (self.is_paused_for_message && !is_open && !self.is_looking_back()).then_some(self.resume)
    }

    fn select(&mut self, selection: Option<Selection>) {
        self.is_greeted |= matches!(selection, Some(Selection::Node(_)));
        if selection.is_some() {
            self.open(Tab::Inspect);
        }
        self.popover = if selection.is_some() { Popover::Actions } else { Popover::Closed };
        (self.selection, self.is_keyed) = (selection, false);
    }

    fn open(&mut self, tab: Tab) {
        self.tab = tab;
        if !tab.has_own_place() {
            self.side = tab;
        }
    }

    /// Removes the data of the previous run.
    fn forget(&mut self) {
        self.flights.clear();
        self.feed.clear();
        self.past.clear();
        self.runs.begin_anew();
        self.contents = Rc::default();
        self.actions = 0;
        self.classroom.tour = Tour::default();
        self.present = None;
    }

    fn begin_anew(&mut self) {
        self.runs.abandon();
        self.forget();
        self.found = None;
        self.selection = None;
        self.playing = None;
        self.guide = None;
        self.attempt += 1;
        self.fatal = None;
        self.asked = None;
        // The remaining notices are about the loaded experiment.
        self.notices.retain(|notice| notice.expires);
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

    fn notice(&mut self, text: String, expires: bool) {
        self.notice_number += 1;
        self.notices.push(Notice { number: self.notice_number, text, expires });
        if self.notices.len() > NOTICES_MAX {
            self.notices.remove(0);
        }
    }

    fn look_back(&mut self, time: Option<Nanos>) {
        match time.and_then(|time| self.past.at(time)) {
            Some(moment) => self.show_moment(moment.lab.clone(), &moment.flights),
            None => {
                if let Some((lab, flights)) = self.present.take() {
                    (self.lab, self.flights) = (lab, flights);
                }
            }
        }
    }

    /// Whether the picture shows the cause of an incident that is solved.
    pub(crate) fn is_revealing(&self) -> bool {
        self.is_looking_back() && self.found.is_some() && self.is_focused()
    }

    fn reveal(&mut self) {
        if let Some(found) = &self.found {
            self.show_moment(Lab::clone(found), &[]);
        }
    }

    fn show_moment(&mut self, lab: Lab, flights: &[Flight]) {
        let lab = mem::replace(&mut self.lab, lab);
        let flights = mem::replace(&mut self.flights, Flights::still(flights));
        self.present.get_or_insert((lab, flights));
    }

    /// The commands in the terminal, at the moment that is shown.
    pub(crate) fn shown_runs(&self) -> Vec<Rc<Run>> {
        // The repair of an incident remains visible beside its cause.
        match self.is_looking_back() && !self.is_revealing() {
            true => self.runs.at(self.lab.time),
            false => self.runs.all(),
        }
    }

    /// The cluster in the present, even if an earlier moment is visible.
    pub(crate) fn present(&self) -> &Lab {
        self.present.as_ref().map_or(&self.lab, |(lab, _)| lab)
    }

    pub(crate) fn is_looking_back(&self) -> bool {
        self.present.is_some()
    }

    /// Whether the content of a tab is visible, on a narrow or a wide page.
    pub(crate) fn is_open(&self, tab: Tab) -> bool {
        self.tab == tab || self.side == tab
    }

    /// The current moment. It is slightly ahead of the last frame, so that dots move smoothly.
    pub(crate) fn now(&self, real: f64) -> Moment {
        let rate = match self.speed {
            Speed::Paused => 0.0,
            _ if self.lab.is_paused() => 0.0,
            Speed::Rate(rate) => self.slow_rate.unwrap_or(rate),
            Speed::Full => f64::INFINITY,
        };
        let ahead_ms = (real - self.frame_at).clamp(0.0, AHEAD_MS);
        let ahead = if rate.is_finite() && !self.is_waiting { ahead_ms * 1e6 * rate } else { 0.0 };
        Moment {
            time: self.lab.time + ahead as u64,
            real,
            rate,
            is_still: self.prefers_reduced_motion,
        }
    }

    pub(crate) fn node(&self, node: NodeNumber) -> Option<&NodeView> {
        self.lab.nodes.iter().find(|view| view.id == node)
    }

    /// Whether the cluster contains data. The revision of an empty store is 1.
    pub(crate) fn has_data(&self) -> bool {
        self.lab.nodes.iter().any(|node| node.revision > 1)
    }

    /// The nodes on the ring.
    pub(crate) fn ring(&self) -> Vec<NodeNumber> {
        let present = self.lab.nodes.iter().filter(|node| node.condition != Condition::Removed);
        present.map(|node| node.id).collect()
    }

    /// The leader, if the page asks the visitor to click it.
    pub(crate) fn invited(&self) -> Option<NodeNumber> {
        match (&self.classroom.view, &self.classroom.tour) {
            _ if self.is_read_only() => None,
            (View::Tour, Tour::Written { leader, .. }) if !needs_repair(self) => Some(*leader),
            (View::Closed, _) if !self.is_greeted && self.guide.is_none() => {
                presets::leader(&self.lab)
            }
            _ => None,
        }
    }

    /// The groups of a divided network.
    pub(crate) fn groups(&self) -> Vec<Vec<NodeNumber>> {
        // A member does not know whether those that it cannot reach still reach each other.
        if self.is_read_only() { Vec::new() } else { groups::groups(&self.ring(), &self.lab.links) }
    }

    /// One direction of a link.
    pub(crate) fn way(&self, from: NodeNumber, to: NodeNumber) -> LinkView {
        let found = self.lab.links.iter().find(|link| link.from == from && link.to == to);
        found.copied().unwrap_or(LinkView { from, to, cut: false, own: None })
    }
}

#[cfg(test)]
mod tests {
    use coracle_lab::protocol::MILLISECOND;

    use super::*;

    fn frame(time: u64, speed: Speed) -> Msg {
        let nodes = vec![NodeView { id: 1, ..NodeView::default() }];
        let lab = Lab { time, speed, nodes, ..Lab::default() };
        Msg::Reported(Report::Frame(Box::new(Frame { lab, ..Frame::default() })), 100.0)
    }

    #[test]
    fn time_advances_slightly_between_frames() {
        let mut state = State::default();
        state.reduce(Msg::Speed(Speed::Rate(0.5)));
        state.reduce(frame(MILLISECOND, Speed::Rate(0.5)));
        assert_eq!(state.now(110.0).time, 6 * MILLISECOND);
        assert_eq!(state.now(9_999.0).time, MILLISECOND + 17 * MILLISECOND / 2);
        state.reduce(Msg::Speed(Speed::Paused));
        assert_eq!(state.now(110.0).time, MILLISECOND);
    }

    #[test]
    fn a_pause_remembers_the_speed() {
        let mut state = State::default();
        state.reduce(Msg::Speed(Speed::Rate(0.1)));
        state.reduce(Msg::Speed(Speed::Paused));
        assert_eq!(state.resume, Speed::Rate(0.1));
    }

    #[test]
    fn the_page_adopts_the_engines_speed() {
        let mut state = State::default();
        state.reduce(frame(0, Speed::Full));
        assert_eq!(state.speed, Speed::Full);
        state.reduce(frame(100, Speed::Paused));
        assert_eq!((state.speed, state.resume), (Speed::Paused, Speed::Full));
    }

    #[test]
    fn selecting_a_node_opens_its_panel_and_hides_the_hint() {
        let mut state = State::default();
        state.reduce(frame(0, Speed::Rate(1.0)));
        state.reduce(Msg::Tab(Tab::Feed));
        state.reduce(Msg::Select(Some(Selection::Node(1))));
        assert!(state.is_greeted);
        assert_eq!((state.tab, state.side), (Tab::Inspect, Tab::Inspect));
        state.reduce(Msg::Tab(Tab::Terminal));
        assert_eq!((state.tab, state.side), (Tab::Terminal, Tab::Inspect));
    }

    #[test]
    fn failures_are_shown() {
        let mut state = State::default();
        let result = Err("node 9 does not exist".to_string());
        state.reduce(Msg::Reported(Report::Done { id: 1, result }, 0.0));
        assert_eq!(state.notices[0].text, "node 9 does not exist");
        state.reduce(Msg::Unnotice(state.notices[0].number));
        assert!(state.notices.is_empty());
    }

    #[test]
    fn the_notice_about_another_course_remains_until_it_is_closed() {
        let mut state = State::default();
        let result = Ok(Answer::OtherCourse("it differs".to_string()));
        state.reduce(Msg::Reported(Report::Done { id: 1, result }, 0.0));
        assert_eq!(
            (state.notices[0].text.as_str(), state.notices[0].expires),
            ("it differs", false)
        );
        state.reduce(Msg::Restarted);
        assert!(state.notices.is_empty());
    }
}
