//! Follows a learner through the goals of a step.
//!
//! The goals form stages: a goal with `any_order` joins the stage of the goal before it. A command
//! counts for a stage unless it had ended before the previous stage was complete. For example,
//! "write, then crash the leader, then read" cannot be reached by reading first. The checks only
//! observe, so they do not change the run.

use std::collections::BTreeMap;
use std::rc::Rc;

use coracle_lab::protocol::{Lab, MILLISECOND, Nanos, NodeNumber};

use super::facts::Facts;
use super::judge::{self, Attempt, Judge};
use super::miss::{Miss, first};
use super::nodes::{Beginning, leader};
use super::transcript::Transcript;
use super::{cluster, feedback};
use crate::lesson::{Goal, Task};

/// The nodes are asked for facts after the event, so a command that has just ended still counts.
const FACTS_LAG: Nanos = 150 * MILLISECOND;

/// A command that the learner has run.
pub trait Ran {
    /// Later commands have higher numbers.
    fn id(&self) -> u64;
    fn line(&self) -> &str;
    fn node(&self) -> Option<NodeNumber>;
    /// `None` while it runs.
    fn code(&self) -> Option<i32>;
    /// Its standard output; with `errors`, also its standard error.
    fn printed(&self, errors: bool) -> String;
    fn transcript(&self) -> &Transcript;
}

/// The learner's progress. It changes only if something happens that the learner should see.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// For each goal, whether it is reached.
    pub reached: Vec<bool>,
    /// What the latest attempt did, if it has reached no goal.
    pub did: Option<String>,
    /// What that attempt lacks, if there is more to say than the words of the goal.
    pub missing: Option<String>,
    /// The index of the author's advice that applies.
    pub advice: Option<usize>,
    pub stuck: Option<Stuck>,
    /// Whether time must wait for the learner.
    pub waits: bool,
    /// The number of attempts so far.
    pub attempts: usize,
    beginning: Beginning,
    /// When the present stage began, and the command that completed the stage before.
    stage: (Nanos, u64),
    commands: BTreeMap<u64, Observed>,
    /// The latest attempt that has reached no goal.
    latest: Option<Latest>,
    /// The cluster after the latest change.
    cluster: Option<Moment>,
    /// The keys of the writes that have reached goals.
    written: Vec<String>,
}

/// Why a step can no longer be solved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stuck {
    /// The index in [`Task::stuck`].
    Author(usize),
    /// A majority of the nodes has lost its disks during the step.
    DisksLost,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Latest {
    Command(u64),
    Change(String),
}

/// The cluster when a command was first seen, and when it was first seen to have ended.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Observed {
    begun: Moment,
    ended: Option<Moment>,
    /// Whether it has a stream that a node has answered.
    is_streaming: bool,
}

#[derive(Clone, Debug)]
struct Moment(Rc<Lab>);

impl PartialEq for Moment {
    fn eq(&self, other: &Moment) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Moment {}

impl Progress {
    pub fn new(task: &Task, beginning: Beginning) -> Progress {
        Progress { reached: vec![false; task.goals.len()], beginning, ..Progress::default() }
    }

    pub fn is_done(&self, task: &Task) -> bool {
        self.open(task).is_empty()
    }

    /// The numbers of the goals that the learner can reach now. The first goal is 1.
    pub fn open(&self, task: &Task) -> Vec<usize> {
        let is_open = |index: &usize| self.reached.get(*index) != Some(&true);
        let Some(next) = (0..task.goals.len()).find(is_open) else { return Vec::new() };
        let joined = task.goals[next + 1..].iter().take_while(|goal| goal.any_order).count();
        (next..=next + joined).filter(is_open).map(|index| index + 1).collect()
    }

    /// The conditions that the nodes must check now, with [`Facts::ask`].
    pub fn questions(&self, task: &Task) -> Vec<String> {
        let open = self.open(task);
        let goals = open.iter().map(|number| &task.goals[number - 1]);
        let all = goals.chain(&task.advice).chain(&task.stuck).map(|goal| &goal.when);
        let mut found = Vec::new();
        for condition in all.chain(&task.wait) {
            if condition.during.is_empty() || condition.during.iter().any(|it| open.contains(it)) {
                judge::questions(condition, &mut found);
            }
        }
        found
    }

    /// Takes note of the cluster and of the learner's commands, and checks the open goals.
    pub fn look(&mut self, task: &Task, lab: &Lab, runs: &[impl Ran], facts: &Facts) {
        let runs: Vec<&dyn Ran> = runs.iter().map(|run| run as &dyn Ran).collect();
        self.observe(lab, &runs);
        while self.advance(task, lab, &runs, facts) {}
    }

    fn observe(&mut self, lab: &Lab, runs: &[&dyn Ran]) {
        let now = || Moment(Rc::new(lab.clone()));
        if self.cluster.is_none() {
            self.beginning.leader_at_goal = leader(lab);
            self.beginning.has_lost_disks = has_lost_disks(lab);
        }
        let before = self.cluster.get_or_insert_with(now);
        let mut latest = feedback::of_change(&before.0, lab).map(Latest::Change);
        let is_elected = leader(lab).is_some() && leader(lab) != leader(&before.0);
        if latest.is_some() || is_elected {
            *before = now();
        }
        self.beginning.latest_leader = leader(lab).or(self.beginning.latest_leader);
        self.commands.retain(|id, _| runs.iter().any(|run| run.id() == *id));
        for run in runs {
            let new = || Observed { begun: now(), ended: None, is_streaming: false };
            let observed = self.commands.entry(run.id()).or_insert_with(new);
            let mut streams = run.transcript().calls.iter().filter(|call| call.is_stream());
            let is_streaming = streams.any(|call| call.answered.is_some());
            let has_ended = run.code().is_some() && observed.ended.is_none();
            if has_ended || is_streaming && !observed.is_streaming {
                observed.ended = run.code().map(|_| now());
                observed.is_streaming |= is_streaming;
                latest = Some(Latest::Command(run.id()));
            }
        }
        if latest.is_some() {
            self.attempts += 1;
            self.latest = latest;
        }
    }

    /// Checks the present stage. Returns whether a goal was reached.
    fn advance(&mut self, task: &Task, lab: &Lab, runs: &[&dyn Ran], facts: &Facts) -> bool {
        let open = self.open(task);
        if open.is_empty() {
            (self.did, self.missing, self.advice) = (None, None, None);
            (self.stuck, self.waits) = (None, false);
            return false;
        }
        let commands = self.commands.clone();
        let transcripts: Vec<&Transcript> = runs.iter().map(|run| run.transcript()).collect();
        let attempts = self.attempts_of_stage(lab, runs, &commands);
        let written = self.written.clone();
        // Facts from before the end of a command may or may not contain its effect.
        let ends = commands.values().filter_map(|it| Some(it.ended.as_ref()?.0.time));
        let is_pending = runs.iter().any(|it| it.code().is_none() && it.transcript().is_pending());
        let is_fresh = facts.time >= ends.fold(self.stage.0, Nanos::max) && !is_pending;
        let judge = Judge {
            lab,
            beginning: self.beginning,
            attempts: &attempts,
            used: self.stage.1,
            transcripts: &transcripts,
            facts: Some(facts).filter(|_| is_fresh),
            open: &open,
            written: &written,
        };
        let was_stuck = matches!(self.stuck, Some(Stuck::Author(_)));
        self.find_dead_end(task, &judge);
        let is_stuck = matches!(self.stuck, Some(Stuck::Author(_)));
        let checks =
            open.iter().map(|number| (number - 1, judge.check(&task.goals[number - 1].when)));
        let mut misses = Vec::new();
        for (index, check) in checks {
            match check {
                // The request that reaches a goal may leave a state that would else be a dead end.
                Ok(command) if !is_stuck || !was_stuck && command.is_some() => {
                    self.reach(task, index, lab, runs.iter().find(|it| Some(it.id()) == command));
                    return true;
                }
                Ok(_) => {}
                Err(miss) => misses.push(Err::<(), _>(miss)),
            }
        }
        self.explain(task, &judge, runs, first(misses).err().unwrap_or(Miss::Goal));
        false
    }

    fn attempts_of_stage<'a>(
        &self,
        lab: &'a Lab,
        runs: &[&'a dyn Ran],
        commands: &'a BTreeMap<u64, Observed>,
    ) -> Vec<Attempt<'a>> {
        let (since, used) = self.stage;
        let attempt = |run: &&'a dyn Ran| {
            let Observed { begun, ended, .. } = commands.get(&run.id())?;
            let ended = ended.as_ref().map(|moment| &*moment.0);
            let is_late =
                |end: &Lab| end.time > since || end.time + FACTS_LAG >= since && run.id() >= used;
            let moments = [&*begun.0, ended.unwrap_or(lab)];
            ended.is_none_or(is_late).then_some(Attempt { run: *run, moments })
        };
        runs.iter().filter_map(attempt).collect()
    }

    fn find_dead_end(&mut self, task: &Task, judge: &Judge<'_>) {
        let applies = |(index, stuck): (usize, &Goal)| match judge.check(&stuck.when) {
            Err(Miss::Unknown) => self.stuck == Some(Stuck::Author(index)),
            check => check.is_ok(),
        };
        let found = task.stuck.iter().enumerate().position(applies).map(Stuck::Author);
        let is_lost = has_lost_disks(judge.lab) && !self.beginning.has_lost_disks;
        self.stuck = found.or(is_lost.then_some(Stuck::DisksLost));
    }

    fn reach(&mut self, task: &Task, index: usize, lab: &Lab, run: Option<&&dyn Ran>) {
        let is_last_of_stage = self.open(task).len() == 1;
        self.reached.resize(task.goals.len(), false);
        self.reached[index] = true;
        (self.latest, self.stuck) = (None, None);
        let calls = run.iter().flat_map(|run| &run.transcript().calls);
        let puts = calls.flat_map(|call| call.puts(call.succeeded));
        self.written.extend(puts.map(|put| String::from_utf8_lossy(&put.key).into_owned()));
        if !is_last_of_stage {
            return;
        }
        let ended =
            run.and_then(|run| Some((self.commands.get(&run.id())?.ended.as_ref()?, run.id())));
        self.stage = match ended {
            Some((moment, id)) => (moment.0.time.max(self.stage.0), id),
            None => (lab.time, self.stage.1),
        };
        self.beginning.leader_at_goal = self.beginning.latest_leader;
    }

    /// Updates what the page says while no goal is reached.
    fn explain(&mut self, task: &Task, judge: &Judge<'_>, runs: &[&dyn Ran], miss: Miss) {
        let waits = first(task.wait.iter().map(|condition| judge.check(condition)));
        if waits != Err(Miss::Unknown) {
            self.waits = waits.is_ok() && self.stuck.is_none();
        }
        let (did, command) = match &self.latest {
            Some(Latest::Command(id)) => {
                let run = runs.iter().find(|run| run.id() == *id);
                (run.map(|run| feedback::of_command(*run)), Some(*id))
            }
            Some(Latest::Change(sentence)) => (Some(sentence.clone()), None),
            None => (None, None),
        };
        // Advice about a command is shown until the next attempt.
        let place = judge.attempts.iter().position(|it| Some(it.run.id()) == command);
        let attempts = place.map_or(&[][..], |place| &judge.attempts[place..=place]);
        let latest = Judge { attempts, ..*judge };
        let applies = |(index, advice): (usize, &Goal)| match latest.check(&advice.when) {
            Err(Miss::Unknown) => self.advice == Some(index),
            check => check.is_ok(),
        };
        self.advice = task.advice.iter().enumerate().position(applies);
        self.missing = match miss {
            Miss::State(sentence) if did.is_some() => Some(sentence),
            Miss::Request(sentence) if command.is_some() => Some(sentence),
            _ => None,
        };
        self.did = did;
    }
}

fn has_lost_disks(lab: &Lab) -> bool {
    let lost = cluster::members(lab).filter(|node| node.disk_lost).count();
    lost > 0 && lost * 2 >= cluster::members(lab).count()
}
