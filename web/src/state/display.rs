//! Which pictures and controls are shown. A lesson and the tour show only those that they need; the
//! laboratory shows all.

use coracle_lab::availability::{WritePrediction, predict_write};
use coracle_lab::protocol::{Condition, Lab, SlowMotion, Speed};
use coracle_lessons::lesson::{Picture, Task};
use coracle_lessons::script::Instruction;

use super::State;
use super::classroom::{ClassroomView, ClusterStatus, ScriptPhase};
use super::workspace::WorkspaceMsg;
use crate::cluster_view::PopoverMode;
use crate::model::{Tab, TourStep};

/// The visitor's display choices. They are reset with each step of a lesson.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DisplayOptions {
    /// Whether the step's cluster is shown in the laboratory.
    is_in_laboratory: bool,
    /// Whether the visitor has asked for the terminal in a step that does not need it.
    has_terminal: bool,
    pub(crate) is_terminal_large: bool,
}

/// Which controls a step shows, in addition to the actions in the picture.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct VisibleControls {
    pub(crate) has_terminal: bool,
    pub(crate) has_time_controls: bool,
    pub(crate) has_repair_control: bool,
    pub(crate) has_delay_control: bool,
}

/// Whether the solution of a step uses an action with this name.
pub(crate) fn solution_uses(task: &Task, action: &str) -> bool {
    let is_action = |text: &String| text.split('"').nth(1) == Some(action);
    task.solution.iter().any(|instruction| match instruction {
        Instruction::Act(text) => is_action(text),
        Instruction::Acts(texts) => texts.iter().any(is_action),
        _ => false,
    })
}

fn controls_of(task: &Task) -> VisibleControls {
    let is_command = |it: &Instruction| matches!(it, Instruction::Exec(_) | Instruction::Stop(_));
    VisibleControls {
        has_terminal: task.solution.iter().any(is_command),
        // Show the time controls if the solution contains any instruction other than a command.
        has_time_controls: !task.solution.iter().all(is_command),
        has_repair_control: solution_uses(task, "heal"),
        has_delay_control: solution_uses(task, "network"),
    }
}

/// The pictures of a step. If its author has chosen none, they are inferred from the solution's
/// commands.
fn pictures_of(task: &Task) -> Vec<Picture> {
    if !task.show.is_empty() {
        return task.show.clone();
    }
    let runs = |name: &str| {
        task.solution.iter().any(|instruction| match instruction {
            Instruction::Exec(command) => command.line.split_whitespace().next() == Some(name),
            _ => false,
        })
    };
    let by_command = [
        ("lock", Picture::Queue),
        ("elect", Picture::Queue),
        ("watch", Picture::Watchers),
        ("lease", Picture::Leases),
        ("txn", Picture::Transaction),
        ("compaction", Picture::Revisions),
        ("get", Picture::Keys),
    ];
    let idea = by_command.into_iter().find(|(name, _)| runs(name)).map(|(_, picture)| picture);
    [Picture::Cluster].into_iter().chain(idea).collect()
}

impl State {
    /// Whether the site is in focused mode, with only the pictures and controls that the text
    /// needs, rather than the full laboratory.
    pub(crate) fn is_focused(&self) -> bool {
        match self.classroom.view {
            ClassroomView::Closed => false,
            _ => !(self.display.is_in_laboratory && self.classroom.offers_laboratory()),
        }
    }

    pub(crate) fn is_laboratory(&self) -> bool {
        !self.is_focused()
    }

    pub(super) fn show_in_laboratory(&mut self, is_wanted: bool) {
        // Return to the present, because a lesson has no control for leaving a rewound view.
        self.playback.rewind(&mut self.view.lab, None);
        self.display = DisplayOptions::default();
        self.change_workspace(WorkspaceMsg::Tab(Tab::for_pictures(&self.pictures())));
        self.change_workspace(WorkspaceMsg::SidePanel(false));
        (self.display.is_in_laboratory, self.view.popover) = (is_wanted, PopoverMode::Closed);
    }

    pub(super) fn show_terminal(&mut self) {
        self.display.has_terminal = true;
        self.guide.iter_mut().for_each(|guide| guide.is_collapsed = true);
        if self.is_compact() && self.is_laboratory() {
            self.change_workspace(WorkspaceMsg::Tab(Tab::Client));
        }
    }

    pub(crate) fn pictures(&self) -> Vec<Picture> {
        match (self.classroom.lesson(), self.tab()) {
            (_, Tab::Picture(picture)) if self.is_laboratory() => vec![Picture::Cluster, picture],
            (Some(open), _) if self.is_focused() => pictures_of(open.task()),
            _ => vec![Picture::Cluster],
        }
    }

    /// The controls next to the picture while the site [is focused](State::is_focused).
    pub(crate) fn controls(&self) -> VisibleControls {
        if self.classroom.is_directed() {
            return VisibleControls::default();
        }
        let (mut controls, is_ready) = match &self.classroom.view {
            ClassroomView::Lesson(open) => {
                (controls_of(open.task()), open.cluster == ClusterStatus::Ready)
            }
            view => (VisibleControls::default(), *view != ClassroomView::Loading),
        };
        // The tour's own commands are shown in the picture.
        let has_commands = self.runs.newest_id() > 0 && self.classroom.view != ClassroomView::Tour;
        controls.has_terminal |= self.display.has_terminal || has_commands;
        // In an incident, always show the same controls, so that they do not reveal the solution.
        if self.classroom.is_incident_hidden() {
            controls = VisibleControls {
                has_terminal: true,
                has_time_controls: true,
                ..VisibleControls::default()
            };
        }
        // Show the time controls whenever the speed is not normal: shortcuts, scripts and a click
        // on a message can also change it.
        controls.has_time_controls |= is_ready && self.playback.speed != Speed::Rate(1.0);
        controls
    }

    /// Which events trigger slow motion. Time slows down only if messages are visible.
    pub(crate) fn slow_motion(&self) -> SlowMotion {
        let is_visible = !self.view.geometry.plan.is_row
            && self.guide.is_none()
            && !self.classroom.is_incident_hidden();
        match self.classroom.lesson().map(|open| &open.cluster) {
            _ if !self.playback.wants_slow_motion || !is_visible => SlowMotion::Off,
            _ if self.classroom.phase() != ScriptPhase::Interactive => SlowMotion::Off,
            Some(ClusterStatus::Ready) => SlowMotion::All,
            Some(_) => SlowMotion::Off,
            None if matches!(self.classroom.view, ClassroomView::LessonCheck(_)) => SlowMotion::Off,
            None => SlowMotion::Writes,
        }
    }
}

fn is_fault_free(lab: &Lab) -> bool {
    let works = |condition: &Condition| matches!(condition, Condition::Up | Condition::Starting);
    lab.nodes.iter().all(|node| works(&node.condition)) && !lab.links.iter().any(|link| link.cut)
}

/// Whether the tour cannot continue until the cluster is repaired.
pub(crate) fn needs_repair(state: &State) -> bool {
    let is_blocked = matches!(predict_write(&state.view.lab), WritePrediction::NoQuorum { .. });
    match state.classroom.tour {
        TourStep::Written { .. } => !is_fault_free(&state.view.lab),
        TourStep::Done { .. } => false,
        _ => is_blocked && !is_fault_free(&state.view.lab),
    }
}

#[cfg(test)]
mod tests {
    use coracle_lessons::script::Command;

    use super::*;

    fn exec(line: &str) -> Instruction {
        Instruction::Exec(Command { line: line.into(), ..Command::default() })
    }

    #[test]
    fn controls_and_pictures_are_inferred_from_the_solution() {
        let mut task = Task { solution: vec![exec("watch a"), exec("get a")], ..Task::default() };
        assert_eq!(
            controls_of(&task),
            VisibleControls { has_terminal: true, ..VisibleControls::default() }
        );
        assert_eq!(pictures_of(&task), [Picture::Cluster, Picture::Watchers]);
        task.solution = vec![Instruction::Act(r#"{"heal":true}"#.into())];
        assert_eq!(
            controls_of(&task),
            VisibleControls {
                has_time_controls: true,
                has_repair_control: true,
                ..VisibleControls::default()
            }
        );
        task.show = vec![Picture::Keys];
        assert_eq!(pictures_of(&task), [Picture::Keys]);
    }
}
