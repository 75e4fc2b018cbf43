//! The state of the course: the open lesson, and the learner's progress.

use std::collections::BTreeMap;
use std::rc::Rc;

use coracle_lab::protocol::{Lab, LessonMode, Nanos};
use coracle_lessons::Lesson;
use coracle_lessons::homework::file::BadFile;
use coracle_lessons::homework::file_step_key;
use coracle_lessons::lesson::{Entry, Step, Task};
use coracle_lessons::play::goals::Progress;
use coracle_lessons::play::{NodeFacts, ScriptPlayer};

use super::runs::CommandRuns;
use super::typed_command::commands_after;
use crate::library::record::SolvedStep;
use crate::model::{NavItem, TourStep};

/// What the classroom shows next to the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClassroomView {
    /// Nothing, so that the laboratory uses the whole page.
    #[default]
    Closed,
    /// The front page: the tour, and the links into the course.
    Tour,
    /// The list of lessons.
    Course,
    /// The links for teachers.
    Teach,
    /// The table that compares etcd with other stores, from the introduction of the lesson about
    /// them.
    Comparison(Box<OpenLesson>),
    /// How to run the native server.
    Server,
    /// A lesson is being loaded.
    Loading,
    Lesson(Box<OpenLesson>),
    /// The summary after the last step of a lesson.
    Ending(Box<OpenLesson>),
    /// The results of "Check this lesson".
    LessonCheck(Box<LessonCheck>),
    /// A lesson failed to load, with these errors.
    LoadFailed(Vec<String>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Classroom {
    pub(crate) view: ClassroomView,
    pub(crate) tour: TourStep,
    /// The lessons of this site, after they are loaded.
    pub(crate) course: Rc<Vec<Entry>>,
    /// The visitor's own progress.
    pub(crate) solved_steps: Rc<Vec<SolvedStep>>,
    /// On a homework task's page, the progress of the student whose work is recorded.
    homework_steps: Option<Rc<Vec<SolvedStep>>>,
    /// The progress file that the visitor has opened.
    pub(crate) progress_file: Option<Rc<ProgressFile>>,
    /// Incremented for each cluster that is prepared. Used to discard late responses about earlier
    /// ones.
    pub(crate) attempt: u32,
    /// The results of querying the nodes for the goals' conditions.
    pub(crate) goal_facts: NodeFacts,
    pub(crate) reached_stop: Option<ReachedStop>,
    /// The virtual time of the last query for goal conditions, and whether its results have
    /// arrived.
    last_query: (Nanos, bool),
    /// In an incident, the cluster's state when the learner started the step.
    pub(crate) incident_start: Option<Rc<Lab>>,
    /// A challenge that the learner has won, kept until the win is recorded in the learner's
    /// progress.
    pub(crate) won_challenge: Option<Box<OpenLesson>>,
    /// For each lesson name, the step in which the log table has explained a no-op entry.
    no_op_steps: BTreeMap<String, usize>,
}

/// An open lesson and its current step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OpenLesson {
    /// The lesson's name in links.
    pub(crate) name: String,
    pub(crate) lesson: Rc<Lesson>,
    pub(crate) step: usize,
    pub(crate) cluster: ClusterStatus,
    pub(crate) player: ScriptPlayer,
    pub(crate) progress: Progress,
    /// Only commands with a higher ID than this belong to this step.
    pub(crate) first_run: u64,
    /// The goals that were unreached when the learner overrode the step's pause with "Let it run".
    unpaused_goals: Vec<usize>,
    /// The learner's prediction.
    pub(crate) choice: Option<usize>,
    /// The number of hints shown. A value one above the step's number of hints means that the
    /// solution is shown too.
    pub(crate) hints_shown: usize,
    /// Whether the step continues the run of a link or of a saved experiment.
    pub(crate) is_linked: bool,
    pub(crate) script_state: ScriptState,
}

/// The preparation status of a step's cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClusterStatus {
    #[default]
    Preparing,
    Ready,
    /// The cluster could not be prepared, for this reason.
    Failed(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ScriptPhase {
    /// The visitor controls the cluster.
    #[default]
    Interactive,
    Playing,
    Stopped,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ScriptState {
    pub(crate) phase: ScriptPhase,
    /// The run's fingerprint at the end of the last script.
    pub(crate) fingerprint: String,
    /// How many times the reader has pressed "Next" during the current animation.
    pub(crate) skipped_stops: usize,
    /// The moves that the learner has chosen, and how many of them have been played.
    pub(crate) moves: Vec<String>,
    pub(crate) played_moves: usize,
    /// Whether the step has started a new cluster.
    pub(crate) has_restarted: bool,
    /// Whether the nodes are catching up with a recorded stop.
    pub(crate) is_catching_up: bool,
    /// Whether the Raft rule that the challenge normally disables is enabled.
    pub(crate) is_rule_enabled: bool,
}

/// The last stop of a story that the nodes have played to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReachedStop {
    pub(crate) lesson: Rc<Lesson>,
    pub(crate) step: usize,
    pub(crate) fingerprint: String,
    pub(crate) player: ScriptPlayer,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LessonCheck {
    /// The lesson's name in links.
    pub(crate) name: String,
    pub(crate) lesson: Rc<Lesson>,
    /// The problems of each step that was checked.
    pub(crate) problems: Vec<Vec<String>>,
    pub(crate) is_running: bool,
}

/// An opened progress file. It is separate from the visitor's own progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProgressFile {
    pub(crate) file: String,
    /// The steps, or why the file cannot be shown.
    pub(crate) steps: Result<Vec<SolvedStep>, BadFile>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ClassroomMsg {
    View(ClassroomView),
    Tour(TourStep),
    /// Abandons the previous step's cluster, so that its running script and late responses are
    /// ignored.
    AbandonCluster,
    Course(Vec<Entry>),
    SolvedSteps(Vec<SolvedStep>),
    HomeworkSteps(Option<Vec<SolvedStep>>),
    ProgressFile(Option<ProgressFile>),
    /// The learner begins another step of the open lesson, or the same one again.
    Step(usize),
    /// The preparation of a cluster has succeeded or failed.
    Prepared {
        attempt: u32,
        result: Result<ScriptPlayer, String>,
    },
    /// The nodes were queried for the goals' conditions at this virtual time.
    FactsQueried(Nanos),
    Facts {
        attempt: u32,
        facts: NodeFacts,
    },
    /// The learner has made an attempt, or reached a goal.
    Progress(Box<Progress>),
    /// Time keeps running at the current goal, although the step would pause it.
    LetTimeRun,
    /// A challenge restarts, and keeps its hints.
    RestartChallenge,
    ScriptState(ScriptState),
    ReachedStop(Box<ReachedStop>),
    Predict(usize),
    Hint,
    IncidentStart(Option<Rc<Lab>>),
    ChallengeWon(Option<Box<OpenLesson>>),
    NoOpExplained,
    /// The step continues the run of a link or of a saved experiment.
    RunFromLink,
}

impl Classroom {
    pub(crate) fn apply_msg(&mut self, change: ClassroomMsg, newest_run: u64) {
        match change {
            ClassroomMsg::View(view) => self.view = view,
            ClassroomMsg::Tour(tour) => self.tour = tour,
            ClassroomMsg::AbandonCluster => {
                self.attempt += 1;
                self.update_lesson(|open| open.script_state.phase = ScriptPhase::Interactive);
            }
            ClassroomMsg::RestartChallenge => {
                self.attempt += 1;
                self.update_lesson(|open| (open.cluster, open.progress) = Default::default());
            }
            ClassroomMsg::ScriptState(script_state) => {
                self.update_lesson(|open| open.script_state = script_state)
            }
            ClassroomMsg::ReachedStop(reached) => self.reached_stop = Some(*reached),
            ClassroomMsg::Course(course) => self.course = Rc::new(course),
            ClassroomMsg::SolvedSteps(done) => self.solved_steps = Rc::new(done),
            ClassroomMsg::HomeworkSteps(done) => self.homework_steps = done.map(Rc::new),
            ClassroomMsg::ProgressFile(report) => self.progress_file = report.map(Rc::new),
            ClassroomMsg::Step(step) => {
                self.attempt += 1;
                self.goal_facts = NodeFacts::default();
                self.last_query = (0, true);
                if let ClassroomView::Lesson(open) = &mut self.view {
                    **open = OpenLesson::new(open.name.clone(), open.lesson.clone(), step);
                    open.first_run = newest_run;
                }
            }
            ClassroomMsg::Prepared { attempt, result } => {
                if let ClassroomView::Lesson(open) = &mut self.view
                    && attempt == self.attempt
                {
                    open.finish_preparation(result);
                }
            }
            ClassroomMsg::FactsQueried(time) => self.last_query = (time, false),
            ClassroomMsg::Facts { attempt, facts } if attempt == self.attempt => {
                (self.goal_facts, self.last_query.1) = (facts, true);
            }
            ClassroomMsg::Facts { .. } => {}
            ClassroomMsg::Progress(progress) => {
                let ClassroomView::Lesson(open) = &mut self.view else { return };
                // New goals need new queries, even while time is paused.
                if open.progress.reached != progress.reached {
                    self.last_query.0 = 0;
                }
                open.progress = *progress;
            }
            ClassroomMsg::LetTimeRun => self.update_lesson(|open| {
                if open.progress.pauses_time {
                    open.unpaused_goals = open.progress.open_goals(open.task());
                }
            }),
            ClassroomMsg::Predict(choice) => self.update_lesson(|open| open.choice = Some(choice)),
            ClassroomMsg::IncidentStart(found) => self.incident_start = found,
            ClassroomMsg::ChallengeWon(open) => self.won_challenge = open,
            ClassroomMsg::NoOpExplained => self.mark_no_op_explained(),
            ClassroomMsg::Hint => self.update_lesson(|open| open.hints_shown += 1),
            ClassroomMsg::RunFromLink => self.update_lesson(|open| open.is_linked = true),
        }
    }

    fn update_lesson(&mut self, change: impl FnOnce(&mut OpenLesson)) {
        if let ClassroomView::Lesson(open) = &mut self.view {
            change(open);
        }
    }

    /// The steps that an open lesson shows as solved. In homework, only the student's own count,
    /// because students can share a browser.
    pub(crate) fn credited_steps(&self) -> &Rc<Vec<SolvedStep>> {
        self.homework_steps.as_ref().unwrap_or(&self.solved_steps)
    }

    /// The CSS classes that lay out the page for the current view.
    pub(crate) fn layout_classes(&self) -> &'static [&'static str] {
        const WIDE_STEP_CLASSES: &[&str] = &["has-classroom", "has-lesson", "has-wide-step"];
        match self.view {
            _ if self.is_story() => &["has-classroom", "has-lesson", "has-story"],
            _ if self.is_exercise() => &["has-classroom", "has-lesson", "has-exercise"],
            ClassroomView::Closed => &[],
            ClassroomView::Ending(_) => WIDE_STEP_CLASSES,
            _ if self.is_discovery() => WIDE_STEP_CLASSES,
            ClassroomView::Tour => &["has-classroom", "has-tour"],
            ClassroomView::Course | ClassroomView::Teach => &["has-classroom", "has-course"],
            ClassroomView::Server | ClassroomView::LoadFailed(_) => {
                &["has-classroom", "has-article"]
            }
            ClassroomView::Comparison(_) | ClassroomView::LessonCheck(_) => {
                &["has-classroom", "has-article", "has-comparison"]
            }
            ClassroomView::Loading | ClassroomView::Lesson(_) => &["has-classroom", "has-lesson"],
        }
    }

    /// The active link in the header's navigation.
    pub(crate) fn nav_item(&self) -> Option<NavItem> {
        match self.view {
            ClassroomView::Tour => None,
            ClassroomView::Closed => Some(NavItem::Experiment),
            ClassroomView::Teach => Some(NavItem::Teach),
            ClassroomView::Server => Some(NavItem::Serve),
            _ => Some(NavItem::Learn),
        }
    }

    /// The goal conditions for which the nodes must be queried now.
    pub(crate) fn due_goal_queries(&self, lab: &Lab) -> Vec<String> {
        let (time, has_results) = self.last_query;
        match self.lesson() {
            Some(open) if has_results && lab.time > time && open.can_check_goals(lab) => {
                open.progress.queries(open.task())
            }
            _ => Vec::new(),
        }
    }

    pub(crate) fn mode(&self) -> LessonMode {
        match self.lesson() {
            Some(open) if open.pauses_time() => LessonMode::Waiting,
            Some(_) => LessonMode::Running,
            None if matches!(self.view, ClassroomView::LessonCheck(_)) => LessonMode::Running,
            None => LessonMode::Off,
        }
    }

    /// Whether the running commands come from a step's setup script or a lesson check, not from the
    /// learner.
    pub(crate) fn is_running_script(&self) -> bool {
        self.is_preparing() || matches!(self.view, ClassroomView::LessonCheck(_))
    }

    /// Whether the view fills the window, so that the cluster is hidden although it keeps running.
    pub(crate) fn hides_cluster(&self) -> bool {
        matches!(self.view, ClassroomView::Course | ClassroomView::Teach | ClassroomView::Ending(_))
            || self.is_discovery()
    }

    /// Whether a lesson is open whose cluster the learner may open in the laboratory.
    pub(crate) fn offers_laboratory(&self) -> bool {
        let is_unused = self.is_exercise() || self.is_discovery();
        self.lesson().is_some() && !self.is_incident_hidden() && !is_unused
    }

    /// Whether the cluster is hidden, because the learner has to diagnose an incident.
    pub(crate) fn is_incident_hidden(&self) -> bool {
        self.lesson().is_some_and(|open| open.task().incident.is_some() && !open.is_done())
    }

    pub(super) fn mark_no_op_explained(&mut self) {
        if let ClassroomView::Lesson(open) = &self.view {
            self.no_op_steps.entry(open.name.clone()).or_insert(open.step);
        }
    }

    /// Whether the log table explains a new leader's no-op entry. Each lesson does so in only one
    /// step.
    pub(crate) fn explains_no_op(&self) -> bool {
        self.lesson().is_none_or(|open| {
            self.no_op_steps.get(&open.name).is_none_or(|step| *step == open.step)
        })
    }

    /// The virtual time at which the step's setup finished. Earlier requests belong to the setup.
    pub(crate) fn prepared_at(&self) -> Nanos {
        self.lesson().map_or(0, |open| open.player.ready_at)
    }

    pub(crate) fn is_story(&self) -> bool {
        self.lesson().is_some_and(|open| open.task().stop.is_some())
    }

    pub(crate) fn is_exercise(&self) -> bool {
        self.lesson().is_some_and(|open| open.task().exercise.is_some())
    }

    pub(crate) fn is_discovery(&self) -> bool {
        self.lesson().is_some_and(|open| open.task().discovery.is_some())
    }

    /// Whether a story or a challenge is open.
    pub(crate) fn is_directed(&self) -> bool {
        self.is_story() || self.lesson().is_some_and(|open| open.task().challenge.is_some())
    }

    /// Whether the reader has changed the cluster of a story.
    pub(crate) fn is_story_modified(&self) -> bool {
        self.is_story() && self.phase() == ScriptPhase::Interactive
    }

    /// Whether a challenge is open, in which only its predefined moves can change the cluster.
    pub(crate) fn only_accepts_moves(&self) -> bool {
        self.is_directed() && !self.is_story() && self.phase() != ScriptPhase::Interactive
    }

    pub(crate) fn phase(&self) -> ScriptPhase {
        self.lesson().map_or(ScriptPhase::Interactive, |open| open.script_state.phase)
    }

    pub(crate) fn is_preparing(&self) -> bool {
        self.lesson().is_some_and(|open| open.cluster == ClusterStatus::Preparing)
    }

    /// The lesson whose step or ending is shown.
    pub(crate) fn lesson_or_ending(&self) -> Option<&OpenLesson> {
        match &self.view {
            ClassroomView::Lesson(open) | ClassroomView::Ending(open) => Some(open),
            _ => None,
        }
    }

    pub(crate) fn lesson(&self) -> Option<&OpenLesson> {
        match &self.view {
            ClassroomView::Lesson(open) => Some(open),
            _ => None,
        }
    }
}

impl OpenLesson {
    pub(crate) fn new(name: String, lesson: Rc<Lesson>, step: usize) -> OpenLesson {
        OpenLesson {
            name,
            lesson,
            step,
            cluster: ClusterStatus::Preparing,
            player: ScriptPlayer::default(),
            progress: Progress::default(),
            first_run: 0,
            unpaused_goals: Vec::new(),
            choice: None,
            hints_shown: 0,
            is_linked: false,
            script_state: ScriptState::default(),
        }
    }

    fn finish_preparation(&mut self, result: Result<ScriptPlayer, String>) {
        match result {
            Ok(player) => {
                self.progress = Progress::new(self.task(), player.step_start);
                self.player = player;
                self.cluster = ClusterStatus::Ready;
            }
            Err(reason) => self.cluster = ClusterStatus::Failed(reason),
        }
    }

    pub(crate) fn step(&self) -> &Step {
        &self.lesson.steps[self.step]
    }

    pub(crate) fn task(&self) -> &Task {
        &self.step().task
    }

    /// The step's key in the list of solved steps: `LESSON/STEP`.
    pub(crate) fn step_key(&self) -> String {
        self.step_key_of(self.step())
    }

    pub(crate) fn step_key_of(&self, step: &Step) -> String {
        match self.name.is_empty() {
            true => file_step_key(&self.lesson, step),
            false => format!("{}/{}", self.name, step.id),
        }
    }

    /// For each step that counts towards progress, whether it is in `done`.
    pub(crate) fn solved_flags(&self, done: &[SolvedStep]) -> Vec<bool> {
        let counted = self.lesson.steps.iter().filter(|step| step.task.is_solvable());
        counted.map(|step| self.has_solved(step, done)).collect()
    }

    pub(crate) fn has_solved(&self, step: &Step, done: &[SolvedStep]) -> bool {
        let place = self.step_key_of(step);
        done.iter().any(|solved| solved.step_key == place)
    }

    /// Whether the goals are reached. A step without goals is never done.
    pub(crate) fn is_done(&self) -> bool {
        self.has_goals() && self.progress.is_done(self.task())
    }

    /// Whether a challenge has ended and accepts no more moves.
    pub(crate) fn is_over(&self) -> bool {
        self.is_done() || self.progress.stuck.is_some()
    }

    pub(crate) fn has_goals(&self) -> bool {
        !self.task().goals.is_empty()
    }

    pub(crate) fn is_solution_shown(&self) -> bool {
        self.hints_shown > self.task().hints.len()
    }

    /// Whether this attempt counts for the learner's progress.
    pub(crate) fn earns_credit(&self) -> bool {
        !self.is_solution_shown() && !self.is_linked
    }

    /// Whether time is paused until the learner acts.
    pub(crate) fn pauses_time(&self) -> bool {
        self.progress.pauses_time && self.unpaused_goals != self.progress.open_goals(self.task())
    }

    /// Whether goals should be checked against this frame: some are unreached, and the frame is
    /// from after the step's preparation.
    fn can_check_goals(&self, lab: &Lab) -> bool {
        let is_open = self.has_goals()
            && !self.is_done()
            && self.script_state.phase == ScriptPhase::Interactive;
        self.cluster == ClusterStatus::Ready && lab.time > self.player.ready_at && is_open
    }

    /// Returns the change in the learner's progress that the cluster and the commands cause, if
    /// any.
    pub(crate) fn check_progress(
        &self,
        lab: &Lab,
        runs: &CommandRuns,
        facts: &NodeFacts,
    ) -> Option<ClassroomMsg> {
        if !self.can_check_goals(lab) {
            return None;
        }
        let runs = commands_after(runs, self.first_run);
        let mut progress = self.progress.clone();
        progress.update(self.task(), lab, &runs, facts);
        (progress != self.progress).then(|| ClassroomMsg::Progress(progress.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classroom() -> Classroom {
        let steps = vec![Step { id: "one".into(), ..Step::default() }, Step::default()];
        let lesson = Rc::new(Lesson { steps, ..Lesson::default() });
        let mut classroom = Classroom::default();
        classroom.apply_msg(
            ClassroomMsg::View(ClassroomView::Lesson(
                OpenLesson::new("keys".into(), lesson, 0).into(),
            )),
            0,
        );
        classroom
    }

    #[test]
    fn a_stale_preparation_result_is_ignored() {
        let mut classroom = classroom();
        classroom.apply_msg(ClassroomMsg::Step(0), 7);
        let attempt = classroom.attempt;
        classroom.apply_msg(ClassroomMsg::Step(1), 9);
        classroom
            .apply_msg(ClassroomMsg::Prepared { attempt, result: Ok(ScriptPlayer::default()) }, 9);
        let open = classroom.lesson().unwrap();
        assert_eq!((&open.cluster, open.first_run), (&ClusterStatus::Preparing, 9));
    }

    #[test]
    fn shown_solution_or_linked_run_earns_no_credit_until_restart() {
        let mut classroom = classroom();
        for change in [ClassroomMsg::Hint, ClassroomMsg::RunFromLink] {
            classroom.apply_msg(change, 0);
            assert!(!classroom.lesson().unwrap().earns_credit());
            classroom.apply_msg(ClassroomMsg::Step(0), 0);
            assert!(classroom.lesson().unwrap().earns_credit());
        }
    }
}
