//! Plays a script as a learner would, and judges it like the page. Tests and authors use it to
//! check lessons.

use std::cell::{Cell, RefCell};

use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{Action, Lab, NodeNumber, SETTLE_MS, Settings};

use super::challenge;
use super::facts::Facts;
use super::goals::{Progress, Ran};
use super::{Laboratory, prepare};
use crate::lesson::Task;
use crate::script::{Command, Instruction};

/// The time in which the cluster completes the effects of the last line, such as an election.
const COMPLETED_MS: u32 = 20_000;
/// The time limit of a command that ends by itself.
const COMMAND_MS: u32 = 30_000;
/// The intervals at which the goals are checked, during a command and otherwise.
const SHORT_STRIDE_MS: u32 = 50;
const STRIDE_MS: u32 = 200;

/// A laboratory with a terminal for the learner.
pub trait Terminal: Laboratory {
    type Run: Ran;
    /// Starts a command of the learner without advancing time.
    fn begin(&self, command: &Command, node: Option<NodeNumber>);
    fn interrupt(&self, id: u64);
    /// The commands since [`Laboratory::start`] that [`Terminal::begin`] has started.
    fn runs(&self) -> Vec<Self::Run>;
}

/// How a script was judged.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    pub progress: Progress,
    pub is_done: bool,
    /// The number of lines after which the goals were reached, if more lines follow.
    pub done_after: Option<usize>,
    /// The progress after each line.
    pub lines: Vec<Progress>,
    /// Whether the author's advice or a dead end was shown.
    pub was_advised: bool,
    pub violations: Vec<String>,
}

/// Prepares a step and plays a script, with a pause before each line.
///
/// # Errors
/// Returns a sentence if the step cannot be prepared, or a line cannot be carried out.
pub async fn play<T: Terminal>(
    terminal: &T,
    task: &Task,
    script: &[Instruction],
    pause_ms: u32,
) -> Result<Verdict, String> {
    if task.challenge.is_some() {
        return challenge::play(terminal, task, script, false).await;
    }
    let mut player = prepare(terminal, task).await?;
    let progress = RefCell::new(Progress::new(task, player.beginning));
    let learner = Learner { terminal, task, progress, was_advised: Cell::new(false) };
    let mut verdict = Verdict::default();
    learner.pass(SHORT_STRIDE_MS).await?;
    for (number, instruction) in script.iter().enumerate() {
        // A learner who waits for the cluster is not idle before that.
        if !matches!(instruction, Instruction::Run(_) | Instruction::Until(_)) {
            learner.idle(pause_ms).await?;
        }
        if learner.is_done() {
            verdict.done_after = Some(number);
            break;
        }
        let played = player.play(&learner, instruction).await;
        played.map_err(|reason| format!("line {}: {reason}", number + 1))?;
        verdict.lines.push(learner.progress.borrow().clone());
    }
    learner.idle(COMPLETED_MS).await?;
    verdict.violations = terminal.state().await?.violations;
    (verdict.is_done, verdict.was_advised) = (learner.is_done(), learner.was_advised.get());
    Ok(Verdict { progress: learner.progress.into_inner(), ..verdict })
}

/// Plays the solution and the mistake of a step. Returns a sentence for each fault of the step.
pub async fn check(terminal: &impl Terminal, task: &Task, pause_ms: u32) -> Vec<String> {
    let mut faults = Vec::new();
    match play(terminal, task, &task.solution, pause_ms).await {
        Err(reason) => faults.push(format!("The solution cannot be played: {reason}.")),
        Ok(Verdict { done_after: Some(lines), .. }) => {
            faults
                .push(format!("The goals are reached before line {} of the solution.", lines + 1));
        }
        Ok(verdict) if !verdict.is_done => faults.push(never_matched(task, &verdict)),
        Ok(Verdict { violations, .. }) => {
            let is_expected = task.goals.iter().any(|goal| goal.when.violation);
            let unexpected = violations.first().filter(|_| !is_expected);
            faults.extend(unexpected.map(|it| format!("The solution violates a guarantee: {it}.")));
        }
    }
    if task.challenge.as_ref().is_some_and(|it| !it.rule_off.is_empty())
        && challenge::play(terminal, task, &task.solution, true).await.is_ok_and(|it| it.is_done)
    {
        faults.push("The solution also reaches the goals with the rule on.".to_owned());
    }
    match play(terminal, task, &task.mistake, 0).await {
        Err(reason) => faults.push(format!("The mistake cannot be played: {reason}.")),
        Ok(verdict) if verdict.is_done => faults.push("The mistake reaches the goals.".to_owned()),
        Ok(verdict) if !verdict.was_advised && !task.advice.is_empty() => {
            faults.push("No advice applies to the mistake.".to_owned());
        }
        Ok(_) => {}
    }
    faults
}

/// Names the goal at which a solution stops.
fn never_matched(task: &Task, verdict: &Verdict) -> String {
    let progress = &verdict.progress;
    let number = progress.open(task).first().copied().unwrap_or(1);
    let words = crate::lesson::plain(&task.goals[number - 1].say);
    let stuck = progress.stuck.map(|_| "A condition of `stuck` holds.");
    let parts = [progress.did.as_deref(), progress.missing.as_deref(), stuck];
    let reason: Vec<&str> = parts.into_iter().flatten().collect();
    format!("Goal {number} never matches in the solution: \"{words}\" {}", reason.join(" "))
}

/// A laboratory that checks the goals while time passes.
struct Learner<'a, T> {
    terminal: &'a T,
    task: &'a Task,
    progress: RefCell<Progress>,
    was_advised: Cell<bool>,
}

impl<T: Terminal> Learner<'_, T> {
    fn is_done(&self) -> bool {
        self.progress.borrow().is_done(self.task)
    }

    async fn pass(&self, millis: u32) -> Result<(), String> {
        self.terminal.run(millis).await?;
        let lab = self.terminal.state().await?;
        // A goal that was just reached opens others, which have their own questions.
        loop {
            let (questions, open) = {
                let progress = self.progress.borrow();
                (progress.questions(self.task), progress.open(self.task))
            };
            let facts = Facts::ask(self.terminal, lab.time, questions).await?;
            let mut progress = self.progress.borrow_mut();
            progress.look(self.task, &lab, &self.terminal.runs(), &facts);
            if progress.advice.is_some() || progress.stuck.is_some() {
                self.was_advised.set(true);
            }
            if progress.open(self.task) == open {
                return Ok(());
            }
        }
    }

    /// Lets the time pass in which the learner reads or types, unless it waits for the learner.
    async fn idle(&self, millis: u32) -> Result<(), String> {
        for _ in 0..millis / STRIDE_MS {
            if self.is_done() || self.progress.borrow().waits {
                break;
            }
            self.pass(STRIDE_MS).await?;
        }
        Ok(())
    }

    /// Lets the time pass that follows each action even if time waits.
    async fn settle(&self) -> Result<(), String> {
        for _ in 0..SETTLE_MS / SHORT_STRIDE_MS {
            self.pass(SHORT_STRIDE_MS).await?;
        }
        Ok(())
    }
}

impl<T: Terminal> Laboratory for Learner<'_, T> {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        self.terminal.start(settings).await
    }

    async fn state(&self) -> Result<Lab, String> {
        self.terminal.state().await
    }

    async fn look(&self, look: Look) -> Result<Seen, String> {
        self.terminal.look(look).await
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        self.terminal.act(action).await
    }

    async fn acted(&self) -> Result<(), String> {
        self.settle().await
    }

    async fn run(&self, millis: u32) -> Result<(), String> {
        for begun in (0..millis).step_by(STRIDE_MS as usize) {
            self.pass(STRIDE_MS.min(millis - begun)).await?;
        }
        Ok(())
    }

    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        self.terminal.begin(command, node);
        let newest = || self.terminal.runs().pop().ok_or("the command did not start");
        for _ in 0..COMMAND_MS / SHORT_STRIDE_MS {
            self.pass(SHORT_STRIDE_MS).await?;
            let run = newest()?;
            let is_stream = run.transcript().calls.iter().any(|call| call.is_stream());
            if run.code().is_some() || is_stream && !run.transcript().is_pending() {
                break;
            }
        }
        self.settle().await?;
        Ok(newest()?.printed(false))
    }

    async fn stop(&self, line: &str) -> Result<(), String> {
        let runs = self.terminal.runs();
        let run = super::to_stop(&runs, line).ok_or_else(|| format!("no {line} is running"))?;
        self.terminal.interrupt(run);
        self.settle().await
    }
}
