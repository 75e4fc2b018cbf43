//! Plays a script as a learner would, and checks the goals as the web UI does. Tests and authors
//! use this to check lessons.

use std::cell::{Cell, RefCell};

use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{Action, Lab, NodeNumber, SETTLE_MS, Settings};

use super::challenge;
use super::facts::NodeFacts;
use super::goals::{ExecutedCommand, Progress};
use super::{Laboratory, prepare};
use crate::lesson::Task;
use crate::script::{Command, Instruction};

/// How long the cluster keeps running after the last line, so that effects such as an election can
/// complete.
const FINAL_WAIT_MS: u32 = 20_000;
/// The timeout for a command that is expected to exit.
const COMMAND_TIMEOUT_MS: u32 = 30_000;
/// The intervals at which the goals are checked: the short one while a command runs, the long one
/// otherwise.
const SHORT_POLL_MS: u32 = 50;
const POLL_INTERVAL_MS: u32 = 200;

/// A laboratory with a terminal for the learner.
pub trait Terminal: Laboratory {
    type Run: ExecutedCommand;
    /// Starts a command of the learner without advancing time.
    fn start_command(&self, command: &Command, node: Option<NodeNumber>);
    fn interrupt(&self, id: u64);
    /// The commands started with [`Terminal::start_command`] since the last [`Laboratory::start`].
    fn executed_commands(&self) -> Vec<Self::Run>;
}

/// The result of playing a script against a step's goals.
#[derive(Clone, Debug, Default)]
pub struct ScriptVerdict {
    pub progress: Progress,
    pub is_done: bool,
    /// If the goals were reached before the script ended, the number of lines played until then.
    pub done_after_lines: Option<usize>,
    /// The progress after each line.
    pub progress_by_line: Vec<Progress>,
    /// Whether the author's custom feedback, or a notice that the goals are no longer reachable,
    /// was shown.
    pub was_advice_shown: bool,
    pub violations: Vec<String>,
}

/// Prepares a step and plays a script, with a pause before each line.
///
/// # Errors
/// Returns an error message if the step cannot be prepared, or a line cannot be executed.
pub async fn play<T: Terminal>(
    terminal: &T,
    task: &Task,
    script: &[Instruction],
    pause_ms: u32,
) -> Result<ScriptVerdict, String> {
    if task.challenge.is_some() {
        return challenge::play(terminal, task, script, false).await;
    }
    let mut player = prepare(terminal, task).await?;
    let progress = RefCell::new(Progress::new(task, player.step_start));
    let learner = SimulatedLearner { terminal, task, progress, was_advice_shown: Cell::new(false) };
    let mut verdict = ScriptVerdict::default();
    learner.advance(SHORT_POLL_MS).await?;
    for (number, instruction) in script.iter().enumerate() {
        // Do not pause before an instruction that only waits.
        if !matches!(instruction, Instruction::Run(_) | Instruction::Until(_)) {
            learner.idle(pause_ms).await?;
        }
        if learner.is_done() {
            verdict.done_after_lines = Some(number);
            break;
        }
        let played = player.play(&learner, instruction).await;
        played.map_err(|reason| format!("line {}: {reason}", number + 1))?;
        verdict.progress_by_line.push(learner.progress.borrow().clone());
    }
    learner.idle(FINAL_WAIT_MS).await?;
    verdict.violations = terminal.state().await?.violations;
    (verdict.is_done, verdict.was_advice_shown) =
        (learner.is_done(), learner.was_advice_shown.get());
    Ok(ScriptVerdict { progress: learner.progress.into_inner(), ..verdict })
}

/// Plays a step's solution and mistake scripts. Returns a message for each problem with the step.
pub async fn check(terminal: &impl Terminal, task: &Task, pause_ms: u32) -> Vec<String> {
    let mut problems = Vec::new();
    match play(terminal, task, &task.solution, pause_ms).await {
        Err(reason) => problems.push(format!("The solution cannot be played: {reason}.")),
        Ok(ScriptVerdict { done_after_lines: Some(lines), .. }) => {
            problems
                .push(format!("The goals are reached before line {} of the solution.", lines + 1));
        }
        Ok(verdict) if !verdict.is_done => problems.push(describe_missed_goal(task, &verdict)),
        Ok(ScriptVerdict { violations, .. }) => {
            let is_expected = task.goals.iter().any(|goal| goal.when.violation);
            let unexpected = violations.first().filter(|_| !is_expected);
            problems
                .extend(unexpected.map(|it| format!("The solution violates a guarantee: {it}.")));
        }
    }
    if task.challenge.as_ref().is_some_and(|it| !it.rule_off.is_empty())
        && challenge::play(terminal, task, &task.solution, true).await.is_ok_and(|it| it.is_done)
    {
        problems.push("The solution also reaches the goals with the rule on.".to_owned());
    }
    match play(terminal, task, &task.mistake, 0).await {
        Err(reason) => problems.push(format!("The mistake cannot be played: {reason}.")),
        Ok(verdict) if verdict.is_done => {
            problems.push("The mistake reaches the goals.".to_owned())
        }
        Ok(verdict) if !verdict.was_advice_shown && !task.advice.is_empty() => {
            problems.push("No advice applies to the mistake.".to_owned());
        }
        Ok(_) => {}
    }
    problems
}

/// Describes the first goal that a solution failed to reach.
fn describe_missed_goal(task: &Task, verdict: &ScriptVerdict) -> String {
    let progress = &verdict.progress;
    let number = progress.open_goals(task).first().copied().unwrap_or(1);
    let words = crate::lesson::plain_text(&task.goals[number - 1].say);
    let stuck = progress.stuck.map(|_| "A condition of `stuck` holds.");
    let parts =
        [progress.attempt_description.as_deref(), progress.mismatch_reason.as_deref(), stuck];
    let reason: Vec<&str> = parts.into_iter().flatten().collect();
    format!("Goal {number} never matches in the solution: \"{words}\" {}", reason.join(" "))
}

/// A laboratory that checks the goals while time passes.
struct SimulatedLearner<'a, T> {
    terminal: &'a T,
    task: &'a Task,
    progress: RefCell<Progress>,
    was_advice_shown: Cell<bool>,
}

impl<T: Terminal> SimulatedLearner<'_, T> {
    fn is_done(&self) -> bool {
        self.progress.borrow().is_done(self.task)
    }

    async fn advance(&self, millis: u32) -> Result<(), String> {
        self.terminal.run(millis).await?;
        let lab = self.terminal.state().await?;
        // Reaching a goal activates later goals, whose conditions need new queries to the nodes.
        loop {
            let (queries, open) = {
                let progress = self.progress.borrow();
                (progress.queries(self.task), progress.open_goals(self.task))
            };
            let facts = NodeFacts::query(self.terminal, lab.time, queries).await?;
            let mut progress = self.progress.borrow_mut();
            progress.update(self.task, &lab, &self.terminal.executed_commands(), &facts);
            if progress.advice.is_some() || progress.stuck.is_some() {
                self.was_advice_shown.set(true);
            }
            if progress.open_goals(self.task) == open {
                return Ok(());
            }
        }
    }

    /// Simulates the time that the learner spends reading or typing. Stops early if a `wait`
    /// condition pauses time.
    async fn idle(&self, millis: u32) -> Result<(), String> {
        for _ in 0..millis / POLL_INTERVAL_MS {
            if self.is_done() || self.progress.borrow().pauses_time {
                break;
            }
            self.advance(POLL_INTERVAL_MS).await?;
        }
        Ok(())
    }

    /// Advances time by the short period that follows every action, even if a `wait` condition
    /// pauses time.
    async fn settle(&self) -> Result<(), String> {
        for _ in 0..SETTLE_MS / SHORT_POLL_MS {
            self.advance(SHORT_POLL_MS).await?;
        }
        Ok(())
    }
}

impl<T: Terminal> Laboratory for SimulatedLearner<'_, T> {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        self.terminal.start(settings).await
    }

    async fn state(&self) -> Result<Lab, String> {
        self.terminal.state().await
    }

    async fn query(&self, query: Query) -> Result<QueryResult, String> {
        self.terminal.query(query).await
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        self.terminal.act(action).await
    }

    async fn after_actions(&self) -> Result<(), String> {
        self.settle().await
    }

    async fn run(&self, millis: u32) -> Result<(), String> {
        for begun in (0..millis).step_by(POLL_INTERVAL_MS as usize) {
            self.advance(POLL_INTERVAL_MS.min(millis - begun)).await?;
        }
        Ok(())
    }

    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        self.terminal.start_command(command, node);
        let newest = || self.terminal.executed_commands().pop().ok_or("the command did not start");
        for _ in 0..COMMAND_TIMEOUT_MS / SHORT_POLL_MS {
            self.advance(SHORT_POLL_MS).await?;
            let run = newest()?;
            let is_stream = run.transcript().calls.iter().any(|call| call.is_stream());
            if run.exit_code().is_some() || is_stream && !run.transcript().is_pending() {
                break;
            }
        }
        self.settle().await?;
        Ok(newest()?.output(false))
    }

    async fn stop(&self, line: &str) -> Result<(), String> {
        let runs = self.terminal.executed_commands();
        let run =
            super::command_to_stop(&runs, line).ok_or_else(|| format!("no {line} is running"))?;
        self.terminal.interrupt(run);
        self.settle().await
    }
}
