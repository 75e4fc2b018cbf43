//! Tracks a learner's progress through the goals of a step.
//!
//! The goals form stages: a goal with `any_order` joins the stage of the previous goal. A command
//! can satisfy a stage's goals unless it exited before the previous stage was complete. For
//! example, "write, then crash the leader, then read" cannot be reached by reading first. The
//! checks are read-only, so they do not affect the run.

use std::collections::BTreeMap;
use std::rc::Rc;

use coracle_lab::protocol::{Lab, MILLISECOND, Nanos, NodeNumber};

use super::evaluator::{self, Attempt, Evaluator};
use super::facts::NodeFacts;
use super::mismatch::{Mismatch, first_match};
use super::nodes::{StepStart, leader};
use super::transcript::Transcript;
use super::{cluster, feedback};
use crate::lesson::{Goal, Task};

/// The grace period for query lag: a command that exited at most this long before a stage began can
/// still satisfy that stage's goals.
const QUERY_LAG: Nanos = 150 * MILLISECOND;

/// A command that the learner has run.
pub trait ExecutedCommand {
    /// The command's ID. Later commands have higher IDs.
    fn id(&self) -> u64;
    fn line(&self) -> &str;
    fn node(&self) -> Option<NodeNumber>;
    /// The exit code, or `None` while the command is running.
    fn exit_code(&self) -> Option<i32>;
    /// The command's standard output, followed by its standard error if `errors` is set.
    fn output(&self, errors: bool) -> String;
    fn transcript(&self) -> &Transcript;
}

/// The learner's progress through a step. It changes only when there is something new to show the
/// learner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// For each goal, whether it is reached.
    pub reached: Vec<bool>,
    /// A description of the latest attempt, if it did not reach a goal.
    pub attempt_description: Option<String>,
    /// Why the latest attempt failed, if there is more to say than the goal's text.
    pub mismatch_reason: Option<String>,
    /// The index in `Task::advice` of the custom feedback whose condition holds.
    pub advice: Option<usize>,
    pub stuck: Option<StuckReason>,
    /// Whether a `wait` condition currently pauses time.
    pub pauses_time: bool,
    /// The number of attempts so far.
    pub attempt_count: usize,
    step_start: StepStart,
    /// When the current stage began, and the ID of the command that completed the previous stage.
    stage_start: (Nanos, u64),
    commands: BTreeMap<u64, ObservedCommand>,
    /// The latest attempt, unless it reached a goal.
    latest_attempt: Option<LatestAttempt>,
    /// The state of the cluster after the latest change.
    cluster: Option<ClusterState>,
    /// The keys written by commands that have satisfied a goal.
    written_keys: Vec<String>,
}

/// Why a step can no longer be solved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StuckReason {
    /// One of the author's conditions holds. Contains its index in [`Task::stuck`].
    Condition(usize),
    /// A majority of the nodes lost their disks during the step.
    DisksLost,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum LatestAttempt {
    Command(u64),
    Change(String),
}

/// The state of the cluster when a command was first observed, and when it was first observed to
/// have exited.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ObservedCommand {
    at_start: ClusterState,
    at_exit: Option<ClusterState>,
    /// Whether the command has opened a stream and received a response on it.
    is_streaming: bool,
}

#[derive(Clone, Debug)]
struct ClusterState(Rc<Lab>);

impl PartialEq for ClusterState {
    fn eq(&self, other: &ClusterState) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for ClusterState {}

impl Progress {
    pub fn new(task: &Task, step_start: StepStart) -> Progress {
        Progress { reached: vec![false; task.goals.len()], step_start, ..Progress::default() }
    }

    pub fn is_done(&self, task: &Task) -> bool {
        self.open_goals(task).is_empty()
    }

    /// The numbers of the active goals: those of the current stage that are not yet reached. The
    /// first goal is 1.
    pub fn open_goals(&self, task: &Task) -> Vec<usize> {
        let is_open = |index: &usize| self.reached.get(*index) != Some(&true);
        let Some(next) = (0..task.goals.len()).find(is_open) else { return Vec::new() };
        let joined = task.goals[next + 1..].iter().take_while(|goal| goal.any_order).count();
        (next..=next + joined).filter(is_open).map(|index| index + 1).collect()
    }

    /// The `holds` conditions that must now be evaluated on the nodes with [`NodeFacts::query`].
    pub fn queries(&self, task: &Task) -> Vec<String> {
        let open = self.open_goals(task);
        let goals = open.iter().map(|number| &task.goals[number - 1]);
        let all = goals.chain(&task.advice).chain(&task.stuck).map(|goal| &goal.when);
        let mut found = Vec::new();
        for condition in all.chain(&task.wait) {
            if condition.during.is_empty() || condition.during.iter().any(|it| open.contains(it)) {
                evaluator::collect_queries(condition, &mut found);
            }
        }
        found
    }

    /// Records the state of the cluster and the learner's commands, and checks the active goals.
    pub fn update(
        &mut self,
        task: &Task,
        lab: &Lab,
        runs: &[impl ExecutedCommand],
        facts: &NodeFacts,
    ) {
        let runs: Vec<&dyn ExecutedCommand> =
            runs.iter().map(|run| run as &dyn ExecutedCommand).collect();
        self.observe(lab, &runs);
        while self.advance(task, lab, &runs, facts) {}
    }

    fn observe(&mut self, lab: &Lab, runs: &[&dyn ExecutedCommand]) {
        let now = || ClusterState(Rc::new(lab.clone()));
        if self.cluster.is_none() {
            self.step_start.leader_at_goal = leader(lab);
            self.step_start.has_lost_disks = has_lost_disks(lab);
        }
        let before = self.cluster.get_or_insert_with(now);
        let mut latest = feedback::describe_change(&before.0, lab).map(LatestAttempt::Change);
        let is_elected = leader(lab).is_some() && leader(lab) != leader(&before.0);
        if latest.is_some() || is_elected {
            *before = now();
        }
        self.step_start.latest_leader = leader(lab).or(self.step_start.latest_leader);
        self.commands.retain(|id, _| runs.iter().any(|run| run.id() == *id));
        for run in runs {
            let new = || ObservedCommand { at_start: now(), at_exit: None, is_streaming: false };
            let observed = self.commands.entry(run.id()).or_insert_with(new);
            let mut streams = run.transcript().calls.iter().filter(|call| call.is_stream());
            let is_streaming = streams.any(|call| call.responded_at.is_some());
            let has_ended = run.exit_code().is_some() && observed.at_exit.is_none();
            if has_ended || is_streaming && !observed.is_streaming {
                observed.at_exit = run.exit_code().map(|_| now());
                observed.is_streaming |= is_streaming;
                latest = Some(LatestAttempt::Command(run.id()));
            }
        }
        if latest.is_some() {
            self.attempt_count += 1;
            self.latest_attempt = latest;
        }
    }

    /// Checks the current stage. Returns whether a goal was reached.
    fn advance(
        &mut self,
        task: &Task,
        lab: &Lab,
        runs: &[&dyn ExecutedCommand],
        facts: &NodeFacts,
    ) -> bool {
        let open = self.open_goals(task);
        if open.is_empty() {
            (self.attempt_description, self.mismatch_reason, self.advice) = (None, None, None);
            (self.stuck, self.pauses_time) = (None, false);
            return false;
        }
        let commands = self.commands.clone();
        let transcripts: Vec<&Transcript> = runs.iter().map(|run| run.transcript()).collect();
        let attempts = self.current_stage_attempts(lab, runs, &commands);
        let written = self.written_keys.clone();
        // Query results are stale if they predate a command's exit, because they may not reflect
        // its effect.
        let ends = commands.values().filter_map(|it| Some(it.at_exit.as_ref()?.0.time));
        let is_pending =
            runs.iter().any(|it| it.exit_code().is_none() && it.transcript().is_pending());
        let is_fresh = facts.time >= ends.fold(self.stage_start.0, Nanos::max) && !is_pending;
        let evaluator = Evaluator {
            lab,
            step_start: self.step_start,
            attempts: &attempts,
            consumed_id: self.stage_start.1,
            transcripts: &transcripts,
            facts: is_fresh.then_some(facts),
            open_goals: &open,
            written_keys: &written,
        };
        let was_stuck = matches!(self.stuck, Some(StuckReason::Condition(_)));
        self.update_stuck(task, &evaluator);
        let is_stuck = matches!(self.stuck, Some(StuckReason::Condition(_)));
        let checks =
            open.iter().map(|number| (number - 1, evaluator.check(&task.goals[number - 1].when)));
        let mut misses = Vec::new();
        for (index, check) in checks {
            match check {
                // A request that satisfies a goal is accepted even if it also makes a `stuck`
                // condition true.
                Ok(command) if !is_stuck || !was_stuck && command.is_some() => {
                    self.mark_reached(
                        task,
                        index,
                        lab,
                        runs.iter().find(|it| Some(it.id()) == command),
                    );
                    return true;
                }
                Ok(_) => {}
                Err(miss) => misses.push(Err::<(), _>(miss)),
            }
        }
        self.update_feedback(
            task,
            &evaluator,
            runs,
            first_match(misses).err().unwrap_or(Mismatch::Goal),
        );
        false
    }

    fn current_stage_attempts<'a>(
        &self,
        lab: &'a Lab,
        runs: &[&'a dyn ExecutedCommand],
        commands: &'a BTreeMap<u64, ObservedCommand>,
    ) -> Vec<Attempt<'a>> {
        let (since, used) = self.stage_start;
        let attempt = |run: &&'a dyn ExecutedCommand| {
            let ObservedCommand { at_start, at_exit, .. } = commands.get(&run.id())?;
            let at_exit = at_exit.as_ref().map(|state| &*state.0);
            let is_late =
                |end: &Lab| end.time > since || end.time + QUERY_LAG >= since && run.id() >= used;
            let states = [&*at_start.0, at_exit.unwrap_or(lab)];
            at_exit.is_none_or(is_late).then_some(Attempt { run: *run, states })
        };
        runs.iter().filter_map(attempt).collect()
    }

    fn update_stuck(&mut self, task: &Task, evaluator: &Evaluator<'_>) {
        let applies = |(index, stuck): (usize, &Goal)| match evaluator.check(&stuck.when) {
            Err(Mismatch::Unknown) => self.stuck == Some(StuckReason::Condition(index)),
            check => check.is_ok(),
        };
        let found = task.stuck.iter().enumerate().position(applies).map(StuckReason::Condition);
        let is_lost = has_lost_disks(evaluator.lab) && !self.step_start.has_lost_disks;
        self.stuck = found.or(is_lost.then_some(StuckReason::DisksLost));
    }

    fn mark_reached(
        &mut self,
        task: &Task,
        index: usize,
        lab: &Lab,
        run: Option<&&dyn ExecutedCommand>,
    ) {
        let is_last_of_stage = self.open_goals(task).len() == 1;
        self.reached.resize(task.goals.len(), false);
        self.reached[index] = true;
        (self.latest_attempt, self.stuck) = (None, None);
        let calls = run.iter().flat_map(|run| &run.transcript().calls);
        let puts = calls.flat_map(|call| call.puts(call.succeeded));
        self.written_keys.extend(puts.map(|put| String::from_utf8_lossy(&put.key).into_owned()));
        if !is_last_of_stage {
            return;
        }
        let ended =
            run.and_then(|run| Some((self.commands.get(&run.id())?.at_exit.as_ref()?, run.id())));
        self.stage_start = match ended {
            Some((state, id)) => (state.0.time.max(self.stage_start.0), id),
            None => (lab.time, self.stage_start.1),
        };
        self.step_start.leader_at_goal = self.step_start.latest_leader;
    }

    /// Updates the feedback for the learner after a check that reached no goal.
    fn update_feedback(
        &mut self,
        task: &Task,
        evaluator: &Evaluator<'_>,
        runs: &[&dyn ExecutedCommand],
        miss: Mismatch,
    ) {
        let waits = first_match(task.wait.iter().map(|condition| evaluator.check(condition)));
        if waits != Err(Mismatch::Unknown) {
            self.pauses_time = waits.is_ok() && self.stuck.is_none();
        }
        let (description, command) = match &self.latest_attempt {
            Some(LatestAttempt::Command(id)) => {
                let run = runs.iter().find(|run| run.id() == *id);
                (run.map(|run| feedback::describe_command(*run)), Some(*id))
            }
            Some(LatestAttempt::Change(message)) => (Some(message.clone()), None),
            None => (None, None),
        };
        // Advice about a command is shown until the next attempt.
        let position = evaluator.attempts.iter().position(|it| Some(it.run.id()) == command);
        let attempts = position.map_or(&[][..], |index| &evaluator.attempts[index..=index]);
        let latest = Evaluator { attempts, ..*evaluator };
        let applies = |(index, advice): (usize, &Goal)| match latest.check(&advice.when) {
            Err(Mismatch::Unknown) => self.advice == Some(index),
            check => check.is_ok(),
        };
        self.advice = task.advice.iter().enumerate().position(applies);
        self.mismatch_reason = match miss {
            Mismatch::State(message) if description.is_some() => Some(message),
            Mismatch::Request(message) if command.is_some() => Some(message),
            _ => None,
        };
        self.attempt_description = description;
    }
}

fn has_lost_disks(lab: &Lab) -> bool {
    let lost = cluster::members(lab).filter(|node| node.disk_lost).count();
    lost > 0 && lost * 2 >= cluster::members(lab).count()
}
