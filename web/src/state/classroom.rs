//! The state of the course: the open lesson, and the learner's progress.

use std::collections::BTreeMap;
use std::rc::Rc;

use coracle_lab::protocol::{Lab, LessonMode, Nanos};
use coracle_lessons::Lesson;
use coracle_lessons::homework::file::BadFile;
use coracle_lessons::lesson::{Entry, Step, Task};
use coracle_lessons::play::goals::Progress;
use coracle_lessons::play::{Facts, Player};

use super::runs::Runs;
use super::typed::typed;
use crate::library::record::Solved;
use crate::model::{Tour, Way};

/// The content beside the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum View {
    /// Nothing, so that the laboratory uses the whole page.
    #[default]
    Closed,
    /// The front page: the tour, and the ways into the course.
    Tour,
    /// The list of lessons.
    Course,
    /// The links for teachers.
    Teach,
    /// The introduction of the lesson about other stores, which compares them.
    Comparison(Box<Open>),
    /// How to run the native server.
    Server,
    /// A lesson is being loaded.
    Loading,
    Lesson(Box<Open>),
    /// The summary after the last step of a lesson.
    Ending(Box<Open>),
    /// The results of "Check this lesson".
    Check(Box<Check>),
    /// A lesson cannot be shown. Contains the reasons.
    Trouble(Vec<String>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Classroom {
    pub(crate) view: View,
    pub(crate) tour: Tour,
    /// The lesson file that was opened last, or its mistakes.
    pub(crate) file: Option<Result<Rc<Lesson>, Vec<String>>>,
    /// The lessons of this site, after they are loaded.
    pub(crate) course: Rc<Vec<Entry>>,
    /// The visitor's own progress.
    pub(crate) done: Rc<Vec<Solved>>,
    /// The file of progress that the visitor has opened.
    pub(crate) report: Option<Rc<Report>>,
    /// The number of prepared clusters. It distinguishes late answers about earlier ones.
    pub(crate) attempt: u32,
    /// Whether the cluster belongs to a lesson, and not to the visitor.
    pub(crate) is_borrowed: bool,
    /// The nodes' answers about the conditions of goals.
    pub(crate) facts: Facts,
    pub(crate) reached: Option<Reached>,
    /// The virtual time of the last question to the nodes, and whether they have answered it.
    asked: (Nanos, bool),
    /// The cluster as the learner found it, in an incident.
    pub(crate) found: Option<Rc<Lab>>,
    /// A challenge that the learner has won, until it is credited.
    pub(crate) won: Option<Box<Open>>,
    /// For the name of each lesson, the step in which the table has explained a no-op entry.
    empty_entry_steps: BTreeMap<String, usize>,
}

/// An open lesson and its current step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Open {
    /// The name in links.
    pub(crate) name: String,
    pub(crate) lesson: Rc<Lesson>,
    pub(crate) step: usize,
    pub(crate) cluster: Cluster,
    pub(crate) player: Player,
    pub(crate) progress: Progress,
    /// Only commands with a higher number belong to this step.
    pub(crate) first_run: u64,
    /// The open goals when the learner chose to let time run although it would wait.
    hurried: Vec<usize>,
    /// The learner's prediction.
    pub(crate) choice: Option<usize>,
    /// The number of visible hints. The solution follows after the last one.
    pub(crate) hints: usize,
    /// Whether the step continues the run of a link or of a saved experiment.
    pub(crate) is_linked: bool,
    pub(crate) direction: Direction,
}

/// The cluster of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Cluster {
    #[default]
    Preparing,
    Ready,
    /// It could not be prepared. Contains the reason.
    Failed(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The visitor controls the cluster.
    #[default]
    Free,
    Moving,
    Stopped,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Direction {
    pub(crate) phase: Phase,
    /// Of the run at the end of the last script.
    pub(crate) fingerprint: String,
    /// How often the reader has asked for the next stop during the movement.
    pub(crate) skipped: usize,
    /// The chosen moves, and how many of them are played.
    pub(crate) moves: Vec<String>,
    pub(crate) played: usize,
    /// Whether the step has started a new cluster.
    pub(crate) has_restarted: bool,
    /// Whether the nodes are on their way to a recorded stop.
    pub(crate) is_catching_up: bool,
    /// Whether the rule is on that the challenge switches off.
    pub(crate) has_rule: bool,
}

/// The stop at whose end the nodes stood last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reached {
    pub(crate) lesson: Rc<Lesson>,
    pub(crate) step: usize,
    pub(crate) fingerprint: String,
    pub(crate) player: Player,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Check {
    /// The lesson's name in links.
    pub(crate) name: String,
    pub(crate) lesson: Rc<Lesson>,
    /// The problems of each step that was checked.
    pub(crate) problems: Vec<Vec<String>>,
    pub(crate) is_running: bool,
}

/// An opened file of progress. It is separate from the visitor's own progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) file: String,
    /// The steps, or why the file cannot be shown.
    pub(crate) steps: Result<Vec<Solved>, BadFile>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Change {
    View(View),
    Tour(Tour),
    File(Result<Rc<Lesson>, Vec<String>>),
    /// The cluster of the last step is given up.
    Left,
    Course(Vec<Entry>),
    Done(Vec<Solved>),
    Report(Option<Report>),
    /// The cluster belongs to a lesson from now on.
    Borrowed,
    /// The learner begins another step of the open lesson, or the same one again.
    Step(usize),
    /// The preparation of a cluster has succeeded or failed.
    Prepared {
        attempt: u32,
        result: Result<Player, String>,
    },
    /// The nodes were asked about the conditions of goals, at this virtual time.
    Asked(Nanos),
    Facts {
        attempt: u32,
        facts: Facts,
    },
    /// The learner has made an attempt, or reached a goal.
    Progress(Box<Progress>),
    /// Time must not wait at the present goal.
    Hurry,
    /// A challenge begins again, and keeps its hints.
    Rewind,
    Direction(Direction),
    Reached(Box<Reached>),
    Predict(usize),
    Hint,
    Found(Option<Rc<Lab>>),
    Won(Option<Box<Open>>),
    EmptyEntryExplained,
    /// The step continues the run of a link or of a saved experiment.
    Linked,
}

impl Classroom {
    pub(crate) fn change(&mut self, change: Change, newest_run: u64) {
        match change {
            Change::View(view) => self.view = view,
            Change::Tour(tour) => self.tour = tour,
            Change::File(file) => self.file = Some(file),
            Change::Left => {
                self.attempt += 1;
                self.open(|open| open.direction.phase = Phase::Free);
            }
            Change::Rewind => {
                self.attempt += 1;
                self.open(|open| (open.cluster, open.progress) = Default::default());
            }
            Change::Direction(direction) => self.open(|open| open.direction = direction),
            Change::Reached(reached) => self.reached = Some(*reached),
            Change::Course(course) => self.course = Rc::new(course),
            Change::Done(done) => self.done = Rc::new(done),
            Change::Report(report) => self.report = report.map(Rc::new),
            Change::Borrowed => self.is_borrowed = true,
            Change::Step(step) => {
                self.attempt += 1;
                self.is_borrowed = true;
                self.facts = Facts::default();
                self.asked = (0, true);
                if let View::Lesson(open) = &mut self.view {
                    **open = Open::new(open.name.clone(), open.lesson.clone(), step);
                    open.first_run = newest_run;
                }
            }
            Change::Prepared { attempt, result } => {
                if let View::Lesson(open) = &mut self.view
                    && attempt == self.attempt
                {
                    open.prepared(result);
                }
            }
            Change::Asked(time) => self.asked = (time, false),
            Change::Facts { attempt, facts } if attempt == self.attempt => {
                (self.facts, self.asked.1) = (facts, true);
            }
            Change::Facts { .. } => {}
            Change::Progress(progress) => {
                let View::Lesson(open) = &mut self.view else { return };
                // New goals have new questions, also while time stands still.
                if open.progress.reached != progress.reached {
                    self.asked.0 = 0;
                }
                open.progress = *progress;
            }
            Change::Hurry => self.open(|open| {
                if open.progress.waits {
                    open.hurried = open.progress.open(open.task());
                }
            }),
            Change::Predict(choice) => self.open(|open| open.choice = Some(choice)),
            Change::Found(found) => self.found = found,
            Change::Won(open) => self.won = open,
            Change::EmptyEntryExplained => self.note_empty_entry(),
            Change::Hint => self.open(|open| open.hints += 1),
            Change::Linked => self.open(|open| open.is_linked = true),
        }
    }

    fn open(&mut self, change: impl FnOnce(&mut Open)) {
        if let View::Lesson(open) = &mut self.view {
            change(open);
        }
    }

    /// The classes that make room for it in the page's layout.
    pub(crate) fn layout(&self) -> &'static [&'static str] {
        const WIDE_STEP: &[&str] = &["has-classroom", "has-lesson", "has-wide-step"];
        match self.view {
            _ if self.is_story() => &["has-classroom", "has-lesson", "has-story"],
            _ if self.is_exercise() => &["has-classroom", "has-lesson", "has-exercise"],
            View::Closed => &[],
            View::Ending(_) => WIDE_STEP,
            _ if self.is_discovery() => WIDE_STEP,
            View::Tour => &["has-classroom", "has-tour"],
            View::Course | View::Teach => &["has-classroom", "has-course"],
            View::Server | View::Trouble(_) => &["has-classroom", "has-article"],
            View::Comparison(_) | View::Check(_) => {
                &["has-classroom", "has-article", "has-comparison"]
            }
            View::Loading | View::Lesson(_) => &["has-classroom", "has-lesson"],
        }
    }

    /// Which of the choices in the header is active.
    pub(crate) fn way(&self) -> Option<Way> {
        match self.view {
            View::Tour => None,
            View::Closed => Some(Way::Experiment),
            View::Teach => Some(Way::Teach),
            View::Server => Some(Way::Serve),
            _ => Some(Way::Learn),
        }
    }

    /// The conditions that the nodes must check now.
    pub(crate) fn questions(&self, lab: &Lab) -> Vec<String> {
        let (time, is_answered) = self.asked;
        match self.lesson() {
            Some(open) if is_answered && lab.time > time && open.is_shown(lab) => {
                open.progress.questions(open.task())
            }
            _ => Vec::new(),
        }
    }

    pub(crate) fn mode(&self) -> LessonMode {
        match self.lesson() {
            Some(open) if open.waits() => LessonMode::Waiting,
            Some(_) => LessonMode::Running,
            None if matches!(self.view, View::Check(_)) => LessonMode::Running,
            None => LessonMode::Off,
        }
    }

    /// Whether the commands are those of a preparation or a check, and not the learner's.
    pub(crate) fn plays_script(&self) -> bool {
        self.is_preparing() || matches!(self.view, View::Check(_))
    }

    /// Whether the view fills the window, and the cluster runs unseen.
    pub(crate) fn hides_cluster(&self) -> bool {
        matches!(self.view, View::Course | View::Teach | View::Ending(_)) || self.is_discovery()
    }

    /// Whether a lesson is open whose cluster the learner may see.
    pub(crate) fn offers_laboratory(&self) -> bool {
        let is_unused = self.is_exercise() || self.is_discovery();
        self.lesson().is_some() && !self.is_concealed() && !is_unused
    }

    /// Whether the page hides the cluster, because the learner has to find what is wrong with it.
    pub(crate) fn is_concealed(&self) -> bool {
        self.lesson().is_some_and(|open| open.task().incident.is_some() && !open.is_done())
    }

    pub(super) fn note_empty_entry(&mut self) {
        if let View::Lesson(open) = &self.view {
            self.empty_entry_steps.entry(open.name.clone()).or_insert(open.step);
        }
    }

    /// Whether the table explains a new leader's empty entry. A lesson does so in one step.
    pub(crate) fn explains_empty_entry(&self) -> bool {
        self.lesson().is_none_or(|open| {
            self.empty_entry_steps.get(&open.name).is_none_or(|step| *step == open.step)
        })
    }

    /// The time before which calls belong to the preparation of a step.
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
    pub(crate) fn is_disturbed(&self) -> bool {
        self.is_story() && self.phase() == Phase::Free
    }

    /// Whether only the moves of a challenge change the cluster.
    pub(crate) fn takes_moves(&self) -> bool {
        self.is_directed() && !self.is_story() && self.phase() != Phase::Free
    }

    pub(crate) fn phase(&self) -> Phase {
        self.lesson().map_or(Phase::Free, |open| open.direction.phase)
    }

    pub(crate) fn is_preparing(&self) -> bool {
        self.lesson().is_some_and(|open| open.cluster == Cluster::Preparing)
    }

    /// The lesson whose step or ending is shown.
    pub(crate) fn lesson_or_ending(&self) -> Option<&Open> {
        match &self.view {
            View::Lesson(open) | View::Ending(open) => Some(open),
            _ => None,
        }
    }

    pub(crate) fn lesson(&self) -> Option<&Open> {
        match &self.view {
            View::Lesson(open) => Some(open),
            _ => None,
        }
    }
}

impl Open {
    pub(crate) fn new(name: String, lesson: Rc<Lesson>, step: usize) -> Open {
        Open {
            name,
            lesson,
            step,
            cluster: Cluster::Preparing,
            player: Player::default(),
            progress: Progress::default(),
            first_run: 0,
            hurried: Vec::new(),
            choice: None,
            hints: 0,
            is_linked: false,
            direction: Direction::default(),
        }
    }

    fn prepared(&mut self, result: Result<Player, String>) {
        match result {
            Ok(player) => {
                self.progress = Progress::new(self.task(), player.beginning);
                self.player = player;
                self.cluster = Cluster::Ready;
            }
            Err(reason) => self.cluster = Cluster::Failed(reason),
        }
    }

    pub(crate) fn step(&self) -> &Step {
        &self.lesson.steps[self.step]
    }

    pub(crate) fn task(&self) -> &Task {
        &self.step().task
    }

    /// The name of the step in the list of finished steps. For a lesson of another site, it
    /// contains the address.
    pub(crate) fn place(&self) -> String {
        self.place_of(self.step())
    }

    pub(crate) fn place_of(&self, step: &Step) -> String {
        format!("{}/{}", self.name, step.id)
    }

    /// For each step that counts, whether it is among the `done` ones.
    pub(crate) fn solved(&self, done: &[Solved]) -> Vec<bool> {
        let counted = self.lesson.steps.iter().filter(|step| step.task.counts());
        counted.map(|step| self.has_solved(step, done)).collect()
    }

    pub(crate) fn has_solved(&self, step: &Step, done: &[Solved]) -> bool {
        let place = self.place_of(step);
        done.iter().any(|solved| solved.place == place)
    }

    /// Whether the goals are reached. A step without goals is never done.
    pub(crate) fn is_done(&self) -> bool {
        self.has_goals() && self.progress.is_done(self.task())
    }

    /// Whether a challenge takes no more moves.
    pub(crate) fn is_over(&self) -> bool {
        self.is_done() || self.progress.stuck.is_some()
    }

    pub(crate) fn has_goals(&self) -> bool {
        !self.task().goals.is_empty()
    }

    pub(crate) fn is_solution_shown(&self) -> bool {
        self.hints > self.task().hints.len()
    }

    /// Whether this attempt counts for the learner's progress.
    pub(crate) fn earns_credit(&self) -> bool {
        !self.is_solution_shown() && !self.is_linked
    }

    /// Whether time waits for the learner.
    pub(crate) fn waits(&self) -> bool {
        self.progress.waits && self.hurried != self.progress.open(self.task())
    }

    /// Whether the last frame shows the cluster as the learner got it. An earlier frame may still
    /// show its preparation.
    fn is_shown(&self, lab: &Lab) -> bool {
        let is_open = self.has_goals() && !self.is_done() && self.direction.phase == Phase::Free;
        self.cluster == Cluster::Ready && lab.time > self.player.ready_at && is_open
    }

    /// Returns the change in the learner's progress that the cluster and the commands cause, if
    /// any.
    pub(crate) fn look(&self, lab: &Lab, runs: &Runs, facts: &Facts) -> Option<Change> {
        if !self.is_shown(lab) {
            return None;
        }
        let runs = typed(runs, self.first_run);
        let mut progress = self.progress.clone();
        progress.look(self.task(), lab, &runs, facts);
        (progress != self.progress).then(|| Change::Progress(progress.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classroom() -> Classroom {
        let steps = vec![Step { id: "one".into(), ..Step::default() }, Step::default()];
        let lesson = Rc::new(Lesson { steps, ..Lesson::default() });
        let mut classroom = Classroom::default();
        classroom.change(Change::View(View::Lesson(Open::new("keys".into(), lesson, 0).into())), 0);
        classroom
    }

    #[test]
    fn a_late_cluster_does_not_belong_to_the_next_step() {
        let mut classroom = classroom();
        classroom.change(Change::Step(0), 7);
        let attempt = classroom.attempt;
        classroom.change(Change::Step(1), 9);
        classroom.change(Change::Prepared { attempt, result: Ok(Player::default()) }, 9);
        let open = classroom.lesson().unwrap();
        assert_eq!((&open.cluster, open.first_run), (&Cluster::Preparing, 9));
    }

    #[test]
    fn a_shown_solution_or_a_link_earns_no_credit_until_the_step_begins_again() {
        let mut classroom = classroom();
        for change in [Change::Hint, Change::Linked] {
            classroom.change(change, 0);
            assert!(!classroom.lesson().unwrap().earns_credit());
            classroom.change(Change::Step(0), 0);
            assert!(classroom.lesson().unwrap().earns_credit());
        }
    }
}
