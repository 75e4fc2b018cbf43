//! Replays a student's moves or commands on the teacher's setup, and checks the goals.
//!
//! A saved run also contains settings, disks and the step's setup script. The replay ignores these,
//! because an edited run could make the task easier. For the same reason it does not take the
//! winners of elections from the run: the teacher's setup determines them.

use std::collections::BTreeMap;

use coracle_lab::experiment::{Experiment, Step};
use coracle_lab::protocol::{Action, MILLISECOND, Nanos, NodeNumber, Request, Settings, Tuning};
use coracle_lab::replay::Player;
use serde::{Deserialize, Serialize};

use super::file::StudentAnswer;
use crate::lesson::{Task, plain_text};
use crate::play::goals::Progress;
use crate::play::local::LocalLab;
use crate::play::{self, Laboratory, challenge, run_link};

const ACTIONS_MAX: usize = 2_000;
const TIME_MAX: Nanos = 3_600_000 * MILLISECOND;
/// The virtual time that further attempts with other winners may take together.
const SEARCH_TIME_MAX: Nanos = 900_000 * MILLISECOND;
/// The web UI checks the goals on every frame. The replay polls at this similar interval within
/// [`ACTION_WINDOW`] of an action, and at `POLL_INTERVAL` while the student was idle.
const SHORT_POLL_INTERVAL: Nanos = 10 * MILLISECOND;
const POLL_INTERVAL: Nanos = 100 * MILLISECOND;
const ACTION_WINDOW: Nanos = 2_000 * MILLISECOND;
/// How long a run of another release continues after its end, because this one may be slower.
const OTHER_RELEASE_GRACE: Nanos = 10_000 * MILLISECOND;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplayVerdict {
    Solved,
    /// The run reaches the goals of a challenge, but may have used actions other than the allowed
    /// moves.
    WithoutMoves,
    /// A goal was not reached. Contains the text of the first missed goal.
    Missed(String),
    /// The code failed its tests. Contains the checker's message.
    WrongCode(String),
    /// The answer has moves, actions or a setup that this task does not have.
    OtherTask,
    Damaged,
    TooLong,
    /// The answer could not be checked. Contains the reason.
    Trouble(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReplayOutcome {
    pub finding: ReplayVerdict,
    /// The student's commands and actions in a run.
    pub actions: Vec<StudentAction>,
    /// The leader at the end of a run, unless it was already the leader at the start.
    pub new_leader: Option<NewLeader>,
    /// The replayed run, as a URL fragment.
    pub run: Option<String>,
}

/// An action that the student took. A command includes the lines that were typed into it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StudentAction {
    pub action: Action,
    /// The leader just before the action.
    pub leader: Option<NodeNumber>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewLeader {
    pub node: NodeNumber,
    pub term: u64,
}

impl From<ReplayVerdict> for ReplayOutcome {
    fn from(finding: ReplayVerdict) -> ReplayOutcome {
        ReplayOutcome { finding, actions: Vec::new(), new_leader: None, run: None }
    }
}

impl From<String> for ReplayVerdict {
    fn from(reason: String) -> ReplayVerdict {
        ReplayVerdict::Trouble(reason)
    }
}

fn decode_run(run: &str) -> Result<Experiment, ReplayVerdict> {
    let text = run_link::from_fragment(run).ok_or(ReplayVerdict::Damaged)?;
    Experiment::parse(&text).map_err(|_| ReplayVerdict::Damaged)
}

/// Replays and checks a run or a list of moves. If `variant` is `None`, an incident uses the
/// variant of the saved run. The future never yields, and can block for seconds.
pub async fn replay_once(
    task: &Task,
    variant: Option<u64>,
    answer: &StudentAnswer,
) -> ReplayOutcome {
    attempt(&LocalLab::new(Settings::default()), task, variant, answer, ACTION_WINDOW).await
}

/// Like [`replay_once`], for an answer that another release has accepted. Its elections may have
/// had other winners there, so if the answer misses a goal, other orders of the nodes are tried.
/// The first leader stays the same. A challenge, or a task whose goals name a leader, gets no
/// second attempt, because choosing the winner is the student's part.
pub async fn replay(task: &Task, variant: Option<u64>, answer: &StudentAnswer) -> ReplayOutcome {
    let lab = LocalLab::new(Settings::default());
    let first = attempt(&lab, task, variant, answer, OTHER_RELEASE_GRACE).await;
    let (elections, duration) =
        (lab.conductor().simulation().recording.election_count(), lab.now());
    if !matches!(first.finding, ReplayVerdict::Missed(_))
        || elections < 2
        || task.challenge.is_some()
        || task.goals.iter().any(|goal| goal.when.names_leader())
    {
        return first;
    }
    let successors = lab.conductor().simulation().cluster.settings().successors.clone();
    let attempts = (SEARCH_TIME_MAX / duration.max(1)) as usize;
    for order in other_orders(&successors).into_iter().take(attempts) {
        let outcome = attempt(
            &lab,
            &play::with_successors(task, &order),
            variant,
            answer,
            OTHER_RELEASE_GRACE,
        )
        .await;
        if !matches!(outcome.finding, ReplayVerdict::Missed(_)) {
            return outcome;
        }
    }
    first
}

/// The orders that result from moving any two nodes to the front.
fn other_orders(order: &[NodeNumber]) -> Vec<Vec<NodeNumber>> {
    let pairs = order.iter().flat_map(|second| order.iter().map(move |first| [*first, *second]));
    let with_front = |front: [NodeNumber; 2]| {
        front.iter().chain(order.iter().filter(|it| !front.contains(it))).copied().collect()
    };
    let orders = pairs.filter(|[first, second]| first != second).map(with_front);
    orders.filter(|other: &Vec<_>| other != order).collect()
}

async fn attempt(
    lab: &LocalLab,
    task: &Task,
    variant: Option<u64>,
    answer: &StudentAnswer,
    grace: Nanos,
) -> ReplayOutcome {
    let outcome = match answer {
        _ if task.goals.is_empty() => Err(ReplayVerdict::OtherTask),
        StudentAnswer::Run(run) => replay_run(lab, task, variant, run, grace).await,
        StudentAnswer::Moves(moves) => {
            replay_moves(lab, task, moves).await.map(ReplayOutcome::from)
        }
        StudentAnswer::Code(_) => Err(ReplayVerdict::OtherTask),
    };
    outcome.unwrap_or_else(ReplayOutcome::from)
}

fn verdict_from_progress(task: &Task, progress: &Progress) -> ReplayVerdict {
    match progress.open_goals(task).first() {
        Some(number) => ReplayVerdict::Missed(plain_text(&task.goals[number - 1].say)),
        None => ReplayVerdict::Solved,
    }
}

async fn replay_moves(
    local: &LocalLab,
    task: &Task,
    moves: &[String],
) -> Result<ReplayVerdict, ReplayVerdict> {
    let rules = task.challenge.as_ref().ok_or(ReplayVerdict::OtherTask)?;
    let exists = |name: &String| rules.moves.iter().any(|it| it.name == *name);
    if moves.len() > challenge::MOVES_MAX || !moves.iter().all(exists) {
        return Err(ReplayVerdict::OtherTask);
    }
    let mut game = challenge::prepare(local, task, false).await?;
    for name in moves {
        challenge::play_move(local, task, &mut game, name).await?;
    }
    Ok(verdict_from_progress(task, &game.1))
}

async fn replay_run(
    local_lab: &LocalLab,
    task: &Task,
    variant: Option<u64>,
    run: &str,
    grace: Nanos,
) -> Result<ReplayOutcome, ReplayVerdict> {
    let saved = decode_run(run)?;
    let end = saved.actions.last().map_or(0, |(at, _)| *at).max(saved.until);
    if end > TIME_MAX || saved.actions.len() > ACTIONS_MAX {
        return Err(ReplayVerdict::TooLong);
    }
    let task = &match task.incident {
        Some(_) => play::with_seed(task, variant.unwrap_or(saved.settings.seed)),
        None => task.clone(),
    };
    let player = play::prepare(local_lab, task).await?;
    let mut script = Player::after_setup(&saved, local_lab.conductor().simulation())
        .filter(|script| script.actions().all(|action| is_allowed(task, action)))
        .filter(|_| {
            visible(&saved.settings)
                == visible(local_lab.conductor().simulation().cluster.settings())
        })
        .ok_or(ReplayVerdict::OtherTask)?;
    let progress = Progress::new(task, player.step_start);
    let mut replay = Replay { local_lab, task, progress, command_ids: BTreeMap::new() };
    let mut actions = Vec::new();
    while script.actions().next().is_some() && local_lab.now() < 2 * TIME_MAX {
        replay.advance_to(script.due().min(2 * TIME_MAX)).await?;
        let step = script.poll(local_lab.conductor().simulation());
        let action = match step {
            Some(Step::Act(action)) => action,
            _ if replay.progress.is_done(task) => break,
            _ => continue,
        };
        let leader = play::leader(&local_lab.state().await?);
        replay.replay_action(&action).await?;
        list_action(&mut actions, &action, leader);
    }
    // The table also lists what the student did after solving the task.
    let leader = play::leader(&local_lab.state().await?);
    script.actions().for_each(|action| list_action(&mut actions, action, leader));
    // The replay may detect each goal slightly later than the web UI did.
    replay.advance_to(script.end() + grace).await?;
    let finding = match verdict_from_progress(task, &replay.progress) {
        ReplayVerdict::Solved if task.challenge.is_some() => ReplayVerdict::WithoutMoves,
        finding => finding,
    };
    let lab = replay.local_lab.state().await?;
    let leader = play::leader(&lab).filter(|leader| Some(*leader) != player.step_start.leader);
    let new_leader = lab.nodes.iter().find(|node| Some(node.id) == leader);
    let new_leader = new_leader.map(|node| NewLeader { node: node.id, term: node.term });
    Ok(ReplayOutcome { finding, actions, new_leader, run: replay.local_lab.link(None).ok() })
}

/// The settings without those that depend on the release.
fn visible(settings: &Settings) -> Settings {
    let tuning = Tuning { initial_term: 0, initial_index: 0, ..settings.tuning };
    Settings { leader: None, successors: Vec::new(), tuning, ..settings.clone() }
}

fn list_action(list: &mut Vec<StudentAction>, action: &Action, leader: Option<NodeNumber>) {
    match action {
        Action::Burst(commands) => commands.iter().for_each(|it| list_action(list, it, leader)),
        Action::Input { id: command, line: Some(line) } => {
            let input = list.iter_mut().rev().find_map(|taken| match &mut taken.action {
                Action::Exec { id, input, .. } if id == command => Some(input),
                _ => None,
            });
            if let Some(input) = input {
                input.get_or_insert_default().push(line.clone());
            }
        }
        Action::Input { line: None, .. } | Action::Interrupt { .. } => {}
        action => list.push(StudentAction { action: action.clone(), leader }),
    }
}

/// Whether the student could have taken this action. In an incident step, the cluster is hidden and
/// only the terminal is available.
fn is_allowed(task: &Task, action: &Action) -> bool {
    match action {
        Action::Burst(commands) => commands.iter().all(|it| matches!(it, Action::Exec { .. })),
        Action::Exec { .. } | Action::Input { .. } | Action::Interrupt { .. } => true,
        Action::Failed { .. } => true,
        _ => task.incident.is_none(),
    }
}

struct Replay<'a> {
    local_lab: &'a LocalLab,
    task: &'a Task,
    progress: Progress,
    /// Maps command IDs in the saved run to command IDs in this replay.
    command_ids: BTreeMap<u64, u64>,
}

impl Replay<'_> {
    /// Advances time to `end`, or until the goals are reached.
    async fn advance_to(&mut self, end: Nanos) -> Result<(), String> {
        let start = self.local_lab.now();
        loop {
            challenge::check_goals(self.local_lab, self.task, &mut self.progress).await?;
            let now = self.local_lab.now();
            if now >= end || self.progress.is_done(self.task) {
                return Ok(());
            }
            let is_near = now - start < ACTION_WINDOW || end - now < 2 * ACTION_WINDOW;
            self.local_lab
                .run_to(end.min(now + if is_near { SHORT_POLL_INTERVAL } else { POLL_INTERVAL }))?;
        }
    }

    async fn replay_action(&mut self, action: &Action) -> Result<(), ReplayVerdict> {
        match action {
            _ if self.progress.is_done(self.task) => {}
            Action::Burst(commands) => commands.iter().for_each(|it| self.send_to_terminal(it)),
            Action::Exec { .. } | Action::Input { .. } | Action::Interrupt { .. } => {
                self.send_to_terminal(action);
            }
            Action::Failed { .. } => {
                return Err(ReplayVerdict::Trouble(
                    "the student's browser terminated a node".to_owned(),
                ));
            }
            // An invalid action has no effect, as in the web UI.
            action => drop(self.local_lab.act(action.clone()).await),
        }
        self.local_lab.run_until_idle();
        Ok(())
    }

    fn send_to_terminal(&mut self, action: &Action) {
        // Map unknown IDs to 0: no command has that ID, so the conductor ignores the input.
        let own = |id| self.command_ids.get(&id).copied().unwrap_or(0);
        match action.clone() {
            Action::Exec { id, line, node, input } => {
                self.command_ids.insert(id, self.local_lab.queue_command(&line, node, input));
            }
            Action::Input { id, line } => {
                self.local_lab.queue(Request::Input { id: own(id), line })
            }
            Action::Interrupt { id } => self.local_lab.queue(Request::Interrupt { id: own(id) }),
            _ => {}
        }
    }
}
