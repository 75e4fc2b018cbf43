//! The messages that change the state, and the side-effect-free reducer that applies them.

use std::rc::Rc;

use coracle_lab::protocol::{Lab, NodeNumber, PacketId, Report, Speed};
use coracle_ring::plane::Viewport;

use super::classroom::{ClassroomMsg, ClassroomView};
use super::confirmation::Confirmation;
use super::contents::{PastContents, StoreContents};
use super::display::DisplayOptions;
use super::guide::GuideMsg;
use super::playback::pinned::PinMsg;
use super::presentation::presentation;
use super::presets::RunningPreset;
use super::runs::{self, OutputSource};
use super::workspace::{self, SidePanelContent, Workspace};
use super::{PlaybackMsg, State};
use crate::cluster_view::{PopoverMode, Selection, ViewMsg};
use crate::model::ClusterRole;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Msg {
    View(ViewMsg),
    Playback(PlaybackMsg),
    Classroom(ClassroomMsg),
    /// A report from the engine, and its arrival time in wall-clock milliseconds.
    EngineReport(Report, f64),
    /// A pipeline's output, which the terminal shows instead of the command's own.
    PipeOutput(u64, runs::PipeOutput),
    SelectMessage(PacketId),
    /// Time was paused because the visitor selected a message.
    PausedForMessage,
    /// Shows the cluster of a lesson in the laboratory, or returns to the lesson.
    InLaboratory(bool),
    Workspace(workspace::WorkspaceMsg),
    /// The visitor is about to type a command.
    ShowTerminal,
    Contents(Rc<StoreContents>),
    PastContents(PastContents),
    LargeTerminal(bool),
    WindowResized(Viewport),
    Help(bool),
    Confirm(Option<Confirmation>),
    ProjectorMode(bool),
    CommandStarted {
        id: u64,
        line: String,
        node: Option<NodeNumber>,
    },
    CommandInput {
        id: u64,
        text: String,
    },
    ClearRuns,
    /// Puts the commands from before a reload at the start of the terminal.
    EarlierRuns(runs::CommandRuns),
    /// Removes this many of the oldest commands from the terminal.
    DropOldestRuns(usize),
    RunningPreset(Option<RunningPreset>),
    Guide(GuideMsg),
    /// A new experiment was requested, so the current one's data can be discarded.
    NewExperiment,
    /// Like `NewExperiment`, for a replay of the same run that ends earlier.
    ReplayRun,
    /// Discards all state that does not come from the engine.
    Reset,
    /// Shows an incident's initial cluster state, if there is one, as a rewound view.
    RevealIncident,
    /// Shows this cluster, and suspends the other.
    ShowCluster(ClusterRole),
    /// The guest, as it is now, can be reopened with this URL fragment.
    GuestAddress(String),
    /// Whether the cluster has writes of the visitor that no link or file has.
    VisitorWrites(bool),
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

impl From<PinMsg> for Msg {
    fn from(msg: PinMsg) -> Msg {
        Msg::Playback(PlaybackMsg::Pin(msg))
    }
}

impl From<ClassroomMsg> for Msg {
    fn from(change: ClassroomMsg) -> Msg {
        Msg::Classroom(change)
    }
}

impl State {
    pub(crate) fn reduce(&mut self, msg: Msg) {
        self.apply_message(msg);
        self.view.set_presentation(presentation(self));
    }

    fn apply_message(&mut self, msg: Msg) {
        match msg {
            Msg::View(msg) => self.change_view(msg),
            Msg::Playback(msg) => self.playback.apply(&mut self.view.lab, msg),
            Msg::Classroom(change) => self.change_classroom(change),
            Msg::EngineReport(report, real) => self.apply_report(report, real),
            Msg::PipeOutput(id, piped) => self.runs.pipe(id, piped),
            Msg::SelectMessage(id) => {
                if let Some(flight) = self.playback.flights.get(id).cloned() {
                    self.change_view(ViewMsg::Select(Some(Selection::Message(flight))));
                }
            }
            // Resume automatically only outside the laboratory, where the visitor may step through
            // messages.
            Msg::PausedForMessage => self.playback.is_paused_for_message = self.is_focused(),
            Msg::InLaboratory(is_wanted) => self.show_in_laboratory(is_wanted),
            Msg::Workspace(change) => self.change_workspace(change),
            Msg::ShowTerminal => self.show_terminal(),
            Msg::Contents(contents) => self.contents = contents,
            Msg::PastContents(contents) => self.past_contents = Some(contents),
            Msg::LargeTerminal(is_large) => self.display.is_terminal_large = is_large,
            Msg::WindowResized(viewport) => self.window = viewport,
            Msg::Help(open) => self.is_help_open = open,
            Msg::Confirm(confirmation) => self.confirmation = confirmation,
            Msg::ProjectorMode(is_projected) => self.is_projector_mode = is_projected,
            Msg::CommandStarted { id, line, node } => self.runs.begin(id, line, node),
            Msg::CommandInput { id, text } => {
                self.runs.push(id, OutputSource::Stdin, text.as_bytes())
            }
            Msg::ClearRuns => self.runs.clear(),
            Msg::EarlierRuns(runs) => self.runs.prepend(runs),
            Msg::DropOldestRuns(count) => self.runs.drop_oldest(count),
            Msg::RunningPreset(playing) => self.running_preset = playing,
            Msg::Guide(msg) => self.apply_guide_msg(msg),
            Msg::Reset => self.reset(),
            Msg::NewExperiment => self.start_experiment(),
            Msg::ReplayRun => {
                self.start_experiment();
                self.runs.clear_run();
            }
            Msg::RevealIncident => {
                if let Some(found) = &self.classroom.incident_start {
                    self.playback.show_state(&mut self.view.lab, Lab::clone(found), &[]);
                }
            }
            Msg::ShowCluster(role) => self.show_cluster(role),
            Msg::GuestAddress(address) => self.clusters.set_guest_address(address),
            Msg::VisitorWrites(has_writes) => self.clusters.set_has_writes(has_writes),
        }
    }

    /// Applies a view message. The laboratory shows most selections in its side panel rather than
    /// in a popover.
    fn change_view(&mut self, msg: ViewMsg) {
        let selects = matches!(msg, ViewMsg::Select(_) | ViewMsg::SelectByKey(_));
        self.view.apply_msg(msg);
        // Links, messages and a challenge's moves use a popover on the ring.
        let is_for_side_panel = match self.view.selection {
            Some(Selection::Node(_) | Selection::Client(_)) => !self.classroom.only_accepts_moves(),
            Some(Selection::Command(_)) | None => true,
            Some(Selection::Link(..) | Selection::Message(_)) => false,
        };
        if selects && is_for_side_panel && self.is_laboratory() {
            self.workspace.details = self.view.selection.clone().map(SidePanelContent::Selected);
            self.view.popover = PopoverMode::Closed;
        }
    }

    fn change_classroom(&mut self, change: ClassroomMsg) {
        if matches!(
            change,
            ClassroomMsg::Step(_)
                | ClassroomMsg::View(_)
                | ClassroomMsg::AbandonCluster
                | ClassroomMsg::RestartChallenge
        ) {
            self.playback.apply_pin(&mut self.view.lab, PinMsg::Unpin);
        }
        if matches!(change, ClassroomMsg::Step(_) | ClassroomMsg::View(_)) {
            self.display = DisplayOptions::default();
            (self.workspace, self.view.popover) = (Workspace::default(), PopoverMode::Closed);
        }
        // The front page has no timeline with which to return to the present.
        if matches!(change, ClassroomMsg::View(ClassroomView::Tour)) {
            self.playback.rewind(&mut self.view.lab, None);
        }
        if matches!(change, ClassroomMsg::Step(_)) {
            self.view.notices.clear();
            self.view.selection = None;
            self.playback.choose_speed(Speed::Rate(1.0));
        }
        self.classroom.apply_msg(change, self.runs.newest_id());
    }
}
