//! Which pictures and controls the page shows. A lesson and the tour show only those that they
//! need, and the laboratory has all.

use coracle_lab::outlook::{Outlook, outlook};
use coracle_lab::protocol::{Condition, Lab, SlowMotion, Speed};
use coracle_lessons::lesson::{Picture, Task};
use coracle_lessons::script::Instruction;

use super::State;
use super::classroom::{Cluster, Phase, View};
use super::workspace::Change;
use crate::cluster_view::Popover;
use crate::model::{Tab, Tour};

/// The visitor's choices. They end with the step of a lesson.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Display {
    /// Whether the step's cluster is shown in the laboratory.
    is_in_laboratory: bool,
    /// Whether the visitor has asked for the terminal in a step that does not need it.
    has_terminal: bool,
    pub(crate) is_terminal_large: bool,
}

/// The controls of a step, besides the actions in the picture.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Controls {
    pub(crate) terminal: bool,
    pub(crate) time: bool,
    pub(crate) repair: bool,
    pub(crate) delay: bool,
}

/// Whether the solution of a step uses an action with this name.
pub(crate) fn solution_uses(task: &Task, action: &str) -> bool {
    let is_it = |text: &String| text.split('"').nth(1) == Some(action);
    task.solution.iter().any(|instruction| match instruction {
        Instruction::Act(text) => is_it(text),
        Instruction::Acts(texts) => texts.iter().any(is_it),
        _ => false,
    })
}

fn controls_of(task: &Task) -> Controls {
    let is_command = |it: &Instruction| matches!(it, Instruction::Exec(_) | Instruction::Stop(_));
    Controls {
        terminal: task.solution.iter().any(is_command),
        // The learner acts on the cluster or waits for it.
        time: !task.solution.iter().all(is_command),
        repair: solution_uses(task, "heal"),
        delay: solution_uses(task, "network"),
    }
}

/// The pictures of a step. If its author has chosen none, its commands select one.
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
    /// Whether the page shows only the picture and the controls that it needs.
    pub(crate) fn is_focused(&self) -> bool {
        match self.classroom.view {
            View::Closed => false,
            _ => !(self.display.is_in_laboratory && self.classroom.offers_laboratory()),
        }
    }

    pub(crate) fn is_laboratory(&self) -> bool {
        !self.is_focused()
    }

    pub(super) fn show_in_laboratory(&mut self, is_wanted: bool) {
        // A lesson has no way back from an earlier moment.
        self.playback.look_back(&mut self.view.lab, None);
        self.display = Display::default();
        self.change_workspace(Change::Tab(Tab::of(&self.pictures())));
        self.change_workspace(Change::SidePanel(false));
        (self.display.is_in_laboratory, self.view.popover) = (is_wanted, Popover::Closed);
    }

    pub(super) fn show_terminal(&mut self) {
        self.display.has_terminal = true;
        self.guide.iter_mut().for_each(|guide| guide.is_folded = true);
        if self.is_compact() && self.is_laboratory() {
            self.change_workspace(Change::Tab(Tab::Client));
        }
    }

    pub(crate) fn pictures(&self) -> Vec<Picture> {
        match (self.classroom.lesson(), self.tab()) {
            (_, Tab::Picture(picture)) if self.is_laboratory() => vec![Picture::Cluster, picture],
            (Some(open), _) if self.is_focused() => pictures_of(open.task()),
            _ => vec![Picture::Cluster],
        }
    }

    /// The controls beside the picture while the page [is focused](State::is_focused).
    pub(crate) fn controls(&self) -> Controls {
        if self.classroom.is_directed() {
            return Controls::default();
        }
        let (mut controls, is_ready) = match &self.classroom.view {
            View::Lesson(open) => (controls_of(open.task()), open.cluster == Cluster::Ready),
            view => (Controls::default(), *view != View::Loading),
        };
        // The tour's own commands are shown in the picture.
        let has_commands = self.runs.newest() > 0 && self.classroom.view != View::Tour;
        controls.terminal |= self.display.has_terminal || has_commands;
        // The controls must not depend on the solution of an incident.
        if self.classroom.is_concealed() {
            controls = Controls { terminal: true, time: true, ..Controls::default() };
        }
        // Keys, scripts and a click on a message can also change the speed.
        controls.time |= is_ready && self.playback.speed != Speed::Rate(1.0);
        controls
    }

    /// Time slows down only if the messages are visible.
    pub(crate) fn slow_motion(&self) -> SlowMotion {
        let is_visible = !self.view.geometry.plan.is_row
            && self.guide.is_none()
            && !self.classroom.is_concealed();
        match self.classroom.lesson().map(|open| &open.cluster) {
            _ if !self.playback.wants_slow_motion || !is_visible => SlowMotion::Off,
            _ if self.classroom.phase() != Phase::Free => SlowMotion::Off,
            Some(Cluster::Ready) => SlowMotion::All,
            Some(_) => SlowMotion::Off,
            None if matches!(self.classroom.view, View::Check(_)) => SlowMotion::Off,
            None => SlowMotion::Writes,
        }
    }
}

fn is_whole(lab: &Lab) -> bool {
    let works = |condition: &Condition| matches!(condition, Condition::Up | Condition::Starting);
    lab.nodes.iter().all(|node| works(&node.condition)) && !lab.links.iter().any(|link| link.cut)
}

/// Whether the tour cannot go on before a repair.
pub(crate) fn needs_repair(state: &State) -> bool {
    let is_blocked = matches!(outlook(&state.view.lab), Outlook::Blocked { .. });
    match state.classroom.tour {
        Tour::Written { .. } => !is_whole(&state.view.lab),
        Tour::Done { .. } => false,
        _ => is_blocked && !is_whole(&state.view.lab),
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
    fn the_solution_selects_controls_and_pictures() {
        let mut task = Task { solution: vec![exec("watch a"), exec("get a")], ..Task::default() };
        assert_eq!(controls_of(&task), Controls { terminal: true, ..Controls::default() });
        assert_eq!(pictures_of(&task), [Picture::Cluster, Picture::Watchers]);
        task.solution = vec![Instruction::Act(r#"{"heal":true}"#.into())];
        assert_eq!(
            controls_of(&task),
            Controls { time: true, repair: true, ..Controls::default() }
        );
        task.show = vec![Picture::Keys];
        assert_eq!(pictures_of(&task), [Picture::Keys]);
    }
}
