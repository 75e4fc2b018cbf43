//! Plays a student's moves or commands on the teacher's set-up, and checks the goals.
//!
//! A saved run also contains settings, disks and the step's preparation. None of them is used,
//! because an edited run could make the task easier.

use std::collections::BTreeMap;

use coracle_lab::protocol::{Action, MILLISECOND, Nanos, NodeNumber, Request, Settings};
use serde::{Deserialize, Serialize};

use super::file::Evidence;
use crate::lesson::{Task, plain};
use crate::play::goals::Progress;
use crate::play::local::Local;
use crate::play::{self, Laboratory, challenge, moment};

const ACTIONS_MAX: usize = 2_000;
const TIME_MAX: Nanos = 3_600_000 * MILLISECOND;
/// The page checks the goals in each frame. The replay does so about as often within [`NEAR`] of
/// an action, and less often while the student reads.
const SHORT_STRIDE: Nanos = 10 * MILLISECOND;
const STRIDE: Nanos = 100 * MILLISECOND;
const NEAR: Nanos = 2_000 * MILLISECOND;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finding {
    Solved,
    /// The run reaches the goals of a challenge, but need not consist of its moves.
    WithoutMoves,
    /// Contains the words of the first goal that is not reached.
    Missed(String),
    /// Contains the checker's sentence.
    WrongCode(String),
    /// The answer has moves, actions or a set-up that this task does not have.
    OtherTask,
    Damaged,
    TooLong,
    /// The page could not check it. Contains the reason.
    Trouble(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    pub finding: Finding,
    /// The student's commands and actions in a run.
    pub actions: Vec<Taken>,
    /// The leader at the end of a run, unless it was already the leader at the start.
    pub new_leader: Option<NewLeader>,
    /// The run as it was replayed, for a link.
    pub run: Option<String>,
}

/// An action of the student.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Taken {
    pub action: Action,
    /// The leader just before the action.
    pub leader: Option<NodeNumber>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewLeader {
    pub node: NodeNumber,
    pub term: u64,
}

impl From<Finding> for Outcome {
    fn from(finding: Finding) -> Outcome {
        Outcome { finding, actions: Vec::new(), new_leader: None, run: None }
    }
}

impl From<String> for Finding {
    fn from(reason: String) -> Finding {
        Finding::Trouble(reason)
    }
}

#[derive(Deserialize)]
struct Saved {
    #[serde(deserialize_with = "Settings::deserialize_saved")]
    settings: Settings,
    actions: Vec<(Nanos, Action)>,
    until: Nanos,
}

impl Saved {
    fn read(run: &str) -> Result<Saved, Finding> {
        let text = moment::from_fragment(run).ok_or(Finding::Damaged)?;
        serde_json::from_str(&text).map_err(|_| Finding::Damaged)
    }
}

/// Checks a run or moves. An incident without a `variant` gets that of the run. The future never
/// waits, and can take seconds.
pub async fn replay(task: &Task, variant: Option<u64>, answer: &Evidence) -> Outcome {
    let outcome = match answer {
        _ if task.goals.is_empty() => Err(Finding::OtherTask),
        Evidence::Run(run) => of_run(task, variant, run).await,
        Evidence::Moves(moves) => of_moves(task, moves).await.map(Outcome::from),
        Evidence::Code(_) => Err(Finding::OtherTask),
    };
    outcome.unwrap_or_else(Outcome::from)
}

fn finding(task: &Task, progress: &Progress) -> Finding {
    match progress.open(task).first() {
        Some(number) => Finding::Missed(plain(&task.goals[number - 1].say)),
        None => Finding::Solved,
    }
}

async fn of_moves(task: &Task, moves: &[String]) -> Result<Finding, Finding> {
    let rules = task.challenge.as_ref().ok_or(Finding::OtherTask)?;
    let exists = |name: &String| rules.moves.iter().any(|it| it.name == *name);
    if moves.len() > challenge::MOVES_MAX || !moves.iter().all(exists) {
        return Err(Finding::OtherTask);
    }
    let local = Local::new(Settings::default());
    let mut game = challenge::prepare(&local, task, false).await?;
    for name in moves {
        challenge::turn(&local, task, &mut game, name).await?;
    }
    Ok(finding(task, &game.1))
}

async fn of_run(task: &Task, variant: Option<u64>, run: &str) -> Result<Outcome, Finding> {
    let saved = Saved::read(run)?;
    if saved.until > TIME_MAX || saved.actions.len() > ACTIONS_MAX {
        return Err(Finding::TooLong);
    }
    let mut task = match task.incident {
        Some(_) => play::with_seed(task, variant.unwrap_or(saved.settings.seed)),
        None => task.clone(),
    };
    // Runs of earlier releases keep their timing, which makes no task easier.
    let mut setup: Settings = serde_json::from_str(&task.setup).map_err(|it| it.to_string())?;
    setup.tuning.awaits_vote_sync = saved.settings.tuning.awaits_vote_sync;
    task.setup = serde_json::to_string(&setup).map_err(|it| it.to_string())?;
    let task = &task;
    let local = Local::new(Settings::default());
    let player = play::prepare(&local, task).await?;
    let prepared = Saved::read(&local.link(None)?)?;
    let own = saved.actions.get(prepared.actions.len()..).ok_or(Finding::OtherTask)?;
    if saved.settings != prepared.settings || !own.iter().all(|(_, it)| is_offered(task, it)) {
        return Err(Finding::OtherTask);
    }
    let progress = Progress::new(task, player.beginning);
    let mut replay = Replay { local, task, progress, commands: BTreeMap::new() };
    let mut actions = Vec::new();
    for (time, action) in own {
        replay.pass(saved.until.min(*time)).await?;
        let leader = play::leader(&replay.local.state().await?);
        let taken = |action: &Action| Taken { action: action.clone(), leader };
        replay.repeat(action).await?;
        match action {
            Action::Burst(commands) => actions.extend(commands.iter().map(taken)),
            Action::Input { .. } | Action::Interrupt { .. } => {}
            action => actions.push(taken(action)),
        }
    }
    // The replay can notice each goal a little later than the page did.
    replay.pass(saved.until + NEAR).await?;
    let finding = match finding(task, &replay.progress) {
        Finding::Solved if task.challenge.is_some() => Finding::WithoutMoves,
        finding => finding,
    };
    let lab = replay.local.state().await?;
    let leader = play::leader(&lab).filter(|leader| Some(*leader) != player.beginning.leader);
    let new_leader = lab.nodes.iter().find(|node| Some(node.id) == leader);
    let new_leader = new_leader.map(|node| NewLeader { node: node.id, term: node.term });
    Ok(Outcome { finding, actions, new_leader, run: replay.local.link(None).ok() })
}

/// An incident hides the cluster, so the student has only the terminal.
fn is_offered(task: &Task, action: &Action) -> bool {
    match action {
        Action::Burst(commands) => commands.iter().all(|it| matches!(it, Action::Exec { .. })),
        Action::Exec { .. } | Action::Input { .. } | Action::Interrupt { .. } => true,
        Action::Failed { .. } => true,
        _ => task.incident.is_none(),
    }
}

struct Replay<'a> {
    local: Local,
    task: &'a Task,
    progress: Progress,
    /// The numbers of commands in this replay, by their numbers in the saved run.
    commands: BTreeMap<u64, u64>,
}

impl Replay<'_> {
    /// Advances time to `end`, or until the goals are reached.
    async fn pass(&mut self, end: Nanos) -> Result<(), String> {
        let start = self.local.now();
        loop {
            challenge::judge(&self.local, self.task, &mut self.progress).await?;
            let now = self.local.now();
            if now >= end || self.progress.is_done(self.task) {
                return Ok(());
            }
            let is_near = now - start < NEAR || end - now < 2 * NEAR;
            self.local.run_to(end.min(now + if is_near { SHORT_STRIDE } else { STRIDE }))?;
        }
    }

    async fn repeat(&mut self, action: &Action) -> Result<(), Finding> {
        match action {
            _ if self.progress.is_done(self.task) => {}
            Action::Burst(commands) => commands.iter().for_each(|it| self.type_in(it)),
            Action::Exec { .. } | Action::Input { .. } | Action::Interrupt { .. } => {
                self.type_in(action);
            }
            Action::Failed { .. } => {
                return Err(Finding::Trouble("the student's browser terminated a node".to_owned()));
            }
            // An impossible action has no effect, as in the page.
            action => drop(self.local.act(action.clone()).await),
        }
        self.local.work();
        Ok(())
    }

    fn type_in(&mut self, action: &Action) {
        // No command has the number 0, so the conductor ignores input for it.
        let own = |id| self.commands.get(&id).copied().unwrap_or(0);
        match action.clone() {
            Action::Exec { id, line, node, input } => {
                self.commands.insert(id, self.local.enter(&line, node, input));
            }
            Action::Input { id, line } => self.local.queue(Request::Input { id: own(id), line }),
            Action::Interrupt { id } => self.local.queue(Request::Interrupt { id: own(id) }),
            _ => {}
        }
    }
}
